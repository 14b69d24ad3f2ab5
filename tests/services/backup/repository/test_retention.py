"""Which generations a policy keeps."""

import datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.services.backup.repository.retention import (
    ONLY_THE_LAST,
    Candidate,
    Retention,
    kept,
)

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
POLICIES = st.builds(Retention, st.integers(1, 3), *[st.integers(0, 4)] * 3)


def after_runs(runs, policy, generations=()):
    for each in runs:
        generations = [each, *generations]
        generations = [generations[at] for at in kept(generations, policy)]
    return generations


def daily(days):
    """Return a run for each day from 1 January 1970, which was a Thursday."""
    return [Candidate(day * DAY_MS, True) for day in range(days)]


def test_the_default_keeps_days_then_sundays_then_ends_of_months():
    found = after_runs(daily(365 + 45), Retention())
    days = [datetime.datetime.fromtimestamp(each.made_ms / 1000, datetime.UTC) for each in found]
    assert " ".join(f"{day:%m-%d}" for day in days) == (
        "02-14 02-13 02-12 02-11 02-10 02-09 02-08 02-07 01-31 01-24"
        " 12-31 11-30 10-31 09-30 08-31 07-31 06-30 05-31 04-30 03-31"
    )


def test_many_runs_in_one_day_displace_no_earlier_day():
    before = after_runs(daily(100), Retention())
    flood = [Candidate(99 * DAY_MS + n, True) for n in range(1, 200)]
    assert after_runs(flood, Retention(), before)[3:] == before[1:]


@pytest.mark.parametrize("policy", [Retention(), ONLY_THE_LAST])
def test_incomplete_runs_have_the_same_history_and_displace_no_complete_one(policy):
    before = after_runs(daily(100), policy)
    runs = [Candidate(day * DAY_MS, False) for day in range(100, 500)]
    history = [each._replace(is_complete=False) for each in after_runs(daily(500), policy)]
    assert after_runs(runs, policy, before) == [*history, *before]


def test_incomplete_generations_expire_once_runs_are_complete_again():
    runs = [Candidate(day * DAY_MS, day >= 40) for day in range(440)]

    def incomplete_days(days):
        found = after_runs(runs[:days], Retention())
        return [each.made_ms // DAY_MS for each in found if not each.is_complete]

    assert incomplete_days(42) == [39, 38, 37, 36, 35, 31, 30, 24]
    assert incomplete_days(100) == [30]  # Nothing else has the state of January.
    assert incomplete_days(440) == []


@given(POLICIES, st.lists(st.tuples(st.integers(1, 24 * 20), st.booleans()), max_size=40))
def test_pruning_after_each_run_keeps_the_same_as_pruning_once(policy, steps):
    runs, now = [], 0
    for hours, is_complete in steps:
        now += hours * HOUR_MS
        runs.append(Candidate(now, is_complete))
    once = [runs[::-1][at] for at in kept(runs[::-1], policy)]
    assert list(after_runs(runs, policy)) == once


@given(POLICIES, st.lists(st.builds(Candidate, st.integers(-(2**63), 2**63), st.booleans())))
def test_with_any_clock_the_last_ones_are_kept_and_the_number_is_bounded(policy, candidates):
    found = kept(candidates, policy)
    complete = [at for at, each in enumerate(candidates) if each.is_complete]
    assert {*range(len(candidates))[: policy.last], *complete[: policy.last]} <= set(found)
    assert max(len(set(found) & set(complete)), len(set(found) - set(complete))) <= sum(policy)


@pytest.mark.parametrize("numbers", [(0, 1, 1, 1), (1, -1, 0, 0), (1, 401, 0, 0), (1.5, 0, 0, 0)])
def test_invalid_policies(numbers):
    assert not Retention(*numbers).is_valid
