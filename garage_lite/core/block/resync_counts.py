"""The length of the resync queue and the number of its failed entries, updated by every write.

The counts are kept per slice of the hash space, so that a slice can be counted from its rows in one
short step while the others keep changing. They are not stored; a node counts again after it starts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from garage_lite.core.block.resync import ResyncEntry
from garage_lite.core.errors import StorageFailed
from garage_lite.core.model.rowkeys import TABLE_AT, Table, after_prefix, block_of, local_row

SLICES: Final = 256
"""A block's slice is the first byte of its hash."""
_RESYNC: Final = int(Table.RESYNC)

CountChange = tuple[int, int, int]
"""A slice, the change of its number of entries, and the change of its number of failed entries."""


def slice_range(number: int) -> tuple[bytes, bytes]:
    """Return the range of the keys of a slice's entries."""
    start = local_row(Table.RESYNC, bytes((number,)))
    return start, after_prefix(start)


class ResyncCounts:
    """The number of durable entries in one node's resync queue."""

    def __init__(self) -> None:
        self.is_exact = False
        """False until every slice has been counted, and again after an unreadable row changed."""
        self._lengths = [0] * SLICES
        self._failed = [0] * SLICES

    @property
    def length(self) -> int:
        return max(0, sum(self._lengths))

    @property
    def failed(self) -> int:
        """The number of entries whose last attempt failed."""
        return max(0, sum(self._failed))

    def failed_slices(self) -> list[int]:
        return [number for number, count in enumerate(self._failed) if count > 0]

    def set_slice(self, number: int, values: Sequence[bytes]) -> None:
        """Count a slice from the values of all its durable entries. Raises StorageFailed."""
        self._failed[number] = sum(map(_has_failed, values))
        self._lengths[number] = len(values)

    def changes(
        self, rows: Iterable[tuple[bytes, bytes | None]], get: Callable[[bytes], bytes | None]
    ) -> list[CountChange]:
        """Return the effect of committing `rows`. `get` reads the rows that they replace."""
        found = []
        for key, new in rows:
            if key[TABLE_AT] == _RESYNC:
                try:
                    old = get(key)
                    failed = _has_failed(new) - _has_failed(old)
                except StorageFailed:
                    self.is_exact = False
                    continue
                found.append((block_of(key)[0], bool(new) - bool(old), failed))
        return found

    def apply(self, changes: Iterable[CountChange]) -> None:
        """Apply the result of `changes` once its rows are durable."""
        for number, length, failed in changes:
            self._lengths[number] += length
            self._failed[number] += failed


def _has_failed(value: bytes | None) -> bool:
    return bool(value and ResyncEntry.decode(value).errors)
