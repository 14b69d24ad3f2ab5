"""SSE-C: encryption of a version's content with a key that the client sends with each request.

    data key = BLAKE3 keyed with the customer key, over: label | salt | data id
    block    = XChaCha20-Poly1305(data key, nonce, plaintext, position)
    nonce    = plaintext offset of the block (8) | zeros (16)
    position = data id | offset (8)

A data id is never written twice, so each nonce is used once. The position is authenticated, so a
block that was moved or swapped in the metadata fails to decrypt. The salt belongs to the version,
or to the upload for parts. The customer key is never stored. A stored verifier detects a wrong key
before any block is read.

    ETag = first 16 bytes of BLAKE3 keyed with the customer key, over: label | MD5 of the plaintext

As in AWS, the ETag is not the MD5, which would leak information about the content to someone
without the key. It depends only on the content and the key, so uploading the same content again
gives the same ETag.

SSE-S3 (`sse_s3.py`) uses the same cipher, with an `ObjectKey` in place of the customer key.

A restored copy of an SSE-S3 version shares that version's ciphertext and object key. Nothing is
encrypted for it, so no nonce is reused. Its salt is followed by the origins of its content, which
take the place of its own data id and offsets:

    origin = data id under which a part was encrypted | offset of that part in the copy (8)
"""

from __future__ import annotations

import base64
import hashlib
import hmac
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from blake3 import blake3
from nacl._sodium import ffi, lib
from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_decrypt
from nacl.exceptions import CryptoError

from garage_lite.core.errors import BlockCorrupt, InvalidArgument, NotAllowedHere
from garage_lite.core.ids import VERSION_ID_BYTES, DataId
from garage_lite.core.model.objects import Encryption
from garage_lite.core.ports import Buffer, Entropy

KEY_BYTES: Final = 32
SALT_BYTES: Final = 32
ORIGINS_MAX: Final = 256
"""They are stored in the version's row, which every listing reads."""

_DATA_LABEL: Final = b"garage-lite sse-c data key 1"
_VERIFIER_LABEL: Final = b"garage-lite sse-c verifier 1"
_ETAG_LABEL: Final = b"garage-lite sse-c etag 1"
_ETAG_BYTES: Final = 16
_TAG_BYTES: Final = 16
_ORIGIN_BYTES: Final = VERSION_ID_BYTES + 8


@dataclass(frozen=True, slots=True)
class CustomerKey:
    """An SSE-C key from a request. It is kept only for the duration of the request."""

    key: bytes = field(repr=False)
    md5: str
    """Base64 MD5 of the key, as the client sent it."""

    @classmethod
    def checked(cls, key: bytes, md5: str) -> CustomerKey:
        """Validate and return the key. Raises InvalidArgument if its length is wrong or it does not
        match `md5`."""
        if len(key) != KEY_BYTES:
            raise InvalidArgument("The secret key was invalid for the specified algorithm.")
        digest = hashlib.md5(key, usedforsecurity=False).digest()
        if not hmac.compare_digest(base64.b64encode(digest), md5.strip().encode()):
            raise InvalidArgument(
                "The calculated MD5 hash of the key did not match the hash that was provided."
            )
        return cls(key, md5.strip())


@dataclass(frozen=True, slots=True)
class ObjectKey:
    """The unwrapped SSE-S3 key of one version or upload."""

    key: bytes = field(repr=False)


ContentKey = CustomerKey | ObjectKey


def _verifier(key: CustomerKey, salt: bytes) -> bytes:
    return blake3(_VERIFIER_LABEL + salt, key=key.key).digest()


def new_encryption(key: CustomerKey, entropy: Entropy) -> Encryption:
    """Return the encryption parameters to store for a new version that is encrypted with `key`."""
    salt = entropy.token(SALT_BYTES)
    return Encryption(salt, _verifier(key, salt), key.md5)


def etag_of(md5: bytes, key: CustomerKey | None) -> bytes:
    """Return the 16-byte ETag for plaintext with this MD5, encrypted with `key` if one is given."""
    if key is None:
        return md5
    return blake3(_ETAG_LABEL + md5, key=key.key).digest(length=_ETAG_BYTES)


def check_key(encryption: Encryption | None, key: CustomerKey | None) -> None:
    """Check that the request has the correct key for an SSE-C version, and no key otherwise.

    Raises NotAllowedHere, also for a wrong key. The caller is authorized to access the object, so
    this is a bad request, as in Garage.
    """
    if encryption is None or encryption.wrapped_key is not None:
        if key is not None:
            raise NotAllowedHere("The encryption parameters are not applicable to this object.")
        return
    if key is None:
        raise NotAllowedHere(
            "The object was stored using a form of Server Side Encryption. The correct "
            "parameters must be provided to retrieve the object."
        )
    if not hmac.compare_digest(_verifier(key, encryption.salt), encryption.verifier):
        raise NotAllowedHere(
            "The provided encryption parameters did not match the ones used originally."
        )


def with_origins(encryption: Encryption, parts: Sequence[tuple[DataId, int]]) -> Encryption:
    """Return the parameters of a copy that shares the ciphertext of these data ids, each given
    with its plaintext size. A copy of such a copy keeps the first origins."""
    if len(encryption.salt) > SALT_BYTES:
        return encryption
    salt, offset = encryption.salt, 0
    for data, size in parts:
        salt += data + offset.to_bytes(8, "big")
        offset += size
    return replace(encryption, salt=salt)


class SseCipher:
    """Encrypts and decrypts the blocks of one data id. Thread-safe."""

    __slots__ = ("_data", "_key")

    def __init__(self, encryption: Encryption, key: ContentKey, data: DataId) -> None:
        self._data = data
        self._key = blake3(_DATA_LABEL + encryption.salt + data, key=key.key).digest()

    def encrypt(self, plain: bytes, offset: int) -> bytes:
        return bytes(self.encrypt_parts([plain], offset))

    def encrypt_parts(self, parts: Sequence[Buffer], offset: int) -> bytearray:
        """Encrypt a block within one copy of it. PyNaCl's wrapper would need three."""
        sealed, position = bytearray().join([*parts, bytes(_TAG_BYTES)]), offset.to_bytes(8, "big")
        text, size = ffi.from_buffer(sealed), len(sealed) - _TAG_BYTES
        extra, nonce = self._data + position, position + bytes(16)
        status = lib.crypto_aead_xchacha20poly1305_ietf_encrypt(
            text, ffi.NULL, text, size, extra, len(extra), ffi.NULL, nonce, self._key
        )
        assert status == 0
        return sealed

    def decrypt(self, sealed: bytes, offset: int) -> bytes:
        """Decrypt a block. Raises BlockCorrupt if it is not the ciphertext written for this
        position."""
        position = offset.to_bytes(8, "big")
        try:
            plain: bytes = crypto_aead_xchacha20poly1305_ietf_decrypt(
                sealed, self._data + position, position + bytes(16), self._key
            )
        except CryptoError as error:
            raise BlockCorrupt("an encrypted block does not decrypt") from error
        return plain


class _CopyCipher(SseCipher):
    """Decrypts the blocks of a copy with origins."""

    __slots__ = ("_content_key", "_encryption", "_origins")

    def __init__(self, encryption: Encryption, key: ContentKey) -> None:
        self._encryption = replace(encryption, salt=encryption.salt[:SALT_BYTES])
        self._origins = encryption.salt[SALT_BYTES:]
        self._content_key = key

    def encrypt_parts(self, parts: Sequence[Buffer], offset: int) -> bytearray:
        raise AssertionError("a copy that shares ciphertext is never written to")

    def decrypt(self, sealed: bytes, offset: int) -> bytes:
        for at in reversed(range(0, len(self._origins), _ORIGIN_BYTES)):
            origin = self._origins[at : at + _ORIGIN_BYTES]
            start = int.from_bytes(origin[VERSION_ID_BYTES:], "big")
            if start <= offset:
                data = DataId(origin[:VERSION_ID_BYTES])
                cipher = SseCipher(self._encryption, self._content_key, data)
                return cipher.decrypt(sealed, offset - start)
        raise BlockCorrupt("an encrypted block does not decrypt")


def cipher_for(
    encryption: Encryption | None, key: ContentKey | None, data: DataId
) -> SseCipher | None:
    """Return the cipher for a data id, or None if its version is not encrypted.

    `key` comes from `sse_s3.content_key`. Raises the errors of `check_key`.
    """
    if not isinstance(key, ObjectKey):
        check_key(encryption, key)
    if encryption is None:
        return None
    assert key is not None, "the object key was not unwrapped"
    if len(encryption.salt) > SALT_BYTES:
        return _CopyCipher(encryption, key)
    return SseCipher(encryption, key, data)
