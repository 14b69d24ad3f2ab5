"""Starts, waits for and cancels asyncio tasks.

A TaskSet keeps its tasks in the order in which they were started, so that a simulated run does not
depend on their addresses.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from typing import Any, Final, overload

CONCURRENCY_MAX: Final = 32
"""Low enough to leave most of a link's RPC slots to other callers."""
SLICE_SECONDS: Final = 0.015


class TaskSet:
    """The running background tasks of one owner. It keeps them from being garbage-collected."""

    def __init__(self, on_error: Callable[[BaseException], None] | None = None) -> None:
        """`on_error` receives the error of each task that fails. Without it, the error goes to
        whoever awaits the task, or else to asyncio's log."""
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._on_error = on_error

    def __len__(self) -> int:
        return len(self._tasks)

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._done)
        return task

    async def wait(self) -> None:
        """Wait until no task is running, including those spawned in the meantime."""
        while self._tasks:
            await asyncio.wait(self._tasks)

    async def cancel(self) -> None:
        """Cancel the running tasks and wait for them to end."""
        await cancel_and_wait(*self._tasks)

    def _done(self, task: asyncio.Task[Any]) -> None:
        del self._tasks[task]
        if self._on_error is not None and not task.cancelled():
            error = task.exception()
            if error is not None:
                self._on_error(error)


async def wait_for_event(event: asyncio.Event, seconds: float | None) -> bool:
    """Wait at most `seconds` for the event, and return whether it came. It is not cleared."""
    try:
        async with asyncio.timeout(seconds):
            return await event.wait()
    except TimeoutError:
        return False


async def cancel_and_wait(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancel the tasks and wait for them to end, discarding their outcomes.

    None stands for a task that was never started.
    """
    started = [task for task in tasks if task is not None]
    for task in started:
        task.cancel()
    await asyncio.gather(*started, return_exceptions=True)


@contextlib.asynccontextmanager
async def in_background(work: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Run `work` in a task while the context is active, then `cancel_and_wait` for it."""
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        await cancel_and_wait(task)


@overload
async def gather_or_cancel[T, U](
    work: tuple[Coroutine[Any, Any, T], Coroutine[Any, Any, U]],
) -> tuple[T, U]: ...
@overload
async def gather_or_cancel[T](work: Iterable[Coroutine[Any, Any, T]]) -> tuple[T, ...]: ...
async def gather_or_cancel(work: Iterable[Coroutine[Any, Any, Any]]) -> tuple[Any, ...]:
    """Run all coroutines concurrently and return their results. On the first error, cancel the
    others and raise it.

    A TaskGroup would not do: if it fails in a task that has been cancelled, it cancels that task
    again, which would interrupt the caller's cleanup.
    """
    tasks = [asyncio.create_task(one) for one in work]
    if not tasks:
        return ()
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
        # A task is unfinished only if another has failed, and that one's result() raises.
        return tuple([task.result() for task in tasks if task.done()])
    finally:
        await cancel_and_wait(*tasks)


async def yielding[T](items: Iterable[T], per_turn: int = 200) -> AsyncIterator[T]:
    """Yield the items, and let other tasks run after every `per_turn` of them."""
    for number, item in enumerate(items, 1):
        yield item
        if number % per_turn == 0:
            await asyncio.sleep(0)


class TimeSlice:
    """Spreads steps of unknown cost, such as reads of a cold disk, over event loop iterations."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._until: float | None = None

    async def wait(self) -> None:
        """Return at once, unless the steps of this iteration have taken SLICE_SECONDS."""
        while self._until is not None and self._loop.time() >= self._until:  # noqa: ASYNC110
            await asyncio.sleep(0)
        if self._until is None:
            self._until = self._loop.time() + SLICE_SECONDS
            self._loop.call_soon(setattr, self, "_until", None)


async def map_bounded[T](
    work: Callable[..., Coroutine[Any, Any, T]], arguments: Sequence[tuple[Any, ...]]
) -> AsyncIterator[T]:
    """Yield `work(*each)` for each of `arguments`, in order, running them in concurrent batches.

    The first error is raised after the rest of its batch has finished, so no work is left running.
    """
    for at in range(0, len(arguments), CONCURRENCY_MAX):
        begun = [work(*each) for each in arguments[at : at + CONCURRENCY_MAX]]
        for outcome in await asyncio.gather(*begun, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome
            yield outcome
