"""Tests for peer latency estimates and the block fetch timeouts derived from them."""

from __future__ import annotations

from garage_lite.core.block.replica_choice import (
    AVOID_US,
    DEFAULT_FIRST_BYTE_US,
    HEDGE_DELAY_US_MAX,
    HEDGE_DELAY_US_MIN,
    LatencyEstimates,
)
from garage_lite.core.ids import NodeId

NODE = NodeId(b"n" * 32)


def test_the_hedge_delay_is_twice_the_usual_latency() -> None:
    nearness = LatencyEstimates()
    assert nearness.hedge_delay_us(NODE, 200_000.0) == 2 * (200_000 + DEFAULT_FIRST_BYTE_US)
    nearness.record_response(NODE, 300_000)
    assert nearness.hedge_delay_us(NODE, 200_000.0) == 600_000
    for _ in range(40):
        nearness.record_response(NODE, 100_000)
    assert 200_000 <= nearness.hedge_delay_us(NODE, 200_000.0) < 210_000


def test_the_hedge_delay_has_bounds() -> None:
    nearness = LatencyEstimates()
    assert nearness.hedge_delay_us(NODE, float("inf")) == HEDGE_DELAY_US_MAX
    nearness.record_response(NODE, 10)
    assert nearness.hedge_delay_us(NODE, 0.0) == HEDGE_DELAY_US_MIN


def test_bands_double() -> None:
    nearness = LatencyEstimates()
    trips = [0.0, 1999.0, 2000.0, 3999.0, 4000.0, 200_000.0]
    assert [nearness.band(NODE, trip, 0) for trip in trips] == [0, 0, 1, 1, 2, 7]
    assert nearness.band(NODE, float("inf"), 0) > nearness.band(NODE, 10_000_000.0, 0)


def test_a_failed_node_is_asked_last_until_it_responds_or_time_passes() -> None:
    nearness = LatencyEstimates()
    nearness.record_failure(NODE, 100)
    assert nearness.band(NODE, 1.0, 101) > nearness.band(NodeId(b"o" * 32), float("inf"), 101)
    assert nearness.band(NODE, 1.0, 100 + AVOID_US) == 0
    nearness.record_failure(NODE, 100)
    nearness.record_response(NODE, 5)
    assert nearness.band(NODE, 1.0, 101) == 0
