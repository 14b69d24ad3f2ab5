"""Tests for pacing: pauses proportional to the work done, rate limits, and their time windows."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.block.pacing import (
    BURST_US,
    REST_US_MAX,
    BandwidthSchedule,
    CopyProgress,
    RateWindow,
    TokenBucket,
    Tranquilizer,
)


def test_rest_follows_the_average_of_the_last_steps() -> None:
    pace = Tranquilizer()
    assert pace.rest_us(100, 4) == 400
    assert pace.rest_us(300, 4) == 800
    assert pace.rest_us(300, 0) == 0
    assert pace.rest_us(10**12, 1000) == REST_US_MAX


@pytest.mark.parametrize(
    ("text", "windows"),
    [
        ("0", [RateWindow(0)]),
        ("1500", [RateWindow(1500)]),
        ("2M", [RateWindow(2_000_000)]),
        ("64K 8:00-23:30", [RateWindow(64_000, 480, 1410)]),
        ("2M 22:00-06:00, 1G", [RateWindow(2_000_000, 1320, 360), RateWindow(10**9)]),
        ("3 00:00-24:00", [RateWindow(3, 0, 0)]),
    ],
)
def test_rates_and_hours_are_read(text: str, windows: list[RateWindow]) -> None:
    assert list(BandwidthSchedule.parse(text).windows) == windows


@pytest.mark.parametrize(
    "text",
    ["", "M", "-1", "2m", "2MB", "2M 8-23", "2M 08:60-23:00", "2M 24:01-02:00", "1,,2", "1," * 16],
)
def test_what_is_no_rate_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"expected|hour|day|most"):
        BandwidthSchedule.parse(text)


def test_the_first_window_that_holds_counts() -> None:
    bandwidth = BandwidthSchedule.parse("1 08:00-12:00, 2 22:00-06:00, 3 09:00-10:00")
    hours = {hour: bandwidth.rate_at(hour * 60) for hour in range(24)}
    assert {hour for hour, rate in hours.items() if rate == 1} == {8, 9, 10, 11}
    assert {hour for hour, rate in hours.items() if rate == 2} == {22, 23, 0, 1, 2, 3, 4, 5}
    assert sorted(set(hours.values())) == [0, 1, 2]
    assert BandwidthSchedule.parse("7").rate_at(1439) == 7


@given(
    st.lists(st.tuples(st.integers(1, 100_000), st.integers(0, 500_000)), min_size=1, max_size=60),
    st.integers(1, 10**6),
)
def test_never_more_than_the_rate_a_burst_and_one_piece(
    pieces: list[tuple[int, int]], rate: int
) -> None:
    bucket = TokenBucket()
    now = sent = 0
    for amount, pause in pieces:
        now += pause
        while wait := bucket.wait_us(rate, now):
            now += wait
        assert sent <= rate * (now + BURST_US) / 10**6 + 1
        bucket.spend(amount)
        sent += amount


def test_a_debt_is_paid_at_the_new_rate() -> None:
    bucket = TokenBucket()
    bucket.spend(10_000)
    assert bucket.wait_us(1, 0) == 10_000 * 10**6
    assert bucket.wait_us(10_000, 0) == 10**6
    assert bucket.wait_us(0, 0) == 0
    assert bucket.wait_us(1, 0) == 0


def test_the_end_of_a_copy_of_weeks_follows_the_rate_of_the_last_days() -> None:
    hour_us, left = 3_600_000_000, 2 * 10**12
    progress = CopyProgress(0)
    progress.set_left(left)
    assert progress.seconds_left(hour_us) is None
    for hour in range(1, 14 * 24 + 1):
        # Only the nights are used, and the link becomes twice as fast after ten days.
        rate = 1_250_000 * (1 + (hour > 10 * 24))
        size = 3600 * rate * (hour % 24 < 12)
        progress.record(size, hour * hour_us)
        left -= size
        if hour in (24, 9 * 24, 14 * 24):
            assert progress.seconds_left(hour * hour_us) == pytest.approx(2 * left / rate, rel=0.3)
