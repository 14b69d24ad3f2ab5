"""Lets the progress of a verification or a restore advance while its reads are on their way.

These jobs count a range of a pack once it is complete, and read several at a time.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Final

from garage_lite.core.health.backups import Progress
from garage_lite.core.limits import MIB
from garage_lite.services.backup.repository.traffic import observing

Report = Callable[[Progress], None]
_AHEAD_BYTES_MAX: Final = 12 * MIB
"""More than a job reads ahead."""
_OVERHEAD: Final = 16
"""Up to one part in so many is received besides what a job counts, such as padding and gaps."""


class _ReadProgress:
    def __init__(self, report: Report) -> None:
        self._report = report
        self._counted = self._shown = Progress("")
        self._ahead = 0
        """The bytes that have arrived, and that the job has not counted yet."""

    def count(self, progress: Progress) -> None:
        before, self._counted = self._counted, progress
        new = progress.size - before.size
        self._ahead = max(0, self._ahead - new - new // _OVERHEAD)
        if new < 0 or progress.phase != before.phase:
            self._ahead, self._shown = 0, progress
        self._show()

    def receive(self, size: int) -> None:
        if size and self._counted.total_size:
            self._ahead = min(self._ahead + size, _AHEAD_BYTES_MAX)
            self._show()

    def _show(self) -> None:
        """Only the job's own count reaches the total."""
        found = self._counted
        if (left := found.total_size - found.size) > 0:
            ahead = min(max(self._ahead, self._shown.size - found.size), left - 1)
            done = found.done + max(0, found.total - found.done) * ahead // left
            done = max(done, min(self._shown.done, found.total))
            found = found._replace(done=done, size=found.size + ahead, pending_size=ahead)
        self._shown = found
        self._report(found)


@contextlib.contextmanager
def counting_reads(report: Report) -> Iterator[Report]:
    """Provide a function to use instead of `report`, which adds what this task is receiving."""
    progress = _ReadProgress(report)
    with observing(progress.receive):
        yield progress.count
