"""This node's traffic over the last hour, day and month, in in-memory ring buffers.

Each of the three rings has its own interval and records the increase of the listeners' counters
since its previous sample. The rings take about 60 KiB in total and are lost when the node stops.
"""

from __future__ import annotations

import asyncio
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate
from typing import Final, NamedTuple

from garage_lite.core.metrics import BOUNDS_US, RequestMetrics
from garage_lite.core.ports import Clock
from garage_lite.core.workers.runtime.runner import IDLE, StepResult, WorkerProgress

STEPS: Final = {"hour": (20, 180), "day": (480, 180), "month": (14_400, 180)}
"""For each ring, the seconds between samples and the number of samples."""
LATENCY_QUANTILE: Final = 0.95
"""The quantile of the request latency that is shown."""
UNKNOWN: Final = -1.0


class Totals(NamedTuple):
    """Cumulative counters since the process started."""

    received: int
    """Bytes of request bodies."""
    sent: int
    errors: int
    durations: tuple[int, ...]
    """Request counts by duration, as histogram buckets."""


class TrafficSample(NamedTuple):
    """Average rates per second over one interval. A value is UNKNOWN if there is no data."""

    received: float
    sent: float
    requests: float
    errors: float
    slowest: float
    """The LATENCY_QUANTILE of the request durations, in milliseconds."""


def totals(listeners: Iterable[RequestMetrics]) -> Totals:
    """Sum the counters of all listeners."""
    counted = [0] * (len(BOUNDS_US) + 1)
    received = sent = errors = 0
    for listener in listeners:
        received, sent = received + listener.received_bytes, sent + listener.sent_bytes
        errors += listener.errors.total
        for _, row, _ in listener.durations.series():
            counted = [a + b for a, b in zip(counted, row, strict=True)]
    return Totals(received, sent, errors, tuple(counted))


def sample(before: Totals, now: Totals, seconds: float) -> TrafficSample:
    """Return the sample for the interval between two readings."""
    counts = [b - a for a, b in zip(before.durations, now.durations, strict=True)]
    return TrafficSample(
        (now.received - before.received) / seconds,
        (now.sent - before.sent) / seconds,
        sum(counts) / seconds,
        (now.errors - before.errors) / seconds,
        quantile_ms(counts),
    )


def quantile_ms(counts: Sequence[int]) -> float:
    """Return the LATENCY_QUANTILE of a histogram in milliseconds, as the upper bound of its
    bucket."""
    reached = list(accumulate(counts))
    if not reached[-1]:
        return UNKNOWN
    at = bisect_left(reached, LATENCY_QUANTILE * reached[-1])
    return BOUNDS_US[min(at, len(BOUNDS_US) - 1)] / 1000


class Ring:
    """A ring buffer of the latest samples at one interval. Slots that were never filled are
    UNKNOWN."""

    def __init__(self, seconds: int, length: int, start: Totals, now_s: float) -> None:
        self.seconds = seconds
        self._rows = [array("d", [UNKNOWN]) * length for _ in TrafficSample._fields]
        self._next = 0
        self._last, self._due = start, now_s + seconds

    def update(self, now_s: float, found: Totals) -> None:
        """Take a sample if one is due. Samples that were missed during a long pause are UNKNOWN."""
        if now_s < self._due:
            return
        missed = min(int((now_s - self._due) / self.seconds), len(self._rows[0]))
        taken = sample(self._last, found, (missed + 1) * self.seconds)
        for each in (*[TrafficSample(*[UNKNOWN] * len(taken))] * missed, taken):
            for row, value in zip(self._rows, each, strict=True):
                row[self._next] = value
            self._next = (self._next + 1) % len(self._rows[0])
        self._last, self._due = found, now_s + self.seconds

    def columns(self) -> dict[str, list[float | None]]:
        """Return one list per sample field, oldest first, with None for unknown values."""
        return {
            name: [
                None if v == UNKNOWN else round(v, 3) for v in row[self._next :] + row[: self._next]
            ]
            for name, row in zip(TrafficSample._fields, self._rows, strict=True)
        }


class TrafficHistory:
    """The background worker that samples the request counters periodically."""

    name = "Traffic history"

    def __init__(self, clock: Clock, listeners: Callable[[], Iterable[RequestMetrics]]) -> None:
        """`listeners` returns the counters of the listeners that are currently open."""
        self.console_requests = RequestMetrics("api_endpoint")
        """The request counters of the console's file browser."""
        self._clock, self._listeners = clock, listeners
        now_s, start = clock.monotonic_us() / 1e6, self._count()
        self.rings = {name: Ring(*steps, start, now_s) for name, steps in STEPS.items()}

    def _count(self) -> Totals:
        return totals((self.console_requests, *self._listeners()))

    async def work(self) -> StepResult:
        now_s, found = self._clock.monotonic_us() / 1e6, self._count()
        for ring in self.rings.values():
            ring.update(now_s, found)
        return IDLE

    async def wait(self) -> None:
        await asyncio.sleep(min(seconds for seconds, _ in STEPS.values()))

    def progress(self) -> WorkerProgress:
        return WorkerProgress()
