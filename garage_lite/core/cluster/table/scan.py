"""Rows in order, a batch at a time, as readers of ranges get them.

What lies between the runs of a folded page, where it may matter after all.

Replicas leave out what they see decided. Where another of them knows more, the rows that decided
may be gone: what was left out is asked for then, of all such places at once, so that a page costs
a few round trips however many folders differ. Must not know how rows are read.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Final, Protocol

from garage_lite.core.table.prefix_skip import Fold, FoldedRows, Run
from garage_lite.core.table.schema import EMPTY_IS_REMOVED

Row = tuple[bytes, bytes]
Page = Callable[[bytes, bytes], Awaitable[tuple[list[Row], bytes | None]]]
"""(start, end) -> rows from the start on, and where to read on."""


class Batches:
    """An iterator as an asynchronous one. No generator: one that is left early would wait for
    the loop to close it, and keep the segments it reads alive meanwhile."""

    def __init__(self, batches: Iterator[tuple[list[bytes], list[bytes]]], table: int) -> None:
        self._batches = batches
        self._hides_empty = table in EMPTY_IS_REMOVED

    def __aiter__(self) -> Batches:
        return self

    async def __anext__(self) -> tuple[list[bytes], list[bytes]]:
        for batch in self._batches:
            if self._hides_empty and b"" in batch[1]:
                return _unzipped(row for row in zip(*batch, strict=True) if row[1])
            return batch
        raise StopAsyncIteration


class Pages:
    """Rows of a range, a page of joined answers at a time."""

    def __init__(self, page: Page, start: bytes, end: bytes) -> None:
        self._page = page
        self._start: bytes | None = start
        self._end = end
        self._hides_empty = start[0] in EMPTY_IS_REMOVED

    def __aiter__(self) -> Pages:
        return self

    async def __anext__(self) -> tuple[list[bytes], list[bytes]]:
        if self._start is None:
            raise StopAsyncIteration
        rows, self._start = await self._page(self._start, self._end)
        return _unzipped(row for row in rows if row[1] or not self._hides_empty)


def _unzipped(rows: Iterable[Row]) -> tuple[list[bytes], list[bytes]]:
    some = list(rows)
    return [key for key, _ in some], [value for _, value in some]


GAPS_AT_ONCE: Final = 64
"""More than so many in one page are asked for when the listing comes to them."""
_ROWS: Final = 64
"""Of one question about one gap: more removed names in a row than that are rare."""
_QUESTIONS: Final = 4
_MANY: Final = 1 << 30


class LimitedPage(Protocol):
    """Reads rows from a key on and before another, at most so many; and where to read on."""

    def __call__(
        self, start: bytes, end: bytes, most: int
    ) -> Awaitable[tuple[list[Row], bytes | None]]: ...


async def with_gaps(runs: Sequence[Run], fold: Fold, page: LimitedPage) -> list[Run]:
    """The runs, with more of them between two where the first does not decide that the rest of its
    folder is passed over. Raises what `page` raises."""
    open_: dict[int, FoldedRows] = {}
    for place, (run, following) in enumerate(zip(runs, runs[1:], strict=False)):
        seen = FoldedRows(fold, run.first, _MANY)
        seen.feed(run.keys, run.values)
        if seen.resume < following.first:
            open_[place] = seen
        if len(open_) == GAPS_AT_ONCE:
            break
    found = await asyncio.gather(
        *(
            _between(runs[place].past, runs[place + 1].first, seen, page)
            for place, seen in open_.items()
        )
    )
    more = dict(zip(open_, found, strict=True))
    filled: list[Run] = []
    for place, run in enumerate(runs):
        filled += [run, *([more[place]] if place in more else [])]
    return filled


async def _between(start: bytes, end: bytes, seen: FoldedRows, page: LimitedPage) -> Run:
    """What follows from `start` on, until it is decided or `end` is reached."""
    first = start
    keys: list[bytes] = []
    values: list[bytes] = []
    for _ in range(_QUESTIONS):
        rows, after = await page(start, end, _ROWS)
        seen.feed([key for key, _ in rows], [value for _, value in rows])
        keys += [key for key, _ in rows]
        values += [value for _, value in rows]
        start = end if after is None else after
        if seen.resume >= end or start >= end:
            break
    return Run(first, keys, values, start)
