"""Empties a bucket in steps: first its unfinished uploads, then old versions, then current ones.

In this order, an interruption never makes an overwritten or deleted version current again. Locks
are never bypassed. A delete marker stays while it hides a version that could not be removed.
Emptying only the bin takes the same steps, but removes a version only while its file is deleted.
A file that was written or deleted after the confirmation keeps all its versions.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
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
from garage_lite.core.store.versions.scan import START, page_after
from garage_lite.core.tasks import map_bounded

STEP_VERSIONS: Final = 256
"""Versions read in one step. With Object Lock, each removal is a compare-and-set of its own."""
STEP_UPLOADS: Final = 32
EXAMPLES_MAX: Final = 10
"""Maximum kept versions that a report names."""
Extent = Literal["all", "bin", "history"]
"""The history is the bin and the old versions of the other files."""


class Phase(StrEnum):
    UPLOADS = "uploads"
    OLD = "old"
    CURRENT = "current"


class EmptyingPosition(NamedTuple):
    phase: Phase = Phase.UPLOADS
    marker: VersionListMarker = START


@dataclass(slots=True)
class EmptyingReport:
    versions: int = 0
    size: int = 0
    delete_markers: int = 0
    uploads: int = 0
    kept: int = 0
    """Versions whose removal was refused."""
    kept_size: int = 0
    examples: list[tuple[VersionEntry, str]] = field(default_factory=list)
    """Some of the kept versions, each with the reason."""

    def add(self, entry: VersionEntry, refusal: CallerError | None) -> None:
        if refusal is not None:
            self.kept += 1
            self.kept_size += entry.size
            if len(self.examples) < EXAMPLES_MAX:
                self.examples.append((entry, refusal.message))
        elif entry.is_marker:
            self.delete_markers += 1
        else:
            self.versions += 1
            self.size += entry.size


def plan_current(page: VersionPage) -> tuple[list[VersionEntry], VersionListMarker | None]:
    """Return the current versions of a page that are to be removed, and the start of the next page.

    A delete marker at the end of the page is left to the next one, which shows what it hides.
    """
    entries, following = page.entries, None
    if page.next is not None:
        if entries[-1].is_marker and entries[-1].is_latest:
            entries = entries[:-1]
        following = VersionListMarker(entries[-1].key, None)
    has_older = {entry.key for entry in entries if not entry.is_latest}
    current = (entry for entry in entries if entry.is_latest)
    return [one for one in current if not (one.is_marker and one.key in has_older)], following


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
        self._listing, self._objects, self._uploads = listing, objects, uploads
        self._catalog, self._buckets, self._bucket = catalog, buckets, bucket
        self._confirmed, self.report = confirmed, EmptyingReport()

    async def step(self, at: EmptyingPosition, extent: Extent = "all") -> EmptyingPosition | None:
        """Do one step. Return the next position, or None at the end of the bucket."""
        if at.phase is Phase.UPLOADS:
            if extent == "all" and await self._abort_uploads():
                return at
            is_versioned = self._bucket.versioning.value != Versioning.OFF
            return EmptyingPosition(Phase.OLD if is_versioned else Phase.CURRENT)
        page = await page_after(self._listing, self._bucket.id, at.marker, limit=STEP_VERSIONS)
        if at.phase is Phase.OLD:
            old = [entry for entry in page.entries if not entry.is_latest]
            await self._remove(await self._covered(old, page, extent, at.phase), extent)
            return at._replace(marker=page.next) if page.next else EmptyingPosition(Phase.CURRENT)
        current, following = plan_current(page)
        current = [one for one in current if one.is_marker or extent == "all"]
        await self._remove(await self._covered(current, page, extent, at.phase), extent)
        return None if following is None else at._replace(marker=following)

    async def _covered(
        self, entries: Sequence[VersionEntry], page: VersionPage, extent: Extent, phase: Phase
    ) -> list[VersionEntry]:
        """Return the entries that the confirmation covers, and report those that it does not.

        The last phase reports the deleted files themselves, because it meets more of them.
        """
        known, clock, found = page.entries, self._objects.storage.clock, []
        if known and not known[0].is_latest:  # Its key began on an earlier page.
            top = await page_after(self._listing, self._bucket.id, START, known[0].key, 2)
            known = top.entries + known
        heads = {each.key: each for each in known if each.is_latest}
        files = {b.key: b for a, b in pairwise(known) if a.is_marker and a is heads.get(b.key)}
        for entry in [*entries, *(files.values() if phase is Phase.CURRENT else ())]:
            head, is_file = heads.get(entry.key), files.get(entry.key) == entry
            if head is None or (extent == "bin" and not head.is_marker):
                continue
            if not any(self._confirmed.is_recent(each, clock) for each in (head, entry)):
                found += [entry] if phase is Phase.OLD or not is_file else []
            elif not (entry.is_marker or (is_file and phase is Phase.OLD)):
                self.report.add(entry, CallerError(LATER))
        return found

    async def _abort_uploads(self) -> bool:
        """Abort a page of uploads, and return whether another page is worth reading."""

        async def abort(key: bytes, upload_id: VersionId) -> bool:
            with suppress(NoSuchUpload):  # completed or aborted concurrently
                await self._uploads.abort(self._bucket.id, key, upload_id)
                return True
            return False

        found = await self._buckets.first_uploads(self._bucket.id, STEP_UPLOADS)
        aborted = sum([done async for done in map_bounded(abort, found)])
        self.report.uploads += aborted
        return len(found) == STEP_UPLOADS and aborted > 0

    def _deletion(self, entry: VersionEntry, extent: Extent) -> DeleteKey:
        """Unless versioning is enabled, a new file may have taken over the id "null" by now."""
        is_enabled = self._bucket.versioning.value == Versioning.ENABLED
        is_old = extent == "history" and (is_enabled or entry.version_id != NULL_VERSION_ID)
        condition = None if is_old or extent == "all" else WriteCondition(if_none_match=ANY)
        return DeleteKey(entry.key, entry.version_id, condition)

    async def _remove(self, entries: Sequence[VersionEntry], extent: Extent) -> None:
        if not entries:
            return
        self._bucket = await self._catalog.confirmed_bucket(self._bucket.id)
        wanted = [self._deletion(entry, extent) for entry in entries]
        results = await self._objects.delete_many(self._bucket, wanted)
        for entry, result in zip(entries, results, strict=True):
            if not isinstance(result, PreconditionFailed):  # Its file is not in the bin.
                self.report.add(entry, result if isinstance(result, CallerError) else None)
