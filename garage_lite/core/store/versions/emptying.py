"""Empties a bucket or its bin, or removes its old versions, in steps.

It removes versions permanently, because their owner has chosen an `Extent` and confirmed it. These
rules keep it from removing more:

- A file that a step finds written or deleted after the confirmation keeps its remaining versions.
- Unfinished uploads go first, then old versions, then current ones. In this order, an interruption
  never makes an overwritten or deleted version current again.
- Unless the whole bucket is emptied, the last content of a file that nobody has deleted stays
  (last_content.py).
- Locks are never bypassed. A delete marker stays while it hides a version that was not removed.
- Emptying only the bin removes a version only on the condition that its file is still deleted.
  The extent "history" removes an old version only if it is still an old one.

The last rule keeps a file that is restored meanwhile, with one limit. In a cluster, the check and
the removal are not one step (see `DeleteKey.only_if_old`). A restore that arrives within the round
trip of the removal can therefore report success and still be too late. Even then, the version that
is removed is one whose removal the owner has confirmed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from itertools import pairwise
from typing import Final, Literal, NamedTuple

from garage_lite.core.errors import CallerError, NoSuchUpload, PreconditionFailed
from garage_lite.core.ids import VersionId
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.confirmation import LATER, Confirmation
from garage_lite.core.model.objects import NULL_VERSION_ID
from garage_lite.core.store.buckets import Buckets
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker, VersionPage
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import ANY, WriteCondition
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.versions.last_content import (
    LAST_CONTENT,
    histories_of,
    read_last_contents,
)
from garage_lite.core.store.versions.scan import START, page_after
from garage_lite.core.tasks import map_bounded

STEP_VERSIONS: Final = 256
"""Versions read in one step. With Object Lock, each removal is a compare-and-set of its own."""
STEP_UPLOADS: Final = 32
EXAMPLES_MAX: Final = 10
"""Maximum kept versions that a report names."""
Extent = Literal["all", "bin", "history"]
"""What is removed: everything, the deleted files, or those and the old versions of other files."""


class Phase(StrEnum):
    UPLOADS = "uploads"
    OLD = "old"
    CURRENT = "current"


class EmptyingPosition(NamedTuple):
    phase: Phase = Phase.UPLOADS
    marker: VersionListMarker = START


class KeptVersion(NamedTuple):
    entry: VersionEntry
    reason: str


@dataclass(slots=True)
class EmptyingReport:
    versions: int = 0
    size: int = 0
    delete_markers: int = 0
    uploads: int = 0
    kept: int = 0
    """Versions that were chosen, but had to stay."""
    kept_size: int = 0
    examples: list[KeptVersion] = field(default_factory=list)

    def add_kept(self, entry: VersionEntry, refusal: CallerError) -> None:
        self.kept += 1
        self.kept_size += entry.size
        if len(self.examples) < EXAMPLES_MAX:
            self.examples.append(KeptVersion(entry, refusal.message))

    def add_removed(self, entry: VersionEntry) -> None:
        if entry.is_marker:
            self.delete_markers += 1
        else:
            self.versions += 1
            self.size += entry.size


class Verdict(Enum):
    """What happens to one version or delete marker."""

    REMOVE = auto()
    NOT_CHOSEN = auto()
    """It stays, because it is outside the extent."""
    CHANGED_LATER = auto()
    """It stays, because its file was written or deleted after the confirmation."""
    LAST_CONTENT = auto()
    """It stays, because its file is empty or missing after a save."""


class Removals(NamedTuple):
    """The decision about one page."""

    to_remove: list[VersionEntry]
    to_report: list[KeptVersion]
    """Versions with data that stay although the owner has chosen them."""


class PagePlanner:
    """Decides what to remove from one page of versions. It does no I/O."""

    def __init__(
        self,
        listed: Sequence[VersionEntry],
        extent: Extent,
        is_after_confirmation: Callable[[VersionEntry], bool],
        last_contents: Sequence[VersionEntry] = (),
    ) -> None:
        """`listed` has the page's entries, and the newest two entries of each of its keys."""
        self._extent = extent
        self._last_contents = {(entry.key, entry.timestamp) for entry in last_contents}
        self._is_after_confirmation = is_after_confirmation
        self._current = {entry.key: entry for entry in listed if entry.is_latest}
        self._in_bin = {
            entry.key: entry
            for above, entry in pairwise(listed)
            if above.is_marker and above is self._current.get(entry.key)
        }
        """For each deleted file, the entry directly below its current delete marker."""

    def verdict(self, entry: VersionEntry) -> Verdict:
        """Decide whether the owner's choice and confirmation cover an entry."""
        current = self._current.get(entry.key)
        if current is None:  # The key has been removed since the page was read.
            return Verdict.NOT_CHOSEN
        if self._extent == "bin" and not current.is_marker:
            return Verdict.NOT_CHOSEN
        if self._extent == "history" and entry.is_latest and not entry.is_marker:
            return Verdict.NOT_CHOSEN
        # Both are checked, because a rename can put a version below one that has not changed.
        if self._is_after_confirmation(current) or self._is_after_confirmation(entry):
            return Verdict.CHANGED_LATER
        if (entry.key, entry.timestamp) in self._last_contents:
            return Verdict.LAST_CONTENT
        return Verdict.REMOVE

    def plan_old(self, entries: Sequence[VersionEntry]) -> Removals:
        """Decide about the old versions and old delete markers among these entries.

        A file that was deleted after the confirmation is left to `plan_current` to report.
        """
        removals = self._plan([entry for entry in entries if not entry.is_latest])
        deleted_later = self._deleted_later()
        to_report = [kept for kept in removals.to_report if kept not in deleted_later]
        return Removals(removals.to_remove, to_report)

    def plan_current(self, entries: Sequence[VersionEntry]) -> Removals:
        """Decide about the current versions and current delete markers among these entries.

        A delete marker above another entry stays, since removing it could bring a file back. Files
        that were deleted after the confirmation are reported in this last phase, because it also
        meets those that were deleted during the previous one.
        """
        keys_with_old_entries = {entry.key for entry in entries if not entry.is_latest}
        candidates = []
        for entry in entries:
            hides_entry = entry.is_marker and entry.key in keys_with_old_entries
            if entry.is_latest and not hides_entry:
                candidates.append(entry)
        removals = self._plan(candidates)
        return Removals(removals.to_remove, removals.to_report + self._deleted_later())

    def _deleted_later(self) -> list[KeptVersion]:
        """Return the newest version of each file that was deleted after the confirmation."""
        kept_in_bin = self._plan(list(self._in_bin.values())).to_report
        return [kept for kept in kept_in_bin if kept.reason == LATER]

    def _plan(self, entries: Sequence[VersionEntry]) -> Removals:
        """Sort entries by their verdicts. A delete marker that stays is not reported."""
        removals = Removals(to_remove=[], to_report=[])
        for entry in entries:
            verdict = self.verdict(entry)
            if verdict is Verdict.REMOVE:
                removals.to_remove.append(entry)
            elif verdict is Verdict.CHANGED_LATER and not entry.is_marker:
                removals.to_report.append(KeptVersion(entry, LATER))
            elif verdict is Verdict.LAST_CONTENT:
                removals.to_report.append(KeptVersion(entry, LAST_CONTENT))
        return removals


def page_for_current_phase(page: VersionPage) -> VersionPage:
    """Return the part of a page whose current entries can be decided. It continues at the next key.

    A current delete marker at the end is left to the next page, which shows what it hides.
    """
    if page.next is None:
        return page
    entries = page.entries
    if entries[-1].is_marker and entries[-1].is_latest:
        entries = entries[:-1]
    return VersionPage(entries, next=VersionListMarker(entries[-1].key, None))


def removal_request(entry: VersionEntry, extent: Extent, bucket: Bucket) -> DeleteKey:
    """Return the request that removes an entry, but no later write that has taken over its id.

    A file may have been restored since it was listed. So emptying the bin requires that the key has
    no current file, and removing old versions requires that an old entry is still old. The latter
    also uses the bin's condition for the id "null", which new files get too unless versioning is
    enabled.
    """
    request = DeleteKey(
        entry.key,
        entry.version_id,
        listed_timestamp=entry.timestamp,
        only_if_old=extent == "history" and not entry.is_latest,
    )
    is_enabled = bucket.versioning.value == Versioning.ENABLED
    id_may_be_reused = entry.version_id == NULL_VERSION_ID and not is_enabled
    if extent == "bin" or (extent == "history" and id_may_be_reused):
        return request._replace(condition=WriteCondition(if_none_match=ANY))
    return request


class Emptying:
    """Runs steps, and adds up what they did in `report`."""

    def __init__(
        self,
        catalog: CatalogCache,
        buckets: Buckets,
        listing: Listing,
        objects: Objects,
        uploads: Uploads,
        bucket: Bucket,
        confirmed: Confirmation,
    ) -> None:
        self._catalog = catalog
        self._buckets = buckets
        self._listing = listing
        self._objects = objects
        self._uploads = uploads
        self._bucket = bucket
        self._confirmed = confirmed
        self.report = EmptyingReport()

    async def step(self, at: EmptyingPosition, extent: Extent = "all") -> EmptyingPosition | None:
        """Do one step. Return the next position, or None at the end of the bucket."""
        if at.phase is Phase.UPLOADS:
            if extent == "all" and await self._abort_uploads():
                return at
            is_versioned = self._bucket.versioning.value != Versioning.OFF
            return EmptyingPosition(Phase.OLD if is_versioned else Phase.CURRENT)

        page = await page_after(self._listing, self._bucket.id, at.marker, limit=STEP_VERSIONS)
        planner = await self._planner_for(page.entries, extent)
        if at.phase is Phase.OLD:
            await self._carry_out(planner.plan_old(page.entries), extent)
            if page.next is None:
                return EmptyingPosition(Phase.CURRENT)
        else:
            page = page_for_current_phase(page)
            await self._carry_out(planner.plan_current(page.entries), extent)
            if page.next is None:
                return None
        return EmptyingPosition(at.phase, page.next)

    async def _planner_for(self, entries: list[VersionEntry], extent: Extent) -> PagePlanner:
        """Return the planner of a page.

        If the page's first key began on an earlier one, its newest entries are read again. They
        show whether the file is deleted, whether it has changed since the confirmation, and whether
        its last content has been kept already.
        """
        if entries and not entries[0].is_latest:
            key = entries[0].key
            newest = await page_after(self._listing, self._bucket.id, START, prefix=key, limit=2)
            entries = newest.entries + entries
        clock = self._objects.storage.clock
        histories = [] if extent == "all" else histories_of(entries)
        kept = await read_last_contents(self._objects, self._bucket.id, histories)
        return PagePlanner(
            entries, extent, lambda entry: self._confirmed.is_recent(entry, clock), kept
        )

    async def _abort_uploads(self) -> bool:
        """Abort a page of uploads, and return whether another page is worth reading."""

        async def abort(key: bytes, upload_id: VersionId) -> bool:
            with suppress(NoSuchUpload):  # completed or aborted concurrently
                await self._uploads.abort(self._bucket.id, key, upload_id)
                return True
            return False

        uploads = await self._buckets.first_uploads(self._bucket.id, STEP_UPLOADS)
        outcomes = [was_aborted async for was_aborted in map_bounded(abort, uploads)]
        self.report.uploads += outcomes.count(True)
        return len(uploads) == STEP_UPLOADS and any(outcomes)

    async def _carry_out(self, removals: Removals, extent: Extent) -> None:
        """Remove the chosen entries under the bucket's present settings, and report the results."""
        for entry, reason in removals.to_report:
            self.report.add_kept(entry, CallerError(reason))
        if not removals.to_remove:
            return
        self._bucket = await self._catalog.confirmed_bucket(self._bucket.id)
        requests = [removal_request(entry, extent, self._bucket) for entry in removals.to_remove]
        results = await self._objects.delete_many(self._bucket, requests)
        for entry, result in zip(removals.to_remove, results, strict=True):
            if isinstance(result, PreconditionFailed):
                # The file was written or restored after the listing. That needs a report only if
                # the bucket was to end up empty, and only once: with the file's current entry.
                if extent == "all" and entry.is_latest:
                    self.report.add_kept(entry, CallerError(LATER))
            elif isinstance(result, CallerError):
                self.report.add_kept(entry, result)
            else:
                self.report.add_removed(entry)
