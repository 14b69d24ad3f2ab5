"""Chooses the sorted runs to compact and updates the list of SSTables as compaction proceeds.

Compaction is size-tiered. A flush creates a run in tier 0. When a tier has FAN_IN runs, they are
merged into one run of the next tier, so each row is rewritten about log4(store / memtable) times.
The runs of a tier are adjacent in age and older tiers follow them, so a compaction never skips a
run between its inputs.

A run that exceeds the SSTable size limit consists of several SSTables with disjoint ranges.
Compaction replaces its inputs range by range as each output is finished (`low` in the manifest). It
therefore needs free space for one more SSTable, not for a second copy of the store.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Final

from garage_lite.core.limits import MIB
from garage_lite.core.lsm.manifest import Range, SegmentEntry

FAN_IN: Final = 4
FAN_IN_MAX: Final = 8
"""Maximum number of runs merged at once when flushes have outpaced compaction."""
SEGMENT_ROWS_MAX: Final = 1_000_000
"""Writing an SSTable holds 4 bytes per row in memory for its Bloom filter."""
SEGMENT_BYTES_MAX: Final = 256 * MIB

Run = tuple[SegmentEntry, ...]


def runs_of(segments: Sequence[SegmentEntry]) -> list[Run]:
    """Group SSTables, given newest first, by sorted run."""
    return [tuple(group) for _, group in groupby(segments, key=lambda s: s.run)]


def choose(
    segments: Sequence[SegmentEntry], damaged: Collection[int], fan_in: int = FAN_IN
) -> list[Run]:
    """Return the runs to compact next, newest first, or an empty list if there is nothing to do.

    Runs that have an SSTable number in `damaged` are skipped, because their full contents are
    unknown.
    """

    def kind(run: Run) -> tuple[int, bool]:
        return run[0].tier, any(segment.number in damaged for segment in run)

    for (_, is_damaged), group in groupby(runs_of(segments), key=kind):
        neighbours = list(group)
        if len(neighbours) >= fan_in and not is_damaged:
            return neighbours[-FAN_IN_MAX:]
    return []


def after_merge_step(
    segments: Sequence[SegmentEntry],
    inputs: Collection[int],
    made: SegmentEntry | None,
    run: int,
    low: bytes | None,
) -> tuple[SegmentEntry, ...]:
    """Return the list of SSTables after the output `made`, which covers all keys below `low`, is
    finished.

    `made` is None if no rows remained. `inputs` holds the numbers of the SSTables being merged into
    `run`. Inputs entirely below `low` are removed, and the others hide their rows below it. If
    `low` is None, all inputs are removed.
    """
    place = max([i + 1 for i, s in enumerate(segments) if s.number in inputs], default=0)
    if not place:  # The previous step removed all inputs and left no rows for this one.
        return tuple(segments)
    kept: list[SegmentEntry] = []
    for segment in segments[:place]:
        if segment.number not in inputs:
            kept.append(segment)
        elif low is not None and segment.last >= low:
            kept.append(replace(segment, low=max(low, segment.low)))
    while place < len(segments) and segments[place].run == run:
        kept.append(segments[place])
        place += 1
    return (*kept, *([made] if made else []), *segments[place:])


def drops_since(
    planned: Sequence[SegmentEntry], segments: Sequence[SegmentEntry]
) -> tuple[Range, ...]:
    """Return the range drops recorded since the SSTables were `planned` for compaction.

    The compaction's output still contains those rows and must hide them too.
    """
    before = {s.number: len(s.drops) for s in planned}
    learnt = [d for s in segments if s.number in before for d in s.drops[before[s.number] :]]
    return tuple(dict.fromkeys(learnt))


def with_drop(segments: Sequence[SegmentEntry], dropped: Range) -> tuple[SegmentEntry, ...]:
    """Return the list of SSTables after a range drop. The rows are hidden immediately and deleted
    by a later compaction."""
    start, end = dropped
    return tuple(
        replace(s, drops=(*s.drops, dropped)) if s.first < end and s.last >= start else s
        for s in segments
    )
