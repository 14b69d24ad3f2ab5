"""Tests of metrics: counter sums, histogram buckets, and the limit on label sets."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.metrics import (
    BOUNDS_US,
    OVERFLOW,
    SETS_MAX,
    Counter,
    Histogram,
    RequestMetrics,
)


@given(st.lists(st.tuples(st.sampled_from("abc"), st.integers(0, 1000))))
def test_a_counter_is_a_sum_by_label(added: list[tuple[str, int]]) -> None:
    counter = Counter("letter")
    for letter, amount in added:
        counter.add((letter,), amount)
    for letter in "abc":
        assert counter[(letter,)] == sum(amount for one, amount in added if one == letter)
    assert counter.total == sum(amount for _, amount in added)


@given(st.lists(st.integers(0, 200_000_000)))
def test_each_time_is_in_the_first_bucket_that_is_not_below_it(times: list[int]) -> None:
    histogram = Histogram()
    for took_us in times:
        histogram.observe(took_us)
    for _, buckets, total_us in histogram.series():
        assert total_us == sum(times)
        for place, bound in enumerate(BOUNDS_US):
            assert sum(buckets[: place + 1]) == sum(took_us <= bound for took_us in times)
        assert sum(buckets) == len(times) == histogram.count()


def test_the_bounds_are_ascending_from_a_millisecond_to_a_hundred_seconds() -> None:
    assert list(BOUNDS_US) == sorted(set(BOUNDS_US))
    assert (BOUNDS_US[0], BOUNDS_US[-1], len(BOUNDS_US)) == (1000, 100_000_000, 33)


def test_label_sets_beyond_the_bound_are_counted_together() -> None:
    counter, histogram = Counter("host"), Histogram("host")
    for number in range(SETS_MAX + 50):
        counter.add((f"{number}.example",))
        histogram.observe(1, (f"{number}.example",))
    counter.add(("0.example",))
    histogram.observe(1, ("0.example",))
    sets = dict(counter.series())
    assert len(sets) == SETS_MAX + 1 and sets[OVERFLOW] == 50 and sets[("0.example",)] == 2
    assert counter.total == histogram.total == SETS_MAX + 51
    assert histogram.count(OVERFLOW) == 50 and histogram.count(("0.example",)) == 2


def test_requests_that_failed_are_counted_by_status_too() -> None:
    requests = RequestMetrics("api_endpoint", status_text=lambda status: f"{status} told")
    requests.record(("GetObject",), 200, 5)
    requests.record(("GetObject",), 304, 5)
    requests.record(("GetObject",), 404, 5)
    assert requests.durations.count(("GetObject",)) == 3
    assert list(requests.errors.series()) == [(("GetObject", "404 told"), 1)]
