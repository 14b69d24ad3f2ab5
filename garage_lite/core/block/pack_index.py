"""The rows that index the pack files. They are local to the node. Pure.

    table           rest of the key         value
    BLOCK_LOCATION  block hash              the block's `Location`
    PACK_RECORD     pack id | offset (4)    the hash and stored length of a live record
    PACK_STATE      pack id                 `PackState`
    PACK_GARBAGE    pack id                 any; the pack may have space to reclaim

A block has at most one location. Writers set only that row, in the same WAL record as the rows that
refer to the block, and `location_rows` derives the others. A location is written after its record
is synced, and a record is destroyed after the removal of its location is durable.

The index can be rebuilt from the packs. See `core/disk/pack/rescan.py`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from garage_lite.core.block.pack_format import ID_BYTES, Location, PackRecord
from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.rowkeys import Table, local_row, rest_of

TAG: Final = 1
INDEX_TABLES: Final = (
    Table.BLOCK_LOCATION,
    Table.PACK_RECORD,
    Table.PACK_STATE,
    Table.PACK_GARBAGE,
)
Row = tuple[bytes, bytes | None]


class PackState(NamedTuple):
    """How much of a pack the index covers."""

    indexed: int = 0
    """Every record before this offset is either in the index or garbage."""
    sealed: bool = False
    """Whether `indexed` is the end of the pack, and nothing more will be appended."""

    def encode(self) -> bytes:
        return encode(TAG, self)

    @staticmethod
    @row_decoder
    def decode(value: bytes) -> PackState:
        indexed, sealed = decode(value, TAG)
        return PackState(indexed, sealed)


def location_row(block: bytes) -> bytes:
    return local_row(Table.BLOCK_LOCATION, block)


def record_row(pack: bytes, offset: int) -> bytes:
    return local_row(Table.PACK_RECORD, pack + offset.to_bytes(4, "big"))


def state_row(pack: bytes) -> bytes:
    return local_row(Table.PACK_STATE, pack)


def garbage_row(pack: bytes) -> bytes:
    return local_row(Table.PACK_GARBAGE, pack)


def encode_location(location: Location) -> bytes:
    return encode(TAG, location)


@row_decoder
def decode_location(value: bytes) -> Location:
    pack, offset, length, compressed, quarantined = decode(value, TAG)
    return Location(pack, offset, length, compressed, quarantined)


@row_decoder
def decode_record(key: bytes, value: bytes) -> PackRecord:
    """Decode a PACK_RECORD row."""
    block, length, compressed = decode(value, TAG)
    rest = rest_of(key)
    offset = int.from_bytes(rest[ID_BYTES:], "big")
    return PackRecord(BlockHash(block), Location(rest[:ID_BYTES], offset, length, compressed))


def location_rows(key: bytes, new: bytes | None, get: Callable[[bytes], bytes | None]) -> list[Row]:
    """Return the rows that follow from setting a BLOCK_LOCATION row to `new`.

    `get` returns the current value of a row. A damaged row can be overwritten: compaction later
    finds that its record is no longer the block's location.
    """
    try:
        stored = get(key)
        old = None if stored is None else decode_location(stored)
    except StorageFailed:
        old = None
    now = None if new is None else decode_location(new)
    rows: list[Row] = []
    if old is not None and (now is None or (now.pack, now.offset) != (old.pack, old.offset)):
        # The value differs for each record, so compaction notices garbage that appears meanwhile.
        rows += [
            (record_row(old.pack, old.offset), None),
            (garbage_row(old.pack), old.offset.to_bytes(4, "big")),
        ]
    if now is not None:
        record = encode(TAG, [rest_of(key), now.length, now.compressed])
        rows.append((record_row(now.pack, now.offset), record))
    return rows
