"""Tests of the count of stored bytes, and of the removal of empty leaf directories."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterable
from pathlib import Path

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.health.disks import DiskState
from garage_lite.core.ids import BlockHash
from tests.core.block_files import put_files
from tests.core.blocks_on_disk import MemoryState, noise, open_without_index


async def opened(path: Path, state: MemoryState) -> PackedBlocks:
    return await open_without_index(LocalFiles(), [DataDirectory(str(path))], state, state.entropy)


def block(number: int) -> BlockHash:
    """Return a name in one of six leaves, so that blocks share their directories."""
    return BlockHash(bytes([number % 2, number % 3, number]) + bytes(29))


async def put_noise(files: PackedBlocks, numbers: Iterable[int]) -> None:
    blocks = [(block(number), [noise(number, 300 * number + 1)]) for number in numbers]
    await put_files(files, blocks, compress=False)


async def recount(files: PackedBlocks) -> None:
    async for _ in files.recount():
        pass


def on_disk(path: Path) -> int:
    leaves = PAGE_BYTES * len(list(path.glob("??/??")))
    return leaves + sum(allocated_bytes(file.stat().st_size) for file in path.glob("??/??/*"))


async def test_the_count_is_exact_after_a_recount_under_deletes(tmp_path: Path) -> None:
    state = MemoryState()
    files = await opened(tmp_path, state)
    await put_noise(files, range(40))
    await files.space.set_limit(10**9)

    await asyncio.gather(
        recount(files),
        *(files.delete(block(number)) for number in range(25)),
    )
    assert files.space.used_bytes == on_disk(tmp_path) > 0
    await files.save_count()
    await files.close()
    files = await opened(tmp_path, state)
    assert files.space.used_bytes == on_disk(tmp_path)
    await asyncio.gather(*(files.delete(block(number)) for number in range(40)))
    assert files.space.used_bytes == 0
    await files.close()


async def test_concurrent_deletions_remove_the_leaves(tmp_path: Path) -> None:
    files = await opened(tmp_path, MemoryState())
    await put_noise(files, range(18))
    await asyncio.gather(*(files.delete(block(number)) for number in range(18)))
    assert on_disk(tmp_path) == 0
    assert [each.disk.state for each in files.directories] == [DiskState.WORKING]
    await files.close()


async def test_a_recount_forgets_the_files_that_vanished_while_the_node_was_off(
    tmp_path: Path,
) -> None:
    state = MemoryState()
    files = await opened(tmp_path, state)
    await put_noise(files, range(4))
    await files.space.set_limit(10**9)
    await recount(files)
    await files.save_count()
    await files.close()
    for folder in ("00", "01"):
        shutil.rmtree(tmp_path / folder)
    files = await opened(tmp_path, state)
    assert files.space.used_bytes > 0
    await recount(files)
    assert files.space.used_bytes == 0
    await files.close()
