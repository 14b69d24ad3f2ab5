"""A single node with two data disks, one of which hangs. Its calls block real threads."""

import asyncio
import contextlib
import threading

import pytest

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core import optional
from garage_lite.core.block.format import StoredBlock
from garage_lite.core.disk import monitor
from garage_lite.core.disk.block import jobs
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.pack.writes import PackWrite
from garage_lite.core.errors import DiskSlow, DiskUnavailable
from garage_lite.core.health.disks import STALL_SECONDS, DiskState
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.ports import OpenMode
from garage_lite.core.workers.registry import Workers
from garage_lite.node import Platform, running_node
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.web.s3.protocol.errors import as_s3_error
from tests.core.block_files import write_block_file
from tests.core.blocks_on_disk import (
    allow_freeing,
    named,
    noise,
    put_batch,
)
from tests.core.pack_world import compact_once, packed_blocks
from tests.core.store.world import World
from tests.disks.faulty_files import FaultyFiles
from tests.support.node_settings import settings
from tests.support.waiting import until_async

GOOD, BAD, OTHER = (noise(seed, 9000) for seed in range(3))


@pytest.fixture
def files(monkeypatch):
    monkeypatch.setattr("garage_lite.core.disk.waiting.WATCH_SECONDS", 0.002)
    monkeypatch.setattr(Workers, "start", lambda self: None)
    files = FaultyFiles(LocalFiles())
    yield files
    files.recover()


async def let_hang(faulty, directory, seconds):
    """Wait until a call hangs, and make it `seconds` older."""
    await until_async(lambda: faulty.waiting, pause=0.002)
    operations = directory.disk.operations
    for thread in list(operations):
        operations[thread] -= int(seconds * 1e6)


def by_name(store, name):
    return next(each for each in store.directories if each.path.endswith(name))


@contextlib.asynccontextmanager
async def two_disks(root, files):
    """Yield the block store, and the faults and the directory of the disk that has BAD."""
    _, faulty = (files.disk(root / name) for name in ("good", "bad"))
    listed = [{"path": f"{root}/{name}", "capacity": "1G"} for name in ("good", "bad")]
    config = from_table(settings(root, data_dir=listed), None, GlobalFlags())
    files.make_directory(config.metadata_dir)
    platform = Platform(files, SystemClock(), SystemEntropy())
    async with running_node(config, key_from_seed(b"k" * 32), platform, 256 * KIB) as node:
        store = node.storage.blocks.store.files
        allow_freeing(store)
        for content, name in ((GOOD, "good"), (BAD, "bad"), (OTHER, "bad")):
            with PackWrite(store.packs) as write:
                blocks = [(named(content), StoredBlock(False, [content]))]
                await write.copy(by_name(store, name), blocks)
                await store.index.write(write.rows())
        yield store, faulty, by_name(store, "bad")


async def test_a_hung_disk_stops_only_its_own_blocks(tmp_path, files):
    async with two_disks(tmp_path, files) as (store, faulty, directory):
        faulty.hang(cached_too=True)
        reads = [asyncio.create_task(store.get(named(BAD))) for _ in range(40)]
        await let_hang(faulty, directory, 2)
        assert await store.get_stored(named(GOOD)) and await store.get(named(GOOD)) == GOOD
        blocks = [named(GOOD), named(BAD)]
        (found,) = await store.get_stored_batch(blocks, map(store.index.location, blocks))
        assert await store.expand(named(GOOD), found) == GOOD
        assert await store.expand(named(BAD), await store.prepare([BAD], compress=True)) == BAD
        assert store.has(named(BAD)) and store.stored_size(named(BAD)) == len(BAD)
        with pytest.raises(DiskSlow):
            await store.get(named(BAD), wait_if_slow=False)
        assert not any(read.done() for read in reads)

        await let_hang(faulty, directory, STALL_SECONDS)
        errors = await asyncio.gather(*reads, return_exceptions=True)
        assert {as_s3_error(error).status for error in errors} == {503}
        assert directory.disk.state is DiskState.NOT_RESPONDING
        with pytest.raises(DiskUnavailable):
            await store.get(named(OTHER))
        unknown = []
        assert await store.absent([named(GOOD), named(BAD)], unknown) == []
        assert unknown == [named(BAD)] and await store.confirm(named(BAD)) is None
        assert store.has(named(BAD)) and not store.context.unreadable
        await store.delete(named(GOOD))
        await compact_once(store)
        await compact_once(store)
        assert not list((tmp_path / "good/packs").iterdir())

        faulty.recover()
        await until_async(lambda: not directory.disk.operations, pause=0.002)
        await directory.disk.examine(30)
        assert await store.get(named(BAD)) == BAD


async def test_a_disk_that_spins_up_only_delays(tmp_path, files):
    async with two_disks(tmp_path, files) as (store, faulty, directory):
        faulty.hang()
        read = asyncio.create_task(store.get(named(BAD)))
        await let_hang(faulty, directory, 20)
        with pytest.raises(DiskSlow):
            await store.get(named(BAD), wait_if_slow=False)
        assert directory.disk.state is DiskState.WORKING
        faulty.recover()
        assert await read == BAD


@pytest.mark.tier("medium")
async def test_a_node_stops_while_a_disk_hangs(tmp_path, files):
    async with two_disks(tmp_path, files) as (store, faulty, directory):
        faulty.hang()
        deletion = asyncio.create_task(store.delete(named(BAD)))
        await let_hang(faulty, directory, jobs.STOP_SECONDS)
        deletion.cancel()
    assert faulty.waiting and deletion.cancelled()
    assert directory.disk.oldest_operation_seconds < STALL_SECONDS


async def test_a_late_punch_spares_the_block_that_was_stored_again(tmp_path, files):
    async with two_disks(tmp_path, files) as (store, faulty, directory):
        faulty.hang()
        deletion = asyncio.create_task(store.delete(named(BAD)))
        await let_hang(faulty, directory, STALL_SECONDS)
        await deletion
        await put_batch(store, [(named(BAD), [BAD])], compress=False)
        faulty.recover()
        await until_async(lambda: store.context.is_available(directory), pause=0.002)
        assert [await store.get(named(each)) for each in (BAD, OTHER)] == [BAD, OTHER]


@contextlib.asynccontextmanager
async def single_files(root, files):
    """Like `two_disks`, with a block file on each disk."""
    faulty = files.disk(root / "bad")
    async with packed_blocks(files, root, names=("bad", "good")):
        for name, content in (("bad", BAD), ("good", GOOD)):
            write_block_file(files, f"{root}/{name}", named(content), content)
    async with packed_blocks(files, root, names=("bad", "good")) as store:
        yield store, faulty, by_name(store, "bad")


async def test_a_late_deletion_spares_the_block_that_was_stored_again(tmp_path, files):
    async with single_files(tmp_path, files) as (store, faulty, directory):
        remove_all = store.unindexed.changes.remove_all

        def hang_and_remove(*arguments):
            faulty.hang()
            return remove_all(*arguments)

        store.unindexed.changes.remove_all = hang_and_remove
        deletion = asyncio.create_task(store.delete(named(BAD)))
        await let_hang(faulty, directory, STALL_SECONDS)
        with pytest.raises(DiskUnavailable):
            await deletion
        with pytest.raises(DiskUnavailable):
            store.has(named(BAD))
        assert await store.get(named(GOOD)) == GOOD
        await put_batch(store, [(named(BAD), [BAD])], compress=False)
        faulty.recover()
        await until_async(lambda: store.context.is_available(directory), pause=0.002)
        assert await store.get(named(BAD)) == BAD


async def test_looking_for_a_single_file_holds_the_loop_up_only_once(tmp_path, files, monkeypatch):
    async with single_files(tmp_path, files) as (store, faulty, _):
        monkeypatch.setattr(monitor, "SLOW_SECONDS", 0.01)
        faulty.hang(cached_too=True)
        for _ in range(3):
            with pytest.raises(DiskUnavailable):
                store.has(named(BAD))
        await until_async(lambda: faulty.waiting == 1, pause=0.002)
        faulty.recover()


async def test_a_change_of_one_disk_does_not_lock_the_usage_count_of_another(tmp_path, files):
    async with two_disks(tmp_path, files) as (store, _, directory):
        io = store.packs.io
        io.usage.enabled = True
        began, ended = threading.Event(), threading.Event()

        def change():
            with io.usage.changing(directory, 0, lambda: 0):
                began.set()
                ended.wait()

        held = asyncio.create_task(store.packs.run(change, directory))
        await until_async(began.is_set, pause=0.002)
        with io.usage.changing(by_name(store, "good"), 0, lambda: 0):
            assert not held.done()
            ended.set()
        await held


async def test_downloads_from_a_slow_disk_leave_the_memory_to_others(tmp_path, files, monkeypatch):
    monkeypatch.setattr("tests.core.store.world.LocalFiles", lambda: files)
    faulty = files.disk(tmp_path / "data")
    async with World(tmp_path) as w:
        block_bytes = w.options.block_bytes
        contents = {b"one block": noise(1, block_bytes), b"several": noise(2, 5 * block_bytes)}
        for key, content in contents.items():
            await w.put(key, content)
        faulty.hang()
        downloads = [asyncio.create_task(w.get(key)) for key in 20 * list(contents)]
        await until_async(lambda: w.budget.total - w.budget.free > 9 * block_bytes, pause=0.002)
        await let_hang(faulty, w.files.directories[0], 2)
        await until_async(lambda: w.budget.total - w.budget.free == block_bytes, pause=0.002)
        faulty.recover()
        assert await asyncio.gather(*downloads) == 20 * list(contents.values())
        assert w.budget.free == w.budget.total


@pytest.mark.parametrize("kernel_tells", [True, False])
def test_a_file_that_may_need_the_disk_is_not_opened(tmp_path, monkeypatch, kernel_tells):
    if not kernel_tells:
        monkeypatch.setattr(optional, "can_open_if_cached", lambda: False)
    files, path = LocalFiles(), tmp_path / "pack"
    with pytest.raises(BlockingIOError):  # No lookup of this name has been cached.
        files.open(str(path), OpenMode.CACHED)
    path.write_bytes(b"content")
    files.open(str(path), OpenMode.READ).close()
    with contextlib.closing(files.open(str(path), OpenMode.CACHED)) as file:
        assert file.size() == len(b"content")
