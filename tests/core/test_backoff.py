"""Tests the pause between retries."""

from garage_lite.core.backoff import backoff


def test_the_pause_doubles_up_to_its_limit():
    assert [backoff(failures, 3, 20) for failures in range(6)] == [3, 3, 6, 12, 20, 20]
    assert backoff(10**9, 0.25, 30.0) == 30
