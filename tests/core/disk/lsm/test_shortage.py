"""Tests for when a background job that ran out of disk space may retry."""

from __future__ import annotations

from garage_lite.core.disk.lsm.compactor import DELAY_SECONDS_MAX, DiskFullBackoff
from garage_lite.core.limits import MIB

FREE = 100 * MIB


def test_a_job_waits_for_clearly_more_room() -> None:
    shortage = DiskFullBackoff()
    assert "merge" not in shortage and shortage.may_try("merge", 0, 0)
    shortage.failed("merge", FREE, 0)
    assert "merge" in shortage and "flush" not in shortage
    assert not shortage.may_try("merge", FREE + MIB, 0.5)
    assert shortage.may_try("merge", FREE + FREE // 4 + MIB, 0.5)
    assert shortage.may_try("flush", 0, 0.5), "another job may need less"
    shortage.succeeded("merge")
    assert shortage.may_try("merge", 0, 0.5)


def test_without_more_room_attempts_become_rare() -> None:
    shortage, now, attempts = DiskFullBackoff(), 0.0, 0
    while now < 24 * 3600:
        if shortage.may_try("flush", 0, now):
            shortage.failed("flush", 0, now)
            attempts += 1
        now += 1
    assert 24 < attempts < 40
    assert shortage.may_try("flush", 0, now + DELAY_SECONDS_MAX), "never given up"
