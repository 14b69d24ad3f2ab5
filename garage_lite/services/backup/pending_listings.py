"""The listings of backups that are being read. Each goes on after its request has ended.

The first listing after the loss of a cache rebuilds it, which takes minutes for a large backup.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from typing import TYPE_CHECKING, Any, Final

from garage_lite.core.errors import TooBusy
from garage_lite.core.tasks import cancel_and_wait

if TYPE_CHECKING:
    from garage_lite.web.admin.api.backup import BackupListing

PENDING_MAX: Final = 32
KEPT_SECONDS: Final = 10.0
"""How long a result waits for the next request of a client that polls."""


class PendingListings:
    def __init__(self) -> None:
        self._tasks: dict[Hashable, asyncio.Task[BackupListing]] = {}

    async def result(
        self,
        request: Hashable,
        work: Callable[[], Coroutine[Any, Any, BackupListing]],
        seconds: float | None,
    ) -> BackupListing | None:
        """Start the work unless the same request has, and return None if it takes longer.

        Raises TooBusy, or the work's error.
        """
        if (task := self._tasks.get(request)) is None:
            if len(self._tasks) >= PENDING_MAX:
                raise TooBusy("Too many listings of backups are being read. Try again later.")
            task = self._tasks[request] = asyncio.create_task(work())
            task.add_done_callback(lambda done: self._keep(request, done))
        await asyncio.wait([task], timeout=seconds)
        if not task.done():
            return None
        self._forget(request, task)
        return task.result()

    def _keep(self, request: Hashable, task: asyncio.Task[BackupListing]) -> None:
        if not task.cancelled():
            task.exception()  # Only a client that still asks is told about it.
            asyncio.get_running_loop().call_later(KEPT_SECONDS, self._expire, request, id(task))

    def _expire(self, request: Hashable, identity: int) -> None:
        """The timer must not keep a page in memory that was delivered at once."""
        task = self._tasks.get(request)
        if task is not None and id(task) == identity and task.done():
            del self._tasks[request]

    def _forget(self, request: Hashable, task: asyncio.Task[BackupListing]) -> None:
        if self._tasks.get(request) is task:
            del self._tasks[request]

    async def stop(self) -> None:
        await cancel_and_wait(*self._tasks.values())
        self._tasks.clear()
