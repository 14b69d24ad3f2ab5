"""Compares this node's clock with its peers' clocks, to block writes and raise alarms.

The rule is in `core/wire/clock_skew.py`, and `Cluster.clock_is_sane` reports the result. The result
is also sent to every peer, so that peers exclude a suspect clock from their own comparison. A
problem is shown to administrators as an alarm.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.ports import Clock
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.wire.clock_skew import (
    SKEWED_US,
    WARNING_US,
    ClockAssessment,
    ClockState,
    assess_clock,
    nearest_median,
)

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 2.0
FACT: Final = "clock"
"""Name of the fact with which a node reports whether it trusts its own clock."""


class ClockMonitor:
    """A periodic check of this node's clock."""

    def __init__(self, mesh: Mesh, clock: Clock, floor_us: int) -> None:
        """Create the monitor. `floor_us` is the earliest plausible time."""
        self._mesh = mesh
        self._clock = clock
        self._floor_us = floor_us
        self._reached_us = self._newest_us = 0
        self._started_us = self._good_us = clock.monotonic_us()
        self._assessment = ClockAssessment(ClockState.GOOD)
        self._task: asyncio.Task[None] | None = None
        self._checked = asyncio.Event()
        mesh.publish_fact(FACT, self.is_sane)
        self.check()

    def assess(self) -> ClockAssessment:
        """Return an up-to-date assessment of the clock."""
        waited_us = self._clock.monotonic_us() - self._started_us
        now_us, floor_us = self._clock.now_us(), max(self._floor_us, self._reached_us)
        return assess_clock(now_us, floor_us, self._skews(), waited_us, self._newest_us)

    def _skews(self) -> list[int]:
        """Return how far ahead the clocks of the peers are, for the peers that trust their own."""
        return [
            view.skew_us
            for view in self._mesh.peers()
            if view.is_up and view.skew_us is not None and view.facts.get(FACT) is not False
        ]

    def is_sane(self) -> bool:
        """Return whether this node may timestamp a write, as of the last check. This call is
        cheap."""
        return self._assessment.allows_writes

    def shared_us(self) -> int | None:
        """Return the median time of the nodes, including this one, or None while this node's clock
        is untrusted."""
        if not self._assessment.allows_writes:
            return None
        return self._clock.now_us() + nearest_median([0, *self._skews()])

    def start(self, reached_us: int, newest_us: int = 0) -> None:
        """Check the clock now and periodically. From now on, a time before `reached_us`
        is not plausible either. `newest_us` is this node's newest timestamp."""
        self._reached_us, self._newest_us = reached_us, newest_us
        self.check()
        self._task = asyncio.create_task(self._run())

    async def keep_saving(self, save: Callable[[], Awaitable[None]]) -> None:
        """Call `save` after each check that accepts the clock. A hung disk delays no check."""
        while await self._checked.wait():
            self._checked.clear()
            if self.is_sane() and self._clock.now_us() >= self._floor_us:
                try:
                    await save()
                except GarageLiteError as error:
                    self._mesh.warnings.log_once(f"The accepted time can't be saved yet: {error}")

    async def stop(self) -> None:
        await cancel_and_wait(self._task)

    async def _run(self) -> None:
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            self.check()

    def check(self) -> None:
        """Reassess the clock and report any change."""
        before, found = self._assessment, self.assess()
        self._assessment, uptime_us = found, self._clock.monotonic_us()
        self._checked.set()
        is_overdue = found.allows_writes and uptime_us - self._good_us >= WARNING_US
        if found.state is ClockState.GOOD or is_overdue:
            self._reached_us, self._good_us = min(self._reached_us, self._clock.now_us()), uptime_us
        if found.state is ClockState.GOOD:
            self._mesh.warnings.clear_alarm(FACT)
        else:
            self._mesh.warnings.raise_alarm(FACT, found.reason)
        if found.state is not before.state:
            ended = "agrees with its peers'" if self._skews() else "is accepted"
            log.warning("%s", found.reason or f"This node's clock {ended} again.")
        for view in self._mesh.peers():
            if view.is_up and view.skew_us is not None and abs(view.skew_us) > SKEWED_US:
                where = "ahead of" if view.skew_us > 0 else "behind"
                name = view.node.hex()[:16]
                self._mesh.warnings.log_once(
                    f"The clock of node {name} is more than 10 seconds {where} this node's"
                )
