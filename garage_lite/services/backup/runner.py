"""The scheduled jobs of one destination: which are due, and the one that is active.

`dispatcher.py` decides when they start and stop, and `jobs.py` has their work.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import (
    SAMPLE_SECONDS,
    BackupRecord,
    BackupSchedule,
    FailedRun,
    Progress,
)
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS
from garage_lite.services.backup import jobs
from garage_lite.services.backup.caches import with_sound_cache
from garage_lite.services.backup.destinations import Destinations
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.priorities import Claim, Kind

log = logging.getLogger(__name__)

_DAMAGE_NOTED: Final = (
    "A verification has found damage in the backup. The next backup repairs it. To start one now,"
    " run `garage-lite backup run`."
)


class Runner:
    def __init__(
        self,
        known: Destinations,
        schedule: BackupSchedule,
        source: jobs.OpenSource,
        changed: Callable[[], None],
    ) -> None:
        """`changed` is called when another job may have become able to start."""
        self._known, self._source, self._changed = known, source, changed
        self.address = schedule.address
        self.active: Claim | None = None
        self.progress: Progress | None = None
        """That of the active job."""
        self.job: Job | None = None
        self.looking: asyncio.Task[None] | None = None
        self._requested = {Kind.RUN} if schedule.is_requested else set[Kind]()
        if schedule.is_verification_requested:
            self._requested.add(Kind.VERIFICATION)
        self._claims: dict[Kind, Claim] = {}
        self._is_present = False
        """Whether the folder was there when last seen. A disk may return while the node is off."""
        self._good_ms = schedule.good_ms
        self._checked_s = self._now_s()
        self._rest_until_s = 0.0

    def _now_s(self) -> float:
        return self._known.host.clock.monotonic_us() / 1e6

    # --- the state

    @property
    def is_paused(self) -> bool:
        schedule = self._known.record.find(self.address)
        return schedule is not None and schedule.paused_ms is not None

    @property
    def state(self) -> str:
        if self.active is not None and not (self.is_paused and self.active.is_stopping):
            return "running" if self.active.kind is Kind.RUN else "verifying"
        if self.is_paused:
            return "paused"
        return "waiting" if self._requested or self._ready() else "idle"

    def is_requested(self, kind: Kind) -> bool:
        return kind in self._requested

    def request(self, kind: Kind) -> None:
        """Ask for a job. One of that kind that is active fulfils the request."""
        self._requested.add(kind)
        self._claim(kind).is_urgent = self.active is None or self.active.kind is not kind

    def with_requests(self, record: BackupRecord) -> BackupRecord:
        return record.changed(
            self.address,
            is_requested=Kind.RUN in self._requested,
            is_verification_requested=Kind.VERIFICATION in self._requested,
        )

    def _claim(self, kind: Kind) -> Claim:
        return self._claims.setdefault(kind, Claim(kind, self.address, self._now_s()))

    def waiting(self, now_ms: int | None) -> list[Claim]:
        """Return the jobs that could start. `now_ms` is None while the clock can't be trusted."""
        schedule = self._known.record.find(self.address)
        if schedule is None or self.is_paused:
            return []
        wanted = self._requested | {kind for kind, each in self._claims.items() if each.stops}
        if self._is_run_due(schedule, now_ms):
            wanted.add(Kind.RUN)
        if self._is_check_due(schedule, now_ms):
            wanted.add(Kind.CHECK)
        if self.active is not None:
            wanted.add(self.active.kind)
        self._claims = {kind: self._claim(kind) for kind in sorted(wanted)}
        return self._ready()

    def _ready(self) -> list[Claim]:
        # The rest lets blocks be deleted between runs that take longer than their interval.
        is_resting = self._now_s() < self._rest_until_s
        return [
            each
            for each in self._claims.values()
            if each is not self.active and (each.kind in self._requested or not is_resting)
        ]

    def _is_check_due(self, schedule: BackupSchedule, now_ms: int | None) -> bool:
        if now_ms is None:
            return schedule.is_checked and self._now_s() - self._checked_s >= SAMPLE_SECONDS
        return schedule.is_sample_due(now_ms)

    async def _verify(self) -> None:
        """Request a verification, which a run needs after damage in unknown files."""
        self._requested.add(Kind.VERIFICATION)
        await self._known.note(self.with_requests)

    def _is_run_due(self, schedule: BackupSchedule, now_ms: int | None) -> bool:
        is_new_policy = schedule.is_retention_pending and schedule.failure is None
        return is_new_policy or (now_ms is not None and schedule.is_due(now_ms))

    # --- the active job

    def start(self, claim: Claim) -> None:
        known, address = self._known, self.address
        claim.since_s, claim.is_urgent = self._now_s(), False
        work: Callable[[], Coroutine[Any, Any, None]]
        if claim.kind is Kind.RUN:
            name, phase = "Backup", "snapshot" if address.startswith("/") else "connect"
            work = partial(jobs.back_up, known, address, self._source, self._report, self._verify)
        else:
            name, phase, sample = "Backup verification", "verify", claim.kind is Kind.CHECK
            work = partial(jobs.verify, known, address, self._report, sample=sample)
        work = partial(with_sound_cache, work)
        self.active, self.progress = claim, Progress(phase)
        job = Job(name, work, partial(self._finish, claim), progress=self._progress_text)
        self.job = known.node.workers.runner.start_job(job)

    def stop(self) -> None:
        """Cancel the active job, if there is one, so that it starts again later."""
        if self.active is not None and self.job is not None:
            self.active.is_stopping = True
            self.job.cancel()

    def _report(self, progress: Progress) -> None:
        if self.active is not None:
            if progress != self.progress:
                self.active.progressed_s = self._now_s()
            self.progress = progress

    def _progress_text(self) -> str:
        return f"{found.done}/{found.total}" if (found := self.progress) and found.total else ""

    async def _finish(self, claim: Claim, state: JobState, error: str | None) -> None:
        try:
            if state is JobState.CANCELED:
                claim.since_s, claim.is_stopping = self._now_s(), False
                claim.stops += 1
                return
            if claim.kind is Kind.RUN:
                await self._end_run(error)
            else:
                sample, self._checked_s = claim.kind is Kind.CHECK, self._now_s()
                await jobs.end_verification(self._known, self.address, error, sample=sample)
            self._requested.discard(claim.kind)
            await self._known.note(self.with_requests)
            if claim.kind is Kind.RUN and error is not None:
                await self.look_at_folder()
            self._claims.pop(claim.kind, None)
        finally:
            self.active = self.progress = None
            self._changed()

    async def _end_run(self, error: str | None) -> None:
        if error is not None:
            log.error("The backup into %s failed: %s", self.address, error)
            await self._known.note_failure(self.address, error)
        if (schedule := self._known.record.find(self.address)) is not None:
            self._good_ms = schedule.good_ms
        self._is_present, self._rest_until_s = True, self._now_s() + POLL_SECONDS

    # --- between jobs

    def look(self) -> None:
        """Notice what has happened at the destination, in a task because its disk may hang."""
        if self.active is None and (self.looking is None or self.looking.done()):
            self.looking = asyncio.create_task(self._look())

    async def _look(self) -> None:
        try:
            if not (self.is_paused or Kind.VERIFICATION in self._requested):
                await self.look_at_folder()
            schedule = self._known.record.find(self.address)
            if schedule is not None and schedule.good_ms != self._good_ms and self.active is None:
                self._good_ms = schedule.good_ms
                await jobs.follow_command(self._known, self.address)
        except Exception as error:
            is_bug = not isinstance(error, GarageLiteError | OSError)
            log.error("%s can't be examined: %s", self.address, error, exc_info=is_bug)

    async def look_at_folder(self) -> None:
        """Count damage that the command `backup verify` has noted as a failed run. After a failure,
        request a run as soon as a missing folder is there again, or its disk takes writes again."""
        known, address, job = self._known, self.address, self.job
        before = known.record.find(address)
        if before is None or not before.is_folder:
            return
        folder = await known.open(Location(address, on=known.disks.of(address)))
        refused_writes = known.disks.refuses_writes(address)
        is_there = await folder.is_folder_there()
        if self.job is not job:  # A job has started meanwhile, and will know better.
            return
        if refused_writes and not known.disks.refuses_writes(address):
            self._is_present = False
        if before.failure is not None:
            if is_there and not self._is_present:
                self._requested.add(Kind.RUN)
                self._changed()
            self._is_present = is_there
            return
        self._is_present = True
        if is_there and await folder.is_folder_damaged() and self.job is job:
            failure = FailedRun(known.host.clock.now_ms(), _DAMAGE_NOTED)
            await known.note(
                lambda now: now.failed(address, failure) if now.find(address) == before else now
            )
