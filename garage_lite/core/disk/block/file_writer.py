"""Writes single files. The store imports this module when it first has one to write.

That happens while an update can still be rolled back to a release without packs, and afterwards
only for a block whose file has not been converted yet.

A block is written to a temporary file, synced and renamed into place. It is acknowledged once its
directory is synced too, so a block's name never refers to partial content. A failed write, sync or
close is never retried and then acknowledged.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from itertools import count
from typing import Final

from garage_lite.core.block.format import BlockName, StoredBlock, leaf_of, leaf_path
from garage_lite.core.block.placement import slice_of
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy
from garage_lite.core.disk.block.context import BlockContext
from garage_lite.core.disk.block.directories import TEMPORARY, BlockDirectory
from garage_lite.core.disk.block.disk_choice import Affinity
from garage_lite.core.disk.block.file_io import UnsyncedChange
from garage_lite.core.disk.block.files import SingleFiles
from garage_lite.core.disk.block.jobs import timed
from garage_lite.core.disk.block.writes import (
    BATCH_ROOM_FACTOR,
    BlockWrite,
    PlainBlocks,
    StoredBlocks,
)
from garage_lite.core.errors import DiskFull
from garage_lite.core.health.disks import Cause
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Buffer, OpenMode
from garage_lite.core.table.schema import Update

log = logging.getLogger(__name__)

CACHED_FILES_MAX: Final = 32
"""Number of newly written files left in the page cache, since uploads are often read back at
once."""

_DISTRUSTED: Final = frozenset(Cause) - {Cause.NO_SPACE, Cause.READ_ONLY, Cause.SMART}

_Put = tuple[BlockHash, int, Callable[[], StoredBlock]]
"""A block, its size as given, and the blocking function that returns its stored form."""


class SingleFileWriter(BlockWrite):
    """Each file is durable and part of the store at once, so all writes share one instance.

    Files are placed by their hashes, where lookups expect them, so an affinity is ignored.
    """

    def __init__(self, context: BlockContext, single: SingleFiles) -> None:
        self._context = context
        self._single = single
        self._io = context.io
        self._files = context.io.files
        self._serial = count()
        self._cached = {each: deque[str]() for each in context.io.directories.values()}
        """Paths of recently written files, oldest first."""

    async def add(
        self,
        blocks: PlainBlocks,
        *,
        compress: bool,
        sync: bool = True,
        affinity: Affinity | None = None,
    ) -> None:
        puts: list[_Put] = [
            (block, sum(map(len, parts)), partial(self._io.prepare, parts, compress=compress))
            for block, parts in blocks
        ]
        context = self._context
        if context.choice.has_choice or not context.space.fits(
            BATCH_ROOM_FACTOR * _needed_bytes(puts)
        ):
            for put in puts:
                await self._store([put])
        else:
            await self._store(puts, " or a later one of its upload")

    async def add_stored(
        self,
        blocks: StoredBlocks,
        *,
        verify: bool,
        sync: bool = True,
        affinity: Affinity | None = None,
    ) -> None:
        for block, stored in blocks:
            if verify:
                await self._context.compute(partial(self._io.verify, block, stored))
            await self._store([(block, stored.size, partial(StoredBlock, *stored))])

    async def sync(self) -> None:
        return

    def rows(self) -> list[Update]:
        return []

    def split_off(self, block: BlockHash) -> BlockWrite:
        return self

    def close(self) -> None:
        return

    async def _store(self, puts: Sequence[_Put], others: str = "") -> None:
        """Store blocks with one round of syncs. After an error, some may exist unsynced."""
        context, space = self._context, self._context.space
        first, needed = puts[0][0], _needed_bytes(puts)
        distinct = {put[0]: put for put in puts}
        what = f"block {first.hex()}{others} was not stored"
        with timed(context.write_times, "block write", len(puts)):
            async with self._single.locks.hold(*distinct):
                if not space.fits(needed) and not self._single.is_stored(first):
                    raise space.limit_error()
                try:
                    with space.reserve(needed):
                        new = await self._without_good_copy(list(distinct.values()), what)
                        attempt = partial(self._store_in, puts=new, what=what)
                        if new:
                            await context.choice.write(Affinity(slice_of(first)), attempt)
                except DiskFull as error:
                    raise space.disk_error(error.message) from error
        context.unreadable.difference_update(distinct)
        context.counts.written += len(puts)

    async def _without_good_copy(self, puts: list[_Put], what: str) -> list[_Put]:
        """Return the blocks that must be written. The good files of the others are synced."""
        for directory in self._io.directories.values():
            if puts and self._is_trusted(directory):
                job = partial(self._good_copies, directory, [block for block, _, _ in puts])
                good = await self._context.write(job, what, directory)
                await self._single.sync_changes(self._unsynced(directory, each, 0) for each in good)
                puts = [put for put in puts if put[0] not in good]
        return puts

    def _is_trusted(self, directory: BlockDirectory) -> bool:
        """After an error, a name may be in the cache alone, and a second sync would not tell."""
        disk = directory.disk
        if directory.is_leaving or (self._context.choice.has_choice and disk.is_slow):
            return False
        return _DISTRUSTED.isdisjoint(disk.health.causes)

    async def _store_in(self, directory: BlockDirectory, puts: Sequence[_Put], what: str) -> None:
        done = await self._context.write(partial(self._put_all, directory, puts), what, directory)
        await self._single.sync_changes(done)
        self._context.counts.stored_bytes += sum(change.stored_bytes for change in done)

    async def copy(self, directory: BlockDirectory, blocks: StoredBlocks) -> None:
        """Write blocks whose old files are about to be given up. This may exceed the limit."""

        def write() -> list[UnsyncedChange]:
            directory.check_mounted()
            return [
                self._write(BlockCopy(directory, BlockName(block, each.compressed)), each.buffers)
                for block, each in blocks
            ]

        async with self._single.locks.hold(*(block for block, _ in blocks)):
            done = await self._context.write(write, "a block was not copied", directory)
            await self._single.sync_changes(done)
            if not self._io.fsync:
                sync = partial(self._files.sync_file_system, directory.path)
                await self._context.write(sync, "a block was not copied", directory)

    # --- blocking

    def _put_all(self, directory: BlockDirectory, puts: Sequence[_Put]) -> list[UnsyncedChange]:
        """Write and sync the files. The caller must still sync their directories."""
        changes = []
        for block, size, prepare in puts:
            directory.check_room(size)
            stored = prepare()
            copy = BlockCopy(directory, BlockName(block, stored.compressed))
            changes.append(self._write(copy, stored.buffers))
        return changes

    def _write(self, copy: BlockCopy, buffers: Sequence[Buffer]) -> UnsyncedChange:
        """Write the stored bytes to a temporary file and rename it into place."""
        try:
            change = self._write_and_rename(copy, buffers)
        except OSError as error:
            copy.directory.note_failed_write(error, TEMPORARY)
            raise
        copy.directory.disk.note_write()
        return change

    def _write_and_rename(self, copy: BlockCopy, buffers: Sequence[Buffer]) -> UnsyncedChange:
        block = copy.name.block
        leaf, leaves = leaf_of(block), self._single.io.leaves[copy.directory]
        temporary = f"{copy.directory.path}/{TEMPORARY}/{block.hex()}-{next(self._serial)}"
        file = self._files.open(temporary, OpenMode.CREATE)
        try:
            with closing(file):
                file.write_at(0, buffers)
                if self._io.fsync:
                    file.sync()
            with self._single.io.changing(copy):
                leaves.make(leaf)
                self._files.rename(temporary, copy.path)
        except OSError:
            leaves.invalidate(leaf)
            self._discard(temporary)
            raise
        if self._io.fsync:
            self._keep_cached(copy)
        return self._unsynced(copy.directory, block, sum(len(buffer) for buffer in buffers))

    def _keep_cached(self, copy: BlockCopy) -> None:
        """Keep only the last few written files in the page cache.

        Otherwise a backup would fill the memory of a small board with data that is unlikely to be
        read soon, and evict frequently read metadata. The released pages are also reused for the
        next blocks while they are still warm.

        On a virtual machine whose host reclaims free memory, writing and syncing files was measured
        at 0.5 to 1.2 CPU-s/GB with this eviction and 1.8 to 3.2 without. In exchange, a block that
        is first read after its eviction comes from the disk, which costs 0.2 CPU-s/GB.
        """
        cached = self._cached[copy.directory]
        cached.append(copy.path)
        if len(cached) > CACHED_FILES_MAX // len(self._cached):
            with suppress(OSError):  # only a hint, and the file may have been deleted
                self._files.uncache(cached.popleft())

    def _discard(self, temporary: str) -> None:
        try:
            self._files.remove(temporary)
        except OSError as error:
            log.warning("%s can't be removed until the next start: %s", temporary, error.strerror)

    def _unsynced(self, directory: BlockDirectory, block: BlockHash, stored: int) -> UnsyncedChange:
        leaf = leaf_of(block)
        if not self._io.fsync:
            return UnsyncedChange(directory, [], leaf, stored)
        paths = [
            leaf_path(directory.path, leaf),
            *self._single.io.leaves[directory].unsynced_parents(leaf),
        ]
        return UnsyncedChange(directory, paths, leaf, stored)

    def _good_copies(
        self, directory: BlockDirectory, blocks: Sequence[BlockHash]
    ) -> list[BlockHash]:
        return [block for block in blocks if self._has_good_copy(directory, block)]

    def _has_good_copy(self, directory: BlockDirectory, block: BlockHash) -> bool:
        """Return whether a file has just been verified and synced. Quarantine corrupt ones."""
        for is_compressed in (False, True):
            copy = BlockCopy(directory, BlockName(block, is_compressed))
            try:
                self._io.read_stored(copy, sync=self._io.fsync)
            except CorruptCopy:
                self._single.io.quarantine(copy)
            except OSError:
                continue  # It is missing, or the new write replaces it.
            else:
                return True
        return False


def _needed_bytes(puts: Sequence[_Put]) -> int:
    return sum(allocated_bytes(size) + PAGE_BYTES for _, size, _ in puts)
