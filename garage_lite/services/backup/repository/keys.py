"""The keys of a backup, and the encryption of its files. No I/O.

A random master key is stored in the root and in the key file, encrypted with a key that Argon2id
derives from the passphrase. Three keys are derived from the master key: one for names, and one each
for NaCl's secretbox of packs and of other files. Content that a client chose can thus never pass
for a root.

A pack is encrypted in segments of 64 KiB, so that a range can be read without the rest. The nonce
of a segment is the first 16 bytes of the pack's name and the segment's number (8 bytes, little
endian). A segment therefore can't be moved to another place or another file.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple

from blake3 import blake3
from nacl._sodium import ffi
from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id
from nacl.secret import SecretBox

from garage_lite.core.limits import KIB, SLOW_HASH_BYTES
from garage_lite.core.ports import Buffer
from garage_lite.core.store.password_hash import one_at_a_time
from garage_lite.core.wire.cipher import NONCE_BYTES, SALSA, TAG_BYTES

SEGMENT_BYTES: Final = 64 * KIB
SEALED_SEGMENT_BYTES: Final = SEGMENT_BYTES + TAG_BYTES
KDF_PASSES: Final = 6
KDF_PASSES_MAX: Final = 32
KDF_KIB: Final = SLOW_HASH_BYTES // KIB
"""RFC 9106 asks for more, but a node has no more to spare."""
Random = Callable[[int], bytes]
_DERIVED_MAX: Final = 32
_derived: Final[dict[tuple[bytes, int, int, bytes], bytes]] = {}


class WrappedKey(NamedTuple):
    """The master key, encrypted with the passphrase."""

    passes: int
    memory_kib: int
    salt: bytes
    box: bytes


def _passphrase_box(passphrase: str, passes: int, memory_kib: int, salt: bytes) -> SecretBox:
    """The last keys are kept, because a node opens a backup for every job and every click."""
    secret = passphrase.encode(errors="surrogatepass")
    name = blake3(secret).digest(), passes, memory_kib, salt

    def derive() -> bytes:
        if name not in _derived:
            if len(_derived) == _DERIVED_MAX:
                del _derived[next(iter(_derived))]
            _derived[name] = argon2id.kdf(32, secret, salt, passes, memory_kib * KIB)
        return _derived[name]

    return SecretBox(_derived.get(name) or one_at_a_time(derive))


def unicode_forms(passphrase: str) -> list[str]:
    """Return the passphrase, and then its other normal forms. Systems encode accents either way."""
    composed, decomposed = (unicodedata.normalize(form, passphrase) for form in ("NFC", "NFD"))
    return list(dict.fromkeys((passphrase, composed, decomposed)))


class Keys:
    """Names and encrypts the files of a backup. Without a master key, nothing is encrypted."""

    def __init__(self, master: bytes | None = None, wrapped: WrappedKey | None = None) -> None:
        self.wrapped, self._master = wrapped, master
        self.is_encrypting = master is not None
        self.opened_with: str | None = None
        """The form of the passphrase with which `unwrap` succeeded."""
        self._name_key = self._box_key = self._message_key = bytes(32)
        if master is not None:
            self._name_key = blake3(b"names", key=master).digest()
            self._box_key = blake3(b"content", key=master).digest()
            self._message_key = blake3(b"root", key=master).digest()

    @classmethod
    def new(cls, passphrase: str, random: Random) -> Keys:
        """Make the keys of a new encrypted backup. This takes a fraction of a second."""
        return cls(random(32)).wrapped_with(passphrase, random)

    def wrapped_with(self, passphrase: str, random: Random) -> Keys:
        """Return the same keys under another passphrase. This takes a fraction of a second."""
        assert self._master is not None, "the backup is not encrypted"
        salt = random(16)
        box = _passphrase_box(passphrase, KDF_PASSES, KDF_KIB, salt)
        sealed = bytes(box.encrypt(self._master, random(NONCE_BYTES)))
        return Keys(self._master, WrappedKey(KDF_PASSES, KDF_KIB, salt, sealed))

    @classmethod
    def unwrap(cls, wrapped: WrappedKey, passphrase: str) -> Keys | None:
        """Return None if the passphrase is wrong. This takes a fraction of a second."""
        passes, memory_kib, salt, sealed = wrapped
        for form in unicode_forms(passphrase):
            try:
                master = _passphrase_box(form, passes, memory_kib, salt).decrypt(sealed)
            except CryptoError:
                continue
            if len(master) == 32:
                keys = cls(master, wrapped)
                keys.opened_with = form
                return keys
        return None

    def name_of(self, contents: bytes) -> bytes:
        return blake3(contents, key=self._name_key).digest()

    def seal_message(self, message: bytes, random: Random) -> bytes:
        return bytes(SecretBox(self._message_key).encrypt(message, random(NONCE_BYTES)))

    def open_message(self, sealed: bytes) -> bytes | None:
        try:
            return SecretBox(self._message_key).decrypt(sealed)
        except CryptoError:
            return None

    def stored_size(self, size: int) -> int:
        """Return the size of the file of a pack, which has whole segments if it is encrypted."""
        return size // SEGMENT_BYTES * SEALED_SEGMENT_BYTES if self.is_encrypting else size

    def plain_size(self, size: int) -> int:
        return size // SEALED_SEGMENT_BYTES * SEGMENT_BYTES if self.is_encrypting else size

    def stored_range(self, start: int, end: int) -> tuple[int, int]:
        """Return the offset and length of the part of a file that holds a range of its pack."""
        if not self.is_encrypting:
            return start, end - start
        first, after = start // SEGMENT_BYTES, -(-end // SEGMENT_BYTES)
        return first * SEALED_SEGMENT_BYTES, (after - first) * SEALED_SEGMENT_BYTES

    def seal(self, name: bytes, parts: Iterable[Buffer]) -> list[Buffer]:
        """Return the file of a pack. Each part can be freed as soon as the next one is taken."""
        if not self.is_encrypting:
            return list(parts)
        sealed: list[Buffer] = []
        for number, segment in enumerate(_segments(parts)):
            box = bytearray(SEALED_SEGMENT_BYTES)
            source, nonce = ffi.from_buffer(segment), _nonce(name, number)
            SALSA.seal(ffi.from_buffer(box), source, SEGMENT_BYTES, nonce, self._box_key)
            sealed.append(box)
        return sealed

    def open(self, name: bytes, start: int, end: int, stored: bytes) -> memoryview:
        """Return a range of a pack, given the `stored_range` of its file.

        An altered segment yields bytes of 0xFF, which differ from padding, and a short file a short
        range. The hashes of the blobs reveal both.
        """
        if not self.is_encrypting:
            return memoryview(stored)[: end - start]
        first, skipped = divmod(start, SEGMENT_BYTES)
        plain = bytearray(self.plain_size(len(stored)))
        target, source = ffi.from_buffer(plain), ffi.from_buffer(stored)
        for at in range(len(plain) // SEGMENT_BYTES):
            box, nonce = source + at * SEALED_SEGMENT_BYTES, _nonce(name, first + at)
            low = at * SEGMENT_BYTES
            if SALSA.open(target + low, box, SEALED_SEGMENT_BYTES, nonce, self._box_key):
                memoryview(plain)[low : low + SEGMENT_BYTES] = b"\xff" * SEGMENT_BYTES
        return memoryview(plain)[skipped : skipped + end - start]


def _nonce(name: bytes, segment: int) -> bytes:
    return name[:16] + segment.to_bytes(8, "little")


def _segments(parts: Iterable[Buffer]) -> Iterator[Buffer]:
    """Cut the parts, whose total size must be a multiple of SEGMENT_BYTES, into segments."""
    begun = bytearray()
    for part in parts:
        view = memoryview(part)
        while view:
            if not begun and len(view) >= SEGMENT_BYTES:
                yield view[:SEGMENT_BYTES]
                view = view[SEGMENT_BYTES:]
                continue
            room = SEGMENT_BYTES - len(begun)
            begun += view[:room]
            view = view[room:]
            if len(begun) == SEGMENT_BYTES:
                yield begun
                begun = bytearray()
    assert not begun, "an encrypted pack is padded to whole segments"
