"""Counters and histograms for the components of a node.

An instrument is owned by the component that updates it and has the same lifetime. This module does
not know how instruments are exported. An instrument is a dict from label values to numbers, updated
on the event loop's thread without a lock. Label values may come from untrusted clients (a website's
host), so an instrument keeps at most `SETS_MAX` label sets and counts the rest under `OVERFLOW`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import Final

Labels = tuple[str, ...]

SETS_MAX: Final = 2000
"""Cardinality limit, the same as in the OpenTelemetry library that Garage uses."""
OVERFLOW: Final[Labels] = ("\x00overflow",)
"""Label set for all series beyond `SETS_MAX`. It cannot collide with real label values."""

BOUNDS_US: Final = tuple(
    round(seconds * 1_000_000)
    for seconds in (
        *(0.001, 0.0015, 0.002, 0.003, 0.005, 0.007, 0.01, 0.015, 0.02, 0.03, 0.05, 0.07),
        *(0.1, 0.15, 0.2, 0.3, 0.5, 0.7, 1, 1.5, 2, 3, 5, 7, 10, 15, 20, 30, 40, 50, 60, 70, 100),
    )
)
"""Inclusive upper bounds of the histogram buckets, as in Garage. The last bucket is unbounded."""
_SUM: Final = len(BOUNDS_US) + 1


class Counter:
    """A counter with one series per set of label values. `names` are the label names."""

    __slots__ = ("_values", "names")

    def __init__(self, *names: str) -> None:
        self.names: Labels = names
        self._values: dict[Labels, int] = {}

    def add(self, values: Labels = (), amount: int = 1) -> None:
        """Add `amount` to the series of `values`, which has one value per label name."""
        known = self._values
        if values not in known:
            if len(known) >= SETS_MAX:
                values = OVERFLOW
            known.setdefault(values, 0)
        known[values] += amount

    def __getitem__(self, values: Labels) -> int:
        return self._values.get(values, 0)

    @property
    def total(self) -> int:
        return sum(self._values.values())

    def series(self) -> Iterator[tuple[Labels, int]]:
        """Return the label values and count of each series, possibly including `OVERFLOW`."""
        return iter(list(self._values.items()))


class Histogram:
    """A histogram of durations, with one series per set of label values. `names` are the labels."""

    __slots__ = ("_rows", "names")

    def __init__(self, *names: str) -> None:
        self.names: Labels = names
        self._rows: dict[Labels, list[int]] = {}

    def observe(self, took_us: int, values: Labels = ()) -> None:
        """Record a duration in the series of `values`, which has one value per label name."""
        row = self._rows.get(values)
        if row is None:
            row = self._new(values)
        row[bisect_left(BOUNDS_US, took_us)] += 1
        row[_SUM] += took_us

    def _new(self, values: Labels) -> list[int]:
        if len(self._rows) >= SETS_MAX:
            values = OVERFLOW
        return self._rows.setdefault(values, [0] * (_SUM + 1))

    def count(self, values: Labels = ()) -> int:
        """Return the number of observations in one series."""
        return sum(self._rows.get(values, ())[:_SUM])

    @property
    def total(self) -> int:
        """The number of observations in all series."""
        return sum(sum(row[:_SUM]) for row in self._rows.values())

    def series(self) -> Iterator[tuple[Labels, list[int], int]]:
        """Yield the label values, non-cumulative bucket counts and sum of each series.

        The sum is in microseconds. `OVERFLOW` may be among the label values.
        """
        for values, row in list(self._rows.items()):
            yield values, row[:_SUM], row[_SUM]


class RequestMetrics:
    """The request durations, errors and body sizes of one kind of listener."""

    __slots__ = ("_status_text", "durations", "errors", "received_bytes", "sent_bytes")

    def __init__(self, *names: str, status_text: Callable[[int], str] = str) -> None:
        """`status_text` formats an HTTP status for the label of the error counter."""
        self.durations = Histogram(*names)
        """Time until the response starts."""
        self.errors = Counter(*names, "status_code")
        self.received_bytes = self.sent_bytes = 0
        """Body bytes only."""
        self._status_text = status_text

    def record(self, values: Labels, status: int, took_us: int) -> None:
        self.durations.observe(took_us, values)
        if status >= 400:
            self.errors.add((*values, self._status_text(status)))
