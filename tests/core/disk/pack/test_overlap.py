"""Tests that the disk writes while records arrive, and that it reads a pack's records in order."""

import asyncio
import errno
import threading
import time

import pytest

from garage_lite.core.disk.fs.files import LocalFile, LocalFiles
from garage_lite.core.disk.pack import appender
from garage_lite.core.errors import DiskFull, StorageFailed
from garage_lite.core.limits import KIB, MIB
from tests.core.blocks_on_disk import named, noise, put_batch
from tests.core.pack_world import packed_blocks
from tests.sim.harness.files import SimFile, SimFiles

PAGE = 4096


@pytest.fixture
def calls(monkeypatch):
    """The calls for writeback and sync on packs, as (name, start, end)."""
    found = []

    def record(name):
        real = getattr(SimFile, name)

        def recorded(file, offset=0, length=0):
            if file._path.endswith(".pack"):
                found.append((name, offset, offset + length))
            real(file, *(offset, length) if length else ())

        monkeypatch.setattr(SimFile, name, recorded)

    for name in ("start_writeback", "wait_for_writeback", "sync"):
        record(name)
    return found


async def add_unsynced(write, contents):
    for content in contents:
        await write.add([(named(content), [content])], compress=False, sync=False)


def ranges(calls, name):
    return [(start, end) for each, start, end in calls if each == name]


@pytest.mark.parametrize("size", [600 * KIB, 200_000])
async def test_writeback_follows_the_appends_and_gets_no_page_twice(calls, size):
    async with packed_blocks(SimFiles(), "") as store:
        with store.begin_write() as write:
            await add_unsynced(write, [noise(seed, size) for seed in range(6)])
            starts, ends = zip(*ranges(calls, "start_writeback"), strict=True)
            assert starts == (0, *ends[:-1]) and not any(end % PAGE for end in ends)
            assert 6 * size - ends[-1] < 512 * KIB and len(ends) <= 6 * size // (512 * KIB)
            assert len(calls) == len(ends), "nothing has waited for the disk"
            await write.sync()
            assert calls[-1][0] == "sync"


async def test_an_append_waits_for_a_disk_that_is_far_behind(calls, monkeypatch):
    monkeypatch.setattr(appender, "WRITEBACK_BYTES_MAX", 2 * MIB)
    async with packed_blocks(SimFiles(), "") as store:
        with store.begin_write() as write:
            await add_unsynced(write, [noise(seed, MIB) for seed in range(5)])
    assert ranges(calls, "wait_for_writeback") == [(0, MIB), (0, 2 * MIB), (0, 3 * MIB)]


async def test_nothing_is_written_early_if_the_owner_wants_no_syncs(calls):
    async with packed_blocks(SimFiles(), "", fsync=False) as store:
        await put_batch(store, [(named(noise(1, MIB)), [noise(1, MIB)])], compress=False)
        assert not calls


@pytest.mark.parametrize("is_btrfs", [False, True])
@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC])
@pytest.mark.parametrize("call", ["start_writeback", "wait_for_writeback"])
async def test_a_failed_writeback_fails_every_unsynced_record(call, code, is_btrfs, monkeypatch):
    """The kernel reports the error once, so the sync of the other writer would succeed."""
    monkeypatch.setattr(appender, "WRITEBACK_BYTES_MAX", PAGE)
    files, kept, small, large = SimFiles(), noise(1, 5000), noise(2, 9000), noise(3, 600 * KIB)
    files.is_btrfs = is_btrfs
    async with packed_blocks(files, "") as store:
        await put_batch(store, [(named(kept), [kept])], compress=False)
        with store.begin_write() as other, store.begin_write() as failing:
            await add_unsynced(other, [small])
            files.fail_nth(0, code, only=call)
            await asyncio.gather(add_unsynced(failing, [large]), return_exceptions=True)
            with pytest.raises(DiskFull if code == errno.ENOSPC else StorageFailed):
                await other.sync()
        assert await store.get(named(kept)) == kept and not store.has(named(small))


async def test_large_records_of_a_pack_are_read_one_at_a_time(tmp_path, monkeypatch):
    contents, read_at = [noise(seed, 300 * KIB) for seed in range(4)], LocalFile.read_at
    reading, overlaps = threading.Lock(), []

    def slowly(file, offset, length):
        if not reading.acquire(blocking=False):
            overlaps.append(offset)
            reading.acquire()
        time.sleep(0.02)
        reading.release()
        return read_at(file, offset, length)

    async with packed_blocks(LocalFiles(), tmp_path) as store:
        await put_batch(store, [(named(each), [each]) for each in contents], compress=False)
        monkeypatch.setattr(LocalFile, "read_at", slowly)
        assert await asyncio.gather(*(store.get(named(each)) for each in contents)) == contents
        assert not overlaps and not store.context.io._read_locks
