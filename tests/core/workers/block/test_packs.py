"""Tests the workers that compact packs and convert single files, on a simulated node."""

from __future__ import annotations

import asyncio
import errno
from contextlib import suppress

import pytest

from garage_lite.core.disk.pack import store
from garage_lite.core.errors import BlockCorrupt, StorageFailed
from garage_lite.core.ports import OpenMode
from garage_lite.core.workers.block.packs import PackWorker
from garage_lite.core.workers.block_files.convert import ConversionWorker
from garage_lite.core.workers.runtime.runner import WorkerState
from tests.core.blocks_on_disk import named
from tests.core.workers.block.block_node import Node
from tests.core.workers.block.packed_node import (
    CONTENTS,
    KEPT,
    check,
    filled,
    finish,
    packs,
    restarted,
    short_steps,
    with_garbage,
)
from tests.sim.harness.loop import run

__all__ = ["short_steps"]


async def unconverted():
    node = await restarted(await filled(packs=False))
    return node, conversion_of(node)


def conversion_of(node):
    return ConversionWorker(node.store, node.store.files, node.variables)


def single_files(node):
    return [path for path in node.disk.paths() if len(path.rpartition("/")[2]) >= 64]


def unmount(node):
    node.disk.rename("/data", "/away")
    node.disk.make_directory("/data")


def mount(node):
    node.disk.remove_directory("/data")
    node.disk.rename("/away", "/data")


@pytest.mark.parametrize("is_short", [False, True])
def test_compaction_rests_unless_space_is_short(is_short):
    async def scenario():
        node, worker = await with_garbage()
        (old,) = packs(node)
        if is_short:
            node.store.files.space.disk_error("disk full")
        *steps, _ = await finish(worker)
        assert len(steps) > 3
        assert {step.state for step in steps} == {
            WorkerState.BUSY if is_short else WorkerState.THROTTLED
        }
        assert old not in packs(node) and sum(packs(node).values()) <= 4096 * len(KEPT)
        assert len(await finish(worker)) == 1
        await check(node, KEPT)

    run(scenario())


@pytest.mark.parametrize("steps_before", [0, 2, 4])
def test_a_hold_stops_compaction_until_it_ends(steps_before):
    async def scenario():
        node, worker = await with_garbage()
        (old,) = packs(node)
        for _ in range(steps_before):
            await worker.work()
        with node.store.leases.hold_all_blocks():
            before = packs(node), node.disk.used_bytes()
            await finish(worker)
            assert packs(node) == before[0] and node.disk.used_bytes() >= before[1]
        await finish(worker)
        assert old not in packs(node)
        await check(node, KEPT)

    run(scenario())


def test_the_worker_indexes_what_the_start_left(monkeypatch):
    async def scenario():
        node = await filled()
        await node.close()
        node.disk.rename("/meta", "/lost")
        node.disk.remove("/data/garage-lite-marker")
        node.disk.open("/data/garage-lite-marker", OpenMode.CREATE).close()
        node = await Node.open(node.disk)
        files, worker = node.store.files, PackWorker(node.store, node.store.files)
        assert "1 pack file left to index" in worker.progress().freeform
        await check(node, CONTENTS[:1])
        for ask in (files.get, lambda block: files.absent([block])):
            with pytest.raises(StorageFailed, match="still indexing"):
                await ask(named(CONTENTS[-1]))
        await node.put(b"meanwhile", 99)
        assert (await finish(worker))[0].state is WorkerState.BUSY
        await check(node, [*CONTENTS, b"meanwhile"])
        assert len(worker.progress().freeform) == 1

    monkeypatch.setattr(store, "STARTUP_SCAN_BYTES", 20_000)
    run(scenario())


def test_the_blocks_of_a_lost_pack_are_fetched_again():
    async def scenario():
        node = await filled()
        await node.close()
        node.disk.remove(*packs(node))
        node = await Node.open(node.disk)
        node.peer = {named(content): content for content in CONTENTS}
        await finish(PackWorker(node.store, node.store.files))
        assert not list(node.store.files.index.states())
        await node.drain()
        assert (node.fetches, node.entries()) == (len(CONTENTS), 0)
        await check(node, CONTENTS)

    run(scenario())


@pytest.mark.parametrize("steps_before", range(5))
@pytest.mark.parametrize(("make", "contents"), [(with_garbage, KEPT), (unconverted, CONTENTS)])
def test_an_unmounted_disk_loses_no_block(make, contents, steps_before):
    async def scenario():
        node, worker = await make()
        old = {*packs(node), *single_files(node)}
        for _ in range(steps_before):
            await worker.work()
        unmount(node)
        with suppress(StorageFailed):  # compaction leaves the disk's packs for later instead
            await finish(worker)
        assert not node.store.files.directories[0].is_available
        assert node.disk.names("/data") == []
        mount(node)
        await node.store.files.disks.examine()
        await finish(worker)
        assert not old & set(node.disk.paths())
        await check(node, contents)

    run(scenario())


def test_a_read_only_directory_is_not_changed():
    async def scenario():
        node, _ = await with_garbage()
        node = await restarted(node, packs=False)
        await node.put(b"a single file", 99)
        node = await restarted(node, {"/new": 1}, read_only=["/data"])
        before = packs(node), single_files(node)
        node.disk.fail_if(
            lambda call, path: (
                errno.EROFS
                if path.startswith("/data")
                and call in ("write", "truncate", "remove", "punch_hole")
                else 0
            )
        )
        await finish(PackWorker(node.store, node.store.files))
        await finish(conversion_of(node))
        assert (packs(node), single_files(node)) == before
        await check(node, [*KEPT, b"a single file"])

        node.disk.fail_if(None)
        node = await restarted(node, {"/new": 1, "/data": 1})
        await finish(PackWorker(node.store, node.store.files))
        assert not before[0].keys() & packs(node).keys(), "it is compacted once it is writable"

    run(scenario())


def test_conversion_is_paced_and_continues_after_a_restart():
    async def scenario():
        node, worker = await unconverted()
        step = await worker.work()
        assert step.state is WorkerState.THROTTLED and step[1] > 0
        assert len(single_files(node)) == len(CONTENTS) - 5
        node = await restarted(node)
        assert (await finish(conversion_of(node)))[-1].state is WorkerState.DONE
        assert not single_files(node) and node.store.files.is_fully_indexed
        await check(node, CONTENTS)

    run(scenario())


@pytest.mark.parametrize("is_removable", [True, False])
def test_conversion_ends_although_a_nas_has_added_folders(is_removable):
    async def scenario():
        node, worker = await unconverted()
        leaves = [path.rpartition("/")[0] for path in single_files(node)]
        for directory in ("/data", leaves[0], leaves[1], leaves[2].rpartition("/")[0]):
            node.disk.make_directory(f"{directory}/@eaDir/thumbnails")
        remove = node.disk.remove_directory

        def remove_directory(path):
            if "@eaDir" in path and not is_removable:
                raise PermissionError(path)
            remove(path)

        node.disk.remove_directory = remove_directory
        assert (await finish(worker))[-1].state is WorkerState.DONE
        assert node.store.files.is_fully_indexed and node.disk.exists("/data/@eaDir")
        assert node.disk.exists(leaves[2].rpartition("/")[0]) is not is_removable
        await check(node, CONTENTS)

    run(scenario())


def test_conversion_removes_empty_leaves_and_the_files_of_blocks_that_were_stored_again():
    async def scenario():
        node, worker = await unconverted()
        node.disk.make_directory("/data/ab/cd")
        before = single_files(node)
        await node.put(CONTENTS[0], 99)
        assert node.store.files.index.location(named(CONTENTS[0])) and single_files(node) == before
        await finish(worker)
        assert not single_files(node) and not node.disk.exists("/data/ab")
        await check(node, CONTENTS)

    run(scenario())


def test_conversion_waits_for_holds():
    async def scenario():
        node, worker = await unconverted()
        with node.store.leases.hold_all_blocks():
            assert (await worker.work()).state is WorkerState.IDLE
        assert not packs(node)
        await finish(worker)
        assert worker.progress().freeform == [f"{len(CONTENTS)} block files moved into packs"]

    run(scenario())


def test_conversion_leaves_bad_files_and_revives_no_deleted_block():
    async def scenario():
        node, worker = await unconverted()
        rotten, unreadable, *others = CONTENTS
        node.rot(named(rotten), 7)
        node.disk.spoil(*node.position(named(unreadable)))

        async def delete_some():
            for content in others[::2]:
                await node.store.files.delete(named(content))

        await asyncio.gather(finish(worker), delete_some())
        assert sorted(path.endswith(".corrupted") for path in single_files(node)) == [False, True]
        assert node.store.entry(named(rotten)) is not None
        with pytest.raises((BlockCorrupt, StorageFailed)):
            await node.store.files.get(named(rotten))
        assert not any(node.store.files.has(named(content)) for content in others[::2])
        await check(node, others[1::2])

    run(scenario())
