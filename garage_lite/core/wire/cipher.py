"""Authenticated encryption for the frames of a link.

A box is the encrypted plaintext plus a tag of TAG_BYTES. Each box has a sequence number as its
nonce and can be opened only with that nonce.

libsodium works directly on our buffers, through the same low-level functions that PyNaCl calls.
PyNaCl's own bindings copy every box three times, which doubles the cost of encryption. The calls
release the GIL.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from nacl._sodium import ffi, lib

TAG_BYTES: Final = 16
NONCE_BYTES: Final = 24
_NONCES: Final = 1 << 8 * NONCE_BYTES
_AES_NONCE_BYTES: Final = 12

_CipherFunction = Callable[[Any, Any, int, bytes, bytes], int]
"""A libsodium function of (destination pointer, source pointer, source length, nonce, key). It
returns 0 on success."""


class LinkCipher(NamedTuple):
    """An authenticated cipher that seals and opens boxes."""

    name: str
    """At most TAG_BYTES long."""
    seal: _CipherFunction
    open: _CipherFunction

    def derive_key(self, key: bytes) -> bytes:
        """Derive this cipher's key from the key of the previous cipher."""
        return hashlib.sha256(key + self.name.encode()).digest()


class Nonces:
    """The nonce counter for one direction of a link."""

    __slots__ = ("_next",)

    def __init__(self, first: bytes) -> None:
        self._next = int.from_bytes(first, "big")

    def take(self) -> bytes:
        nonce = self._next.to_bytes(NONCE_BYTES, "big")
        self._next = (self._next + 1) % _NONCES
        return nonce


def _aes_seal(box: Any, plain: Any, size: int, nonce: bytes, key: bytes) -> int:
    null = ffi.NULL
    nonce = nonce[-_AES_NONCE_BYTES:]
    failed: int = lib.crypto_aead_aes256gcm_encrypt(
        box, null, plain, size, null, 0, null, nonce, key
    )
    return failed


def _aes_open(plain: Any, box: Any, size: int, nonce: bytes, key: bytes) -> int:
    null = ffi.NULL
    nonce = nonce[-_AES_NONCE_BYTES:]
    failed: int = lib.crypto_aead_aes256gcm_decrypt(
        plain, null, null, box, size, null, 0, nonce, key
    )
    return failed


SALSA: Final = LinkCipher(
    "xsalsa20poly1305", lib.crypto_secretbox_easy, lib.crypto_secretbox_open_easy
)
"""NaCl's secretbox, which puts the tag first. It is fast on any machine."""
AES: Final = LinkCipher("aes256gcm", _aes_seal, _aes_open)
"""Three times as fast on processors with AES instructions, and unavailable on others."""


def ciphers() -> list[LinkCipher]:
    """Return the ciphers that this machine supports, fastest first."""
    return [AES, SALSA] if lib.crypto_aead_aes256gcm_is_available() else [SALSA]
