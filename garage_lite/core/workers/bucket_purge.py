"""Removes what an access key wrote to a versioned bucket after a given time, as a background job.

The administrator chooses the period, and one access key or all. The job aborts the key's unfinished
uploads, then permanently removes its versions and delete markers of that period. It requires that
versioning is enabled, so what those writes replaced becomes current again. It bypasses a retention
in governance mode, and no other lock. That works on a full disk. A preview writes nothing.

Last, the job undoes the key's renames on a drive, which needs room. A file that has taken the old
name since is not replaced. `core/store/purge_plan.py` makes the decisions.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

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
from garage_lite.core.model.former_names import drive_rename
from garage_lite.core.model.lifecycle import NONCURRENT_SINCE
from garage_lite.core.model.object_lock.configuration import LockMode
from garage_lite.core.model.object_lock.retention import check_removal, lock_of
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.vault import vault_locks
from garage_lite.core.records import pack
from garage_lite.core.store.listing.pages import VersionEntry, VersionPage
from garage_lite.core.store.multipart.listing import UploadEntry, UploadListMarker
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.purge_plan import (
    PagePlan,
    PurgeScope,
    check_purge_versioning,
    check_scope,
    plan_page,
    rename_to_undo,
)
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
from garage_lite.core.text.message import said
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
        now_ms = self.report.started_ms
        check_scope(scope, now_ms)
        self.scope = scope
        self.warnings = warnings_for(bucket, RestorePoint(b"", scope.after_ms), now_ms)
        self.report.warnings = self.warnings
        self.versions = self.tally("versions")
        self.markers = self.tally("deleteMarkers")
        self.uploads = self.tally("uploads")
        self._is_key_known = scope.writer is None or services.catalog.has_had_key(scope.writer)
        self._upload_marker: UploadListMarker | None = None
        self._marker = START
        self._page: VersionPage | None = None
        """Kept for a retry, so that the versions that a failed attempt removed are counted."""

    def progress(self) -> str:
        return said(t"{format_count(self.report.examined, 'version')} examined")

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
        """Return the bucket's present settings. Raises NotAllowedHere unless versioning is on."""
        bucket = await self.services.catalog.confirmed_bucket(self.bucket)
        check_purge_versioning(bucket)
        return bucket

    async def _next_uploads(self) -> bool:
        """Purge one page of unfinished uploads, and return whether there is another."""
        page = await self.services.uploads.list_uploads(
            self.bucket, after=self._upload_marker, limit=PAGE_UPLOADS
        )
        arguments = [(entry,) for entry in page.entries]
        sizes = [size async for size in map_bounded(self._purge_upload, arguments)]
        for entry, size in zip(page.entries, sizes, strict=True):
            if size is None:
                continue
            writer = writer_of(entry.upload.attributes)
            self._count_writer(writer, entry.key, size)
            if self.scope.covers_writer(writer):
                self.uploads.add(entry.key, size)
        self._upload_marker = page.next
        return page.next is not None

    async def _purge_upload(self, entry: UploadEntry) -> int | None:
        """Abort an upload if it belongs to the access key and was active in the period.

        Return its size if it was active in the period, whoever it belongs to, and otherwise None.
        """
        try:
            size = await self._size_if_active(entry)
            if size is None:
                return None
            belongs_to_key = self.scope.covers_writer(writer_of(entry.upload.attributes))
            if belongs_to_key and not self.is_preview:
                await self._checked_bucket()
                await self.services.uploads.abort(self.bucket, entry.key, entry.upload_id)
        except NoSuchUpload:  # It was completed or aborted concurrently.
            return None
        return size

    async def _size_if_active(self, entry: UploadEntry) -> int | None:
        """Return an upload's size if it was started or received a part in the period."""
        uploads = self.services.uploads
        was_active = self.scope.covers_time(entry.upload.started_ms)
        size = 0
        marker: int | None = 0
        while marker is not None:
            page = await uploads.list_parts(self.bucket, entry.key, entry.upload_id, marker)
            for _, part in page.parts:
                size += part.size
                if self.scope.covers_time(part.mtime_ms):
                    was_active = True
            marker = page.next_marker
        return size if was_active else None

    async def _next_page(self) -> bool:
        """Purge one page of versions and delete markers, and return whether there is another."""
        if self._page is None:
            self._page = await page_after(
                self.services.listing, self.bucket, self._marker, limit=PAGE_VERSIONS
            )
        page = self._page
        bucket = await self._checked_bucket()
        now_ms = self.services.clock.now_ms()
        plan = plan_page(self.scope, page.entries, now_ms)
        refusals = await self._remove(bucket, plan.to_remove)

        self._report_page(plan, refusals)
        self._warn_of_missed_writes(page.entries, now_ms)
        if any(self.scope.covers_writer(writer_of(entry.attributes)) for entry in page.entries):
            self._is_key_known = True
        self.report.examined += len(page.entries)
        self._page = None
        self._marker = page.next or START  # After the last page, `_next_renames` starts over.
        return page.next is not None

    def _report_page(self, plan: PagePlan, refusals: Sequence[str | None]) -> None:
        """Add a page to the report. `refusals` is the result of removing `plan.to_remove`."""
        for entry, refusal in zip(plan.to_remove, refusals, strict=True):
            if refusal is not None:
                self.report.add_failure(entry.key, refusal)
            elif entry.is_marker:
                self.markers.add(entry.key, entry.size)
            else:
                self.versions.add(entry.key, entry.size)
        for entry in plan.in_period:
            self._count_writer(writer_of(entry.attributes), entry.key, entry.size)
        for entry in plan.doubtful:
            self.report.add_failure(entry.key, _FUTURE)

    def _warn_of_missed_writes(self, entries: Sequence[VersionEntry], now_ms: int) -> None:
        """Warn of changes in the period that a purge misses because they have an earlier date.

        A file renamed onto another keeps its date, and a slow clock dates a write too early.
        """
        for entry in entries:
            replaced_ms = entry.attributes.get(NONCURRENT_SINCE)
            if replaced_ms and self.scope.covers_time(replaced_ms):
                self._warn_once(_RENAMED)
            is_by_key = self.scope.covers_writer(writer_of(entry.attributes))
            if is_by_key and may_be_later(entry, self.scope.after_ms, now_ms):
                self._warn_once(CLOCK_WARNING)

    def _warn_once(self, warning: RestoreWarning) -> None:
        if warning not in self.warnings:
            self.warnings.append(warning)

    async def _next_renames(self) -> bool:
        """Undo the key's renames on one page of versions, and return whether there is another."""
        if self.is_preview:
            return False
        page = await page_after(self.services.listing, self.bucket, self._marker)
        for entry in page.entries:
            if record := rename_to_undo(self.scope, entry):
                await self._rename_back(entry.key, record.old_name)
        self._marker = page.next or START
        return page.next is not None

    async def _rename_back(self, key: bytes, old_name: str) -> None:
        """Give a file its old name, or report that this is not possible."""
        request = RenameRequest(
            await self._checked_bucket(),
            source=key,
            target=old_name.encode(),
            replace=True,
            keeps=self._has_taken_name,
            authorize=None,
        )
        try:
            await rename(self.services.objects.storage, request)
        except CallerError, DiskFull:
            self.report.add_failure(key, f"It can't be renamed back to {old_name}.")

    def _has_taken_name(self, renamed: ObjectVersion, at_old_name: ObjectVersion) -> bool:
        """Return whether another file has been put under a renamed file's old name since.

        That file must stay current. One from before the rename may be replaced: it is an old
        version that stayed behind, and became current when the purge removed the marker above it.
        """
        if not at_old_name.has_data:
            return False
        # A `Confirmation` compares a moment with a write, and allows for wrong clocks.
        if last_rename := drive_rename(renamed.attributes):
            moment = Confirmation(
                created_ms=last_rename.date_us // 1000, created_clock=last_rename.timestamp
            )
        else:  # The file was overwritten since it was listed. Every other file counts as later.
            moment = Confirmation(created_ms=0, created_clock=0)
        moment.launched_us = self.confirmed.launched_us
        return moment.is_before(at_old_name, self.services.clock)

    async def _remove(self, bucket: Bucket, entries: Sequence[VersionEntry]) -> list[str | None]:
        """Remove the entries, unless this is a preview. Return for each why it stays, or None."""
        if not entries:
            return []
        if self.is_preview:
            arguments = [(bucket, entry) for entry in entries]
            return [refusal async for refusal in map_bounded(self._refusal, arguments)]
        wanted = [DeleteKey(entry.key, entry.version_id, bypass=True) for entry in entries]
        results = await self.services.objects.delete_many(bucket, wanted)
        return [result.message if isinstance(result, CallerError) else None for result in results]

    async def _refusal(self, bucket: Bucket, entry: VersionEntry) -> str | None:
        """Return why a lock would keep a version from being removed, or None. For a preview.

        A vault can lock a version beyond its own retention. A purge bypasses that in governance
        mode, so it is looked up only in compliance mode.
        """
        objects = self.services.objects
        lock = lock_of(entry.attributes)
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
        """Add a write to its access key's tally. Writes without a recorded key share the id ""."""
        writers = self.report.writers
        writer = writer or ""
        if writer in writers or len(writers) < WRITERS_MAX:
            writers.setdefault(writer, KeyTally()).add(key, size)
