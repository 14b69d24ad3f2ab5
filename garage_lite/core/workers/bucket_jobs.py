"""What the jobs that an owner runs over one bucket's versions share: reports, retries and limits.

Reports survive a restart, except those of previews. Each job leaves alone what is already done, so
an interrupted one is finished by starting it again. One that saves a position can be continued.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import OperationAborted, TooBusy, Unavailable
from garage_lite.core.hlc import too_far_ahead
from garage_lite.core.ids import BucketId
from garage_lite.core.migrations.jobs import bucket_job
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.records import pack, stored
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.copy import Copies
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.text.message import from_template, said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles, JobStore
from garage_lite.core.workers.runtime.runner import WorkerRunner
lazy from garage_lite.core.store.restore_checks import RestoreWarning

log = logging.getLogger(__name__)


RUNNING_MAX: Final = 4
"""Maximum jobs, previews included, that run on one node at a time."""
JOBS_MAX: Final = 16
"""Maximum jobs whose reports are kept, including the running ones."""
EXAMPLES_MAX: Final = 10
"""Maximum keys that a report names for each action."""
FAILURES_MAX: Final = 100
"""Maximum failed keys that a report names. All are counted."""
RETRY_SECONDS: Final = 2.0
_POSITION: Final = "position"
"""The key of a job's request that has its last checkpoint."""
_INTERRUPTED: Final = (
    "The job was interrupted when the node stopped, and its last changes may not be counted. Run it"
    " again to finish it."
)


class JobServices(NamedTuple):
    catalog: CatalogCache
    listing: Listing
    objects: Objects
    copies: Copies
    uploads: Uploads
    clock: Clock
    entropy: Entropy


@dataclass(slots=True)
class KeyTally:
    """The keys that received one action."""

    count: int = 0
    size: int = 0
    examples: list[str] = field(default_factory=list)

    def add(self, key: bytes, size: int) -> None:
        self.count += 1
        self.size += size
        if len(self.examples) < EXAMPLES_MAX and (text := _text(key)) not in self.examples:
            self.examples.append(text)


@stored("state tallies writers", transient="can_continue")
@dataclass(slots=True)
class BucketReport:
    kind: str
    id: str
    bucket_id: str
    request: dict[str, Any]
    is_preview: bool
    started_ms: int
    state: JobState = JobState.RUNNING
    error: str | None = None
    examined: int = 0
    unchanged: int = 0
    failed: int = 0
    failures: list[tuple[str, str]] = field(default_factory=list)
    warnings: list[RestoreWarning] = field(default_factory=list)
    tallies: dict[str, KeyTally] = field(default_factory=dict)
    """By action."""
    writers: dict[str, KeyTally] = field(default_factory=dict)
    """All writes in a purge's period by access key, or "", including those that it leaves alone."""
    can_continue: bool = False
    """Whether the node stopped while the job ran, and it has a position."""

    @property
    def position(self) -> dict[str, Any]:
        """The stored form of the job's `position` at its last checkpoint."""
        return dict(self.request.get(_POSITION, {}))

    def warn(self, warning: RestoreWarning) -> None:
        if warning not in self.warnings:
            self.warnings.append(warning)

    def add_failure(self, key: bytes, reason: str) -> None:
        self.failed += 1
        if len(self.failures) < FAILURES_MAX:
            self.failures.append((_text(key), reason))


def _text(key: bytes) -> str:
    return key.decode(errors="replace")


class BucketJob(ABC):
    """A job or its preview."""

    kind: str
    log: logging.Logger
    busy_message: str
    """Why another job can't change the bucket while this one does."""
    is_cooperative = True
    """See `Job`."""
    job: Job
    """Set when the job starts."""
    position: Any = None
    """The record that the job needs to continue after a restart, if it can."""

    def __init__(
        self, services: JobServices, bucket: BucketId, request: dict[str, Any], preview: bool
    ) -> None:
        job_id, now_ms = services.entropy.token(8).hex(), services.clock.now_ms()
        self.report = BucketReport(self.kind, job_id, bucket.hex(), request, preview, now_ms)
        self._name_template = f"Bucket {self.kind}{' preview' if preview else ''} {{}}"
        self.name = from_template(self._name_template, job_id)
        self.bucket, self.is_preview, self.services = bucket, preview, services
        self.confirmed = services.objects.storage.tables.timestamps.confirmation()

    @abstractmethod
    async def run(self) -> None:
        """Raises GarageLiteError if the job stops before it has seen every key."""

    @abstractmethod
    def summary(self) -> str:
        """Return what the job has changed, for the log."""

    @abstractmethod
    def progress(self) -> str: ...

    def current_report(self) -> BucketReport:
        """Return the report, with the present position."""
        if self.position is not None:
            self.report.request[_POSITION] = pack(self.position)
        return self.report

    def take_over(self, report: BucketReport, confirmed: Confirmation) -> Confirmation:
        """Continue an interrupted job before this one starts. Return the confirmation to store."""
        self.name = from_template(self._name_template, report.id)
        self.report = report
        now_us = self.services.clock.monotonic_us()
        self.confirmed = replace(confirmed, was_interrupted=True, launched_us=now_us)
        return self.confirmed

    def is_after_confirmation(self, change_ms: int | None) -> bool:
        """A change that a wrong clock has dated in the future is not."""
        clock = self.services.clock
        if change_ms is None or too_far_ahead(1000 * change_ms, clock.now_us()):
            return False
        return self.confirmed.is_before_date(change_ms, clock)

    def tally(self, action: str) -> KeyTally:
        return self.report.tallies.setdefault(str(action), KeyTally())

    def count_restored(self, key: bytes, size: int, *, replaces: bool) -> None:
        for action in ("restored", "replaced") if replaces else ("restored",):
            self.tally(action).add(key, size)

    async def step[T](self, step: Callable[[], Awaitable[T]], attempts: int) -> T:
        """Take a step, unless the job is canceled. Repeat it while it raises Unavailable."""
        await asyncio.sleep(0)  # The reads of a single node may never wait.
        while True:
            self.job.check_canceled()
            try:
                return await step()
            except Unavailable:
                if not (attempts := attempts - 1):
                    raise
            await asyncio.sleep(RETRY_SECONDS)


class BucketJobs:
    """The running and recent jobs of one node."""

    def __init__(self, services: JobServices, runner: WorkerRunner, files: JobFiles) -> None:
        self.services, self._runner = services, runner
        self._store = JobStore(BucketReport, files, migrate=bucket_job)
        self._running: dict[str, BucketJob] = {}

    async def load(self) -> BucketJobs:
        """Read the saved reports. Jobs must run even if that fails."""
        try:
            await self._store.load(lambda report: report.started_ms)
        except OSError as error:
            log.error("The reports of restores and purges can't be read: %s", error)
        for name in self._store.damaged:
            log.error("The report %s is damaged and is ignored", name)
        for report in self._store.running():
            report.state, report.error = JobState.FAILED, _INTERRUPTED
            report.can_continue = _POSITION in report.request
        return self

    def of(self, bucket: BucketId | None, kind: str) -> list[BucketReport]:
        """Return the reports of one kind of a bucket's jobs, or of all, newest first."""
        reports = (each for each in reversed(self._store.records.values()) if each.kind == kind)
        return [each for each in reports if bucket is None or each.bucket_id == bucket.hex()]

    def running(self, report: BucketReport) -> BucketJob | None:
        return self._running.get(report.id)

    def cancel(self, report: BucketReport) -> None:
        """Stop after the keys that are being written."""
        if report.id in self._running:
            self._running[report.id].job.cancel()

    def start(self, new: BucketJob) -> BucketReport:
        """Start a job, or return the running one that does the same.

        Raises OperationAborted or TooBusy.
        """
        report = new.report
        for other in (each for each in self._running.values() if each.bucket == new.bucket):
            asked = [each.request | {_POSITION: None} for each in (other.report, report)]
            if asked[0] == asked[1] and other.is_preview == new.is_preview:
                return other.report
            if not (new.is_preview or other.is_preview):
                raise OperationAborted(other.busy_message)
        if len(self._running) >= RUNNING_MAX:
            raise TooBusy(
                said(t"{RUNNING_MAX} restores or previews are running on this node already.")
            )
        report.state, report.error, report.can_continue = JobState.RUNNING, None, False
        self._store.add(report.id, report)
        self._store.make_room(JOBS_MAX, partial(min, key=lambda each: not each.is_preview))
        new.job = Job(
            new.name,
            partial(self._run, new),
            partial(self._finish, new),
            progress=new.progress,
            delays_restart=True,
            sample=partial(new.confirmed.note_time, self.services.clock),
            save=None if new.is_preview else partial(self._save, new),
            is_cooperative=new.is_cooperative,
            stays_listed=True,
        )
        self._running[report.id] = new
        self._runner.start_job(new.job)
        return report

    async def _save(self, running: BucketJob) -> None:
        await self._store.save(running.report.id, running.current_report())

    async def _run(self, running: BucketJob) -> None:
        await self._store.clean(with_damaged=True)
        await running.job.checkpoint()
        await running.run()
        if failed := running.report.failed:
            running.job.failure = said(t"{format_count(failed, 'object')} failed.")

    async def _finish(self, ended: BucketJob, state: JobState, error: str | None) -> None:
        report = ended.current_report()
        try:
            if not report.is_preview:
                summary, outcome = ended.summary(), error or state
                ended.log.info("%s: %s, %d failed: %s", ended.name, summary, report.failed, outcome)
                await self._store.finish(report.id, replace(report, state=state, error=error))
        finally:
            report.state, report.error = state, error
            del self._running[report.id]
