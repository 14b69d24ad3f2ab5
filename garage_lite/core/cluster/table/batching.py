"""Collects the small operations that begin in one event loop iteration, and runs them as one.

No operation waits for a timer, and none joins a batch that has begun. Everything that a batch reads
is therefore read after each of its operations was called. This module must not know what the
operations are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from typing import Final, Generic, TypeVar

from garage_lite.core.tasks import TaskSet

BATCH_SIZE_MAX: Final = 32
BATCHES_MAX: Final = 16
"""Maximum batches in flight. A batch keeps the operations of clients that have disconnected, so
these could pile up behind a stalled disk. Beyond this limit each operation runs on its own."""

Key = TypeVar("Key", bound=Hashable)
Item = TypeVar("Item")
Result = TypeVar("Result")


class Batcher(Generic[Key, Item, Result]):
    """Forms batches of the items that have the same key."""

    def __init__(
        self,
        run: Callable[[Key, list[Item]], Awaitable[Result | None]],
        size_max: int = BATCH_SIZE_MAX,
        idle_iterations: int = 0,
    ) -> None:
        """`run` handles a batch, or returns None if each item must be handled on its own.

        A batch stays open until no item has joined it for `idle_iterations` of the event loop.
        """
        self._run, self._size_max, self._idle_iterations = run, size_max, idle_iterations
        self._open: dict[Key, tuple[dict[asyncio.Future[Result | None], Item], asyncio.Task[None]]]
        self._open = {}
        self._tasks = TaskSet()

    async def join(self, key: Key, item: Item) -> Result | None:
        """Add an item to the open batch, and return that batch's result or raise its error.

        Return None if there are too many batches. A batch is cancelled with its last caller.
        """
        batch = self._open.get(key)
        if batch is None or len(batch[0]) >= self._size_max:
            if len(self._tasks) >= BATCHES_MAX:
                return None
            items: dict[asyncio.Future[Result | None], Item] = {}
            batch = self._open[key] = items, self._tasks.spawn(self._run_batch(key, items))
        items, task = batch
        outcome: asyncio.Future[Result | None] = task.get_loop().create_future()
        items[outcome] = item
        try:
            return await outcome
        except asyncio.CancelledError:
            if all(other.done() for other in items):
                self._open.pop(key, None)
                task.cancel()
            raise

    async def _run_batch(self, key: Key, items: dict[asyncio.Future[Result | None], Item]) -> None:
        size = 0
        while self._idle_iterations and size < (size := len(items)):
            for _ in range(self._idle_iterations):
                await asyncio.sleep(0)
        self._open.pop(key, None)
        try:
            result = await self._run(key, list(items.values()))
        except Exception as error:
            for outcome in items:
                if not outcome.done():
                    outcome.set_exception(error)
        except BaseException:
            for outcome in items:
                outcome.cancel()
            raise
        else:
            for outcome in items:
                if not outcome.done():
                    outcome.set_result(result)
