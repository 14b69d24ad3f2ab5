"""Removes the old files of moved packs where that is allowed, and then their pins."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial

from garage_lite.core.block.pack_format import FOLDER, PackRecord, pack_path
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.pack.blocking_io import list_packs
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import NodeError
from garage_lite.core.health.disks import UNAVAILABLE


async def remove_stale_packs(blocks: PackedBlocks) -> AsyncIterator[None]:
    """Yield after each short step, and do nothing while a disk is unavailable. Raises NodeError."""
    io, moving = blocks.packs.io, blocks.rescan.moving
    if any(each.disk.state in UNAVAILABLE for each in io.used_directories):
        return
    io.pins.is_cleanup_due = False
    pinned = set(io.pins.packs()) - moving
    moving |= pinned

    def listed(directory: BlockDirectory) -> set[bytes]:
        packs = pinned.intersection(list_packs(io.files, directory.path))
        directory.check_mounted()
        return packs

    def remove(directory: BlockDirectory, pack: bytes) -> None:
        if io.is_stale(pack, directory):
            io.files.remove(pack_path(directory.path, pack))
            io.files.sync_directory(f"{directory.path}/{FOLDER}")

    try:
        found = {
            directory: await blocks.context.read(partial(listed, directory), directory)
            for directory in io.used_directories
        }
        kept: set[bytes] = set()
        for directory, packs in found.items():
            for pack in sorted(each for each in packs if io.is_stale(each, directory)):
                if pack not in found[io.directory_of(pack)] and any(blocks.index.records(pack)):
                    await io.pins.pin(pack, directory.id)  # the newer file has vanished
                    io.set_directory(pack, directory)
                    kept.add(pack)
                elif directory.writable and not directory.is_leaving:
                    await _replace_damaged(blocks, pack)
                    job = partial(remove, directory, pack)
                    await blocks.context.write(job, "a moved pack was not removed", directory)
                    yield
                else:
                    kept.add(pack)
        for directory, packs in found.items():
            for pack in packs - kept:
                if not io.is_stale(pack, directory):
                    io.set_directory(pack, directory)
        await io.pins.unpin(lambda pack: pack in pinned and pack not in kept)
    except NodeError:
        io.pins.is_cleanup_due = True
        raise
    finally:
        moving -= pinned


async def _replace_damaged(blocks: PackedBlocks, pack: bytes) -> None:
    """Store the blocks again that are damaged in a pack's file, and good in a stale one."""
    context = blocks.context
    for records in blocks.index.records(pack):
        for block, at in records:
            current = blocks.index.location(block)
            if current is not None and (current.quarantined or block in context.unreadable):
                copy = blocks.packs.io.copy_of(PackRecord(block, at._replace(quarantined=False)))
                if stored := await blocks.lookup.read_stale(copy, context.io.read_stored):
                    await blocks.put_stored(block, stored, verify=False)
        await asyncio.sleep(0)


async def use_stale_packs(blocks: PackedBlocks, lost: BlockDirectory) -> None:
    """After a directory has been given up, use the old files of the packs that were moved to it."""
    io = blocks.packs.io
    if packs := {pack for pack in io.pins.packs() if io.pins.get(pack) == lost.id}:
        found = await blocks.rescan.all_packs()
        blocks.rescan.scan_again(sorted(packs & found))  # compaction may have dropped their rows
        await io.pins.unpin(packs.__contains__)
