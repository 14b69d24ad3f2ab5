"""The scheduled jobs of one destination: which are due, and the one that is active.

`dispatcher.py` decides when they start and stop, and `jobs.py` has their work.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Literal

from garage_lite.core.backoff import backoff
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import (
    PROGRESS_SECONDS,
    BackupRecord,
    BackupSchedule,
    FailedRun,
    Progress,
)
from garage_lite.core.health.losses import LossKind
from garage_lite.core.text.message import shortened
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS
from garage_lite.services.backup.due import SAMPLE_SECONDS, is_checked, is_run_due, is_sample_due
from garage_lite.services.backup.errors import BackupInUse
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import DestinationFull, DestinationUnreachable
from garage_lite.services.backup.repository.caches import with_sound_cache
from garage_lite.services.backup.repository.traffic import observing
from garage_lite.services.backup.schedule import jobs
from garage_lite.services.backup.schedule.destinations import MESSAGE_CHARS_MAX, Destinations
from garage_lite.services.backup.schedule.priorities import Claim, Kind, Obstacle, obstacle_of
from garage_lite.services.backup.time_left import Meter, amount_text
lazy from garage_lite.services.backup.schedule.rotation import Rotation

log = logging.getLogger(__name__)

_LONG_SECONDS: Final = 60
"""A run that still copies after this long is continued soon, whatever ends it."""
_LOCKED_SECONDS: Final = 60
"""The delay after the backup was found in use. It grows with the work that was wasted."""
_RETRY_SECONDS: Final = (30, 300)
"""The first and the longest delay before a run that was cut off continues."""
_RETRIES_MAX: Final = 288
"""After a day without progress, the schedule's own delay applies."""
_DAMAGE_NOTED: Final = (
    "A verification has found damage in the backup. The next backup repairs it. To start one now,"
    " run `garage-lite backup run`."
)


@dataclass(slots=True)
class _Attempt:
    """What is known about a job since it last started."""

    meter: Meter
    copied_s: float | None = None
    """When it last transferred data, if it had been active for _LONG_SECONDS by then."""
    error: type[GarageLiteError] = GarageLiteError
    asked_s: float = 0
    """The Retry-After of the response that ended it."""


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
        self.job: Job | None = None
        self.looking: asyncio.Task[None] | None = None
        self._requested = {Kind.RUN} if schedule.is_requested else set[Kind]()
        if schedule.is_verification_requested:
            self._requested.add(Kind.VERIFICATION)
        self._claims: dict[Kind, Claim] = {}
        self._is_present = False
        """Whether the folder was there when last seen. A disk may return while the node is off."""
        self._rotation = Rotation(known, self.address)
        self._good_ms = schedule.good_ms
        self._checked_s = self._now_s()
        self._rest_until_s = self._locked_until_s = self._retry_s = 0.0
        self._retries = 0
        self._attempt = _Attempt(Meter(Progress("connect")))

    def _now_s(self) -> float:
        return self._known.host.clock.monotonic_us() / 1e6

    # --- the state

    @property
    def is_paused(self) -> bool:
        schedule = self._known.record.find(self.address)
        is_trial = self._known.node.platform.is_trial_restore
        return is_trial or (schedule is not None and schedule.paused_ms is not None)

    @property
    def state(self) -> Literal["idle", "waiting", "running", "verifying", "paused"]:
        if self.active is not None and not (self.is_paused and self.active.is_stopping):
            return "running" if self.active.kind is Kind.RUN else "verifying"
        if self.is_paused:
            return "paused"
        return "waiting" if self._requested or self._ready() or self._is_stopped() else "idle"

    @property
    def progress(self) -> Progress | None:
        """That of the active job."""
        is_active = self.state in ("running", "verifying")
        return self._attempt.meter.at(self._now_s()) if is_active else None

    def obstacle(self, active: Sequence[Claim]) -> tuple[Kind, Obstacle] | None:
        """Return the first job that waits, and why. One that is about to start does not count."""
        if self.state != "waiting":
            return None
        now_s = self._now_s()
        for kind, claim in sorted(self._claims.items()):
            if now_s < self._locked_until_s:
                return kind, Obstacle.LOCK
            if (found := obstacle_of(claim, active, now_s)) is not None:
                return kind, found
        return None

    def _is_stopped(self) -> bool:
        return any(each.stops for each in self._claims.values())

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
        if self._now_s() < self._locked_until_s:
            return []
        # The rest lets blocks be deleted between runs that take longer than their interval.
        is_resting = self._now_s() < self._rest_until_s
        return [
            each
            for each in self._claims.values()
            if each is not self.active and (each.kind in self._requested or not is_resting)
        ]

    def _is_check_due(self, schedule: BackupSchedule, now_ms: int | None) -> bool:
        if now_ms is None:
            is_late = self._now_s() - self._checked_s >= SAMPLE_SECONDS
            is_requested = schedule.is_check_requested and not schedule.is_away
            return is_checked(schedule) and (is_late or is_requested)
        return is_sample_due(schedule, now_ms)

    async def _verify(self) -> None:
        """Request a verification, which a run needs after damage in unknown files."""
        self._requested.add(Kind.VERIFICATION)
        await self._known.note_fields(self.address, full_check=None)  # It may have passed them.
        await self._known.note(self.with_requests)

    def _is_run_due(self, schedule: BackupSchedule, now_ms: int | None) -> bool:
        is_new_policy = schedule.is_retention_pending and schedule.failure is None
        if schedule.is_away:
            return False
        is_retry = schedule.is_unfinished and self._now_s() >= self._retry_s
        has_loss = any(each.kind is not LossKind.REPAIRED for each in self._known.node.losses.open)
        has_loss |= self._known.node.workers.is_any_repairing()
        is_due = now_ms is not None and (
            is_retry or is_run_due(schedule, now_ms, has_loss=has_loss)
        )
        return is_new_policy or is_due

    # --- the active job

    def start(self, claim: Claim) -> None:
        known, address = self._known, self.address
        claim.start(self._now_s())
        work: Callable[[], Coroutine[Any, Any, None]]
        if claim.kind is Kind.RUN:
            name, phase = "Backup", "snapshot" if address.startswith("/") else "connect"
            work = partial(jobs.back_up, known, address, self._source, self._report, self._verify)
        else:
            name, phase, sample = "Backup verification", "verify", claim.kind is Kind.CHECK
            work = partial(jobs.verify, known, address, self._report, sample=sample)
        self.active, self._attempt = claim, _Attempt(Meter(Progress(phase)))
        finish, save = partial(self._finish, claim), self._save if claim.kind is Kind.RUN else None
        job = Job(name, partial(self._work, work), finish, progress=self._progress_text, save=save)
        self.job = known.node.workers.runner.start_job(job)

    async def _work(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        await self._known.disks.measure_once(self.address)
        try:
            with observing(self._note_traffic):
                await with_sound_cache(work)
        except GarageLiteError as error:
            self._attempt.error = type(error)
            self._attempt.asked_s = getattr(error.__cause__, "retry_after_s", 0)
            raise

    def stop(self) -> None:
        """Cancel the active job, if there is one, so that it starts again later."""
        if self.active is not None and self.job is not None:
            self.active.is_stopping = True
            self.job.cancel()

    def _note_traffic(self, _: int) -> None:
        if self.active is not None:
            self.active.progressed_s = self._now_s()

    def _report(self, progress: Progress) -> None:
        if (claim := self.active) is None:
            return
        attempt, now_s = self._attempt, self._now_s()
        if progress != (last := attempt.meter.last):
            claim.progressed_s = now_s
        # A link that breaks in the middle of every pack must not put off the alert.
        is_more = progress.size - progress.pending_size > last.size - last.pending_size
        if is_more and now_s - claim.since_s >= _LONG_SECONDS:
            attempt.copied_s = now_s
        attempt.meter.update(progress, now_s)

    def _progress_text(self) -> str:
        if (found := self.progress) is None:
            return ""
        parts = found.total and f"{found.done}/{found.total}", amount_text(found)
        return ", ".join(each for each in parts if each)

    async def _save(self) -> None:
        """Record that a long run makes progress. The outage before it is then over."""
        known, copied_s = self._known, self._attempt.copied_s
        schedule, now_ms = known.record.find(self.address), known.host.clock.now_ms()
        if schedule is None or copied_s is None or self._now_s() - copied_s > _LONG_SECONDS:
            return
        if schedule.failure is not None and (schedule.is_unfinished or schedule.good_ms is None):
            await known.note_fields(self.address, failure=None)
        if abs(now_ms - (schedule.progressed_ms or 0)) >= 1000 * PROGRESS_SECONDS:
            await known.note_fields(self.address, progressed_ms=now_ms)

    async def _finish(self, claim: Claim, state: JobState, error: str | None) -> None:
        try:
            if is_locked := self._attempt.error is BackupInUse:
                log.info("A scheduled job waits: %s", error)
                wasted_s = self._now_s() - claim.since_s
                self._locked_until_s = self._now_s() + min(_LOCKED_SECONDS + 5 * wasted_s, 3600)
            if is_locked or state is JobState.CANCELED:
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
            self.active = None
            self._changed()

    async def _end_run(self, error: str | None) -> None:
        known, attempt, now_s = self._known, self._attempt, self._now_s()
        self._is_present, self._rest_until_s = True, now_s + POLL_SECONDS
        is_away = error is not None and await self._rotation.note_if_away()
        if (schedule := known.record.find(self.address)) is None:
            return
        has_ended = error is None or issubclass(attempt.error, jobs.Incomplete | DestinationFull)
        has_copied = attempt.copied_s is not None
        # `look_at_folder` notices when a disk is back.
        is_outage = issubclass(attempt.error, DestinationUnreachable) and not schedule.is_folder
        self._retries = 1 if has_copied or not schedule.is_unfinished else self._retries + 1
        is_retried = self._retries <= _RETRIES_MAX
        pause_s = max(backoff(self._retries, *_RETRY_SECONDS), attempt.asked_s)
        self._retry_s = now_s + pause_s if is_retried else math.inf
        self._good_ms, failure = schedule.good_ms, schedule.failure
        fields: dict[str, Any] = {"is_unfinished": not has_ended and (has_copied or is_outage)}
        fields["is_away"] = is_away
        if has_ended:
            fields["progressed_ms"] = None
        if error is not None and not is_away:
            new = FailedRun(known.host.clock.now_ms(), shortened(error, MESSAGE_CHARS_MAX))
            # The early retries of an outage write nothing, so that the node's disk can sleep.
            is_early = not (Kind.RUN in self._requested or is_run_due(schedule, new.at_ms))
            is_same = failure is not None and failure.message == new.message
            if schedule.is_incomplete or not (is_early and is_same):
                log.error("The backup into %s failed: %s", self.address, error)
                fields |= schedule.failure_fields(new)
        await known.note_fields(self.address, **fields)

    # --- between jobs

    def look(self) -> None:
        """Notice what has happened at the destination, in a task because its disk may hang."""
        if self.active is None and (self.looking is None or self.looking.done()):
            self.looking = asyncio.create_task(self._look())

    async def _look(self) -> None:
        try:
            if self.is_paused or Kind.VERIFICATION in self._requested:
                await self._known.disks.measure_once(self.address)
            else:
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
        if before.is_rotated:
            if not is_there and await self._rotation.note_if_away():
                return
            if await self._rotation.note_return(before):
                self._requested.add(Kind.RUN)
                self._changed()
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
