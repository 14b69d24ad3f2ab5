"""Hybrid logical clock: timestamps that track the wall clock and never decrease.

See Kulkarni et al., "Logical Physical Clocks", 2014. The unit is microseconds, so that thousands of
writes per second do not push the logical part ahead of real time.

The clock does not advance to a timestamp that is more than `MAX_LEAD_US` in the future, because one
broken clock would then affect the whole cluster. Such a timestamp is not rejected either. A node
whose clock was briefly wrong issues future timestamps until real time catches up, and later writes
still win over its writes (core/table/cas.py). A node whose clock is wrong suspends its own writes
(core/wire/clock_skew.py).
"""

from __future__ import annotations

from typing import Final

MAX_LEAD_US: Final = 3_600_000_000
"""The clock does not advance to a timestamp that is more than an hour ahead of local time."""


class HybridClock:
    """The timestamp source of one node. Pass every timestamp that the node sees to `observe`."""

    __slots__ = ("newest",)

    def __init__(self, newest: int = 0) -> None:
        self.newest = newest
        """Highest timestamp issued or observed. It is persisted, so that the node never issues a
        lower one after a restart."""

    def next(self, now_us: int, above: int = 0) -> int:
        """Return a timestamp greater than all earlier ones and greater than `above`."""
        self.newest = max(now_us, self.newest + 1, above + 1)
        return self.newest

    def observe(self, timestamp: int) -> None:
        self.newest = max(self.newest, timestamp)


def too_far_ahead(timestamp: int, now_us: int) -> bool:
    """Return whether the timestamp is too far in the future to advance this node's clock to."""
    return timestamp > now_us + MAX_LEAD_US


def date_of(timestamp: int, wall_us: int) -> int:
    """Return when a timestamp was issued, given what the wall clock showed then. The timestamp is
    more exact, unless a clock that was once ahead has left it in the future."""
    return wall_us if too_far_ahead(timestamp, wall_us) else timestamp
