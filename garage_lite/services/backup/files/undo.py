"""Chooses the versions of a backup that one author has deleted or overwritten.

Each generation has the old versions of the days before it, so damage that went on for months needs
several. The versions that the bucket still has are left to the Undo from its own versions.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence

from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.former_names import (
    digest_of,
    former_paths,
)
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.store.restore_checks import history_start_ms, warnings_for
from garage_lite.core.store.restore_plan import (
    KeyPlan,
    PlanReader,
)
from garage_lite.core.store.timeline import identity_of, origin_of
from garage_lite.core.store.undo_plan import Reach, Undo, UndoPlan, add_days
from garage_lite.services.backup.files.chosen import (
    ChosenSource,
    OwnBucket,
    ReadGeneration,
    generations_with,
    open_chosen,
    reaches,
)
from garage_lite.services.backup.generations import choose
from garage_lite.services.backup.repository.root import Generation, Root


def generations_since(root: Root, since_ms: int, bucket: Bucket) -> list[Generation]:
    """Return few generations whose histories together cover the time since then. The first one
    after that time also shows the days before it. Raises BackupFailed."""
    by_time = generations_with(root, bucket.id.hex())
    later = sorted(made_ms for made_ms in by_time if made_ms > since_ms)
    needed = later[:1]
    for made_ms, next_ms in zip(later[1:], [*later[2:], None], strict=False):
        next_covers_it = (
            next_ms is not None
            and by_time[next_ms].is_complete
            and history_start_ms(bucket, next_ms) < needed[-1]
        )
        if not next_covers_it:
            needed.append(made_ms)
    return [by_time[each] for each in needed] or [choose(root, partial=True)]


async def _read(
    source: ChosenSource,
    pages: AsyncIterator[Sequence[VersionEntry]],
    undo: Undo,
    made_ms: int | None,
) -> None:
    """Read a generation, or with None the bucket itself."""
    reader = PlanReader(undo.planner)
    newer_ms = float("inf") if made_ms is None else made_ms

    def consider(page: Sequence[VersionEntry], is_last: bool) -> None:
        for entry in page:
            if not entry.is_marker:
                source.drop(identity_of(entry), newer_ms)
            if origin := origin_of(entry):  # It has come back before.
                source.drop(origin.identity, newer_ms)
        for plan in reader.feed(page, is_last=is_last):
            if made_ms is None:
                _count_gone(source, plan)
            else:
                _choose(source, plan, made_ms)

    async for page in pages:
        await source.scratch.run(consider, page, False)
    await source.scratch.run(consider, (), True)


def _choose(source: ChosenSource, plan: KeyPlan, made_ms: int) -> None:
    assert isinstance(plan, UndoPlan)
    add_days(source.days, plan.days)
    for wanted in plan.wanted:
        # The newest loss gets the path, and what is suspect only matters if nothing else has.
        source.choose(made_ms, wanted, rank=0 if wanted.is_suspect else -(wanted.lost_ms or 0))
    if plan.excess:
        source.note_incomplete_history()


def _count_gone(source: ChosenSource, plan: KeyPlan) -> None:
    for reason, version in plan.missed:
        paths = former_paths(version.attributes, version.key)
        digests = [digest_of(version.key), *(each.digest for each in paths)]
        if not any(map(source.path_with, digests)):
            source.missed[reason.value].add(version.key, version.size)


@contextlib.asynccontextmanager
async def undo_source(
    read: ReadGeneration, generations: Sequence[Generation], undo: Undo, own: OwnBucket
) -> AsyncIterator[ChosenSource]:
    """Join the results of `generations_since`. `undo` has the reach of the bucket's own versions.

    Raises ExportFailed if no generation has the bucket.
    """
    point, own_start_ms = undo.point, undo.reach.history_start_ms
    async with open_chosen(read, generations, lambda _: b"") as source:
        previous_ms = 0
        for made_ms, generation in source.sources.items():
            settings = generation.bucket.settings
            start_ms = made_ms if settings is None else history_start_ms(settings, made_ms)
            reach = Reach(
                start_ms, counted_ms=range(previous_ms, min(made_ms, own_start_ms)), is_backup=True
            )
            await _read(source, source.pages(made_ms, own), Undo(point, undo.facts, reach), made_ms)
            uncovered = point._replace(to_ms=max(previous_ms, point.to_ms))
            if not reaches(settings, uncovered, made_ms):
                source.note_incomplete_history()
            previous_ms = made_ms
        await _read(source, own.pages(), undo, None)
        uncovered = point._replace(to_ms=max(previous_ms, point.to_ms))
        if warnings_for(own.bucket, uncovered, undo.facts.now_ms):
            source.note_incomplete_history()
        yield source
