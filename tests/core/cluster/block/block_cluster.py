"""A simulated cluster of real nodes for block tests. Run a test with `run(scenario(), seed)`.

`delay` is the one-way latency of every link in seconds. Everything else in the simulation is fast
and constant, so that a test can count round trips.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from garage_lite.core.block.resync import LocalBlockState
from garage_lite.core.ids import BlockHash, BucketId, DataId
from garage_lite.core.model.block_lists import BlockEntry, BlockRef, encode_page
from garage_lite.core.model.rowkeys import block_ref_row, page_row
from garage_lite.core.table.schema import Change, Update
from garage_lite.node import Node
from tests.core.blocks_on_disk import named
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import SimLoop
from tests.sim.harness.network import LinkConditions

BUCKET = BucketId(b"B" * 32)
MIB = 1 << 20


def data_id(number: int) -> DataId:
    return DataId(number.to_bytes(16, "big"))


def rows_of(block: BlockHash, size: int, number: int) -> list[Change]:
    """Return the rows of a single-block object: its block-list page and its block reference."""
    data = data_id(number)
    return [
        Update(page_row(BUCKET, data, end=size), encode_page([BlockEntry(size, block)])),
        Update(block_ref_row(block, data), BlockRef(BUCKET).encode()),
    ]


class BlockCluster:
    """Block operations on a simulated cluster. Nodes are identified by their number."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.loop = cluster.loop

    def node(self, number: int) -> Node:
        running = self.cluster.nodes[number].running
        assert running is not None
        return running

    async def put(self, by: int, plain: bytes, number: int) -> BlockHash:
        """Store a block as the object operations do, but without the rest of an object."""
        block = named(plain)

        async def work(node: Node) -> None:
            await node.storage.blocks.put(block, [plain], rows_of(block, len(plain), number))

        await self.cluster.nodes[by].run(work)
        return block

    async def get(self, by: int, block: BlockHash) -> bytes:
        return await self.cluster.nodes[by].run(lambda node: node.storage.blocks.get(block))

    async def refer(self, by: int, plain: bytes, number: int) -> list[BlockHash]:
        block = named(plain)
        rows = rows_of(block, len(plain), number)
        return await self.cluster.nodes[by].run(
            lambda node: node.storage.blocks.add_references([block], rows)
        )

    async def forget(self, by: int, block: BlockHash, number: int) -> None:
        row = Update(block_ref_row(block, data_id(number)), BlockRef(BUCKET, True).encode())
        await self.cluster.nodes[by].run(lambda node: node.tables.write([row]))

    async def look(self, by: int, block: BlockHash) -> None:
        """Make a node's resync worker check a block now."""

        async def work(node: Node) -> None:
            await node.storage.blocks.store.queue_resync(block)
            node.workers.resync.notify()

        await self.cluster.nodes[by].run(work)

    def has(self, number: int, block: BlockHash) -> bool:
        return self.node(number).storage.blocks.store.files.has(block)

    def facts(self, number: int, block: BlockHash) -> LocalBlockState:
        return self.node(number).storage.blocks.store.local_state(block)

    def holders(self, block: BlockHash) -> list[int]:
        """Return the running nodes that have a file for the block."""
        return [one.number for one in self.cluster.up() if self.has(one.number, block)]

    async def quiet(self) -> None:
        """Wait until no block is in flight to a straggler."""
        await self.cluster.until(
            lambda: all(
                node.running is None or not node.running.storage.blocks.sender.stragglers.held
                for node in self.cluster.nodes
            )
        )

    def rot(self, number: int, block: BlockHash) -> None:
        """Corrupt the record of a block on a node's disk."""
        files = self.cluster.nodes[number].files
        at = self.node(number).storage.blocks.store.files.index.location(block)
        (path,) = (path for path in files.paths() if at.pack.hex() in path)
        files.rot(path, at.start + 5)


@asynccontextmanager
async def block_cluster(
    nodes: int = 3,
    copies: int = 3,
    *,
    spare: int = 0,
    delay: float = 0.001,
    bytes_per_second: float = float("inf"),
    seed: int = 0,
) -> AsyncIterator[BlockCluster]:
    """Yield a cluster whose nodes are running and connected, and stop them on exit."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, SimLoop)
    link_conditions = LinkConditions(delay=delay, jitter=0, bytes_per_second=bytes_per_second)
    cluster = Cluster(
        loop, seed, nodes, copies, spare=spare, link_conditions=link_conditions, block_bytes=MIB
    )
    await cluster.start()
    yield BlockCluster(cluster)
    for node in cluster.nodes:
        if node.is_up and node.process is not None and not node.process.frozen:
            await node.stop()


__all__ = ["BUCKET", "MIB", "BlockCluster", "block_cluster", "data_id", "rows_of"]
