"""Tests for choosing the number of blocks per batch."""

from __future__ import annotations

import pytest

from garage_lite.core.block.pacing import BatchSizer, TransferCost

TRIP_US = 200_000
PICTURE = TransferCost(10_000, TRIP_US)


def steps(
    stride: BatchSizer, cost: TransferCost, each_us: int, *, failed: bool = False
) -> list[int]:
    counts = []
    for _ in range(7):
        count = stride.batch_size([cost] * 100, 0)
        stride.record_step([cost] * count, cost.round_trip_us + count * each_us, failed=failed)
        counts.append(count)
    return counts


@pytest.fixture
def grown() -> BatchSizer:
    stride = BatchSizer()
    assert steps(stride, PICTURE, 1000) == [1, 2, 4, 8, 16, 32, 32]
    return stride


def test_a_step_holds_a_mebibyte_or_one_block(grown: BatchSizer) -> None:
    assert max(steps(grown, TransferCost(300_000, TRIP_US), 1000)) == 3
    assert set(steps(grown, TransferCost(5_000_000, TRIP_US), 1000)) == {1}


def test_a_slow_disk_shortens_the_very_next_step(grown: BatchSizer) -> None:
    assert steps(grown, TransferCost(), 100_000) == [32, 2, 2, 2, 2, 2, 2]


def test_failures_halve_it(grown: BatchSizer) -> None:
    assert steps(grown, PICTURE, 1000, failed=True) == [32, 16, 8, 4, 2, 1, 1]


def test_work_without_the_line_says_nothing_of_the_line() -> None:
    stride = BatchSizer()
    assert steps(stride, TransferCost(), 100)[-1] == 32
    assert steps(stride, PICTURE, 1000)[:2] == [1, 2]


def test_want_of_work_takes_nothing_away(grown: BatchSizer) -> None:
    grown.record_step([PICTURE], TRIP_US + 1000, failed=False)
    assert grown.batch_size([PICTURE] * 100, 0) == 32


def test_workers_share_the_bound(grown: BatchSizer) -> None:
    assert [grown.batch_size([PICTURE] * 100, others) for others in (20, 32, 38)] == [12, 1, 1]
