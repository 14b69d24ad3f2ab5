"""Tests for the clock that reports no time for a while after a jump."""

from __future__ import annotations

from garage_lite.core.workers.lifecycle import CLOCK_JUMP_US, SteadyClock

HOUR_US = 3_600_000_000
HOLD_US = 24 * HOUR_US


class Times:
    def __init__(self) -> None:
        self.wall: int | None = 10**15
        self.monotonic = 5
        self.clock = SteadyClock(lambda: self.wall, lambda: self.monotonic, HOLD_US)

    def pass_by(self, wall_us: int, monotonic_us: int) -> int | None:
        assert self.wall is not None
        self.wall += wall_us
        self.monotonic += monotonic_us
        return self.clock.now_us()


def test_time_that_goes_on_evenly_is_told() -> None:
    times = Times()
    assert times.clock.now_us() == times.wall
    assert times.pass_by(100 * HOUR_US, 100 * HOUR_US) == times.wall
    assert times.pass_by(CLOCK_JUMP_US, 0) == times.wall, "a correction"
    assert times.pass_by(-100 * HOUR_US, 0) == times.wall, "the past deletes nothing"


def test_a_leap_ahead_is_followed_by_silence() -> None:
    times = Times()
    times.clock.now_us()
    assert times.pass_by(CLOCK_JUMP_US + 1, 0) is None
    assert times.clock.is_paused
    assert times.pass_by(HOLD_US - 1, HOLD_US - 1) is None
    assert times.pass_by(1, 1) == times.wall


def test_a_clock_that_is_known_to_be_wrong_is_not_compared() -> None:
    times = Times()
    times.clock.now_us()
    wall, times.wall = times.wall, None
    assert times.clock.now_us() is None
    times.wall = wall
    assert times.pass_by(1000 * HOUR_US, 0) == times.wall
