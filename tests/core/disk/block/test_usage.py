"""Tests of the count of stored bytes, and of the removal of empty leaf directories."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import DiskFull
from garage_lite.core.health.disks import DiskState
from garage_lite.core.ids import BlockHash
from tests.core.blocks_on_disk import MemoryState, noise, open_on_trial, put_batch


async def opened(path: Path, state: MemoryState) -> PackedBlocks:
    return await open_on_trial(LocalFiles(), [DataDirectory(str(path))], state, state.entropy)


def block(number: int) -> BlockHash:
    """Return a name in one of six leaves, so that blocks share their directories."""
    return BlockHash(bytes([number % 2, number % 3, number]) + bytes(29))


async def put_noise(files: PackedBlocks, number: int) -> None:
    await put_batch(files, [(block(number), [noise(number, 300 * number + 1)])], compress=False)


def on_disk(path: Path) -> int:
    leaves = PAGE_BYTES * len(list(path.glob("??/??")))
    return leaves + sum(allocated_bytes(file.stat().st_size) for file in path.glob("??/??/*"))


async def test_the_count_is_exact_after_a_recount_under_writes_and_deletes(tmp_path: Path) -> None:
    state = MemoryState()
    files = await opened(tmp_path, state)
    await asyncio.gather(*(put_noise(files, number) for number in range(30)))
    await files.space.set_limit(10**9)

    async def recount() -> None:
        async for _ in files.recount():
            pass

    await asyncio.gather(
        recount(),
        *(files.delete(block(number)) for number in range(25)),
        *(put_noise(files, number) for number in range(30, 40)),
    )
    assert files.space.used_bytes == on_disk(tmp_path) > 0
    await files.save_count()
    await files.close()
    files = await opened(tmp_path, state)
    assert files.space.used_bytes == on_disk(tmp_path)
    await asyncio.gather(*(files.delete(block(number)) for number in range(40)))
    assert files.space.used_bytes == 0
    await files.close()


async def test_leaves_are_removed_while_other_blocks_come_and_go(tmp_path: Path) -> None:
    files = await opened(tmp_path, MemoryState())

    async def come_and_go(number: int) -> None:
        for _ in range(4):
            await put_noise(files, number)
            assert files.has(block(number))
            await files.delete(block(number))

    await asyncio.gather(*map(come_and_go, range(18)))
    assert on_disk(tmp_path) == 0
    assert [each.disk.state for each in files.directories] == [DiskState.WORKING]
    await files.close()


async def test_batches_fill_the_storage_limit_and_never_exceed_it(tmp_path: Path) -> None:
    files = await opened(tmp_path, MemoryState())
    limit, size = 8_000_000, 100_000
    await files.space.set_limit(limit)
    async for _ in files.recount():
        pass
    with pytest.raises(DiskFull, match="storage limit reached"):
        for first in range(0, 100, 4):
            batch = [(block(number), [noise(number, size)]) for number in range(first, first + 4)]
            await put_batch(files, batch, compress=False)
    assert limit - 2 * size < files.space.used_bytes == on_disk(tmp_path) <= limit
    await files.close()
