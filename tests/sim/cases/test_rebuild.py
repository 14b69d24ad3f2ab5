"""Tests that a lost node gets its blocks at the speed of the link, from packs that are read in
order, and that no fault on the way costs a block."""

from __future__ import annotations

import asyncio
import errno
import random
from collections.abc import Sequence

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.cluster.block import bulk
from garage_lite.core.limits import MIB
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.rowkeys import block_refs_prefix
from garage_lite.core.ports import OpenMode
from garage_lite.core.table.schema import Update
from garage_lite.core.workers import registry
from garage_lite.core.workers.block import resync
from garage_lite.core.workers.runtime.variables import RESYNC_BANDWIDTH, RESYNC_TRANQUILITY
from garage_lite.node import Node
from tests.core.block_files import put_files
from tests.core.blocks_on_disk import named, noise, put_batch
from tests.core.workers.block.block_node import always_used, data_id
from tests.sim.cases.bulk import queue_of
from tests.sim.cases.scripted import BUCKET, ROUND_TRIP, at, put, run_on
from tests.sim.harness.blocks import index_errors, packs, rot, sequential_share, stored_blocks
from tests.sim.harness.cluster import Cluster, SimNode

LINK = 50e6 / 8
SIZE = 30_000
FEW = 80


@pytest.fixture(autouse=True)
def few_blocks_without_objects(monkeypatch):
    monkeypatch.setattr(registry, "use_of", lambda store, layout, block: always_used(block))
    monkeypatch.setattr(resync, "BULK_BLOCKS_MIN", 20)


def reference(block: bytes, *, deleted: bool = False) -> Update:
    return Update(block_refs_prefix(block) + data_id(1), BlockRef(BUCKET.id, deleted).encode())


async def plant_blocks(
    cluster: Cluster, count: int = FEW, size: int = SIZE, in_files: Sequence[SimNode] = ()
) -> None:
    """Give every node the same referenced blocks, without the cost of uploads.

    The nodes `in_files` get a file for each block.
    """
    blocks = [(named(plain), [plain]) for plain in (noise(n, size) for n in range(count))]

    async def store(node: Node) -> None:
        store = node.workers.store
        keep = put_files if any(each.running is node for each in in_files) else put_batch
        for first in range(0, count, 50):
            some = blocks[first : first + 50]
            await keep(store.files, some, compress=False)
            await store.write([reference(block) for block, _ in some])

    await asyncio.sleep(15)
    await asyncio.gather(*(node.run(store) for node in cluster.nodes))
    for node in cluster.nodes:
        node.files.reads = []
    cluster.network.link_conditions.bytes_per_second = LINK
    cluster.network.link_conditions.buffer_bytes = 8 * MIB


async def lose_data_disk(cluster: Cluster) -> SimNode:
    hurt, marker = cluster.nodes[2], f"/node/data/{MARKER_NAME}"
    await hurt.stop()
    for path in (*packs(hurt.files), marker):
        hurt.files.remove(path)
    hurt.files.open(marker, OpenMode.CREATE).close()
    await hurt.start()
    return hurt


async def lose_both_disks(cluster: Cluster) -> SimNode:
    await cluster.nodes[2].stop()
    cluster.empty(2)
    await cluster.nodes[2].start()
    return cluster.nodes[2]


async def replace_node(cluster: Cluster) -> SimNode:
    new = cluster.add_node()
    await new.start()
    cluster.isolate([2])
    await cluster.change_layout(0, [0, 1, 3])
    return new


def serve_no_bulk_reads(node: SimNode) -> None:
    node.fail_requests(bulk.LIST, bulk.LIST_PART, bulk.READ)


async def received(cluster: Cluster, node: SimNode, count: int) -> float:
    """Wait until the node has fetched `count` blocks, and return the time."""
    await cluster.until(lambda: queue_of(node).received >= count, 600, pause=0.02)
    return cluster.loop.time()


async def complete(cluster: Cluster, node: SimNode, count: int = FEW) -> None:
    await cluster.until(lambda: len(stored_blocks(node)) == count, 600, pause=1)
    await cluster.until(lambda: not queue_of(node).length, 600, pause=1)
    assert not index_errors(node.running.metadata, node.files)


@pytest.mark.parametrize(
    ("lose", "count", "size"),
    [
        (lose_data_disk, 1000, SIZE),
        (lose_both_disks, 1000, SIZE),
        (replace_node, 1000, SIZE),
        (lose_data_disk, 32, MIB),
    ],
)
def test_one_sender_fills_its_link_and_reads_in_order(lose, count: int, size: int) -> None:
    async def test(cluster: Cluster) -> None:
        await plant_blocks(cluster, count, size)
        serve_no_bulk_reads(cluster.nodes[1])
        lost = cluster.loop.time()
        node = await lose(cluster)
        began = await received(cluster, node, count // 4)
        left = count - queue_of(node).received
        assert node.running.workers.is_catching_up() and 0 < queue_of(node).seconds_left < 15
        took = await received(cluster, node, count) - began
        assert began - lost < 35 and left * size / took > 0.9 * LINK
        # A simulated pack holds only eight large blocks.
        assert size == MIB or sequential_share(cluster.nodes[0].files) > 0.95
        await complete(cluster, node, count)
        assert queue_of(node).received == count
        await cluster.until(lambda: not node.running.workers.is_recovering())

    run_on(test)


def test_clients_do_not_wait_long_behind_a_rebuild_on_slow_links() -> None:
    async def test(cluster: Cluster) -> None:
        await plant_blocks(cluster, 400)
        cluster.network.link_conditions.bytes_per_second = LINK / 10
        node = await lose_data_disk(cluster)
        began = await received(cluster, node, 250)
        await put(cluster, 2, b"small", None)
        assert cluster.loop.time() - began < 2 * (ROUND_TRIP + 0.3)
        await complete(cluster, node, 400)
        assert queue_of(node).received == 400, "no block came from both senders"

    run_on(test)


@pytest.mark.parametrize(
    ("nodes", "name", "value", "seconds"),
    [
        ((2,), RESYNC_BANDWIDTH, "100K", (20, 30)),
        ((0, 1), RESYNC_BANDWIDTH, "50K", (20, 30)),
        ((2,), RESYNC_TRANQUILITY, "1000", (2, 600)),
        ((2,), RESYNC_TRANQUILITY, "2", (0, 2)),
    ],
)
def test_settings_set_the_pace(nodes, name: str, value: str, seconds) -> None:
    async def test(cluster: Cluster) -> None:
        await plant_blocks(cluster)
        for number in nodes:
            await at(cluster, number, lambda node: node.workers.variables.set(name, value))
        node = await lose_data_disk(cluster)
        began = await received(cluster, node, 1)
        assert seconds[0] < await received(cluster, node, FEW) - began < seconds[1]
        assert not queue_of(node).failed

    run_on(test)


async def power_cut(cluster: Cluster) -> None:
    cluster.nodes[2].kill(power=True)
    await cluster.nodes[2].start()


async def restart(cluster: Cluster) -> None:
    await cluster.nodes[2].stop()
    await cluster.nodes[2].start()


async def senders_go_down(cluster: Cluster) -> None:
    for node in cluster.nodes[:2]:
        node.kill(power=False)
    await asyncio.sleep(5)
    for node in cluster.nodes[:2]:
        await node.start()


async def blocks_rot(cluster: Cluster) -> None:
    for number, node in enumerate(cluster.nodes[:2]):
        for extent in list(stored_blocks(node).values())[number::4]:
            rot(node, extent, random.Random(1))


async def packs_vanish(cluster: Cluster) -> None:
    for path in packs(cluster.nodes[0].files):
        cluster.nodes[0].files.remove(path)


async def packs_are_compacted(cluster: Cluster) -> None:
    async def compact(node: Node) -> None:
        files = node.workers.store.files
        await files.compaction.retire(list(files.packs.appender.open_packs.values()))
        for pack in files.pack_sizes():
            async for _ in files.compaction.compact(pack, merge=True):
                pass
        assert files.compaction.moved_bytes

    await asyncio.gather(*(node.run(compact) for node in cluster.nodes[:2]))


async def both_disks_are_full(cluster: Cluster) -> None:
    node = cluster.nodes[2]
    capacity, node.files.capacity = node.files.capacity, node.files.used_bytes()
    await asyncio.sleep(5)
    assert queue_of(node).gate.reason and queue_of(node).received < FEW
    node.files.capacity = capacity


async def disk_is_full(cluster: Cluster) -> None:
    node = cluster.nodes[2]
    node.files.fail_if(lambda call, path: errno.ENOSPC * (call == "write" and ".pack" in path))
    await cluster.until(lambda: queue_of(node).gate.reason)
    node.files.fail_if(None)


@pytest.mark.parametrize(
    "fault",
    [
        power_cut,
        restart,
        senders_go_down,
        blocks_rot,
        packs_vanish,
        packs_are_compacted,
        disk_is_full,
        both_disks_are_full,
    ],
)
def test_a_fault_in_the_middle_costs_no_block(fault, monkeypatch) -> None:
    async def test(cluster: Cluster) -> None:
        await plant_blocks(cluster)
        node = await lose_data_disk(cluster)
        await received(cluster, node, 5)
        assert queue_of(node)._is_bulk_running
        await fault(cluster)
        await complete(cluster, node)

    monkeypatch.setattr(bulk, "LISTED_BLOCKS", 10)
    run_on(test)


def test_a_block_that_is_deleted_on_its_way_stays_queued_for_deletion() -> None:
    async def test(cluster: Cluster) -> None:
        await plant_blocks(cluster)
        asked = []
        reads = cluster.network.hold(
            lambda _, called, request: called == bulk.READ and not asked.extend(request.payload)
        )
        node = await lose_data_disk(cluster)
        await cluster.until(lambda: bool(asked))
        await node.run(lambda node: node.tables.write([reference(asked[0], deleted=True)]))
        reads.let_go()
        await received(cluster, node, FEW)
        assert queue_of(node).store.entry(asked[0]).unreferenced_since_us

    run_on(test)


@pytest.mark.parametrize("senders", ["no bulk reads", "single files"])
def test_the_queue_fetches_what_no_peer_lists(senders: str) -> None:
    async def test(cluster: Cluster) -> None:
        if senders == "no bulk reads":
            for node in cluster.nodes[:2]:
                serve_no_bulk_reads(node)
        await plant_blocks(cluster, in_files=cluster.nodes[:2] if senders == "single files" else ())
        node = await lose_data_disk(cluster)
        await complete(cluster, node)
        assert queue_of(node).durations.count() >= FEW and not queue_of(node).failed

    run_on(test)


def test_a_node_that_leaves_reads_its_packs_in_order() -> None:
    async def test(cluster: Cluster) -> None:
        await plant_blocks(cluster, size=8000)
        old, new = cluster.nodes[2], cluster.add_node()
        await new.start()
        async with queue_of(new)._reading:  # it cannot fetch, so all blocks must be pushed
            async with queue_of(old)._reading:
                await cluster.change_layout(0, [0, 1, 3])
                await cluster.until(lambda: queue_of(new).length == queue_of(old).length == FEW)
            queue_of(old).store.files.compaction.is_held = lambda: True
            await cluster.until(lambda: len(stored_blocks(new)) == FEW, pause=1)
        assert sequential_share(old.files) > 0.95

    run_on(test)
