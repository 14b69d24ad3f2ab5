"""Tests of a block store that has block files, on a real file system."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.disk.block.blocking_io import BlockCopy
from garage_lite.core.disk.block.context import FileCheckResult
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import BlockCorrupt, BlockMissing, StorageFailed
from garage_lite.core.ids import BlockHash
from tests.core.block_files import put_files, write_block_file
from tests.core.blocks_on_disk import (
    MemoryState,
    SeededEntropy,
    damage,
    files_of,
    find,
    named,
    noise,
    open_blocks,
    open_without_index,
)

TEXT = b"a line that says little\n" * 4000
A = noise(1)
B = noise(2)


async def put_file(blocks: PackedBlocks, content: bytes) -> BlockHash:
    await put_files(blocks, [(named(content), [content])], compress=True)
    return named(content)


async def copies(blocks: PackedBlocks) -> list[BlockCopy]:
    found = []
    for directory in blocks.directories:
        leaf = 0
        while (step := await blocks.next_leaf(directory, leaf)) is not None:
            leaf = step[0] + 1
            found += step[1]
    return found


async def test_a_block_is_read_back(tmp_path: Path) -> None:
    blocks = await open_blocks(tmp_path, MemoryState())
    for content in (A, TEXT, b"x"):
        block = await put_file(blocks, content)
        assert blocks.has(block)
        assert await blocks.get(block) == content
    stored = files_of(tmp_path)
    assert stored[named(A).hex()] == A
    assert len(stored[named(TEXT).hex() + ".zst"]) < len(TEXT) / 10


async def test_threads_of_its_own(tmp_path: Path) -> None:
    """The store works as in a node: real threads, concurrent blocks, and a close that waits."""
    blocks = await open_without_index(
        LocalFiles(), [DataDirectory(f"{tmp_path}/d")], MemoryState(), SeededEntropy()
    )
    contents = [noise(seed, 70_000) + TEXT for seed in range(24)]
    names = await asyncio.gather(*(put_file(blocks, content) for content in contents))
    assert await asyncio.gather(*map(blocks.get, names)) == contents
    await asyncio.gather(*map(blocks.delete, names[:12]))
    assert [blocks.has(name) for name in names] == [False] * 12 + [True] * 12
    await blocks.close()


async def test_what_left_memory_is_read_from_the_disk(tmp_path: Path) -> None:
    files = LocalFiles()
    blocks = await open_blocks(tmp_path, MemoryState())
    block = await put_file(blocks, A)
    files.uncache(str(find(tmp_path, block.hex())))
    assert await blocks.get(block) == A
    with pytest.raises(FileNotFoundError):
        files.uncache(str(tmp_path / "gone"))


async def test_missing_and_deleted_blocks(tmp_path: Path) -> None:
    blocks = await open_blocks(tmp_path, MemoryState())
    with pytest.raises(BlockMissing):
        await blocks.get(named(A))
    await blocks.delete(named(A))
    block = await put_file(blocks, A)
    await blocks.delete(block)
    assert not blocks.has(block) and not files_of(tmp_path)
    with pytest.raises(BlockMissing):
        await blocks.get(block)
    assert blocks.counts.deleted == 1


@pytest.mark.parametrize("content", [A, TEXT])
async def test_a_rotten_block_is_set_aside_and_told(tmp_path: Path, content: bytes) -> None:
    blocks = await open_blocks(tmp_path, MemoryState())
    told: list[BlockHash] = []

    async def tell(block: BlockHash) -> None:
        told.append(block)

    blocks.context.on_corrupt = tell
    block = await put_file(blocks, content)
    (name,) = files_of(tmp_path)
    rotten = damage(find(tmp_path, name))
    with pytest.raises(BlockCorrupt):
        await blocks.get(block)
    assert told == [block]
    assert files_of(tmp_path) == {name + ".corrupted": rotten}
    with pytest.raises(BlockMissing):
        await blocks.get(block)
    await put_file(blocks, content)
    assert await blocks.get(block) == content


async def test_another_copy_is_read_where_one_is_rotten(tmp_path: Path) -> None:
    state = MemoryState()
    two = {"d": 1, "e": 1}
    blocks = await open_blocks(tmp_path, state, directories=two)
    block = await put_file(blocks, A)
    path = find(tmp_path, block.hex())
    twin = Path(str(path).replace("/d/", "/x/").replace("/e/", "/d/").replace("/x/", "/e/"))
    damage(twin, A)
    damage(path, b"rot")
    assert await blocks.get(block) == A
    assert block.hex() + ".corrupted" in files_of(tmp_path)
    await blocks.delete(block)
    assert not files_of(tmp_path)


async def test_a_disk_that_goes_is_not_taken_for_missing_blocks(tmp_path: Path) -> None:
    blocks = await open_blocks(tmp_path, MemoryState())
    await put_file(blocks, A)
    (tmp_path / "d").rename(tmp_path / "gone")
    (tmp_path / "d").mkdir()
    for attempt in (blocks.get(named(A)), blocks.delete(named(A))):
        with pytest.raises(StorageFailed, match="mounted") as failed:
            await attempt
        assert not isinstance(failed.value, BlockMissing)
    assert not files_of(tmp_path / "d", "*/*/*")


async def test_new_capacities_leave_old_blocks_readable(tmp_path: Path) -> None:
    state = MemoryState()
    blocks = await open_blocks(tmp_path, state)
    names = [await put_file(blocks, noise(seed, 100)) for seed in range(40)]
    blocks = await open_blocks(tmp_path, state, directories={"d": 1, "e": 3})
    for seed, block in enumerate(names):
        assert await blocks.get(block) == noise(seed, 100)
        await blocks.delete(block)
    assert not files_of(tmp_path)


async def test_a_read_only_directory_is_read_and_emptied_by_nobody(tmp_path: Path) -> None:
    state = MemoryState()
    block = await put_file(await open_blocks(tmp_path, state), A)
    wanted = [DataDirectory(f"{tmp_path}/d", None, True), DataDirectory(f"{tmp_path}/e")]
    blocks = await open_without_index(LocalFiles(), wanted, state, state.entropy)
    assert await blocks.get(block) == A
    await blocks.delete(block)
    assert blocks.has(block)
    find(tmp_path, block.hex()).write_bytes(b"rot")
    with pytest.raises(BlockCorrupt):
        await blocks.get(block)
    await put_file(blocks, A)
    assert await blocks.get(block) == A
    await blocks.close()


async def test_a_walk_meets_every_file_once(tmp_path: Path) -> None:
    blocks = await open_blocks(tmp_path, MemoryState(), directories={"d": 1, "e": 1})
    names = {await put_file(blocks, noise(seed, 50)) for seed in range(60)}
    (tmp_path / "d" / "ab").mkdir(exist_ok=True)
    (tmp_path / "d" / "ab" / "notes.txt").write_text("not ours")
    (tmp_path / "d" / "lost+found").mkdir()
    walked = [copy.name.block for copy in await copies(blocks)]
    assert len(walked) == 60 and set(walked) == names


async def test_a_check_says_what_it_found(tmp_path: Path) -> None:
    blocks = await open_blocks(tmp_path, MemoryState())
    block = await put_file(blocks, A)
    (copy,) = await copies(blocks)
    assert await blocks.check(copy) is FileCheckResult.GOOD
    path = find(tmp_path, block.hex())
    path.write_bytes(b"rot")
    assert await blocks.check(copy) is FileCheckResult.CORRUPT
    assert await blocks.check(copy) is FileCheckResult.GONE
    (aside,) = await copies(blocks)
    assert aside.name.corrupted
    assert await blocks.check(aside) is FileCheckResult.QUARANTINED
    # The file was intact all along (the RAM or a cable was at fault), so it is restored.
    path.with_name(path.name + ".corrupted").write_bytes(A)
    assert await blocks.check(aside) is FileCheckResult.HEALED
    assert await blocks.get(block) == A
    # A new copy has repaired the block, so the quarantined file is no longer needed.
    path.with_name(path.name + ".corrupted").write_bytes(b"rot")
    assert await blocks.check(aside) is FileCheckResult.HEALED
    assert files_of(tmp_path) == {block.hex(): A}


async def test_leftovers_are_removed_at_the_start(tmp_path: Path) -> None:
    state = MemoryState()
    await open_blocks(tmp_path, state)
    (tmp_path / "d" / "tmp" / "half-0").write_bytes(b"half")
    await open_blocks(tmp_path, state)
    assert not list((tmp_path / "d" / "tmp").iterdir())


async def test_files_that_appear_while_the_store_is_open_are_read(tmp_path: Path) -> None:
    """A pool of disks shows them only once the disk that holds them is back."""
    blocks = await open_blocks(tmp_path, MemoryState())
    write_block_file(LocalFiles(), f"{tmp_path}/d", named(A), A)
    assert await blocks.get(named(A)) == A
    assert blocks.has(named(A))
