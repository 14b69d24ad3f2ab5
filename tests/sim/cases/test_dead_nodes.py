"""Tests of `layout skip-dead-nodes` and of the end of a layout change, on complete nodes."""

import asyncio
import errno

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.layout.history import Obstacle
from garage_lite.core.layout.trackers import Tracker
from garage_lite.core.table.write_batch import TOMBSTONE_DELAY_MS
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.convergence import without_blocks
from tests.sim.harness.history import Outcome
from tests.sim.harness.simulation import Workload, simulate
from tests.sim.workloads.directed import SYNC, change, holding, of_size, small
from tests.sim.workloads.layout_changes import NEW, settled, skip


def play(drive, spare=3):
    simulate(Workload(drive, (), (), nodes=(3,), spare=spare), 1)


def obstacles(run, number):
    found = run.cluster.nodes[number].running.workers.dead_nodes.obstacles()
    return {node.number: found[node.id] for node in run.cluster.nodes if node.id in found}


def tracker(run, by, kind, of):
    history = run.cluster.nodes[by].running.layout.history
    return history.trackers.get(kind, run.cluster.nodes[of].id, history.floor)


def test_nothing_is_offered_or_skipped_while_all_nodes_are_up():
    async def drive(run):
        holding(run, SYNC, range(6))
        await change(run, NEW)
        assert await skip(run, 3, allow=True) == ((), ())
        assert not obstacles(run, 3)

    play(drive)


def test_a_node_that_only_others_can_reach_is_not_down():
    async def drive(run):
        holding(run, SYNC, range(6))
        run.cluster.network.isolate(run.cluster.ids([3]), run.cluster.ids([0, 1, 2]))
        await change(run, NEW)
        await asyncio.sleep(30)
        assert not run.cluster.nodes[3].running.cluster.is_up(run.cluster.nodes[0].id)
        assert not obstacles(run, 3)
        assert await skip(run, 3, allow=True) == ((), ())

    play(drive)


def test_a_node_that_is_restarting_is_not_skipped():
    async def drive(run):
        holding(run, SYNC, range(6))
        await run.cluster.nodes[0].stop()
        await change(run, NEW)
        skipping = asyncio.create_task(skip(run, 3, allow=True))
        await asyncio.sleep(4)
        assert obstacles(run, 3) == {0: Obstacle.ACK}
        await run.cluster.nodes[0].start()
        assert await skipping == ((), ())

    play(drive)


def test_a_node_that_has_started_without_links_skips_nobody():
    async def drive(run):
        holding(run, SYNC, range(6))
        await change(run, NEW)
        await run.cluster.nodes[3].stop()
        run.cluster.isolate([3])
        await run.cluster.nodes[3].start()
        before = run.cluster.nodes[3].running.layout.history
        assert set(obstacles(run, 3).values()) == {Obstacle.ROLE}
        with pytest.raises(InvalidArgument, match="can't reach most of the nodes"):
            await skip(run, 3, allow=True)
        assert run.cluster.nodes[3].running.layout.history == before

    play(drive)


def test_a_node_that_comes_back_in_time_is_not_given_up():
    async def drive(run):
        late = holding(run, SYNC, range(6), [0])
        mute = holding(run, SYNC, range(6), [1])
        for number in (1, 2):
            await run.cluster.nodes[number].stop()
        await change(run, NEW)
        await skip(run, 3, allow=True)
        assert obstacles(run, 3) == dict.fromkeys((1, 2), Obstacle.GIVING_UP)
        await run.cluster.nodes[1].start()
        await asyncio.sleep(10)
        late.let_go()
        await run.cluster.until(lambda: tracker(run, 3, Tracker.SYNC, 0) == 2)
        await asyncio.sleep(10)
        assert [tracker(run, 3, Tracker.SYNC, number) for number in (1, 2)] == [1, 1]
        mute.let_go()
        await settled(run)

    play(drive)


def test_a_replaced_node_that_comes_back_revives_no_deleted_object():
    async def drive(run):
        client = run.client("client", 0)
        await client.put("key", small(run))
        await asyncio.sleep(2)
        await run.cluster.nodes[2].stop()
        await change(run, (0, 1, 3))
        await skip(run, 0, allow=False)
        await settled(run)
        await client.delete("key")
        for _ in range(2):
            for node in run.cluster.nodes:
                node.clock.skew_us += 1100 * TOMBSTONE_DELAY_MS
            await asyncio.sleep(130)
        await run.cluster.nodes[2].start()
        await asyncio.sleep(60)
        read = await client.get("key")
        assert read.outcome is Outcome.OK and read.found is None

    play(drive, spare=1)


def test_every_block_has_its_copies_when_no_node_is_catching_up_after_a_change():
    """One replica misses a block, and then one of the two that have it dies and is replaced."""

    async def drive(run):
        lacks = run.cluster.nodes[1]
        lacks.files.fail_if(
            lambda call, path: errno.ENOSPC if call == "write" and "/data/" in path else 0
        )
        assert (await run.client("client", 0).put("key", of_size(run, 3))).outcome is Outcome.OK
        await asyncio.sleep(1)
        lacks.files.fail_if(None)
        assert not stored_blocks(lacks)
        run.cluster.nodes[2].kill(power=False)
        await change(run, (0, 1, 3))
        await skip(run, 0, allow=False)
        await settled(run)
        workers = [node.running.workers for node in run.cluster.up()]
        await run.cluster.until(lambda: not any(one.is_catching_up() for one in workers))
        assert not await without_blocks(run)

    play(drive, spare=1)


def test_a_retired_node_is_drained_only_when_its_block_has_two_other_copies():
    async def drive(run):
        run.cluster.nodes[1].files.fail_if(
            lambda call, path: errno.ENOSPC if call == "write" and "/data/" in path else 0
        )
        assert (await run.client("client", 0).put("key", of_size(run, 3))).outcome is Outcome.OK
        await change(run, (0, 1, 3))
        await run.cluster.until(lambda: run.cluster.nodes[2].running.workers.drain.empty, 600)
        assert stored_blocks(run.cluster.nodes[0]) and stored_blocks(run.cluster.nodes[3])

    play(drive, spare=1)
