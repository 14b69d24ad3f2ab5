"""Tests that the space of dead rows is freed: automatically, on request and on a full disk."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace

import pytest

from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.errors import DamagedRow, DiskFull, Unavailable
from garage_lite.core.limits import KIB
from garage_lite.core.lsm.dead_rows import DeadEstimate, Urgency, choose_rewrites
from tests.core.disk.lsm.metadata_world import (
    DIRECTORY,
    Model,
    apply,
    everything,
    open_store,
    remove_redundancy,
)
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

OPTIONS = MetadataOptions(
    memtable_bytes=64 * KIB,
    log_file_bytes=64 * KIB,
    sstable_bytes_max=48 * KIB,
    dead_bytes_min=4 * KIB,
)
KEYS = [b"\x20\x00%05d" % (number * 7 % 400) for number in range(400)]


async def filled(files: SimFiles, size: int = 2000) -> tuple[MetadataStore, Model]:
    chance = random.Random(1)
    model = {key: chance.randbytes(size) for key in KEYS}
    store = await open_store(files, OPTIONS)
    for at in range(0, len(KEYS), 10):
        await store.room()
        await store.commit([(key, model[key]) for key in KEYS[at : at + 10]])
    await store.flush()
    await asyncio.sleep(60)
    return store, model


async def delete(store: MetadataStore, model: Model, keys: list[bytes]) -> None:
    rows = [(key, None) for key in keys]
    await store.commit(rows, reserve=True)
    apply(model, rows)


@pytest.mark.parametrize("how", ["deleted", "restarted", "dropped"])
def test_an_idle_store_that_was_emptied_keeps_only_its_wal(how: str) -> None:
    async def scenario() -> None:
        files = SimFiles()
        store, model = await filled(files)
        if how == "dropped":
            await store.drop_partition(0x20, 0)
        else:
            await delete(store, model, KEYS)
        if how == "restarted":
            await store.flush()
            await store.close()
            store = await open_store(files, OPTIONS)
        assert store.status().sstable_bytes > 800_000
        await asyncio.sleep(20)
        assert store.status().sstable_bytes == 0 and everything(store) == {}
        assert files.used_bytes() <= 3 * OPTIONS.log_file_bytes + 4 * KIB
        await store.close()

    run(scenario())


def test_restarts_do_not_grow_the_wal_of_a_small_store() -> None:
    async def scenario() -> None:
        files = SimFiles()
        for start in range(4):
            store = await open_store(files, OPTIONS)
            await store.commit([(KEYS[start], b"1")])
            await asyncio.sleep(10)
            assert files.used_bytes() <= 3 * OPTIONS.log_file_bytes + 4 * KIB
            await store.close()

    run(scenario())


def test_a_few_dead_rows_are_removed_only_on_request() -> None:
    async def scenario() -> None:
        files = SimFiles()
        store, model = await filled(files)
        written = store.status().compacted_bytes
        await delete(store, model, sorted(KEYS)[::10])
        await asyncio.sleep(3600)
        assert store.status().compacted_bytes == written
        report, _ = await asyncio.gather(store.compact(), store.compact())
        assert store.status().rows == pytest.approx(360, abs=5)
        assert report.bytes_before - report.bytes_after >= 40 * 2000
        assert report.bytes_after == files.used_bytes()
        assert everything(store) == model
        written = store.status().compacted_bytes
        await store.compact()
        assert store.status().compacted_bytes == written, "nothing was left to rewrite"
        await store.close()
        with pytest.raises(Unavailable):
            await store.compact()

    run(scenario())


def test_a_few_dead_rows_are_removed_near_the_storage_limit() -> None:
    async def scenario() -> None:
        store, model = await filled(SimFiles())
        before = store.stored_bytes()
        store.reclaim_early_if(lambda: True)
        await delete(store, model, sorted(KEYS)[::10])
        await asyncio.sleep(20)
        assert before - store.stored_bytes() > 30 * 2000 and everything(store) == model
        await store.close()

    run(scenario())


def test_deleted_rows_in_the_memtable_stop_counting_near_the_storage_limit() -> None:
    async def scenario() -> None:
        store = await open_store(SimFiles(), OPTIONS)
        store.reclaim_early_if(lambda: True)
        await store.commit([(key, bytes(500)) for key in KEYS[:50]])
        await store.commit([(key, None) for key in KEYS[:50]])
        assert store.stored_bytes() > 25_000
        await asyncio.sleep(20)
        assert store.stored_bytes() == 0
        await store.close()

    run(scenario())


@pytest.mark.tier("medium")
def test_deleting_slowly_rewrites_a_bounded_multiple_of_the_store() -> None:
    async def scenario() -> None:
        store, model = await filled(SimFiles())
        before = store.status()
        for at in range(0, len(KEYS), 8):
            await delete(store, model, KEYS[at : at + 8])
            await asyncio.sleep(30)
            assert everything(store) == model
        after = store.status()
        assert after.sstable_bytes < before.sstable_bytes // 10
        assert after.compacted_bytes - before.compacted_bytes < 3 * before.sstable_bytes
        await store.close()

    run(scenario())


def test_a_rewrite_keeps_the_deletions_that_cover_older_rows() -> None:
    async def scenario() -> None:
        files = SimFiles()
        store, model = await filled(files)
        await store.close()
        store = await open_store(files, replace(OPTIONS, fan_in=100))  # no more merges
        others = [b"\x21\x00%d" % number for number in range(10)]
        await store.commit([*((key, random.randbytes(2000)) for key in others), (KEYS[100], None)])
        await store.flush()
        del model[KEYS[100]]
        size = store.status().sstable_bytes
        await delete(store, model, others)
        await asyncio.sleep(20)
        assert 19_000 < size - store.status().sstable_bytes < 21_000
        assert everything(store) == model
        await store.close()

    run(scenario())


async def fill_disk(files: SimFiles, store: MetadataStore, model: Model) -> None:
    files.capacity = files.used_bytes()
    with pytest.raises(DiskFull):
        for number in range(1000):
            await store.room()
            rows = [(b"\x21\x00%05d" % number, random.Random(number).randbytes(2000))]
            await store.commit(rows)
            apply(model, rows)
    await asyncio.sleep(3600)


def test_space_on_a_full_disk_is_usable_within_a_minute() -> None:
    async def scenario() -> None:
        files = SimFiles()
        store, model = await filled(files)
        await fill_disk(files, store, model)
        await delete(store, model, sorted(KEYS)[::4])
        await asyncio.sleep(20)
        assert not store.status().disk_full
        for number in range(20):
            rows = [(b"\x22\x00%d" % number, bytes(2000))]
            await store.commit(rows)
            apply(model, rows)
        assert everything(store) == model
        await store.close()

    run(scenario())


def test_files_that_a_snapshot_links_are_not_rewritten_on_a_nearly_full_disk() -> None:
    async def scenario() -> None:
        files = SimFiles()
        store, model = await filled(files)
        await store.snapshot("kept")
        files.capacity = files.used_bytes() + 3 * OPTIONS.log_file_bytes
        await delete(store, model, KEYS[::2])
        await asyncio.sleep(60)
        with pytest.raises(DiskFull, match="snapshots"):
            await store.compact()
        assert files.free_bytes(DIRECTORY) > 2 * OPTIONS.log_file_bytes
        files.capacity = 1 << 40
        assert (await store.compact()).snapshot_bytes > 800_000
        assert everything(store) == model
        await store.close()

    run(scenario())


def test_a_scan_in_progress_survives_the_rewrite_of_its_files() -> None:
    async def scenario() -> None:
        store, model = await filled(SimFiles())
        await delete(store, model, KEYS[::2])
        scan = store.scan(b"", b"\xff")
        found = dict(zip(*next(scan), strict=True))
        await store.compact()
        for batch in scan:
            found.update(zip(*batch, strict=True))
        assert found == model
        await store.close()

    run(scenario())


def test_deletions_stay_while_the_rows_below_them_are_unreadable() -> None:
    async def scenario() -> None:
        files = SimFiles()
        store, model = await filled(files)
        await store.close()
        remove_redundancy(files)
        files.rot(min(path for path in files.paths() if "segment-" in path), 100)
        store = await open_store(files, OPTIONS)
        await delete(store, model, KEYS)
        await store.compact()
        assert store.status().damage and 0 < store.status().sstable_bytes < 100 * KIB
        assert all(store.get(key) is None for key in KEYS)
        with pytest.raises(DamagedRow):
            everything(store)
        await store.close()

    run(scenario())


def test_the_share_that_counts_is_that_of_bytes_or_of_rows() -> None:
    estimates = {
        1: DeadEstimate(size=1_000_000, rows=10_000, dead_bytes=300_000, dead_rows=100),
        2: DeadEstimate(size=1_000_000, rows=10_000, dead_bytes=100_000, dead_rows=9_000),
        3: DeadEstimate(size=1_000_000, rows=10_000, dead_bytes=100_000, dead_rows=1_000),
    }
    assert choose_rewrites(estimates, Urgency.BUSY, 1000) == [2]
    assert choose_rewrites(estimates, Urgency.IDLE, 1000) == [1, 2]
    assert choose_rewrites(estimates, Urgency.LOW_SPACE, 1000) == [1, 2, 3]
    assert choose_rewrites(estimates, Urgency.BUSY, 1_000_000) == []
