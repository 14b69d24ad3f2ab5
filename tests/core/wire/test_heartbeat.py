"""Tests for heartbeats: round-trip times, clock skew and dead link detection."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.wire.heartbeat import FAILURES_MAX, Heartbeat

WALL = 1_700_000_000_000_000


def ping(pulse: Heartbeat, at_us: int, there_us: int, back_us: int, skew_us: int) -> None:
    """Simulate one ping that starts at `at_us`, with a separate latency for each direction."""
    pulse.on_sent(at_us)
    peer_wall = WALL + at_us + there_us + skew_us
    now = at_us + there_us + back_us
    pulse.on_response(now, WALL + now, peer_wall)


@given(
    st.lists(st.tuples(st.integers(0, 10**6), st.integers(0, 10**6)), min_size=1, max_size=20),
    st.integers(-(10**12), 10**12),
)
def test_the_skew_is_off_by_half_the_quickest_round_trip(
    ways: list[tuple[int, int]], skew_us: int
) -> None:
    pulse = Heartbeat()
    for number, (there, back) in enumerate(ways):
        ping(pulse, number * 3_000_000, there, back, skew_us)
    assert pulse.skew_us is not None
    quickest = min(there + back for there, back in ways[-5:])
    assert abs(pulse.skew_us - skew_us) <= quickest // 2 + 1


def test_the_usual_round_trip_is_the_median() -> None:
    pulse = Heartbeat()
    assert pulse.round_trip_us(0) == float("inf")
    for number, length in enumerate((100, 300, 90_000)):
        ping(pulse, number * 10**6, length, 0, 0)
    assert pulse.round_trip_us(4 * 10**6) == 300


def test_silence_counts_while_it_lasts() -> None:
    pulse = Heartbeat()
    ping(pulse, 0, 100, 100, 0)
    pulse.on_sent(10**6)
    assert pulse.round_trip_us(10**6 + 150) == 200
    assert pulse.round_trip_us(3 * 10**6) == 2 * 10**6


def test_dead_after_some_failures_in_a_row() -> None:
    pulse = Heartbeat()
    for _ in range(FAILURES_MAX - 1):
        pulse.on_sent(0)
        pulse.on_timeout()
    assert not pulse.is_dead
    ping(pulse, 5, 1, 1, 0)
    assert pulse.failures == 0
    for _ in range(FAILURES_MAX):
        pulse.on_sent(9)
        pulse.on_timeout()
    assert pulse.is_dead


def test_a_busy_peer_is_no_dead_one() -> None:
    pulse = Heartbeat()
    for _ in range(3 * FAILURES_MAX):
        pulse.on_sent(0)
        pulse.on_busy()
    assert not pulse.is_dead
    assert pulse.round_trip_us(10**6) == float("inf")
    assert pulse.skew_us is None


def test_a_clock_that_was_set_makes_older_comparisons_worthless() -> None:
    pulse = Heartbeat()
    ping(pulse, 0, 10, 10, 0)
    jump = 3_600_000_000
    pulse.on_sent(10**6)
    pulse.on_response(10**6 + 1000, WALL + 10**6 + 1000 + jump, WALL + 10**6 + 500)
    assert pulse.skew_us is not None
    assert abs(pulse.skew_us + jump) <= 500
