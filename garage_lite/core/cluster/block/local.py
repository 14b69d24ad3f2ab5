"""The local state of each block: its references, its file and its read leases.

The RPC handlers and the background workers share this module. It must not know what they do with
that state.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from garage_lite.core.block.refcount import live_count, references, slice_of_references
from garage_lite.core.block.resync import (
    BlockStatus,
    LocalBlockState,
    ResyncEntry,
    Row,
    dequeue_rows,
    entry_key,
    lost_key,
    lost_rows,
    resync_rows,
)
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.disk.block.disk_choice import Affinity
from garage_lite.core.disk.block.locks import BlockLeases, BlockLocks
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import DamagedRow, DiskUnavailable, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.rowkeys import (
    BLOCK_HASH,
    Table,
    after_prefix,
    block_refs_prefix,
    data_id_of,
    table_of,
)
from garage_lite.core.ports import Clock
from garage_lite.core.table.schema import Update


async def _never(block: BlockHash) -> bool:
    return False


@dataclass(frozen=True, slots=True)
class BlockStore:
    """The blocks stored on this node."""

    replica: Replica
    tables: TableCoordinator
    files: PackedBlocks
    clock: Clock
    locks: BlockLocks
    leases: BlockLeases
    owns: Callable[[BlockHash], bool]
    """Returns whether this node owns a block in any active layout version."""
    complete: Callable[[BlockHash], bool]
    """Returns whether this node has all references to a block. See `LocalBlockState.complete`."""
    is_set_aside: Callable[[BlockHash], Awaitable[bool]] = _never
    """Returns whether rows that were set aside refer to a block. See core/disk/set_aside.py."""

    def local_state(self, block: BlockHash) -> LocalBlockState:
        """Return the current state of a block. The caller must hold the block's lock.

        A reference counts if it is live in either the durable view or the latest view. A reference
        that was just added is not durable yet, and a removal that is not durable yet may be lost in
        a crash. Raises StorageFailed if a row cannot be read.
        """
        prefix = block_refs_prefix(block)
        durable = self.tables.durable().with_prefix(prefix)
        latest = self.tables.latest().with_prefix(prefix)
        live = max(live_count(durable), live_count(latest))
        leased = self.leases.held(block) or any(
            self.leases.held(reference.data) for reference in references(latest)
        )
        owner = self.owns(block)
        present = self.files.has(block)
        if not (present or (owner and live)):  # An unreadable file can still be deleted.
            present = self.files.stored_size(block) is not None
        return LocalBlockState(live, present, leased, owner, self.complete(block))

    async def state_for_deletion(self, block: BlockHash) -> LocalBlockState:
        """Like `local_state`, but a block that a backup holds is leased too.

        The backups are asked second: one that begins later does not have an unreferenced block.
        """
        state = self.local_state(block)
        if (state.owner and state.live) or not await self.leases.is_held_by_backup(block):
            return state
        return replace(state, leased=True, held_by_backup=True)

    async def delete_unless_set_aside(self, block: BlockHash) -> bool:
        """Delete a block that the node's rows do not need, and return whether it was deleted.

        A block that stays needs no entry in the resync queue, because deleting the set-aside rows
        queues it again. The caller must hold the block's lock.
        """
        if await self.is_set_aside(block):
            return False
        await self.files.delete(block)
        return True

    async def status(self, block: BlockHash) -> BlockStatus:
        """Return the status of a block to report to a peer. Raises StorageFailed."""
        if await self.files.confirm(block) is None:
            return BlockStatus.UNKNOWN
        async with self.locks.hold(block):
            state = self.local_state(block)
        if not state.owner or (self.files.is_indexing and not state.present):
            return BlockStatus.UNKNOWN
        if state.live:
            return BlockStatus.HELD if state.present else BlockStatus.NEEDED
        if not state.complete:
            return BlockStatus.UNKNOWN
        return BlockStatus.SPARE if state.present else BlockStatus.UNWANTED

    async def referenced(self, after: BlockHash | None = None) -> AsyncGenerator[BlockHash]:
        """Yield each block that has a durable local reference, live or deleted, in hash order.
        Raises StorageFailed."""
        table = bytes((Table.BLOCK_REF,))
        start = table if after is None else after_prefix(block_refs_prefix(after))
        async for keys, _ in RowScan(self.tables.durable().scan, start, after_prefix(table)):
            for key in keys:
                if key[BLOCK_HASH] != after:
                    after = BlockHash(key[BLOCK_HASH])
                    yield after
            await asyncio.sleep(0)

    def affinity_of(self, block: BlockHash) -> Affinity | None:
        """Return what places a block with the others of its upload. Raises StorageFailed."""
        if not self.files.context.choice.has_choice:
            return None
        slice = slice_of_references(self.tables.latest().with_prefix(block_refs_prefix(block)))
        return None if slice is None else Affinity(slice)

    def affinity_of_rows(self, rows: Sequence[Update]) -> Affinity | None:
        """Like `affinity_of`, for a block that arrives with its references among these rows."""
        choice = self.files.context.choice
        if choice.has_choice:
            for row in rows:
                if table_of(row.key) == Table.BLOCK_REF:
                    return choice.affinity(data_id_of(row.key), None, is_kept=True)
        return None

    def entry(self, block: BlockHash) -> ResyncEntry | None:
        stored = self.tables.latest().get(entry_key(block))
        return ResyncEntry.decode(stored) if stored is not None else None

    def is_marked_lost(self, block: BlockHash) -> bool:
        try:
            return self.tables.latest().get(lost_key(block)) is not None
        except DamagedRow:
            return True

    def marked_lost(self) -> Iterator[BlockHash]:
        """Yield the blocks that are marked as lost. Raises StorageFailed."""
        start = lost_key(BlockHash(b""))
        for keys, _ in self.tables.durable().scan(start, after_prefix(start)):
            yield from (BlockHash(key[len(start) :]) for key in keys)

    def dequeue_rows(self, block: BlockHash, due_us: int) -> list[Row]:
        """Return the rows that dequeue a block, and end its mark as lost if it has one."""
        return dequeue_rows(block, due_us, is_lost=self.is_marked_lost(block))

    async def is_readable(self, block: BlockHash) -> bool:
        """Read a block's copy from the disk, and return whether it is good."""
        try:
            await self.files.get_stored(block)
        except StorageFailed:  # the read has reported the fault
            return False
        return True

    @property
    def has_all_disks(self) -> bool:
        """Whether every data disk is available. Otherwise one of them may have any block."""
        context = self.files.context
        return all(map(context.is_available, context.io.used_directories))

    def is_known_present(self, block: BlockHash) -> bool:
        """Like `files.has`, but False if only an unavailable disk could tell."""
        try:
            return self.files.has(block)
        except DiskUnavailable:
            return False

    def has_vanished(self, block: BlockHash) -> bool:
        """Return whether a needed block is neither present nor queued. Raises StorageFailed.

        Such a block was here, because a reference that arrives without its block queues a fetch.
        """
        return self.local_state(block).is_missing and self.entry(block) is None

    async def queue_resync(self, block: BlockHash, after_us: int = 0) -> None:
        """Durably queue a block for resync, due `after_us` from now."""
        await self.write(resync_rows(block, self.clock.now_us() + after_us))

    async def queue_if_missing(self, block: BlockHash) -> None:
        """Queue a block after a read found no valid local copy, if it belongs here and is not
        queued yet.

        Raises StorageFailed.
        """
        if self.has_vanished(block):
            lost = lost_rows(block) if self.has_all_disks else []
            await self.write(resync_rows(block, self.clock.now_us()) + lost)

    async def write(self, rows: list[Row], guard: Callable[[], None] | None = None) -> None:
        """Write node-local rows, calling `guard` immediately before. See `Replica.apply`."""
        updates = [Update(key, value) for key, value in rows]
        await self.replica.apply(updates, self.clock.now_ms(), guard, True)
