"""Several pieces of one step at the same time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from typing import Any, Final, TypeVar

T = TypeVar("T")

AT_ONCE: Final = 32
"""Leaves most of the calls that a link allows to others."""


async def together(work: Iterable[Coroutine[Any, Any, None]]) -> None:
    """All at once; the first error ends the others and is raised.

    No TaskGroup: before Python 3.13 one that fails leaves a cancellation on the task that waits for
    it, and the next timeout there ends that task instead of the wait.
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


async def side_by_side(
    work: Callable[..., Coroutine[Any, Any, T]], arguments: Sequence[tuple[Any, ...]]
) -> AsyncIterator[T]:
    """`work(*each)` of the arguments, in their order. The first failure is raised when those that
    were begun with it have ended: nothing goes on unseen."""
    for at in range(0, len(arguments), AT_ONCE):
        begun = [work(*each) for each in arguments[at : at + AT_ONCE]]
        for outcome in await asyncio.gather(*begun, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome
            yield outcome
