"""Tests which days are trusted after gaps and jumps of the clock."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.model.trusted_days import (
    CLOCK_JUMP_US,
    DAYS_MISSED_MAX,
    NEVER,
    RESTORED_ROW,
    SPANS_MAX,
    TrustedDays,
)

WAIT = 24
"""The running time of these tests is in hours."""
DAY_US = 86_400_000_000


class Box:
    def __init__(self):
        self.days, self.hours, self.today = TrustedDays(None, 100, WAIT), 0, 100
        self.start(100)

    def start(self, day):
        self.days = TrustedDays(self.days.encode(), self.days.day, WAIT)
        return self._see(day, None)

    def jump(self, day):
        return self._see(day, (day - self.today) * DAY_US)

    def run(self, hours):
        self.hours += hours
        return self._see(self.today, 0)

    def _see(self, day, step_us):
        self.today = day
        self.days.observe(day, step_us, lambda: self.hours)
        return self.days.day


def test_a_week_a_correction_and_the_past_are_trusted():
    box = Box()
    assert box.start(107) == 107
    box.days.observe(108, CLOCK_JUMP_US, lambda: 0)
    assert (box.days.day, box.days.is_paused) == (108, False)
    assert box.start(5) == 5 and box.jump(2) == 2 and not box.days.is_paused


@given(st.lists(st.sampled_from([0, 99, 100, 101, 5000]), max_size=5))
def test_no_restart_or_date_shortens_the_wait_after_a_restore(dates):
    box = Box()
    box.days = TrustedDays(RESTORED_ROW, NEVER, WAIT)
    box.start(100)
    box.run(WAIT - 1)
    for day in (*dates, 100):
        box.start(day)
        assert box.days.waits_after_restore
    assert box.run(WAIT) == 100 and not box.days.waits_after_restore


def test_a_jump_is_followed_by_a_pause():
    box = Box()
    box.days.observe(100, CLOCK_JUMP_US + 1, lambda: 0)
    assert box.days.is_paused and not box.days.has_long_gap
    assert box.jump(102) == box.run(WAIT - 1) == 100
    assert box.run(1) == 102 and not box.days.is_paused


def test_a_pause_keeps_its_progress_across_restarts():
    box = Box()
    for day in range(130, 138):
        assert box.start(day) == 100 and box.days.has_long_gap
        box.run(3)
    assert box.days.day == 137 and not box.days.is_paused


def test_a_wrong_clock_gains_nothing_from_an_earlier_wait():
    box = Box()
    box.start(130), box.run(WAIT - 1), box.start(4000)
    assert box.run(WAIT - 1) == 130
    assert box.start(2000) == box.run(WAIT - 1) == 130
    assert box.start(131) == 131 and not box.days.is_paused


def test_a_clock_that_comes_back_only_partly_waits_again():
    box = Box()
    box.jump(105), box.run(WAIT - 1)
    assert box.jump(104) == box.run(WAIT - 1) == 100


def test_a_box_that_is_on_twice_a_month_follows_eight_starts_behind():
    box = Box()
    for number in range(1, 50):
        box.start(100 + 15 * number)
        assert box.run(3) == 100 + 15 * max(number - 7, 0)


def test_a_board_whose_clock_is_set_after_each_start_is_a_day_behind():
    box = Box()
    for day in (*range(101, 105), *range(140, 160)):
        box.start(box.today), box.jump(day), box.run(3)
    assert box.days.day == 158 and not box.days.has_long_gap


def test_a_box_that_is_suspended_every_night_advances():
    box = Box()
    for day in range(101, 130):
        box.jump(day), box.run(12)
    assert box.days.day == 128 and not box.days.has_long_gap


def test_a_lost_running_time_costs_one_wait():
    box = Box()
    box.run(50_000), box.start(200)
    box.hours = 0
    assert box.start(201) == 100 and box.run(WAIT) == 201


def test_the_row_is_bounded():
    box = Box()
    for number in range(1, 4 * SPANS_MAX):
        box.start(100 + 10 * number)
    assert len(box.days.encode()) < 10 * SPANS_MAX
    assert box.run(WAIT) == box.today


@given(st.lists(st.tuples(st.booleans(), st.integers(0, 300), st.integers(0, 30)), max_size=20))
def test_no_distant_day_is_trusted_before_the_wait(history):
    box = Box()
    for restarts, day, hours in history:
        before = box.today
        (box.start if restarts else box.jump)(day)
        trusted = box.run(hours)
        assert trusted <= day
        if day > before + DAYS_MISSED_MAX:
            assert (trusted == day) == (hours >= WAIT)
