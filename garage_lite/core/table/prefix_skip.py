"""Lets a replica skip rows when a listing groups names into common prefixes. Pure.

This applies to listings of objects and of open uploads. For a common prefix, a listing only needs
to know whether it contains a listed entry. A replica returns the prefix's rows up to the first one
that proves this, judging by its own rows, and skips the rest.

Another replica may know that this row was removed. The merged result (`read_merge.merge_responses`)
therefore omits whatever any replica skipped, and the remaining rows form runs that every replica
covered. The listing evaluates the runs again, and reads the gap between two runs if it turns out to
matter.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from garage_lite.core.limits import ROWS_RESPONSE_BYTES_MAX
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    bucket_prefix_of,
    escape,
    object_name_of_prefix,
    table_of,
    timestamp_of,
)
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.table.read_merge import MergedRead, ReadResponse, SkippedRange
from garage_lite.core.table.specs import SUFFIX_BYTES


class Delimiter(NamedTuple):
    """How a listing groups names. A common prefix ends with the first delimiter that follows the
    listing's prefix."""

    prefix_bytes: int
    delimiter: bytes
    """Empty if the listing has none."""
    versions: bool
    """Whether a listing of objects includes delete markers and noncurrent versions."""


class RowRun(NamedTuple):
    """All rows with keys from `first` to `past` (exclusive)."""

    first: bytes
    keys: list[bytes]
    values: list[bytes]
    past: bytes


def common_prefix_of(stem: bytes, fold: Delimiter) -> bytes | None:
    """Return the key prefix of the rows under a name's common prefix, or None if it has none.

    `stem` is the key prefix of the name's own rows. The delimiter must not be empty.
    """
    name = object_name_of_prefix(stem)
    cut = name.find(fold.delimiter, fold.prefix_bytes)
    if cut < 0:
        return None
    return bucket_prefix_of(stem) + escape(name[: cut + len(fold.delimiter)])


class PrefixSkipper:
    """Builds one replica's response from its rows in ascending order.

    After each `feed` the caller checks `done` and `resume`. Rows before `resume` can be skipped.
    """

    def __init__(self, fold: Delimiter, start: bytes, most: int) -> None:
        """`most` is the maximum number of rows in the response, at least one."""
        self.resume = start
        self.done = False
        self._fold = fold
        self._table = Table(table_of(start))
        self._suffix = SUFFIX_BYTES[self._table]
        self._most = most
        self._size = 0
        self._rows: dict[bytes, bytes] = {}
        self._gaps: list[SkippedRange] = []
        self._stem = b""
        """The key prefix shared by the rows of the current name."""
        self._group: bytes | None = None
        """The key prefix shared by the rows under that name's common prefix."""
        self._newer = LiveVersionFilter()
        self._decided = False
        """Whether the older versions of the current name can be ignored."""

    def feed(self, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Consume the next rows. Raises StorageFailed if a value is not a valid row of the
        table."""
        for key, value in zip(keys, values, strict=True):
            if key < self.resume:
                continue
            self._rows[key] = value
            self._size += len(key) + len(value)
            if self._proves_prefix(key, value) and self._group is not None:
                self._gaps.append(SkippedRange(key, len(self._group)))
                self.resume = after_prefix(self._group)
            if len(self._rows) >= self._most or self._size >= ROWS_RESPONSE_BYTES_MAX:
                self.done = True
                return

    def _proves_prefix(self, key: bytes, value: bytes) -> bool:
        """Return whether the row proves, on this replica, that its common prefix is listed."""
        stem = key[: -self._suffix]
        if stem != self._stem:
            self._stem = stem
            self._group = common_prefix_of(stem, self._fold)
            self._newer = LiveVersionFilter()
            self._decided = False
        if self._group is None or self._decided:
            return False
        if self._table is Table.UPLOAD:
            return Upload.decode(value).state is UploadState.OPEN
        version = ObjectVersion.decode(timestamp_of(key), value)
        if not self._newer.admit(version) or version.is_tombstone:
            return False
        if self._fold.versions:
            return True
        self._decided = True
        return version.has_data

    def response(self, undecided: Sequence[bytes]) -> ReadResponse:
        """Return the response. `undecided` must cover the whole range and predate the first row
        read."""
        covered_to = next(reversed(self._rows)) if self.done else None
        within = (key for key in undecided if covered_to is None or key <= covered_to)
        return ReadResponse(self._rows, covered_to, tuple(within), gaps=tuple(self._gaps))


def runs_of(merged: MergedRead[Any], start: bytes, end: bytes) -> list[RowRun]:
    """Split the merged result for `start` to `end` (exclusive) into ascending runs.

    There is at least one run, and the first begins at `start`. Between two runs lies a range that
    some replica skipped.
    """
    past = end if merged.covered_to is None else merged.covered_to + b"\x00"
    keys = sorted(merged.rows)
    runs: list[RowRun] = []
    first, at = start, 0
    for gap in merged.gaps:
        stop = bisect_right(keys, gap.after, at)
        runs.append(_run(first, keys[at:stop], merged.rows, gap.after + b"\x00"))
        first, at = after_prefix(gap.after[: gap.prefix_bytes]), stop
    if first < past:
        runs.append(_run(first, keys[at:], merged.rows, past))
    return runs


def _run(first: bytes, keys: list[bytes], rows: Mapping[bytes, bytes], past: bytes) -> RowRun:
    return RowRun(first, keys, [rows[key] for key in keys], past)


def runs_outside(runs: Sequence[RowRun], ranges: Sequence[tuple[bytes, bytes]]) -> list[RowRun]:
    """Return the parts of the runs that lie outside the ascending, disjoint `ranges`."""
    parts: list[RowRun] = []
    for run in runs:
        first = run.first
        within = [(low, high) for low, high in ranges if low < run.past and high > first]
        for low, high in [*within, (run.past, run.past)]:
            if first < low:
                rows = slice(bisect_left(run.keys, first), bisect_left(run.keys, low))
                parts.append(RowRun(first, run.keys[rows], run.values[rows], low))
            first = high
    return parts
