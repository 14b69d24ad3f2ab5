"""Tests merging, and compaction with bad sectors, an incomplete index, a full disk and btrfs."""

from __future__ import annotations

import asyncio
import contextlib
import errno

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.block.pack_format import SMALL_PACKS_MIN
from garage_lite.core.block.pack_index import location_row, record_row
from garage_lite.core.block.resync import BlockStatus
from garage_lite.core.disk.pack import store
from garage_lite.core.disk.pack.compaction import RESERVE_MIB
from garage_lite.core.errors import StorageFailed
from garage_lite.core.limits import MIB
from garage_lite.core.ports import OpenMode
from garage_lite.core.table.schema import Removal
from garage_lite.core.workers.block.packs import PackWorker
from garage_lite.core.workers.runtime.runner import WorkerRunner, WorkerState
from tests.core.blocks_on_disk import named, noise, put_batch
from tests.core.workers.block.block_node import Node
from tests.core.workers.block.packed_node import (
    CONTENTS,
    KEPT,
    check,
    delete,
    filled,
    finish,
    packs,
    restarted,
    short_steps,  # noqa: F401
    with_garbage,
)
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

RESERVE = "/data/packs/reserve"


def worker_of(node):
    return PackWorker(node.store, node.store.files)


async def settle(worker):
    for _ in range(4):
        await finish(worker)


async def assert_idle(node, worker):
    calls = []
    node.disk.fail_if(lambda call, path: path.startswith("/data") and calls.append(call))
    await settle(worker)
    node.disk.fail_if(None)
    assert not calls


async def with_small_packs(count):
    node = await Node.open()
    for number, content in enumerate(CONTENTS[:count]):
        await node.put(content, number)
        node = await restarted(node)
    assert len(packs(node)) == count
    return node


# --- merging


@pytest.mark.parametrize("count", [SMALL_PACKS_MIN - 1, SMALL_PACKS_MIN, 12])
def test_small_packs_are_merged_once(count):
    async def scenario():
        node = await with_small_packs(count)
        worker = worker_of(node)
        *steps, _ = await finish(worker)
        assert {step.state for step in steps} == {WorkerState.THROTTLED}
        merged = packs(node)
        assert len(merged) == (1 if count >= SMALL_PACKS_MIN else count)
        await assert_idle(node, worker)
        node = await restarted(node)
        await settle(worker_of(node))
        assert packs(node).keys() == merged.keys()
        await check(node, CONTENTS[:count])

    run(scenario())


def test_small_packs_without_a_request_are_found_after_a_start(monkeypatch):
    """Version 0.1.0 (data format 2) left them so."""

    async def scenario():
        node = await with_small_packs(6)
        with monkeypatch.context() as patch:
            patch.setattr(node.store.files.compaction, "to_merge", list)
            await finish(worker_of(node))
        assert node.store.files.index.next_garbage(b"") is None
        node = await restarted(node)
        await finish(worker_of(node))
        assert len(packs(node)) == 1

    run(scenario())


@pytest.mark.parametrize("steps_before", range(0, 24, 3))
def test_a_hold_stops_merging(steps_before):
    async def scenario():
        node = await with_small_packs(8)
        worker = worker_of(node)
        for _ in range(steps_before):
            await worker.work()
        with node.store.leases.hold_all_blocks():
            before = packs(node)
            await settle(worker)
            assert packs(node) == before
        await settle(worker)
        assert len(packs(node)) <= SMALL_PACKS_MIN
        await check(node, CONTENTS[:8])

    run(scenario())


# --- bad sectors


@pytest.mark.parametrize("ending", ["healed", "deleted"])
def test_a_record_on_a_bad_sector_stays_until_it_is_not_needed(ending):
    async def scenario():
        node, worker = await with_garbage()
        (old,) = packs(node)
        hurt, others = KEPT[2], KEPT[:2] + KEPT[3:]
        position = node.position(named(hurt))
        node.disk.spoil(*position)
        with pytest.raises(StorageFailed, match=r"can't be read.*its pack is kept"):
            await finish(worker)
        for _ in range(3):  # the first retries come at once
            with contextlib.suppress(StorageFailed):
                await finish(worker)
        assert node.store.entry(named(hurt)) is not None
        assert node.position(named(hurt)) == position and old in packs(node)
        await check(node, others)
        await assert_idle(node, worker)
        if ending == "healed":
            node.peer[named(hurt)] = hurt
            await node.drain()
        else:
            await delete(node, [hurt])
        await settle(worker)
        assert packs(node).get(old, 0) < position[1]
        await check(node, KEPT if ending == "healed" else others)

    run(scenario())


def test_a_pack_that_keeps_failing_is_tried_ever_more_rarely():
    async def scenario():
        node, worker = await with_garbage()
        (old,) = packs(node)
        attempts = []

        def fault(call, path):
            if call == "truncate" and path == old:
                attempts.append(call)
                return errno.EIO
            return 0

        node.disk.fail_if(fault)
        runner = WorkerRunner(node.clock, lambda: True)
        runner.add(worker)
        runner.start()
        await asyncio.sleep(3600)
        assert 5 <= len(attempts) <= 12
        node.disk.fail_if(None)
        await asyncio.sleep(3700)
        assert old not in packs(node)
        await runner.stop()

    run(scenario())


# --- an index that has lost rows


async def lose_rows(node, contents, tables):
    index = node.store.files.index
    for block in map(named, contents):
        at = index.location(block)
        row = record_row(at.pack, at.offset) if tables == "record" else location_row(block)
        await index.write([Removal(row)])


@pytest.mark.parametrize("tables", ["record", "both"])
@pytest.mark.parametrize("lost", [KEPT[:1], KEPT[2:4], KEPT[-1:], KEPT], ids=len)
def test_a_referenced_block_survives_the_loss_of_its_index_rows(tables, lost):
    async def scenario():
        node, worker = await with_garbage()
        (old,) = packs(node)
        await lose_rows(node, lost, tables)
        await settle(worker)
        assert old not in packs(node)
        await check(node, KEPT)
        assert len(await node.copies()) == len(KEPT), "no deleted block came back"

    run(scenario())


def test_a_damaged_record_that_the_index_lost_is_not_destroyed():
    async def scenario():
        node, worker = await with_garbage()
        path, start = node.position(named(KEPT[1]))
        node.disk.rot(path, start)
        await lose_rows(node, KEPT[1:2], "both")
        with pytest.raises(StorageFailed, match="is kept"):
            await finish(worker)
        node.disk.rot(path, start)  # the bit is right again
        await asyncio.sleep(60)
        await settle(worker)
        await check(node, KEPT)

    run(scenario())


def test_nothing_is_dropped_while_the_metadata_is_in_doubt():
    async def scenario():
        node, worker = await with_garbage()
        compaction, before = node.store.files.compaction, packs(node)
        compaction.is_in_doubt = lambda: True
        await assert_idle(node, worker)
        assert "compaction is paused while metadata may be lost" in worker.progress().freeform
        compaction.is_in_doubt = lambda: False
        await settle(worker)
        assert not before.keys() & packs(node).keys()

    run(scenario())


@pytest.mark.parametrize("is_stored_again", [False, True])
def test_blocks_are_not_fetched_while_their_packs_are_indexed(monkeypatch, is_stored_again):
    async def scenario():
        node = await filled()
        await node.close()
        node.disk.rename("/meta", "/lost")
        node.disk.remove(f"/data/{MARKER_NAME}")
        node.disk.open(f"/data/{MARKER_NAME}", OpenMode.CREATE).close()
        node = await Node.open(node.disk)
        everything = [*CONTENTS, b"only on a peer"]
        node.peer = {named(content): content for content in everything}
        for number, content in enumerate(everything):
            await node.refer(named(content), number)
            await node.store.queue_resync(named(content))
        await node.drain()
        assert not node.fetches and not node.queue.failed
        assert await node.store.status(named(CONTENTS[-1])) is BlockStatus.UNKNOWN
        if is_stored_again:
            for number, content in enumerate(CONTENTS):
                await node.put(content, number)
        await settle(worker_of(node))
        await node.drain()
        assert (node.fetches, node.entries()) == (1, 0)
        assert sum(packs(node).values()) <= 4096 * len(everything), "duplicates are reclaimed"
        await check(node, everything)

    monkeypatch.setattr(store, "STARTUP_SCAN_BYTES", 20_000)
    run(scenario())


# --- full disks and btrfs


async def sealed_pack(contents, *, is_btrfs=False, has_holes=True):
    disk = SimFiles()
    disk.is_btrfs, disk.has_holes = is_btrfs, has_holes
    node = await Node.open(disk)
    await put_batch(node.store.files, [(named(one), [one]) for one in contents], compress=False)
    return await restarted(node)


@pytest.mark.parametrize("kind", [{"is_btrfs": True}, {"has_holes": False}], ids=str)
def test_a_little_waste_is_reclaimed_once_writes_are_refused(kind):
    async def scenario():
        contents = [noise(number, 20_000) for number in range(40)]
        node = await sealed_pack(contents, **kind)
        worker, before = worker_of(node), packs(node)
        await delete(node, contents[:30:10])
        await settle(worker)
        assert packs(node) == before
        node.store.files.space.disk_error("disk full")
        await settle(worker)
        assert not before.keys() & packs(node).keys()
        after = packs(node)
        for _ in range(3):
            await asyncio.sleep(700)
            await settle(worker)
            node.store.files.space.disk_error("disk full")
            await settle(worker)
        assert packs(node) == after

    run(scenario())


def test_holes_that_an_older_release_trusted_on_btrfs_are_reclaimed():
    async def scenario():
        contents = [noise(number, 50_000) for number in range(10)]
        node = await sealed_pack(contents)
        await delete(node, contents[::2])
        await settle(worker_of(node))
        (old,) = packs(node)
        node.disk.is_btrfs = True
        node = await restarted(node)
        worker = worker_of(node)
        await settle(worker)
        assert old not in packs(node)
        await check(node, contents[1::2])
        await assert_idle(node, worker)

    run(scenario())


def test_on_btrfs_a_large_record_shares_no_page():
    async def scenario():
        contents = [noise(number, size) for number, size in enumerate([3500, 70_000, 3500, 3500])]
        node = await sealed_pack(contents, is_btrfs=True)
        index, (path,) = node.store.files.index, packs(node)
        offsets = [index.location(named(one)).offset for one in contents]
        assert offsets == [0, 4096, 19 * 4096, 19 * 4096 + 3564]
        await delete(node, [contents[1], contents[2]])
        assert node.disk.allocated_bytes(path) == 3 * 4096
        await check(node, contents[::3])

    run(scenario())


def test_on_btrfs_the_reserve_makes_room_for_compaction_and_returns():
    async def scenario():
        node = await sealed_pack(CONTENTS, is_btrfs=True, has_holes=False)
        worker, (old,) = worker_of(node), packs(node)
        await settle(worker)
        assert node.disk.file_size(RESERVE) == RESERVE_MIB * MIB
        await delete(node, CONTENTS[::2])
        node.disk.capacity = node.disk.used_bytes()
        await finish(worker)
        assert old not in packs(node)
        node.disk.capacity += MIB
        await settle(worker)
        assert node.disk.file_size(RESERVE) == RESERVE_MIB * MIB
        await check(node, CONTENTS[1::2])

    run(scenario())
