"""Iterators for range scans, and the reads of a listing.

A scan yields rows in ascending order, one batch at a time.

In a listing with a delimiter, a replica skips the rest of a common prefix once one of its rows
proves that the prefix is listed. Another replica may know that this row was removed. The skipped
ranges are then read, all concurrently, so that a page costs a few round trips however many prefixes
differ. The ranges in which summaries of deleted keys differ are read in the same way. This module
must not know how rows are read.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.model.rowkeys import table_of
from garage_lite.core.table.listing.summary import MIXED, SummaryRequest
from garage_lite.core.table.prefix_skip import (
    Delimiter,
    PrefixSkipper,
    RowRun,
    runs_of,
    runs_outside,
)
from garage_lite.core.table.read_merge import MergedRead
from garage_lite.core.table.specs import EMPTY_IS_REMOVED

Row = tuple[bytes, bytes]
Batch = tuple[list[bytes], list[bytes]]
ReadPage = Callable[[bytes, bytes, int], Awaitable[tuple[list[Row], bytes | None]]]
"""Reads one page: (start, end, most rows) -> the rows from `start`, and the key to continue at."""
ReadFolded = Callable[[bytes, bytes, Delimiter, int], Awaitable[list[RowRun]]]
"""Reads one page of a bucket's objects or uploads, skipping most rows under common prefixes:
(start, end, delimiter, most rows per replica) -> runs of rows, the first of which is at `start`."""


class LocalScan(RowScan[list[bytes]]):
    """Iterates over a range of this node's rows."""

    async def __anext__(self) -> Batch:
        batch = await super().__anext__()
        if b"" in batch[1] and table_of(batch[0][0]) in EMPTY_IS_REMOVED:
            return _unzipped(row for row in zip(*batch, strict=True) if row[1])
        return batch


class QuorumScan:
    """Iterates over a range, one page of merged responses at a time."""

    def __init__(self, page: ReadPage, start: bytes, end: bytes, most: int) -> None:
        self._page = page
        self._most = most
        self._start: bytes | None = start
        self._end = end
        self._hides_empty = table_of(start) in EMPTY_IS_REMOVED

    def __aiter__(self) -> QuorumScan:
        return self

    async def __anext__(self) -> Batch:
        if self._start is None:
            raise StopAsyncIteration
        rows, self._start = await self._page(self._start, self._end, self._most)
        return _unzipped(row for row in rows if row[1] or not self._hides_empty)


def _unzipped(rows: Iterable[Row]) -> Batch:
    some = list(rows)
    return [key for key, _ in some], [value for _, value in some]


GAPS_AT_ONCE: Final = 64
"""Maximum number of gaps filled per page. Further gaps are read when the listing reaches them."""
_ROWS: Final = 64
"""Rows per request for one gap. Longer sequences of removed names are rare."""
_REQUESTS_PER_GAP: Final = 4
_MANY: Final = 1 << 30


async def fill_gaps(runs: Sequence[RowRun], fold: Delimiter, page: ReadPage) -> list[RowRun]:
    """Return the runs, with an extra run in each gap that the preceding run does not justify.

    A gap is justified if the run proves that the rest of its common prefix can be skipped. Raises
    whatever `page` raises.
    """
    open_: dict[int, PrefixSkipper] = {}
    for index, (run, following) in enumerate(pairwise(runs)):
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


async def _read_gap(start: bytes, end: bytes, seen: PrefixSkipper, page: ReadPage) -> RowRun:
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


DISPUTES_AT_ONCE: Final = 8
"""Maximum number of disputed ranges that are read concurrently after one summary."""
_DISPUTED_ROWS: Final = 1024
"""Rows per request for a disputed range. Hardly any segment is longer."""
_LAGGING_ROWS: Final = 32
"""Number of repaired rows above which a replica is taken to lag in the following range too."""


class ListingQuery(NamedTuple):
    """Asks for one page of a bucket's object rows."""

    start: bytes
    end: bytes
    fold: Delimiter
    most: int
    summary: SummaryRequest | None = None


ReadRange = Callable[[ListingQuery], Awaitable[MergedRead[Any]]]
"""Reads a page from its replicas, and merges and repairs it."""


class ListingReader:
    """A `ReadFolded` for the consecutive reads of one listing, with or without a delimiter.

    The first read lets the replicas choose between all rows and a summary. If that does not fill
    the page, many rows are dead, and later reads require summaries. While a replica lags, its
    summaries would be disputed anyway, so all rows are read. The same holds if a replica is too old
    to send summaries.
    """

    def __init__(self, read: ReadRange, wanted: int, *, required: bool = False) -> None:
        """`wanted` is the number of entries that completes the listing."""
        self._read = read
        self._wanted = wanted
        self._required = required
        self._lagging = False
        self._unsupported = False

    async def __call__(self, start: bytes, end: bytes, fold: Delimiter, most: int) -> list[RowRun]:
        while True:
            plain = self._lagging or self._unsupported
            request = None if plain else SummaryRequest(fold.versions, self._required, self._wanted)
            merged = await self._read(ListingQuery(start, end, fold, most, request))
            self._unsupported |= merged.disputed == MIXED and self._required
            self._required = True
            if merged.disputed != MIXED:
                break
        self._lagging = sum(map(len, merged.lacking.values())) > _LAGGING_ROWS
        runs = await self._runs(merged, start, end, fold)
        if not merged.disputed:
            return runs
        disputed = [(max(low, start), high) for low, high in merged.disputed]
        first = disputed[:DISPUTES_AT_ONCE]
        reads = [self._read(ListingQuery(*one, fold, _DISPUTED_ROWS)) for one in first]
        pages = await asyncio.gather(*reads)
        self._lagging |= first != disputed or any(page.covered_to is not None for page in pages)
        # The listing reads again from the first range that these runs leave out.
        runs = runs_outside(runs, disputed)
        for page, one in zip(pages, first, strict=True):
            runs += await self._runs(page, *one, fold)
        return sorted(runs)

    async def _runs(
        self, merged: MergedRead[Any], start: bytes, end: bytes, fold: Delimiter
    ) -> list[RowRun]:
        unfolded = fold._replace(delimiter=b"")

        async def page(start: bytes, end: bytes, most: int) -> tuple[list[Row], bytes | None]:
            return page_of(await self._read(ListingQuery(start, end, unfolded, most)))

        runs = runs_of(merged, start, end)
        # If all replicas agreed, the returned rows already decide every skipped prefix. The same
        # holds for summaries, except next to a disputed range.
        return await fill_gaps(runs, fold, page) if merged.lacking and not merged.disputed else runs


def page_of(merged: MergedRead[Any]) -> tuple[list[Row], bytes | None]:
    """Return the rows of a range read in ascending order, and the key to continue at."""
    rows = sorted(merged.rows.items())
    return rows, None if merged.covered_to is None else merged.covered_to + b"\x00"
