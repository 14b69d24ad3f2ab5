"""Moves single files into packs."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import partial

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pack_format import Location, PackRecord
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.disk.pack.writes import PackWrite, is_good
from garage_lite.core.ids import BlockHash

log = logging.getLogger(__name__)


async def convert(
    store: PackedBlocks, directory: BlockDirectory, copies: Sequence[BlockCopy]
) -> int:
    """Move some single files of a directory into its open pack, and return how many.

    A file is removed after its record and location are durable. A corrupt file is quarantined,
    and an unreadable one stays. Raises DiskFull, StorageFailed.
    """
    packs, single = store.packs, store.single_files
    corrupt: list[BlockCopy] = []
    done: list[BlockCopy] = []
    new: dict[BlockHash, StoredBlock] = {}

    def read(known: Sequence[Location | None]) -> None:
        for copy, at in zip(copies, known, strict=True):
            block = copy.name.block
            try:
                is_here = at is not None and packs.io.directory_of(at.pack) is directory
                if at is None or not is_here or not is_good(packs, PackRecord(block, at)):
                    new[block] = store.context.io.read_stored(copy)
            except CorruptCopy:
                corrupt.append(copy)
            except FileNotFoundError:
                continue
            except OSError as error:
                log.warning("%s is not converted: %s", copy.path, error.strerror)
            else:
                done.append(copy)

    async with single.locks.hold(*(copy.name.block for copy in copies)):
        await store.context.read(
            partial(read, [store.index.location(c.name.block) for c in copies]), directory
        )
        with PackWrite(packs) as write:
            await write.copy(directory, list(new.items()))
            await store.index.write(write.rows())
        directory.check_writable()
        removed = await packs.run(lambda: [single.io.remove(copy) for copy in done], directory)
        await single.sync_changes(removed)
    for copy in corrupt:
        await single.quarantine(copy)
    return len(done)


async def finish_conversion(store: PackedBlocks) -> None:
    """Remove the folders that the single files have left empty. Raises StorageFailed."""
    for directory in store.directories:
        if directory.writable:
            await store.packs.run(
                partial(store.single_files.io.remove_empty_folders, directory), directory
            )
    await store.look_for_single_files()
