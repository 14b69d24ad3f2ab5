"""The manifest, a small file that lists the live SSTables and records where WAL replay begins.

    offset  bytes
     0      32    magic, in plain text so that a person can identify the file
    32       4    crc32 of the rest
    36       -    msgpack array [format, store id, sequence, next number, damage,
                  [[number, run, tier, rows, size, first, last, low, drops], ...]]

The file is replaced atomically: the new one is written under another name, synced and renamed, and
then the directory is synced.

`sequence` is the newest WAL record whose rows are in SSTables. Recovery replays the records after
it. SSTables are listed newest first. Those of one sorted run are adjacent and have disjoint key
ranges.

`low` hides an SSTable's rows below that key. Compaction uses it to replace its inputs range by
range, so it never needs a second copy of all the data. `drops` hides the ranges that were dropped
after the SSTable was written.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass, replace
from typing import Any, Final
from zlib import crc32

import msgpack

from garage_lite.core.errors import DataDirError, StorageFailed
from garage_lite.core.text.message import said

FORMAT: Final = 2
"""The newest format version of everything that a node stores. Format 2 adds pack files.

Increment it for any change that an older release cannot read. That release reads the manifest first
and then stops. A store keeps its format until core/disk/block/data_format.py raises it.
"""
FORMAT_MIN: Final = 1
"""The oldest format that this release can read."""
_MAGIC: Final = b"garage-lite metadata manifest\n".ljust(32, b"\n")
_CRC: Final = struct.Struct("<I")
_CRC_POLYNOMIAL: Final = 0xEDB88320
_CORRECTABLE_BYTES_MAX: Final = 11_000
"""Maximum manifest size for single-bit error correction.

Up to this size, a single bit flip changes a CRC-32 in a way that no two or three other flips
imitate (P. Koopman, "32-Bit Cyclic Redundancy Codes for Internet Applications", 2002: Hamming
distance 4 up to 91,607 bits).
"""

Range = tuple[bytes, bytes]
"""The key range start <= key < end."""


@dataclass(frozen=True, slots=True)
class SSTableEntry:
    """A live SSTable. `first` and `last` are its smallest and largest keys as written. `size` is in
    bytes."""

    number: int
    run: int
    tier: int
    rows: int
    size: int
    first: bytes
    last: bytes
    low: bytes = b""
    drops: tuple[Range, ...] = ()


@dataclass(frozen=True, slots=True)
class LsmManifest:
    store_id: bytes
    sequence: int = 0
    next_number: int = 1
    """Greater than the number of every WAL file, spare file, SSTable and run that was created
    before this manifest. Files created later are found by their names."""
    damage: tuple[str, ...] = ()
    sstables: tuple[SSTableEntry, ...] = ()
    format: int = FORMAT
    """The format of the node's data. It never decreases."""


def encode_manifest(manifest: LsmManifest) -> bytes:
    sstables = [
        [s.number, s.run, s.tier, s.rows, s.size, s.first, s.last, s.low, s.drops]
        for s in manifest.sstables
    ]
    body: bytes = msgpack.packb(
        [
            manifest.format,
            manifest.store_id,
            manifest.sequence,
            manifest.next_number,
            manifest.damage,
            sstables,
        ]
    )
    return _MAGIC + _CRC.pack(crc32(body)) + body


def decode_manifest(data: bytes) -> LsmManifest:
    """Decode a manifest.

    Raises StorageFailed if it is corrupt, and DataDirError if its format is too new or too old.
    """
    body = data[len(_MAGIC) + _CRC.size :]
    if data[: len(_MAGIC)] != _MAGIC or _CRC.pack(crc32(body)) != data[len(_MAGIC) :][: _CRC.size]:
        raise StorageFailed("the metadata manifest is damaged")
    fields: list[Any] = msgpack.unpackb(body, raw=False)
    if fields[0] > FORMAT:
        raise DataDirError(
            said(
                t"the metadata was written by a newer version of garage-lite (format {fields[0]},"
                t" this one reads up to {FORMAT}): install that version, or restore a snapshot"
            )
        )
    if fields[0] < FORMAT_MIN:
        raise DataDirError(
            f"the metadata was written by a very old version of garage-lite (format {fields[0]}, "
            f"this one reads from {FORMAT_MIN}): update to an intermediate version first"
        )
    format_, store_id, sequence, next_number, damage, sstables = fields
    return LsmManifest(
        store_id,
        sequence,
        next_number,
        tuple(damage),
        tuple([_sstable_entry(fields) for fields in sstables]),
        format_,
    )


def correct_bit_flip(data: bytes) -> bytes | None:
    """Repair a manifest that has one flipped bit. Return None if no single flip explains the
    damage.

    A CRC is linear, so the change that a flip causes depends only on its position. The position is
    found by stepping that difference through the bits, from last to first.
    """
    body = data[len(_MAGIC) + _CRC.size :]
    if not body or len(body) > _CORRECTABLE_BYTES_MAX:
        return None
    found = crc32(body)
    wrong = found ^ int.from_bytes(data[len(_MAGIC) :][: _CRC.size], "little")
    if wrong.bit_count() < 2:  # The flip is in the checksum or the magic.
        return _MAGIC + _CRC.pack(found) + body
    difference = _CRC_POLYNOMIAL
    for place in range(8 * len(body)):
        if difference == wrong:
            at = len(body) - 1 - place // 8
            right = bytes([body[at] ^ 0x80 >> place % 8])
            return data[: -len(body)] + body[:at] + right + body[at + 1 :]
        difference = difference >> 1 ^ (_CRC_POLYNOMIAL if difference & 1 else 0)
    return None


def _sstable_entry(fields: list[Any]) -> SSTableEntry:
    drops = tuple([(start, end) for start, end in fields[8]])
    return replace(SSTableEntry(*fields[:8]), drops=drops)
