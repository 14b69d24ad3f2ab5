"""The jobs on folders of one node: which may start, whose turn it is, and their files.

    folder-jobs/ID.json      a job that has not ended. The node resumes it when it starts.
    folder-reports/ID.json   an ended job, until its owner closes it or newer ones displace it

All active jobs advance together, a step at a time. One person's jobs take one turn at a time, so
nobody waits for the whole of another person's job.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Final

from garage_lite.core.errors import OperationAborted, TooBusy, Unavailable
from garage_lite.core.model.confirmation import Moment
from garage_lite.core.text.message import coded
from garage_lite.core.workers.folders.claims import Claims
from garage_lite.core.workers.folders.places import Places
from garage_lite.core.workers.folders.record import Kind, Record, Request, Stop
from garage_lite.core.workers.folders.run import Run
from garage_lite.core.workers.folders.tasks import FolderServices
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles, JobStore
from garage_lite.core.workers.runtime.runner import WorkerRunner

log = logging.getLogger(__name__)

STEPS_MAX: Final = 2
"""Maximum steps in progress on a node."""
OWN_JOBS_MAX: Final = 4
"""Maximum active jobs of one person."""
SHARED_JOBS_MAX: Final = 16
"""Beyond this number of active jobs, only people who have none start one."""
JOBS_MAX: Final = 32
REPORTS_MAX: Final = 32
_POLL_SECONDS: Final = 0.05


def _overlap() -> OperationAborted:
    return OperationAborted(
        coded(
            "folder_job.overlap",
            "Files in this place are being moved, copied, deleted or restored. Wait until that has"
            " ended.",
        )
    )


class FolderJobs:
    def __init__(
        self,
        services: FolderServices,
        runner: WorkerRunner,
        active: JobFiles,
        ended: JobFiles,
        on_end: Callable[[Record], None],
    ) -> None:
        self.services = services
        self._runner = runner
        self._on_end = on_end
        self._store = JobStore(Record, active, ended)
        self._runs: dict[str, Run] = {}
        self._steps = asyncio.Semaphore(STEPS_MAX)
        self._turns: dict[str, asyncio.Lock] = {}
        self._claims = Claims(services)
        self._starting: dict[str, Request] = {}
        """The jobs that are being announced to the other nodes. They exclude others already."""

    async def load(self) -> FolderJobs:
        """Read the records, and resume the jobs that have not ended. Raises OSError."""
        await self._store.load(lambda record: record.created_clock)
        for name in self._store.damaged:
            log.error("The record of the folder job %s is damaged and is dropped", name)
        await self._store.clean(with_damaged=True)
        for record in self._store.records.values():
            record.key_account = self._key_account(record.request)
        for record in self._store.running():
            record.was_interrupted = True
            self._claims.add(record)
            self._launch(record)
        return self

    def records(self, owner: str | None = None) -> list[Record]:
        """Return the active and the ended jobs of one person or of all, oldest first."""
        return [each for each in self._store.records.values() if owner in (None, each.owner)]

    def run_of(self, record: Record) -> Run | None:
        return self._runs.get(record.id)

    def draft(self, request: Request) -> Run:
        """Return a job that has not started, to be checked and previewed."""
        job_id = self.services.storage.entropy.token(8).hex()
        account = self._key_account(request)
        record = Record(job_id, request, key_account=account, created_ms=0, created_clock=0)
        return Run(self.services, record)

    def _key_account(self, request: Request) -> str:
        return self.services.store.catalog.account_of_key(request.principal.id)

    def _person(self, request: Request) -> str:
        """Return the id for which a job is counted. An account's keys share its limit."""
        return self._key_account(request) or request.principal.id

    def repeated(self, request: Request) -> Record | None:
        """Return the person's active job that does the same, if there is one.

        A second deletion is not the same, because it also means the files added since the first.
        """
        if request.kind is Kind.DELETE:
            return None
        for run in self._runs.values():
            other = run.record.request
            is_same_person = other.principal.id == request.principal.id
            is_same_work = other._replace(principal=request.principal) == request
            if is_same_person and is_same_work and run.record.stop is None:
                return run.record
        return None

    async def start(
        self, record: Record, patience: float = 0, confirmed: Moment | None = None
    ) -> None:
        """Start a draft. Its record is stored on return, unless the disk refuses that.

        Waits up to `patience` seconds for other jobs that are in its way. Raises OperationAborted,
        TooBusy or Unavailable.

        The job covers the files that exist at its start, or at the earlier moment `confirmed`: the
        start of a stopped job that it continues, or the time when a drive tested a condition.
        """
        storage = self.services.storage
        record.created_ms = storage.clock.now_ms()
        record.created_clock = await storage.tables.timestamps.next_durable()
        if confirmed is not None:  # A browser can send it, so it may lie in the future.
            record.created_ms = min(record.created_ms, confirmed.date_ms)
            record.created_clock = min(record.created_clock, confirmed.timestamp)
        for _ in range(int(patience / _POLL_SECONDS)):  # Jobs of other nodes signal no end.
            if self.hindrance(record.request) is None:
                break
            await asyncio.sleep(_POLL_SECONDS)
        if (hindrance := self.hindrance(record.request)) is not None:
            raise hindrance
        await self._claim(record)
        self._store.add(record.id, record)
        await self._launch(record).job.checkpoint()

    async def _claim(self, record: Record) -> None:
        """Announce a job to the other nodes. Raises OperationAborted if its place is taken."""
        self._starting[record.id] = record.request
        self._claims.add(record)
        try:
            # Without a quorum the job starts, and announces itself before its first step.
            with suppress(Unavailable):
                if not await self._claims.hold(record):
                    raise _overlap()
        except BaseException:
            await asyncio.shield(self._claims.withdraw(record))
            raise
        finally:
            del self._starting[record.id]

    def hindrance(self, request: Request) -> OperationAborted | TooBusy | None:
        """Return the error that says why a job can't start beside the active ones, if it can't."""
        others = [*(run.record.request for run in self._runs.values()), *self._starting.values()]
        places = Places.of(request)
        if any(places.excludes(Places.of(one)) for one in others) or self._claims.is_taken(request):
            return _overlap()
        people = [self._person(other) for other in others]
        if not _has_room(all_jobs=len(others), persons_jobs=people.count(self._person(request))):
            return TooBusy(
                coded("folder_job.too_many", "Too many jobs are running. Wait until one has ended.")
            )
        return None

    async def wait(self, record: Record, seconds: float) -> None:
        """Return when the job has ended, or after this time."""
        run = self._runs.get(record.id)
        if run is not None and run.job.task is not None:
            await asyncio.wait([run.job.task], timeout=seconds)

    async def cancel(self, record: Record) -> None:
        """Stop after the files that are being handled. What is done stays done."""
        if (run := self._runs.get(record.id)) is not None:
            run.cancel()
            await run.job.checkpoint()

    async def dismiss(self, record: Record) -> None:
        """Forget an ended job."""
        if not record.is_active and record.id in self._store.records:
            await self._store.forget(record.id)

    def _launch(self, record: Record) -> Run:
        record.launched_us = self.services.storage.clock.monotonic_us()
        turn = partial(self._turn, record.owner)
        run = Run(self.services, record, turn, self._claims)
        self._runs[record.id] = run
        run.job = Job(
            f"Folder {record.request.kind} {record.id}",
            run.work,
            partial(self._finish, run),
            progress=run.progress,
            delays_restart=True,
            sample=partial(record.note_time, self.services.storage.clock),
            save=partial(self._save, record),
        )
        self._runner.start_job(run.job)
        return run

    @asynccontextmanager
    async def _turn(self, owner: str) -> AsyncIterator[None]:
        async with self._turns.setdefault(owner, asyncio.Lock()), self._steps:
            yield

    async def _save(self, record: Record) -> None:
        """Store a record if its job has advanced, so that the disk can sleep while a job waits."""
        progress = (record.phase, record.passes, record.position, record.done.keys)
        was_clock_set_back = bool(record.behind_ms)
        mark = (progress, record.stop, was_clock_set_back, record.seen)
        await self._store.save(record.id, record, mark)

    async def _finish(self, run: Run, state: JobState, error: str | None) -> None:
        """Turn the record of an ended job into its report, and free the job's places."""
        record = run.record
        if error is not None:
            record.stop = Stop.ERROR
            record.message = error
        if record.stop is not None:
            state = JobState.CANCELED if record.stop is Stop.CANCELED else JobState.FAILED
        elif run.has_repeated and not record.done.failed:
            # Every file is done, but an attempt that was cut short did not count its files.
            record.done.files = max(record.done.files, record.total.files)
            record.done.size = max(record.done.size, record.total.size)
        log.info("%s: %s: %s", run.job.name, run.progress(), record.stop or state)
        # Only a job that can resume needs its plan for grants and links.
        record.fates = {}
        record.seen = {}
        record.unmerged = []
        try:
            await self._store.finish(record.id, replace(record, state=state))
        finally:
            await self._claims.withdraw(record)
            record.state = state  # Only now, so that whoever sees the end can start another job.
            del self._runs[record.id]
            if all(each.record.owner != record.owner for each in self._runs.values()):
                self._turns.pop(record.owner, None)
            self._on_end(record)
            self._store.make_room(REPORTS_MAX + len(self._runs), _displaced)
            await self._store.clean()


def _has_room(*, all_jobs: int, persons_jobs: int) -> bool:
    """Return whether a person may start a job, by the numbers of jobs that are active."""
    if persons_jobs == 0:
        return all_jobs < JOBS_MAX
    return persons_jobs < OWN_JOBS_MAX and all_jobs < SHARED_JOBS_MAX


def _displaced(ended: list[Record]) -> Record:
    """Return the oldest report of the person who has most."""
    reports = Counter(each.owner for each in ended)
    owner = max(reports, key=lambda person: reports[person])
    return next(each for each in ended if each.owner == owner)
