"""What fetching blocks or handing them over would take, found out before it is begun.

A reference does not say how big its block is, so the node that would send it is asked. An estimate
decides how much is done at once, never what is done.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from garage_lite.core.block.stride import Cost
from garage_lite.core.cluster.block_service import SIZES
from garage_lite.core.cluster.block_store import BlockStore
from garage_lite.core.cluster.peers import Cluster
from garage_lite.core.cluster.together import together
from garage_lite.core.errors import NodeError, StorageFailed
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.limits import BLOCK_BYTES_MAX
from garage_lite.core.wire.outbox import BACKGROUND

log = logging.getLogger(__name__)

SIZES_SECONDS: Final = 10.0
UNKNOWN: Final = Cost(BLOCK_BYTES_MAX)
"""Such a block is dealt with alone."""


class BlockCosts:
    """Estimates for one node."""

    def __init__(
        self, cluster: Cluster, store: BlockStore, sources: Callable[[BlockHash], list[NodeId]]
    ) -> None:
        """`sources(block)`: the other nodes that may have it, in the order of asking them."""
        self._cluster = cluster
        self._store = store
        self._sources = sources

    async def of(self, blocks: Sequence[BlockHash]) -> list[Cost]:
        """In their order; BLOCKS_ASKED_MAX at most. One round trip, if several are missing."""
        costs = dict.fromkeys(blocks, UNKNOWN)
        missing: dict[NodeId, list[BlockHash]] = {}
        for block in blocks:
            await asyncio.sleep(0)  # each may be a seek
            try:
                size = self._store.files.stored_size(block)
                is_here = self._store.files.has(block)
            except StorageFailed:
                continue  # who looks at the block meets it too, and tells
            if is_here == self._store.owns(block):
                costs[block] = Cost()
            elif is_here:
                costs[block] = Cost(size or 0, self._farthest_us(self._sources(block)))
            else:
                sources = self._sources(block)
                costs[block] = UNKNOWN._replace(round_trip_us=self._farthest_us(sources[:1]))
                for node in sources:
                    missing.setdefault(node, []).append(block)
        sizes: dict[BlockHash, int] = {}
        if len(blocks) > 1:
            await together(self._ask(node, some, sizes) for node, some in missing.items())
        return [cost._replace(size=sizes.get(block, cost.size)) for block, cost in costs.items()]

    async def _ask(self, node: NodeId, some: list[BlockHash], sizes: dict[BlockHash, int]) -> None:
        """The biggest counts: one node may compress where another does not."""
        try:
            reply = await self._cluster.call(
                node, SIZES, some, timeout=SIZES_SECONDS, priority=BACKGROUND
            )
        except NodeError as error:  # older nodes don't know the question
            log.debug("node %s tells no sizes of blocks: %s", node.hex()[:16], error.message)
            return
        if isinstance(reply.payload, list):
            for block, size in zip(some, reply.payload, strict=False):
                if isinstance(size, int):
                    sizes[block] = max(size, sizes.get(block, 0))

    def _farthest_us(self, nodes: Iterable[NodeId]) -> int:
        trips = filter(math.isfinite, map(self._cluster.round_trip, nodes))
        return int(max(trips, default=0) * 1_000_000)
