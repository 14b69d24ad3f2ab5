"""The memtables: rows that are durable in the WAL but not yet in an SSTable."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from garage_lite.core.disk.lsm.sstable_files import ABSENT, min_bound
from garage_lite.core.lsm.manifest import Range
from garage_lite.core.lsm.memtable import Batch, Memtable
from garage_lite.core.lsm.merge import in_ranges, without_ranges


@dataclass(slots=True)
class FrozenMemtable:
    """An immutable memtable that is being flushed."""

    table: Memtable
    sequence: int
    """Sequence number of its newest record."""
    drops: list[Range] = field(default_factory=list)
    """Ranges dropped since it was frozen."""


class Memtables:
    """The active memtable and, during a flush, the frozen one."""

    def __init__(self, active: Memtable) -> None:
        self.active = active
        self.frozen: FrozenMemtable | None = None

    def freeze(self, sequence: int) -> None:
        """Freeze the active memtable and start a new one.

        `sequence` is the number of the newest durable record. The active memtable holds nothing
        newer.
        """
        assert self.frozen is None
        self.active.keys()
        self.frozen = FrozenMemtable(self.active, sequence)
        self.active = Memtable()

    def drop(self, dropped: Range) -> None:
        self.active.drop(*dropped)
        if self.frozen is not None:
            self.frozen.drops.append(dropped)

    def remove_needless_deletions(
        self, keys: Iterable[bytes], is_in_sstables: Callable[[bytes], bool]
    ) -> None:
        """Remove those of `keys` that are deletions in the active memtable and hide no older row.

        Each overwrite of an object deletes the row of its previous version, and every read of the
        object would have to skip all of these deletions. A flush cannot drop them either, because
        bloom filters do not tell the versions of an object apart.

        A crash cannot bring such a row back. It was written after the last freeze, so the WAL
        replays it and its deletion together, or neither.
        """
        rows, frozen = self.active.rows, self.frozen
        for key in keys:
            if rows.get(key, b"") is not None or (frozen is not None and key in frozen.table.rows):
                continue
            if not is_in_sstables(key):
                self.active.remove(key)

    def get(self, key: bytes) -> bytes | None:
        """Return the value, None for a deletion, or ABSENT."""
        absent: bytes | None = ABSENT
        value = self.active.rows.get(key, absent)
        frozen = self.frozen
        if value is ABSENT and frozen is not None and not in_ranges(key, frozen.drops):
            value = frozen.table.rows.get(key, absent)
        return value

    def with_prefix(
        self, prefix: bytes, rows: dict[bytes, bytes | None], most: int | None = None
    ) -> bytes | None:
        """Update `rows` with the rows whose key starts with `prefix`, at most `most` per memtable.

        Return the key up to which the result is complete, or None if it is entirely complete.
        """
        known = None
        frozen = self.frozen
        if frozen is not None:
            keys = frozen.table.with_prefix(prefix, most)
            for key in keys:
                if not in_ranges(key, frozen.drops):
                    rows[key] = frozen.table.rows[key]
            if len(keys) == most:
                known = keys[-1]
        keys = self.active.with_prefix(prefix, most)
        for key in keys:
            rows[key] = self.active.rows[key]
        return min_bound(known, keys[-1]) if len(keys) == most else known

    def any_within(self, start: bytes, end: bytes) -> bool:
        """Return whether there is a row or a deletion with start <= key < end."""
        frozen = self.frozen
        return self.active.any_within(start, end) or (
            frozen is not None and frozen.table.any_within(start, end)
        )

    def sources(self, start: bytes, end: bytes | None) -> list[Iterator[Batch]]:
        found = [self.active.blocks(start, end)]
        if self.frozen is not None:
            blocks = self.frozen.table.blocks(start, end)
            drops = self.frozen.drops
            found.append(without_ranges(blocks, drops) if drops else blocks)
        return found
