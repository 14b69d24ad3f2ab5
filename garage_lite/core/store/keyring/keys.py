"""Cluster keys, and the wrapping of object keys with them. No I/O.

    key id  = first 8 bytes of BLAKE3 keyed with the cluster key, over a label
    wrapped = 1 | key id (8) | nonce (24) | XChaCha20-Poly1305(cluster key, nonce, object key)

The first 9 bytes are authenticated too. The id is derived from the key, so it also serves as the
key's checksum, and two sets of keys can always be merged.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from blake3 import blake3
from nacl.bindings import (
    crypto_aead_xchacha20poly1305_ietf_decrypt,
    crypto_aead_xchacha20poly1305_ietf_encrypt,
)
from nacl.exceptions import CryptoError

from garage_lite.core.errors import ClusterKeyUnavailable, StorageFailed
from garage_lite.core.text.message import said

KEY_BYTES: Final = 32
NONCE_BYTES: Final = 24
_ID_BYTES: Final = 8
_ID_LABEL: Final = b"garage-lite cluster key id 1"
_FORMAT: Final = b"\x01"
_HEADER_BYTES: Final = len(_FORMAT) + _ID_BYTES
_TAG_BYTES: Final = 16


def id_of(secret: bytes) -> str:
    """Return the id of a cluster key as 16 hex digits. The id is not secret."""
    return blake3(_ID_LABEL, key=secret).hexdigest(length=_ID_BYTES)


def is_key(value: object) -> bool:
    """Return whether a value from a peer or a file has the form of a cluster key."""
    return isinstance(value, bytes) and len(value) == KEY_BYTES


def wrapping_id(wrapped: bytes) -> str:
    """Return the id of the cluster key that wrapped an object key. Raises StorageFailed."""
    if not wrapped.startswith(_FORMAT) or len(wrapped) < _HEADER_BYTES + NONCE_BYTES + _TAG_BYTES:
        raise StorageFailed("the object's encryption key is damaged")
    return wrapped[len(_FORMAT) : _HEADER_BYTES].hex()


class ClusterKeys:
    """A set of cluster keys that only grows."""

    def __init__(self, secrets: Iterable[bytes] = ()) -> None:
        self._secrets: dict[str, bytes] = {}
        self.add(secrets)

    def __contains__(self, key_id: str) -> bool:
        return key_id in self._secrets

    def add(self, secrets: Iterable[bytes]) -> None:
        self._secrets |= {id_of(secret): secret for secret in secrets}

    def ids(self) -> frozenset[str]:
        return frozenset(self._secrets)

    def secrets(self, ids: Iterable[str] | None = None) -> list[bytes]:
        """Return the keys that are in this set and, if given, in `ids`, sorted by id."""
        chosen = self.ids() if ids is None else self.ids().intersection(ids)
        return [self._secrets[key_id] for key_id in sorted(chosen)]

    def wrap(self, key_id: str, object_key: bytes, nonce: bytes) -> bytes:
        """Wrap an object key with a key of this set. `nonce` is NONCE_BYTES random bytes."""
        header = _FORMAT + bytes.fromhex(key_id)
        sealed: bytes = crypto_aead_xchacha20poly1305_ietf_encrypt(
            object_key, header, nonce, self._secrets[key_id]
        )
        return header + nonce + sealed

    def unwrap(self, wrapped: bytes) -> bytes:
        """Return the object key. Raises ClusterKeyUnavailable, or StorageFailed if `wrapped` is
        damaged."""
        key_id = wrapping_id(wrapped)
        if key_id not in self._secrets:
            raise ClusterKeyUnavailable(
                said(
                    t"The object is encrypted with cluster key {key_id}, which this node does not"
                    t" have. Start a node that has it, or run `garage-lite cluster-key import`."
                )
            )
        header, rest = wrapped[:_HEADER_BYTES], wrapped[_HEADER_BYTES:]
        try:
            object_key: bytes = crypto_aead_xchacha20poly1305_ietf_decrypt(
                rest[NONCE_BYTES:], header, rest[:NONCE_BYTES], self._secrets[key_id]
            )
        except CryptoError as error:
            raise StorageFailed("the object's encryption key is damaged") from error
        return object_key
