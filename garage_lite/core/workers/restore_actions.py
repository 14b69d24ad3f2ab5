"""Carries out the plan of one key, for a restore from the bucket's own versions.

It adds copies and delete markers, and takes deleted files out of the bin, which needs no space. It
removes no content, and leaves alone what was written or deleted after the owner's confirmation.
Each action is authorized for the job's principal. A preview does the same without writing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from garage_lite.core.errors import (
    CallerError,
    DiskFull,
    GarageLiteError,
    QuotaExceeded,
    Unavailable,
)
from garage_lite.core.model.authors import NODE
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.confirmation import LATER, Write
from garage_lite.core.model.object_lock.configuration import (
    LockMode,
    default_retention,
    may_hold_locks,
)
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.core.model.vault import former_locks
from garage_lite.core.store.files.readers import check_readers
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.store.restore_checks import check_versioning
from garage_lite.core.store.restore_plan import (
    KeyPlan,
    Missed,
    Placement,
    Rules,
    Wanted,
)
from garage_lite.core.store.timeline import origin_for_copy
from garage_lite.core.store.undo_plan import UNDONE
from garage_lite.core.store.versions.placing import Place, Placer
from garage_lite.core.store.versions.recovery import (
    NO_ROOM,
    check_copyable,
    copy_to_current,
    undelete,
)
from garage_lite.core.text.message import coded, said
from garage_lite.core.workers.bucket_jobs import BucketJob
from garage_lite.core.workers.restore_progress import (
    Phase,
    RestoreProgress,
    count_restored,
)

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
_TOO_MANY: Final = coded(
    "restore.many", "Too many files have had this name. Get the others from its version history."
)


class RestoreActions:
    def __init__(
        self, job: BucketJob, files: Files, rules: Rules, progress: RestoreProgress, attempts: int
    ) -> None:
        self._job, self._files, self._progress = job, files, progress
        self._services, self._point = job.services, rules.point
        self._attempts = attempts
        self._placer = Placer(job.services.objects, rules)
        self.room: int | None = None
        """For a preview, the bytes that copies may still add."""

    def _is_later(self, write: Write) -> bool:
        confirmed, clock = self._job.confirmed, self._services.clock
        if confirmed.was_interrupted:
            return confirmed.is_before(write, clock)
        return confirmed.is_recent(write, clock)

    def _refuse_later(self, newest: Write | None, lost_ms: int | None = None) -> None:
        if self._job.is_preview:
            return
        is_changed = newest is not None and self._is_later(newest)
        if is_changed or self._job.is_after_confirmation(lost_ms):
            raise CallerError(LATER)

    @contextmanager
    def _reporting(self, bucket: Bucket, key: bytes) -> Iterator[None]:
        """Report the failure of one file. Raise the error that would recur for every file."""
        job = self._job
        try:
            yield
        except DiskFull as error:
            raise DiskFull(self._no_space(bucket)) from error
        except GarageLiteError as error:
            job.report.add_failure(key, error.message)
            if not job.is_preview:
                job.log.warning("%s: cannot restore %r: %s", job.name, key, error.message)

    def _no_space(self, bucket: Bucket) -> str:
        """Say what is left to do. A purge is no help with versions in compliance mode."""
        default = default_retention(bucket)
        is_final = former_locks(bucket) or (default and default.mode is LockMode.COMPLIANCE)
        what = _NO_SPACE_FOR_MARKERS if self._progress.phase is Phase.REMOVING else _NO_SPACE
        return said(t"{what:message} {_MAKE_ROOM if is_final else _PURGE:message}")

    async def _checked_bucket(self) -> Bucket:
        """A write made with this state removes no version, even if versioning is suspended now."""
        await asyncio.sleep(0)  # The reads of a preview on a single node may never wait.
        confirm = partial(self._services.catalog.confirmed_bucket, self._job.bucket)
        try:
            bucket = await confirm()
        except Unavailable:  # `step` is only for retries: its cancellation interrupts other keys.
            bucket = await self._job.step(confirm, self._attempts)
        check_versioning(bucket)
        return bucket

    async def move_to_bin(self, added: VersionEntry) -> None:
        bucket = await self._checked_bucket()
        with self._reporting(bucket, added.key):
            self._refuse_later(added)
            await self._files.require_delete(added.key)
            if not self._job.is_preview:
                await self._services.objects.delete(bucket, added.key, writer=NODE)
            self._job.tally("deleted").add(added.key, added.size)

    async def bring_back(self, plan: KeyPlan) -> None:
        bucket = await self._checked_bucket()
        taken: set[bytes] = set()
        for wanted in plan.wanted:
            with self._reporting(bucket, wanted.path):
                async with self._placer.holding(bucket, wanted.path):
                    if await self._bring_back(bucket, plan, wanted, wanted.path in taken):
                        taken.add(wanted.path)
        for _ in range(plan.excess):
            self._job.report.add_failure(plan.current.key, _TOO_MANY)

    async def _bring_back(
        self, bucket: Bucket, plan: KeyPlan, wanted: Wanted, is_taken: bool
    ) -> bool:
        """Return whether the version is back now."""
        job, files, version = self._job, self._files, wanted.version
        source = await self._services.objects.head(bucket.id, version.key, version.version_id)
        place = await self._placer.find(bucket, wanted, source, is_taken=is_taken)
        if not place.needs_write:
            is_back = place.placement is Placement.IS_BACK and not wanted.is_suspect
            job.report.unchanged += 1
            self._progress.files_back += place.placement is Placement.IS_BACK and version.size > 0
            if is_back:  # A restart may have come between a copy and its mark.
                await self._mark_undone(wanted, source, place.key)
            return is_back
        await files.authorize_copy(
            version.key, source, files, place.key, version_id=version.version_id, keeps_acl=True
        )
        if wanted.is_suspect:
            job.tally(Missed.SUSPECT).add(wanted.path, version.size)
            return False
        if warning := check_readers(self._services, bucket, wanted, source, place.key):
            job.report.warn(warning)
        self._refuse_later(place.newest, wanted.lost_ms)
        if self._can_take_from_bin(bucket, plan, wanted, place):
            await self._take_from_bin(bucket, place.key)
        elif job.is_preview:
            check_copyable(source)
            self._use_room(source.size)
        else:
            await self._copy(bucket, wanted, source, place.key)
        if not (self._point.originals and place.key.endswith(b"/")):  # People count only files.
            count_restored(job, self._progress, wanted, place)
        return True

    def _can_take_from_bin(
        self, bucket: Bucket, plan: KeyPlan, wanted: Wanted, place: Place
    ) -> bool:
        if not self._point.originals or may_hold_locks(bucket):
            return False
        if wanted.version is not plan.in_bin or place.key != wanted.version.key:
            return False
        # Only a copy shows that it is restored, and must not be replaced or binned in its turn.
        return not self._placer.rules.takes_back(wanted.version)

    async def _take_from_bin(self, bucket: Bucket, key: bytes) -> None:
        listing, objects = self._services.listing, self._services.objects
        if not self._job.is_preview and not await undelete(listing, objects, bucket, key):
            raise CallerError(LATER)

    def _use_room(self, size: int) -> None:
        if self.room is not None:
            if size > self.room:
                raise QuotaExceeded(NO_ROOM)
            self.room -= size

    async def _copy(
        self, bucket: Bucket, wanted: Wanted, source: ObjectVersion, key: bytes
    ) -> None:
        services, point, source_key = self._services, self._point, wanted.version.key
        origin = origin_for_copy(wanted.version, wanted.lost_ms, point)
        await copy_to_current(
            services.objects,
            services.copies,
            bucket,
            source_key,
            source,
            key,
            origin=origin,
            is_original=point.originals,
        )
        await self._mark_undone(wanted, source, key)

    async def _mark_undone(self, wanted: Wanted, source: ObjectVersion, key: bytes) -> None:
        """The next Undo can't find a copy under another key once somebody has changed that."""
        if self._point.author is None or self._job.is_preview or key == wanted.version.key:
            return
        tables = self._services.objects.storage.tables
        marked = source.attributes.set(UNDONE, wanted.lost_ms, tables.next_timestamp())
        prefix = object_prefix(self._job.bucket, wanted.version.key)
        await tables.active.rewrite_version(prefix, source._replace(attributes=marked))
