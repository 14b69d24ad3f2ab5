"""Decides when an appliance's node counts as out of service, and when it is back. No I/O.

Durations are counted by the caller in ticks of its own thread, so that neither a wrong clock nor a
suspended machine causes an alert.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import Final

from garage_lite.core.health.kinds import ConditionKind

FAILED_SECONDS: Final = 90
"""How long a start may keep failing. A USB disk can take a minute to appear after a boot."""
STARTING_SECONDS: Final = 180
"""How long a start may take."""
BLOCKED_SECONDS: Final = 30
"""How long the event loop may be blocked. systemd's watchdog kills the process 40 to 60 s after
that began."""
RUNNING_SECONDS: Final = 2
"""How long a node that could not start must run to be back."""
STEADY_SECONDS: Final = 90
"""How long a node must run for its start to count as a success."""
CRASHES_MAX: Final = 3
"""So many short runs in a row are a crash loop. systemd gives up after ten starts."""

START_FAILED: Final = ConditionKind("start_failed", "check_box")
START_SLOW: Final = ConditionKind("start_slow", "check_box")
NODE_CRASHING: Final = ConditionKind("node_crashing", "check_box")
NODE_STALLED: Final = ConditionKind("node_stalled", "check_box")


class Phase(Enum):
    NOT_SET_UP = "not_set_up"
    MAINTENANCE = "maintenance"
    """A job that the owner requested keeps the node stopped."""
    STARTING = "starting"
    FAILED = "failed"
    RUNNING = "running"


@dataclass(slots=True)
class Availability:
    """What one process knows about its node."""

    crashes: int = 0
    """The processes in a row that ended abruptly before their node had run steadily."""
    phase: Phase = Phase.STARTING
    up_s: float = 0
    down_s: float = 0
    blocked_s: float = 0

    def advance(self, phase: Phase, seconds: float, *, is_responsive: bool) -> None:
        """Account for `seconds` that were spent in `phase`."""
        self.phase = phase
        self.blocked_s = 0 if is_responsive else self.blocked_s + seconds
        self.down_s = self.down_s + seconds if phase in (Phase.STARTING, Phase.FAILED) else 0
        if phase is not Phase.RUNNING or self.blocked_s >= BLOCKED_SECONDS:
            self.up_s = 0
        elif is_responsive:
            self.up_s += seconds
        if self.is_steady or phase is Phase.NOT_SET_UP:
            self.crashes = 0

    @property
    def is_steady(self) -> bool:
        return self.up_s >= STEADY_SECONDS

    def outage(self) -> ConditionKind | None:
        """Return the outage to report now, if there is one."""
        if self.phase in (Phase.NOT_SET_UP, Phase.MAINTENANCE):
            return None
        if self.crashes >= CRASHES_MAX:
            return NODE_CRASHING
        if self.blocked_s >= BLOCKED_SECONDS:
            return NODE_STALLED
        if self.phase is Phase.FAILED and self.down_s >= FAILED_SECONDS:
            return START_FAILED
        return START_SLOW if self.down_s >= STARTING_SECONDS else None

    def has_ended(self, outage: ConditionKind) -> bool:
        """A node that crashed or stalled may do so again, so it must run for longer."""
        if outage in (START_FAILED, START_SLOW):
            return self.up_s >= RUNNING_SECONDS
        return self.is_steady
