"""Ends the waits for a metadata store whose disk is not responding.

Records that the WAL writer has not begun are withdrawn. Those that it is writing can't be: their
callers get DiskNotResponding, and the records become durable and visible when the disk answers.
Nothing is accepted until then, so they keep their place before all later records.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from typing import Any, Final

from garage_lite.core.disk.monitor import Disk
from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.tasks import cancel_and_wait

_ALIVE_SECONDS: Final = 0.5


class StallWatch:
    """Without a disk, nothing ever stalls."""

    def __init__(self, disk: Disk | None, give_up: Callable[[DiskNotResponding], None]) -> None:
        """`give_up` must fail everything that waits for the store."""
        self.has_abandoned = False
        """Whether the callers of the records that are being written have been given an error."""
        self.on_settled: list[Callable[[], None]] = []
        """Called once those records have been written or have failed."""
        self._disk, self._give_up = disk, give_up
        self._timer: asyncio.TimerHandle | None = None
        self._ping: asyncio.Future[int] | None = None

    def check(self) -> None:
        """Raise DiskNotResponding if the store takes no records now."""
        if (disk := self._disk) is not None and (
            self.has_abandoned or (disk.operations and disk.is_stalled)
        ):
            raise disk.not_responding()

    def watch(self, is_awaited: Callable[[], bool]) -> None:
        """Watch the disk for as long as a caller waits."""
        if self._timer is None and self._disk is not None:
            self._timer = asyncio.get_running_loop().call_later(
                self._disk.seconds_until_stalled, self._look, self._disk, is_awaited
            )

    def _look(self, disk: Disk, is_awaited: Callable[[], bool]) -> None:
        self._timer = None
        if disk.is_stalled:
            self._give_up(disk.not_responding())
        elif is_awaited():
            self.watch(is_awaited)

    def settle(self) -> None:
        """Record that the WAL writer has finished its batch."""
        if self.has_abandoned:
            callbacks, self.on_settled, self.has_abandoned = self.on_settled, [], False
            for callback in callbacks:
                asyncio.get_running_loop().call_soon(callback)

    async def in_time[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Await work that may be cancelled, or raise DiskNotResponding."""
        if self._disk is None:
            return await work
        task = asyncio.create_task(work)
        try:
            return await self._disk.wait(task)
        finally:
            await cancel_and_wait(task)

    async def ping(self, writer: Executor) -> None:
        """Return once the thread has finished its earlier work, or waits for the disk."""
        if self._ping is None or self._ping.done():
            self._ping = asyncio.get_running_loop().run_in_executor(writer, int)
        while not self._ping.done() and not (self._disk is not None and self._disk.is_slow):
            await asyncio.wait([self._ping], timeout=_ALIVE_SECONDS)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
