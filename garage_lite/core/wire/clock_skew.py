"""Decides whether this node's wall clock may be used to timestamp writes. No I/O.

A board without a battery boots with a time in the past, and a wrong timestamp is permanent. A time
before the program was built, or before the newest timestamp that this node has stored, is therefore
not trusted until a peer reports about the same time. A node without peers accepts it after
GRACE_US, with a warning. The clock may have been ahead before, so later starts compare it with the
time that was last accepted.

Peers that distrust their own clocks are ignored. A plausible clock is still used if it disagrees
with a single peer, because either could be wrong. It is not used if it is far from the median of
several peers.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum
from typing import Final, NamedTuple

from garage_lite.core.text.message import said

SKEWED_US: Final = 10_000_000
"""Skew that causes a warning."""
INSANE_US: Final = 3_600_000_000
"""Skew beyond which this node holds back writes. It is the furthest that other nodes follow its
timestamps (hlc.MAX_LEAD_US)."""
GRACE_US: Final = 60_000_000
WARNING_US: Final = 86_400_000_000
"""A node that keeps running warns of a clock that went back for this long."""


class ClockState(Enum):
    GOOD = "good"
    SKEWED = "skewed"
    """The clock is usable, but an administrator should check it."""
    WAITING = "waiting"
    """Writes are held back until a peer confirms the time or the grace period ends."""
    INSANE = "insane"
    """Writes are held back."""


class ClockAssessment(NamedTuple):
    state: ClockState
    reason: str = ""
    """A user-facing sentence, set unless the state is GOOD."""

    @property
    def allows_writes(self) -> bool:
        return self.state in (ClockState.GOOD, ClockState.SKEWED)


def assess_clock(
    now_us: int, floor_us: int, skews_us: Sequence[int], waited_us: int, newest_us: int = 0
) -> ClockAssessment:
    """Assess this node's wall clock.

    `floor_us` is the earliest plausible time. `skews_us` holds how far each peer that trusts its
    own clock is ahead of this node. `waited_us` is the time since startup. A single peer is
    right if only its clock has reached `newest_us`, this node's newest timestamp.
    """
    plausible = now_us >= floor_us - SKEWED_US
    if not skews_us:
        if plausible:
            return ClockAssessment(ClockState.GOOD)
        if waited_us < GRACE_US:
            return ClockAssessment(
                ClockState.WAITING,
                said(
                    t"This node's clock is behind the latest time that the node knows of. Writes"
                    t" are paused until a peer reports its time, or for {GRACE_US // 1000000}"
                    t" seconds."
                ),
            )
        return ClockAssessment(
            ClockState.SKEWED,
            "This node's clock is behind the latest time that the node knows of, and no peer has "
            "reported its time, so the clock is used as it is. If it is wrong, set it. If it was "
            "ahead before, this warning ends within a day.",
        )
    skew_us = nearest_median(skews_us)
    if abs(skew_us) <= SKEWED_US:
        return ClockAssessment(ClockState.GOOD)
    differs = _describe_skew(skew_us)
    is_behind = not plausible or now_us < newest_us - SKEWED_US <= now_us + skew_us
    if abs(skew_us) > INSANE_US and (len(skews_us) > 1 or is_behind):
        return ClockAssessment(
            ClockState.INSANE, said(t"{differs:message}: writes are paused until it is corrected.")
        )
    return ClockAssessment(ClockState.SKEWED, said(t"{differs:message}: correct it."))


def median(values: Iterable[float]) -> float:
    """Like `statistics.median`, whose import would take a quarter of a MiB."""
    ordered = sorted(values)
    return (ordered[len(ordered) // 2] + ordered[(len(ordered) - 1) // 2]) / 2


def nearest_median(values: Sequence[int]) -> int:
    """Return the median. For an even count, return whichever middle value is nearer to zero."""
    ordered = sorted(values)
    middle = ordered[(len(ordered) - 1) // 2 : len(ordered) // 2 + 1]
    return min(middle, key=abs)


def _describe_skew(skew_us: int) -> str:
    seconds = round(abs(skew_us) / 1_000_000)
    amount = said(t"{seconds} seconds" if seconds < 7200 else t"{round(seconds / 3600)} hours")
    if skew_us > 0:
        return said(t"This node's clock is {amount} behind its peers' clocks")
    return said(t"This node's clock is {amount} ahead of its peers' clocks")
