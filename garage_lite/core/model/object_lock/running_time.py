"""Records during which times of day a node was running, to measure periods that no clock can
shorten.

A node cannot tell a clock that was set forward during a restart from having been switched off. It
therefore counts only what its monotonic clock has measured. The record is a sorted list of spans of
wall clock time, with a gap for each forward step and for each time that the node was off. A
backward step erases the spans that the clock will pass again, and no period starts before the
clock has made up for them. The gaps are left out of that, so that a clock that was years ahead for
a minute does not lock new data for years.

    row = [1, monotonic time (ms), [[start (ms), end (ms)], ...], total (ms), floor (ms)]
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.codec import decode, encode, row_decoder

TAG: Final = 1
STEP_MS: Final = 2000
"""The wall clock has stepped if it is further than this from the end of the last span."""
SPANS_MAX: Final = 256


class RunningTime:
    def __init__(
        self, spans: list[list[int]], monotonic_ms: int, total_ms: int = 0, floor_ms: int = 0
    ) -> None:
        """`spans` is not empty, and ended when the monotonic clock showed `monotonic_ms`."""
        self._spans = spans
        self._monotonic_ms = monotonic_ms
        self._is_resumed = True
        self.total_ms = total_ms
        """The measured running time, which unlike the first span owes nothing to a wall clock."""
        self._floor_ms = floor_ms
        """The time after the last backward step, plus the running time that the step erased."""

    @property
    def end_ms(self) -> int:
        return self._spans[-1][1]

    @property
    def reached_ms(self) -> int:
        """The earliest time at which a new period may start."""
        return max(self.end_ms, self._floor_ms)

    def observe(self, wall_ms: int, monotonic_ms: int) -> bool:
        """Extend the record up to now. Return whether the wall clock has stepped backward."""
        end_ms = self.end_ms + max(monotonic_ms - self._monotonic_ms, 0)
        # After a restart, the monotonic clock is the same one only if the wall clock agrees.
        # That proves nothing if the wall clock was behind.
        is_same = abs(wall_ms - end_ms) <= STEP_MS and self._floor_ms <= self.end_ms
        if not self._is_resumed or is_same:
            self.total_ms += end_ms - self.end_ms
            self._spans[-1][1] = end_ms
        self._monotonic_ms, self._is_resumed = monotonic_ms, False
        step_ms = wall_ms - self.end_ms
        if step_ms < -STEP_MS:
            erased_ms = self.counted_ms(wall_ms) + self.reached_ms - self.end_ms
            self._floor_ms = wall_ms + min(erased_ms, self.total_ms)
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
        return encode(TAG, [self._monotonic_ms, self._spans, self.total_ms, self._floor_ms])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> RunningTime:
        monotonic_ms, spans, total_ms, floor_ms = decode(data, TAG)
        if not spans:
            raise ValueError("no spans")
        spans = [[int(start), int(end)] for start, end in spans]
        return cls(spans, int(monotonic_ms), int(total_ms), int(floor_ms))
