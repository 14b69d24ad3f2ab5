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
from garage_lite.core.lsm.manifest import Range, SSTableEntry

FAN_IN: Final = 4
FAN_IN_MAX: Final = 8
"""Maximum number of runs merged at once when flushes have outpaced compaction."""
SSTABLE_ROWS_MAX: Final = 1_000_000
"""Writing an SSTable holds 4 bytes per row in memory for its Bloom filter."""
SSTABLE_BYTES_MAX: Final = 256 * MIB
_SSTABLE_BYTES_MIN: Final = 8 * MIB
_SSTABLES_PER_STORE: Final = 16

SortedRun = tuple[SSTableEntry, ...]


def runs_of(sstables: Sequence[SSTableEntry]) -> list[SortedRun]:
    """Group SSTables, given newest first, by sorted run."""
    return [tuple(group) for _, group in groupby(sstables, key=lambda s: s.run)]


def choose(
    sstables: Sequence[SSTableEntry], damaged: Collection[int], fan_in: int = FAN_IN
) -> list[SortedRun]:
    """Return the runs to compact next, newest first, or an empty list if there is nothing to do.

    Runs that have an SSTable number in `damaged` are skipped, because their full contents are
    unknown.
    """

    def kind(run: SortedRun) -> tuple[int, bool]:
        return run[0].tier, any(sstable.number in damaged for sstable in run)

    for (_, is_damaged), group in groupby(runs_of(sstables), key=kind):
        neighbours = list(group)
        if len(neighbours) >= fan_in and not is_damaged:
            return neighbours[-FAN_IN_MAX:]
    return []


def output_bytes_max(sstables: Sequence[SSTableEntry]) -> int:
    """Return the size at which a merge starts another SSTable, up to SSTABLE_BYTES_MAX.

    Rewriting an SSTable without its dead rows needs free space for that one file. Files are
    therefore kept small relative to the store, but not so small that there are many.
    """
    return max(_SSTABLE_BYTES_MIN, sum([s.size for s in sstables]) // _SSTABLES_PER_STORE)


def after_rewrite(
    sstables: Sequence[SSTableEntry], old: SSTableEntry, made: SSTableEntry | None
) -> tuple[SSTableEntry, ...]:
    """Return the list of SSTables with `made` in the place of `old`, or without `old` if no rows
    remained. `old` is the entry as it was when the rewrite began."""
    new = [] if made is None else [replace(made, drops=drops_since([old], sstables))]
    place = [s.number for s in sstables].index(old.number)
    return (*sstables[:place], *new, *sstables[place + 1 :])


def after_merge_step(
    sstables: Sequence[SSTableEntry],
    inputs: Collection[int],
    made: SSTableEntry | None,
    run: int,
    low: bytes | None,
) -> tuple[SSTableEntry, ...]:
    """Return the list of SSTables after the output `made`, which covers all keys below `low`, is
    finished.

    `made` is None if no rows remained. `inputs` holds the numbers of the SSTables being merged into
    `run`. Inputs entirely below `low` are removed, and the others hide their rows below it. If
    `low` is None, all inputs are removed.
    """
    place = max([i + 1 for i, s in enumerate(sstables) if s.number in inputs], default=0)
    if not place:  # The previous step removed all inputs and left no rows for this one.
        return tuple(sstables)
    kept: list[SSTableEntry] = []
    for sstable in sstables[:place]:
        if sstable.number not in inputs:
            kept.append(sstable)
        elif low is not None and sstable.last >= low:
            kept.append(replace(sstable, low=max(low, sstable.low)))
    while place < len(sstables) and sstables[place].run == run:
        kept.append(sstables[place])
        place += 1
    return (*kept, *([made] if made else []), *sstables[place:])


def drops_since(
    planned: Sequence[SSTableEntry], sstables: Sequence[SSTableEntry]
) -> tuple[Range, ...]:
    """Return the range drops recorded since the SSTables were `planned` for compaction.

    The compaction's output still contains those rows and must hide them too.
    """
    before = {s.number: len(s.drops) for s in planned}
    new_drops = [d for s in sstables if s.number in before for d in s.drops[before[s.number] :]]
    return tuple(dict.fromkeys(new_drops))


def with_drop(sstables: Sequence[SSTableEntry], dropped: Range) -> tuple[SSTableEntry, ...]:
    """Return the list of SSTables after a range drop. The rows are hidden immediately and deleted
    by a later compaction."""
    start, end = dropped
    return tuple(
        replace(s, drops=(*s.drops, dropped)) if s.first < end and s.last >= start else s
        for s in sstables
    )
