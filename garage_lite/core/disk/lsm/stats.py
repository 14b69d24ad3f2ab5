"""Statistics of the metadata store: commit latency, records per WAL write, and row counts.

Row counts are estimated per table, without a scan. A row's table is the first byte of its key.
SSTables are immutable, so the estimate for each is cached. Superseded rows and deletions are
counted until compaction removes them.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, deque
from typing import Final

from garage_lite.core.disk.lsm.live_files import LiveFiles
from garage_lite.core.disk.lsm.loop_reads import without_waiting
from garage_lite.core.disk.lsm.memtables import Memtables
from garage_lite.core.disk.lsm.sstable_files import ReadContext, SSTableFile
from garage_lite.core.errors import DamagedRow, DiskNotResponding
from garage_lite.core.lsm.memtable import Memtable
from garage_lite.core.metrics import Histogram

_SAMPLES_MAX: Final = 512


class CommitTimes:
    """Commit statistics of one store since it was opened."""

    def __init__(self) -> None:
        self.times = Histogram()
        """Time from the start of each WAL write until its records are durable."""
        self.records = 0
        self._last: deque[tuple[int, int]] = deque(maxlen=_SAMPLES_MAX)

    def written(self, took_us: int, records: int) -> None:
        self.times.observe(took_us)
        self.records += records
        self._last.append((took_us, records))

    def percentile_us(self, percent: int) -> int:
        """Return a latency percentile of the recent writes, or 0 if there were none."""
        times = sorted([time for time, _ in self._copied()]) or [0]
        return times[len(times) * percent // 100]

    @property
    def records_per_write(self) -> float:
        """Average number of records in the recent writes."""
        last = self._copied()
        return sum([records for _, records in last]) / max(1, len(last))

    def _copied(self) -> list[tuple[int, int]]:
        """Return a copy of the recent samples, since other threads read them during commits."""
        return list(self._last)


class RowEstimate:
    """An estimator of the row counts of one store."""

    def __init__(self, memtables: Memtables, live_files: LiveFiles, access: ReadContext) -> None:
        self._memtables = memtables
        self._live_files = live_files
        self._access = access
        self._sstables: dict[int, Counter[int]] = {}
        """Cached estimates by SSTable number."""

    def by_table(self) -> Counter[int]:
        """Return the estimated row counts by first key byte. SSTables that can't be read at once
        are skipped."""
        found = _count_memtable(self._memtables.active)
        if self._memtables.frozen is not None:
            found += _count_memtable(self._memtables.frozen.table)
        opened = self._live_files.opened
        self._sstables = {n: c for n, c in self._sstables.items() if n in opened}
        for number, sstable in list(opened.items()):
            if number not in self._sstables:
                try:
                    with without_waiting():
                        self._sstables[number] = _count_sstable(sstable, self._access)
                except DamagedRow, DiskNotResponding:
                    continue
            found += self._sstables[number]
        return found


def _count_memtable(table: Memtable) -> Counter[int]:
    keys = table.keys()
    found: Counter[int] = Counter()
    at = 0
    while at < len(keys):
        first = keys[at][0]
        end = bisect_left(keys, bytes((first + 1,)), at) if first < 0xFF else len(keys)
        found[first] = end - at
        at = end
    return found


def _count_sstable(sstable: SSTableFile, access: ReadContext) -> Counter[int]:
    footer = sstable.checked_footer
    found: Counter[int] = Counter()
    below = 0
    for first in range(footer.first[0], footer.last[0] + 1):
        end = sstable.rows_below(bytes((first + 1,)), access) if first < 0xFF else footer.rows
        if end > below:
            found[first] = end - below
            below = end
    return found
