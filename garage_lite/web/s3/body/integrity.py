"""The length, encoding and digests that a request declares for its body. No I/O.

The headers are parsed into a `DeclaredBody`, whose `check` compares them with the received data.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Mapping
from hmac import compare_digest
from typing import Final, NamedTuple

from garage_lite.core.errors import BadDigest
from garage_lite.core.limits import PUT_BYTES_MAX
from garage_lite.core.model.objects import Checksum
from garage_lite.core.store.objects.checksums import DIGEST_BYTES, MD5
from garage_lite.web.s3.auth.sigv4 import UNSIGNED_PAYLOAD
from garage_lite.web.s3.body.aws_chunked import ChunkedVariant
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import Header, decode_checksum

_HEADER_PREFIX: Final = "x-amz-checksum-"
CHECKSUM_HEADERS: Final = {f"{_HEADER_PREFIX}{name.lower()}": name for name in DIGEST_BYTES}
_ABOUT_CHECKSUMS: Final = frozenset(
    [f"{_HEADER_PREFIX}algorithm", f"{_HEADER_PREFIX}mode", f"{_HEADER_PREFIX}type"]
)
_UNSUPPORTED: Final = frozenset(
    [f"{_HEADER_PREFIX}{name}" for name in ("xxhash3", "xxhash64", "xxhash128")]
)
_SHA256 = re.compile(r"[0-9a-fA-F]{64}").fullmatch
_LENGTH = re.compile(r"[0-9]{1,19}", re.ASCII).fullmatch
_FORMS: Final = {form.value: form for form in ChunkedVariant}
_WANTED: Final = {
    (algorithm, is_signed): frozenset(filter(None, [algorithm, "SHA256" if is_signed else None]))
    for algorithm in (None, *DIGEST_BYTES)
    for is_signed in (False, True)
}
"""The digests to compute, by additional checksum algorithm and whether the payload hash is
signed."""


class DeclaredBody(NamedTuple):
    """The properties that a request's headers declare for its body."""

    size: int | None
    """Content length after aws-chunked decoding, or None if it is unknown until the body ends."""
    form: ChunkedVariant | None = None
    sha256: bytes | None = None
    """The value of x-amz-content-sha256."""
    md5: bytes | None = None
    algorithm: str | None = None
    """Algorithm of the additional checksum."""
    value: bytes | None = None
    """The additional checksum, or None if it arrives in a trailer."""
    trailer: str | None = None
    digests: frozenset[str] = frozenset()
    """The digests to compute in addition to MD5."""

    def check(self, digests: Mapping[str, bytes], trailers: Mapping[str, str]) -> Checksum | None:
        """Verify the computed digests and return the additional checksum to store.

        Raises BadDigest, XAmzContentSHA256Mismatch or MalformedTrailerError.
        """
        if self.md5 is not None and not compare_digest(self.md5, digests[MD5]):
            raise BadDigest("The Content-MD5 you specified did not match what we received.")
        if self.sha256 is not None and not compare_digest(self.sha256, digests["SHA256"]):
            raise S3Error(
                "XAmzContentSHA256Mismatch",
                "The provided 'x-amz-content-sha256' header does not match what was computed.",
                ("ClientComputedContentSHA256", self.sha256.hex()),
                ("S3ComputedContentSHA256", digests["SHA256"].hex()),
            )
        if self.algorithm is None:
            return None
        value = self.value if self.trailer is None else self._from_trailer(trailers)
        if value is None or not compare_digest(value, digests[self.algorithm]):
            raise BadDigest(
                f"The {self.algorithm} you specified did not match the calculated checksum."
            )
        return Checksum(self.algorithm, value)

    def _from_trailer(self, trailers: Mapping[str, str]) -> bytes:
        assert self.algorithm is not None and self.trailer is not None
        text = trailers.get(self.trailer)
        value = None if text is None else decode_checksum(self.algorithm, text)
        if value is None:
            raise S3Error(
                "MalformedTrailerError",
                f"The trailer {self.trailer} did not arrive or is not a checksum.",
            )
        return value


def parse_declared_body(headers: Mapping[str, str], payload: str) -> DeclaredBody:
    """Parse the body's properties from the request headers, which are keyed by lower-case name.

    `payload` is the signed value of x-amz-content-sha256. Raises S3Error with the code
    InvalidDigest, InvalidArgument, InvalidRequest, MissingContentLength or EntityTooLarge.
    """
    form = _FORMS.get(payload)
    if "x-amz-trailer" in headers and payload == UNSIGNED_PAYLOAD and _is_aws_chunked(headers):
        form = ChunkedVariant.UNSIGNED_TRAILER  # as SDKs send it with Signature Version 2
    sha256 = _payload_hash(payload) if form is None else None
    algorithm = value = trailer = None
    if "x-amz-trailer" in headers or "-checksum-" in " ".join(headers):
        algorithm, value, trailer = _additional(headers, form)
    size = _size(headers.get, form)
    if size is not None and size > PUT_BYTES_MAX:
        raise S3Error(
            "EntityTooLarge",
            "Your proposed upload exceeds the maximum allowed size",
            ("ProposedSize", str(size)),
            ("MaxSizeAllowed", str(PUT_BYTES_MAX)),
        )
    md5 = _content_md5(headers["content-md5"]) if "content-md5" in headers else None
    wanted = _WANTED[algorithm, sha256 is not None]
    return DeclaredBody(size, form, sha256, md5, algorithm, value, trailer, wanted)


def _is_aws_chunked(headers: Mapping[str, str]) -> bool:
    return "aws-chunked" in headers.get("content-encoding", "")


def _payload_hash(payload: str) -> bytes | None:
    if payload == UNSIGNED_PAYLOAD:
        return None
    if _SHA256(payload):
        return bytes.fromhex(payload)
    raise S3Error(
        "InvalidArgument",
        "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-UNSIGNED-PAYLOAD-TRAILER,"
        " STREAMING-AWS4-HMAC-SHA256-PAYLOAD, STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER, or a"
        " valid sha256 value.",
        ("ArgumentName", "x-amz-content-sha256"),
        ("ArgumentValue", payload),
    )


def _size(header: Header, form: ChunkedVariant | None) -> int | None:
    if form is not None:
        text = header("x-amz-decoded-content-length")
        if not text:
            return None
        if not _LENGTH(text):
            raise S3Error(
                "MissingContentLength",
                "The x-amz-decoded-content-length HTTP header must be a number.",
            )
        return int(text)
    text = header("content-length")
    return int(text) if text is not None and _LENGTH(text) else None


def _content_md5(text: str) -> bytes:
    try:
        value = base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        value = b""
    if len(value) != 16:
        raise S3Error(
            "InvalidDigest",
            "The Content-MD5 you specified was invalid.",
            ("Content-MD5", text),
        )
    return value


def _additional(
    headers: Mapping[str, str], form: ChunkedVariant | None
) -> tuple[str | None, bytes | None, str | None]:
    """Return the algorithm, value and trailer name of the additional checksum, if there is one.

    x-amz-sdk-checksum-algorithm is ignored, because the checksum's own header names the algorithm.
    """
    checksums = [name for name in headers if name[:15] == _HEADER_PREFIX and headers[name]]
    trailer = headers.get("x-amz-trailer")
    given = [name for name in checksums if name in CHECKSUM_HEADERS]
    if len(given) + sum(name in _ABOUT_CHECKSUMS for name in checksums) < len(checksums):
        raise _unsupported_checksum()
    trailers = [name for name in _declared_trailers(trailer, form) if name not in given]
    if len(given) + len(trailers) > 1 or any("," in headers[name] for name in given):
        raise S3Error(
            "InvalidRequest",
            "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.",
        )
    if not given and not trailers:
        return None, None, None
    name = (given or trailers)[0]
    algorithm = CHECKSUM_HEADERS[name]
    if trailers:
        return algorithm, None, name
    value = decode_checksum(algorithm, headers[name])
    if value is None:
        raise BadDigest(f"The {algorithm} you specified is not a valid checksum.")
    return algorithm, value, None


def check_checksum_supported(header: str) -> None:
    """Raise NotImplemented for a checksum header that S3 supports and this server does not."""
    if header.lower() in _UNSUPPORTED:
        raise _unsupported_checksum()


def _unsupported_checksum() -> S3Error:
    return S3Error(
        "NotImplemented", f"Only these checksums are supported: {', '.join(DIGEST_BYTES)}."
    )


def _declared_trailers(text: str | None, form: ChunkedVariant | None) -> list[str]:
    if not text:
        return []
    names = [name.strip().lower() for name in text.split(",") if name.strip()]
    for name in names:
        check_checksum_supported(name)
    if form in (None, ChunkedVariant.SIGNED) or any(name not in CHECKSUM_HEADERS for name in names):
        raise S3Error("InvalidRequest", "The value specified in the x-amz-trailer is not supported")
    return names
