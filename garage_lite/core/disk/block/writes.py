"""The interface by which blocks and the rows that refer to them are stored with few syncs.

    with files.begin_write() as write:
        await write.add([(block, parts)], compress=True)
        await replica.apply([*references, *write.rows()], ...)

From before `add` until the rows are durable, the caller must hold each block's lock or a lease on
it. A block that is already stored is not written again, and must not be deleted meanwhile.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol, Self

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.disk.block.disk_choice import Affinity
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Buffer
from garage_lite.core.table.schema import Update

PlainBlocks = Sequence[tuple[BlockHash, Sequence[Buffer]]]
StoredBlocks = Sequence[tuple[BlockHash, StoredBlock]]

BATCH_ROOM_FACTOR: Final = 16
"""Blocks are stored together only if the storage limit has room for this many such batches. Until a
batch ends, its written blocks count twice, which near the limit would refuse other writes."""


class BlockWrite(Protocol):
    """Blocks on their way into the store. The methods raise DiskFull and StorageFailed.

    Once `add` or `add_stored` returns, the buffers are no longer needed. After an error, the write
    must be closed without committing its rows.
    """

    async def add(
        self,
        blocks: PlainBlocks,
        *,
        compress: bool,
        sync: bool = True,
        affinity: Affinity | None = None,
    ) -> None:
        """Write blocks whose hashes the caller has just computed, and then `sync` if asked.

        They go to the disk of `affinity`, or else to one that follows from their hashes. If that
        disk fails before this returns, they go to another one.
        """
        ...

    async def add_stored(
        self,
        blocks: StoredBlocks,
        *,
        verify: bool,
        sync: bool = True,
        affinity: Affinity | None = None,
    ) -> None:
        """Like `add`, for blocks in stored form. With `verify`, also raises BlockCorrupt."""
        ...

    async def sync(self) -> None:
        """Make the content of all added blocks durable."""
        ...

    def rows(self) -> list[Update]:
        """Return the local rows that make the synced blocks part of the store, once committed."""
        ...

    def split_off(self, block: BlockHash) -> BlockWrite:
        """Move an added block to a write of its own, which is committed and closed separately."""
        ...

    def close(self) -> None:
        """End the write, once its rows are durable or will not be committed."""
        ...

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
