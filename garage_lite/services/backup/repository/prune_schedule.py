"""Decides when a backup is due for pruning. Pure.

Pruning reads all metadata and the whole index, so a large backup is not pruned at every run. Each
run instead adds to an estimate of the bytes that have become unused, which errs on the high side.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from blake3 import blake3

from garage_lite.services.backup.repository.root import Generation, Root

ALWAYS_BLOBS_MAX: Final = 10_000
"""A backup with at most this many blobs and objects is pruned at every run."""
UNUSED_PERCENT_MAX: Final = 5
RUNS_MAX: Final = 64
"""Each run that stores something adds small files, which pruning merges."""
DELAY_MS_MAX: Final = 30 * 86_400_000


class Stored(NamedTuple):
    """What the packs of a backup hold now."""

    size: int
    blobs: int
    damage: str
    """Names the set of damaged files, and is empty if there is none."""


class Estimate(NamedTuple):
    """What has happened to a backup since it was last pruned."""

    pruned_ms: int | None
    """None if that is not known, or if pruning has yet to finish."""
    retention: list[int]
    damage: str
    """The damage that pruning could not remove."""
    size: int
    """The size of the packs after the last run."""
    generations: list[tuple[str, int, int, int]]
    """Newest first: an id, the bytes of blocks and of metadata, and at most how many bytes the
    generation has that the next newer one lacks."""
    unused_bytes: int = 0
    runs: int = 0

    @classmethod
    def load(cls, value: Any) -> Estimate | None:
        return cls(*value) if isinstance(value, list) and len(value) == len(cls._fields) else None


def _id_of(generation: Generation) -> str:
    """Generations with the same content have the same id."""
    return blake3("".join(generation.manifest).encode()).hexdigest()[:16]


def after_run(old: Estimate | None, root: Root, stored: Stored, written_bytes: int) -> Estimate:
    """Return the estimate after a run that has written so many bytes and committed `root`."""
    new = [(_id_of(g), g.block_bytes, g.metadata_bytes, 0) for g in root.generations]
    if old is not None and old.generations and new:
        growth = max(stored.size - old.size, written_bytes)
        name, blocks, metadata, _ = old.generations[0]
        lost = max(blocks + growth - new[0][1], 0) + max(metadata - new[0][2], 0)
        before = [(name, blocks, metadata, lost * (name != new[0][0])), *old.generations[1:]]
        if (found := _without_dropped(before, [each[0] for each in new[1:]])) is not None:
            kept, freed = found
            return old._replace(
                size=stored.size,
                generations=[new[0], *kept],
                # The rest of the growth is from interrupted runs, and may not have been used.
                unused_bytes=old.unused_bytes + freed + growth - written_bytes,
                runs=old.runs + (growth > 0),
            )
    for at in range(1, len(new)):
        name, blocks, metadata, _ = new[at]
        new[at] = name, blocks, metadata, (blocks + metadata) * (name != new[at - 1][0])
    return Estimate(None, [], "", stored.size, new)


def _without_dropped(
    generations: Sequence[tuple[str, int, int, int]], ids: Sequence[str]
) -> tuple[list[tuple[str, int, int, int]], int] | None:
    """Return those with these ids and what the others have freed, or None if an id is unknown."""
    kept: list[tuple[str, int, int, int]] = []
    freed = skipped = 0
    for name, blocks, metadata, own in generations:
        if len(kept) < len(ids) and name == ids[len(kept)]:
            kept.append((name, blocks, metadata, min(own + skipped, blocks + metadata)))
            skipped = 0
        else:
            freed, skipped = freed + own, skipped + own
    return (kept, freed) if len(kept) == len(ids) else None


def is_due(estimate: Estimate, root: Root, stored: Stored, now_ms: int) -> bool:
    count = max([stored.blobs, *(each.summary.objects for each in root.generations)])
    if estimate.pruned_ms is None or count <= ALWAYS_BLOBS_MAX:
        return True
    if estimate.retention != list(root.retention) or stored.damage not in ("", estimate.damage):
        return True
    if 100 * estimate.unused_bytes > UNUSED_PERCENT_MAX * stored.size or estimate.runs >= RUNS_MAX:
        return True
    has_changed = estimate.runs > 0 or estimate.unused_bytes > 0
    return has_changed and not 0 <= now_ms - estimate.pruned_ms < DELAY_MS_MAX


def after_pruning(estimate: Estimate, root: Root, stored: Stored, now_ms: int) -> Estimate:
    return Estimate(now_ms, list(root.retention), stored.damage, stored.size, estimate.generations)
