"""Decides when deleted and replaced files raise an alert, and what a backup keeps for it. Pure.

Every node derives the same alerts from the bursts that nobody has answered (core/model/changes/).
Nodes of two releases run side by side during an update, and must agree on these steps:

1. Bursts of one author in one bucket that have only short pauses between them form a run.
2. An alert begins when the runs of 24 hours reach a threshold. It takes in later runs for as long
   as the 24 hours before each of them do too.
3. A few changes before and after its main runs are ordinary edits. They do not affect its count,
   its folder or its time, from which an Undo starts by default.

core/store/mass_changes.py says when an alert ends.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import reduce
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.changes.bursts import HOUR_MS, PAUSE_MS, Burst
from garage_lite.core.model.lifecycle import DAY_MS, EMPTIED, shortest_period

FILES_MIN: Final = 20
FILES_ALWAYS: Final = 200
SHARE: Final = 5
"""Between those two numbers, a day's changes are unusual if they affect one file in this many."""
_EDITS_MAX: Final = 9
"""A run with more files is never taken for ordinary edits."""


class Alert(NamedTuple):
    change: Burst
    """The total of `bursts`. Its id is that of the alert, and stays while the alert grows."""
    bursts: tuple[Burst, ...]
    ids: frozenset[str]
    """Those of `bursts` and of the edits around them, which all end together."""


def alerts_of(bursts: Iterable[Burst]) -> list[Alert]:
    """Return the alerts that these unanswered bursts raise, newest first."""
    found = []
    for _, group in groupby(sorted(bursts), lambda each: each.subject):
        own = list(group)
        for runs in _unusual_periods(_runs(own)):
            ids = frozenset(each.id for each in _within(runs, own))
            main = _without_edits(runs)
            change = reduce(Burst.joined, main)._replace(id=min(ids))
            found.append(Alert(change, _within(main, own), ids))
    return sorted(found, key=lambda each: each.change.id, reverse=True)


def _within(runs: Sequence[Burst], bursts: Sequence[Burst]) -> tuple[Burst, ...]:
    return tuple(each for each in bursts if runs[0].first_ms <= each.first_ms <= runs[-1].last_ms)


def _runs(bursts: Sequence[Burst]) -> list[Burst]:
    """Join the bursts that a restart has divided, or that several nodes have counted."""
    runs: list[Burst] = []
    for burst in bursts:
        if runs and burst.first_ms - runs[-1].last_ms <= PAUSE_MS:
            runs[-1] = runs[-1].joined(burst)
        else:
            runs.append(burst)
    return runs


def _count(runs: Sequence[Burst]) -> int:
    return sum(each.distinct for each in runs)


def _is_unusual(day: Sequence[Burst]) -> bool:
    files = max((each.files for each in day), default=0)
    threshold = min(max(FILES_MIN, files / SHARE), FILES_ALWAYS)
    return _count(day) >= threshold


def _unusual_periods(runs: Sequence[Burst]) -> Iterator[list[Burst]]:
    period: list[Burst] = []
    has_begun = False
    for run in runs:
        day_before = [each for each in period if run.first_ms - each.last_ms < DAY_MS]
        if not has_begun:
            period = [*day_before, run]
            has_begun = _is_unusual(period)
        elif _is_unusual(day_before):
            period.append(run)
        else:
            yield period
            period = [run]
            has_begun = _is_unusual(period)
    if has_begun:
        yield period


def _without_edits(runs: list[Burst]) -> list[Burst]:
    """The main runs are the large ones, or else those within an hour of another, or else all."""
    large = [each for each in runs if each.distinct > _EDITS_MAX]
    close = [(a, b) for a, b in pairwise(runs) if b.first_ms - a.last_ms <= HOUR_MS]
    main = large or [each for pair in close for each in pair] or runs
    start = runs.index(main[0])
    end = runs.index(main[-1]) + 1
    too_many_for_edits = min(FILES_MIN, _count(runs) / 4)
    if _count(runs[:start]) >= too_many_for_edits:
        start = 0
    if _count(runs[end:]) >= too_many_for_edits:
        end = len(runs)
    return runs[start:end]


class Hold(NamedTuple):
    """Says which generations of a backup have the files of a mass change."""

    bucket: str
    before_ms: int
    until_ms: int | None
    """When the bucket's own versions begin to expire, if ever."""
    is_unsure: bool
    """Whether they may have gone at another time."""


def hold_for(change: Burst, bucket: Bucket | None) -> Hold:
    """`bucket` is None if it has been deleted."""
    before_ms = change.period.since_ms
    if bucket is None or not change.has_versions:
        may_have_had_versions = bucket is None or bucket.versioning.value != Versioning.OFF
        return Hold(change.bucket, before_ms, before_ms, may_have_had_versions)
    ends_ms = []
    if period := shortest_period(bucket.lifecycle.value, change.folder):
        days, _ = period
        ends_ms.append(before_ms + days * DAY_MS)
    emptied_ms = bucket.documents.get(EMPTIED) or 0
    was_emptied = emptied_ms > before_ms
    if was_emptied:
        ends_ms.append(emptied_ms)
    has_new_rules = bucket.lifecycle.timestamp_us // 1000 > before_ms
    return Hold(change.bucket, before_ms, min(ends_ms, default=None), was_emptied or has_new_rules)


def may_have_lost_versions(change: Burst, bucket: Bucket, now_ms: int) -> bool:
    hold = hold_for(change, bucket)
    has_expired = hold.until_ms is not None and hold.until_ms <= now_ms
    return not change.has_versions or hold.is_unsure or has_expired
