"""A mirror's settings and history, and the decisions that follow from them. Pure."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.records import stored
from garage_lite.core.schedule import Schedule
from garage_lite.core.text.message import said
from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.engine.report import Report

INTERVAL_SECONDS: Final = 3600
INTERVAL_SECONDS_MIN: Final = 10
SECONDS_MAX: Final = 366 * 86_400
GRACE_SECONDS_MIN: Final = 3600
FAILED_RUNS_MAX: Final = 4
"""After this many failed runs in a row, a mirror is behind. With retries that takes 7 minutes."""
CLOCK_MARGIN_MS: Final = 60_000
"""Allows for writes in progress at the start of a run, and for the clocks of other nodes."""
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9._-]{0,62}")


@dataclass(frozen=True, slots=True)
class Settings:
    """Raises InvalidArgument for unusable values."""

    name: str
    bucket_id: str
    endpoint: Endpoint
    remote_bucket: str
    remote_prefix: str = ""
    """Empty, or ends with a slash."""
    interval_s: int = INTERVAL_SECONDS
    alert_after_s: int = 0
    """0 stands for the default, which depends on the interval."""
    delete: bool = False
    bandwidth: str = "0"
    paused: bool = False

    def __post_init__(self) -> None:
        if not _NAME.fullmatch(self.name):
            raise InvalidArgument(
                "A mirror name must have at most 63 lowercase letters, digits, dots, dashes and "
                "underscores, and start with a letter or a digit."
            )
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._:-]{0,254}", self.remote_bucket):
            raise InvalidArgument("The name of the remote bucket is not valid.")
        if len(self.remote_prefix.encode()) > 512 or not self.remote_prefix.isprintable():
            raise InvalidArgument("The remote prefix is too long or has control characters.")
        if not INTERVAL_SECONDS_MIN <= self.interval_s <= SECONDS_MAX:
            raise InvalidArgument("The interval must be between 10 seconds and 366 days.")
        if self.alert_after_s and not self.interval_s < self.alert_after_s <= 2 * SECONDS_MAX:
            raise InvalidArgument(
                "The time until an alert must be longer than the interval, and at most two years."
            )

    @property
    def allowed_lag_s(self) -> int:
        return self.alert_after_s or self.interval_s + max(self.interval_s // 2, GRACE_SECONDS_MIN)

    def overlaps(self, other: Settings) -> bool:
        """Return whether both mirrors could write or delete the same remote key."""
        shorter, longer = sorted((self.remote_prefix, other.remote_prefix), key=len)
        same = (self.endpoint.url, self.remote_bucket) == (other.endpoint.url, other.remote_bucket)
        return same and longer.startswith(shorter)


@stored("report")
@dataclass(slots=True)
class Run:
    started_ms: int
    ended_ms: int = 0
    error: str | None = None
    report: Report = field(default_factory=Report)


@stored("last_run", is_checked=True)
@dataclass(slots=True)
class MirrorRecord:
    settings: Settings
    since_ms: int
    """When the mirror was created or resumed."""
    requested: bool = True
    """Whether a run is owed regardless of the schedule. It stays set until that run has ended."""
    last_run: Run | None = None
    good_ms: int | None = None
    """The start of the last complete run. The copy has all changes before that time."""
    compared_ms: int = 0
    """Objects that were last changed before this time have the same headers and tags there."""
    failed_runs: int = 0
    """Failed runs since the last complete one."""
    other_etags: bool = False
    """Whether the server's ETags have turned out not to be MD5 digests."""
    uploads: dict[str, str] = field(default_factory=dict)
    """The remote keys that may have an unfinished multipart upload, with its id or ""."""

    def next_run_ms(self, now_ms: int) -> int | None:
        """Return when the next run is due, or None if the mirror is paused."""
        if self.settings.paused:
            return None
        last = self.last_run
        if self.requested or last is None:
            return now_ms
        schedule = Schedule(self.settings.interval_s)
        return schedule.due_ms(now_ms, last.started_ms, last.ended_ms, self.failed_runs)

    def lag_s(self, now_ms: int) -> int:
        """Return the age of the copy, or of the mirror if it has no complete copy yet."""
        return max(0, now_ms - (self.since_ms if self.good_ms is None else self.good_ms)) // 1000

    def is_behind(self, now_ms: int) -> bool:
        if self.settings.paused:
            return False
        lag_s = min(self.lag_s(now_ms), (now_ms - self.since_ms) // 1000)
        return lag_s > self.settings.allowed_lag_s or self.failed_runs >= FAILED_RUNS_MAX

    def end_run(self, run: Run, now_ms: int) -> None:
        """Record a run. Its `error` is set if it stopped early."""
        counts = run.report.sum()
        if run.error is None and not counts.failed:
            self.compared_ms = run.started_ms - CLOCK_MARGIN_MS
        if run.error is None and (missing := counts.failed + counts.conflicts):
            first = run.report.failures[0]
            what = "1 object was" if missing == 1 else said(t"{missing} objects were")
            run.error = said(t"{what:message} not mirrored. {first.key!r}: {first.message:message}")
        run.ended_ms, self.last_run, self.requested = now_ms, run, False
        if run.error is None:
            self.good_ms, self.failed_runs = run.started_ms, 0
        else:
            self.failed_runs += 1
