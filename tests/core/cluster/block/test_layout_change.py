"""Tests that blocks move with the layout and stay on at least a quorum of nodes meanwhile."""

from __future__ import annotations

import asyncio
import errno
import random

import pytest

from garage_lite.core.ids import BlockHash
from garage_lite.core.layout.history import RETIRED_MAX
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.schema import Update
from garage_lite.node import Node
from tests.core.blocks_on_disk import noise
from tests.core.cluster.block.block_cluster import MIB, BlockCluster, block_cluster
from tests.sim.harness.loop import run

REFS = bytes((Table.BLOCK_REF,)), bytes((Table.BLOCK_REF + 1,))


async def sync_references(w: BlockCluster) -> None:
    """Emulate anti-entropy: copy every reference to its current replicas and report the sync."""
    rows: dict[bytes, bytes] = {}
    for one in w.cluster.up():
        for keys, values in w.node(one.number).tables.durable().scan(*REFS):
            rows.update(zip(keys, values, strict=True))

    async def take(node: Node) -> None:
        mine = [
            Update(*row)
            for row in rows.items()
            if node.layout.lookup.holds(node.key.node, row[0][1], data=True)
        ]
        await node.storage.blocks.store.replica.apply(
            mine, node.storage.clock.now_ms(), None, False
        )
        await node.layout.synced(node.layout.history.current.number)

    for one in w.cluster.up():
        await one.run(take)


async def settle_layout(w: BlockCluster) -> None:
    """Advance the layout change until every node has a single active version."""
    for _ in range(8):
        await w.cluster.spread_layout()
        await sync_references(w)
    await w.cluster.spread_layout()
    versions = {w.node(one.number).layout.lookup.versions for one in w.cluster.up()}
    assert len(versions) == 1 and len(versions.pop()) == 1


def owners(w: BlockCluster, block: BlockHash) -> list[int]:
    ids = w.node(0).layout.lookup.block_writers(block[0])
    return sorted(one.number for one in w.cluster.nodes if one.id in ids)


@pytest.mark.parametrize("seed", range(2))
def test_blocks_follow_the_layout_and_are_never_too_few(seed: int) -> None:
    async def scenario() -> None:
        rng = random.Random(seed)
        async with block_cluster(4, 3, spare=1, seed=seed) as w:
            blocks = [await w.put(n % 4, noise(n, 500), n) for n in range(12)]
            await w.quiet()
            watching = asyncio.create_task(never_fewer_than(2, w, blocks))
            for chosen in ([0, 1, 2, 4], [0, 3, 4], [0, 1, 2, 3, 4]):
                await w.cluster.change_layout(0, chosen)
                await asyncio.sleep(rng.choice([0, 1, 40]))
                await settle_layout(w)
                await asyncio.sleep(rng.choice([0, 1, 40]))
            await w.cluster.until(
                lambda: all(w.holders(block) == owners(w, block) for block in blocks), 7200, pause=1
            )
            assert not watching.done(), watching.exception()
            watching.cancel()
            for number, block in enumerate(blocks):
                assert await w.get(number % 5, block) == noise(number, 500)

    run(scenario(), seed)


def test_a_block_is_found_after_more_changes_than_the_layout_remembers() -> None:
    """The block is large and the link is slow, so the layout changes many times before it moves."""

    async def scenario() -> None:
        async with block_cluster(1, 1, spare=1) as w:
            block = await w.put(0, noise(1, MIB), 1)
            w.cluster.network.link_conditions.bytes_per_second = 20_000
            for by in (0, *[1] * (RETIRED_MAX + 1)):
                await w.cluster.change_layout(by, [1])
                await settle_layout(w)
            assert w.holders(block) == [0]
            w.cluster.network.link_conditions.bytes_per_second = float("inf")
            assert await w.get(1, block) == noise(1, MIB)

    run(scenario())


def test_a_node_that_owned_blocks_for_a_moment_keeps_none() -> None:
    """The node gains a role and loses it again before the first layout change has finished."""

    async def scenario() -> None:
        async with block_cluster(4, 3, spare=1) as w:
            late = w.cluster.network.hold(lambda node, called, call: called.startswith("sync/"))
            await w.cluster.change_layout(0, range(5))
            await w.cluster.spread_layout()
            await asyncio.sleep(60)
            blocks = [await w.put(n % 4, noise(n, 500), n) for n in range(24)]
            await w.quiet()
            assert any(w.has(4, block) for block in blocks)
            assert len(w.node(4).layout.lookup.versions) == 2
            await w.cluster.change_layout(0, range(4))
            late.let_go()
            await settle_layout(w)
            await w.cluster.until(
                lambda: all(w.holders(block) == owners(w, block) for block in blocks), 7200, pause=1
            )

    run(scenario())


def unlisted(call: str, path: str) -> int:
    """Inject an I/O error whenever a block directory is listed."""
    is_folder = len(path.rpartition("/data/")[2]) == len("00/00")
    return errno.EIO if call == "names" and is_folder else 0


def test_a_transient_disk_error_holds_back_no_block() -> None:
    async def scenario() -> None:
        async with block_cluster(4, 3, spare=1) as w:
            blocks = [await w.put(n % 4, noise(n, 500), n) for n in range(24)]
            await w.quiet()
            for one in w.cluster.nodes:
                one.files.fail_if(unlisted)
            await w.cluster.change_layout(0, [0, 3, 4])
            await settle_layout(w)
            await asyncio.sleep(60)
            for one in w.cluster.nodes:
                one.files.fail_if(None)
            await w.cluster.until(
                lambda: all(w.holders(block) == owners(w, block) for block in blocks), 7200, pause=1
            )

    run(scenario())


def test_a_folder_that_can_not_be_read_holds_back_no_other() -> None:
    async def scenario() -> None:
        async with block_cluster(4, 3, spare=1) as w:
            blocks = sorted([await w.put(n % 4, noise(n, 500), n) for n in range(24)])
            await w.quiet()
            bad = f"/data/{blocks[0].hex()[:2]}/{blocks[0].hex()[2:4]}"
            for one in w.cluster.nodes:
                one.files.fail_if(
                    lambda call, path: errno.EIO if call == "names" and path.endswith(bad) else 0
                )
            await w.cluster.change_layout(0, [0, 3, 4])
            await settle_layout(w)
            others = [block for block in blocks if block[0] != blocks[0][0]]
            await w.cluster.until(
                lambda: all(w.holders(block) == owners(w, block) for block in others), 7200
            )

    run(scenario())


async def never_fewer_than(least: int, w: BlockCluster, blocks: list[BlockHash]) -> None:
    while True:
        for block in blocks:
            assert len(w.holders(block)) >= least
        await asyncio.sleep(0.02)
