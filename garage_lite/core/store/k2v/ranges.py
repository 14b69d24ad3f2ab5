"""Ranges of names as K2V's listings have them, forwards and backwards. Pure but for the rows."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass
from typing import Final, Generic, NamedTuple, TypeVar

from garage_lite.core.errors import InvalidArgument, Unavailable
from garage_lite.core.limits import K2V_ANSWER_BYTES_MAX, K2V_ANSWERS_BYTES_MAX
from garage_lite.core.model.rowkeys import KEY_END, after_prefix, escape

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Range:
    """Names (partition or sort keys), UTF-8, in the order of their bytes."""

    prefix: bytes | None = None
    start: bytes | None = None
    """The first one; backwards the greatest."""
    end: bytes | None = None
    """Excluded; backwards it is below `start`."""
    limit: int | None = None
    reverse: bool = False

    def check(self) -> None:
        """Raises InvalidArgument."""
        if self.start is not None and not self.start.startswith(self.prefix or b""):
            raise InvalidArgument("The start key does not begin with the prefix.")

    def bounds(self, naming: Naming) -> tuple[bytes, bytes | None]:
        """The names as they are in row keys, from the first up to the second (None: to the end)."""
        part, whole = naming
        first, after = (self.end, self.start) if self.reverse else (self.start, self.end)
        low = part(self.prefix or b"")
        highs = [after_prefix(low)] if low else []
        if first is not None:
            low = max(low, whole(first) + b"\x00" if self.reverse else part(first))
        if after is not None:
            highs.append(whole(after) + b"\x00" if self.reverse else part(after))
        high = min(highs, default=None)
        return low, high if high is None else max(low, high)


class Naming(NamedTuple):
    """How names are written in row keys, order kept."""

    part: Callable[[bytes], bytes]
    """What a name begins with."""
    whole: Callable[[bytes], bytes]


SORT_KEYS: Final = Naming(bytes, bytes)
PARTITION_KEYS: Final = Naming(escape, lambda name: escape(name) + KEY_END)


def rows_between(base: bytes, low: bytes, high: bytes | None) -> tuple[bytes, bytes]:
    """The range of row keys that are `base` and then names of these bounds."""
    return base + low, after_prefix(base) if high is None else base + high


class Rooms:
    """What all answers that are being put together may hold at once."""

    def __init__(self, size: int = K2V_ANSWERS_BYTES_MAX) -> None:
        self._left = size

    @contextmanager
    def room(self) -> Iterator[Room]:
        """For one answer, as long as it is being put together."""
        room = Room(shared=self)
        try:
            yield room
        finally:
            self._left += room.taken

    def take(self, size: int) -> None:
        """Raises Unavailable."""
        if size > self._left:
            raise Unavailable("Too many big answers are being put together at this node.")
        self._left -= size


class Room:
    """What one answer may hold."""

    def __init__(self, size: int = K2V_ANSWER_BYTES_MAX, shared: Rooms | None = None) -> None:
        self.taken = 0
        self._size = size
        self._shared = shared

    def take(self, size: int) -> None:
        """Negative: give back. Raises InvalidArgument where the answer becomes too big,
        Unavailable where too many big ones are being put together."""
        if self.taken + size > self._size:
            raise InvalidArgument(
                "The answer would be too big: ask for a smaller range, or set a limit."
            )
        if self._shared is not None:
            self._shared.take(size)
        self.taken += size


@dataclass(frozen=True, slots=True)
class Page(Generic[T]):
    entries: list[tuple[bytes, T]]
    """By name."""
    next_start: bytes | None = None
    """The first one that the limit left out."""


async def page_of(
    found: AsyncGenerator[tuple[bytes, T, int], None], wanted: Range, room: Room
) -> Page[T]:
    """The page of a range, of what is found in it in ascending order: name, thing, size.

    Backwards all of the range is read, and as much of it kept as the page needs.
    """
    most = None if wanted.limit is None else wanted.limit + 1
    kept: deque[tuple[bytes, T, int]] = deque()
    async with aclosing(found):
        async for one in found:
            room.take(one[2])
            kept.append(one)
            if most is not None and len(kept) >= most:
                if not wanted.reverse:
                    break
                if len(kept) > most:
                    room.take(-kept.popleft()[2])
    entries = [(name, thing) for name, thing, _ in kept]
    if wanted.reverse:
        entries.reverse()
    if most is not None and len(entries) == most:
        return Page(entries[:-1], entries[-1][0])
    return Page(entries)


async def in_turns(
    batches: AsyncIterator[tuple[list[bytes], list[bytes]]],
) -> AsyncGenerator[tuple[bytes, bytes], None]:
    """The rows of batches, others getting a turn of the event loop after each."""
    async for keys, values in batches:
        for row in zip(keys, values, strict=True):
            yield row
        await asyncio.sleep(0)
