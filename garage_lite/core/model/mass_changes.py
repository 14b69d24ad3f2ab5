"""Decides when deletions and replacements of files are a mass change. Pure.

A coordinator counts what each device does to each bucket in bursts, which all nodes share. Every
node derives the same mass changes from the bursts that nobody has answered.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from functools import reduce
from itertools import groupby, pairwise
from posixpath import commonprefix
from typing import Final, NamedTuple

from garage_lite.core.model.lifecycle import DAY_MS

FILES_MIN: Final = 20
FILES_ALWAYS: Final = 200
SHARE: Final = 5
"""Between those two numbers, a day's changes are unusual if they affect one file in this many."""
PAUSE_MS: Final = 300_000
"""A longer pause ends a burst."""
HOUR_MS: Final = 3_600_000
_EDITS_MAX: Final = 9
_REMEMBERED_MAX: Final = 10_000


def common_folder(*paths: str) -> str:
    return "".join(commonprefix(paths).rpartition("/")[:2])


class Burst(NamedTuple):
    bucket: str
    by: str
    """The id of an access key, or in the console a slash and that of an account."""
    first_ms: int
    last_ms: int
    id: str
    """Later bursts have greater ids."""
    folder: str
    deleted: int
    replaced: int
    distinct: int
    """The files that no other burst of the last day has counted."""
    has_versions: bool
    files: int = 0
    """The files that the bucket had."""
    bucket_name: str = ""
    by_name: str = ""

    @property
    def subject(self) -> tuple[str, str]:
        return self.bucket, self.by

    def joined(self, later: Burst) -> Burst:
        return self._replace(
            first_ms=min(self.first_ms, later.first_ms),
            last_ms=max(self.last_ms, later.last_ms),
            folder=common_folder(self.folder, later.folder),
            deleted=self.deleted + later.deleted,
            replaced=self.replaced + later.replaced,
            distinct=self.distinct + later.distinct,
            has_versions=self.has_versions and later.has_versions,
        )


class Recent(OrderedDict[int, int]):
    """When each of a bounded number of things last happened."""

    def add(self, what: Hashable, at_ms: int) -> None:
        self[hash(what)] = at_ms
        self.move_to_end(hash(what))
        if len(self) > _REMEMBERED_MAX:
            self.popitem(last=False)

    def within_day(self, what: Hashable, now_ms: int) -> int:
        """Return the time, or 0."""
        at_ms = self.get(hash(what), 0)
        return at_ms if abs(now_ms - at_ms) < DAY_MS else 0


def mass_changes(bursts: Iterable[Burst]) -> dict[Burst, list[str]]:
    """Return the total of each mass change, with the ids of its bursts. Only its `distinct`
    includes the edits around it."""
    found = {}
    for _, group in groupby(sorted(bursts), lambda each: each.subject):
        own = list(group)
        for runs in _unusual_periods(_without_short_pauses(own)):
            ids = [each.id for each in own if runs[0].first_ms <= each.first_ms <= runs[-1].last_ms]
            main = reduce(Burst.joined, _without_edits(runs))
            found[main._replace(id=min(ids), distinct=_count(runs))] = ids
    return found


def _without_short_pauses(bursts: Sequence[Burst]) -> list[Burst]:
    """Join the bursts that a restart has divided, or that several nodes have counted."""
    runs: list[Burst] = []
    for each in bursts:
        continues = runs and each.first_ms - runs[-1].last_ms <= PAUSE_MS
        runs.append(runs.pop().joined(each) if continues else each)
    return runs


def _count(runs: Sequence[Burst]) -> int:
    return sum(each.distinct for each in runs)


def _is_unusual(day: Sequence[Burst]) -> bool:
    files = max((each.files for each in day), default=0)
    return _count(day) >= min(max(FILES_MIN, files / SHARE), FILES_ALWAYS)


def _unusual_periods(runs: Sequence[Burst]) -> Iterator[list[Burst]]:
    """A period goes on for as long as the day before each of its runs was unusual."""
    period: list[Burst] = []
    has_begun = False
    for run in runs:
        day = [each for each in period if run.first_ms - each.last_ms < DAY_MS]
        if has_begun and not _is_unusual(day):
            yield period
            day, has_begun = [], False
        period = [*(period if has_begun else day), run]
        has_begun = has_begun or _is_unusual(period)
    if has_begun:
        yield period


def _without_edits(runs: list[Burst]) -> list[Burst]:
    """Leave out a few changes before and after the large runs, or else the frequent ones."""
    large = [each for each in runs if each.distinct > _EDITS_MAX]
    close = [(a, b) for a, b in pairwise(runs) if b.first_ms - a.last_ms <= HOUR_MS]
    main = large or [each for pair in close for each in pair] or runs
    start, end = runs.index(main[0]), runs.index(main[-1]) + 1
    few = min(FILES_MIN, _count(runs) / 4)
    return runs[
        start if _count(runs[:start]) < few else 0 : end if _count(runs[end:]) < few else None
    ]


def fitted(bursts: Iterable[Burst], size_max: int) -> list[Burst]:
    """Join the closest bursts, or else drop the smallest, until the rest have about that size.
    The last one of a subject may still grow, and is not joined."""
    kept = sorted(bursts)
    while len(str([*map(list, kept)]).encode()) > size_max:
        places = [at for at in range(len(kept) - 2) if kept[at].subject == kept[at + 2].subject]
        if places:
            at = min(places, key=lambda at: kept[at + 1].last_ms - kept[at].first_ms)
            kept[at : at + 2] = [kept[at].joined(kept[at + 1])]
        else:
            kept.remove(min(kept, key=lambda each: each.distinct))
    return kept
