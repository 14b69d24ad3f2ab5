"""Records when the versions of recently written keys arrived at this replica. Pure.

This serves only coordinators of 0.1.0 (data format 1) during a rolling upgrade. They write small
objects blindly, without reading the newest timestamp, and ask for these times with `rows/first`.

A blind write may arrive after a write with a higher timestamp. Both keep their timestamps unless
the higher one had completed before the blind write began. The replica must therefore know what it
stored when the write began, not when the message arrived.

The record is kept in memory and is bounded. A version whose entry was evicted is assumed to be old.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, NamedTuple

KEYS_MAX: Final = 2_000
ARRIVALS_PER_KEY_MAX: Final = 8


class _Arrival(NamedTuple):
    arrived_us: int
    name: bytes
    """Name of a version that was the newest when it arrived."""
    before: int
    """The highest clock value before it arrived."""


class ArrivalTimes:
    """Arrival times by object prefix, measured on this node's clock."""

    def __init__(self) -> None:
        self._steps: OrderedDict[bytes, list[_Arrival]] = OrderedDict()

    def record(self, prefix: bytes, name: bytes, before: int, now_us: int) -> None:
        """Record the arrival of a new newest version. `before` is the previous highest clock
        value."""
        steps = self._steps.pop(prefix, [])
        steps.append(_Arrival(now_us, name, before))
        del steps[:-ARRIVALS_PER_KEY_MAX]
        self._steps[prefix] = steps
        if len(self._steps) > KEYS_MAX:
            self._steps.popitem(last=False)

    def was_highest(self, prefix: bytes, name: bytes) -> bool:
        """Return whether the version was the newest when it arrived, from any sender."""
        return any(step.name == name for step in self._steps.get(prefix, ()))

    def highest_at(self, prefix: bytes, then_us: int, now: int) -> int:
        """Return an upper bound on the clock values that were stored at time `then_us`.

        `now` is the highest clock value stored now.
        """
        for step in self._steps.get(prefix, ()):
            if step.arrived_us > then_us:
                return step.before
        return now
