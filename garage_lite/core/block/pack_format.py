"""The on-disk format of a pack file, and the rules for reclaiming its space. Pure.

    <directory>/packs/<16 hex>.pack        the name is the pack's random id

A pack is a sequence of records. Each is a header, followed by one block in its stored form (see
`format.py`). Numbers are little-endian.

    offset  bytes
     0       8    magic
     8       2    record version, 1
    10       2    flags: bit 0 is set if the block is one zstd frame
    12       8    pack id
    20       4    offset of this record in the pack
    24       4    length of the stored block
    28      32    BLAKE3 hash of the uncompressed block
    60       4    CRC-32 of the bytes above

A header is valid only in the pack and at the offset that it names. A reader that meets a damaged
header therefore searches for the next magic, and is not misled by a block that contains a pack.

Zeros may lie between records. Each sync is padded to a 4 KiB page, so that no synced page is
written again, and so is each extent on btrfs. A hole is punched where a record was deleted. Records
are never changed, and an offset is never used twice: every run of a node starts new packs.
"""

from __future__ import annotations

import re
from struct import Struct
from typing import Final, NamedTuple
from zlib import crc32

from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BLOCK_BYTES_MAX, KIB, MIB

FOLDER: Final = "packs"
ID_BYTES: Final = 8
PACK_BYTES: Final = 256 * MIB
"""A pack takes no more records once it has this size."""
PACK_RECORDS_MAX: Final = 65_536
SMALL_PACKS_MIN: Final = 4
"""The small packs of a data directory are merged once there are this many."""
MAGIC: Final = b"\x89GLPACK\n"
VERSION: Final = 1
STORED_BYTES_MAX: Final = BLOCK_BYTES_MAX + 64 * KIB
_COMPRESSED: Final = 1
_FIELDS: Final = Struct("<8sHH8sII32s")
_CRC: Final = Struct("<I")
HEADER_BYTES: Final = _FIELDS.size + _CRC.size
_NAME: Final = re.compile(r"[0-9a-f]{16}\.pack")
_WASTE_BYTES_MIN: Final = 4 * PAGE_BYTES


class Location(NamedTuple):
    """The position of a block's record."""

    pack: bytes
    offset: int
    """Offset of the header."""
    length: int
    """Length of the stored block, without the header."""
    compressed: bool = False
    quarantined: bool = False
    """Whether the record was found not to match its hash. It is kept, but never served."""

    @property
    def start(self) -> int:
        """Offset of the stored block."""
        return self.offset + HEADER_BYTES

    @property
    def end(self) -> int:
        return self.offset + HEADER_BYTES + self.length


class PackRecord(NamedTuple):
    block: BlockHash
    location: Location


def pack_path(directory: str, pack: bytes) -> str:
    return f"{directory}/{FOLDER}/{pack.hex()}.pack"


def parse_pack_name(name: str) -> bytes | None:
    """Return the id in a pack's file name, or None for any other name."""
    return bytes.fromhex(name[: 2 * ID_BYTES]) if _NAME.fullmatch(name) else None


def encode_header(record: PackRecord) -> bytes:
    block, at = record
    flags = _COMPRESSED if at.compressed else 0
    fields = _FIELDS.pack(MAGIC, VERSION, flags, at.pack, at.offset, at.length, block)
    return fields + _CRC.pack(crc32(fields))


def decode_header(header: bytes, pack: bytes, offset: int) -> PackRecord | None:
    """Decode the bytes at `offset` of a pack. Return None if they are not a valid header.

    Raises ValueError for a record of a newer version.
    """
    fields = header[: _FIELDS.size]
    if len(header) != HEADER_BYTES or header[_FIELDS.size :] != _CRC.pack(crc32(fields)):
        return None
    magic, version, flags, named_pack, named_offset, length, block = _FIELDS.unpack(fields)
    if (magic, named_pack, named_offset) != (MAGIC, pack, offset):
        return None
    if version != VERSION:
        raise ValueError(f"a record has version {version}; this release reads {VERSION}")
    if length > STORED_BYTES_MAX:
        return None
    return PackRecord(BlockHash(block), Location(pack, offset, length, bool(flags & _COMPRESSED)))


def whole_pages(start: int, end: int) -> tuple[int, int]:
    """Return the offset and length of the pages that lie entirely within [start, end)."""
    first = allocated_bytes(start)
    return first, max(end - end % PAGE_BYTES - first, 0)


def is_wasteful(allocated: int, live: int) -> bool:
    """Return whether a pack takes too much space on disk for its `live` bytes of records."""
    return not live or allocated - live > max(live // 5, _WASTE_BYTES_MIN)


def is_sparse(size: int, live: int) -> bool:
    """Return whether a pack is mostly holes, which many tools fill when they copy it."""
    return size - live > max(3 * live, _WASTE_BYTES_MIN)


def has_spare_pages(allocated: int, used: int) -> bool:
    """Return whether a pack is worth compacting on a full disk, if its live records touch `used`
    bytes of whole pages. A pack without deleted records never is."""
    return allocated - used > max(used // 32, _WASTE_BYTES_MIN)


def is_small(size: int, records: int, pack_bytes: int) -> bool:
    """Return whether a sealed pack should be merged. One that was sealed as full never is."""
    return size < pack_bytes // 8 and records < PACK_RECORDS_MAX // 8
