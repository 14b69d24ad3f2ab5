"""Keeps the count of stored bytes right while a storage limit is set.

The count is saved every few seconds, so a node enforces its limit from the moment that it starts. A
crash loses the changes since the last save. The blocks are therefore recounted in the background
after every start, and when a limit is set.

Deleted rows count against the limit until they are compacted, so a node at its limit does not wait
for the metadata store's own schedule.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.disk.block.space import StorageSpace
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.health.disks import UNAVAILABLE, DiskRole
from garage_lite.core.ports import Clock
from garage_lite.core.tasks import wait_for_event
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    IDLE,
    StepResult,
    WorkerProgress,
    WorkerState,
)

SAVE_SECONDS: Final = 2.0
COMPACT_POLL_SECONDS: Final = 5.0
COMPACT_TRANQUILITY: Final = 4
FULL_SPEED_US: Final = 10_000_000
"""A recount runs at full speed for this long, and then takes half of the disk's time."""


class UsageWorker:
    """Recounts the blocks and saves their count."""

    name = "Storage limit worker"

    def __init__(self, files: PackedBlocks, clock: Clock) -> None:
        self._files = files
        self._space = files.space
        self._clock = clock
        self._pace = Tranquilizer()
        self._recount: AsyncIterator[None] | None = None
        self._recount_us = 0
        self._saved_us = 0

    async def work(self) -> StepResult:
        self._space.limit_changed.clear()
        if self._space.limit is None:
            self._recount = None
            self._space.counted.clear()
            await self._files.stop_counting()
            return IDLE
        begun_us = self._clock.monotonic_us()
        if self._space.counted.is_set() or begun_us - self._saved_us >= SAVE_SECONDS * 1_000_000:
            self._saved_us = begun_us
            await self._files.save_count()
        if self._space.counted.is_set() or self._lacks_disk():
            return IDLE
        await self._recount_some()
        now_us = self._clock.monotonic_us()
        if now_us - self._recount_us < FULL_SPEED_US:
            return BUSY
        return StepResult(WorkerState.THROTTLED, self._pace.rest_us(now_us - begun_us, 1))

    def _lacks_disk(self) -> bool:
        """Return whether the recount must wait for a disk. The saved count applies meanwhile."""
        disks = self._files.disks
        return any(disk.role is DiskRole.DATA and disk.state in UNAVAILABLE for disk in disks)

    async def _recount_some(self) -> None:
        # After an error, the recount starts again.
        recount, self._recount = self._recount, None
        if recount is None:
            recount, self._recount_us = self._files.recount(), self._clock.monotonic_us()
        try:
            await anext(recount)
        except StopAsyncIteration:
            self._space.counted.set()
        else:
            self._recount = recount

    async def wait(self) -> None:
        await wait_for_event(
            self._space.limit_changed, None if self._space.limit is None else SAVE_SECONDS
        )

    def progress(self) -> WorkerProgress:
        if self._space.limit is None:
            return WorkerProgress(freeform=("no limit is set",))
        if self._space.counted.is_set():
            return WorkerProgress()
        doing = "waiting for a disk" if self._lacks_disk() else "counting the blocks"
        return WorkerProgress(freeform=(doing,))


class LimitCompactionWorker:
    """Compacts the metadata after deletions on a node that has reached its storage limit."""

    name = "Storage limit compaction worker"

    def __init__(
        self, space: StorageSpace, compact: Callable[[], Awaitable[object]], clock: Clock
    ) -> None:
        self._space = space
        self._compact = compact
        self._clock = clock
        self._pace = Tranquilizer()

    async def work(self) -> StepResult:
        if not self._space.needs_compaction:
            return IDLE
        begun_us, deleted_count = self._clock.monotonic_us(), self._space.deleted_count
        await self._compact()
        self._space.deleted_count -= deleted_count
        rest_us = self._pace.rest_us(self._clock.monotonic_us() - begun_us, COMPACT_TRANQUILITY)
        return StepResult(WorkerState.THROTTLED, max(rest_us, int(COMPACT_POLL_SECONDS * 1e6)))

    async def wait(self) -> None:
        await self._space.counted.wait()
        await asyncio.sleep(COMPACT_POLL_SECONDS)

    def progress(self) -> WorkerProgress:
        return WorkerProgress()
