"""A node's record of its backups, and the rules for when one is due or overdue. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from garage_lite.core.codec import decode, encode
from garage_lite.core.schedule import Schedule

TAG: Final = 1
STATE_NAME: Final = "backups"
INTERVAL_SECONDS_MIN: Final = 60
INTERVAL_SECONDS_MAX: Final = 366 * 86_400
RETRY_SECONDS: Final = 3600
"""Delay after a failed run, unless the interval is shorter."""
GRACE_SECONDS_MIN: Final = 600
"""A backup is overdue half an interval after it was due, but no sooner than this."""


class BackupSchedule(NamedTuple):
    folder: str
    interval_s: int
    since_ms: int
    """When the folder was chosen."""
    good_ms: int | None = None
    """The time of the newest complete backup in the folder."""
    run: int = 0
    """Grows before each run into the folder, and is stored in its backup. If the folder has a
    greater number than the node, the node has gone back to an older state."""


class GoodBackup(NamedTuple):
    """A complete backup, made by the schedule or by a command."""

    made_ms: int
    folder: str
    objects: int
    size: int


class FailedRun(NamedTuple):
    at_ms: int
    message: str


class Verification(NamedTuple):
    """The result of reading the whole scheduled backup."""

    at_ms: int
    error: str | None


class Progress(NamedTuple):
    """The progress of a backup, a verification or a restore."""

    phase: str
    """One of snapshot, metadata, blocks, cleanup, verify and restore."""
    done: int = 0
    total: int = 0
    """The number of blocks or metadata pieces in this phase, or 0 if it is unknown."""
    size: int = 0
    """Bytes copied or read so far."""


@dataclass(frozen=True, slots=True)
class BackupRecord:
    schedule: BackupSchedule | None = None
    last_good: GoodBackup | None = None
    failure: FailedRun | None = None
    """The failure of the last run into the scheduled folder, if it failed."""

    def is_due(self, now_ms: int) -> bool:
        """Return whether to start a run. Recorded times in the future do not delay it."""
        if self.schedule is None:
            return False
        failures = int(self.failure is not None)
        last_ms = self.failure.at_ms if self.failure else self.schedule.good_ms
        rule = Schedule(self.schedule.interval_s, retry_first_s=RETRY_SECONDS)
        return last_ms is None or rule.due_ms(now_ms, last_ms, last_ms, failures) == now_ms

    def is_overdue(self, now_ms: int) -> bool:
        if self.schedule is None:
            return False
        _, interval_s, since_ms, good_ms, _ = self.schedule
        allowed_s = interval_s + max(interval_s // 2, GRACE_SECONDS_MIN)
        return now_ms > (since_ms if good_ms is None else good_ms) + 1000 * allowed_s

    def overdue_folder(self, now_ms: int) -> str | None:
        return self.schedule.folder if self.schedule and self.is_overdue(now_ms) else None

    @property
    def run(self) -> int:
        return 0 if self.schedule is None else self.schedule.run

    def scheduled(
        self, folder: str, interval_s: int, now_ms: int, run_found: int | None = 0
    ) -> BackupRecord:
        """`run_found` is the run number of the backup in the folder, or None if it has none."""
        run = max(self.run, run_found or 0)
        if self.schedule and self.schedule.folder == folder and run_found is not None:
            schedule = self.schedule._replace(interval_s=interval_s, run=run)
        else:
            schedule = BackupSchedule(folder, interval_s, now_ms, run=run)
        return replace(self, schedule=schedule, failure=None)

    def begun(self, folder: str, now_ms: int) -> BackupRecord:
        """The number follows the clock, so that two copies of a node don't use the same one."""
        if self.schedule is None or self.schedule.folder != folder:
            return self
        return replace(self, schedule=self.schedule._replace(run=max(self.run + 1, now_ms)))

    def succeeded(self, backup: GoodBackup) -> BackupRecord:
        if self.schedule is None or self.schedule.folder != backup.folder:
            return replace(self, last_good=backup)
        schedule = self.schedule._replace(good_ms=backup.made_ms)
        return replace(self, schedule=schedule, last_good=backup, failure=None)

    def failed(self, folder: str, failure: FailedRun) -> BackupRecord:
        if self.schedule is None or self.schedule.folder != folder:
            return self
        return replace(self, failure=failure)

    def encode(self) -> bytes:
        return encode(TAG, [self.schedule, self.last_good, self.failure])

    @classmethod
    def decode(cls, data: bytes | None) -> BackupRecord:
        if data is None:
            return cls()
        schedule, good, failure = decode(data, TAG)
        return cls(
            BackupSchedule(*schedule) if schedule else None,
            GoodBackup(*good) if good else None,
            FailedRun(*failure) if failure else None,
        )
