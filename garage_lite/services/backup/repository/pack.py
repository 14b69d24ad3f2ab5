"""The layout of a pack, which is an immutable file of blobs. No I/O.

    blob ... blob | zeros | table of contents | its length (4 bytes, little endian)

    table of contents:  kind (1) | random (16) | an entry for each blob, in order
    entry:              BLAKE3 of the content (32) | stored length (4) | 1 if it is a zstd frame (1)

The pack's name is the keyed hash of its table of contents, so the name vouches for every blob. The
random bytes make each name, and therefore each nonce, unique. Only encrypted packs have the zeros.

The blobs of an index pack are the tables of contents of other packs. An index saves one request for
each pack, and nothing is lost with it.
"""

from __future__ import annotations

import re
import struct
from collections import deque
from collections.abc import Iterator
from enum import IntEnum
from typing import Final, NamedTuple

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.limits import (
    BACKUP_METADATA_PACK_BYTES,
    BACKUP_PACK_BYTES,
    BLOCK_BYTES_MAX,
    KIB,
    MIB,
)
from garage_lite.core.ports import Buffer
from garage_lite.services.backup.repository.keys import SEGMENT_BYTES, Keys

PACKS: Final = "packs"
INDEXES: Final = "indexes"
LENGTH_BYTES: Final = 4
BLOBS_MAX: Final = 8192
_HEADER_BYTES: Final = 17
_ENTRY: Final = struct.Struct("<32sI?")
ENTRY_BYTES: Final = _ENTRY.size
CONTENTS_BYTES_MAX: Final = _HEADER_BYTES + BLOBS_MAX * _ENTRY.size
_SMALLEST_STEP: Final = 256 * KIB
_PATH: Final = re.compile(rf"(?:{PACKS}/(..)(?=/\1)|{INDEXES})/([0-9a-f]{{64}})")


class Kind(IntEnum):
    DATA = 0
    METADATA = 1
    INDEX = 2


TARGET_BYTES: Final = {
    Kind.DATA: BACKUP_PACK_BYTES,
    Kind.METADATA: BACKUP_METADATA_PACK_BYTES,
    Kind.INDEX: MIB,
}
"""A pack is finished before a blob would take it past this size."""


class Entry(NamedTuple):
    blob: bytes
    offset: int
    length: int
    compressed: bool


class Pack(NamedTuple):
    """A finished pack."""

    name: bytes
    contents: bytes
    file: list[Buffer]


def path_of(kind: int, name: bytes) -> str:
    return f"{INDEXES if kind == Kind.INDEX else f'{PACKS}/{name[0]:02x}'}/{name.hex()}"


def name_in(path: str) -> bytes | None:
    """Return the name of the pack with this path, or None if it is some other file."""
    match = _PATH.fullmatch(path)
    return bytes.fromhex(match[2]) if match else None


def is_table_of_contents(contents: bytes) -> bool:
    size = len(contents) - _HEADER_BYTES
    if size < 0 or size % _ENTRY.size or len(contents) > CONTENTS_BYTES_MAX:
        return False
    lengths = (length for _, length, _ in _ENTRY.iter_unpack(contents[_HEADER_BYTES:]))
    return contents[0] <= Kind.INDEX and max(lengths, default=0) <= BLOCK_BYTES_MAX


def contents_at_end(data: Buffer) -> bytes:
    """Return what the end of a pack says is its table of contents."""
    length = int.from_bytes(data[-LENGTH_BYTES:], "little")
    return bytes(data[-length - LENGTH_BYTES : -LENGTH_BYTES])


def entries(contents: bytes) -> Iterator[Entry]:
    offset = 0
    for blob, length, compressed in _ENTRY.iter_unpack(contents[_HEADER_BYTES:]):
        yield Entry(blob, offset, length, compressed)
        offset += length


def blob_bytes(contents: bytes) -> int:
    return sum(length for _, length, _ in _ENTRY.iter_unpack(contents[_HEADER_BYTES:]))


def padded_size(contents: bytes, is_encrypted: bool) -> int:
    """Return the size of a pack before encryption.

    A short pack may hold a single object, so its size is rounded up coarsely: to a multiple of
    256 KiB, or of an eighth of the power of two below it if that is more.
    """
    size = blob_bytes(contents) + len(contents) + LENGTH_BYTES
    if not is_encrypted:
        return size
    step = max(_SMALLEST_STEP, 1 << size.bit_length() - 1 >> 3)
    if contents[0] == Kind.INDEX or 4 * size >= 3 * TARGET_BYTES[Kind(contents[0])]:
        step = SEGMENT_BYTES
    return -(-size // step) * step


def tail_of(contents: bytes, is_encrypted: bool) -> bytes:
    """Return all that follows the blobs of a pack."""
    end = contents + len(contents).to_bytes(LENGTH_BYTES, "little")
    return end.rjust(padded_size(contents, is_encrypted) - blob_bytes(contents), b"\0")


class PackBuilder:
    def __init__(self, kind: Kind, random: bytes, target_bytes: int | None = None) -> None:
        self.kind, self.target_bytes = kind, target_bytes or TARGET_BYTES[kind]
        self.blobs: set[bytes] = set()
        self._contents = bytearray(bytes((kind,)) + random)
        self._parts: deque[Buffer] = deque()
        self._size = 0

    def has_room_for(self, size: int) -> bool:
        fits = self._size + size <= self.target_bytes and len(self.blobs) < BLOBS_MAX
        return fits or not self.blobs

    def add(self, blob: bytes, stored: StoredBlock) -> None:
        if blob in self.blobs:
            return
        size = stored.size
        self.blobs.add(blob)
        self._contents += _ENTRY.pack(blob, size, stored.compressed)
        self._parts.extend(stored.buffers)
        self._size += size

    def finish(self, keys: Keys) -> Pack:
        """Encrypt the pack. The blobs are released meanwhile, so they are in memory only once."""
        contents, parts = bytes(self._contents), self._parts
        parts.append(tail_of(contents, keys.is_encrypting))
        name = keys.name_of(contents)
        return Pack(name, contents, keys.seal(name, (parts.popleft() for _ in range(len(parts)))))
