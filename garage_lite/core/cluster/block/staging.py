"""Blocks that a node has written, and whose rows it has not committed yet.

    lease the blocks -> append -> sync -> one WAL record with their pages, references and index rows

Several batches can share the sync and the record. On a single node, the record can be the one that
stores the version. Until it is durable, the appended records are not part of the store. If it is
never written, they are garbage for compaction. After a crash they are indexed at the next start,
and the scrub removes them because nothing refers to them.

A batch holds the layout's ack lock from its creation. If the node joins a cluster meanwhile, the
rows can therefore still be written here alone, and are synced to their new replicas like all
earlier rows.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from typing import NamedTuple

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.resync import deletion_rows
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.block.disk_choice import Affinity
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Buffer
from garage_lite.core.table.schema import Update


class NewBlock(NamedTuple):
    """A block with its freshly computed hash, and the rows that refer to it."""

    hash: BlockHash
    parts: Sequence[Buffer]
    rows: Sequence[Update]


class StagedBatch:
    """One batch of blocks. Call `add` once, `sync`, commit `rows`, and then `close`."""

    def __init__(self, store: BlockStore, layout: ClusterLayout) -> None:
        self.blocks: list[BlockHash] = []
        self._store = store
        self._layout = layout
        self._rows: list[Update] = []
        self._write = store.files.begin_write()
        self._held = ExitStack()
        self._held.callback(layout.end_write, layout.begin_write())

    async def add(
        self, blocks: Sequence[NewBlock], *, compress: bool, sync: bool, affinity: Affinity | None
    ) -> None:
        """Write the blocks, after which their buffers are free. Raises DiskFull, StorageFailed."""
        await self._lease(blocks)
        plain = [(block.hash, block.parts) for block in blocks]
        await self._write.add(plain, compress=compress, sync=sync, affinity=affinity)

    async def add_stored(
        self, block: BlockHash, stored: StoredBlock, rows: Sequence[Update], *, verify: bool
    ) -> None:
        """Like `add`, for a block in stored form. With `verify`, also raises BlockCorrupt."""
        await self._lease([NewBlock(block, stored.buffers, rows)])
        affinity = self._store.affinity_of_rows(rows)
        await self._write.add_stored(
            [(block, stored)], verify=verify, sync=False, affinity=affinity
        )

    async def add_synced(
        self,
        blocks: Sequence[tuple[BlockHash, StoredBlock, Sequence[Update]]],
        affinity: Affinity | None,
    ) -> None:
        """Like `add` and `sync`, for blocks in stored form with their rows."""
        await self._lease([NewBlock(block, each.buffers, rows) for block, each, rows in blocks])
        stored = [(block, each) for block, each, _ in blocks]
        await self._write.add_stored(stored, verify=False, affinity=affinity)

    def split_off(self, block: BlockHash, rows: Sequence[Update]) -> StagedBatch:
        """Move an added block and its rows to a batch of their own, which the caller must close."""
        other = StagedBatch(self._store, self._layout)
        other._held.enter_context(self._store.leases.hold(block))
        other.blocks, other._rows, other._write = [block], list(rows), self._write.split_off(block)
        self._rows = [row for row in self._rows if row not in rows]
        return other

    async def _lease(self, blocks: Sequence[NewBlock]) -> None:
        store = self._store
        self.blocks = [block.hash for block in blocks]
        self._rows = [row for block in blocks for row in block.rows]
        # A block that is already stored is not written again. The lease prevents new deletions, and
        # one that has begun holds the lock. Only one lock is taken at a time, and none is kept.
        self._held.enter_context(store.leases.hold(*self.blocks))
        for block in self.blocks:
            await store.locks.wait_for_holders(block)

    async def sync(self) -> None:
        """Make the blocks durable, unless a later sync has. Raises DiskFull, StorageFailed."""
        await self._write.sync()

    def rows(self) -> list[Update]:
        """Return the rows of the synced blocks, which must go into one record on this node."""
        return [*self._rows, *self._write.rows()]

    def close(self) -> None:
        """End the batch. Its rows must be durable, or their write must have failed.

        If a hung disk may still complete that write, the blocks stay leased until it has answered.
        """
        self._store.replica.once_settled((row.key for row in self._rows), self._close)

    def _close(self) -> None:
        with self._held:
            self._write.close()

    async def queue_unreferenced(self) -> None:
        """Queue the blocks for deletion that are stored without a live reference.

        That happens if the references were deleted before they were committed. Raises DiskFull,
        StorageFailed or Unavailable.
        """
        store = self._store
        rows = [
            row
            for block in dict.fromkeys(self.blocks)
            if store.files.has(block) and store.entry(block) is None
            if not store.local_state(block).live
            for row in deletion_rows(block, store.clock.now_us())
        ]
        if rows:
            await store.write(rows)


async def commit_batches(
    store: BlockStore, batches: Sequence[StagedBatch], others: Sequence[Update]
) -> None:
    """Sync the batches, and write their rows and `others` to this node as one record.

    The caller must not be cancelled, because it could not tell when to close the batches. Raises
    DiskFull, StorageFailed or Unavailable.
    """
    for batch in batches:
        await batch.sync()
    rows = [*others, *(row for batch in batches for row in batch.rows())]
    if store.tables.single_node:
        await store.tables.write(rows)
    else:
        await store.replica.apply(rows, store.clock.now_ms(), None, False)
