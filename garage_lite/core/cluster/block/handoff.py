"""Hands off a block to the nodes that own it now.

A node that has lost a partition keeps its blocks until the new owners have them. It queries
each owner's status, sends the block to those that reference it but lack the file, and returns the
statuses. `decide_handoff` in core/block/resync.py then decides what happens to the local file.

An owner that can't store a block is sent one more after a pause, which doubles with each refusal.
Once it has room, it fetches what it lacks by itself.

The same statuses tell a node that is short of space whether it may delete a block early.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Sequence
from typing import Final, NamedTuple

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pack_format import Location
from garage_lite.core.block.resync import BlockStatus, backoff_us, is_unreferenced
from garage_lite.core.cluster.block.flow_control import ByteSemaphore, window_for
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.block.sender import BlockSender
from garage_lite.core.cluster.block.service import NEED
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.errors import NodeError
from garage_lite.core.ids import BlockHash, NodeId, partition_of
from garage_lite.core.metrics import Counter
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.wire.mux import WINDOW_BYTES, PeerFailed
from garage_lite.core.wire.send_queue import BACKGROUND, NORMAL

log = logging.getLogger(__name__)

NEED_SECONDS: Final = 30.0
SURVEY_SECONDS: Final = 5.0
WINDOWS_BYTES_MAX: Final = 2 * WINDOW_BYTES
"""The share of an owner's stream buffer space that handoffs may use. The rest is for client
blocks."""
_CANNOT_STORE: Final = (
    "DiskFull",
    "DiskIoFailed",
    "DiskUnavailable",
    "DiskNotResponding",
    "StorageFailed",
)
_KNOWN: Final = frozenset(BlockStatus)


class OwnerStatuses(NamedTuple):
    """The status of a block on each of its owners, and the quorum sizes."""

    statuses: list[BlockStatus]
    write_quorum: int
    read_quorum: int


class _Refusals(NamedTuple):
    times: int
    until_us: int


class BlockHandoff:
    """The sender that offers this node's blocks to their owners."""

    def __init__(
        self, cluster: Cluster, layout: ClusterLayout, store: BlockStore, sender: BlockSender
    ) -> None:
        self._cluster = cluster
        self._layout = layout
        self._store = store
        self._sender = sender
        self._windows: dict[NodeId, ByteSemaphore] = defaultdict(
            lambda: ByteSemaphore(WINDOWS_BYTES_MAX)
        )
        self._unread: dict[Location, asyncio.Event] = {}
        """The records of the offers in progress. Each is read after those before it on the disk."""
        self._refusals: dict[NodeId, _Refusals] = {}
        self.sent = Counter("to")

    async def offer(self, block: BlockHash) -> OwnerStatuses:
        """Send the block to the owners that need it, and return each owner's resulting status.

        During a layout change, references may not have reached their owners yet, so a report of no
        references is not trusted. Errors from reading the file propagate.
        """
        at, was_read = self._store.files.index.location(block), asyncio.Event()
        if at is None or at in self._unread:
            return await self._offer(block, None, was_read)
        self._unread[at] = was_read
        try:
            return await self._offer(block, at, was_read)
        finally:
            self._unread.pop(at).set()

    async def _offer(
        self, block: BlockHash, at: Location | None, was_read: asyncio.Event
    ) -> OwnerStatuses:
        lookup = self._layout.lookup
        partition = partition_of(block)
        owners = lookup.write_sets(partition, data=True)[-1]
        readers = lookup.read_set(partition, data=True)
        statuses = dict(
            zip(
                owners.nodes,
                await asyncio.gather(*(self._request_status(node, block) for node in owners.nodes)),
                strict=True,
            )
        )
        for node, status in statuses.items():
            if status is BlockStatus.NEEDED:
                for earlier in [read for other, read in self._unread.items() if at and other < at]:
                    await earlier.wait()
                size = self._store.files.stored_size(block) or 0
                async with self._windows[node].hold(window_for(size)):
                    if not self._take_turn(node):
                        continue
                    stored = await self._store.files.get_stored(block)
                    was_read.set()
                    statuses[node] = await self._push(node, block, stored)
            elif status is not BlockStatus.HELD and len(lookup.versions) > 1:
                statuses[node] = BlockStatus.UNKNOWN
        read_quorum = len(owners.nodes) if readers is None else readers.needed
        return OwnerStatuses(list(statuses.values()), owners.needed, read_quorum)

    async def unreferenced(self, blocks: Sequence[BlockHash]) -> list[BlockHash]:
        """Return the blocks to which their owners know no reference. Each owner is asked once."""
        if self._store.tables.single_node:
            return list(blocks)
        lookup = self._layout.lookup
        asked: dict[NodeId, list[BlockHash]] = defaultdict(list)
        for block in blocks:
            sets = lookup.write_sets(partition_of(block), data=True)
            for node in sorted({node for one in sets for node in one.nodes}):
                asked[node].append(block)
        replies = await asyncio.gather(
            *(self._request_statuses(*each, SURVEY_SECONDS, NORMAL) for each in asked.items())
        )
        statuses: dict[BlockHash, dict[NodeId, BlockStatus]] = defaultdict(dict)
        for (node, some), reply in zip(asked.items(), replies, strict=True):
            for block, status in zip(some, reply, strict=True):
                statuses[block][node] = status
        return [
            block
            for block in blocks
            if (readers := lookup.read_set(partition_of(block), data=True)) is not None
            and is_unreferenced(statuses[block], readers.nodes, readers.needed)
        ]

    async def are_held(self, blocks: Sequence[BlockHash]) -> bool:
        """Return whether each of these blocks is on all its owners in the newest layout version."""
        lookup = self._layout.lookup
        asked: dict[NodeId, list[BlockHash]] = defaultdict(list)
        for block in blocks:
            for node in lookup.write_sets(partition_of(block), data=True)[-1].nodes:
                asked[node].append(block)
        replies = await asyncio.gather(
            *(self._request_statuses(*each, NEED_SECONDS, BACKGROUND) for each in asked.items())
        )
        return all(status is BlockStatus.HELD for reply in replies for status in reply)

    async def _request_status(self, node: NodeId, block: BlockHash) -> BlockStatus:
        return (await self._request_statuses(node, [block], NEED_SECONDS, BACKGROUND))[0]

    async def _request_statuses(
        self, node: NodeId, blocks: list[BlockHash], seconds: float, priority: int
    ) -> list[BlockStatus]:
        if node == self._cluster.node:
            return [await self._store.status(block) for block in blocks]
        unknown = [BlockStatus.UNKNOWN] * len(blocks)
        try:
            reply = await self._cluster.call(node, NEED, blocks, timeout=seconds, priority=priority)
        except NodeError as error:
            log.debug("an owner of block %s does not answer: %s", blocks[0].hex(), error.message)
            return unknown
        match reply.payload:
            case [*statuses] if len(statuses) == len(blocks) and all(
                isinstance(status, int) and status in _KNOWN for status in statuses
            ):
                return [BlockStatus(status) for status in statuses]
        return unknown

    def _take_turn(self, node: NodeId) -> bool:
        """Return whether to send a block to a node. After a pause, only one caller may."""
        last, now_us = self._refusals.get(node), self._store.clock.monotonic_us()
        if last is None:
            return True
        if now_us < last.until_us:
            return False
        self._refusals[node] = _Refusals(last.times + 1, now_us + backoff_us(last.times + 1))
        return True

    async def _push(self, node: NodeId, block: BlockHash, stored: StoredBlock) -> BlockStatus:
        try:
            await self._sender.push(node, block, stored)
        except NodeError as error:
            log.warning("block %s was not accepted by its owner: %s", block.hex(), error.message)
            if isinstance(error, PeerFailed) and error.code in _CANNOT_STORE:
                until_us = self._store.clock.monotonic_us() + backoff_us(1)
                self._refusals.setdefault(node, _Refusals(1, until_us))
            return BlockStatus.NEEDED
        self._refusals.pop(node, None)
        self.sent.add((node.hex()[:16],))
        return BlockStatus.HELD
