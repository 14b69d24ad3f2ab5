"""How many blocks a resync worker takes on in one step.

One at a time, a link of 200 ms brings five a second, however small they are: days for a million
pictures. So a step takes as many as line and disk get done in a moment, by what the last step
took. It begins with one and at most doubles, as TCP's slow start (RFC 5681, 3.1).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from garage_lite.core.limits import MIB

BLOCKS_MAX: Final = 32
"""Leaves most of the calls that a link allows to clients."""
BYTES_MAX: Final = MIB
"""Many small blocks take no more memory, and no more of a line, than one of the usual size."""
MOMENT_US: Final = 250_000
"""What a client may have to wait behind a step, beside a round trip."""


class Cost(NamedTuple):
    """What dealing with a block is expected to take."""

    size: int = 0
    """Bytes that may travel."""
    round_trip_us: int = 0
    """To the farthest node that is asked."""


def busy_us(costs: Sequence[Cost], took_us: int) -> int:
    """Of a step that took so long, the time in which line or disk had something to do."""
    idle_us = max(cost.round_trip_us for cost in costs)
    return took_us - idle_us if took_us > idle_us else took_us


class Stride:
    """Of the workers of one node."""

    def __init__(self) -> None:
        self._blocks = 1
        self._bytes = 0

    def fitting(self, costs: Iterable[Cost], under_way: int) -> int:
        """How many of the next blocks make a step, one at least. `under_way`: of other steps."""
        count = size = 0
        for cost in costs:
            size += cost.size
            if count >= min(self._blocks, BLOCKS_MAX - under_way) or size > self._bytes:
                break
            count += 1
        return max(count, 1)

    def learn(self, costs: Sequence[Cost], took_us: int, *, failed: bool) -> None:
        """From a step that has ended. One that was short for want of work takes nothing away, and
        one that moved no bytes says nothing of the line."""
        allowed_us = MOMENT_US + max(cost.round_trip_us for cost in costs)
        factor = min(0.5 if failed else 2.0, allowed_us / max(busy_us(costs, took_us), 1))

        def next_of(now: int, used: int) -> int:
            return max(int(used * factor), now if factor >= 1 or not used else 0)

        self._blocks = next_of(self._blocks, len(costs))
        self._bytes = min(next_of(self._bytes, sum(cost.size for cost in costs)), BYTES_MAX)
