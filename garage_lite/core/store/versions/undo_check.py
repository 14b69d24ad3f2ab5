"""Tells an alert whether an Undo would still find something to bring back."""

from __future__ import annotations

from typing import NamedTuple

from garage_lite.core.errors import CallerError
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.restore_plan import KeyPlan, PlanReader
from garage_lite.core.store.undo_plan import Reach, Undo, UndoFacts, UndoPlan
from garage_lite.core.store.versions.placing import Placer
from garage_lite.core.store.versions.scan import START, page_after
lazy from garage_lite.core.store.mass_changes import MassChanges
lazy from garage_lite.core.store.restore_checks import RestorePoint, history_start_ms


class UndoCheck(NamedTuple):
    has_missing: bool
    """Whether a file that the author deleted or replaced is not back."""
    has_earlier: bool
    """Whether the owner has not decided about earlier changes. It is unknown with `has_missing`."""


def undo_facts(changes: MassChanges, bucket: Bucket, by: str, now_ms: int) -> UndoFacts:
    """Return what the node has recorded about a bucket's alerts and the answers to them."""
    name = bucket.id.hex()
    return UndoFacts(
        now_ms, changes.alerted(name), changes.undone(name), changes.accepted_until(name, by)
    )


async def check_undo(
    listing: Listing,
    objects: Objects,
    bucket: Bucket,
    *,
    by: str,
    since_ms: int,
    folder: bytes,
    changes: MassChanges,
    now_ms: int,
) -> UndoCheck:
    """Plan an Undo of the changes that author `by` has made, and return what is left to do.

    The search ends at the first missing file. That is most likely in `folder`, which is read
    before the whole bucket. A version that has expired or was removed may go unnoticed.
    """
    point = RestorePoint(folder, since_ms, keeps_new=True, originals=True, author=by)
    reach = Reach(history_start_ms(bucket, now_ms))
    undo = Undo(point, undo_facts(changes, bucket, by, now_ms), reach)
    has_earlier = False
    prefixes = [folder, b""] if folder else [b""]
    for prefix in prefixes:
        reader = PlanReader(undo.planner)
        marker: VersionListMarker | None = START
        while marker is not None:
            page = await page_after(listing, bucket.id, marker, prefix)
            marker = page.next
            for plan in reader.feed(page.entries, is_last=marker is None):
                assert isinstance(plan, UndoPlan)
                if await _has_missing(objects, bucket, undo, plan):
                    return UndoCheck(has_missing=True, has_earlier=False)
                if any(day.undecided for day in plan.days.values()):
                    has_earlier = True
    return UndoCheck(has_missing=False, has_earlier=has_earlier)


async def _has_missing(objects: Objects, bucket: Bucket, undo: Undo, plan: KeyPlan) -> bool:
    """Return whether a key has a file that Undo would still write, or that it can't bring back."""
    for wanted in plan.wanted:
        if wanted.path.endswith(b"/"):
            continue  # A folder comes back with its files.
        try:
            source = await objects.head(bucket.id, wanted.version.key, wanted.version.version_id)
            place = await Placer(objects, undo).find(bucket, wanted, source)
        except CallerError:  # It has just expired, or no name is free for it.
            return True
        if place.needs_write:
            return True
    return bool(plan.missed or plan.excess)
