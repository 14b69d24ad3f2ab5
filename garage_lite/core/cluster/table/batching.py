"""Collects the small operations that begin in one event loop iteration, and runs them as one.

No operation waits for a timer, and none joins a batch that has begun. Everything that a batch reads
is therefore read after each of its operations was called. This module must not know what the
operations are.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from typing import Final

from garage_lite.core.tasks import TaskSet

BATCH_SIZE_MAX: Final = 32
BATCHES_MAX: Final = 16
"""Maximum batches in flight. A batch keeps the operations of clients that have disconnected, so
these could pile up behind a stalled disk. Beyond this limit each operation runs on its own."""
_IDLE_ITERATIONS: Final = 2
"""Operations that share a `TimeSlice` arrive this many event loop iterations apart."""


class Batcher[Key: Hashable, Item, Result]:
    """Forms batches of the items that have the same key."""

    def __init__(
        self,
        run: Callable[[Key, list[Item]], Awaitable[Result | None]],
        size_max: int = BATCH_SIZE_MAX,
        preload: Callable[[list[Item]], Awaitable[None]] | None = None,
    ) -> None:
        """`run` handles a batch, or returns None if each item must be handled on its own.

        `preload` reads ahead for the items that have joined, and the batch stays open while more
        do. On a cold disk they arrive one seek apart.
        """
        self._run, self._size_max, self._preload = run, size_max, preload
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
        try:
            try:
                size = 0
                while self._preload is not None and size < len(items):
                    joined, size = list(items.values())[size:], len(items)
                    await self._preload(joined)
                    for _ in range(_IDLE_ITERATIONS):
                        await asyncio.sleep(0)
            finally:
                self._open.pop(key, None)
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
