"""Replays seeds that once found a bug.

The run that a seed produces may change with the product, so each bug also has a dedicated test.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from garage_lite.core.limits import PENDING_LEASE_MS
from tests.sim.harness.simulation import Run, simulate
from tests.sim.workloads.general import look
from tests.sim.workloads.scenarios import EVERY_WORKLOAD


@pytest.mark.parametrize(
    ("name", "seed"),
    [
        pytest.param("uploads", 700006, id="a read answered with a completion that had failed"),
        pytest.param("uploads", 3000044, id="a void version took an acknowledged one away"),
        pytest.param("uploads at rest", 8, id="a file whose reference a failing disk took"),
        pytest.param("uploads at rest", 19, id="another such file"),
        pytest.param("writers die", 10, id="a file that was made right before a crash"),
        pytest.param("beside plain", 7, id="a deletion that readers had seen was done once more"),
        pytest.param("registers", 178, id="a slow write that readers had seen was done once more"),
        pytest.param("beside plain", 66, id="a write that a quorum had on time was done once more"),
        pytest.param("blocks come late", 1, id="a writer fenced what its peers had taken"),
        pytest.param("registers, busy", 2004, id="an answer joined a read that had returned"),
        pytest.param("copies across layouts", 29, id="a bucket moved away from its cascades"),
        pytest.param("a disk is lost", 10, id="an emptied node answered before it was told so"),
        pytest.param("one silent", 120, id="two writers outbid each other twice"),
        pytest.param("rules change during an absence", 5002, id="a removed marker dated a version"),
    ],
)
def test_seeds_that_once_found_a_fault_pass(name: str, seed: int) -> None:
    simulate(EVERY_WORKLOAD[name], seed)


def test_the_block_of_a_refused_write_is_missed_no_longer_than_its_lease() -> None:
    """During a layout change, one node stored the block reference, but none stored the block."""

    async def a_lease_later(run: Run) -> None:
        await look(run)
        for node in run.cluster.nodes:
            node.clock.skew_us += PENDING_LEASE_MS * 1000

    simulate(replace(EVERY_WORKLOAD["from one copy to three"], rest=a_lease_later), 116)
