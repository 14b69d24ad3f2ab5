"""Verifies and repairs the files of an open store, and gives parity to SSTables that lack it.

A read that meets a damaged page reconstructs it in memory and returns. This module then verifies
that whole file, repairs it on disk and reports the repair. Its steps run on the background thread,
between those of the compactor. Nothing runs while no file needs attention.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Generator
from concurrent.futures import Executor
from typing import Final

from garage_lite.core.disk.lsm.live_files import LiveFiles
from garage_lite.core.disk.lsm.parity import FREE_BYTES_MIN
from garage_lite.core.disk.lsm.sstable_files import SSTableFile
from garage_lite.core.errors import DamagedRow

_log: Final = logging.getLogger(__name__)

RETRY_SECONDS: Final = 600.0
"""Delay before another attempt to write what a full or read-only disk has refused."""
REST_SECONDS: Final = 0.05
"""Pause after each slice of a paced check, which therefore reads less than 20 MiB/s."""
_STEPS_PER_SLICE: Final = 8
_REPAIRS_KEPT: Final = 20
_KEEP_FREE_DIVISOR: Final = 10
"""Parity is added while 1/N of the store's size is free. It must not take the room that deletions
need for rewriting an SSTable (reserve.py)."""

Listener = Callable[[str], Awaitable[None]]


class Scrubber:
    """The checks and repairs of one store. All methods but `wake` belong to the event loop."""

    def __init__(
        self, live_files: LiveFiles, pool: Executor, pause: Callable[[], None], repaired: list[str]
    ) -> None:
        """`pause` runs between steps. `repaired` describes the repairs made while opening."""
        self._live_files = live_files
        self._pool = pool
        self._pause = pause
        self._loop = asyncio.get_running_loop()
        self._checking = asyncio.Lock()
        self._work = asyncio.Event()
        self._retry: asyncio.TimerHandle | None = None
        self._failed: set[tuple[int, bool]] = set()
        """The number and `is_suspect` of each SSTable that waits for the next retry."""
        self._stopping = False
        self._listener: Listener | None = None
        self.repaired = deque(repaired, maxlen=_REPAIRS_KEPT)
        """Descriptions of the most recent repairs."""
        self.repairs = len(repaired)
        for line in repaired:
            _log_repair(line)
        live_files.watch(self.wake)
        self._task = self._loop.create_task(self._run())

    async def report_to(self, listener: Listener) -> None:
        self._listener = listener
        for line in list(self.repaired):
            await listener(line)

    async def report(self, line: str) -> None:
        """Announce that the disk returned bad data and that nothing was lost."""
        _log_repair(line)
        self.repaired.append(line)
        self.repairs += 1
        if self._listener is not None:
            await self._listener(line)

    def wake(self) -> None:
        """Look for SSTables that need attention. Any thread may call this."""
        try:
            asyncio.get_running_loop()
        except RuntimeError:  # This is the background thread.
            self._loop.call_soon_threadsafe(self._work.set)
        else:
            self._work.set()

    async def stop(self) -> None:
        self._stopping = True
        self._work.set()
        if self._retry is not None:
            self._retry.cancel()
        await self._task
        async with self._checking:  # a check that somebody else began ends after its slice
            pass

    async def check_all(self, *, paced: bool) -> bool:
        """Verify and repair the manifest, every SSTable and every parity file.

        Return False if a file was left unchecked, or is still damaged.
        """
        if self._stopping:
            return False
        line = await self._live_files.check_manifest()
        if line:
            await self.report(line)
        is_sound = True
        for sstable in list(self._live_files.opened.values()):
            is_sound &= await self._check(sstable, paced=paced)
        self._work.set()  # to retry what could not be written
        return is_sound and not self._stopping

    async def check_named(self, names: Collection[str]) -> None:
        for sstable in list(self._live_files.opened.values()):
            if sstable.path.rpartition("/")[2] in names:
                await self._check(sstable, paced=False)

    async def _run(self) -> None:
        while not self._stopping:
            self._work.clear()
            while self._live_files.repaired:
                await self.report(self._live_files.repaired.pop())
            while (sstable := self._next_due()) is not None:
                await self._check(sstable, paced=not sstable.is_suspect)
                del sstable  # A reference would keep a removed file open.
            self._schedule_retry()
            await self._work.wait()

    def _next_due(self) -> SSTableFile | None:
        """Return an SSTable that needs attention, damaged ones first."""
        opened = () if self._stopping else self._live_files.opened.values()
        due = [s for s in opened if s.needs_check and (s.number, s.is_suspect) not in self._failed]
        first = max(due, key=lambda each: each.is_suspect, default=None)
        return first if first and (first.is_suspect or self._has_room_for_parity()) else None

    async def _check(self, sstable: SSTableFile, *, paced: bool) -> bool:
        """Return whether the check ran without an error and left no damage."""
        async with self._checking:
            if self._stopping:
                return False
            damage, is_checked = sstable.damage, True
            try:
                await self._drive(sstable, paced)
            except (OSError, DamagedRow) as error:
                _log.warning("%s could not be verified or repaired: %s", sstable.path, error)
                is_checked = False
            if sstable.damage != damage:
                _log.error("damaged metadata: %s", sstable.damage)
            if line := sstable.take_repair():
                await self.report(line)
            if sstable.needs_check:
                self._failed.add((sstable.number, sstable.is_suspect))
            return is_checked and not sstable.damage

    def _keep_free(self) -> int:
        return self._live_files.stored_bytes // _KEEP_FREE_DIVISOR + 2 * FREE_BYTES_MIN

    def _has_room_for_parity(self) -> bool:
        try:
            return (
                self._live_files.files.free_bytes(self._live_files.directory) >= self._keep_free()
            )
        except OSError:
            return False  # The next attempt asks again.

    def _schedule_retry(self) -> None:
        waiting = any(each.needs_check for each in self._live_files.opened.values())
        if waiting and self._retry is None and not self._stopping:
            self._retry = self._loop.call_later(RETRY_SECONDS, self._on_retry)

    def _on_retry(self) -> None:
        self._retry = None
        self._failed.clear()
        self._work.set()

    async def _drive(self, sstable: SSTableFile, paced: bool) -> None:
        """Run an SSTable's check until it ends or compaction has replaced the SSTable.

        Files are removed on the same thread, so no slice sees a removed file as a lost one.
        """
        steps = sstable.repair(keep_free=self._keep_free())
        try:
            while not self._stopping and sstable.number in self._live_files.opened:
                if await self._loop.run_in_executor(self._pool, self._slice, steps):
                    return
                if paced:
                    await asyncio.sleep(REST_SECONDS)
        finally:
            await self._loop.run_in_executor(self._pool, steps.close)

    def _slice(self, steps: Generator[None]) -> bool:
        for _ in range(_STEPS_PER_SLICE):
            try:
                next(steps)
            except StopIteration:
                return True
            self._pause()
        return False


def _log_repair(line: str) -> None:
    _log.warning("The disk returned bad data, and may be failing. Nothing was lost (%s).", line)
