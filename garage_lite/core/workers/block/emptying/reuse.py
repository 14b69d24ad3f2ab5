"""Uses an emptied directory again, with the blocks that are still in it.

Its packs that another directory has too become stale files (`core/disk/pack/pins.py`). The pack
worker indexes the others, as it does when a missing disk returns.
"""

from __future__ import annotations

from functools import partial

from garage_lite.core.block.markers import readable_id
from garage_lite.core.disk.block.directories import BlockDirectory, read_marker
from garage_lite.core.disk.block.jobs import storage_error
from garage_lite.core.disk.pack.blocking_io import list_packs
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.health.disks import STALL_SECONDS, DiskEvent


async def use_again(blocks: PackedBlocks, directory: BlockDirectory) -> bool:
    """Return False, and change nothing, if its disk is not connected. Raises NodeError."""
    io = blocks.packs.io
    try:
        packs = await directory.disk.run(partial(_packs_if_connected, directory))
    except OSError as error:
        raise storage_error(error, f"{directory.path} can't be read") from error
    if packs is None:
        return False
    indexed, elsewhere = blocks.pack_sizes(), {}
    for pack in packs:
        # A pack that is in no listed directory may be on a disk that is missing.
        other = io.directory_of(pack)
        if pack in indexed and (io.known_directory(pack) or not other.is_available):
            elsewhere[pack] = other.id
    await io.pins.pin_all(elsewhere)
    blocks.single_files.abandoned.discard(directory)
    blocks.single_files.may_exist = True  # until it has been looked at
    directory.takes_packs = blocks.writes_packs and not directory.read_only
    directory.disk.note(DiskEvent.EMPTYING_STOPPED)
    await directory.disk.examine(STALL_SECONDS)
    await blocks.disks.save()
    io.pins.is_cleanup_due = True
    blocks.space.count_again()
    return True


def _packs_if_connected(directory: BlockDirectory) -> list[bytes] | None:
    files = directory.files
    if readable_id(read_marker(files, directory.path).marker) != directory.id:
        return None
    return list_packs(files, directory.path)
