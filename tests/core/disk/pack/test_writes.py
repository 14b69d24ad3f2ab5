"""Tests what the block store writes and what it refuses, on a real file system."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
import zstandard

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.placement import slice_of
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import BlockCorrupt, BlockMissing, DiskFull, StorageFailed
from tests.core.block_files import write_block_file
from tests.core.blocks_on_disk import named, noise, put_batch
from tests.core.pack_world import packed_blocks
from tests.support.stored_blocks import pack_files

FILES = LocalFiles()
TEXT = b"a line that says little\n" * 4000
A, B = noise(1), noise(2)


async def put_block(store, content, *, compress=True):
    parts = [content[at : at + 1000] for at in range(0, len(content), 1000)]
    await put_batch(store, [(named(content), parts)], compress=compress)


@pytest.mark.parametrize(("compress", "level"), [(False, 1), (True, None)])
async def test_compression_can_be_declined(tmp_path, compress, level):
    async with packed_blocks(FILES, tmp_path, level=level) as store:
        await put_block(store, TEXT, compress=compress)
        assert store.stored_size(named(TEXT)) == store.counts.stored_bytes == len(TEXT)


async def test_a_put_does_not_rely_on_a_block_file(tmp_path):
    """A put is acknowledged only if the block is readable, not merely because its file exists."""
    async with packed_blocks(FILES, tmp_path):
        write_block_file(FILES, f"{tmp_path}/data", named(A), A[:-1])
    async with packed_blocks(FILES, tmp_path) as store:
        await put_block(store, A)
        assert await store.get(named(A)) == A


async def test_a_full_disk_refuses_puts_and_nothing_else(tmp_path):
    async with packed_blocks(FILES, tmp_path) as store:
        await put_block(store, A)
    async with packed_blocks(FILES, tmp_path, reserve_bytes=1 << 62) as store:
        with pytest.raises(DiskFull, match="disk full"):
            await put_block(store, B)
        assert await store.get(named(A)) == A
        await store.delete(named(A))
        assert not store.has(named(A)) and store.counts.deleted == 1


async def test_a_block_goes_elsewhere_while_its_primary_directory_is_full(tmp_path):
    async with packed_blocks(FILES, tmp_path, names=("d", "e")) as store:
        io = store.context.io
        primary = io.directories[io.placement.primary[slice_of(named(A))]]
        primary.reserve_bytes = 1 << 62
        await put_block(store, A)
        assert not pack_files(primary.path)
        assert await store.get(named(A)) == A


async def test_nothing_is_written_into_an_empty_mount_point(tmp_path):
    async with packed_blocks(FILES, tmp_path) as store:
        (tmp_path / "data").rename(tmp_path / "gone")
        (tmp_path / "data").mkdir()
        with pytest.raises(StorageFailed, match="mounted") as failed:
            await put_block(store, A)
        assert not isinstance(failed.value, BlockMissing)
        assert not list((tmp_path / "data").iterdir())


async def test_a_cancelled_put_does_not_outlast_a_deletion(tmp_path):
    async with packed_blocks(FILES, tmp_path, threads=1) as store:
        task = asyncio.create_task(put_block(store, A))
        await asyncio.sleep(0)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        await store.delete(named(A))
        assert not store.has(named(A))


@pytest.mark.parametrize("plain", [noise(5, 5000), b"what compresses well\n" * 500])
async def test_a_block_goes_from_node_to_node_as_it_is_stored(tmp_path: Path, plain: bytes) -> None:
    async with (
        packed_blocks(FILES, tmp_path / "first") as first,
        packed_blocks(FILES, tmp_path / "second") as second,
    ):
        block = named(plain)
        prepared = await first.prepare([plain[:70], plain[70:]], compress=True)
        await first.put_stored(block, prepared, verify=False)
        assert first.stored_size(block) == prepared.size
        assert second.stored_size(block) is None
        sent = await first.get_stored(block)
        assert b"".join(sent.buffers) == b"".join(prepared.buffers)
        assert sent.compressed == (len(plain) > sent.size)
        assert await second.expand(block, sent) == plain
        await second.put_stored(block, sent, verify=True)
        assert await second.get(block) == plain
        assert second.counts.written == 1 and second.counts.read == 1


@pytest.mark.parametrize(
    "lie",
    [
        StoredBlock(False, [b"something else"]),
        StoredBlock(True, [b"no frame"]),
        StoredBlock(True, [zstandard.compress(b"something else")]),
        StoredBlock(True, [zstandard.compress(b"the block"), b"and more"]),
        StoredBlock(True, []),
    ],
)
async def test_what_comes_from_elsewhere_and_is_another_block_is_not_stored(
    tmp_path: Path, lie: StoredBlock
) -> None:
    async with packed_blocks(FILES, tmp_path) as blocks:
        block = named(b"the block")
        with pytest.raises(BlockCorrupt):
            await blocks.put_stored(block, lie, verify=True)
        with pytest.raises(BlockCorrupt):
            await blocks.expand(block, lie)
        assert not blocks.has(block) and not blocks.counts.stored_bytes


async def test_batches_fill_the_storage_limit_and_never_exceed_it(tmp_path):
    limit, size = 8_000_000, 100_000
    async with packed_blocks(FILES, tmp_path) as store:
        await store.space.set_limit(limit)
        async for _ in store.recount():
            pass
        with pytest.raises(DiskFull, match="storage limit reached"):
            for first in range(0, 100, 4):
                contents = [noise(number, size) for number in range(first, first + 4)]
                await put_batch(store, [(named(one), [one]) for one in contents], compress=False)
        assert limit - 2 * size < store.space.used_bytes <= limit
        on_disk = sum(path.stat().st_size for path in pack_files(tmp_path / "data"))
        assert limit - 2 * size < on_disk <= limit
