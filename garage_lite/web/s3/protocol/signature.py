"""The result of a signature check, as a request carries it. The checks are in web/s3/auth/."""

from __future__ import annotations

from hashlib import sha256
from typing import Final, NamedTuple

from garage_lite.core.model.access_keys import AccessKey

_INNER: Final = bytes(byte ^ 0x36 for byte in range(256))
_OUTER: Final = bytes(byte ^ 0x5C for byte in range(256))


class Verified(NamedTuple):
    """A request whose signature is right. The rest is what chunk signatures go on from."""

    key: AccessKey
    payload: str
    """x-amz-content-sha256, or UNSIGNED-PAYLOAD."""
    timestamp: str = ""
    scope: str = ""
    signing_key: SigningKey | None = None
    """None: it was signed in another way, without chunks."""
    signature: str = ""


class SigningKey:
    """HMAC-SHA256 (RFC 2104) under one key of 64 bytes at most, many times: the hash of the
    padded key is taken once and copied, a third of what OpenSSL's `hmac.digest` costs."""

    __slots__ = ("_inner", "_outer")

    def __init__(self, key: bytes) -> None:
        padded = key.ljust(64, b"\0")
        self._inner = sha256(padded.translate(_INNER))
        self._outer = sha256(padded.translate(_OUTER))

    def sign(self, text: bytes) -> str:
        """The signature of `text`, hexadecimal."""
        inner = self._inner.copy()
        inner.update(text)
        outer = self._outer.copy()
        outer.update(inner.digest())
        return outer.hexdigest()
