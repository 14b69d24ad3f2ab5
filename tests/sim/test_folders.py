"""Seeded sequences of operations on files and folders, compared with a model (see folders/)."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from functools import partial
from unittest.mock import patch

import pytest

from tests.sim.folders.busy import simulate_busy
from tests.sim.folders.indexes import Indexes
from tests.sim.folders.model import ADMIN, EDIT, FAMILY, FOLLOWS, PLAIN, READ, SECRET, Job, Place
from tests.sim.folders.mutants import (
    ANY_WRITER_REMOVES,
    BUSY_MUTANTS,
    DISPUTES_DROPPED,
    MUTANTS,
    REMOVED_BEFORE_COPY,
)
from tests.sim.folders.simulated import scripted, simulate
from tests.sim.folders.story import Story
from tests.sim.folders.undo import mutants as undo_mutants
from tests.sim.folders.undo.histories import Run, steps_of
from tests.sim.folders.undo.kept import KEPT
from tests.support.seeds import SEED_OFFSET, seeds

STEPS = 25


def cases(numbers: range) -> list[object]:
    return [pytest.param(seed, id=str(seed - SEED_OFFSET)) for seed in numbers]


@pytest.mark.tier("medium")
@pytest.mark.parametrize(("nodes", "steps"), [(1, 20), (3, 7)])
def test_a_short_sequence(nodes: int, steps: int) -> None:
    simulate(SEED_OFFSET, nodes, steps)


@pytest.mark.parametrize("seed", cases(seeds(1, 25)))
def test_one_node(seed: int) -> None:
    simulate(seed, 1, STEPS)


@pytest.mark.parametrize("seed", cases(seeds(25, 30)))
def test_three_nodes(seed: int) -> None:
    simulate(seed, 3, STEPS)


@pytest.mark.tier("medium")
@pytest.mark.parametrize(("seed", "nodes", "steps"), [(0, 1, 20), (2, 1, 20), (1, 3, 6)])
def test_a_short_busy_sequence(seed: int, nodes: int, steps: int) -> None:
    simulate_busy(SEED_OFFSET + seed, nodes, steps)


@pytest.mark.parametrize("seed", cases(seeds(3, 27)))
def test_no_content_disappears_on_one_node(seed: int) -> None:
    simulate_busy(seed, 1, STEPS)


@pytest.mark.parametrize("seed", cases(seeds(27, 33)))
def test_no_content_disappears_on_three_nodes(seed: int) -> None:
    simulate_busy(seed, 3, STEPS)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", BUSY_MUTANTS)
def test_a_busy_sequence_finds_a_deliberate_fault(name: str) -> None:
    fault, message = BUSY_MUTANTS[name]
    with fault, pytest.raises(AssertionError) as found:
        for seed in range(27):
            simulate_busy(seed, 1, STEPS)
    assert re.search(message, str(found.value))


@pytest.mark.tier("medium")
@pytest.mark.parametrize(("seed", "nodes"), [(0, 1), (1, 1), (2, 1), (3, 3)])
def test_a_few_histories_of_restores(seed: int, nodes: int) -> None:
    Run(SEED_OFFSET + seed, nodes).check()


@pytest.mark.parametrize("seed", cases(seeds(4, 44)))
def test_restores_on_one_node(seed: int) -> None:
    Run(seed, nodes=1).check()


@pytest.mark.parametrize("seed", cases(seeds(44, 50)))
def test_restores_on_three_nodes(seed: int) -> None:
    Run(seed, nodes=3).check()


@pytest.mark.tier("medium")
@pytest.mark.parametrize("seed", [553, 1064, 1358, 1453, 2198, 2204, 2405, 3031])
def test_a_seed_that_found_a_fault_of_restores(seed: int) -> None:
    Run(seed, nodes=1).check()


@pytest.mark.tier("medium")
@pytest.mark.parametrize("name", KEPT)
def test_a_kept_history_of_restores(name: str) -> None:
    Run(steps=steps_of(KEPT[name])).check()


@pytest.mark.tier("medium")
@pytest.mark.parametrize("name", undo_mutants.MUTANTS)
def test_a_deliberate_fault_of_restores_is_found(name: str) -> None:
    fault, message, history = undo_mutants.MUTANTS[name]
    run = Run(steps=steps_of(history))
    run.check()
    with fault, pytest.raises(AssertionError) as found:
        run.check()
    assert message in str(found.value)


def at_each_point(script: Callable[[Story, int], Awaitable[None]], points: int) -> None:
    async def checked(point: int, story: Story) -> None:
        with story.explained():
            await script(story, point)
            await story.check()

    for point in range(points):
        scripted(partial(checked, point))


def cut_power_at_each_point(kind: str, buckets: tuple[str, str]) -> None:
    async def script(story: Story, point: int) -> None:
        source, target = (Place(bucket, "a/") for bucket in buckets)
        for name in "1234":
            await story.put(ADMIN, Place(source.bucket, f"a/{name}.txt"))
        await story.carry_out(Job(kind, ADMIN, source, target), "power cut", point)

    at_each_point(script, 18)


@pytest.mark.parametrize("kind", ["move", "copy"])
@pytest.mark.parametrize(
    "buckets", [(PLAIN, FAMILY), (SECRET, FAMILY), (FAMILY, SECRET)], ids="-".join
)
def test_a_resumed_job_copies_no_file_twice(kind: str, buckets: tuple[str, str]) -> None:
    cut_power_at_each_point(kind, buckets)


def test_a_merge_that_is_canceled_before_its_first_file_gives_no_access() -> None:
    async def script(story: Story, point: int) -> None:
        for name in ("a/1.txt", "a/2.txt", "a/3.txt", "b/4.txt"):
            await story.put(ADMIN, Place(FAMILY, name))
        source, target = Place(FAMILY, "a/"), Place(FAMILY, "b/")
        await story.give("ann", source, READ)
        await story.carry_out(Job("move", ADMIN, source, target, access=FOLLOWS), "cancel", point)

    at_each_point(script, 8)


@pytest.mark.parametrize("name", MUTANTS)
def test_a_deliberate_fault_is_found(name: str) -> None:
    fault, message = MUTANTS[name]
    # The model must find the other faults without the comparison of the index.
    alone = nullcontext() if "index" in message else patch.object(Indexes, "compare")
    with fault, alone, pytest.raises(AssertionError) as found:
        for seed in range(12):
            simulate(seed, 1, STEPS)
    assert re.search(message, str(found.value))


def test_a_source_that_is_removed_before_its_copy_is_found() -> None:
    with REMOVED_BEFORE_COPY, pytest.raises(AssertionError, match=r"\(None, \(\d,\)\)"):
        cut_power_at_each_point("move", (PLAIN, FAMILY))


def test_the_index_is_compared_with_a_replica_that_is_behind() -> None:
    async def script(story: Story) -> None:
        driver = story.driver
        with story.explained():
            await story.fill()
            driver.cluster.nodes[2].kill(power=True)
            await driver.until_serving()
            for step in (story.upload, story.delete, story.upload, story.move, story.upload) * 2:
                await step()
                await story.check()
        assert driver.indexes.times_behind >= 2

    scripted(script, nodes=3)
    with DISPUTES_DROPPED, pytest.raises(AssertionError, match="the index and a scan differ"):
        scripted(script, nodes=3)


def test_only_some_writers_delete_permanently() -> None:
    async def script(story: Story) -> None:
        for name in "12121212":
            await story.put(ADMIN, Place(FAMILY, f"a/{name}.txt"))
        await story.give("bob", Place(FAMILY, "a/"), EDIT)
        for _ in range(20):
            await story.change_version()
        await story.check()

    scripted(script)
    with ANY_WRITER_REMOVES, pytest.raises(AssertionError, match="the right"):
        scripted(script)
