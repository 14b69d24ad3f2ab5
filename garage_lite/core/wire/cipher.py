"""Sealed boxes: what the frames of a link are made of.

A box is its plain bytes and a tag of TAG_BYTES. Each has its number, the nonce, and opens under
that alone. libsodium works on our buffers in place, through the functions that PyNaCl itself
calls: PyNaCl's own bindings copy every box three times, which doubles the cost of sealing. It lets
other threads run meanwhile.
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

_Work = Callable[[Any, Any, int, bytes, bytes], int]
"""(to, from, bytes from there, nonce, key), by pointers; 0 if all is well."""


class Cipher(NamedTuple):
    """How boxes are sealed and opened."""

    name: str
    """Of TAG_BYTES at most."""
    seal: _Work
    open: _Work

    def key(self, key: bytes) -> bytes:
        """One of its own, from another cipher's."""
        return hashlib.sha256(key + self.name.encode()).digest()


class Nonces:
    """The numbers of a direction's boxes."""

    __slots__ = ("_next",)

    def __init__(self, first: bytes) -> None:
        self._next = int.from_bytes(first, "big")

    def take(self) -> bytes:
        nonce = self._next.to_bytes(NONCE_BYTES, "big")
        self._next = (self._next + 1) % _NONCES
        return nonce


def _seal_by_aes(box: Any, plain: Any, size: int, nonce: bytes, key: bytes) -> int:
    null = ffi.NULL
    nonce = nonce[-_AES_NONCE_BYTES:]
    failed: int = lib.crypto_aead_aes256gcm_encrypt(
        box, null, plain, size, null, 0, null, nonce, key
    )
    return failed


def _open_by_aes(plain: Any, box: Any, size: int, nonce: bytes, key: bytes) -> int:
    null = ffi.NULL
    nonce = nonce[-_AES_NONCE_BYTES:]
    failed: int = lib.crypto_aead_aes256gcm_decrypt(
        plain, null, null, box, size, null, 0, nonce, key
    )
    return failed


SALSA: Final = Cipher("xsalsa20poly1305", lib.crypto_secretbox_easy, lib.crypto_secretbox_open_easy)
"""NaCl's own, whose tag comes first: fast on any machine."""
AES: Final = Cipher("aes256gcm", _seal_by_aes, _open_by_aes)
"""Three times as fast where the processor has instructions for it, and not to be had elsewhere."""


def ciphers() -> list[Cipher]:
    """Those of this machine, the fastest first."""
    return [AES, SALSA] if lib.crypto_aead_aes256gcm_is_available() else [SALSA]
