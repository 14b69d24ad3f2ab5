"""One simulated node with real tables and packs, for testing the block workers.

Everything runs in virtual time on simulated disks: `run(scenario(), seed)`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from garage_lite.core.block.format import BlockName, PlainBlocks, StoredBlock
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.block.pacing import TransferCost
from garage_lite.core.block.refcount import Reference, references
from garage_lite.core.block.resync import BlockUse, deletion_rows
from garage_lite.core.cluster.block.handoff import OwnerStatuses
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.block.context import BlockOptions
from garage_lite.core.disk.block.locks import BlockLeases, BlockLocks
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import BlockCorrupt, BlockMissing
from garage_lite.core.ids import BlockHash, BucketId, DataId
from garage_lite.core.limits import LOG_FILE_BYTES
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.rowkeys import (
    Table,
    block_ref_row,
    block_refs_prefix,
)
from garage_lite.core.ports import Entropy
from garage_lite.core.table.schema import Update
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.workers.block.rebalance import walk
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.core.workers.runtime.variables import LiveVariables
from tests.core.block_files import put_files
from tests.core.blocks_on_disk import named, open_packed, put_batch
from tests.core.tables_on_disk import lone_tables
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock, SimEntropy

BUCKET = BucketId(b"B" * 32)
MINUTE_US = 60_000_000


def data_id(number: int) -> DataId:
    return DataId(number.to_bytes(16, "big"))


async def always_used(block: BlockHash) -> BlockUse:
    return BlockUse.STORED_DATA


class Node:
    """A simulated node. `peer` holds the blocks that it can fetch from other nodes."""

    puts_in_packs = True
    """Whether `put` and `orphan` append to packs, or else write block files. See `block_format`."""

    def __init__(
        self,
        files: SimFiles,
        metadata: MetadataStore,
        replica: Replica,
        tables: TableCoordinator,
        entropy: Entropy,
    ) -> None:
        self.disk = files
        self.replica = replica
        self.metadata = metadata
        self.state = NodeState(replica, SimClock())
        self.tables = tables
        self.entropy = entropy
        self.clock = SimClock()
        self.peer: dict[BlockHash, bytes] = {}
        self.fetches = 0
        self.owned = self.complete = True
        self.set_aside: set[BlockHash] = set()
        """The blocks that set-aside rows refer to."""
        self.owners = OwnerStatuses([], 1, 1)
        """The owners' response to every offer of a block."""
        self.variables = LiveVariables(self.state)
        self.store: BlockStore
        self.queue: ResyncQueue

    @classmethod
    async def open(
        cls,
        files: SimFiles | None = None,
        directories: dict[str, int] | None = None,
        *,
        packs: bool | None = None,
        read_only: Sequence[str] = (),
        log_file_bytes: int = LOG_FILE_BYTES,
    ) -> Node:
        files = files or SimFiles()
        entropy = SimEntropy(len(files.journal))
        metadata = await MetadataStore.open(
            files,
            "/meta",
            SimClock(),
            entropy,
            MetadataOptions(suffix_bytes=SUFFIX_BYTES, log_file_bytes=log_file_bytes),
        )
        replica = Replica(metadata)
        node = cls(files, metadata, replica, lone_tables(replica, SimClock(), entropy), entropy)
        wanted = [DataDirectory(p, c) for p, c in (directories or {"/data": 1}).items()]
        wanted += [DataDirectory(path, read_only=True) for path in read_only]
        options = BlockOptions(reserve_bytes=0)
        node.puts_in_packs = cls.puts_in_packs if packs is None else packs
        blocks = await open_packed(files, wanted, replica, node.state, node.clock, entropy, options)
        node.store = BlockStore(
            node.replica,
            node.tables,
            blocks,
            node.clock,
            BlockLocks(),
            BlockLeases(),
            owns=lambda block: node.owned,
            complete=lambda block: node.complete,
            is_set_aside=node.is_set_aside,
        )
        node.queue = ResyncQueue(node.store, node.fetch, node.offer, node.estimate, always_used)
        blocks.context.on_corrupt = node.store.queue_resync
        return node

    async def close(self) -> None:
        await self.store.files.close()
        await self.tables.close()
        await self.metadata.close()

    async def is_set_aside(self, block: BlockHash) -> bool:
        return block in self.set_aside

    async def estimate(self, blocks: Sequence[BlockHash]) -> list[TransferCost]:
        return [TransferCost(len(self.peer.get(block, b""))) for block in blocks]

    async def offer(self, block: BlockHash) -> OwnerStatuses:
        await asyncio.sleep(0.01)
        return self.owners

    async def fetch(self, block: BlockHash) -> StoredBlock:
        self.fetches += 1
        await asyncio.sleep(0.01)
        if block not in self.peer:
            raise BlockMissing
        if named(self.peer[block]) != block:
            raise BlockCorrupt
        return StoredBlock(False, [self.peer[block]])

    async def put(self, plain: bytes, data: int) -> BlockHash:
        """Write a reference and the block under the block's lock, as the store's operations do."""
        block = named(plain)
        async with self.store.locks.hold(block):
            await self.refer(block, data)
            await self._store_blocks([(block, [plain])], compress=True)
        return block

    async def _store_blocks(self, blocks: PlainBlocks, *, compress: bool) -> None:
        put = put_batch if self.puts_in_packs else put_files
        await put(self.store.files, blocks, compress=compress)

    async def refer(self, block: BlockHash, data: int) -> None:
        row = BlockRef(BUCKET).encode()
        await self.tables.write([Update(block_ref_row(block, data_id(data)), row)])

    async def forget(self, block: BlockHash, data: int) -> None:
        """Mark a reference as deleted. If it was the last one, the block is queued for resync."""
        row = BlockRef(BUCKET, deleted=True).encode()
        await self.tables.write([Update(block_ref_row(block, data_id(data)), row)])

    async def forget_in_cluster(self, block: BlockHash, data: int) -> None:
        """Like `forget`, but as a peer's deletion, which leaves a tombstone."""
        row = Update(block_ref_row(block, data_id(data)), BlockRef(BUCKET, deleted=True).encode())
        await self.replica.apply([row], self.clock.now_ms(), None, True)

    async def orphan(self, plain: bytes) -> BlockHash:
        """Write a block that no row refers to."""
        await self._store_blocks([(named(plain), [plain])], compress=False)
        return named(plain)

    def position(self, block: BlockHash) -> tuple[str, int]:
        """Return the path of the file that holds a block, and the offset of the block in it."""
        if at := self.store.files.index.location(block):
            (path,) = (path for path in self.disk.paths() if at.pack.hex() in path)
            return path, at.start
        (path,) = (path for path in self.disk.paths() if block.hex() in path)
        return path, 0

    def rot(self, block: BlockHash, offset: int) -> None:
        path, start = self.position(block)
        self.disk.rot(path, start + offset)

    async def copies(self) -> list[BlockName]:
        """Return the name of every copy of a block, including quarantined ones."""
        return [copy.name async for copy in walk(self.store)]

    def references(self, block: BlockHash) -> list[Reference]:
        return references(self.tables.durable().with_prefix(block_refs_prefix(block)))

    def entries(self) -> int:
        """Return the number of rows in the two tables of the resync queue."""
        scan = self.tables.durable().scan(bytes((Table.RESYNC_DUE,)), bytes((Table.RESYNC + 1,)))
        return sum(len(keys) for keys, _ in scan)

    async def drain(self, most: int = 10_000) -> int:
        """Process every resync entry that is due, and return the number of steps."""
        steps = 0
        while await self.queue.step():
            steps += 1
            assert steps < most, "the queue never runs empty"
        return steps

    async def settle(self, minutes: int = 12) -> None:
        for _ in range(minutes):
            await self.drain()
            await asyncio.sleep(60)
        await self.drain()


__all__ = ["BUCKET", "MINUTE_US", "Node", "data_id", "deletion_rows"]
