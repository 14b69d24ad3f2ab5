"""The parsed S3 request that handlers receive: bucket, key, headers and query.

It is built from the raw request target, never from a normalized path. Keys are bytes, and may
contain `..`, `//` or a leading slash.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Iterable, Mapping
from functools import lru_cache
from typing import Final, NamedTuple, Protocol
from urllib.parse import unquote_to_bytes

from garage_lite.core.errors import KeyTooLong
from garage_lite.core.limits import KEY_BYTES_MAX, STORED_KEY_BYTES_MAX
from garage_lite.core.model import authors
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.store.objects.requests import Body
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import NAMES, ORDINARY_HEADERS
from garage_lite.web.s3.protocol.operations import S3Operation, Scope
from garage_lite.web.s3.protocol.signature import ANONYMOUS, VerifiedSignature
from garage_lite.web.s3.protocol.spelling import collapse_repeated, normalize_headers
lazy from garage_lite.core.model.access.identity import Identity
lazy from garage_lite.core.model.access_keys import AccessKey
lazy from garage_lite.core.model.buckets import Bucket
lazy from garage_lite.core.model.objects import ObjectVersion
lazy from garage_lite.core.model.tags import Tags
lazy from garage_lite.web.http.origin import Environment
lazy from garage_lite.web.http.response import Connection

_GRANTS: Final = frozenset(
    f"x-amz-grant-{right}" for right in ("full-control", "read", "read-acp", "write", "write-acp")
)
_LISTS: Final = (b"events", b"users", b"user", b"userDNs", b"group", b"policy")
"""Parameters that MinIO's clients repeat, in calls that are refused later with a clearer error."""
_NUMBER: Final = re.compile(r"\s*\+?([0-9]{1,20})\s*", re.ASCII).fullmatch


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
    def declared(self) -> AnnouncedDigests: ...
    def take_whole(self) -> bytes | None: ...
    async def read_all(self, size_max: int) -> bytes: ...
    def close(self) -> None: ...


class FormFields(Protocol):
    """The fields of a PostObject form, by lower-case name."""

    @property
    def fields(self) -> Mapping[str, str]: ...
    @property
    def headers(self) -> Mapping[str, str]: ...
    @property
    def key(self) -> bytes: ...
    @property
    def tags(self) -> Tags: ...


class AccessDecision(NamedTuple):
    """The terms on which a request may proceed. web/s3/auth/permissions.py decides them."""

    by_policy: bool = False
    """Whether the request needs a policy or an object's ACL, beyond the key's permissions."""
    checks_object: bool = False
    """Whether the request must be authorized again when the stored object has been looked up."""
    shown_folders: list[bytes] | None = None
    """If set, a listing may show only these common prefixes, and no objects."""
    listed_prefix: str | None = None
    """If set, a listing must use this prefix instead of the one that the client sent."""
    form_key: bytes | None = None
    """The object key for which a POST form was authorized."""


_BY_PERMISSION: Final = AccessDecision()
"""The terms of a request that the key's permission alone allows."""


class S3Request:
    """A parsed S3 request.

    Dispatch sets `bucket`, `verified`, `operation` and `body` before it calls the handler. `bucket`
    is set only for operations on an existing bucket.
    """

    __slots__ = (
        "_repeated",
        "access",
        "acl",
        "address",
        "body",
        "bucket",
        "bucket_name",
        "request_id",
        "checked_version",
        "connection",
        "environment",
        "form",
        "header",
        "headers",
        "host_bucket",
        "identity",
        "is_ordinary",
        "key",
        "method",
        "operation",
        "query",
        "scope",
        "target",
        "verified",
    )

    bucket: Bucket
    verified: VerifiedSignature
    operation: S3Operation
    body: IncomingBody
    request_id: str
    address: str
    """The client's address, as the request log shows it."""
    identity: Identity | None
    """Set if the key has an account or an identity policy, or a policy has variables."""
    access: AccessDecision
    checked_version: ObjectVersion | None
    """The stored version on which the request was authorized. A read must return this one."""
    is_ordinary: bool
    """Whether the request has only `ORDINARY_HEADERS`. `normalize` sets it."""
    acl: str | None
    """The ACL to store with a new object."""
    connection: Connection
    environment: Environment
    form: FormFields | None
    """The form of a PostObject request."""

    def __init__(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        root_domain: str | None,
        more_root_domains: tuple[str, ...] = (),
    ) -> None:
        """`headers` are as received: names may be in any case and may repeat."""
        self.method = method
        self.form = self.checked_version = self.acl = self.identity = None
        self.access = _BY_PERMISSION
        self.target = target if target[:1] == "/" else origin_form(target)
        self.headers = join_headers(headers.items())
        """Headers by lower-case name, with repeated ones joined by commas. `hoist` adds the
        equivalent query parameters."""
        self._repeated = headers if len(headers) > len(self.headers) else None
        self.header: Callable[[str], str | None] = self.headers.get
        """Looks up a header by its lower-case name."""
        path, _, query = self.target.partition("?")
        self.query = parse_query(query) if query else {}
        self.host_bucket = virtual_host(self.header("host"), root_domain, more_root_domains)
        """Bucket name from the Host header, or None for a path-style request."""
        self.bucket_name, self.key = _split_path(path, self.host_bucket)
        if self.key:
            self.scope = Scope.OBJECT
        else:
            self.scope = Scope.BUCKET if self.bucket_name else Scope.SERVICE

    @property
    def access_key(self) -> AccessKey:
        return self.verified.key

    @property
    def is_anonymous(self) -> bool:
        return self.verified.key is ANONYMOUS.key

    @property
    def writer(self) -> str | None:
        """The author to record in a new version, so that the owner can undo or purge it."""
        if self.bucket.versioning.value != Versioning.ENABLED:
            return None
        return authors.ANONYMOUS if self.is_anonymous else self.verified.key.id

    @property
    def object_headers(self) -> Mapping[str, str]:
        """The headers that describe a new object. A form has them in its fields."""
        return self.headers if self.form is None else self.form.headers

    @property
    def key_id(self) -> str:
        """The id of the signing key for the log, or "-" until a signature has been verified."""
        verified: VerifiedSignature | None = getattr(self, "verified", None)
        return verified.key.id if verified is not None else "-"

    def hoist(self, exclude: Container[str] = ()) -> None:
        """Treat the x-amz-* parameters of a presigned request as headers, except those in
        `exclude`."""
        for name, value in self.query.items():
            lower = name.lower()
            if lower.startswith("x-amz-") and lower not in exclude:
                self.headers.setdefault(lower, value)

    def hoist_content_headers(self) -> None:
        """Treat parameters such as Content-Type as headers. The whole query must be signed."""
        for name, value in self.query.items():
            if name.lower() in NAMES and value.isprintable() and not self.header(name.lower()):
                self.headers[name.lower()] = value

    def normalize(self) -> None:
        """Rewrite the headers as `spelling` describes. The signature must have been verified."""
        headers = self.headers
        if self._repeated is not None:
            collapse_repeated(headers, self._repeated.items())
        self.is_ordinary = self.form is None and ORDINARY_HEADERS.issuperset(headers)
        if not self.is_ordinary or "" in headers.values():
            normalize_headers(headers)
            for name in _GRANTS.intersection(headers):
                if headers[name].replace('"', "") == f"id={self.key_id}":
                    del headers[name]  # A key gives nobody access by naming itself.

    def number(self, name: str, default: int, minimum: int, maximum: int | None = None) -> int:
        """Return an integer query parameter, capped at `maximum`. Raises InvalidArgument."""
        text = self.query.get(name)
        if not text:
            return default
        value = parse_number(text)
        if value is None or value < minimum:
            raise S3Error(
                "InvalidArgument",
                f"Argument {name} must be an integer of at least {minimum}",
                ("ArgumentName", name),
                ("ArgumentValue", text),
            )
        return value if maximum is None else min(value, maximum)

    def name(self, parameter: str) -> bytes:
        """Return a query parameter that holds an object key or part of one."""
        return self.query.get(parameter, "").encode()


def parse_number(text: str) -> int | None:
    """Parse a decimal number that is not negative. Return None if the text is none."""
    found = _NUMBER(text)
    return None if found is None else int(found[1])


def join_headers(headers: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the headers by lower-case name, with repeated ones joined by commas."""
    values: dict[str, str] = {}
    for name, value in headers:
        lower = name.lower()
        values[lower] = f"{values[lower]},{value}" if lower in values else value
    return values


def origin_form(target: str) -> str:
    """Strip the scheme and authority, which a proxy's client may send, from a request target."""
    if target.startswith("/"):
        return target
    scheme, found, rest = target.partition("://")
    if not found or scheme.lower() not in ("http", "https"):
        raise _bad_uri()
    cut = min([rest.find(mark) for mark in "/?" if mark in rest] or [len(rest)])
    rest = rest[cut:]
    return rest if rest.startswith("/") else f"/{rest}"


@lru_cache(maxsize=16)
def virtual_host(
    host: str | None, root_domain: str | None, more: tuple[str, ...] = ()
) -> str | None:
    """Return the bucket name in the Host header, or None for a path-style request. The longest
    matching domain counts."""
    if not host or not root_domain:
        return None
    name = host.lower()
    if not name.endswith("]"):
        name = name.partition(":")[0] if name.count(":") == 1 else name
    for root in sorted((root_domain, *more), key=len, reverse=True):
        suffix = "." + root.lower().lstrip(".")
        if f".{name}".endswith(suffix):
            return name[: -len(suffix)] or None
    return None


def decode_name(text: str) -> bytes:
    """Percent-decode part of a path. Raises InvalidURI if the result is not UTF-8."""
    if "%" not in text and text.isascii():
        return text.encode()
    raw = unquote_to_bytes(text.encode("utf-8", "surrogateescape"))
    _check_utf8(raw)
    return raw


def decode_query_part(text: str) -> bytes:
    """Decode a query parameter name or value. `+` is a space, as in HTML forms."""
    return unquote_to_bytes(text.replace("+", " ").encode("utf-8", "surrogateescape"))


def check_key(key: bytes, bytes_max: int = KEY_BYTES_MAX) -> None:
    """Raise KeyTooLong if the key exceeds `bytes_max`."""
    if len(key) > bytes_max:
        raise KeyTooLong


def parse_query(query: str) -> dict[str, str]:
    """Return the decoded query parameters.

    Raises InvalidArgument for a parameter with two values and InvalidURI for bytes that are not
    UTF-8.
    """
    parameters: dict[str, str] = {}
    for item in query.split("&"):
        if not item:
            continue
        name_text, _, value_text = item.partition("=")
        name, value = decode_query_part(name_text), decode_query_part(value_text)
        _check_utf8(name + b"=" + value)
        if parameters.setdefault(name.decode(), value.decode()) != value.decode():
            if name in _LISTS:
                continue
            raise S3Error(
                "InvalidArgument",
                "A query parameter was given more than once, with different values.",
                ("ArgumentName", name.decode()),
            )
    return parameters


def _split_path(path: str, host_bucket: str | None) -> tuple[str | None, bytes]:
    """Return the bucket name and the key. The key is b"" if the path has none."""
    rest = path[1:]
    is_plain = "%" not in rest and rest.isascii()
    if host_bucket is None:
        # An endpoint URL with a trailing slash makes clients send `//bucket/key`.
        text, _, rest = rest.lstrip("/").partition("/")
        host_bucket = (text if is_plain else decode_name(text).decode()) or None
    key = rest.encode() if is_plain else decode_name(rest)
    check_key(key, STORED_KEY_BYTES_MAX)  # See handlers/long_keys.py.
    return host_bucket, key


def _check_utf8(raw: bytes) -> None:
    try:
        raw.decode()
    except UnicodeDecodeError as error:
        raise _bad_uri() from error


def _bad_uri() -> S3Error:
    return S3Error("InvalidURI", "Couldn't parse the specified URI.")
