"""The state machine of one disk. No I/O.

Several things can be wrong with a disk at once, and each ends in its own way: a disk that is
failing can also fill up, and is still failing after space has been freed. An event therefore sets
and clears *causes*, and the disk's state is that of its most severe cause.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any, Final, NamedTuple

from garage_lite.core.text.message import joined, restored, shortened, template_json

SLOW_SECONDS: Final = 1.0
"""Age of a disk's oldest operation from which other disks and peers are preferred."""
STALL_SECONDS: Final = 30.0
"""Age of a disk's oldest operation from which it counts as not responding. A sleeping disk takes up
to 20 seconds to spin up, and S3 clients usually wait for 60."""
_REASON_CHARACTERS_MAX: Final = 300


class DiskRole(Enum):
    DATA = "data"
    METADATA = "metadata"
    BACKUP = "backup"


class DiskState(Enum):
    WORKING = "working"
    FAILING = "failing"
    """It has had I/O errors, or SMART warns of it, but it can still be used."""
    FULL = "full"
    READ_ONLY = "read_only"
    FAILED = "failed"
    """Its last write failed."""
    EMPTYING = "emptying"
    NOT_RESPONDING = "not_responding"
    MISSING = "missing"
    EMPTIED = "emptied"
    """The node no longer uses it, and it can be unplugged."""


class Cause(Enum):
    """What is known about a disk, from the most severe on. The values are stored."""

    EMPTIED = "emptied"
    MISSING = "missing"
    STALLED = "stalled"
    EMPTYING = "emptying"
    READ_ONLY = "read_only"
    WRITE_FAILURE = "write_failure"
    NO_SPACE = "no_space"
    IO_ERRORS = "io_errors"
    SMART = "smart"


class DiskEvent(Enum):
    READ_FAILED = "read_failed"
    """A read met an error of the medium or of the file system."""
    WRITE_FAILED = "write_failed"
    """So did a write or a sync."""
    WRITE_REFUSED = "write_refused"
    """A write failed for another reason, such as a missing permission."""
    WRITE_SUCCEEDED = "write_succeeded"
    OUT_OF_SPACE = "out_of_space"
    FOUND_READ_ONLY = "found_read_only"
    FOUND_WRITABLE = "found_writable"
    SPACE_FREED = "space_freed"
    VANISHED = "vanished"
    FOUND = "found"
    STALLED = "stalled"
    RESPONDED = "responded"
    SMART_WARNED = "smart_warned"
    SMART_PASSED = "smart_passed"
    SCRUB_STARTED = "scrub_started"
    SCRUB_FINISHED = "scrub_finished"
    ACKNOWLEDGED = "acknowledged"
    """The owner knows that the disk is failing, and keeps it."""
    EMPTYING_STARTED = "emptying_started"
    EMPTYING_STOPPED = "emptying_stopped"
    EMPTYING_FINISHED = "emptying_finished"


class _Effect(NamedTuple):
    sets: tuple[Cause, ...] = ()
    clears: tuple[Cause, ...] = ()


_EFFECTS: Final[Mapping[DiskEvent, _Effect]] = {
    DiskEvent.READ_FAILED: _Effect(sets=(Cause.IO_ERRORS,)),
    DiskEvent.WRITE_FAILED: _Effect(sets=(Cause.IO_ERRORS, Cause.WRITE_FAILURE)),
    DiskEvent.WRITE_REFUSED: _Effect(sets=(Cause.WRITE_FAILURE,)),
    DiskEvent.WRITE_SUCCEEDED: _Effect(
        clears=(Cause.WRITE_FAILURE, Cause.READ_ONLY, Cause.NO_SPACE)
    ),
    DiskEvent.OUT_OF_SPACE: _Effect(sets=(Cause.NO_SPACE,), clears=(Cause.READ_ONLY,)),
    DiskEvent.FOUND_READ_ONLY: _Effect(sets=(Cause.READ_ONLY,)),
    DiskEvent.FOUND_WRITABLE: _Effect(clears=(Cause.READ_ONLY,)),
    DiskEvent.SPACE_FREED: _Effect(clears=(Cause.NO_SPACE,)),
    DiskEvent.VANISHED: _Effect(sets=(Cause.MISSING,)),
    DiskEvent.FOUND: _Effect(clears=(Cause.MISSING,)),
    DiskEvent.STALLED: _Effect(sets=(Cause.STALLED,)),
    DiskEvent.RESPONDED: _Effect(clears=(Cause.STALLED,)),
    DiskEvent.SMART_WARNED: _Effect(sets=(Cause.SMART,)),
    DiskEvent.SMART_PASSED: _Effect(clears=(Cause.SMART,)),
    DiskEvent.SCRUB_STARTED: _Effect(),
    DiskEvent.SCRUB_FINISHED: _Effect(clears=(Cause.IO_ERRORS,)),
    DiskEvent.ACKNOWLEDGED: _Effect(clears=(Cause.IO_ERRORS, Cause.SMART)),
    DiskEvent.EMPTYING_STARTED: _Effect(sets=(Cause.EMPTYING,), clears=(Cause.EMPTIED,)),
    DiskEvent.EMPTYING_STOPPED: _Effect(clears=(Cause.EMPTYING, Cause.EMPTIED)),
    DiskEvent.EMPTYING_FINISHED: _Effect(sets=(Cause.EMPTIED,), clears=(Cause.EMPTYING,)),
}
_STATE_OF: Final[Mapping[Cause, DiskState]] = {
    Cause.EMPTIED: DiskState.EMPTIED,
    Cause.MISSING: DiskState.MISSING,
    Cause.STALLED: DiskState.NOT_RESPONDING,
    Cause.EMPTYING: DiskState.EMPTYING,
    Cause.READ_ONLY: DiskState.READ_ONLY,
    Cause.WRITE_FAILURE: DiskState.FAILED,
    Cause.NO_SPACE: DiskState.FULL,
    Cause.IO_ERRORS: DiskState.FAILING,
    Cause.SMART: DiskState.FAILING,
}
TAKES_WRITES: Final = frozenset({DiskState.WORKING, DiskState.FAILING})
"""The states in which a write is expected to succeed."""
MAY_TAKE_WRITES: Final = TAKES_WRITES | {DiskState.FULL, DiskState.FAILED, DiskState.READ_ONLY}
"""The states in which a write may be tried, because the fault may have passed."""
UNAVAILABLE: Final = frozenset({DiskState.MISSING, DiskState.NOT_RESPONDING})
"""The states in which a disk's blocks can't be read, but must not be taken for lost."""


class Evidence(NamedTuple):
    since_ms: int
    reason: str = ""


@dataclass(frozen=True, slots=True)
class DiskHealth:
    """All that is remembered about a disk. The default is a working disk."""

    causes: Mapping[Cause, Evidence] = field(default_factory=dict)
    has_unscrubbed_errors: bool = False
    """Whether it has had an I/O error since the last scrub began."""
    acknowledged_smart: str = ""
    """The warning of SMART that the owner has acknowledged. Only another one counts."""

    @property
    def cause(self) -> Cause | None:
        """The cause that decides the state."""
        return next((each for each in Cause if each in self.causes), None)

    @property
    def state(self) -> DiskState:
        cause = self.cause if self.causes else None
        return DiskState.WORKING if cause is None else _STATE_OF[cause]

    @property
    def evidence(self) -> Evidence | None:
        """Since when and why the disk has its state, unless it is working."""
        return None if self.cause is None else self.causes[self.cause]

    @property
    def failure_signs(self) -> str:
        """Why the disk should be replaced, whatever its state is, or ""."""
        signs = (self.causes.get(cause) for cause in (Cause.SMART, Cause.IO_ERRORS))
        return joined((each.reason or "I/O errors" for each in signs if each is not None), "; ")

    def without(self, *causes: Cause) -> DiskHealth:
        return replace(self, causes={c: e for c, e in self.causes.items() if c not in causes})

    def pack(self) -> list[Any]:
        """Return the stored form."""
        causes = [[c.value, *each, template_json(each.reason)] for c, each in self.causes.items()]
        return [causes, self.has_unscrubbed_errors, self.acknowledged_smart]

    @classmethod
    def unpack(cls, stored: list[Any]) -> DiskHealth:
        """Decode the result of `pack`, skipping what a newer version has added."""
        known = {cause.value: cause for cause in Cause}
        causes = {
            known[name]: Evidence(at, restored(why, more and more[0]))
            for name, at, why, *more in stored[0]
            if name in known
        }
        return cls(causes, stored[1], stored[2])


@dataclass(frozen=True, slots=True)
class DiskStatus:
    """A disk as it is reported. `total` is 0 if its space is unknown."""

    path: str
    free: int
    total: int
    health: DiskHealth = field(default_factory=DiskHealth)
    free_inodes: int = 0
    total_inodes: int = 0
    """0 for a file system without a fixed number of inodes."""
    id: str = ""
    roles: tuple[DiskRole, ...] = (DiskRole.DATA,)
    gets_writes: bool = True
    """Whether the node is meant to write to it. That is not so if it is configured as read-only,
    is being emptied, or has only backups."""


def advance(health: DiskHealth, event: DiskEvent, now_ms: int, reason: str = "") -> DiskHealth:
    """Return a disk's health after an event. It is equal to `health` if the event is no news."""
    reason = shortened(reason, _REASON_CHARACTERS_MAX)
    if event is DiskEvent.SCRUB_FINISHED and health.has_unscrubbed_errors:
        return health
    if event is DiskEvent.SMART_WARNED and reason == health.acknowledged_smart != "":
        return health
    sets, clears = _EFFECTS[event]
    causes = dict(health.without(*clears).causes)
    for cause in sets:
        causes[cause] = Evidence(causes[cause].since_ms if cause in causes else now_ms, reason)
    has_errors = health.has_unscrubbed_errors and event is not DiskEvent.SCRUB_STARTED
    acknowledged = health.acknowledged_smart
    if event is DiskEvent.ACKNOWLEDGED and Cause.SMART in health.causes:
        acknowledged = health.causes[Cause.SMART].reason
    return DiskHealth(causes, has_errors or Cause.IO_ERRORS in sets, acknowledged)


def with_stopped_store(health: DiskHealth, failure: str, now_ms: int) -> DiskHealth:
    """Return the health to show for the metadata's disk. While the store takes no writes, the disk
    has failed for its owner, even if it takes a test write."""
    if not failure or health.state not in TAKES_WRITES:
        return health
    errors = health.causes.get(Cause.IO_ERRORS)
    since_ms = now_ms if errors is None else errors.since_ms
    return advance(health, DiskEvent.WRITE_REFUSED, since_ms, "the node needs a restart")


def merged(healths: Iterable[DiskHealth]) -> DiskHealth:
    """Return the health of a disk that holds several directories, given that of each.

    It is emptied only if all of them are.
    """
    parts = list(healths)
    used = [each for each in parts if each.state is not DiskState.EMPTIED] or parts
    causes: dict[Cause, Evidence] = {}
    for each in used:
        for cause, evidence in each.causes.items():
            causes[cause] = min(causes.get(cause, evidence), evidence)
    return DiskHealth(causes)
