"""Tests how a new version learns that its update is final."""

import asyncio

import pytest

from garage_lite.updates import trial
from garage_lite.updates.plan import TrialState, UpdateRecord, trial_state

TRIED = UpdateRecord("0.2.0").tried()


@pytest.mark.parametrize(
    ("record", "is_promoted", "state"),
    [
        (TRIED, False, TrialState.RUNNING),
        (TRIED.works(), False, TrialState.RUNNING),
        (TRIED.works(), True, TrialState.RUNNING),  # the promotion may not be durable yet
        (TRIED.failed("it ended"), False, TrialState.RUNNING),
        (None, False, TrialState.RUNNING),  # another download has removed the record
        (TRIED.untried(), False, TrialState.ABANDONED),
        (None, True, TrialState.FINAL),
        (UpdateRecord("0.3.0"), True, TrialState.FINAL),
        (UpdateRecord("0.3.0"), False, TrialState.RUNNING),
    ],
)
def test_only_a_completed_promotion_is_final(record, is_promoted, state):
    assert trial_state(record, "0.2.0", is_promoted=is_promoted) is state


@pytest.mark.parametrize("last", [TrialState.FINAL, TrialState.ABANDONED])
async def test_a_read_error_is_logged_once_and_decides_nothing(last, monkeypatch, caplog):
    monkeypatch.setattr(trial, "POLL_SECONDS", 0)
    results = [last, TrialState.RUNNING, OSError("bad sector"), OSError("bad sector")]
    final, restarts = asyncio.Event(), []

    def read_state():
        result = results.pop()
        if isinstance(result, OSError):
            raise result
        return result

    await trial.watch(read_state, final, lambda: restarts.append(1))
    assert not results and caplog.text.count("bad sector") == 1
    assert (final.is_set(), restarts) == ((True, []) if last is TrialState.FINAL else (False, [1]))
