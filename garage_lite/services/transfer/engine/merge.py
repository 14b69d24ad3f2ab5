"""Pairs the keys of two listings in constant memory.

S3 lists keys in the order of their UTF-8 bytes, which is the order of Python's strings. Some
servers use another order or repeat entries. A key that arrives out of order is marked, so that the
caller looks it up instead.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from typing import Final, NamedTuple

from garage_lite.services.transfer.engine.interfaces import Entry, History

_RECENT_MAX: Final = 1024
"""Repeated entries are recognized within this distance, which is more than a page."""


class Pair(NamedTuple):
    key: str
    wanted: History
    """Empty if the source has not listed the key so far."""
    found: History | None
    """None if the destination's listing has already passed the key."""


async def without_repeats(listing: AsyncIterator[History]) -> AsyncGenerator[History]:
    """Drop the entries that overlapping pages list twice."""
    recent: set[Entry] = set()
    earlier: set[Entry] = set()
    async for history in listing:
        if history[0] in recent or history[0] in earlier:
            continue
        if len(recent) == _RECENT_MAX:
            earlier, recent = recent, set()
        recent.add(history[0])
        yield history


async def pairs(
    source: AsyncIterator[History], destination: AsyncIterator[History], *, with_extra: bool
) -> AsyncGenerator[Pair]:
    """Yield every key of the source and, `with_extra`, those that only the destination listed."""
    ahead = await anext(destination, None)
    highest: str | None = None
    async for wanted in source:
        key = wanted[0].key
        if highest is not None and key <= highest:
            yield Pair(key, wanted, None)
            continue
        highest = key
        while ahead is not None and ahead[0].key < key:
            if with_extra:
                yield Pair(ahead[0].key, (), ahead)
            ahead = await anext(destination, None)
        if ahead is not None and ahead[0].key == key:
            yield Pair(key, wanted, ahead)
            ahead = await anext(destination, None)
        else:
            yield Pair(key, wanted, ())
    while with_extra and ahead is not None:
        yield Pair(ahead[0].key, (), ahead)
        ahead = await anext(destination, None)
