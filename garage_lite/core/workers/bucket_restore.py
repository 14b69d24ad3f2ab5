"""Restores a bucket or prefix to its state at an earlier time, as a background job.

A job reads the versions one page at a time. It adds a copy of the earlier version or a delete
marker to each key that has changed, and removes nothing. A preview does the same without writing.
`core/store/restore_plan.py` makes the decisions.

Jobs are kept in memory only. A key that is already restored is left alone, so an interrupted
restore is finished by starting it again.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass, field
from enum import Enum
from typing import Final, NamedTuple

from garage_lite.core.errors import (
    DiskFull,
    GarageLiteError,
    OperationAborted,
    TooBusy,
    Unavailable,
)
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.copy import Copies
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.restore_plan import (
    HistoryReader,
    KeyHistory,
    RestoreAction,
    RestorePoint,
    RestoreWarning,
    action_for,
    check_point,
    check_versioning,
    is_equivalent,
    warnings_for,
)
from garage_lite.core.store.versions.recovery import check_copyable, copy_to_current
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    DONE,
    StepResult,
    WorkerProgress,
    WorkerRunner,
    WorkerState,
)

log = logging.getLogger(__name__)

RUNNING_MAX: Final = 4
"""Maximum restores and previews that run on one node at a time."""
JOBS_MAX: Final = 16
"""Maximum jobs whose reports are kept, including the running ones."""
EXAMPLES_MAX: Final = 10
"""Maximum keys that a report names for each action."""
FAILURES_MAX: Final = 100
"""Maximum failed keys that a report names. All are counted and, in a restore, logged."""
PAGE_VERSIONS: Final = 500
_CONCURRENT_KEYS: Final = 8
_LISTING_ATTEMPTS: Final = 5
_RETRY: Final = StepResult(WorkerState.THROTTLED, 2_000_000)


class RestoreState(Enum):
    RUNNING = "running"
    FINISHED = "finished"
    CANCELED = "canceled"
    FAILED = "failed"
    """The job stopped before it had seen every key."""


class RestoreServices(NamedTuple):
    catalog: CatalogCache
    listing: Listing
    objects: Objects
    copies: Copies
    clock: Clock


@dataclass(slots=True)
class KeyTally:
    """The keys that received one action."""

    count: int = 0
    size: int = 0
    examples: list[bytes] = field(default_factory=list)

    def add(self, key: bytes, size: int) -> None:
        self.count += 1
        self.size += size
        if len(self.examples) < EXAMPLES_MAX:
            self.examples.append(key)


@dataclass(slots=True)
class RestoreReport:
    """What a job has done so far or, for a preview, what a restore would do."""

    warnings: list[RestoreWarning]
    state: RestoreState = RestoreState.RUNNING
    error: str | None = None
    examined: int = 0
    """Keys examined, including those that are deleted now and were deleted then."""
    unchanged: int = 0
    restored: KeyTally = field(default_factory=KeyTally)
    deleted: KeyTally = field(default_factory=KeyTally)
    failed: int = 0
    failures: list[tuple[bytes, str]] = field(default_factory=list)


class RestoreJob:
    """One restore or preview. It is a worker that handles one page of versions in each step."""

    def __init__(
        self, services: RestoreServices, id: str, bucket: Bucket, point: RestorePoint, preview: bool
    ) -> None:
        self.id = id
        self.bucket = bucket.id
        self.point = point
        self.is_preview = preview
        self.started_ms = services.clock.now_us() // 1000
        self.report = RestoreReport(warnings_for(bucket, point, self.started_ms))
        self.name = f"Bucket restore{' preview' if preview else ''} {id}"
        self._services = services
        self._reader = HistoryReader(point.to_ms)
        self._marker = VersionListMarker(b"", None)
        self._attempts = 0
        self._is_canceled = False

    @property
    def is_running(self) -> bool:
        return self.report.state is RestoreState.RUNNING

    def cancel(self) -> None:
        """Stop after the keys that are being written."""
        self._is_canceled = True

    def progress(self) -> WorkerProgress:
        return WorkerProgress(progress=f"{format_count(self.report.examined, 'key')} examined")

    async def wait(self) -> None:
        """A job is never idle."""

    async def work(self) -> StepResult:
        try:
            return await self._next_page()
        except GarageLiteError as error:
            return self._end(RestoreState.FAILED, error.message)
        except Exception:
            # The runner would repeat the step, which would skip the rest of the page.
            log.exception("%s failed", self.name)
            return self._end(
                RestoreState.FAILED, "An internal error occurred. See the node's log for details."
            )

    def _end(self, state: RestoreState, error: str | None = None) -> StepResult:
        report = self.report
        report.state, report.error = state, error
        if not self.is_preview:
            counts = report.restored.count, report.deleted.count, report.failed
            outcome = error or state.value
            log.info("%s: %d restored, %d deleted, %d failed: %s", self.name, *counts, outcome)
        return DONE

    async def _next_page(self) -> StepResult:
        try:
            page = await self._services.listing.versions(
                self.bucket,
                prefix=self.point.prefix,
                key_marker=self._marker.key,
                version_marker=self._marker.version_id,
                limit=PAGE_VERSIONS,
            )
        except Unavailable:
            self._attempts += 1
            if self._attempts == _LISTING_ATTEMPTS:
                raise
            return _RETRY
        self._attempts = 0
        histories = iter(self._reader.feed(page.entries, is_last=page.next is None))

        async def drain() -> None:
            while not self._is_canceled and (history := next(histories, None)):
                await self._restore_key(history)

        await gather_or_cancel([drain() for _ in range(_CONCURRENT_KEYS)])
        if self._is_canceled:
            return self._end(RestoreState.CANCELED)
        if page.next is None:
            return self._end(RestoreState.FINISHED)
        is_within_key = self._reader.is_within_key
        self._marker = page.next if is_within_key else VersionListMarker(page.next.key, None)
        return BUSY

    async def _restore_key(self, history: KeyHistory) -> None:
        """Restore one key, or report why not. Raises the errors that would recur for every key."""
        report, (current, then) = self.report, history
        action = action_for(history)
        if action is not RestoreAction.KEEP:
            await asyncio.sleep(0)  # The reads of a preview on a single node may never wait.
        bucket = self._services.catalog.bucket_by_id(self.bucket)
        # A write made with this state removes no version, even if versioning is suspended now.
        check_versioning(bucket)
        try:
            if action is RestoreAction.DELETE:
                if not self.is_preview:
                    await self._services.objects.delete(bucket, current.key)
                report.deleted.add(current.key, current.size)
            elif then and action is RestoreAction.COPY and await self._copy(bucket, history):
                report.restored.add(then.key, then.size)
            elif not current.is_marker:
                report.unchanged += 1
        except DiskFull:
            raise
        except GarageLiteError as error:
            report.failed += 1
            if len(report.failures) < FAILURES_MAX:
                report.failures.append((current.key, error.message))
            if not self.is_preview:
                log.warning("%s: cannot restore %r: %s", self.name, current.key, error.message)
        report.examined += 1

    async def _copy(self, bucket: Bucket, history: KeyHistory) -> bool:
        """Make the earlier version current. Return False if the current one is equivalent."""
        objects, (current, then) = self._services.objects, history
        assert then is not None
        source = await objects.head(bucket.id, then.key, then.version_id)
        if not current.is_marker and current.size == then.size:
            newest = await objects.head(bucket.id, then.key, current.version_id)
            if is_equivalent(bucket, newest, source):
                return False
        check_copyable(source)
        if not self.is_preview:
            await copy_to_current(objects, self._services.copies, bucket, then.key, source)
        return True


class BucketRestores:
    """The running and recent restores of one node."""

    def __init__(self, services: RestoreServices, runner: WorkerRunner, entropy: Entropy) -> None:
        self._services = services
        self._runner = runner
        self._entropy = entropy
        self._jobs: list[RestoreJob] = []

    def of(self, bucket: BucketId) -> list[RestoreJob]:
        """Return the jobs of a bucket, newest first."""
        return [job for job in reversed(self._jobs) if job.bucket == bucket]

    def start(self, bucket: Bucket, point: RestorePoint, *, preview: bool) -> RestoreJob:
        """Start a job, or return the running one that does the same.

        Raises NotAllowedHere, InvalidArgument, OperationAborted or TooBusy.
        """
        check_versioning(bucket)
        check_point(bucket, point, self._services.clock.now_us() // 1000)
        running = [job for job in self._jobs if job.is_running]
        for job in running:
            if (job.bucket, job.point, job.is_preview) == (bucket.id, point, preview):
                return job
            if job.bucket == bucket.id and not (preview or job.is_preview):
                raise OperationAborted("Another restore of this bucket is running.")
        if len(running) >= RUNNING_MAX:
            raise TooBusy(f"{RUNNING_MAX} restores or previews are running on this node already.")
        if len(self._jobs) >= JOBS_MAX:
            ended = (job for job in self._jobs if not job.is_running)
            self._jobs.remove(min(ended, key=lambda job: not job.is_preview))
        job = RestoreJob(self._services, self._entropy.token(8).hex(), bucket, point, preview)
        self._jobs.append(job)
        self._runner.add(job, at_once=True)
        return job
