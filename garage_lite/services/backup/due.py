"""Decides when a destination's next run and check are due, and how much a check reads. No I/O."""

from __future__ import annotations

from typing import Final

from garage_lite.core.health.backups import FRIEND_PREFIX, INTERVAL_SECONDS_MIN, BackupSchedule
from garage_lite.core.schedule import Schedule
from garage_lite.core.text.message import value_of

RETRY_SECONDS: Final = 3600
"""Delay after a failed run, unless the interval is shorter."""
SAMPLE_SECONDS: Final = 86_400
"""Interval at which the next part of a backup is read back. After an error, a quarter."""
SAMPLE_BYTES_MIN: Final = 16 << 20
REPAIRING: Final = "backup.repairing"
"""The code of the problem of a run that lacks blocks which a repair may yet bring back."""


def problem_codes(message: str) -> set[str]:
    """Return the codes of the problems that the message of an incomplete run names."""
    return set(value_of(message, "problems").split())


def is_run_due(schedule: BackupSchedule, now_ms: int, *, has_loss: bool = True) -> bool:
    """Return whether to start a run. Recorded times in the future do not delay it.

    An incomplete run mostly has a lasting cause, so its retries soon end. That does not hold
    once the node no longer has the unaccepted loss or the repair that the run has named.
    """
    if schedule.is_away:
        return False
    failure, pause_s = schedule.failure, RETRY_SECONDS
    names_loss = failure is not None and "backup.own_loss" in problem_codes(failure.message)
    if schedule.is_incomplete and (has_loss or not names_loss):
        pause_s *= 6 ** min(max(schedule.incomplete_runs - 1, 0), 6)
    if failure is not None and REPAIRING in problem_codes(failure.message) and not has_loss:
        pause_s = INTERVAL_SECONDS_MIN
    last_ms = failure.at_ms if failure else schedule.good_ms
    rule = Schedule(schedule.interval_s, pause_s, pause_s)
    failures = int(failure is not None)
    return last_ms is None or rule.due_ms(now_ms, last_ms, last_ms, failures) == now_ms


def is_checked(schedule: BackupSchedule) -> bool:
    """Return whether it gets the daily check. Backups that stay incomplete need it too."""
    if schedule.failure is not None:
        return schedule.is_incomplete
    return schedule.good_ms is not None


def is_sample_due(schedule: BackupSchedule, now_ms: int) -> bool:
    """A server is first checked at once, to show that it returns what it has accepted."""
    if not is_checked(schedule) or schedule.is_away:
        return False
    if schedule.is_check_requested:
        return True
    if schedule.verification is None and schedule.check is None and not schedule.is_folder:
        return True
    ended_ms = schedule.check and schedule.check.ended_ms
    at_ms, error, _ = schedule.verification or (ended_ms or schedule.since_ms, None, True)
    is_settled = error is None or schedule.has_only_older_damage
    rule = Schedule(SAMPLE_SECONDS if is_settled else SAMPLE_SECONDS // 4)
    return rule.due_ms(now_ms, at_ms, at_ms) == now_ms


def pass_days(address: str) -> int:
    """Return the number of daily checks that read a whole backup.

    With 2 TB, each reads 22 GB from a disk, or 5.5 GB from a friend, which takes 73 minutes at
    10 Mbps. Providers charge for downloads, so an S3 server gets the longest time: 82 GB a month.
    """
    if address.startswith("/"):
        return 90
    return 365 if address.startswith(FRIEND_PREFIX) else 730


def check_share(address: str, total: int, last_ms: int | None, now_ms: int) -> int:
    """Return how many of a backup's bytes to read now, if the last check ended at `last_ms`.

    It follows the time between the checks, so a repeated one costs little. At most one missed day
    is made up for, which also bounds the effect of a wrong clock.
    """
    day_ms = 1000 * SAMPLE_SECONDS
    passed_ms = day_ms if last_ms is None or now_ms <= last_ms else now_ms - last_ms
    share = -(-total * min(passed_ms, 2 * day_ms) // (day_ms * pass_days(address)))
    return max(share, SAMPLE_BYTES_MIN)
