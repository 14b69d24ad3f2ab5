"""Merges sorted sources a batch at a time, which makes scans fast enough in Python.

Rows are not compared one by one. Each step finds the smallest last key among the current batches
and takes the rows up to that key from every source. It inserts them into a dict, oldest source
first, and sorts the keys. All of this runs at C speed. A key range that only one source covers
passes through unchanged.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from garage_lite.core.lsm.manifest import Range
from garage_lite.core.lsm.memtable import Batch

DELETIONS_PER_EMPTY_BATCH: Final = 1024
"""Number of deletions that `live_rows` skips for each empty batch that it yields."""


class SkippedKeys(list[bytes]):
    """The keys of an empty batch, which knows how far the scan has come."""

    def __init__(self, last: bytes) -> None:
        self.last = last


class _Head:
    """A cursor that holds the next rows of one source."""

    __slots__ = ("keys", "source", "values")

    def __init__(self, batch: Batch, source: Iterator[Batch]) -> None:
        self.keys, self.values = batch
        self.source = source

    def advance(self) -> bool:
        batch = next(self.source, None)
        if batch is None:
            return False
        self.keys, self.values = batch
        return True


def merge(sources: Sequence[Iterator[Batch]]) -> Iterator[Batch]:
    """Yield the rows of all sources in key order. `sources` is sorted newest first, and the newest
    wins for equal keys.

    Each source must yield non-empty ascending batches, and so does the result. Deletions (None) are
    kept.
    """
    heads = [_Head(batch, s) for s in sources if (batch := next(s, None)) is not None]
    while len(heads) > 1:
        bound = min([head.keys[-1] for head in heads])
        pieces = []
        spent = False
        for head in heads:
            keys = head.keys
            if keys[0] > bound:
                continue
            if keys[-1] == bound:
                pieces.append((keys, head.values))
                head.keys = []
                spent = True
            else:
                cut = bisect_right(keys, bound)
                pieces.append((keys[:cut], head.values[:cut]))
                head.keys, head.values = keys[cut:], head.values[cut:]
        yield pieces[0] if len(pieces) == 1 else _overlay(pieces)
        if spent:
            heads = [head for head in heads if head.keys or head.advance()]
    if heads:
        yield heads[0].keys, heads[0].values
        yield from heads[0].source


def live_rows(sources: Sequence[Iterator[Batch]]) -> Iterator[tuple[list[bytes], list[bytes]]]:
    """Yield the merged rows without deletions.

    After many deletions, yield an empty batch, so that the caller can let other tasks run and
    can tell how much of the scan is wasted.
    """
    skipped = 0
    for keys, values in merge(sources):
        if None in values:
            live = [(k, v) for k, v in zip(keys, values, strict=True) if v is not None]
            skipped += len(keys) - len(live)
            if live:
                yield [k for k, _ in live], [v for _, v in live]
            if skipped >= DELETIONS_PER_EMPTY_BATCH:
                skipped = 0
                yield SkippedKeys(keys[-1]), []
        else:
            yield keys, values  # type: ignore[misc]


def _overlay(pieces: list[Batch]) -> Batch:
    rows: dict[bytes, bytes | None] = {}
    for keys, values in reversed(pieces):
        rows.update(zip(keys, values, strict=True))
    ordered = sorted(rows)
    return ordered, list(map(rows.__getitem__, ordered))


def in_ranges(key: bytes, ranges: Sequence[Range]) -> bool:
    return any(start <= key < end for start, end in ranges)


def coalesced(ranges: Sequence[Range]) -> list[Range]:
    """Return the fewest ranges that cover the same keys, in ascending order."""
    found: list[Range] = []
    for start, end in sorted(ranges):
        if found and start <= found[-1][1]:
            found[-1] = found[-1][0], max(end, found[-1][1])
        elif start < end:
            found.append((start, end))
    return found


def without_ranges(batches: Iterator[Batch], ranges: Sequence[Range]) -> Iterator[Batch]:
    """Yield the batches without the rows in any of `ranges`."""
    for keys, values in batches:
        for start, end in ranges:
            low, high = bisect_left(keys, start), bisect_left(keys, end)
            if low < high:
                keys = keys[:low] + keys[high:]
                values = values[:low] + values[high:]
        if keys:
            yield keys, values


def without_deletions(
    batches: Iterator[Batch], may_hold: Callable[[bytes], bool]
) -> Iterator[Batch]:
    """Yield the batches without the deletions of keys that no older SSTable can contain."""
    for keys, values in batches:
        if None in values:
            kept = [
                (key, value)
                for key, value in zip(keys, values, strict=True)
                if value is not None or may_hold(key)
            ]
            keys, values = [key for key, _ in kept], [value for _, value in kept]
        if keys:
            yield keys, values


def reblock(batches: Iterator[Batch], rows_max: int, bytes_max: int) -> Iterator[Batch]:
    """Regroup the rows into batches of `rows_max` rows or about `bytes_max` bytes, whichever comes
    first."""
    keys: list[bytes] = []
    values: list[bytes | None] = []
    size = 0
    for more_keys, more_values in batches:
        for key, value in zip(more_keys, more_values, strict=True):
            row = len(key) + len(value or b"")
            if keys and (len(keys) == rows_max or size + row > bytes_max):
                yield keys, values
                keys, values, size = [], [], 0
            keys.append(key)
            values.append(value)
            size += row
    if keys:
        yield keys, values
