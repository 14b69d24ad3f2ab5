"""Decides which backup jobs of a node are active. No I/O.

A destination has one scheduled job at a time, and different destinations work side by side. A job
that is stopped waits, and then continues from what is durable. Times are monotonic seconds.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum, StrEnum
from typing import Final, NamedTuple

from garage_lite.core.limits import BACKUP_JOBS_MAX

COMMANDS_MAX: Final = 2
RESTORES_MAX: Final = 2
STALL_SECONDS: Final = 30
"""A job without progress for this long gives its place to one that has not had a place yet."""
TURN_SECONDS: Final = (300, 900, 3600, 14_400)
"""How long a job keeps its place while others wait. It grows each time that the job is stopped,
because every start repeats some work."""
CHECK_WAIT_SECONDS: Final = 6 * 3600
"""How long a check or a verification waits for a run into its destination."""
UPDATE_WAIT_SECONDS: Final = 3600
"""How long a scheduled job puts off an update. It continues after the restart."""
UPDATE_WAIT_SECONDS_ATTENDED: Final = 86_400
"""The same for a restore or a command, which someone is waiting for."""


class Kind(IntEnum):
    """In the order of priority."""

    RESTORE = 0
    HEALING = 1
    COMMAND = 2
    RUN = 3
    VERIFICATION = 4
    CHECK = 5

    @property
    def is_scheduled(self) -> bool:
        """Whether the node starts such a job, and can stop it and start it again."""
        return self >= Kind.RUN


class Obstacle(StrEnum):
    """Why a scheduled job waits."""

    RESTORE = "restore"
    HEALING = "healing"
    COMMAND = "command"
    OTHER_DESTINATIONS = "others"
    LOCK = "lock"


@dataclass(eq=False, slots=True)
class Claim:
    """A job that is active, or that waits to be."""

    kind: Kind
    address: str
    """Empty until a command has named its destination."""
    since_s: float
    """When it last started, or began to wait."""
    began_s: float | None = None
    """When it first started."""
    progressed_s: float = 0
    stops: int = 0
    """How often it was stopped before it had finished."""
    is_urgent: bool = False
    """Whether the owner has just asked for it."""
    is_stopping: bool = False

    def start(self, now_s: float) -> None:
        self.since_s, self.is_urgent = now_s, False
        self.began_s = now_s if self.began_s is None else self.began_s

    def delays_update(self, now_s: float) -> bool:
        most_s = UPDATE_WAIT_SECONDS if self.kind.is_scheduled else UPDATE_WAIT_SECONDS_ATTENDED
        return self.began_s is not None and now_s - self.began_s < most_s

    def is_stalled(self, now_s: float) -> bool:
        return now_s - max(self.progressed_s, self.since_s) >= STALL_SECONDS

    def has_had_turn(self, now_s: float) -> bool:
        return now_s - self.since_s >= TURN_SECONDS[min(self.stops, len(TURN_SECONDS) - 1)]


class Plan(NamedTuple):
    start: list[Claim]
    stop: list[Claim]


def plan(active: Sequence[Claim], waiting: Sequence[Claim], now_s: float) -> Plan:
    """Return the waiting jobs to start, and the active ones to stop.

    Restores, healing and commands have priority, and are never stopped. The scheduled jobs share
    the places that they leave.
    """
    priority_jobs = [each for each in active if not each.kind.is_scheduled]
    admitted = []
    for claim in waiting:
        if not claim.kind.is_scheduled and _is_admitted(claim, priority_jobs, now_s):
            priority_jobs.append(claim)
            admitted.append(claim)
    scheduled = _plan_scheduled(
        [each for each in active if each.kind.is_scheduled],
        [each for each in waiting if each.kind.is_scheduled],
        priority_jobs,
        now_s,
    )
    return Plan(start=admitted + scheduled.start, stop=scheduled.stop)


def _plan_scheduled(
    active: Sequence[Claim], waiting: Sequence[Claim], priority_jobs: Sequence[Claim], now_s: float
) -> Plan:
    """Return which of these scheduled jobs start and stop, beside the jobs with priority."""
    by_destination = {each.address: each for each in active}
    running = [each for each in by_destination.values() if not each.is_stopping]
    continuing = _keeping_their_places(running, priority_jobs, now_s)
    free_places = _places(priority_jobs) - len(continuing)
    start = []
    for claim in _next_of_each_destination(_unhindered(waiting, priority_jobs, now_s), now_s):
        occupant = by_destination.get(claim.address)
        if occupant is not None:
            # The waiting job starts only in a later plan, when its destination is idle.
            if occupant in continuing and _interrupts(claim, occupant, now_s):
                continuing.remove(occupant)
        elif free_places > 0:
            free_places -= 1
            start.append(claim)
        elif (displaced := _displaced_by(claim, continuing, now_s)) is not None:
            continuing.remove(displaced)
            start.append(claim)
    return Plan(start, stop=[each for each in running if each not in continuing])


def _keeping_their_places(
    running: Sequence[Claim], priority_jobs: Sequence[Claim], now_s: float
) -> list[Claim]:
    """Return the running scheduled jobs for which the jobs with priority leave room.

    If places are short, stalled jobs stop first, then the less important, then the latest to start.
    """
    candidates = _unhindered(running, priority_jobs, now_s)
    candidates.sort(key=lambda each: (each.is_stalled(now_s), each.kind, each.since_s))
    return candidates[: _places(priority_jobs)]


def _unhindered(
    claims: Sequence[Claim], priority_jobs: Sequence[Claim], now_s: float
) -> list[Claim]:
    """Return the scheduled jobs that need nothing that a job with priority uses."""
    return [each for each in claims if _preceding(each, priority_jobs, now_s) is None]


def obstacle_of(claim: Claim, active: Sequence[Claim], now_s: float) -> Obstacle | None:
    """Return what keeps a scheduled job from starting at its idle destination, if anything does."""
    priority_jobs = [each for each in active if not each.kind.is_scheduled]
    if (other := _preceding(claim, priority_jobs, now_s)) is not None:
        return Obstacle[other.kind.name]
    taken_places = len(active) - len(priority_jobs)
    return Obstacle.OTHER_DESTINATIONS if taken_places >= _places(priority_jobs) else None


def _places(priority_jobs: Sequence[Claim]) -> int:
    """Return how many scheduled jobs may run: at least one, so that the schedule never stops."""
    return max(1, BACKUP_JOBS_MAX - len(priority_jobs))


def _is_admitted(claim: Claim, active: Sequence[Claim], now_s: float) -> bool:
    same = [each for each in active if each.kind is claim.kind]
    if claim.kind is Kind.COMMAND:
        return len(same) < COMMANDS_MAX
    # A restore that waits for its destination must not delay one from another destination.
    counted = [e for e in same if e.address == claim.address or not e.is_stalled(now_s)]
    return len(counted) < RESTORES_MAX


def _preceding(claim: Claim, priority_jobs: Sequence[Claim], now_s: float) -> Claim | None:
    """Return a job with priority that needs the destination, or the link for its downloads."""
    downloads = claim.kind is not Kind.RUN and not claim.address.startswith("/")
    for each in priority_jobs:
        is_downloading = each.kind is Kind.RESTORE and not each.address.startswith("/")
        if each.address == claim.address or (
            downloads and is_downloading and not each.is_stalled(now_s)
        ):
            return each
    return None


def _is_late(claim: Claim, now_s: float) -> bool:
    return claim.kind is not Kind.RUN and now_s - claim.since_s >= CHECK_WAIT_SECONDS


def _next_of_each_destination(waiting: Sequence[Claim], now_s: float) -> list[Claim]:
    chosen: dict[str, Claim] = {}
    for claim in sorted(waiting, key=lambda each: (not _is_late(each, now_s), each.kind)):
        chosen.setdefault(claim.address, claim)
    return sorted(chosen.values(), key=lambda each: (each.stops > 0, each.since_s))


def _interrupts(claim: Claim, other: Claim, now_s: float) -> bool:
    """Return whether a waiting job stops the active one of the same destination."""
    if claim.kind < other.kind:
        return claim.is_urgent or other.has_had_turn(now_s)
    return _is_late(claim, now_s) and other.has_had_turn(now_s)


def _displaced_by(claim: Claim, active: Sequence[Claim], now_s: float) -> Claim | None:
    """Return the job of another destination that gives up its place, if there is one.

    A slow job can look stalled. The one that started last goes, and it displaces no other for
    that reason, so that the others finish.
    """
    if not claim.stops and (stalled := [each for each in active if each.is_stalled(now_s)]):
        return max(stalled, key=lambda each: each.since_s)
    done = [each for each in active if each.has_had_turn(now_s)]
    return min(done, key=lambda each: each.since_s, default=None)
