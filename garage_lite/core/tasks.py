"""Functions that run the parts of one step concurrently."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from typing import Any, Final, TypeVar

T = TypeVar("T")

CONCURRENCY_MAX: Final = 32
"""Low enough to leave most of a link's RPC slots to other callers."""


async def gather_or_cancel(work: Iterable[Coroutine[Any, Any, None]]) -> None:
    """Run all coroutines concurrently. On the first error, cancel the others and raise it.

    This does not use TaskGroup. Before Python 3.13, a failed TaskGroup leaves a pending
    cancellation on the waiting task, and the next timeout in that task cancels the task instead of
    the wait.
    """
    tasks = [asyncio.create_task(one) for one in work]
    if not tasks:
        return
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
        for task in tasks:
            if task.done():
                task.result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def map_bounded(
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
