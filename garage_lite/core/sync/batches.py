"""Packs the rows that anti-entropy transfers into WAL records of bounded size. Pure.

An inline version is always transferred with its data, because a replica must never expose one
without the other.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.model.rowkeys import Table, table_of
from garage_lite.core.sync.digest import Shard, shard_of
from garage_lite.core.table.read_merge import inline_rows
from garage_lite.core.table.schema import Update
from garage_lite.core.table.specs import SYNCED_TABLES

RECORD_ROWS: Final = 96
"""Maximum rows per record. A record's derived changes are computed without yielding, so this bounds
how long the event loop is blocked."""
RECORD_BYTES: Final = 256 * 1024
_ROW_BYTES: Final = 32

SyncRow = tuple[bytes, ...]
"""A row in transfer: (key, value) or (key, value, inline data)."""


def with_inline(
    rows: Iterable[tuple[bytes, bytes]], get: Callable[[bytes], bytes | None]
) -> Iterator[SyncRow]:
    """Yield the rows, each inline version with its data.

    A version whose inline data is missing is being replaced, and is skipped.
    """
    for key, value in rows:
        inline = _inline_of(key, value)
        if inline is None:
            yield key, value
        elif (content := get(inline)) is not None:
            yield key, value, content


def _inline_of(key: bytes, value: bytes) -> bytes | None:
    return next(inline_rows({key: value}), None) if table_of(key) == Table.OBJECT else None


def size_of(row: SyncRow) -> int:
    """Return an estimate of the row's size in a message, in bytes. It is never too low."""
    return _ROW_BYTES + sum(map(len, row))


def records(rows: Iterable[SyncRow]) -> Iterator[list[Update]]:
    """Group the rows into bounded records. Raises InvalidArgument or StorageFailed on a bad row."""
    record: list[Update] = []
    size = 0
    for row in rows:
        if record and (len(record) >= RECORD_ROWS or size + size_of(row) > RECORD_BYTES):
            yield record
            record, size = [], 0
        key, value = row[:2]
        record.append(Update(key, value))
        inline = _inline_of(key, value)
        if (inline is None) != (len(row) == 2):
            raise InvalidArgument("a row and its bytes don't belong together")
        if inline is not None:
            record.append(Update(inline, row[2]))
        size += size_of(row)
    if record:
        yield record


def parse_sync_rows(sent: Sequence[Any], shard: Shard) -> list[SyncRow]:
    """Validate rows from a peer. Raises InvalidArgument unless all are rows of the shard."""
    for row in sent:
        match row:
            case [bytes() as key, bytes()] | [bytes() as key, bytes(), bytes()]:
                if (
                    len(key) > 2
                    and table_of(key) in SYNCED_TABLES[shard.group]
                    and shard_of(key) == shard
                ):
                    continue
        raise InvalidArgument("a peer sent a malformed row message")
    return [tuple(row) for row in sent]
