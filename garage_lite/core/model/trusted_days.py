"""Decides up to which day lifecycle rules may apply, given a clock that may be wrong. No I/O.

A clock that jumps a year ahead makes every object look old, and a node cannot tell that from having
been switched off for a year. It therefore trusts the days after a gap only once it has run for a
while without the clock going back, which gives the owner time to notice. Each gap has its own wait,
so a node that is rarely on still advances.

A restore may bring back rules that the owner had changed. It is stored as a gap before which no day
is trusted, so it has the same wait.

    row = [1, [[first day, last day, running time at which they are trusted (ms)], ...]]
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from typing import Final

from garage_lite.core.codec import decode, encode

TAG: Final = 1
NEVER: Final = -1
CLOCK_JUMP_US: Final = 3_600_000_000
"""A running node's clock has jumped if it steps further ahead. This exceeds the effects of daylight
saving time, of skewed peers joining and leaving, and of NTP corrections."""
DAYS_MISSED_MAX: Final = 7
"""A node that starts at most this many days after a trusted day trusts its clock."""
SPANS_MAX: Final = 64
_RESTORE_DAY: Final = NEVER + DAYS_MISSED_MAX + 1
RESTORED_ROW: Final = encode(TAG, [[[_RESTORE_DAY, _RESTORE_DAY, 1 << 62]]])
"""The row after a restore, for a `last_run_day` of NEVER. `observe` starts its wait."""


class TrustedDays:
    """The spans of days that the clock has shown. The first is trusted, and the others wait."""

    def __init__(self, row: bytes | None, last_run_day: int, wait_ms: int) -> None:
        self._wait_ms = wait_ms
        self._spans = [[NEVER, last_run_day, 0]]
        for first, last, due_ms in decode(row, TAG)[0] if row else ():
            # A board without a battery jumps after every start, so a start ends a short gap's wait.
            if first > self._spans[-1][1] + DAYS_MISSED_MAX:
                self._spans.append([first, last, due_ms])
            self._spans[-1][1] = max(self._spans[-1][1], last)

    @property
    def day(self) -> int:
        """The last day that is trusted."""
        return self._spans[0][1]

    @property
    def last_seen(self) -> int:
        return self._spans[-1][1]

    @property
    def is_paused(self) -> bool:
        return len(self._spans) > 1

    @property
    def waits_after_restore(self) -> bool:
        return self.is_paused and self.day == NEVER

    @property
    def has_long_gap(self) -> bool:
        """Whether the pause outlasts a restart."""
        return any(b[0] > a[1] + DAYS_MISSED_MAX for a, b in pairwise(self._spans))

    def observe(self, day: int, step_us: int | None, running_ms: Callable[[], int]) -> None:
        """Note the clock's day. `step_us` is how far it has stepped ahead since the last call, or
        None after a start. The running time is read only during a pause."""
        if self.waits_after_restore:
            day = max(day, _RESTORE_DAY)  # A board that boots in 1970 must not end the wait.
        before = len(self._spans)
        spans = self._spans = [self._spans[0], *(one for one in self._spans[1:] if one[0] <= day)]
        last = spans[-1][1]
        has_jumped = step_us is not None and (
            step_us > CLOCK_JUMP_US or (len(spans) < before and day > last)
        )
        if has_jumped or (last != NEVER and day > last + DAYS_MISSED_MAX):
            spans[SPANS_MAX - 1 :] = []
            spans.append([day, day, running_ms() + self._wait_ms])
        spans[-1][1] = day
        if self.waits_after_restore and len(spans) > 2:
            spans[1][2] = spans[2][2]  # The wait ends when the first day after it is trusted.
        for one in spans[1:]:
            one[2] = min(one[2], running_ms() + self._wait_ms)  # Its record may have been lost.
        while self.is_paused and spans[1][2] <= running_ms():
            spans[0][1] = spans.pop(1)[1]

    def encode(self) -> bytes:
        return encode(TAG, [self._spans])
