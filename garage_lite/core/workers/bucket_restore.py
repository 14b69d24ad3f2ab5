"""Takes a bucket or folder back in time, or undoes one author's changes, as a background job.

The job reads the versions one page at a time, and continues after a restart. The decisions are in
`core/store/restore_plan.py` and `undo_plan.py`, and `restore_actions.py` carries them out.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.records import unpack
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.objects.quotas import read_counters
from garage_lite.core.store.restore_plan import (
    GoingBack,
    KeyPlan,
    PlanReader,
    Rules,
)
from garage_lite.core.store.undo_plan import Reach, Undo, UndoPlan
from garage_lite.core.store.versions.recovery import (
    QUOTA_FACTOR,
)
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.bucket_jobs import BucketJob, BucketReport, JobServices
from garage_lite.core.workers.restore_progress import (
    Phase,
    RestoreProgress,
    announce_undo,
    new_undo,
    settle_alerts,
)
lazy from garage_lite.core.store.restore_checks import (
    CLOCK_WARNING,
    RESTART_WARNING,
    RestorePoint,
    check_point,
    check_versioning,
    history_start_ms,
    may_be_later,
    warnings_for,
)
lazy from garage_lite.core.workers.restore_actions import RestoreActions

ADMINISTRATOR: Final = Principal(Kind.ADMINISTRATOR, None)
PAGE_VERSIONS: Final = 500
_CONCURRENT_KEYS: Final = 8
_ATTEMPTS: Final = 5
_ATTEMPTS_AFTER_RESTART: Final = 1800
"""After a power cut, the other nodes of a cluster get an hour to return."""
_AFTER_ALL_NAMES: Final = b"\xff"


@dataclass(slots=True)
class RestorePosition:
    confirmed: Confirmation
    principal: Principal
    progress: RestoreProgress


class RestoreJob(BucketJob):
    """One restore or preview. `examined` counts the keys that it covers, including those that are
    deleted now and were deleted then."""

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
        utc_offset_ms: int = 0,
        interrupted: BucketReport | None = None,
    ) -> None:
        """Raises AccessDenied, NotAllowedHere or InvalidArgument."""
        request = {"prefix": point.prefix.decode(errors="replace"), "to_ms": point.to_ms}
        options = {name: getattr(point, name) for name in point._field_defaults}
        request |= {name: value for name, value in (options | {"account": by.id}).items() if value}
        super().__init__(services, bucket.id, request, preview)
        self.point, self._files = point, Files(services, by, bucket)
        self.position: RestorePosition = RestorePosition(self.confirmed, by, RestoreProgress())
        if interrupted is not None:
            self.position = unpack(RestorePosition, interrupted.position)
            self.position.confirmed = self.take_over(interrupted, self.position.confirmed)
            self.report.warn(RESTART_WARNING)
            return
        if point.author is None:
            self._files.rights.require_list(point.prefix, LIST_VERSIONS)
        else:
            self._files.rights.listable(b"", LIST_VERSIONS)
            self.position.progress = new_undo(self, bucket, point.author, utc_offset_ms)
        check_versioning(bucket)
        check_point(bucket, point, self.report.started_ms)
        self.report.warnings = warnings_for(bucket, point, self.report.started_ms)

    @classmethod
    def continuing(cls, services: JobServices, report: BucketReport) -> RestoreJob:
        """Raises NoSuchBucket, or ValueError if the report is not valid."""
        request = report.request
        options = {name: request[name] for name in RestorePoint._field_defaults if name in request}
        point = RestorePoint(request["prefix"].encode(), request["to_ms"], **options)
        bucket = services.catalog.bucket_by_id(BucketId(bytes.fromhex(report.bucket_id)))
        by = unpack(RestorePosition, report.position).principal
        return cls(services, bucket, point, preview=False, by=by, interrupted=report)

    def progress(self) -> str:
        return said(t"{format_count(self.report.examined, 'key')} examined")

    def summary(self) -> str:
        return f"{self.tally('restored').count} restored, {self.tally('deleted').count} deleted"

    async def run(self) -> None:
        point, progress, clock = self.point, self.position.progress, self.services.clock
        rules: Rules = GoingBack(point)
        if progress.facts is not None:
            reach = Reach(history_start_ms(self._files.bucket, clock.now_ms()))
            rules = Undo(point, progress.facts, reach)
        await announce_undo(self, point)
        await RestoreScan(self, self._files, rules, progress).run()
        # Versions may have expired meanwhile, above all while the node was off.
        for warning in warnings_for(self._files.bucket, point, clock.now_ms()):
            self.report.warn(warning)
        await settle_alerts(self, point, progress)


class RestoreScan:
    """Reads a bucket's versions for a job, and acts on the plan of each key."""

    def __init__(
        self, job: BucketJob, files: Files, rules: Rules, progress: RestoreProgress
    ) -> None:
        self._job, self._files, self._rules, self._progress = job, files, rules, progress
        self._services, self._point = job.services, rules.point
        self._folder = b"" if rules.point.author else rules.point.prefix
        self._attempts = _ATTEMPTS_AFTER_RESTART if job.confirmed.was_interrupted else _ATTEMPTS
        self._actions = RestoreActions(job, files, rules, progress, self._attempts)
        self._lists_all = files.rights.may_list(b"", LIST_VERSIONS, deep=True)

    async def run(self) -> None:
        """Continue from the progress."""
        progress = self._progress
        await self._job.step(self._measure, self._attempts)
        if progress.phase is Phase.FOLDER:
            await self._read(self._folder)
            if self._folder and self._point.originals:
                progress.begin(Phase.BUCKET)
        if progress.phase is Phase.BUCKET:
            await self._read(b"", skipped=self._folder)
        if progress.has_added_files:
            if progress.phase is not Phase.REMOVING:
                progress.begin(Phase.REMOVING)
            await self._read(self._folder)

    async def _measure(self) -> None:
        storage, bucket = self._services.objects.storage, self._files.bucket
        if self._lists_all and (self._point.originals or not self._folder):
            self._progress.expected = (await read_counters(storage.tables, bucket.id)).objects
        if self._job.is_preview and self._point.originals:
            self._actions.room = min(await storage.quotas.room(bucket, QUOTA_FACTOR), default=None)

    async def _read(self, prefix: bytes, skipped: bytes = b"") -> None:
        """Handle the keys with a prefix, except those in the folder `skipped`, if one is given."""
        job, progress, reader = self._job, self._progress, PlanReader(self._rules.planner)
        read = partial(
            self._services.listing.versions, job.bucket, prefix=prefix, limit=PAGE_VERSIONS
        )
        marker: VersionListMarker | None = VersionListMarker(
            bytes.fromhex(progress.page_after), None
        )
        while marker is not None:
            read_page = partial(read, key_marker=marker.key, version_marker=marker.version_id)
            page = await job.step(read_page, self._attempts)
            entries, marker = page.entries, page.next
            if skipped:
                entries = [each for each in entries if not each.key.startswith(skipped)]
                if marker is not None and marker.key.startswith(skipped):
                    marker = VersionListMarker(skipped + _AFTER_ALL_NAMES, None)
            plans = reader.feed(entries, is_last=marker is None)
            waiting = iter([each for each in plans if not progress.is_done(each.current.key)])
            shown = self._files.rights.listable(self._folder, LIST_VERSIONS)
            await gather_or_cancel(self._drain(waiting, shown) for _ in range(_CONCURRENT_KEYS))
            job.job.check_canceled()
            if plans:
                progress.page_after = plans[-1].current.key.hex()

    async def _drain(self, plans: Iterator[KeyPlan], shown: Listable) -> None:
        progress = self._progress
        while not self._job.job.is_canceled and (plan := next(plans, None)):
            key = plan.current.key.hex()
            progress.last_begun = max(progress.last_begun, key)
            if key not in progress.unfinished:
                progress.unfinished.append(key)
            await self._carry_out(plan, shown)
            progress.unfinished.remove(key)

    def _is_shown(self, key: bytes, shown: Listable) -> bool:
        return key.startswith(self._folder) and shown.shows(key)

    async def _carry_out(self, plan: KeyPlan, shown: Listable) -> None:
        job, progress = self._job, self._progress
        is_shown = self._is_shown(plan.current.key, shown)
        if is_shown and plan.is_added:
            if job.is_preview or progress.phase is Phase.REMOVING:
                await self._actions.move_to_bin(plan.current)
            else:
                progress.has_added_files = True
        if progress.phase is Phase.REMOVING:
            return
        if plan.wanted:
            await self._bring_back(plan, shown)
        progress.scanned += is_shown or self._lists_all
        job.report.examined += is_shown or bool(plan.wanted)
        if is_shown:
            self._count(plan)
        elif isinstance(plan, UndoPlan) and (plan.days or plan.missed):
            progress.has_hidden_files = True

    async def _bring_back(self, plan: KeyPlan, shown: Listable) -> None:
        """A principal learns nothing about the paths that it may not list."""
        visible = [each for each in plan.wanted if self._is_shown(each.path, shown)]
        self._progress.has_hidden_files |= len(visible) < len(plan.wanted)
        plan.wanted = visible
        if visible:
            await self._actions.bring_back(plan)

    def _count(self, plan: KeyPlan) -> None:
        job, current = self._job, plan.current
        for reason, version in plan.missed:
            job.tally(reason).add(version.key, version.size)
        if not (plan.wanted or plan.missed or plan.is_added or current.is_marker):
            job.report.unchanged += 1
        if isinstance(plan, UndoPlan):
            self._progress.add_days(plan.days)
            self._progress.files_back += plan.files_back
        if may_be_later(current, self._point.to_ms, job.report.started_ms):
            job.report.warn(CLOCK_WARNING)
