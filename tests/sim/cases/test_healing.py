"""Tests that missing copies are restored quickly over high-latency links, and without overloading
low-bandwidth ones.
"""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.cluster.block.service import SIZES
from garage_lite.core.cluster.sync.service import HASHES
from garage_lite.core.limits import MIB
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.ports import OpenMode
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.core.workers.registry import Workers
from garage_lite.core.workers.runtime.variables import RESYNC_BANDWIDTH, RESYNC_WORKER_COUNT
from tests.sim.cases.bulk import put_many, queue_of, within
from tests.sim.cases.scripted import at, run_on
from tests.sim.harness.blocks import block_bytes, packs, stored_blocks
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.convergence import raw_rows


async def missed(cluster: Cluster, count: int, size: int) -> ResyncQueue:
    """Write `count` objects of `size` bytes while the third node is down, then restart it.

    Return its resync queue. The node has synced the objects' rows, and its resync workers have just
    been unblocked.
    """
    behind = cluster.nodes[2]
    await behind.stop()
    await at(cluster, 0, lambda node: put_many(node, count, size))
    await behind.start()
    async with queue_of(behind)._reading:
        await asyncio.sleep(90)
    return queue_of(behind)


def test_small_blocks_are_fetched_side_by_side() -> None:
    async def test(cluster: Cluster) -> None:
        queue = await missed(cluster, 200, 4000)
        await within(25, cluster, lambda _: cluster.until(lambda: queue.durations.count() >= 200))
        assert len(stored_blocks(cluster.nodes[2])) == 200

    run_on(test)


@pytest.mark.parametrize("knows_sizes", [True, False])
def test_big_blocks_are_fetched_one_by_one(knows_sizes: bool) -> None:
    async def test(cluster: Cluster) -> None:
        for node in () if knows_sizes else cluster.nodes:
            node.fail_requests(SIZES)
        queue = await missed(cluster, 8, MIB)
        await cluster.until(lambda: len(queue._busy) > 1 or queue.received == 8)
        assert (queue.received, queue.failed) == (8, 0)

    run_on(test)


@pytest.mark.parametrize("limited", [(0, 1), (2,)], ids=["senders", "receiver"])
@pytest.mark.parametrize("workers", ["1", "8"])
def test_a_low_rate_makes_no_block_fail(limited: tuple[int, ...], workers: str) -> None:
    async def test(cluster: Cluster) -> None:
        for number in limited:
            await at(cluster, number, lambda n: n.workers.variables.set(RESYNC_BANDWIDTH, "5K"))
        await at(cluster, 2, lambda n: n.workers.variables.set(RESYNC_WORKER_COUNT, workers))
        queue = await missed(cluster, 40, 15_000)
        await cluster.until(lambda: len(stored_blocks(cluster.nodes[2])) == 40, 600, pause=1)
        assert queue.received > 30 and not queue.failed

    run_on(test)


@pytest.mark.parametrize("seed", [2, 3, 7])
def test_a_node_is_emptied_side_by_side(seed: int) -> None:
    async def test(cluster: Cluster) -> None:
        await at(cluster, 0, lambda node: put_many(node, 200, 4000))
        old, new = cluster.nodes[2], cluster.add_node()
        await new.start()
        async with queue_of(new)._reading:  # it cannot fetch, so all blocks must be pushed
            async with queue_of(old)._reading:
                await cluster.change_layout(0, [0, 1, 3])
                await asyncio.sleep(120)
            await within(92, cluster, lambda _: cluster.until(lambda: not stored_blocks(old), 600))
        # The last pack goes with one of the next two passes of the pack worker.
        await within(49, cluster, lambda _: cluster.until(lambda: not block_bytes(old), 600))
        assert len(stored_blocks(new)) == 200

    run_on(test, seed=seed)


def test_a_replaced_node_keeps_its_copies_until_the_new_one_knows_of_them() -> None:
    """The layout change finishes without the new node, because the other two form a quorum."""

    async def test(cluster: Cluster) -> None:
        await at(cluster, 0, lambda node: put_many(node, 10, 4000))
        await asyncio.sleep(5)
        old, new = cluster.nodes[2], cluster.add_node()
        await new.start()
        rows = cluster.network.hold(lambda node, called, _: called == HASHES)
        await cluster.change_layout(0, [0, 1, 3])
        await cluster.until(lambda: queue_of(old).durations.count() >= 10, 600)
        assert (len(stored_blocks(old)), len(stored_blocks(new))) == (10, 0)
        rows.let_go()
        await cluster.until(lambda: not block_bytes(old), 900, pause=1)
        assert len(stored_blocks(new)) == 10

    run_on(test)


@pytest.mark.parametrize("interrupted", [False, True])
def test_a_new_data_disk_is_filled_once(interrupted: bool) -> None:
    async def test(cluster: Cluster) -> None:
        await at(cluster, 2, lambda node: put_many(node, 10, 4000))
        await asyncio.sleep(120)
        hurt = cluster.nodes[2]
        await hurt.stop()
        marker = f"/node/data/{MARKER_NAME}"
        for path in (*packs(hurt.files), marker):
            hurt.files.remove(path)
        hurt.files.open(marker, OpenMode.CREATE).close()
        if interrupted:
            with pytest.MonkeyPatch.context() as patching:
                patching.setattr(Workers, "start", lambda self: None)
                await hurt.start()
                await hurt.stop()
        await hurt.start()
        await cluster.until(lambda: len(stored_blocks(hurt)) == 10, 900, pause=1)
        await asyncio.sleep(10)
        await hurt.stop()
        await hurt.start()
        await asyncio.sleep(30)
        assert not queue_of(hurt).durations.count()

    run_on(test)


@pytest.mark.parametrize("size", [100, 4000], ids=["rows", "blocks"])
def test_a_new_node_says_that_it_catches_up_until_it_has_all(size: int) -> None:
    async def test(cluster: Cluster) -> None:
        def behind() -> list[int]:
            running = [(one.number, one.running) for one in cluster.nodes]
            return [number for number, node in running if node and node.workers.is_catching_up()]

        await asyncio.sleep(30)
        await at(cluster, 0, lambda node: put_many(node, 40, size))
        await asyncio.sleep(120)
        await cluster.nodes[2].stop()
        new = cluster.add_node()
        await new.start()
        await new.run(lambda node: node.workers.variables.set(RESYNC_BANDWIDTH, "1K"))
        assert not behind()
        rows = cluster.network.hold(lambda node, called, _: called == HASHES)
        await cluster.change_layout(0, [0, 1, 3])
        await asyncio.sleep(90)
        assert behind() == [3]
        rows.let_go()
        await cluster.until(lambda: not behind(), 900)
        assert stored_blocks(new).keys() == stored_blocks(cluster.nodes[0]).keys()
        assert new.running is not None
        assert len(raw_rows(new.running, bytes([Table.OBJECT]), bytes([Table.OBJECT + 1]))) == 40
        await cluster.nodes[2].start()

    run_on(test)
