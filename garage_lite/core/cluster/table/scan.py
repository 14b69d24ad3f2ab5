"""Iterators for range scans, and the follow-up reads of listings with common prefixes.

A scan yields rows in ascending order, one batch at a time.

In a listing with a delimiter, a replica skips the rest of a common prefix once one of its rows
proves that the prefix is listed. Another replica may know that this row was removed. The skipped
ranges are then read, all concurrently, so that a page costs a few round trips however many prefixes
differ. This module must not know how rows are read.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Final, Protocol

from garage_lite.core.model.rowkeys import table_of
from garage_lite.core.table.prefix_skip import Delimiter, PrefixSkipper, RowRun
from garage_lite.core.table.specs import EMPTY_IS_REMOVED

Row = tuple[bytes, bytes]
ReadPage = Callable[[bytes, bytes], Awaitable[tuple[list[Row], bytes | None]]]
"""Reads one page: (start, end) -> the rows from `start`, and the key to continue at."""


ReadFolded = Callable[[bytes, bytes, Delimiter, int], Awaitable[list[RowRun]]]
"""Reads one page of a bucket's objects or uploads, skipping most rows under common prefixes:
(start, end, delimiter, most rows per replica) -> runs of rows, the first of which is at `start`."""


class LocalScan:
    """Adapts an iterator of batches to an asynchronous iterator.

    It is not an async generator, because an abandoned generator would keep its SSTables open until
    the event loop finalizes it.
    """

    def __init__(self, batches: Iterator[tuple[list[bytes], list[bytes]]], table: int) -> None:
        self._batches = batches
        self._hides_empty = table in EMPTY_IS_REMOVED

    def __aiter__(self) -> LocalScan:
        return self

    async def __anext__(self) -> tuple[list[bytes], list[bytes]]:
        for batch in self._batches:
            if self._hides_empty and b"" in batch[1]:
                return _unzipped(row for row in zip(*batch, strict=True) if row[1])
            return batch
        raise StopAsyncIteration


class QuorumScan:
    """Iterates over a range, one page of merged responses at a time."""

    def __init__(self, page: ReadPage, start: bytes, end: bytes) -> None:
        self._page = page
        self._start: bytes | None = start
        self._end = end
        self._hides_empty = table_of(start) in EMPTY_IS_REMOVED

    def __aiter__(self) -> QuorumScan:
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
"""Maximum number of gaps filled per page. Further gaps are read when the listing reaches them."""
_ROWS: Final = 64
"""Rows per request for one gap. Longer sequences of removed names are rare."""
_REQUESTS_PER_GAP: Final = 4
_MANY: Final = 1 << 30


class ReadLimitedPage(Protocol):
    """Reads up to `most` rows from `start` to `end`, and returns them with the key to continue
    at."""

    def __call__(
        self, start: bytes, end: bytes, most: int
    ) -> Awaitable[tuple[list[Row], bytes | None]]: ...


async def fill_gaps(runs: Sequence[RowRun], fold: Delimiter, page: ReadLimitedPage) -> list[RowRun]:
    """Return the runs, with an extra run in each gap that the preceding run does not justify.

    A gap is justified if the run proves that the rest of its common prefix can be skipped. Raises
    whatever `page` raises.
    """
    open_: dict[int, PrefixSkipper] = {}
    for index, (run, following) in enumerate(zip(runs, runs[1:], strict=False)):
        seen = PrefixSkipper(fold, run.first, _MANY)
        seen.feed(run.keys, run.values)
        if seen.resume < following.first:
            open_[index] = seen
        if len(open_) == GAPS_AT_ONCE:
            break
    found = await asyncio.gather(
        *(
            _read_gap(runs[index].past, runs[index + 1].first, seen, page)
            for index, seen in open_.items()
        )
    )
    more = dict(zip(open_, found, strict=True))
    filled: list[RowRun] = []
    for index, run in enumerate(runs):
        filled += [run, *([more[index]] if index in more else [])]
    return filled


async def _read_gap(start: bytes, end: bytes, seen: PrefixSkipper, page: ReadLimitedPage) -> RowRun:
    """Read from `start` until the common prefix is decided or `end` is reached."""
    first = start
    keys: list[bytes] = []
    values: list[bytes] = []
    for _ in range(_REQUESTS_PER_GAP):
        rows, after = await page(start, end, _ROWS)
        seen.feed([key for key, _ in rows], [value for _, value in rows])
        keys += [key for key, _ in rows]
        values += [value for _, value in rows]
        start = end if after is None else after
        if seen.resume >= end or start >= end:
            break
    return RowRun(first, keys, values, start)
