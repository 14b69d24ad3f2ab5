"""Records during which times of day a node was running, to measure periods that no clock can
shorten.

A node cannot tell a clock that was set forward during a restart from having been switched off. It
therefore counts only what its monotonic clock has measured. The record is a sorted list of spans of
wall clock time, with a gap for each forward step and for each time that the node was off. A
backward step erases the spans that the clock will pass again.

    row = [1, monotonic time (ms), [[start (ms), end (ms)], ...]]
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.codec import decode, encode, row_decoder

TAG: Final = 1
STEP_MS: Final = 2000
"""The wall clock has stepped if it is further than this from the end of the last span."""
SPANS_MAX: Final = 256


class RunningTime:
    def __init__(self, spans: list[list[int]], monotonic_ms: int) -> None:
        """`spans` is not empty, and ended when the monotonic clock showed `monotonic_ms`."""
        self._spans = spans
        self._monotonic_ms = monotonic_ms
        self._is_resumed = True

    @property
    def end_ms(self) -> int:
        return self._spans[-1][1]

    def observe(self, wall_ms: int, monotonic_ms: int) -> bool:
        """Extend the record up to now. Return whether the wall clock has stepped backward."""
        end_ms = self.end_ms + max(monotonic_ms - self._monotonic_ms, 0)
        # After a restart, the monotonic clock is the same one only if the wall clock agrees.
        if not self._is_resumed or abs(wall_ms - end_ms) <= STEP_MS:
            self._spans[-1][1] = end_ms
        self._monotonic_ms, self._is_resumed = monotonic_ms, False
        step_ms = wall_ms - self.end_ms
        if step_ms < -STEP_MS:
            self._spans = [[a, min(b, wall_ms)] for a, b in self._spans if a < wall_ms]
        if abs(step_ms) > STEP_MS:
            self._spans.append([wall_ms, wall_ms])
        if len(self._spans) > SPANS_MAX:
            # Moving a span to an earlier time can only lower what is counted since a moment.
            start_ms, end_ms = self._spans.pop(1)
            self._spans[0][1] += end_ms - start_ms
        return step_ms < -STEP_MS

    def counted_ms(self, since_ms: int) -> int:
        """Return for how long the node has run since the clock last showed `since_ms`."""
        return sum(max(end - max(start, since_ms), 0) for start, end in self._spans)

    def end_of(self, since_ms: int, period_ms: int) -> int:
        """Return when `counted_ms` reached the period, or will if the node keeps running."""
        for start, end in self._spans:
            counted = max(end - max(start, since_ms), 0)
            if counted >= period_ms:
                return max(start, since_ms) + period_ms
            period_ms -= counted
        return max(self.end_ms, since_ms) + period_ms

    def encode(self) -> bytes:
        return encode(TAG, [self._monotonic_ms, self._spans])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> RunningTime:
        monotonic_ms, spans = decode(data, TAG)
        if not spans:
            raise ValueError("no spans")
        return cls([[int(start), int(end)] for start, end in spans], int(monotonic_ms))
