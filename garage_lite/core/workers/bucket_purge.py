"""Removes what an access key wrote to a versioned bucket after a given time, as a background job.

The job aborts the key's unfinished uploads, then removes its versions and delete markers, which
makes the earlier versions current again. It bypasses a retention in governance mode, and no other
lock. That works on a full disk. A preview does the same without writing. Last, the job undoes the
key's renames on a drive, which needs room. `core/store/purge_plan.py` makes the decisions.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import (
    CallerError,
    DiskFull,
    InvalidArgument,
    NoSuchUpload,
    NotFound,
    ObjectLocked,
)
from garage_lite.core.model.authors import writer_of
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.model.former_names import renamed_us
from garage_lite.core.model.lifecycle import NONCURRENT_SINCE
from garage_lite.core.model.object_lock.configuration import LockMode
from garage_lite.core.model.object_lock.retention import check_removal, lock_of
from garage_lite.core.model.objects import RENAMED_BY, ObjectVersion
from garage_lite.core.model.vault import vault_locks
from garage_lite.core.records import pack
from garage_lite.core.store.listing.pages import VersionEntry, VersionPage
from garage_lite.core.store.multipart.listing import UploadEntry, UploadListMarker
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.purge_plan import PurgeScope, check_purge_versioning, check_scope
from garage_lite.core.store.restore_checks import (
    CLOCK_WARNING,
    RestorePoint,
    RestoreWarning,
    may_be_later,
    warnings_for,
)
from garage_lite.core.store.versions.rename import rename
from garage_lite.core.store.versions.rename_plan import RenameRequest
from garage_lite.core.store.versions.scan import START, page_after
from garage_lite.core.tasks import map_bounded
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.bucket_jobs import BucketJob, JobServices, KeyTally

PAGE_VERSIONS: Final = 256
"""With Object Lock, each removal is a compare-and-set of its own."""
PAGE_UPLOADS: Final = 32
WRITERS_MAX: Final = 50
"""Maximum access keys that a report lists."""
_ATTEMPTS: Final = 30
"""A full disk may need a minute to release what the previous steps have removed."""
_FUTURE: Final = (
    "The version is dated in the future, so it may have been written before that time. To remove"
    " it, give an end of the period that is later than its date."
)
_UNKNOWN_KEY: Final = (
    "No access key has that id, and no version in the bucket was written with it. Give the whole"
    " id, not a name or the start of an id."
)
_RENAMED: Final = RestoreWarning(
    "rename",
    "In that period, files were renamed to the names of other files. A purge does not undo that. To"
    " make the earlier files current again, also restore the bucket to that time.",
)


class PurgeJob(BucketJob):
    """One purge or preview. `examined` counts versions and delete markers."""

    kind = "purge"
    log = logging.getLogger(__name__)
    busy_message = "A purge of this bucket is running."

    def __init__(
        self, services: JobServices, bucket: Bucket, scope: PurgeScope, *, preview: bool
    ) -> None:
        """Raises NotAllowedHere or InvalidArgument."""
        super().__init__(services, bucket.id, pack(scope), preview)
        check_purge_versioning(bucket)
        check_scope(scope, now_ms := self.report.started_ms)
        self.scope = scope
        self.warnings = warnings_for(bucket, RestorePoint(b"", scope.after_ms), now_ms)
        self.report.warnings = self.warnings
        self.versions, self.markers = self.tally("versions"), self.tally("deleteMarkers")
        self.uploads = self.tally("uploads")
        self._is_key_known = scope.writer is None or services.catalog.has_had_key(scope.writer)
        self._upload_marker: UploadListMarker | None = None
        self._marker = START
        self._page: VersionPage | None = None
        """Kept for a retry, so that the versions that a failed attempt removed are counted."""

    def progress(self) -> str:
        return f"{format_count(self.report.examined, 'version')} examined"

    def summary(self) -> str:
        return (
            f"{self.versions.count} versions, {self.markers.count} delete markers and"
            f" {self.uploads.count} uploads removed"
        )

    async def run(self) -> None:
        for step in (self._next_uploads, self._next_page, self._next_renames):
            while await self.step(step, _ATTEMPTS):
                pass
        if not (self._is_key_known or self.uploads.count):
            raise InvalidArgument(_UNKNOWN_KEY)

    async def _checked_bucket(self) -> Bucket:
        bucket = await self.services.catalog.confirmed_bucket(self.bucket)
        check_purge_versioning(bucket)
        return bucket

    async def _next_uploads(self) -> bool:
        """Handle one page, and return whether there is another. So does `_next_page`."""
        page = await self.services.uploads.list_uploads(
            self.bucket, after=self._upload_marker, limit=PAGE_UPLOADS
        )
        sizes = [size async for size in map_bounded(self._purge_upload, [*zip(page.entries)])]
        for entry, size in zip(page.entries, sizes, strict=True):
            if size is not None:
                self._count_writer(writer_of(entry.upload.attributes), entry.key, size)
                if self.scope.covers_writer(writer_of(entry.upload.attributes)):
                    self.uploads.add(entry.key, size)
        self._upload_marker = page.next
        return page.next is not None

    async def _purge_upload(self, entry: UploadEntry) -> int | None:
        """Return the upload's size if it was started or received a part in the period. Abort it if
        it also belongs to the access key."""
        uploads, where = self.services.uploads, (self.bucket, entry.key, entry.upload_id)
        size, is_recent = 0, self.scope.covers_time(entry.upload.started_ms)
        marker: int | None = 0
        with suppress(NoSuchUpload):  # completed or aborted concurrently
            while marker is not None:
                page = await uploads.list_parts(*where, marker)
                size += sum(part.size for _, part in page.parts)
                is_recent |= any(self.scope.covers_time(part.mtime_ms) for _, part in page.parts)
                marker = page.next_marker
            if is_recent:
                if (
                    self.scope.covers_writer(writer_of(entry.upload.attributes))
                    and not self.is_preview
                ):
                    await self._checked_bucket()
                    await uploads.abort(*where)
                return size
        return None

    async def _next_page(self) -> bool:
        page = self._page = self._page or await page_after(
            self.services.listing, self.bucket, self._marker, limit=PAGE_VERSIONS
        )
        bucket = await self._checked_bucket()
        recent = [entry for entry in page.entries if self.scope.covers_time(entry.mtime_ms)]
        chosen = [one for one in recent if self.scope.covers_writer(writer_of(one.attributes))]
        now_ms = self.services.clock.now_ms()
        doubtful = [one for one in chosen if self.scope.is_doubtful(one.mtime_ms, now_ms)]
        chosen = [one for one in chosen if not self.scope.is_doubtful(one.mtime_ms, now_ms)]
        for entry, refusal in zip(chosen, await self._remove(bucket, chosen), strict=True):
            if refusal is not None:
                self.report.add_failure(entry.key, refusal)
            else:
                (self.markers if entry.is_marker else self.versions).add(entry.key, entry.size)
        for entry in recent:
            self._count_writer(writer_of(entry.attributes), entry.key, entry.size)
        for entry in doubtful:
            self.report.add_failure(entry.key, _FUTURE)
        self._note_earlier_writes(page.entries, now_ms)
        self.report.examined += len(page.entries)
        self._marker, self._page = page.next or START, None
        return page.next is not None

    async def _next_renames(self) -> bool:
        def keeps(own: ObjectVersion, there: ObjectVersion) -> bool:
            """Return whether another file has taken the old name since."""
            since_us = own.attributes.entries.get(RENAMED_BY, Lww(0, None)).timestamp_us
            since_ms = renamed_us(own.attributes, since_us) // 1000
            renamed = Confirmation(created_ms=since_ms, created_clock=since_us)
            renamed.launched_us = self.confirmed.launched_us
            return there.has_data and renamed.is_before(there, self.services.clock)

        if self.is_preview:
            return False
        page = await page_after(self.services.listing, self.bucket, self._marker)
        for entry in page.entries:
            note = entry.attributes.entries.get(RENAMED_BY) if entry.is_latest else None
            at_us = renamed_us(entry.attributes, note.timestamp_us) if note else 0
            is_recent = self.scope.covers_time(at_us // 1000)
            if note and note.value and is_recent and self.scope.covers_writer(note.value[0]):
                bucket, old = await self._checked_bucket(), note.value[1]
                back = RenameRequest(bucket, entry.key, old.encode(), True, keeps, authorize=None)
                try:
                    await rename(self.services.objects.storage, back)
                except (CallerError, DiskFull):
                    self.report.add_failure(entry.key, f"It can't be renamed back to {old}.")
        self._marker = page.next or START
        return page.next is not None

    def _note_earlier_writes(self, entries: Sequence[VersionEntry], now_ms: int) -> None:
        for entry in entries:
            joined_ms = entry.attributes.get(NONCURRENT_SINCE)
            if joined_ms and self.scope.covers_time(joined_ms) and _RENAMED not in self.warnings:
                self.warnings.append(_RENAMED)
            if self.scope.covers_writer(writer_of(entry.attributes)):
                self._is_key_known = True
                is_doubtful = may_be_later(entry, self.scope.after_ms, now_ms)
                if is_doubtful and CLOCK_WARNING not in self.warnings:
                    self.warnings.append(CLOCK_WARNING)

    async def _remove(self, bucket: Bucket, entries: Sequence[VersionEntry]) -> list[str | None]:
        """Return for each version why it stays, or None."""
        if self.is_preview or not entries:
            each = [(bucket, entry) for entry in entries]
            return [refusal async for refusal in map_bounded(self._refusal, each)]
        wanted = [DeleteKey(entry.key, entry.version_id, bypass=True) for entry in entries]
        results = await self.services.objects.delete_many(bucket, wanted)
        return [result.message if isinstance(result, CallerError) else None for result in results]

    async def _refusal(self, bucket: Bucket, entry: VersionEntry) -> str | None:
        objects, lock = self.services.objects, lock_of(entry.attributes)
        modes = {each.mode for each in vault_locks(bucket)}
        if LockMode.COMPLIANCE in modes and not entry.is_marker:
            with suppress(NotFound):  # removed concurrently
                version = await objects.head(bucket.id, entry.key, entry.version_id)
                lock = await objects.effective_lock(
                    bucket, entry.key, version, is_current=entry.is_latest
                )
        try:
            check_removal(lock, self.report.started_ms, bypass=True)
        except ObjectLocked as error:
            return error.message
        return None

    def _count_writer(self, writer: str | None, key: bytes, size: int) -> None:
        writers, writer = self.report.writers, writer or ""
        if writer in writers or len(writers) < WRITERS_MAX:
            writers.setdefault(writer, KeyTally()).add(key, size)
