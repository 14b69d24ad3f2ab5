"""A request as the handlers see it: what its target names, its headers and its query.

Built from the raw request target, never from a normalised path: keys are bytes, and `..`, `//`
or a leading slash are as good as any other.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Protocol
from urllib.parse import unquote_to_bytes

from garage_lite.core.errors import KeyTooLong
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.store.objects.requests import Body
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.operations import Operation, Scope
from garage_lite.web.s3.protocol.signature import Verified

if TYPE_CHECKING:
    from garage_lite.core.model.access_keys import AccessKey
    from garage_lite.core.model.buckets import Bucket


class AnnouncedDigests(Protocol):
    """The digests that the request headers declare for the body."""

    @property
    def md5(self) -> bytes | None: ...
    @property
    def sha256(self) -> bytes | None: ...
    @property
    def algorithm(self) -> str | None: ...


class IncomingBody(Body, Protocol):
    """A request body as the handlers use it. web/s3/body/stream.py implements it."""

    @property
    def announced(self) -> AnnouncedDigests: ...
    def take_whole(self) -> bytes | None: ...
    async def read_all(self, size_max: int) -> bytes: ...
    def close(self) -> None: ...


class FormFields(Protocol):
    """The fields of a PostObject form, by lower-case name."""

    @property
    def fields(self) -> Mapping[str, str]: ...


class S3Request:
    """One request. `bucket`, `verified`, `operation` and `body` are filled in on the way to the
    handler: a handler may rely on them (`bucket` where the operation is on an existing bucket).
    """

    __slots__ = (
        "body",
        "bucket",
        "bucket_name",
        "by_policy",
        "form",
        "header",
        "headers",
        "host_bucket",
        "key",
        "method",
        "operation",
        "query",
        "scope",
        "target",
        "verified",
    )

    bucket: Bucket
    verified: Verified
    operation: Operation
    body: IncomingBody
    by_policy: bool
    """Allowed to everybody, not by a right of the key."""
    form: FormFields | None
    """Of a PostObject."""

    def __init__(
        self, method: str, target: str, headers: Mapping[str, str], root_domain: str | None
    ) -> None:
        """`headers` as they came: in any case, a name perhaps several times."""
        self.method = method
        self.form = None
        self.by_policy = False
        self.target = target if target[:1] == "/" else origin_form(target)
        self.headers = joined(headers.items())
        """By lower-case name, several of one name joined by commas; with `hoist`, also what the
        query says in their place."""
        self.header: Callable[[str], str | None] = self.headers.get
        """A header by its lower-case name."""
        path, _, query = self.target.partition("?")
        self.query = parse_query(query) if query else {}
        self.host_bucket = virtual_host(self.header("host"), root_domain)
        """The bucket where the host names it, None for path style."""
        self.bucket_name, self.key = _name_of(path, self.host_bucket)
        if self.key:
            self.scope = Scope.OBJECT
        else:
            self.scope = Scope.BUCKET if self.bucket_name else Scope.SERVICE

    @property
    def access_key(self) -> AccessKey:
        return self.verified.key

    @property
    def key_id(self) -> str:
        """The id of the key that signed it, for the log; "-" as long as nobody is known to."""
        verified: Verified | None = getattr(self, "verified", None)
        return verified.key.id if verified is not None else "-"

    def hoist(self, but: Container[str] = ()) -> None:
        """Let the x-amz-* parameters of a presigned request count as headers, but for these."""
        for name, value in self.query.items():
            lower = name.lower()
            if lower.startswith("x-amz-") and lower not in but:
                self.headers.setdefault(lower, value)

    def number(self, name: str, default: int, least: int, most: int | None = None) -> int:
        """A numeric query parameter, at most `most`. Raises InvalidArgument."""
        text = self.query.get(name)
        if not text:
            return default
        if not text.isascii() or not text.isdigit() or len(text) > 10 or int(text) < least:
            raise S3Error(
                "InvalidArgument",
                f"Argument {name} must be an integer of at least {least}",
                ("ArgumentName", name),
                ("ArgumentValue", text),
            )
        return int(text) if most is None else min(int(text), most)

    def name(self, parameter: str) -> bytes:
        """A query parameter that is (part of) an object key."""
        return self.query.get(parameter, "").encode()


def joined(headers: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Headers by lower-case name, several of one name joined by commas."""
    values: dict[str, str] = {}
    for name, value in headers:
        lower = name.lower()
        values[lower] = f"{values[lower]},{value}" if lower in values else value
    return values


def origin_form(target: str) -> str:
    """The target without scheme and authority, which a client of a proxy may send."""
    if target.startswith("/"):
        return target
    scheme, found, rest = target.partition("://")
    if not found or scheme.lower() not in ("http", "https"):
        raise _bad_uri()
    cut = min([rest.find(mark) for mark in "/?" if mark in rest] or [len(rest)])
    rest = rest[cut:]
    return rest if rest.startswith("/") else f"/{rest}"


@lru_cache(maxsize=16)
def virtual_host(host: str | None, root_domain: str | None) -> str | None:
    """The bucket that the Host header names, None for path style."""
    if not host or not root_domain:
        return None
    name = host.lower()
    if not name.endswith("]"):
        name = name.partition(":")[0] if name.count(":") == 1 else name
    suffix = "." + root_domain.lower().lstrip(".")
    return name.removesuffix(suffix) if name.endswith(suffix) and name != suffix else None


def decode_name(text: str) -> bytes:
    """A percent-encoded part of the path. Raises InvalidURI where it is not UTF-8."""
    if "%" not in text and text.isascii():
        return text.encode()
    raw = unquote_to_bytes(text.encode("utf-8", "surrogateescape"))
    _check_utf8(raw)
    return raw


def decode_query_part(text: str) -> bytes:
    """A name or value of a query string; `+` is a space, as HTML forms have it."""
    return unquote_to_bytes(text.replace("+", " ").encode("utf-8", "surrogateescape"))


def check_key(key: bytes) -> None:
    """Raises KeyTooLong beyond 1,024 bytes."""
    if len(key) > KEY_BYTES_MAX:
        raise KeyTooLong


def parse_query(query: str) -> dict[str, str]:
    """The parameters, decoded. Raises InvalidArgument for a repeated one, InvalidURI for bytes
    that are not UTF-8."""
    parameters: dict[str, str] = {}
    for item in query.split("&"):
        if not item:
            continue
        name_text, _, value_text = item.partition("=")
        name, value = decode_query_part(name_text), decode_query_part(value_text)
        _check_utf8(name + value)
        if name.decode() in parameters:
            raise S3Error(
                "InvalidArgument",
                "A query parameter was given more than once.",
                ("ArgumentName", name.decode()),
            )
        parameters[name.decode()] = value.decode()
    return parameters


def _name_of(path: str, host_bucket: str | None) -> tuple[str | None, bytes]:
    """Bucket and key; the key is b"" where none is named."""
    rest = path[1:]
    is_plain = "%" not in rest and rest.isascii()
    if host_bucket is None:
        # An endpoint that is written with a slash at its end makes `//bucket/key` of it.
        text, _, rest = rest.lstrip("/").partition("/")
        host_bucket = (text if is_plain else decode_name(text).decode()) or None
    key = rest.encode() if is_plain else decode_name(rest)
    check_key(key)
    return host_bucket, key


def _check_utf8(raw: bytes) -> None:
    try:
        raw.decode()
    except UnicodeDecodeError as error:
        raise _bad_uri() from error


def _bad_uri() -> S3Error:
    return S3Error("InvalidURI", "Couldn't parse the specified URI.")
