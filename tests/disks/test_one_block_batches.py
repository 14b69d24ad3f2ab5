"""Batches of one-block objects on a node whose disks fail, hang or lose power."""

import asyncio
import errno
from collections import Counter

import pytest

from garage_lite.core.disk.lsm import loop_reads
from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.health.disks import DiskState
from tests.core.blocks_on_disk import named, noise
from tests.disks.hung_node import faulty_host, hung_node
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import BLOCK_BYTES, CONFIG, CONFIG_FILE, SimHost
from tests.support.objects import put
from tests.support.waiting import until_async

OBJECTS = {f"the key {number}": noise(number, BLOCK_BYTES - number) for number in range(4)}


def put_together(running, objects):
    puts = (running.put(**{key: content}) for key, content in objects.items())
    return asyncio.gather(*puts, return_exceptions=True)


@pytest.mark.tier("medium")
@simulated
async def test_objects_spread_over_two_disks_and_avoid_one_that_fails_at_the_sync():
    host = SimHost()
    listed = '[{ path = "/a", capacity = "1G" }, { path = "/b", capacity = "3G" }]'
    host.write(CONFIG_FILE, CONFIG.replace('"/node/data"', listed).encode())
    first, second = ({f"{n}": noise(n, BLOCK_BYTES) for n in range(at, at + 24)} for at in (0, 24))
    async with host.running() as running:
        await running.bucket()
        store = running.node.storage.blocks.store.files

        def places(objects):
            packs = (store.index.location(named(each)).pack for each in objects.values())
            return Counter(store.packs.io.directory_of(pack).path for pack in packs)

        assert not any(await put_together(running, first))
        assert places(first)["/b"] > places(first)["/a"] > 0
        host.files.fail_if(lambda call, path: errno.EIO * (call == "sync" and path[:3] == "/b/"))
        assert not any(await put_together(running, second))
        assert places(second) == {"/a": 24}
        assert DiskState.FAILED in [each.disk.state for each in store.directories]
        assert await running.objects() == first | second


@pytest.mark.tier("slow")
@simulated
async def test_a_power_cut_at_any_point_leaves_acknowledged_objects_and_no_partial_one():
    host = SimHost()
    async with host.running() as running:
        bucket = await running.bucket()

        async def put_and_mark(key):
            await put(running.node, bucket, key, OBJECTS[key])
            host.files.mark(key)

        host.files.mark("begun")
        await asyncio.gather(*map(put_and_mark, OBJECTS))
        await running.put(last=b"inline")
        crashes = [each for each in host.files.crashes(0, 1) if "begun" in each.marks]
    counts = set()
    for crash in crashes:
        found = await SimHost(crash.files, seed=1).objects()
        found.pop("last", None)
        assert found.items() <= OBJECTS.items(), crash.kind
        assert set(crash.marks) - {"begun"} <= found.keys(), crash.kind
        counts.add(len(found))
    assert counts == {0, len(OBJECTS)}


@pytest.mark.tier("medium")
async def test_a_batch_whose_record_hangs_keeps_its_blocks_and_frees_its_memory(monkeypatch):
    monkeypatch.setattr(loop_reads, "BRIEF_SECONDS", 0.005)
    host = faulty_host(monkeypatch)
    faulty, blocks = host.files.disk("/node/meta"), [named(each) for each in OBJECTS.values()]
    async with hung_node(host) as box:
        await box.bucket()
        storage, wal = box.node.storage, box.node.metadata._wal
        store, write = storage.blocks.store, wal.write

        def hang_at_version(entries):
            if any(b"the key" in payload for payload, _ in entries):
                faulty.hang()
            return write(entries)

        monkeypatch.setattr(wal, "write", hang_at_version)
        puts = put_together(box, OBJECTS)
        await box.stall(faulty)
        assert storage.budget.free == storage.budget.total
        assert [type(each) for each in await puts] == [DiskNotResponding] * len(OBJECTS)
        assert all(map(store.leases.held, blocks))
        monkeypatch.setattr(wal, "write", write)
        faulty.recover()
        await until_async(lambda: not len(store.leases))
        assert await box.objects() == OBJECTS
