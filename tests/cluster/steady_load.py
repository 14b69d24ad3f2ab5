"""Runs a load on a real cluster while a test causes faults."""

from __future__ import annotations

import time
from collections.abc import Callable

from tests.cluster.load import Values, Worker, listed, read_all
from tests.cluster.processes import ClusterNode, ProcessCluster
from tests.sim.harness.checkers import not_linearizable
from tests.sim.harness.history import Operation, Outcome

KEYS = [f"key {number}" for number in range(24)]
WORKERS = 4
CALM_SECONDS = 1.0


def under_load(
    cluster: ProcessCluster, nodes: list[ClusterNode], trouble: Callable[[], None]
) -> list[Operation]:
    """Run clients on `nodes` before, during and after `trouble`; check and return their history."""
    values = Values()
    workers = [
        Worker(f"client {n}", nodes, cluster.key, values, KEYS[n::WORKERS] + KEYS[:2])
        for n in range(WORKERS)
    ]
    for worker in workers:
        worker.start()
    try:
        time.sleep(CALM_SECONDS)
        trouble()
        time.sleep(CALM_SECONDS)
    finally:
        for worker in workers:
            worker.stopping.set()
    operations = [op for worker in workers for op in worker.end()]
    for node in cluster.nodes:
        operations += read_all(node, cluster.key, KEYS)
    there = {op.key for op in operations[-len(KEYS) :] if op.found is not None}
    for node in cluster.nodes:
        assert listed(node, cluster.key) == there
    wrong = not_linearizable(operations)
    assert not wrong, wrong[0]
    return operations


def unanswered(operations: list[Operation]) -> list[Operation]:
    return [op for op in operations if op.outcome is Outcome.UNKNOWN or "50" in op.note[:2]]
