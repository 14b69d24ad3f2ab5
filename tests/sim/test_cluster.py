"""Runs every workload with many seeds on simulated clusters of real nodes.

This takes about ten minutes on two CPUs. CLUSTER_SEEDS=N runs only the first N seeds of each
workload. A failing seed prints the command that replays it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from tests.sim.harness.simulation import Violation, simulate
from tests.sim.workloads.scenarios import EVERY_WORKLOAD

SEEDS = os.environ.get("CLUSTER_SEEDS", "")
CHUNK = 20
"""Seeds per test: enough to amortize the startup cost, and few enough to spread over workers."""


def chunks() -> Iterator[tuple[str, range]]:
    for name, workload in EVERY_WORKLOAD.items():
        count = int(SEEDS) if SEEDS else workload.seeds
        for start in range(0, count, CHUNK):
            yield name, range(start, min(start + CHUNK, count))


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("name", "seeds"),
    [pytest.param(*c, id=f"{c[0]} {c[1].start}") for c in chunks()],
)
def test_seeds(name: str, seeds: range) -> None:
    for seed in seeds:
        try:
            simulate(EVERY_WORKLOAD[name], seed)
        except Violation as violation:
            pytest.fail(f'python -m tests.sim.replay "{name}" {seed}\n{violation}')
        except Exception as error:
            error.add_note(f'python -m tests.sim.replay "{name}" {seed}')
            raise


def test_enough_seeds_run() -> None:
    assert sum(workload.seeds for workload in EVERY_WORKLOAD.values()) >= 2000
