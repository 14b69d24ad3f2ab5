"""Finds the dead rows of one SSTable by looking their keys up in the other SSTables.

core/lsm/dead_rows.py defines a dead row. Nothing about them is stored, so this works after a
restart and on the files of any release. The methods block and run on the background thread.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from typing import Final

from garage_lite.core.disk.lsm.live_files import LiveFiles
from garage_lite.core.disk.lsm.memtables import Memtables
from garage_lite.core.disk.lsm.sstable_files import ABSENT, ReadContext, SSTableSet
from garage_lite.core.errors import DamagedRow
from garage_lite.core.limits import MIB
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.lsm.dead_rows import DeadEstimate
from garage_lite.core.lsm.manifest import SSTableEntry
from garage_lite.core.lsm.memtable import Batch
from garage_lite.core.lsm.merge import coalesced, in_ranges

SAMPLED_BLOCKS: Final = 48
_CACHE_BYTES: Final = MIB
"""Size of the block cache and of the index cache. Lookups ascend, so each run needs one block."""


class DeadRows:
    """The dead rows of a live SSTable, as of the manifest at construction."""

    def __init__(self, files: LiveFiles, entry: SSTableEntry, on_read: Callable[[], None]) -> None:
        sstables = files.manifest.sstables
        place = sstables.index(entry)
        self._drops = coalesced(entry.drops)
        self._entry = entry
        self._file = files.opened[entry.number]
        self._newer = SSTableSet(sstables[:place], files.opened, files.suffix_bytes)
        self._older = SSTableSet(sstables[place + 1 :], files.opened, files.suffix_bytes)
        self._reads = ReadContext(on_read=on_read)
        self._lookups = ReadContext(ByteCache(_CACHE_BYTES), ByteCache(_CACHE_BYTES), on_read)

    def _is_dead(self, key: bytes, value: bytes | None) -> bool:
        if key < self._entry.low or (self._drops and in_ranges(key, self._drops)):
            return True
        try:
            if self._newer.get(key, self._lookups) is not ABSENT:
                return True
            return value is None and self._older.get(key, self._lookups) is ABSENT
        except DamagedRow:
            return False  # What the other SSTable holds is unknown, so the row must stay.

    def live_rows(self) -> Iterator[Batch]:
        """Yield the rows that are not dead, in ascending order. Raises DamagedRow."""
        for keys, values in self._file.blocks(self._entry.low, None, self._reads):
            kept = [row for row in zip(keys, values, strict=True) if not self._is_dead(*row)]
            yield [key for key, _ in kept], [value for _, value in kept]

    def any_dead(self) -> Generator[None, None, bool]:
        """Return whether any row is dead. Yields after each block. Raises DamagedRow."""
        for keys, values in self._file.blocks(b"", None, self._reads):
            if any(map(self._is_dead, keys, values, strict=True)):
                return True
            yield
        return False

    def estimate(self, memtables: Memtables) -> Generator[None, None, DeadEstimate]:
        """Estimate from a sample what will be dead after the next flush.

        Yields after each block. Raises DamagedRow.
        """
        size = rows = dead_rows = 0
        dead_size = 0.0
        for stored, (keys, values) in self._file.sample(SAMPLED_BLOCKS, self._reads):
            sizes = [len(key) + len(value or b"") for key, value in zip(keys, values, strict=True)]
            dead = [
                row_size
                for key, value, row_size in zip(keys, values, sizes, strict=True)
                if memtables.get(key) is not ABSENT or self._is_dead(key, value)
            ]
            size += stored
            rows += len(keys)
            dead_size += stored * sum(dead) / max(1, sum(sizes))
            dead_rows += len(dead)
            yield
        entry = self._entry
        dead_bytes = int(entry.size * dead_size / size)
        return DeadEstimate(entry.size, entry.rows, dead_bytes, entry.rows * dead_rows // rows)
