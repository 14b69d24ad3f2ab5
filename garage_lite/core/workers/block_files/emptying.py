"""Copies the block files of a data directory that is being emptied. The directory is only read."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Final

from garage_lite.core.block.format import StoredBlock, StoredBlocks
from garage_lite.core.block.pack_format import STORED_BYTES_MAX, PackRecord
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.block.blocking_io import BlockCopy, UnreadableFolder
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.pack.move import READ_BYTES, RETRIES, PackMover
from garage_lite.core.disk.pack.writes import is_on_disk
from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.health.disks import UNAVAILABLE
from garage_lite.core.ids import BlockHash

STEP_FILES_MAX: Final = 64


class FileCopy:
    """Passes over the files of a directory, repeated while some of them can't be read."""

    def __init__(
        self,
        store: BlockStore,
        source: BlockDirectory,
        mover: PackMover,
        on_found: Callable[[], Awaitable[None]],
        keep: Callable[[StoredBlocks], Awaitable[None]],
    ) -> None:
        """`on_found` is awaited before each file is copied. `keep` stores blocks elsewhere."""
        self._store, self._blocks, self._source = store, store.files, source
        self._mover, self._on_found, self._keep = mover, on_found, keep
        self._passes_left = RETRIES if store.files.unindexed.may_exist else 0
        self._bytes = 0

    @property
    def is_first_pass_due(self) -> bool:
        return self._passes_left == RETRIES

    @property
    def is_done(self) -> bool:
        return not self._passes_left

    async def measure(self) -> tuple[int, int]:
        """Return the estimated size of the files, and how much of it has had no pass yet."""
        if not self.is_first_pass_due:
            return self._bytes, 0
        estimate = partial(self._blocks.unindexed.estimated_bytes, self._source)
        self._bytes = await self._mover.on_source(self._source, estimate)
        return self._bytes, self._bytes

    async def make_pass(self) -> None:
        """Make one pass over the files. Those that fail in every pass are left to the search."""
        failed, size = 0, 0
        batch: list[tuple[BlockHash, StoredBlock]] = []
        async for copy in self._files():
            await self._on_found()
            if copy is None:
                failed += 1
                continue
            if not await self._is_wanted(copy.name.block):
                continue
            stored = await self._mover.on_source(self._source, partial(self._read, copy))
            if stored is None:
                failed += 1
                continue
            batch.append((copy.name.block, stored))
            if (size := size + stored.size) >= READ_BYTES or len(batch) >= STEP_FILES_MAX:
                await self._store_files(batch)
                batch, size = [], 0
        if batch:
            await self._store_files(batch)
        self._passes_left = self._passes_left - 1 if failed else 0

    async def _files(self) -> AsyncIterator[BlockCopy | None]:
        """Yield the files of the directory, and None for each folder that can't be listed."""
        source, leaf = self._source, 0
        while True:
            try:
                listing = partial(self._blocks.unindexed.list_leaf, source, leaf)
                found = await self._mover.on_source(source, listing)
            except UnreadableFolder as error:
                if not await self._mover.on_source(source, partial(self._mover.answers, source)):
                    raise
                leaf = error.leaf + 1
                yield None
                continue
            if found is None:
                await self._mover.on_source(source, source.check_mounted)
                return
            leaf = found[0] + 1
            for copy in found[1]:
                yield copy

    async def _is_wanted(self, block: BlockHash) -> bool:
        """Return whether a block may be needed, and has no good copy in another directory.

        Such a copy is read, because the node may have stopped before it had read it back.
        """
        state = await self._store.state_for_deletion(block)
        if state.complete and not (state.live or state.leased or self._store.entry(block)):
            return False
        blocks = self._blocks
        if (at := blocks.index.location(block)) is None or at.quarantined:
            return True
        copy = blocks.packs.io.copy_of(PackRecord(block, at))
        other = copy.directory
        if other.is_leaving or other.disk.is_slow or other.disk.state in UNAVAILABLE:
            return True
        return not await blocks.context.read(partial(is_on_disk, blocks.packs, copy), other)

    def _read(self, copy: BlockCopy) -> StoredBlock | None:
        """Return None for a file that is unreadable, corrupt or no longer there. Blocks."""
        try:
            data = self._mover.read(self._source, copy.path, 0, STORED_BYTES_MAX)
            stored = StoredBlock(copy.name.compressed, [data or b""])
            self._blocks.context.io.verify(copy.name.block, stored)
        except BlockCorrupt, FileNotFoundError:
            return None
        return stored

    async def _store_files(self, batch: StoredBlocks) -> None:
        await self._keep(batch)
        discount = partial(self._blocks.unindexed.changes.discount, self._source)
        await self._mover.on_source(
            self._source, lambda: [discount(block, each.size) for block, each in batch]
        )
