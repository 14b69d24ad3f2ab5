"""Tests of looking up which writes of a key had arrived at an earlier time."""

from __future__ import annotations

from garage_lite.core.table.arrival_times import ARRIVALS_PER_KEY_MAX, KEYS_MAX, ArrivalTimes


def test_what_came_since_was_not_there() -> None:
    arrivals = ArrivalTimes()
    arrivals.record(b"key", b"7", -1, now_us=100)
    arrivals.record(b"key", b"9", 7, now_us=200)
    assert [arrivals.highest_at(b"key", then, 9) for then in (99, 100, 199, 200)] == [-1, 7, 7, 9]
    assert arrivals.highest_at(b"another", 99, 9) == 9


def test_what_came_before_a_higher_one_was_the_highest() -> None:
    arrivals = ArrivalTimes()
    arrivals.record(b"key", b"7", -1, now_us=100)
    arrivals.record(b"key", b"9", 7, now_us=200)
    assert [arrivals.was_highest(b"key", name) for name in (b"7", b"8", b"9")] == [
        True,
        False,
        True,
    ]
    assert not arrivals.was_highest(b"another", b"7")


def test_what_is_forgotten_is_taken_for_old() -> None:
    arrivals = ArrivalTimes()
    for number in range(ARRIVALS_PER_KEY_MAX + 1):
        arrivals.record(b"key", b"%d" % number, number, now_us=100 + number)
    assert arrivals.highest_at(b"key", 99, 1_000) == 1, "no less than there was"
    for number in range(KEYS_MAX):
        arrivals.record(b"%d" % number, b"", -1, now_us=500)
    assert arrivals.highest_at(b"key", 99, 1_000) == 1_000
    assert arrivals.highest_at(b"0", 99, 1_000) == -1
