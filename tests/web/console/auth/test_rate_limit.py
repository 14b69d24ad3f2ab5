"""Tests that a client is locked out for a while after ten attempts."""

from __future__ import annotations

from garage_lite.web.console.auth.rate_limit import (
    PAUSE_SECONDS,
    SOURCES_MAX,
    TRIES_MAX,
    LoginRateLimiter,
)


def test_a_pause_after_ten_and_tries_again_after_it() -> None:
    attempts = LoginRateLimiter()
    for n in range(TRIES_MAX):
        assert attempts.wait_seconds("10.0.0.1", n) == 0
        assert attempts.remaining("10.0.0.1", n) == TRIES_MAX - n
        attempts.failed("10.0.0.1", n)
    last = TRIES_MAX - 1
    assert attempts.wait_seconds("10.0.0.1", last + 60) == PAUSE_SECONDS - 60
    assert attempts.wait_seconds("10.0.0.2", last + 60) == 0, "others go on"
    after = last + PAUSE_SECONDS
    assert attempts.wait_seconds("10.0.0.1", after) == 0
    attempts.failed("10.0.0.1", after)
    assert attempts.remaining("10.0.0.1", after) == TRIES_MAX - 1


def test_success_resets_the_count_of_failures() -> None:
    attempts = LoginRateLimiter()
    attempts.failed("10.0.0.1", 0)
    attempts.succeeded("10.0.0.1")
    assert attempts.remaining("10.0.0.1", 0) == TRIES_MAX


def test_memory_is_bounded() -> None:
    attempts = LoginRateLimiter()
    for n in range(SOURCES_MAX + 50):
        attempts.failed(f"10.0.{n // 250}.{n % 250}", 0)
    assert len(attempts._failures) == SOURCES_MAX
