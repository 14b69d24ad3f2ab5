"""Tests of the health conditions of a storage limit."""

from __future__ import annotations

import pytest

from garage_lite.core.health.conditions import LimitStatus, Observations, conditions


@pytest.mark.parametrize(
    ("left", "is_reached", "open_keys", "kinds"),
    [
        (11, False, (), []),
        (11, False, ("limit_near:a",), ["limit_near"]),
        (10, False, (), ["limit_near"]),
        (1, True, (), ["limit_reached"]),
    ],
)
def test_a_limit_warns_before_and_when_it_is_reached(
    left: int, is_reached: bool, open_keys: tuple[str, ...], kinds: list[str]
) -> None:
    observed = Observations("a", 0, (), limit=LimitStatus(100, left, is_reached), freeing_minutes=1)
    found = conditions(observed, open_keys)
    assert [condition.kind.name for condition in found] == kinds
    assert all(condition.detail["freeingMinutes"] == 1 for condition in found)
