"""An upload to a block cluster, for the tests of block references."""

from __future__ import annotations

from garage_lite.core.ids import BlockHash
from garage_lite.core.table.schema import Change
from tests.core.blocks_on_disk import named, noise
from tests.core.cluster.block.block_cluster import BlockCluster

A = noise(1)


async def put_block_before_crash(w: BlockCluster, rows: list[Change]) -> BlockHash:
    """Store a block with only the rows that were written before the writer crashed."""
    block = named(A)
    await w.cluster.nodes[0].run(lambda node: node.storage.blocks.put(block, [A], rows))
    return block
