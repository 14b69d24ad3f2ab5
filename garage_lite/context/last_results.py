"""Keeps the last result of each measurement, for the time in which a disk is slow."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final

from garage_lite.core.disk.monitor import Disks
from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.health.disks import DiskRole

_LOOK_SECONDS: Final = 0.1


class LastResults:
    """Lets the status reports do without a measurement that waits for a disk."""

    def __init__(self) -> None:
        self._running: dict[str, asyncio.Task[Any]] = {}
        self._results: dict[str, Any] = {}

    async def get[T](
        self, disks: Disks, name: str, measure: Callable[[], Coroutine[Any, Any, T]], default: T
    ) -> T:
        """Return the result of `measure`, or its last one if it is late while a disk is slow.

        A late measurement continues, and no other of its name starts until it has ended.
        """
        earlier = self._running.get(name)
        # An earlier one may have begun before the change that the caller wants to see.
        if earlier is None or await self._ends(disks, earlier):
            if name not in self._running:
                self._running[name] = asyncio.create_task(measure())
                self._running[name].add_done_callback(lambda task: self._keep(name, task))
            if await self._ends(disks, task := self._running[name]):
                with suppress(DiskNotResponding):
                    return task.result()  # type: ignore[no-any-return]
        return self._results.get(name, default)  # type: ignore[no-any-return]

    async def _ends(self, disks: Disks, task: asyncio.Task[Any]) -> bool:
        while not (await asyncio.wait([task], timeout=_LOOK_SECONDS))[0]:
            if any(disk.is_slow for disk in disks if disk.role is not DiskRole.BACKUP):
                return False
        return True

    def _keep(self, name: str, task: asyncio.Task[Any]) -> None:
        del self._running[name]
        if not task.cancelled() and task.exception() is None:
            self._results[name] = task.result()
