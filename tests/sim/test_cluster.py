"""Runs every workload with many seeds on simulated clusters of real nodes.

By default the first seeds of each workload run (see workloads/seeds.py). CLUSTER_SEEDS=all runs all
that a workload declares, and CLUSTER_SEEDS=N runs N of each. A failing seed prints the command that
replays it. Once the fault is fixed, add the seed to test_kept_seeds.py.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from tests.sim.harness.simulation import Violation, simulate
from tests.sim.workloads.scenarios import EVERY_WORKLOAD
from tests.sim.workloads.seeds import FOUND_FAULTS_LATE, seed_count
from tests.support.seeds import SEED_OFFSET, seeds

SEEDS = os.environ.get("CLUSTER_SEEDS", "")
CHUNK = 20
"""Seeds per test: enough to amortize the startup cost, and few enough to spread over workers."""


def chunks() -> Iterator[tuple[str, range]]:
    for name in EVERY_WORKLOAD:
        count = seed_count(name, SEEDS)
        for start in range(0, count, CHUNK):
            yield name, seeds(start, min(start + CHUNK, count))


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("name", "chunk"),
    [pytest.param(*c, id=f"{c[0]} {c[1].start - SEED_OFFSET}") for c in chunks()],
)
def test_seeds(name: str, chunk: range) -> None:
    for seed in chunk:
        try:
            simulate(EVERY_WORKLOAD[name], seed)
        except Violation as violation:
            pytest.fail(f'python -m tests.sim.replay "{name}" {seed}\n{violation}')
        except Exception as error:
            error.add_note(f'python -m tests.sim.replay "{name}" {seed}')
            raise


def test_enough_seeds_run() -> None:
    assert sum(seed_count(name, "all") for name in EVERY_WORKLOAD) >= 2000
    assert sum(seed_count(name, "") for name in EVERY_WORKLOAD) >= 400
    for name, workload in EVERY_WORKLOAD.items():
        assert seed_count(name, "") >= len(workload.modes), name
    assert set(FOUND_FAULTS_LATE) <= set(EVERY_WORKLOAD)
