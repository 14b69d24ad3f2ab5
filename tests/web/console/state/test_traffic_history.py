"""Tests for sampling the request counters of the listeners."""

from __future__ import annotations

import pytest

from garage_lite.core.metrics import RequestMetrics
from garage_lite.web.console.state.traffic_history import Ring, quantile_ms, sample, totals


def metrics(requests: int, took_us: int = 900, failed: int = 0) -> RequestMetrics:
    found = RequestMetrics("operation")
    for n in range(requests):
        found.record(("Get",), 500 if n < failed else 200, took_us)
    found.received_bytes, found.sent_bytes = 100 * requests, 1000 * requests
    return found


def test_what_happened_between_two_looks() -> None:
    one, other = metrics(4), metrics(10, failed=2)
    before, now = totals([one]), totals([one, other])
    assert sample(before, now, 10) == (100, 1000, 1, 0.2, 1.0)


def test_nineteen_of_twenty() -> None:
    assert quantile_ms([95, 0, 0, 5]) == 1.0
    assert quantile_ms([94, 0, 0, 6]) == 3.0
    assert quantile_ms([0, 0]) == -1


def test_a_ring_keeps_the_last_and_knows_its_gaps() -> None:
    ring = Ring(10, 4, totals([]), 0)
    assert ring.columns()["sent"] == [None] * 4
    ring.update(9.9, totals([metrics(1)]))
    assert ring.columns()["sent"] == [None] * 4, "not yet"
    ring.update(10, totals([metrics(1)]))
    ring.update(20, totals([metrics(3)]))
    assert ring.columns()["sent"] == [None, None, 100, 200]
    ring.update(50, totals([metrics(9)]))
    assert ring.columns()["sent"] == [200, None, None, 200], "the mean over the gap"
    assert ring.columns()["slowest"][-1] == pytest.approx(1.0)
    for n in range(60, 100, 10):
        ring.update(n, totals([metrics(9)]))
    assert ring.columns()["slowest"] == [None] * 4
