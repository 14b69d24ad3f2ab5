"""Tests that the limit monitor detects an overlong queue, and that it measures queues in real
use.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from garage_lite.core.ids import NodeId
from garage_lite.core.limits import LINGERING_BYTES_MAX
from tests.sim.harness import faults
from tests.sim.harness.simulation import Run, Violation, simulate
from tests.sim.workloads.general import WORKLOADS, registers


@pytest.mark.parametrize("over", [0, 1])
def test_a_queue_over_its_limit_is_a_fault(over: int) -> None:
    async def drive(run: Run) -> None:
        node = run.cluster.nodes[0].running
        assert node is not None
        calls = node.tables.quorum_rows._calls
        calls._lingering[NodeId(bytes(32))] = LINGERING_BYTES_MAX + over
        await registers(run)
        del calls._lingering[NodeId(bytes(32))]

    workload = replace(WORKLOADS["calm"], drive=drive)
    if over:
        with pytest.raises(Violation, match="bytes of lingering writes; .* are allowed"):
            simulate(workload, 1)
    else:
        simulate(workload, 1)


def test_a_node_that_forgets_its_limit_is_seen(monkeypatch: pytest.MonkeyPatch) -> None:
    """The node does not limit the bytes of lingering writes while a peer is frozen."""
    monkeypatch.setattr("garage_lite.core.cluster.quorum_calls.LINGERING_BYTES_MAX", 10**9)
    monkeypatch.setattr("tests.sim.harness.bounds.LINGERING_BYTES_MAX", 100)
    workload = replace(WORKLOADS["registers"], troubles=(faults.frozen,), calm=0.0)
    with pytest.raises(Violation, match="bytes of lingering writes"):
        for seed in range(5):
            simulate(workload, seed)


def test_what_is_measured_is_in_use() -> None:
    highest: dict[str, int] = {}

    def note(run: Run) -> list[str]:
        for what, value in run.watch.highest.items():
            highest[what] = max(value, highest.get(what, 0))
        return []

    for name in ("registers", "deduplicated", "sets"):
        simulate(replace(WORKLOADS[name], checks=(note,)), 1)
    assert {"bytes to be sent", "own calls", "calls of a peer", "bytes waiting for the log"} <= set(
        highest
    )
