"""Parsing and formatting of S3 headers: stored headers, ranges, conditions and dates. No I/O.

Request headers are passed as in `S3Request.headers`, by lower-case name. A header that requests an
unsupported guarantee is an error and is never ignored. That applies to SSE-KMS, archive storage
classes, grants, and lock headers on an operation that creates no object.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from functools import lru_cache
from string import digits
from typing import Final

from garage_lite.core.limits import METADATA_BYTES_MAX
from garage_lite.core.model.objects import (
    REDIRECT_LOCATION_HEADER,
    STANDARD,
    STORAGE_CLASS_HEADER,
    STORAGE_CLASSES,
    Checksum,
    ChecksumType,
    Encryption,
    ObjectVersion,
)
from garage_lite.core.store.objects.checksums import DIGEST_BYTES
from garage_lite.core.store.objects.requests import ReadCondition, WriteCondition
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.store.objects.sse_s3 import ALGORITHM
from garage_lite.web.s3.protocol.errors import S3Error

Header = Callable[[str], str | None]
"""Looks up a request header by its lower-case name."""

FREE_BYTES_HEADER: Final = "x-garage-lite-free-bytes"
"""A HeadBucket request with it gets what is left of the bucket's size quota, in the same header."""
STORED: Final = frozenset(
    [
        "content-type",
        "cache-control",
        "content-disposition",
        "content-encoding",
        "content-language",
        "expires",
        REDIRECT_LOCATION_HEADER,
        STORAGE_CLASS_HEADER,
    ]
)
ORDINARY_HEADERS: Final = (STORED - {STORAGE_CLASS_HEADER}) | {
    *("accept", "accept-encoding", "amz-sdk-invocation-id", "amz-sdk-request", "authorization"),
    *("connection", "content-length", "content-md5", "expect", "host", "user-agent"),
    *("x-amz-checksum-crc32", "x-amz-checksum-crc64nvme", "x-amz-content-sha256", "x-amz-date"),
    *("x-amz-decoded-content-length", "x-amz-meta-mtime", "x-amz-sdk-checksum-algorithm"),
    *("x-amz-trailer", "x-amz-user-agent", "x-forwarded-for", "x-forwarded-proto"),
    "x-amz-checksum-mode",
}
"""Headers that clients send with ordinary reads and writes. None of them requests a range, a
condition, encryption, tags or another guarantee, so a request with only these skips those checks.
"""
NAMES: Final[Mapping[str, str]] = {
    "content-type": "Content-Type",
    "cache-control": "Cache-Control",
    "content-disposition": "Content-Disposition",
    "content-encoding": "Content-Encoding",
    "content-language": "Content-Language",
    "expires": "Expires",
}
"""Spelling of the stored headers in responses. Unlisted ones are sent in lower case."""
DEFAULT_CONTENT_TYPE: Final = "binary/octet-stream"
CANNED_ACLS: Final = frozenset(
    [
        "private",
        "public-read",
        "public-read-write",
        "authenticated-read",
        "aws-exec-read",
        "bucket-owner-read",
        "bucket-owner-full-control",
        "log-delivery-write",
    ]
)
_REDIRECT_STARTS: Final = ("/", "http://", "https://")
_SSE_HEADER: Final = "x-amz-server-side-encryption"
KMS_ALGORITHMS: Final = frozenset(["aws:kms", "aws:kms:dsse"])
_KMS_KEY_HEADER: Final = "x-amz-server-side-encryption-aws-kms-key-id"
_SSE_C_HEADER: Final = "x-amz-server-side-encryption-customer-algorithm"
LOCK_HEADERS: Final = (
    "x-amz-object-lock-mode",
    "x-amz-object-lock-retain-until-date",
    "x-amz-object-lock-legal-hold",
)
_UNSUPPORTED_PREFIXES: Final = ("x-amz-object-lock-", "x-amz-grant-")
_UNSUPPORTED_CONDITIONS: Final = (
    "x-amz-if-match-initiated-time",
    "x-amz-if-match-last-modified-time",
    "x-amz-if-match-size",
)
_UNSUPPORTED: Final = frozenset(
    [
        _KMS_KEY_HEADER,
        "x-amz-server-side-encryption-context",
        "x-amz-write-offset-bytes",
        *_UNSUPPORTED_CONDITIONS,
    ]
)
MTIME_MS_MAX: Final = 7_900_000_000_000
"""The year 2220. Later times, which only a broken clock produces, are clamped to this."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_DAYS: Final = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
_MONTHS: Final = ("Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec").split()  # noqa: SIM905


def check_supported_headers(headers: Mapping[str, str], *, new_object: bool = False) -> None:
    """Reject headers that request unsupported features.

    `new_object` means that the operation chooses the lock of an object.
    Raises NotImplemented, InvalidStorageClass or InvalidArgument.
    """
    wants_sse_s3(headers)
    for name, value in headers.items():
        if name[:6] != "x-amz-" or (new_object and name in LOCK_HEADERS):
            continue
        if name in _UNSUPPORTED or name.startswith(_UNSUPPORTED_PREFIXES):
            raise _not_implemented(name)
        if name == STORAGE_CLASS_HEADER and value not in STORAGE_CLASSES:
            raise S3Error(
                "InvalidStorageClass",
                "The storage class you specified is not valid. Use STANDARD or another class with"
                " instant access, such as STANDARD_IA.",
            )
        if name == "x-amz-acl" and value not in CANNED_ACLS:
            raise S3Error("InvalidArgument", "The canned ACL is not known.")


def check_supported_conditions(headers: Mapping[str, str]) -> None:
    """Raise NotImplemented for a condition of a deletion that would not be checked."""
    for name in _UNSUPPORTED_CONDITIONS:
        if name in headers:
            raise _not_implemented(name)


def _not_implemented(header: str) -> S3Error:
    return S3Error(
        "NotImplemented",
        f"A header you provided implies functionality that is not implemented: {header}.",
        ("Header", header),
    )


def wants_sse_s3(headers: Mapping[str, str]) -> bool:
    """Return whether a request asks for SSE-S3.

    Raises NotImplemented for SSE-KMS, and InvalidArgument for an unknown or contradictory choice.
    """
    method = headers.get(_SSE_HEADER)
    if method is None:
        return False
    if _SSE_C_HEADER in headers:
        problem = (
            "Server Side Encryption with Customer provided key is incompatible with the"
            " encryption method specified"
        )
    elif method in KMS_ALGORITHMS:
        raise kms_not_implemented(("Header", _SSE_HEADER))
    elif method != ALGORITHM:
        problem = "The encryption method specified is not supported. The valid value is AES256."
    elif _KMS_KEY_HEADER in headers:
        problem = "A KMS key cannot be specified with the encryption method AES256."
    else:
        return True
    raise _invalid_encryption_header(problem, method)


def upload_not_encrypted() -> S3Error:
    """Return the error for asking for SSE-S3 in a later step of an upload that does not use it."""
    problem = f"The upload was created without {_SSE_HEADER}, so its parts do not use SSE-S3."
    return _invalid_encryption_header(problem, ALGORITHM)


def _invalid_encryption_header(problem: str, value: str) -> S3Error:
    shown = value.encode("utf-8", "replace").decode()
    return S3Error(
        "InvalidArgument", problem, ("ArgumentName", _SSE_HEADER), ("ArgumentValue", shown)
    )


def kms_not_implemented(*details: tuple[str, str]) -> S3Error:
    return S3Error(
        "NotImplemented", "SSE-KMS is not implemented. Use AES256 (SSE-S3) or SSE-C.", *details
    )


def stored_headers(
    headers: Mapping[str, str], *, is_import: bool = False
) -> tuple[tuple[str, str], ...]:
    """Return the request headers that are stored with an object.

    A value that is not UTF-8 is read as Latin-1, in which browsers send headers.
    Raises MetadataTooLarge or InvalidArgument. An import has a limit of its own, and leaves out an
    invalid redirect.
    """
    kept: list[tuple[str, str]] = []
    size = 0
    for name in _stored_names(tuple(headers)):
        value, user = headers[name], name not in STORED
        try:
            length = len(value.encode())
        except UnicodeEncodeError:
            value = value.encode(errors="surrogateescape").decode("latin-1")
            length = len(value.encode())
        if user:
            size += len(name) - len("x-amz-meta-") + length
        elif name == "content-encoding":
            value = without_aws_chunked(value)
        elif name == REDIRECT_LOCATION_HEADER and not value.lower().startswith(_REDIRECT_STARTS):
            if is_import:
                continue
            raise _invalid_redirect()
        elif name == STORAGE_CLASS_HEADER and (value == STANDARD or value not in STORAGE_CLASSES):
            continue
        if value or user:
            kept.append((name, value))
    if size > METADATA_BYTES_MAX and not is_import:
        raise S3Error(
            "MetadataTooLarge",
            "Your metadata headers exceed the maximum allowed metadata size",
            ("Size", str(size)),
            ("MaxSizeAllowed", str(METADATA_BYTES_MAX)),
        )
    return tuple(kept)


@lru_cache(maxsize=16)
def _stored_names(names: tuple[str, ...]) -> list[str]:
    """Select the names to store. Cached, because a client sends the same names in every request."""
    return [name for name in names if name in STORED or name.startswith("x-amz-meta-")]


def without_aws_chunked(encoding: str) -> str:
    """Remove `aws-chunked`, which only concerns the transfer, from a Content-Encoding value."""
    parts = [part.strip() for part in encoding.split(",")]
    return ", ".join([part for part in parts if part and part.lower() != "aws-chunked"])


def _invalid_redirect() -> S3Error:
    return S3Error(
        "InvalidArgument",
        "The website redirect location must have a prefix of 'http://' or 'https://' or '/'.",
    )


def validator_headers(version: ObjectVersion) -> list[tuple[str, str]]:
    """Return the response headers with which a client can revalidate or resume a download."""
    return [
        ("ETag", f'"{version.etag_text}"'),
        ("Last-Modified", http_date(version.mtime_ms // 1000)),
        ("Accept-Ranges", "bytes"),
    ]


def object_headers(version: ObjectVersion, *, checksum: bool) -> list[tuple[str, str]]:
    """Return the response headers that describe a version. `checksum` adds its additional
    checksum."""
    headers = validator_headers(version)
    content_type = DEFAULT_CONTENT_TYPE
    for name, value in version.headers:
        if name == "content-type":
            content_type = value
        else:
            headers.append((NAMES.get(name, name), value))
    headers.append(("Content-Type", content_type))
    if not version.null:
        headers.append(("x-amz-version-id", version.version_id))
    if version.meta.encryption:
        headers += encryption_headers(version.meta.encryption)
    if checksum and version.meta.checksum:
        headers += checksum_headers(version.meta.checksum, version.parts)
    return headers


def encryption_headers(encryption: Encryption | None) -> list[tuple[str, str]]:
    if encryption is None:
        return []
    if encryption.wrapped_key is not None:
        return [(_SSE_HEADER, ALGORITHM)]
    return [
        ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
        ("x-amz-server-side-encryption-customer-key-MD5", encryption.key_md5),
    ]


def checksum_text(checksum: Checksum, parts: int) -> str:
    """Format a checksum in base64, followed by the number of parts if it is composite."""
    text = base64.b64encode(checksum.value).decode()
    return f"{text}-{parts}" if checksum.type is ChecksumType.COMPOSITE else text


def checksum_headers(checksum: Checksum, parts: int) -> list[tuple[str, str]]:
    return [
        (f"x-amz-checksum-{checksum.algorithm.lower()}", checksum_text(checksum, parts)),
        ("x-amz-checksum-type", checksum.type.name),
    ]


def decode_checksum(algorithm: str, text: str) -> bytes | None:
    """Decode a base64 checksum. Return None if it is invalid or has the wrong length."""
    try:
        value = base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        return None
    return value if len(value) == DIGEST_BYTES[algorithm] else None


def customer_key(header: Header, prefix: str = "x-amz-") -> CustomerKey | None:
    """Return the SSE-C key of a request, or of a copy's source with prefix `x-amz-copy-source-`.

    Raises InvalidArgument or InvalidEncryptionAlgorithmError.
    """
    start = f"{prefix}server-side-encryption-customer-"
    algorithm, key, md5 = (
        header(start + "algorithm"),
        header(start + "key"),
        header(start + "key-md5"),
    )
    if algorithm is None and key is None and md5 is None:
        return None
    if algorithm is None or key is None or md5 is None:
        raise S3Error(
            "InvalidArgument",
            "Requests specifying Server Side Encryption with Customer provided keys must provide"
            " an encryption algorithm, the secret key and its MD5.",
        )
    if algorithm != "AES256":
        raise S3Error(
            "InvalidEncryptionAlgorithmError",
            "The encryption request you specified is not valid. The valid value is AES256.",
        )
    try:
        secret = base64.b64decode(key, validate=True)
    except (binascii.Error, ValueError) as error:
        raise S3Error("InvalidArgument", "The secret key is not base64.") from error
    return CustomerKey.checked(secret, md5)


def parse_range(text: str | None, size: int) -> tuple[int, int] | None:
    """Parse a Range header into [start, end), or None for the whole object.

    A header that is not a single byte range selects the whole object (RFC 9110, section 14.2).
    Raises InvalidRange if the range contains no byte of the object.
    """
    found = _RANGE(text) if text else None
    if found is None:
        return None
    first, last = found.groups()
    if first:
        start, end = int(first), min(int(last), size - 1) if last else size - 1
        if last and int(last) < int(first):
            return None
    elif last:
        start, end = max(0, size - int(last)), size - 1
    else:
        return None
    if start > end:
        raise unsatisfiable(text or "", size)
    return start, end + 1


_RANGE = re.compile(r"bytes=[ \t]*([0-9]{0,19})-([0-9]{0,19})[ \t]*", re.ASCII).fullmatch


def unsatisfiable(text: str, size: int) -> S3Error:
    return S3Error(
        "InvalidRange",
        "The requested range is not satisfiable",
        ("RangeRequested", text),
        ("ActualObjectSize", str(size)),
    )


def parse_copy_range(text: str | None) -> tuple[int | None, int | None]:
    """Parse x-amz-copy-source-range into the numbers before and after its dash.

    Raises InvalidArgument.
    """
    if text is None:
        return None, None
    found = _RANGE(text)
    first, last = [int(end) if end else None for end in found.groups()] if found else (None, None)
    is_reversed = first is not None and last is not None and first > last
    if is_reversed or (first is None and last is None):
        raise S3Error(
            "InvalidArgument",
            "The x-amz-copy-source-range value must be of the form bytes=first-last where first"
            " and last are the zero-based offsets of the first and last bytes to copy",
            ("ArgumentName", "x-amz-copy-source-range"),
            ("ArgumentValue", text),
        )
    return first, last


def read_condition(header: Header, prefix: str = "") -> ReadCondition | None:
    """Return the conditions of a read, or of a copy's source with prefix `x-amz-copy-source-`.

    An invalid date is ignored (RFC 9110, section 13.1.3).
    """
    match, none_match = header(f"{prefix}if-match"), header(f"{prefix}if-none-match")
    modified = parse_http_date(header(f"{prefix}if-modified-since"))
    unmodified = parse_http_date(header(f"{prefix}if-unmodified-since"))
    if match is None and none_match is None and modified is None and unmodified is None:
        return None
    return ReadCondition(match, none_match, modified, unmodified)


def write_condition(header: Header) -> WriteCondition | None:
    """Return the If-Match and If-None-Match conditions of a write.

    AWS accepts If-None-Match only with `*`. ETags are honoured here as in RFC 9110, since there is
    no benefit in rejecting them.
    """
    match, none_match = header("if-match"), header("if-none-match")
    if match is None and none_match is None:
        return None
    return WriteCondition(none_match, match)


def parse_http_date(date: str | None) -> int | None:
    """Parse an HTTP date into seconds since 1970. Return None if it is absent or invalid."""
    if not date:
        return None
    try:
        moment = parsedate_to_datetime(date)
    except ValueError, TypeError, OverflowError:
        return None
    return int(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp())


@lru_cache(maxsize=512)
def http_date(seconds: int) -> str:
    """Format a time like `Wed, 21 Oct 2015 07:28:00 GMT`."""
    moment = _EPOCH + timedelta(seconds=max(0, min(seconds, MTIME_MS_MAX // 1000)))
    return (
        f"{_DAYS[moment.weekday()]}, {moment.day:02} {_MONTHS[moment.month - 1]} {moment.year:04} "
        f"{moment.hour:02}:{moment.minute:02}:{moment.second:02} GMT"
    )


_TWO_DIGITS: Final = tuple(f"{number:02}" for number in range(100))
"""Precomputed, because formatting these numbers took a fifth of a listing's time."""


@lru_cache(maxsize=1024)
def _day(days: int) -> str:
    return (_EPOCH + timedelta(days=days)).date().isoformat()


def iso_date(milliseconds: int) -> str:
    """Format a time like `2015-10-21T07:28:00.000Z`."""
    if not 0 <= milliseconds <= MTIME_MS_MAX:
        milliseconds = 0 if milliseconds < 0 else MTIME_MS_MAX
    days, rest = divmod(milliseconds, 86_400_000)
    two = _TWO_DIGITS
    return (
        f"{_day(days)}T{two[rest // 3_600_000]}:{two[rest // 60_000 % 60]}:{two[rest // 1000 % 60]}"
        f".{two[rest // 10 % 100]}{digits[rest % 10]}Z"
    )
