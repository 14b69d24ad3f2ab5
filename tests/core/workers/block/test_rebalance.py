"""Tests of `repair rebalance` on simulated disks."""

from __future__ import annotations

import asyncio
import random

import pytest

from garage_lite.core.workers.block.emptying.balance import plan_moves
from garage_lite.core.workers.block.rebalance import RebalanceWorker
from garage_lite.core.workers.runtime.runner import ENDED, WorkerState
from tests.core.blocks_on_disk import named
from tests.core.workers.block.emptying_node import CONTENTS, Box, eventually, files_in, filled
from tests.sim.harness.loop import run

NEW = {"/new": 1}
GROWN = {"/old": 1, "/new": 2}


def launch(box):
    id = box.runner.add(RebalanceWorker(box.node.store, box.node.variables, box.jobs))
    return lambda: next(each for each in box.runner.status() if each.id == id)


async def ended(status):
    await eventually(lambda: status().state in ENDED, status)
    return status()


def pack_counts(box):
    return [len(files_in(box.sim, f"{path}/packs")) for path in GROWN]


def test_the_plan_comes_within_one_pack_of_each_share():
    packs = {"a": {bytes([n]): 10 for n in range(100)}, "b": {b"xx": 35}, "c": {}}
    sizes = {name: sum(each.values()) for name, each in packs.items()}
    for pack, source, target in plan_moves(packs, {"a": 1, "b": 1, "c": 3}):
        sizes[source] -= packs[source][pack]
        sizes[target] += packs[source][pack]
    assert sizes == pytest.approx({"a": 207, "b": 207, "c": 621}, abs=10)
    assert not list(plan_moves({"a": {b"x": 10}, "b": {}}, {"a": 1, "b": 1}))


def test_whole_packs_move_and_a_second_run_moves_nothing():
    async def scenario():
        box = await Box.open(await filled(), GROWN)
        places = [box.files.index.location(named(content)) for content in CONTENTS]
        for counts in ("8 blocks moved, 0 not moved", "0 blocks moved, 0 not moved"):
            status = await ended(launch(box))
            assert (status.state, status.progress.freeform) == (WorkerState.DONE, [counts])
            assert pack_counts(box) == [1, 2] and box.files.packs.io.pins.packs() == []
        assert [box.files.index.location(named(content)) for content in CONTENTS] == places
        await box.check()

    run(scenario())


@pytest.mark.tier("medium")
def test_the_old_files_stay_while_another_program_may_be_copying_them():
    async def scenario():
        box = await Box.open(await filled(), GROWN)
        with box.node.store.leases.hold_all_blocks():
            assert (await ended(launch(box))).state is WorkerState.DONE
            assert pack_counts(box) == [3, 2]
        await eventually(lambda: pack_counts(box) == [1, 2])
        await box.check()

    run(scenario())


@pytest.mark.tier("medium")
@pytest.mark.parametrize("fault", ["is_full", "is_dead", "is_gone", "bad sectors", "single files"])
def test_it_fails_if_something_cannot_move(fault):
    async def scenario():
        box = await Box.open(await filled(packs=fault != "single files"), GROWN)
        if fault == "bad sectors":
            for content in CONTENTS[::4]:
                box.spoil(content)
        elif fault != "single files":
            setattr(box.new, fault, True)
        status = await ended(launch(box))
        assert status.state is WorkerState.FAILED and status.last_error
        assert pack_counts(box)[1] == 0
        await box.check(CONTENTS[1::4])

    run(scenario())


@pytest.mark.parametrize("packs", [True, False])
def test_a_read_only_directory_can_be_removed_once_it_is_done(packs):
    async def scenario():
        box = await Box.open(await filled(packs=packs), NEW, read_only=["/old"])
        before = files_in(box.sim, "/old")
        for _ in range(2):
            assert (await ended(launch(box))).state is WorkerState.DONE
        assert files_in(box.sim, "/old") == before
        await (await Box.open(await box.close(), NEW)).check()

    run(scenario())


@pytest.mark.tier("medium")
@pytest.mark.parametrize("end", ["no room", "lost", "canceled"])
def test_it_is_not_done_unless_the_read_only_directory_was_saved(end):
    async def scenario():
        box = await Box.open(await filled(), NEW, read_only=["/old"])
        box.spoil(CONTENTS[0])
        box.are_peers_up, box.new.is_full = False, end == "no room"
        status = launch(box)
        await asyncio.sleep(5)
        if end != "no room":
            assert status().state not in ENDED and "not connected" in status().last_error
            box.are_peers_up = end == "lost"
        if end == "canceled":
            await box.jobs.cancel(box.directory("/old"))
        assert (await ended(status)).state is WorkerState.FAILED
        assert {"no room": "MB free", "lost": "1 lost file"}.get(end, end) in status().last_error

    run(scenario())


@pytest.mark.tier("simulated-disks")
def test_a_power_cut_while_moving_loses_nothing():
    async def before():
        box = await Box.open(await filled(), GROWN)
        start = len(box.sim.journal)
        await ended(launch(box))
        return await box.close(), start

    async def after(sim):
        box = await Box.open(sim, GROWN)
        await box.check()
        await asyncio.sleep(1)
        assert (await ended(launch(box))).state is WorkerState.DONE
        await eventually(lambda: pack_counts(box) == [1, 2])
        await box.check()
        await box.close()

    sim, start = run(before(), 1)
    chance = random.Random(5)
    for point in range(start, len(sim.journal) + 1):
        run(after(sim.crash(chance, chance.choice([0.0, 0.5, 1.0]), point)), point)
