"""Tests that the simulator is deterministic and reports violations."""

from __future__ import annotations

import asyncio
import logging
import os
import subprocess
import sys
from dataclasses import replace

import pytest

from garage_lite.core.limits import BLOCK_DELETE_DELAY_MS
from tests.sim.cases.scripted import get, put, run_on
from tests.sim.harness import loop
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.history import printed
from tests.sim.harness.simulation import Run, Violation, simulate
from tests.sim.workloads.general import WORKLOADS


def story(name: str, seed: int) -> str:
    """Run a workload, and return the history of its client operations with results and times."""
    told: list[str] = []

    def tell(run: Run) -> list[str]:
        told.append(printed(run.journal.operations))
        return []

    simulate(replace(WORKLOADS[name], checks=(tell,)), seed)
    return told[0]


@pytest.mark.tier("slow")
@pytest.mark.parametrize("name", ["registers", "sets"])
def test_the_same_seed_gives_the_same_run(name: str) -> None:
    assert story(name, 1) == story(name, 1)
    assert story(name, 1) != story(name, 2)


@pytest.mark.tier("slow")
def test_another_process_gives_the_same_run() -> None:
    """A run must not depend on set ordering, or a failure could not be replayed in another
    process."""
    code = "from tests.sim.harness.test_simulation import story; print(story('sets', 3))"
    told = {
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": salt},
            capture_output=True,
            check=True,
        ).stdout
        for salt in ("1", "2")
    }
    assert len(told) == 1 and b" ok " in told.pop()


def test_a_set_of_tasks_has_the_same_order_in_every_run() -> None:
    """Nodes cancel such sets of tasks when they stop."""
    kept = []  # so that the tasks of the second run get different addresses

    async def order() -> list[int]:
        tasks = {asyncio.create_task(asyncio.sleep(0, number)) for number in range(50)}
        kept.append(tasks)
        return [await task for task in tasks]

    assert loop.run(order()) == loop.run(order())


@pytest.mark.tier("medium")
def test_delayed_deletions_happen_during_a_fast_forward() -> None:
    """Otherwise, tests that blocks survive these delays would prove nothing."""

    async def test(cluster: Cluster) -> None:
        await put(cluster, 0, bytes(50_000))
        await put(cluster, 0, b"new", None)
        assert all(map(stored_blocks, cluster.nodes))
        start, seconds = cluster.loop.time(), 2 * BLOCK_DELETE_DELAY_MS / 1000
        await loop.fast_forward(seconds)
        assert cluster.loop.time() - start == pytest.approx(seconds)
        assert not any(map(stored_blocks, cluster.nodes))
        assert await get(cluster, 1) == b"new"

    run_on(test)


def test_what_nobody_catches_is_a_fault() -> None:
    def raise_unnoticed() -> None:
        raise KeyError("nobody sees it")

    async def drive(run: Run) -> None:
        run.cluster.loop.call_soon(raise_unnoticed)
        await asyncio.sleep(1)

    with pytest.raises(KeyError, match="nobody sees it"):
        simulate(replace(WORKLOADS["calm"], drive=drive, rest=None), 1)


def test_what_a_node_logs_as_unforeseen_is_a_fault() -> None:
    async def drive(run: Run) -> None:
        logging.getLogger("garage_lite.core").error("failed", exc_info=KeyError("only logged"))

    with pytest.raises(KeyError, match="only logged"):
        simulate(replace(WORKLOADS["calm"], drive=drive, rest=None), 1)


@pytest.mark.parametrize("busy", [False, True])
def test_on_a_busy_machine_timers_come_between_callbacks(busy: bool) -> None:
    async def drive(run: Run) -> None:
        rung = asyncio.Event()
        run.cluster.loop.call_later(0.001, rung.set)
        for _ in range(50):
            await asyncio.sleep(0)
        assert rung.is_set() == busy

    turns = (0.01,) if busy else ()
    simulate(replace(WORKLOADS["calm"], drive=drive, rest=None, turn_seconds=turns), 1)


@pytest.mark.tier("medium")
def test_workloads_are_not_idle() -> None:
    assert " create " in (told := story("conditional", 2)) and " swap " in told
    for kind in ("create", "swap"):
        lines = [line for line in told.splitlines() if f" {kind} " in line]
        assert any(" ok " in line for line in lines), told
    assert story("registers", 2).count(" ok ") > 20


def test_what_is_wrong_is_told_with_the_history() -> None:
    broken = replace(WORKLOADS["calm"], checks=(lambda run: ["the moon is made of cheese"],))
    with pytest.raises(Violation, match="made of cheese") as told:
        simulate(broken, 1)
    assert "at rest" in str(told.value), "the history is there"
