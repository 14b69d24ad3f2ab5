"""Restores a bucket or prefix to its state at an earlier time, as a background job.

A job reads the versions one page at a time. It adds a copy of the earlier version or a delete
marker to each key that has changed, and removes no content. A restore of the originals takes a
deleted file out of the bin instead, which needs no space. A preview does the same without writing.
`core/store/restore_plan.py` makes the decisions, and each is authorized for the job's principal.

Delete markers are added in a second pass, so that on a full disk they can't use up the room that
the copies need.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from functools import partial
from typing import Final

from garage_lite.core.errors import CallerError, DiskFull, GarageLiteError, Unavailable
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.confirmation import LATER, Write
from garage_lite.core.model.object_lock.configuration import (
    LockMode,
    default_retention,
    may_hold_locks,
)
from garage_lite.core.model.vault import former_locks
from garage_lite.core.store.files.displaced import keep_moved_file
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.restore_plan import (
    CLOCK_WARNING,
    HistoryReader,
    KeyHistory,
    RestoreAction,
    RestorePoint,
    action_for,
    check_point,
    check_versioning,
    is_equivalent,
    may_be_later,
    original_key,
    warnings_for,
)
from garage_lite.core.store.versions.recovery import (
    check_copyable,
    copy_to_current,
    undelete,
)
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.bucket_jobs import BucketJob, JobServices

ADMINISTRATOR: Final = Principal(Kind.ADMINISTRATOR, None)
PAGE_VERSIONS: Final = 500
_CONCURRENT_KEYS: Final = 8
_ATTEMPTS: Final = 5
_NO_SPACE: Final = (
    "The disk is full or the storage limit is reached, and a restore needs space for its copies."
)
_NO_SPACE_FOR_MARKERS: Final = (
    "The copies are done, but there is no space to mark all newer objects as deleted."
)
_PURGE: Final = (
    "If a stolen key has filled the disk, remove what it wrote instead, in the bucket's settings or"
    " with `garage-lite bucket purge-writes`."
)
_MAKE_ROOM: Final = (
    "Free space outside this bucket, enlarge the disk, or raise the limit with `garage-lite node"
    " limit`, and run the restore again. Until then, rclone with `--s3-version-at` downloads"
    " the earlier state."
)


class RestoreJob(BucketJob):
    """One restore or preview. `examined` counts keys, including those that are deleted now and
    were deleted then."""

    kind = "restore"
    log = logging.getLogger(__name__)
    busy_message = "Another restore of this bucket is running."

    def __init__(
        self,
        services: JobServices,
        bucket: Bucket,
        point: RestorePoint,
        *,
        preview: bool,
        by: Principal = ADMINISTRATOR,
    ) -> None:
        """Raises AccessDenied, NotAllowedHere or InvalidArgument."""
        request = {"prefix": point.prefix.decode(errors="replace"), "to_ms": point.to_ms}
        options = {"keeps_new": point.keeps_new, "originals": point.originals, "account": by.id}
        request |= {name: value for name, value in options.items() if value}
        super().__init__(services, bucket.id, request, preview)
        self._files = Files(services, by, bucket)
        self._files.rights.require_list(point.prefix, LIST_VERSIONS)
        check_versioning(bucket)
        check_point(bucket, point, self.report.started_ms)
        self.point = point
        self.warnings = self.report.warnings = warnings_for(bucket, point, self.report.started_ms)
        self.restored, self.deleted = self._tally("restored"), self._tally("deleted")
        self._has_deletions = self._is_second_pass = False

    def progress(self) -> str:
        return f"{format_count(self.report.examined, 'key')} examined"

    def summary(self) -> str:
        return f"{self.restored.count} restored, {self.deleted.count} deleted"

    async def run(self) -> None:
        await self._pass()
        if self._has_deletions:
            self._is_second_pass = True
            await self._pass()

    async def _pass(self) -> None:
        reader, marker = HistoryReader(self.point.to_ms), VersionListMarker(b"", None)
        read = partial(self._services.listing.versions, self.bucket, prefix=self.point.prefix)
        while True:
            after = partial(read, key_marker=marker.key, version_marker=marker.version_id)
            page = await self._step(partial(after, limit=PAGE_VERSIONS), _ATTEMPTS)
            scope = self._files.rights.listable(self.point.prefix, LIST_VERSIONS)
            shown = (each for each in page.entries if scope.shows(each.key))
            histories = iter(reader.feed(shown, is_last=page.next is None))
            await gather_or_cancel([self._drain(histories) for _ in range(_CONCURRENT_KEYS)])
            self.job.check_canceled()
            if page.next is None:
                return
            marker = page.next if reader.is_within_key else VersionListMarker(page.next.key, None)

    async def _drain(self, histories: Iterator[KeyHistory]) -> None:
        while not self.job.is_canceled and (history := next(histories, None)):
            first, last = (action_for(history, self.point, is_copied=b) for b in (False, True))
            is_deletion = last is RestoreAction.DELETE
            self._has_deletions |= is_deletion and not self.is_preview
            if first is not RestoreAction.DELETE and not self._is_second_pass:
                await self._restore_key(history, first)
                self.report.examined += 1
            if is_deletion and (self.is_preview or self._is_second_pass):
                await self._restore_key(history, last)
                self.report.examined += first is last

    async def _restore_key(self, history: KeyHistory, action: RestoreAction) -> None:
        """Restore one key, or report why not. Raises the errors that would recur for every key."""
        current, now_ms = history.current, self._services.clock.now_ms()
        if may_be_later(current, self.point.to_ms, now_ms) and CLOCK_WARNING not in self.warnings:
            self.warnings.append(CLOCK_WARNING)
        if action is not RestoreAction.KEEP:
            await asyncio.sleep(0)  # The reads of a preview on a single node may never wait.
        try:
            bucket = await self._services.catalog.confirmed_bucket(self.bucket)
        except Unavailable:  # `_step` is only for retries: its cancellation interrupts other keys.
            confirm = partial(self._services.catalog.confirmed_bucket, self.bucket)
            bucket = await self._step(confirm, _ATTEMPTS)
        # A write made with this state removes no version, even if versioning is suspended now.
        check_versioning(bucket)
        try:
            if action is RestoreAction.DELETE:
                self._refuse_later(current)
                await self._files.require_delete(current.key)
                if not self.is_preview:
                    await self._services.objects.delete(bucket, current.key)
                self.deleted.add(current.key, current.size)
            elif action is RestoreAction.COPY:
                await self._bring_back(bucket, history)
            elif not current.is_marker:
                self.report.unchanged += 1
        except DiskFull as error:
            raise DiskFull(self._no_space(bucket)) from error
        except GarageLiteError as error:
            self.report.add_failure(current.key, error.message)
            if not self.is_preview:
                self.log.warning("%s: cannot restore %r: %s", self.name, current.key, error.message)

    def _refuse_later(self, newest: Write | None) -> None:
        if (
            newest
            and not self.is_preview
            and self.confirmed.is_recent(newest, self._services.clock)
        ):
            raise CallerError(LATER)

    def _no_space(self, bucket: Bucket) -> str:
        """Say what is left to do. A purge is no help with versions in compliance mode."""
        default = default_retention(bucket)
        is_final = former_locks(bucket) or (default and default.mode is LockMode.COMPLIANCE)
        what = _NO_SPACE_FOR_MARKERS if self._is_second_pass else _NO_SPACE
        return f"{what} {_MAKE_ROOM if is_final else _PURGE}"

    async def _bring_back(self, bucket: Bucket, history: KeyHistory) -> None:
        """Make the earlier version current, unless the current one is equivalent."""
        services, point, (current, then) = self._services, self.point, history[:2]
        assert then is not None
        objects, files, key = services.objects, self._files, original_key(history, point)
        source = await objects.head(bucket.id, then.key, then.version_id)
        await files.authorize_copy(
            then.key, source, files, key, version_id=then.version_id, keeps_acl=True
        )
        is_own, exists = key == then.key, not current.is_marker
        newest = None
        if not is_own or (exists and (point.originals or current.size == then.size)):
            newest = await objects.newest(bucket.id, key)
            exists = newest is not None and newest.has_data
            if newest and exists and is_equivalent(bucket, newest, source):
                self.report.unchanged += 1
                return
        self._refuse_later(newest or (current if is_own else None))
        if point.originals and is_own and history.is_newest_data and not may_hold_locks(bucket):
            if not (self.is_preview or await undelete(services.listing, objects, bucket, key)):
                raise CallerError(LATER)
        elif self.is_preview:
            check_copyable(source)
        else:
            if newest and point.originals and newest.size:
                await keep_moved_file(files, key, newest, point.to_ms)
            original = key if point.originals else None
            await copy_to_current(objects, services.copies, bucket, then.key, source, original)
        if not (point.originals and key.endswith(b"/")):  # People count only files.
            self._count_restored(key, then.size, replaces=exists)
