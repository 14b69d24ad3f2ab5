"""When the versions came that a replica has of the keys written lately. Pure.

A write without a ballot may come to a replica after one that was stamped higher. Whether that one
had ended before the write began is what decides if both may stand as they are; so it is asked what
was here at that moment, not when the message came. Kept in memory and bounded: what is forgotten is
taken for old.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, NamedTuple

KEYS_MAX: Final = 2_000
STEPS_MAX: Final = 8


class _Step(NamedTuple):
    came_us: int
    name: bytes
    """Of the version that came and was above all before it."""
    before: int
    """The highest clock until then."""


class Arrivals:
    """By the start that an object key's rows have in common; times are this node's own."""

    def __init__(self) -> None:
        self._steps: OrderedDict[bytes, list[_Step]] = OrderedDict()

    def came(self, prefix: bytes, name: bytes, before: int, now_us: int) -> None:
        """A version above all there were, the highest of which had the clock `before`."""
        steps = self._steps.pop(prefix, [])
        steps.append(_Step(now_us, name, before))
        del steps[:-STEPS_MAX]
        self._steps[prefix] = steps
        if len(self._steps) > KEYS_MAX:
            self._steps.popitem(last=False)

    def was_highest(self, prefix: bytes, name: bytes) -> bool:
        """Whether a version was above all there were when it came, from whomever."""
        return any(step.name == name for step in self._steps.get(prefix, ()))

    def highest_at(self, prefix: bytes, then_us: int, now: int) -> int:
        """No clock above this was there `then_us`; `now`: the highest that is there now."""
        for step in self._steps.get(prefix, ()):
            if step.came_us > then_us:
                return step.before
        return now
