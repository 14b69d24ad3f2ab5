"""What this node has served, over the last hour, day and month: rings of samples in memory.

Three rings, each with steps of its own, take the growth of the doors' counters since their last
sample. Some 60 KiB in all, forgotten when the node stops.
"""

from __future__ import annotations

import asyncio
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate
from typing import Final, NamedTuple

from garage_lite.core.metrics import BOUNDS_US, Requests
from garage_lite.core.ports import Clock
from garage_lite.core.workers.runtime.runner import IDLE, Progress, Step

STEPS: Final = {"hour": (20, 180), "day": (480, 180), "month": (14_400, 180)}
"""Of each ring: seconds between samples, and how many there are."""
SLOW_SHARE: Final = 0.95
"""So many requests are answered within the time that is shown."""
UNKNOWN: Final = -1.0


class Totals(NamedTuple):
    """Counted since the start."""

    received: int
    """Bytes of requests' bodies."""
    sent: int
    errors: int
    durations: tuple[int, ...]
    """Requests by how long they took, as the buckets of a histogram."""


class Sample(NamedTuple):
    """A second of one step, on average; UNKNOWN where there is nothing to tell."""

    received: float
    sent: float
    requests: float
    errors: float
    slowest: float
    """Milliseconds in which SLOW_SHARE of the requests were answered."""


def totals(doors: Iterable[Requests]) -> Totals:
    """Of all doors together."""
    counted = [0] * (len(BOUNDS_US) + 1)
    received = sent = errors = 0
    for door in doors:
        received, sent = received + door.received_bytes, sent + door.sent_bytes
        errors += door.errors.total
        for _, row, _ in door.durations.series():
            counted = [a + b for a, b in zip(counted, row, strict=True)]
    return Totals(received, sent, errors, tuple(counted))


def sample(before: Totals, now: Totals, seconds: float) -> Sample:
    """What happened between two looks."""
    took = [b - a for a, b in zip(before.durations, now.durations, strict=True)]
    return Sample(
        (now.received - before.received) / seconds,
        (now.sent - before.sent) / seconds,
        sum(took) / seconds,
        (now.errors - before.errors) / seconds,
        within_ms(took),
    )


def within_ms(took: Sequence[int]) -> float:
    """In how long SLOW_SHARE of the requests were answered: a bucket's upper bound."""
    reached = list(accumulate(took))
    if not reached[-1]:
        return UNKNOWN
    at = bisect_left(reached, SLOW_SHARE * reached[-1])
    return BOUNDS_US[min(at, len(BOUNDS_US) - 1)] / 1000


class Ring:
    """The last samples of one step; the first that was never taken is UNKNOWN."""

    def __init__(self, seconds: int, length: int, start: Totals, now_s: float) -> None:
        self.seconds = seconds
        self._rows = [array("d", [UNKNOWN]) * length for _ in Sample._fields]
        self._next = 0
        self._last, self._due = start, now_s + seconds

    def look(self, now_s: float, found: Totals) -> None:
        """Take a sample if it is time. After a long silence the samples missed are UNKNOWN."""
        if now_s < self._due:
            return
        missed = min(int((now_s - self._due) / self.seconds), len(self._rows[0]))
        taken = sample(self._last, found, (missed + 1) * self.seconds)
        for each in (*[Sample(*[UNKNOWN] * len(taken))] * missed, taken):
            for row, value in zip(self._rows, each, strict=True):
                row[self._next] = value
            self._next = (self._next + 1) % len(self._rows[0])
        self._last, self._due = found, now_s + self.seconds

    def columns(self) -> dict[str, list[float | None]]:
        """Each value of the samples, the oldest first; None where it is not known."""
        return {
            name: [
                None if v == UNKNOWN else round(v, 3) for v in row[self._next :] + row[: self._next]
            ]
            for name, row in zip(Sample._fields, self._rows, strict=True)
        }


class History:
    """Looks at the counters now and then; one of the node's workers."""

    name = "Traffic history"

    def __init__(self, clock: Clock, doors: Callable[[], Iterable[Requests]]) -> None:
        """`doors`: what those count that are open by the time it looks."""
        self.own = Requests("api_endpoint")
        """What the console's file browser is served."""
        self._clock, self._doors = clock, doors
        now_s, start = clock.monotonic_us() / 1e6, self._count()
        self.rings = {name: Ring(*steps, start, now_s) for name, steps in STEPS.items()}

    def _count(self) -> Totals:
        return totals((self.own, *self._doors()))

    async def work(self) -> Step:
        now_s, found = self._clock.monotonic_us() / 1e6, self._count()
        for ring in self.rings.values():
            ring.look(now_s, found)
        return IDLE

    async def wait(self) -> None:
        await asyncio.sleep(min(seconds for seconds, _ in STEPS.values()))

    def progress(self) -> Progress:
        return Progress()
