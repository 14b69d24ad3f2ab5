"""Tests of the pack store on a real file system."""

from __future__ import annotations

import asyncio
import errno
import shutil

import pytest

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pack_format import HEADER_BYTES, pack_path
from garage_lite.core.disk.block.context import FileCheckResult
from garage_lite.core.disk.fs.files import LocalFile, LocalFiles
from garage_lite.core.errors import BlockCorrupt, BlockMissing
from garage_lite.core.workers.block_files.convert import convert, finish_conversion
from tests.core.block_files import lower_marker, put_files
from tests.core.blocks_on_disk import named, noise, put_batch
from tests.core.pack_world import compact_once, maintain, packed_blocks

FILES = LocalFiles()


async def put_blocks(store, *contents):
    await asyncio.gather(
        *(put_batch(store, [(named(one), [one])], compress=True) for one in contents)
    )


async def assert_stored(store, contents):
    assert [await store.get(named(one)) for one in contents] == list(contents)


async def walk(store):
    found = []
    for directory in store.directories:
        leaf = 0
        while (batch := await store.next_leaf(directory, leaf)) is not None:
            found += batch[1]
            leaf = batch[0] + 1
    return found


def packs(root):
    return sorted(root.glob("*/packs/*.pack"))


def on_disk(root):
    return sum(path.stat().st_blocks * 512 for path in packs(root))


def flip(root, location, at):
    with open(pack_path(f"{root}/data", location.pack), "r+b") as file:
        file.seek(location.offset + at)
        byte = file.read(1)[0]
        file.seek(location.offset + at)
        file.write(bytes([byte ^ 1]))


@pytest.fixture(params=["holes", "no holes"])
def holes(request, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EOPNOTSUPP, "not supported")

    if request.param == "no holes":
        monkeypatch.setattr(LocalFile, "punch_hole", refuse)


async def test_writers_that_wait_together_share_one_pack_and_one_sync(tmp_path, monkeypatch):
    contents = [noise(seed, 8000) for seed in range(20)]
    async with packed_blocks(FILES, tmp_path) as store:
        writes = [store.begin_write() for _ in contents]
        syncs = []
        monkeypatch.setattr(LocalFile, "sync", lambda file: syncs.append(file))
        await asyncio.gather(
            *(
                w.add([(named(c), [c])], compress=True)
                for w, c in zip(writes, contents, strict=True)
            )
        )
        assert len(syncs) == len(packs(tmp_path)) == 1
        assert not store.has(named(contents[0])), "its rows are not committed yet"
        for write in writes:
            with write:
                await store.index.write(write.rows())
        await assert_stored(store, contents)


async def test_a_block_is_stored_once_and_compressed(tmp_path):
    text = b"the same line again\n" * 50_000
    async with packed_blocks(FILES, tmp_path) as store:
        await put_blocks(store, text)
        size = on_disk(tmp_path)
        await put_blocks(store, text)
        assert on_disk(tmp_path) == size < len(text) // 10
        await assert_stored(store, [text])
        with pytest.raises(BlockCorrupt):
            await store.put_stored(named(b"other"), StoredBlock(False, [text]), verify=True)
        assert not store.has(named(b"other"))


@pytest.mark.tier("medium")
@pytest.mark.parametrize("size", [3100, 8192, 200_000])
@pytest.mark.parametrize("kept", [0, 1, 2, 3])
async def test_space_comes_back_after_deletes(tmp_path, holes, size, kept):
    contents = [noise(seed, size) for seed in range(80)]
    live = [one for number, one in enumerate(contents) if number % 4 < kept]
    async with packed_blocks(FILES, tmp_path, pack_bytes=30 * size) as store:
        await put_blocks(store, *contents)
        await asyncio.gather(*(store.delete(named(one)) for one in contents if one not in live))
        await maintain(store)
        assert on_disk(tmp_path) <= 1.25 * size * len(live)
        await assert_stored(store, live)
    async with packed_blocks(FILES, tmp_path) as store:
        assert {copy.name.block for copy in await walk(store)} == set(map(named, live))


@pytest.mark.tier("medium")
async def test_reads_and_deletes_go_on_during_compaction(tmp_path, holes):
    contents = [noise(seed, 5000) for seed in range(300)]
    async with packed_blocks(FILES, tmp_path, pack_bytes=300_000) as store:
        await put_blocks(store, *contents)
        await asyncio.gather(*(store.delete(named(one)) for one in contents[::3]))

        async def delete_and_read():
            for doomed in contents[1::3]:
                await asyncio.gather(
                    store.delete(named(doomed)), store.get_stored(named(contents[2]))
                )

        deleting = asyncio.create_task(delete_and_read())
        while not deleting.done():  # each delete makes new garbage, so `maintain` might not end
            await compact_once(store)
            await asyncio.sleep(0)
        await deleting
        await maintain(store)
        await assert_stored(store, contents[2::3])
        assert len(await walk(store)) == 100 and not store.counts.corrupted


async def test_nothing_is_freed_while_the_directories_may_be_copied(tmp_path):
    contents = [noise(seed, 50_000) for seed in range(10)]
    async with packed_blocks(FILES, tmp_path) as store:
        await put_blocks(store, *contents)
    async with packed_blocks(FILES, tmp_path) as store:
        store.compaction.is_held = lambda: True
        before = [path.read_bytes() for path in packs(tmp_path)]
        await asyncio.gather(*(store.delete(named(one)) for one in contents[1:]))
        async for _ in store.compaction.compact(*store.index.next_garbage(b"")):
            pass
        assert [path.read_bytes() for path in packs(tmp_path)] == before
        store.compaction.is_held = lambda: False
        await maintain(store)
        assert on_disk(tmp_path) < 60_000


async def test_a_damaged_record_costs_only_its_block_and_is_kept_until_healed(tmp_path):
    bad, *others = contents = [noise(seed, 9000) for seed in range(20)]
    async with packed_blocks(FILES, tmp_path) as store:
        await put_blocks(store, *contents)
        flip(tmp_path, store.index.location(named(bad)), HEADER_BYTES + 100)
        with pytest.raises(BlockCorrupt):
            await store.get(named(bad))
        assert not store.has(named(bad)) and store.counts.corrupted == 1
        await assert_stored(store, others)
        await asyncio.gather(*(store.delete(named(one)) for one in others))
        await maintain(store)
        (copy,) = await walk(store)
        assert await store.check(copy) is FileCheckResult.QUARANTINED
        await put_blocks(store, bad)
        await assert_stored(store, [bad])


async def test_the_scrub_rewrites_a_record_whose_header_is_damaged(tmp_path):
    content = noise(1)
    async with packed_blocks(FILES, tmp_path) as store:
        await put_blocks(store, content)
        flip(tmp_path, store.index.location(named(content)), 30)
        assert [await store.check(copy) for copy in await walk(store)] == [FileCheckResult.GOOD]
    shutil.rmtree(tmp_path / "meta")
    (tmp_path / "data/garage-lite-marker").write_text("")
    async with packed_blocks(FILES, tmp_path) as store:
        await assert_stored(store, [content])


async def test_the_index_is_rebuilt_from_the_packs_alone(tmp_path):
    contents = [noise(seed, 20_000) for seed in range(12)]
    async with packed_blocks(FILES, tmp_path) as store:
        await put_blocks(store, *contents)
        inner = packs(tmp_path)[0].read_bytes()
        await put_blocks(store, inner)
        await put_blocks(store, b"last" * 900)
        await store.delete(named(contents[3]))
        flip(tmp_path, store.index.location(named(contents[5])), 25)
        flip(tmp_path, store.index.location(named(contents[7])), 1000)
        flip(tmp_path, store.index.location(named(inner)), 0)
    (path,) = packs(tmp_path)
    size = path.stat().st_size
    with path.open("ab") as file:
        file.write(inner[:10_000])
    shutil.rmtree(tmp_path / "meta")
    (tmp_path / "data/garage-lite-marker").write_text("")
    async with packed_blocks(FILES, tmp_path) as store:
        good = [one for number, one in enumerate(contents) if number not in (3, 5, 7)]
        await assert_stored(store, [*good, b"last" * 900])
        assert [c.name.block for c in await walk(store) if c.name.corrupted] == [named(contents[7])]
        assert len(await walk(store)) == len(good) + 2
        assert path.stat().st_size == size, "the torn tail is cut off"


async def test_an_older_snapshot_finds_the_blocks_that_were_moved_since(tmp_path):
    contents = [noise(seed, 5000) for seed in range(40)]
    async with packed_blocks(FILES, tmp_path) as store:
        await put_blocks(store, *contents)
    shutil.copytree(tmp_path / "meta", tmp_path / "snapshot")
    (old,) = packs(tmp_path)
    async with packed_blocks(FILES, tmp_path) as store:
        await asyncio.gather(*(store.delete(named(one)) for one in contents[::2]))
        await maintain(store)
    assert not old.exists()
    shutil.rmtree(tmp_path / "meta")
    (tmp_path / "snapshot").rename(tmp_path / "meta")
    async with packed_blocks(FILES, tmp_path) as store:
        await assert_stored(store, contents[1::2])
        with pytest.raises(BlockMissing):
            await store.get(named(contents[0]))
        await maintain(store)
        assert len(await walk(store)) == 20


async def test_single_files_are_read_and_converted(tmp_path):
    contents = [noise(seed) for seed in range(10)] + [b"text" * 5000]
    marker = tmp_path / "data/garage-lite-marker"
    async with packed_blocks(FILES, tmp_path) as store:
        await put_files(store, [(named(one), [one]) for one in contents], compress=True)
    lower_marker(FILES, f"{tmp_path}/data")
    assert "format 1" in marker.read_text() and not packs(tmp_path)
    async with packed_blocks(FILES, tmp_path) as store:
        assert "format 2" in marker.read_text()
        await assert_stored(store, contents)
        await put_blocks(store, *contents[:3])
        await assert_stored(store, contents)
        assert (packed := store.index.location(named(contents[0])))
        files = [copy for copy in await walk(store) if copy.location is None]
        assert await convert(store, store.directories[0], files) == len(contents)
        assert store.index.location(named(contents[0])) == packed, "a block is packed twice"
        await finish_conversion(store)
        assert store.is_fully_indexed and not list(tmp_path.glob("data/??"))
        await assert_stored(store, contents)


async def test_the_storage_limit_counts_packs(tmp_path, holes):
    slack = 4 * 4096  # ext4 allocates blocks for a file's extents whenever it writes the file back
    contents = [noise(seed, 100_000) for seed in range(20)]
    async with packed_blocks(FILES, tmp_path) as store:
        await put_blocks(store, *contents[:10])
        await store.space.set_limit(10**12)
        async for _ in store.recount():
            pass
        await put_blocks(store, *contents[10:])
        assert 2_000_000 < store.space.used_bytes == pytest.approx(on_disk(tmp_path), abs=slack)
        await asyncio.gather(*(store.delete(named(one)) for one in contents[5:]))
        await maintain(store)
        assert 600_000 > store.space.used_bytes == pytest.approx(on_disk(tmp_path), abs=slack)
