"""Decides how many seeds of each workload run, by default and with CLUSTER_SEEDS."""

from __future__ import annotations

from tests.sim.workloads.scenarios import BUSY, EVERY_WORKLOAD, SCENARIOS

FOUND_FAULTS_LATE = (
    "a refusal rests on one",
    "a commit is missed",
    "an abort overtakes",
    "an abort comes late",
)
"""Workloads in which a fault once needed a dozen seeds. All of theirs run by default."""


def seed_count(name: str, choice: str = "") -> int:
    """How many seeds of a workload run with CLUSTER_SEEDS=choice. The default is ""."""
    workload = EVERY_WORKLOAD[name]
    if choice not in ("", "all"):
        return int(choice)
    if choice == "all" or name in FOUND_FAULTS_LATE:
        return workload.seeds
    if name in SCENARIOS or name in BUSY:  # These declare few seeds.
        return min(workload.seeds, max(3, workload.seeds // 5))
    return min(workload.seeds, max(2, len(workload.modes), workload.seeds // 10))
