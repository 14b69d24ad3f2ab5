"""Paces background block work so that it leaves disk and network capacity for clients.

`Tranquilizer` follows Garage. After each step, a worker sleeps for `tranquility` times the average
duration of the last 30 steps. The work thus keeps one disk operation in flight for 1 / (1 +
tranquility) of the time. A tranquility of 0 is full speed.

On a home connection, bandwidth is scarcer than disk time. Background block traffic therefore also
has a rate limit, which can be restricted to certain hours of the day.

`BatchSizer` chooses how many blocks a resync worker handles per step. One block at a time, a link
with a 200 ms round trip transfers five blocks per second however small they are, and a million
photos take days. A step therefore includes as many blocks as the network and the disk can handle in
a short time, estimated from the previous step. The batch starts at one block and at most doubles,
like TCP slow start (RFC 5681, section 3.1).

The current time is passed as an argument.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from garage_lite.core.limits import KIB, MIB

STEPS_AVERAGED: Final = 30
REST_US_MAX: Final = 60_000_000
"""Limits the sleep, so that one slow step on a failing disk does not stop the work for the rest of
the day."""
BURST_US: Final = 250_000
"""Unused bandwidth accumulates for at most this long."""
DAY_MINUTES: Final = 24 * 60
WINDOWS_MAX: Final = 16
_SECOND_US: Final = 1_000_000
_WINDOW: Final = re.compile(
    r"([0-9]{1,9})([KMG]?)(?: +([0-9]{1,2}):([0-9]{2})-([0-9]{1,2}):([0-9]{2}))?"
)
_UNITS: Final = {"": 1, "K": 10**3, "M": 10**6, "G": 10**9}


class Tranquilizer:
    """The durations of one worker's recent steps, from which its sleep time is computed."""

    def __init__(self) -> None:
        self._steps: deque[int] = deque(maxlen=STEPS_AVERAGED)

    def rest_us(self, step_us: int, tranquility: int) -> int:
        """Return how long to sleep after a step that took `step_us`."""
        self._steps.append(max(step_us, 0))
        return min(tranquility * (sum(self._steps) // len(self._steps)), REST_US_MAX)


class RateWindow(NamedTuple):
    """A rate limit in bytes per second (0 for unlimited) from minute `first` of the day until
    minute `end`.

    The window may span midnight. It covers the whole day if both minutes are equal.
    """

    rate: int
    first: int = 0
    end: int = 0

    def contains(self, minute: int) -> bool:
        return (minute - self.first) % DAY_MINUTES < ((self.end - self.first) % DAY_MINUTES or 1440)


class BandwidthSchedule(NamedTuple):
    """The rate limit for background traffic, by time of day."""

    windows: tuple[RateWindow, ...] = ()

    @classmethod
    def parse(cls, text: str) -> BandwidthSchedule:
        """Parse "2M", "2M 08:00-23:00", or a comma-separated list of such windows.

        The first matching window applies, and there is no limit outside all windows. Rates are in
        bytes per second with decimal units, and "0" means unlimited. Raises ValueError.
        """
        parts = [part.strip() for part in text.split(",")]
        if len(parts) > WINDOWS_MAX:
            raise ValueError(f"at most {WINDOWS_MAX} windows")
        return cls(tuple(map(_window, parts)))

    def rate_at(self, minute: int) -> int:
        """Return the limit in bytes per second at a minute of the day, or 0 for unlimited."""
        return next((window.rate for window in self.windows if window.contains(minute)), 0)


def _window(text: str) -> RateWindow:
    found = _WINDOW.fullmatch(text)
    if found is None:
        raise ValueError(f"expected something like 2M or 2M 08:00-23:00, not {text!r}")
    number, unit, *hours = found.groups()
    rate = int(number) * _UNITS[unit]
    if hours[0] is None:
        return RateWindow(rate)
    first_hour, first_minute, end_hour, end_minute = map(int, hours)
    if max(first_minute, end_minute) > 59:
        raise ValueError(f"an hour has 60 minutes: {text!r}")
    first, end = first_hour * 60 + first_minute, end_hour * 60 + end_minute
    if max(first, end) > DAY_MINUTES:
        raise ValueError(f"a day has 24 hours: {text!r}")
    return RateWindow(rate, first % DAY_MINUTES, end % DAY_MINUTES)


class TokenBucket:
    """A rate limiter for bytes, whose rate may change at any time.

    Sending creates a debt, which is repaid at the current rate. Nothing more may be sent until the
    debt is repaid.
    """

    def __init__(self) -> None:
        self._debt = 0.0
        self._at_us = 0

    def wait_us(self, rate: int, now_us: int) -> int:
        """Return how long to wait before sending at `rate` bytes per second, or 0 to send now.

        A rate of 0 means unlimited. Call this often enough to follow changes of the rate.
        """
        paid = rate * max(now_us - self._at_us, 0) / _SECOND_US
        self._at_us = now_us
        if not rate:
            self._debt = 0.0
            return 0
        self._debt = max(self._debt - paid, -rate * BURST_US / _SECOND_US)
        return max(0, int(self._debt * _SECOND_US / rate))

    def spend(self, amount: int) -> None:
        """Record that `amount` bytes are being sent."""
        self._debt += amount


BATCH_BLOCKS_MAX: Final = 32
"""Leaves most of a connection's RPC slots for client requests."""
BATCH_BYTES_MAX: Final = MIB
"""A batch of small blocks uses no more memory or bandwidth than one block of the default size."""
STEP_TARGET_US: Final = 250_000
"""How long a client request may have to wait behind a step, in addition to a round trip."""


class TransferCost(NamedTuple):
    """The estimated cost of resyncing one block."""

    size: int = 0
    """Bytes that may be transferred."""
    round_trip_us: int = 0
    """Round-trip time to the farthest node involved."""
    is_fetch: bool = False
    """Whether the block is missing here, and a peer that may have it is up."""


def busy_us(costs: Sequence[TransferCost], took_us: int) -> int:
    """Return the part of a step's duration, `took_us`, in which the network or the disk was
    busy."""
    idle_us = max(cost.round_trip_us for cost in costs)
    return took_us - idle_us if took_us > idle_us else took_us


class BatchSizer:
    """The adaptive batch size that a node's resync workers share."""

    def __init__(self) -> None:
        self._blocks = 1
        self._bytes = 0

    def batch_size(self, costs: Iterable[TransferCost], in_flight: int) -> int:
        """Return how many of the next blocks fit in one step, at least one.

        `in_flight` is the number of blocks in other steps.
        """
        count = size = 0
        for cost in costs:
            size += cost.size
            if count >= min(self._blocks, BATCH_BLOCKS_MAX - in_flight) or size > self._bytes:
                break
            count += 1
        return max(count, 1)

    def record_step(self, costs: Sequence[TransferCost], took_us: int, *, failed: bool) -> None:
        """Adjust the batch size after a step.

        A step that was small for lack of work does not shrink the batch. A step that transferred no
        bytes does not change the byte limit.
        """
        allowed_us = STEP_TARGET_US + max(cost.round_trip_us for cost in costs)
        factor = min(0.5 if failed else 2.0, allowed_us / max(busy_us(costs, took_us), 1))

        def next_of(now: int, used: int) -> int:
            return max(int(used * factor), now if factor >= 1 or not used else 0)

        self._blocks = next_of(self._blocks, len(costs))
        self._bytes = min(next_of(self._bytes, sum(cost.size for cost in costs)), BATCH_BYTES_MAX)


FETCH_BYTES_MIN: Final = 128 * KIB
"""Keeps a fetch going if other traffic causes the delay."""
FETCH_BYTES_MAX: Final = 4 * MIB
"""The share of MEMORY_BACKGROUND for a bulk fetch. It fills 100 Mbps on a 200 ms link."""
_BATCHES_PER_WINDOW: Final = 6


class FetchWindow:
    """The bytes that a bulk fetch requests from one peer at once.

    The window doubles every round trip until batches take STEP_TARGET_US longer than a round trip.
    The link is then full, and a client's request waits no longer than that behind them.
    """

    def __init__(self) -> None:
        self.size = FETCH_BYTES_MIN
        self._round_trip_us = REST_US_MAX
        """The shortest one seen, because the fetch itself lengthens later ones."""

    @property
    def batch_bytes(self) -> int:
        return self.size // _BATCHES_PER_WINDOW

    def record(self, size: int, took_us: int, round_trip_us: int) -> None:
        """Adjust the window after a batch of `size` bytes has arrived."""
        self._round_trip_us = min(self._round_trip_us, round_trip_us)
        factor = min((self._round_trip_us + STEP_TARGET_US) / max(took_us, 1), 2.0)
        self.size = min(max(self.size + int(size * (factor - 1)), FETCH_BYTES_MIN), FETCH_BYTES_MAX)


RATE_SPAN_US: Final = DAY_MINUTES * 60 * _SECOND_US
"""The rate of a copy is averaged over about a day, because links and limits vary by the hour."""


class CopyProgress:
    """The bytes that a bulk fetch has fetched, and the time that it needs for the rest."""

    def __init__(self, now_us: int) -> None:
        self.fetched = 0
        self._total = 0
        self._recent, self._since_us = 0.0, now_us

    def set_left(self, size: int) -> None:
        self._total = self.fetched + size

    def record(self, size: int, now_us: int) -> None:
        self.fetched += size
        self._recent += size
        if now_us - self._since_us > RATE_SPAN_US:
            self._recent *= RATE_SPAN_US / (now_us - self._since_us)
            self._since_us = now_us - RATE_SPAN_US

    def seconds_left(self, now_us: int) -> int | None:
        """Return None if the rate or the size of the rest is unknown."""
        left = self._total - self.fetched
        if left <= 0 or not self._recent:
            return None
        return 1 + int(left * (now_us - self._since_us) / self._recent / _SECOND_US)
