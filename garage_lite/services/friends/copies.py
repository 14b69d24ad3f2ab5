"""Runs the imports and exports of guests' backups as jobs, and keeps their reports.

A copy does not resume after a restart, because its disk may be gone. It is reported as stopped.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Final, Literal

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ports import Clock
from garage_lite.core.records import stored
from garage_lite.core.text.message import coded
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles, JobStore
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.services.friends.record import Friend, key_pair
lazy from garage_lite.web.admin.api.friends import FriendCopy

log = logging.getLogger(__name__)

Kind = Literal["import", "export"]

REPORT_MS: Final = 7 * 24 * 3600 * 1000
"""An older report is no longer shown after a restart."""
STOPPED: Final[dict[Kind, str]] = {
    "import": coded("friend.import_stopped", "The import stopped before the end."),
    "export": coded("friend.export_stopped", "The copy stopped before the end. Start it again."),
}


@dataclass(slots=True, kw_only=True)
class Copy:
    total_bytes: int
    done_bytes: int = 0
    is_running: bool = True
    is_canceled: bool = False
    error: str | None = None
    """None only while it runs, and if it is complete."""
    can_cancel: bool = True
    job: Job | None = None

    def as_json(self) -> FriendCopy:
        return {
            "isRunning": self.is_running,
            "isCanceled": self.is_canceled,
            "doneBytes": self.done_bytes,
            "totalBytes": self.total_bytes,
            "error": self.error,
        }


def _name(friend: Friend, kind: Kind) -> str:
    """A new friend of the same name has another key."""
    return f"{kind}-{key_pair(friend.seed).node.hex()[:16]}"


@stored(is_checked=True, key=lambda name: re.sub("_(.)", lambda found: found[1].upper(), name))
@dataclass(frozen=True, slots=True)
class CopyReport:
    saved_ms: int
    total_bytes: int
    done_bytes: int
    is_running: bool
    is_canceled: bool
    error: str | None


class Copies:
    """The last copy of each kind for each friend. A disk error costs only a report."""

    def __init__(self, runner: WorkerRunner, files: JobFiles, clock: Clock) -> None:
        self._runner, self._store, self._clock = runner, JobStore(CopyReport, files), clock
        self._last: dict[tuple[bytes, Kind], Copy] = {}

    async def load(self, friend: Friend) -> None:
        for kind in STOPPED:
            try:
                saved = await self._store.read(_name(friend, kind))
                if saved is not None and abs(self._clock.now_ms() - saved.saved_ms) < REPORT_MS:
                    self._last[friend.seed, kind] = Copy(
                        total_bytes=saved.total_bytes,
                        done_bytes=saved.done_bytes,
                        is_running=False,
                        is_canceled=saved.is_canceled,
                        error=STOPPED[kind] if saved.is_running else saved.error,
                    )
            except (GarageLiteError, OSError, ValueError) as error:
                log.error("The report of the %s for %s can't be read: %r", kind, friend.name, error)

    def last(self, friend: Friend, kind: Kind) -> Copy | None:
        return self._last.get((friend.seed, kind))

    async def start(
        self, friend: Friend, kind: Kind, copy: Copy, work: Callable[[], Coroutine[Any, Any, None]]
    ) -> None:
        async def save() -> None:
            facts = copy.total_bytes, copy.done_bytes, copy.is_running, copy.is_canceled, copy.error
            await self._store.save(_name(friend, kind), CopyReport(self._clock.now_ms(), *facts))

        async def finish(state: JobState, error: str | None) -> None:
            copy.is_running, copy.is_canceled = False, state is JobState.CANCELED
            copy.error = None if state is JobState.FINISHED else error or STOPPED[kind]
            await save()

        def progress() -> str:
            return f"{copy.done_bytes / (copy.total_bytes or 1):.2%}"

        name = f"{kind.title()} of the backup of {friend.name}"
        copy.job = Job(name, work, finish, progress=progress, save=save, delays_restart=True)
        # On a full disk, the last copy's report must not pass for this one's.
        await self._store.forget(_name(friend, kind))
        await copy.job.checkpoint()
        self._last[friend.seed, kind] = copy
        self._runner.start_job(copy.job)

    def cancel(self, friend: Friend) -> list[Job]:
        """Cancel the friend's running copies, and return their jobs."""
        jobs = []
        for kind in STOPPED:
            if (copy := self.last(friend, kind)) and copy.is_running and copy.job:
                jobs.append(copy.job)
                if copy.can_cancel:
                    copy.job.cancel()
        return jobs

    async def forget(self, friend: Friend) -> None:
        """End the copies of a friend that was removed, and delete their reports."""
        for kind in STOPPED:
            if (copy := self._last.pop((friend.seed, kind), None)) and copy.job:
                copy.job.interrupt()
                await copy.job.wait()
            await self._store.forget(_name(friend, kind))

    async def stop(self) -> None:
        for job in [each.job for each in self._last.values() if each.job]:
            job.interrupt()
            await job.wait()
