"""Runs a load on a real cluster while a test causes faults."""

from __future__ import annotations

from collections.abc import Callable

from tests.cluster.load import Values, Worker, listed, read_all
from tests.cluster.processes import ClusterNode, ProcessCluster
from tests.sim.harness.checkers import not_linearizable
from tests.sim.harness.history import Operation, Outcome
from tests.support.waiting import until

KEYS = [f"key {number}" for number in range(24)]
WORKERS = 4
CALM_OPERATIONS = 12
"""Each worker sends this many operations before the trouble, and as many after it."""
PAUSE_SECONDS = 0.08


def under_load(
    cluster: ProcessCluster,
    nodes: list[ClusterNode],
    trouble: Callable[[], None],
    pause_seconds: float = PAUSE_SECONDS,
) -> list[Operation]:
    """Run clients on `nodes` before, during and after `trouble`; check and return their history.

    During `trouble`, each client waits `pause_seconds` between its operations.
    """
    values = Values()
    workers = [
        Worker(f"client {n}", nodes, cluster.key, values, KEYS[n::WORKERS] + KEYS[:2])
        for n in range(WORKERS)
    ]

    def run_calmly() -> None:
        goals = {worker: len(worker.operations) + CALM_OPERATIONS for worker in workers}
        until(lambda: all(w.broken or len(w.operations) > goal for w, goal in goals.items()))

    def pace(seconds: float) -> None:
        for worker in workers:
            worker.pause_seconds = seconds

    for worker in workers:
        worker.start()
    try:
        run_calmly()
        pace(pause_seconds)
        trouble()
        pace(0)
        run_calmly()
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
