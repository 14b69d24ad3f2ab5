"""Tests for a full metadata disk: what is rejected, what keeps working, and what recovers."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace

import pytest

from garage_lite.core.disk.lsm.reserve import Reserve
from garage_lite.core.disk.lsm.wal_writer import SPARE_PREFIX, numbered_path
from garage_lite.core.errors import DiskFull
from tests.core.disk.lsm.metadata_world import SMALL, Model, check_reads, everything, open_store
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run


def test_a_full_disk_refuses_writes_but_takes_deletions_and_reads_go_on() -> None:
    async def scenario() -> None:
        files = SimFiles()
        store = await open_store(files)
        await store.commit([(b"\x20\x00first", b"1")])
        await asyncio.sleep(0.1)
        files.capacity = files.used_bytes()
        written: Model = {b"\x20\x00first": b"1"}
        with pytest.raises(DiskFull):
            for number in range(1000):
                await asyncio.wait_for(store.room(), 60)
                key = b"\x20\x00%05d" % number
                await store.commit([(key, b"v" * 500)])
                written[key] = b"v" * 500
        assert store.status().disk_full and not store.status().failed
        assert everything(store) == written
        for key in list(written)[:3]:
            await asyncio.wait_for(store.room(), 60)
            await store.commit([(key, None)], reserve=True)
            del written[key]
        assert everything(store) == written
        files.capacity = 1 << 40
        await asyncio.sleep(3)
        await store.commit([(b"\x20\x00more", b"1")])
        assert not store.status().disk_full
        await store.close()
        again = await open_store(files)
        check_reads(again, {**written, b"\x20\x00more": b"1"})
        await again.close()

    run(scenario())


@pytest.mark.tier("slow")
def test_a_full_disk_can_be_emptied() -> None:
    """Deletions need space too and get it from a reserve, which ordinary writes cannot use."""

    async def scenario() -> None:
        files = SimFiles()
        store = await open_store(files, replace(SMALL, log_file_bytes=128 * 1024))
        keys = [b"\x20\x00%05d" % number for number in range(2000)]
        for key in keys:
            await asyncio.wait_for(store.room(), 60)
            await store.commit([(key, b"v" * 50)])
        await store.flush()
        files.capacity = files.used_bytes()
        with pytest.raises(DiskFull):
            for number in range(1000):
                await asyncio.wait_for(store.room(), 60)
                await store.commit([(b"\x21\x00%05d" % number, b"v" * 500)])
        for key in keys:
            await asyncio.wait_for(store.room(), 60)
            await store.commit([(key, None)], reserve=True)
            with pytest.raises(DiskFull):
                await store.commit([(b"\x22\x00", b"v" * 500)])
        assert not [key for key in everything(store) if key[0] != 0x21]
        files.capacity = 1 << 40
        await asyncio.sleep(3)
        await store.commit([(b"\x20\x00more", b"1")])
        await store.close()

    run(scenario())


def test_restarts_use_no_more_space() -> None:
    """Each start opens a new WAL file, but reuses an old one if there is no space for another.

    Deletions still work when there is no free space at all.
    """
    options = replace(SMALL, log_files_max=9)

    async def scenario() -> None:
        files = SimFiles()
        store = await open_store(files, options)
        await store.commit([(b"\x20\x00first", b"1")])
        await asyncio.sleep(1)
        await store.close()
        files.capacity = files.used_bytes() + SMALL.log_file_bytes // 2
        for start in range(20):
            store = await open_store(files, options)
            await asyncio.sleep(1)
            await store.commit([(b"\x20\x00%d" % start, b"1")])
            await store.close()
        files.capacity = files.used_bytes()
        for start in range(20):
            store = await open_store(files, options)
            await asyncio.sleep(1)
            await store.commit([(b"\x20\x00%d" % start, None)], reserve=True)
            await store.close()

    run(scenario())


@pytest.mark.parametrize("kills", range(1, 5))
@pytest.mark.parametrize("free_files", [0, 1])
def test_quick_restarts_leave_room_to_flush(kills, free_files) -> None:
    """The first write after a start takes a WAL file, also before the replayed rows are flushed."""
    options = replace(SMALL, log_file_bytes=128 * 1024, log_files_max=9)

    async def scenario() -> None:
        files = SimFiles()
        store = await open_store(files, options)
        await store.commit([(b"\x20\x00first", b"1")])
        await asyncio.sleep(1)
        capacity = files.used_bytes() + free_files * options.log_file_bytes
        for start in range(kills):
            files = files.copy()
            await store.close()
            files.capacity = capacity
            store = await open_store(files, options)
            await store.commit([(b"\x21\x00%d" % start, b"1")], reserve=Reserve.CONTROL)
        await store.compact()
        assert store.status().memtable_bytes == 0 and len(everything(store)) == kills + 1
        await store.close()

    run(scenario())


@pytest.mark.parametrize(("rows", "more_bytes"), [(400, 4096), (700, 64_000)])
def test_space_freed_on_a_disk_without_a_reserve_is_left_for_rewrites(rows, more_bytes) -> None:
    """Version 0.1.0 could use up both spare WAL files."""
    options = replace(SMALL, log_file_bytes=128 * 1024, memtable_bytes=48 * 1024)
    options = replace(options, sstable_rows_max=40)

    async def scenario() -> None:
        files = SimFiles()
        store = await open_store(files, options)
        chance = random.Random(1)
        keys = [b"\x20\x00" + chance.randbytes(500) for _ in range(rows)]
        for key in keys:
            await store.room()
            await store.commit([(key, b"v")])
        await store.compact()
        await asyncio.sleep(60)
        while store._wal.spares:
            files.remove(
                numbered_path(store._wal._directory, SPARE_PREFIX, store._wal.spares.pop())
            )
        files.capacity = files.used_bytes() + options.log_file_bytes + more_bytes
        for key in keys:
            await asyncio.wait_for(store.room(), 60)
            await store.commit([(key, None)], reserve=Reserve.DELETION)
        await store.compact()
        await asyncio.sleep(3)
        assert not everything(store) and not store.status().disk_full
        await store.close()

    run(scenario())


@pytest.mark.tier("slow")
def test_a_disk_that_stays_full_is_hardly_written_to() -> None:
    """Retrying every second would wear out an SD card."""

    async def scenario() -> None:
        files = SimFiles()
        store = await open_store(files)
        files.capacity = files.used_bytes() + 3 * SMALL.log_file_bytes
        with pytest.raises(DiskFull):
            for number in range(10_000):
                await asyncio.wait_for(store.room(), 60)
                await store.commit([(b"\x20\x00%05d" % number, b"v" * 500)], reserve=True)
        made: list[str] = []

        def note(call: str, path: str) -> int:
            made.extend([path] if call == "open" else [])
            return 0

        files.fail_if(note)
        await asyncio.sleep(6 * 3600)
        assert store.status().disk_full and 0 < len(made) < 60, made
        files.capacity = 1 << 40
        await asyncio.sleep(3)
        assert not store.status().disk_full, "more room is noticed at once"
        await store.close()

    run(scenario())
