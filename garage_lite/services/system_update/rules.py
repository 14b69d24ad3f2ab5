"""Decides when a box may restart for a system update, and what counts as a problem. No I/O.

Durations are measured in daily runs or in uptime. A wrong clock, an old image or months without
power therefore raise no alert.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

from garage_lite.services.auto_update.rules import Wait, is_night
from garage_lite.services.system_update.facts import Facts, kernel_number
from garage_lite.services.system_update.support import Support
lazy from garage_lite.web.admin.api.updates import UpdateStatus

DAY_SECONDS: Final = 86_400
SETTLED_SECONDS: Final = 6 * 3600
"""The least uptime before a restart. It is longer than the night, so restarts can't loop."""
PATIENCE_SECONDS: Final = 3 * DAY_SECONDS
"""How long one job, or a clock that can't be trusted, puts off a restart."""
NODE_START_SECONDS: Final = 3600
"""How long a node that does not run may be starting or restarting."""
OVERDUE_DAYS: Final = 7
SUPPORT_WARNING_DAYS: Final = 365

REASONS: Final = {
    Wait.NIGHT: "The box restarts at night, between 2:00 and 5:00.",
    Wait.STARTED: "The restart waits because the box or its node has only just started.",
    Wait.CLOCK: "The restart waits because a node's clock is wrong.",
    Wait.BACKUP: "The restart waits for a running backup or restore.",
    Wait.JOB: "The restart waits for a running job, such as a restore or a move to another disk.",
    Wait.INSTALLING: "The restart waits until an installation on this box has finished.",
    Wait.UNHEALTHY: "The restart waits until all nodes are online and healthy.",
    Wait.OTHER_UPDATE: "The restart waits for a node that is updating or has just started.",
    Wait.FAILED_ELSEWHERE: (
        "The new kernel did not start on another node, so the restart waits for a later one."
    ),
}
_ERRORS: Final = {
    "repair": "An interrupted installation could not be finished.",
    "lists": "Debian's package lists could not be fetched. Check the network and the clock.",
    "install": "Some updates could not be installed.",
    "space": "The card that holds the system is full.",
}
NOT_RUNNING: Final = "The daily update does not run."


class Moment(NamedTuple):
    now_ms: int
    is_clock_trusted: bool
    uptime_s: float
    """The machine's."""
    running_s: float
    """This process's."""


def wait_for_night(now: Moment, utc_offset_ms: int, waited_s: float) -> Wait | None:
    """A clock that stays wrong still has one night a day, which is better than no restart."""
    if not now.is_clock_trusted and waited_s < PATIENCE_SECONDS:
        return Wait.CLOCK
    if not is_night(now.now_ms, utc_offset_ms):
        return Wait.NIGHT
    return Wait.STARTED if now.uptime_s < SETTLED_SECONDS else None


def utc_offset_of_peers(statuses: Sequence[UpdateStatus]) -> int | None:
    """Return the owner's UTC offset in minutes, as far as the other nodes know it.

    A build without a release address reports it only for its system, where 0 may mean unknown.
    """
    chosen = [each["utcOffsetMinutes"] for each in statuses]
    systems = [system for each in statuses if (system := each.get("system"))]
    chosen += [each["nightUtcOffsetMinutes"] or None for each in systems]
    return next((minutes for minutes in chosen if minutes is not None), None)


def kernel_to_try(facts: Facts, running: str) -> str | None:
    """Return the kernel that the next start tries for the first time."""
    newest = facts.newest_kernel
    is_new = newest and kernel_number(newest) > kernel_number(running)
    return newest if is_new and newest != facts.failed_kernel else None


def wait_for_systems(statuses: Sequence[UpdateStatus], kernel: str | None) -> Wait | None:
    """Judge the other flashed boxes. Other installations report no system."""
    systems = [system for each in statuses if (system := each.get("system"))]
    failed = [kernel_number(each["failedKernel"] or "") for each in systems]
    if kernel and kernel_number(kernel) in failed:
        return Wait.FAILED_ELSEWHERE
    return Wait.JOB if any(each["jobRunning"] for each in systems) else None


def last_error(facts: Facts) -> str | None:
    return _ERRORS.get(facts.error, _ERRORS["install"]) if facts.failures else None


def why_outdated(facts: Facts, now: Moment) -> str | None:
    """Return why the system has gone without updates for a week, or None if it has not."""
    if facts.failures >= OVERDUE_DAYS:
        return last_error(facts)
    overdue_s = OVERDUE_DAYS * DAY_SECONDS
    if facts.last_run_uptime_s is not None:
        return NOT_RUNNING if now.uptime_s - facts.last_run_uptime_s >= overdue_s else None
    # A box that is switched off every day makes up for a missed run within an hour of its start.
    is_old = facts.ran_s is not None and now.now_ms / 1000 - facts.ran_s >= overdue_s
    has_missed = is_old and now.is_clock_trusted and now.uptime_s >= SETTLED_SECONDS
    return NOT_RUNNING if has_missed or now.running_s >= overdue_s else None


def support_stage(support: Support, now_ms: int) -> str:
    """Return "supported", "ending" or "ended"."""
    days = (support.until - datetime.fromtimestamp(now_ms // 1000, UTC).date()).days
    return "ended" if days < 0 else "ending" if days <= SUPPORT_WARNING_DAYS else "supported"
