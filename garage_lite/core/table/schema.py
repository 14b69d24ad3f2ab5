"""Updates, removals and views: the types in which rows are written and read.

Values are the encoded rows of core/model. The rules of each table are in specs.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple, Protocol

from garage_lite.core.limits import TRANSACTION_BYTES_MAX
from garage_lite.core.model.rowkeys import TABLE_AT, Table


class Update(NamedTuple):
    """A row to merge into the stored one. In a local table it overwrites the stored row."""

    key: bytes
    value: bytes


class Removal(NamedTuple):
    """A row to delete without leaving a tombstone.

    Use it only where another row accounts for the absence: pending data that became part of a
    version, the inline data of a removed version, or block-list pages deleted by a cascade.
    """

    key: bytes


Change = Update | Removal


class View(Protocol):
    """A synchronous view of the rows, as seen by one reader or writer."""

    def get(self, key: bytes) -> bytes | None: ...

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[tuple[bytes, bytes]]:
        """Return the rows whose key, without its table's suffix, is `prefix`, in ascending order.

        If `most` is given, return only that many of the first rows.
        """
        ...

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        """Yield the rows from `start` to `end` (exclusive) in ascending batches."""
        ...


FIRST_LOCAL_TABLE: Final = 0x80


def is_local(key: bytes) -> bool:
    """Return whether the row is local to this node. Local rows are never merged or sent."""
    return key[TABLE_AT] >= FIRST_LOCAL_TABLE


def is_catalog(key: bytes) -> bool:
    """Return whether the row is in the catalog (buckets, aliases, access keys, tokens, settings),
    which every node stores."""
    return key[TABLE_AT] < Table.OBJECT


def bounded_parts[T](items: Iterable[T], size_of: Callable[[T], int]) -> list[list[T]]:
    """Split items into parts that each fit into a transaction, and keep their order.

    A fixed number of rows may be too large, because an imported version can have large headers.
    """
    parts: list[list[T]] = []
    room = 0
    for item in items:
        if (size := size_of(item)) > room or not parts:
            parts.append([])
            room = TRANSACTION_BYTES_MAX // 2
        parts[-1].append(item)
        room -= size
    return parts


def row_bytes(row: tuple[bytes, bytes]) -> int:
    return len(row[0]) + len(row[1])


def is_large_batch(changes: Iterable[Change]) -> bool:
    """Return whether several writes may not fit into one transaction."""
    size = sum([len(field) for change in changes for field in change])
    return size > TRANSACTION_BYTES_MAX // 2
