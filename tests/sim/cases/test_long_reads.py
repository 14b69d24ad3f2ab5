"""Tests of reads that outlive the object that they read."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.cluster.block.read_leases import LEASE_SECONDS
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import BLOCK_DELETE_DELAY_MS
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.table.schema import Update
from garage_lite.node import Node
from tests.core.store.world import pattern
from tests.sim.harness.blocks import block_bytes, stored_blocks
from tests.sim.harness.cluster import Cluster, NodeDied
from tests.sim.harness.loop import SimLoop, fast_forward, run
from tests.support.objects import put

BUCKET = Bucket(BucketId(bytes(range(32))), created_ms=0)
KEY = b"key"
BLOCK = 4096
CONTENT = pattern(20 * BLOCK)
LONG = 2400.0


async def read_slowly(node: Node, seconds: float) -> bytes:
    version = await node.objects.head(BUCKET.id, KEY)
    stream = await node.objects.read(BUCKET.id, version, 0, version.size)
    pieces = []
    async for piece in stream:
        pieces.append(piece)
        await fast_forward(seconds * BLOCK / len(CONTENT))
    return b"".join(pieces)


async def begun() -> Cluster:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, SimLoop)
    cluster = Cluster(loop, 11, nodes=4, copies=3, block_bytes=BLOCK)
    await cluster.start()
    row = Update(catalog_row(Table.BUCKET, BUCKET.id), BUCKET.encode())
    await cluster.nodes[0].run(lambda node: node.tables.write([row]))
    await cluster.nodes[0].run(put, BUCKET, KEY, CONTENT)
    await asyncio.sleep(2)
    return cluster


@pytest.mark.parametrize("reader", [1, 3])
def test_what_is_overwritten_meanwhile_is_read_to_its_end(reader: int) -> None:
    async def main() -> None:
        cluster = await begun()
        reading = asyncio.create_task(
            cluster.nodes[reader].run(lambda node: read_slowly(node, LONG))
        )
        await asyncio.sleep(60)
        await cluster.nodes[0].run(put, BUCKET, KEY, b"new")
        assert await reading == CONTENT
        for node in cluster.nodes:
            await node.stop()

    run(main(), 11)


def test_a_reader_that_is_gone_keeps_nothing_for_long() -> None:
    async def main() -> None:
        cluster = await begun()
        reading = asyncio.create_task(cluster.nodes[3].run(lambda node: read_slowly(node, LONG)))
        await asyncio.sleep(LONG / 4)
        cluster.nodes[3].kill(power=False)
        with pytest.raises(NodeDied):
            await reading
        assert stored_blocks(cluster.nodes[0])
        await cluster.nodes[0].run(put, BUCKET, KEY, b"new")
        await fast_forward(LEASE_SECONDS + 3 * BLOCK_DELETE_DELAY_MS / 1000)
        for node in cluster.nodes[:3]:
            assert not block_bytes(node)
            await node.stop()

    run(main(), 11)
