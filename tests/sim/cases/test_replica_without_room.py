"""A replica that can't store blocks does not download them, and catches up once it can."""

import asyncio
import errno

import pytest

from garage_lite.core.block.resync import BlockStatus
from garage_lite.core.workers.block import resync
from garage_lite.core.workers.block.presence import missing_blocks
from tests.sim.cases.bulk import queue_of
from tests.sim.cases.limited_space import (
    BLOCK,
    LIMIT,
    delete,
    fail_writes,
    give_room,
    limit,
    put_numbered,
    simulate,
    take_room,
)
from tests.sim.harness.blocks import stored_blocks

OBJECTS, BLOCKS = 3, 12


@pytest.mark.parametrize(
    ("fault", "bulk"),
    [
        pytest.param("limit", False, marks=pytest.mark.tier("medium")),
        pytest.param("ENOSPC", True, marks=pytest.mark.tier("medium")),
        pytest.param("EROFS", False, marks=pytest.mark.tier("slow")),
        pytest.param("EIO", False, marks=pytest.mark.tier("slow")),
    ],
)
def test_nothing_is_downloaded_and_nothing_counts_as_failed(fault, bulk, monkeypatch):
    monkeypatch.setattr(resync, "BULK_BLOCKS_MIN", 4 if bulk else 256)

    async def test(cluster):
        first, _, node = cluster.nodes
        await node.stop()
        for number in range(OBJECTS):
            await put_numbered(first, number)
        await node.start()
        await take_room(node, fault)
        await put_numbered(first, OBJECTS, BLOCK)
        await cluster.until(lambda: queue_of(node).gate.reason, 120)
        await asyncio.sleep(130)
        queue = queue_of(node)
        assert queue.received <= (fault != "limit"), "only a write can reveal a disk's fault"
        assert (queue.failed, queue.persistent_errors) == (0, 0)
        missing = await node.run(lambda _: missing_blocks(queue))
        assert missing.waiting >= BLOCKS and not missing.failed
        await give_room(node)
        await cluster.until(lambda: len(stored_blocks(node)) == BLOCKS + 1, 70)

    simulate(test)


@pytest.mark.tier("slow")
def test_a_disk_that_passes_every_check_and_refuses_every_block_is_tried_ever_less_often():
    async def test(cluster):
        first, _, node = cluster.nodes
        fail_writes(node, errno.EIO, ".pack")
        for number in range(OBJECTS):
            await put_numbered(first, number)
        await asyncio.sleep(200)
        queue, received = queue_of(node), queue_of(node).received
        await asyncio.sleep(100)
        assert queue.received - received <= BLOCKS and not queue.failed
        node.files.fail_if(None)
        await cluster.until(lambda: len(stored_blocks(node)) == BLOCKS, 400, pause=1)

    simulate(test)


@pytest.mark.tier("medium")
def test_deleted_blocks_make_room_while_fetches_are_paused():
    async def test(cluster):
        first, _, node = cluster.nodes
        await put_numbered(first, 0, 24 * BLOCK)
        await cluster.until(lambda: len(stored_blocks(node)) == 24)
        await limit(node, LIMIT)
        await node.stop()
        await put_numbered(first, 1)
        await node.start()
        await cluster.until(lambda: queue_of(node).gate.reason, 120)
        await delete(first, 0)
        await cluster.until(lambda: len(stored_blocks(node)) == 4, 900, pause=1)
        assert queue_of(node).received == 4

    simulate(test)


@pytest.mark.tier("medium")
def test_a_block_that_no_node_has_is_reported_while_fetches_are_paused():
    async def test(cluster):
        first, _, node = cluster.nodes
        await put_numbered(first, 0, BLOCK)
        await cluster.until(lambda: all(map(stored_blocks, cluster.nodes)))
        await take_room(node, "limit")
        (name,) = stored_blocks(node)
        for each in cluster.nodes:
            extent = stored_blocks(each)[name]
            each.files.rot(extent.path, extent.start)
        for each in cluster.nodes:  # The first would otherwise repair its copy from the others.
            await each.run(lambda one: one.storage.blocks.store.is_readable(bytes.fromhex(name)))
        await cluster.until(lambda: queue_of(node).not_found, 200, pause=1)
        assert queue_of(node).gate.reason

    simulate(test)


@pytest.mark.tier("slow")
def test_a_node_that_refuses_a_handoff_is_sent_one_block_after_each_pause():
    async def test(cluster):
        first, _, node = cluster.nodes
        await take_room(node, "ENOSPC")
        for number in range(OBJECTS):
            await put_numbered(first, number)
        await asyncio.sleep(1)
        blocks, pushed = first.running.storage.blocks, []
        push = blocks.sender.push
        blocks.sender.push = lambda *arguments: pushed.append(arguments[1]) or push(*arguments)

        async def offer_all(_):
            for name in stored_blocks(first):
                statuses = (await blocks.handoff.offer(bytes.fromhex(name))).statuses
                assert statuses.count(BlockStatus.NEEDED) == 1

        for pause, count in ((0, 1), (61, 2), (61, 2)):
            await asyncio.sleep(pause)
            await first.run(offer_all)
            assert len(pushed) == count

    simulate(test)
