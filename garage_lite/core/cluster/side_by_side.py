"""The same work for many things, where each costs a round trip."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from typing import Any, Final, TypeVar

T = TypeVar("T")

AT_ONCE: Final = 32
"""Leaves most of the calls that a link allows to others."""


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
