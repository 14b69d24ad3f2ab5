"""Where a node with two data disks writes, also while one of them is out of order."""

import asyncio
import errno
from collections import Counter
from contextlib import asynccontextmanager

import pytest

from garage_lite.core.block.placement import slice_of
from garage_lite.core.disk import monitor
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import DiskFull, DiskUnavailable
from garage_lite.core.health.disks import DiskEvent, DiskState
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from garage_lite.core.workers.block_files.convert import convert
from garage_lite.web.s3.protocol.errors import as_s3_error
from tests.core.block_files import put_files
from tests.core.blocks_on_disk import allow_freeing, named, noise, put_batch
from tests.core.pack_world import compact_once, maintain, packed_blocks
from tests.disks.faulty_files import FaultyFiles
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import BLOCK_BYTES, CONFIG, CONFIG_FILE, SimHost
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock, SimEntropy
from tests.support.objects import Bytes
from tests.support.waiting import until_async

CHANGES = ("write", "sync", "sync_directory", "truncate", "punch_hole", "remove", "rename")


def two_disks(host=None):
    host = host or SimHost()
    listed = '[{ path = "/a", capacity = "1G" }, { path = "/b", capacity = "3G" }]'
    host.write(CONFIG_FILE, CONFIG.replace('"/node/data"', listed).encode())
    return host


def store_of(running):
    return running.node.storage.blocks.store.files


def places(store, content, size=BLOCK_BYTES):
    """Return the directories that hold the blocks of some content."""
    blocks = [named(content[at : at + size]) for at in range(0, len(content), size)]
    return {store.packs.io.directory_of(store.index.location(one).pack).path for one in blocks}


@asynccontextmanager
async def simulated_store(files, names=("a", "b"), seed=0, **options):
    options |= {"clock": SimClock(), "entropy": SimEntropy(seed)}
    async with packed_blocks(files, "", names=names, **options) as store:
        yield store


def directory(store, name):
    return next(each for each in store.directories if each.path.endswith(name))


def destined_for(store, name, count, size=5000):
    """Return contents whose blocks go to this directory while it works."""
    primary, id = store.context.io.placement.primary, directory(store, name).id
    contents = (noise(seed, size) for seed in range(100))
    return [each for each in contents if primary[slice_of(named(each))] == id][:count]


async def put_blocks(store, *contents):
    await asyncio.gather(*(put_batch(store, [(named(c), [c])], compress=False) for c in contents))


async def assert_stored(store, contents):
    assert [await store.get(named(each)) for each in contents] == list(contents)


def failing(calls, number, prefix):
    return lambda call, path: number * (call in calls and path.startswith(prefix))


# --- an upload stays on one disk


@pytest.mark.tier("medium")
@simulated
async def test_objects_stay_whole_and_spread_by_capacity_also_after_compaction_and_a_restore():
    host, objects = two_disks(), {f"k{n}": noise(n, 5 * BLOCK_BYTES) for n in range(24)}

    def check(store):
        found = Counter(tuple(places(store, content)) for content in objects.values())
        assert found.keys() == {("/a",), ("/b",)}
        assert found["/b",] > 1.5 * found["/a",]

    async with host.running() as running:
        await running.put(**objects)
        check(store_of(running))
    async with host.running() as running:
        store = store_of(running)
        before = set(store.pack_sizes())
        allow_freeing(store)
        for pack in before:
            async for _ in store.compaction.compact(pack, merge=True):
                pass
        assert store.compaction.moved_bytes and before.isdisjoint(store.pack_sizes())
        check(store)
        await running.back_up()
    other = two_disks(host.new_machine())
    await other.restore()
    async with other.running() as running:
        check(store_of(running))
        assert await running.objects() == objects


@pytest.mark.tier("medium")
@simulated
async def test_the_parts_of_an_upload_share_a_disk_across_a_restart_and_a_restore():
    host = two_disks()
    parts = {(u, n): noise(10 * u + n, 2 * BLOCK_BYTES) for u in range(8) for n in range(1, 5)}
    claims = {upload: [] for upload in range(8)}

    async def put_part(running, upload, number):
        body = Bytes(parts[upload, number])
        request = PartRequest(bucket, b"%d" % upload, ids[upload], number, body, None)
        part = await running.node.uploads.put_part(request)
        claims[upload].append(CompletedPart(number, part.etag_text))

    def check(store):
        wholes = [b"".join(parts[upload, n] for n in range(1, 5)) for upload in claims]
        assert {tuple(places(store, each)) for each in wholes} == {("/a",), ("/b",)}

    async with host.running() as running:
        bucket, uploads = await running.bucket(), running.node.uploads
        ids = [
            (await uploads.create(CreateUploadRequest(bucket, b"%d" % u, "")))[0] for u in claims
        ]
        await asyncio.gather(*(put_part(running, u, n) for u, n in parts if n <= 2))
    async with host.running() as running:
        await asyncio.gather(*(put_part(running, u, n) for u, n in parts if n > 2))
        for upload, claimed in claims.items():
            request = CompleteRequest(bucket, b"%d" % upload, ids[upload], sorted(claimed))
            await running.node.uploads.complete(request)
        check(store_of(running))
        await running.back_up()
    other = two_disks(host.new_machine())
    await other.restore()
    async with other.running() as running:
        check(store_of(running))


@simulated
async def test_an_upload_begins_where_all_of_it_fits_and_stays_on_a_disk_that_becomes_slow():
    files = SimFiles()
    async with simulated_store(files) as store:
        a, b = directory(store, "a"), directory(store, "b")
        choice, contents = store.context.choice, destined_for(store, "a", 3)
        a.reserve_bytes = files.free_bytes("/a") - (2 << 20)

        async def add(content, affinity):
            with store.begin_write() as write:
                await write.add([(named(content), [content])], compress=False, affinity=affinity)
                await store.index.write(write.rows())
            return places(store, content, len(content))

        upload = named(contents[0])
        assert await add(contents[0], choice.affinity(upload, 3 << 20, is_kept=True)) == {"/b"}
        b.disk.operations["a long sync"] = SimClock().monotonic_us()
        await asyncio.sleep(5)
        assert await add(contents[1], choice.affinity(upload, 5000, is_kept=True)) == {"/b"}
        (for_b,) = destined_for(store, "b", 1)
        assert await add(for_b, None) == {"/a"}, "another upload avoids the slow disk"
        b.disk.operations.clear()


# --- a write that fails goes to the other disk


@pytest.mark.parametrize(
    ("call", "number", "state"),
    [
        ("write", errno.EIO, DiskState.FAILED),
        ("write", errno.EROFS, DiskState.READ_ONLY),
        ("write", errno.EACCES, DiskState.FAILED),
        ("write", errno.ENOSPC, DiskState.FULL),
        ("sync", errno.EIO, DiskState.FAILED),
        ("sync", errno.ENOSPC, DiskState.FULL),
        ("sync_directory", errno.EIO, DiskState.FAILED),
    ],
)
@simulated
async def test_a_failed_write_goes_to_the_other_disk(call, number, state):
    files = SimFiles()
    async with simulated_store(files) as store:
        *contents, later = destined_for(store, "a", 4)
        files.fail_if(failing((call,), number, "/a/"))
        await put_blocks(store, *contents)
        assert directory(store, "a").disk.state is state
        calls = []
        files.fail_if(lambda call, path: calls.append((call, path)))
        await put_blocks(store, later)
        assert not [each for each in calls if each[0] in CHANGES and each[1].startswith("/a/")]
        after_a_power_cut = files.crash(None, 0.0)
    for path in after_a_power_cut.paths():
        if path.startswith("/a/") and path.count("/") > 2:
            after_a_power_cut.remove(path)
    async with simulated_store(after_a_power_cut, seed=1) as store:
        await assert_stored(store, [*contents, later])


@simulated
async def test_a_write_that_no_disk_takes_is_unavailable_until_one_recovers():
    files = SimFiles()
    async with simulated_store(files) as store:
        faults = {"/a/": errno.EROFS, "/b/": errno.EIO}
        files.fail_if(lambda call, path: faults.get(path[:3], 0) * (call == "write"))
        with pytest.raises(DiskUnavailable, match=r"write \(in /a\); .*write \(in /b\)") as refused:
            await put_blocks(store, noise(1))
        assert as_s3_error(refused.value).status == 503
        del faults["/a/"]
        await put_blocks(store, noise(1))
        assert directory(store, "a").disk.state is DiskState.WORKING
        await assert_stored(store, [noise(1)])


@pytest.mark.tier("medium")
@simulated
async def test_no_client_notices_a_disk_that_has_begun_to_fail_at_the_sync():
    host, objects = two_disks(), {f"k{n}": noise(n, 30 * BLOCK_BYTES) for n in range(4)}
    async with host.running() as running:
        await running.bucket()
        host.files.fail_if(failing(("sync",), errno.EIO, "/b/"))
        await running.put(**objects)
        store = store_of(running)
        assert directory(store, "b").disk.state is DiskState.FAILED
        assert places(store, b"".join(objects.values())) == {"/a"}
        assert await running.objects() == objects


@simulated
async def test_a_failed_sync_of_blocks_that_are_no_longer_at_hand_is_not_acknowledged():
    files = SimFiles()
    async with simulated_store(files) as store:
        (content,) = destined_for(store, "a", 1)
        with store.begin_write() as write:
            await write.add([(named(content), [content])], compress=False, sync=False)
            for fault in (failing(("sync",), errno.EIO, "/a/"), None):
                files.fail_if(fault)
                with pytest.raises(DiskUnavailable, match="injected into sync"):
                    await write.sync()
        await put_blocks(store, content)
        assert places(store, content, len(content)) == {"/b"}


@simulated
async def test_a_folder_with_another_owner_stays_reported_until_it_is_given_back():
    files = SimFiles()
    async with simulated_store(files) as store:
        disk, (first, second) = directory(store, "a").disk, destined_for(store, "a", 2)
        await put_blocks(store, first)
        files.fail_if(failing(("open",), errno.EACCES, "/a/packs/"))
        await put_blocks(store, second)
        await disk.examine()
        assert (disk.state, disk.health.evidence.reason) == (DiskState.FAILED, "injected into open")
        files.fail_if(None)
        await disk.examine()
        assert disk.state is DiskState.WORKING


async def test_a_hung_disk_holds_up_only_its_own_writers(tmp_path, monkeypatch):
    monkeypatch.setattr("garage_lite.core.disk.waiting.WATCH_SECONDS", 0.01)
    files = FaultyFiles(LocalFiles())
    hung = files.disk(tmp_path / "a")
    async with packed_blocks(files, tmp_path, names=("a", "b"), fsync=False) as store:
        first, second, third = destined_for(store, "a", 3)
        others, disk = destined_for(store, "b", 3), directory(store, "a").disk
        try:
            hung.hang(cached_too=True)
            waiting = asyncio.ensure_future(put_blocks(store, first))
            await until_async(lambda: hung.waiting)
            await put_blocks(store, *others)
            for thread in disk.operations:
                disk.operations[thread] -= int(monitor.SLOW_SECONDS * 1e6)
            await put_blocks(store, second)
            assert not waiting.done() and hung.waiting == 1
            for thread in disk.operations:
                disk.operations[thread] -= int(monitor.STALL_SECONDS * 1e6)
            await waiting
            await put_blocks(store, third)
        finally:
            files.recover()
        await until_async(lambda: disk.state is DiskState.WORKING)
        assert not any(pack.unresolved for pack in store.packs.appender.open_packs.values())
        assert places(store, first + second + third, len(first)) == {f"{tmp_path}/b"}
        await assert_stored(store, [first, second, third, *others])


# --- a pool of disks, on which a file can't grow beyond its own disk


@simulated
async def test_a_new_pack_is_tried_when_the_open_one_cannot_grow():
    files = SimFiles()
    async with simulated_store(files, names=("a",)) as store:
        await put_blocks(store, noise(1))
        (full,) = (path for path in files.paths() if path.endswith(".pack"))
        files.fail_if(failing(("write",), errno.ENOSPC, full))
        await put_blocks(store, noise(2))
        await assert_stored(store, [noise(1), noise(2)])
        assert directory(store, "a").disk.state is DiskState.WORKING


@simulated
async def test_refused_writes_are_reported_whatever_the_free_space_says():
    files = SimFiles()
    async with simulated_store(files, names=("a",)) as store:
        await put_blocks(store, noise(0))
        files.fail_if(failing(("write",), errno.ENOSPC, "/a/packs/"))
        for seed in range(1, 6):
            with pytest.raises(DiskFull):
                await put_blocks(store, noise(seed))
        await store.disks.examine()
        assert directory(store, "a").disk.state is DiskState.FULL
        assert await store.space.refusal() == "disk full: /a has no room for more blocks"
        assert len(files.names("/a/packs")) == 2, "refused writes leave one empty pack at most"
        files.fail_if(None)
        await put_blocks(store, noise(1))
        assert await store.space.refusal() is None


# --- disks that must not be changed


@pytest.mark.parametrize(
    "event", [DiskEvent.EMPTYING_STARTED, DiskEvent.FOUND_READ_ONLY, DiskEvent.VANISHED]
)
@simulated
async def test_a_disk_that_must_not_change_loses_nothing_to_deletes_or_upkeep(event):
    files = SimFiles()
    async with simulated_store(files) as store:
        single, *contents = destined_for(store, "a", 7, 20_000)
        await put_files(store, [(named(single), [single])], compress=False)
    async with simulated_store(files, seed=1) as store:
        a = directory(store, "a")
        await put_blocks(store, *contents)
        _, copies = await store.unindexed.next_leaf(a, 0)
        await store.compaction.retire(list(store.packs.appender.open_packs.values()))
        a.disk.note(event)
        calls = []
        files.fail_if(lambda call, path: calls.append((call, path)))
        for content in contents[1:]:
            await store.delete(named(content))
            assert store.index.location(named(content)) is None
        await compact_once(store)
        with pytest.raises(DiskUnavailable):
            await convert(store, a, copies)
        await put_blocks(store, noise(1000))
        assert not [each for each in calls if each[0] in CHANGES and each[1].startswith("/a/")]
        a.disk.note(DiskEvent.EMPTYING_STOPPED)
        await a.disk.examine()
        await store.use_returned_disks()
        await maintain(store)
        left = sum(files.allocated_bytes(f"/a/packs/{name}") for name in files.names("/a/packs"))
        assert left < 40_000, "the space comes back without a restart"
        await assert_stored(store, contents[:1])
