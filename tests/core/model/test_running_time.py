"""Tests that the running time never counts more than has really passed."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.model.object_lock.running_time import SPANS_MAX, STEP_MS, RunningTime

START_MS = 1_700_000_000_000
periods = st.integers(0, 3000) | st.integers(0, 10**9)
events = st.tuples(periods, periods | periods.map(lambda ms: -ms), st.booleans())


@given(st.lists(events, max_size=20))
def test_no_steps_and_reboots_shorten_a_period(history):
    record, wall, monotonic, real = RunningTime([[0, START_MS]], 0), START_MS, 0, 0
    started = []
    for passed, step, reboots in history:
        real, wall, monotonic = real + passed, wall + passed + step, monotonic + passed
        if reboots:
            record, monotonic = RunningTime.decode(record.encode()), 0
        record.observe(wall, monotonic)
        started.append((max(wall, record.end_ms), real))
        for since_ms, at in started:
            assert record.counted_ms(since_ms) <= real - at


def test_a_node_that_is_off_every_night_counts_its_days():
    record, hour = RunningTime([[0, START_MS]], 0), 3_600_000
    for day in range(2 * SPANS_MAX):
        record = RunningTime.decode(record.encode())
        for hours in (0, 8):
            record.observe(START_MS + (24 * day + hours) * hour, hours * hour)
    assert record.counted_ms(START_MS) == 2 * SPANS_MAX * 8 * hour
    assert len(record.encode()) < 20 * SPANS_MAX
    last = record.end_ms - 8 * hour
    assert record.end_of(last - 24 * hour, 9 * hour) == last + hour


def test_a_restart_without_a_reboot_loses_nothing():
    record = RunningTime([[0, START_MS]], 5)
    record.observe(START_MS + 100 * STEP_MS, 5 + 100 * STEP_MS)
    assert record.counted_ms(START_MS) == 100 * STEP_MS
