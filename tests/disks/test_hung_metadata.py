"""A metadata disk that stops answering."""

import asyncio

import pytest

from garage_lite.core.disk.lsm import live_files, loop_reads
from garage_lite.core.errors import DiskNotResponding, NoSuchKey
from garage_lite.core.health.disks import DiskState
from garage_lite.core.lsm.bloom import CheckedFilter
from garage_lite.core.workers.runtime.job_files import JobFiles
from tests.disks.hung_node import faulty_host, hung_node
from tests.services.backup.world import content
from tests.sim.index import ENTRIES, Question, ask
from tests.support.waiting import until_async


@pytest.fixture
def host(monkeypatch):
    monkeypatch.setattr(loop_reads, "BRIEF_SECONDS", 0.005)
    return faulty_host(monkeypatch)


async def at_rest(box):
    await until_async(lambda: not (box.node.metadata.busy or box.disk().operations))


async def test_writes_fail_while_the_disk_hangs_and_nothing_acknowledged_is_lost(host):
    faulty = host.files.disk("/node/meta")
    async with hung_node(host) as box:
        await box.put(old=content(1), replaced=content(2))
        metadata = box.node.metadata
        await at_rest(box)
        faulty.hang()
        written = asyncio.create_task(box.put(replaced=content(3)))
        await until_async(lambda: metadata.busy and faulty.waiting)
        queued = asyncio.create_task(box.put(queued=b"small"))
        await until_async(lambda: metadata._waiting)
        await box.stall(faulty)
        for task in (written, queued, box.put(later=content(4)), metadata.snapshot("now")):
            with pytest.raises(DiskNotResponding):
                await task
        assert box.disk().state is DiskState.NOT_RESPONDING
        assert not metadata._waiting
        await metadata.is_alive()
        assert await box.objects() == {"old": content(1), "replaced": content(2)}

        faulty.recover()
        await at_rest(box)
        await box.put(new=content(5))
        await box.disk().examine()
        assert box.disk().state is DiskState.WORKING
        found = await box.objects()
        assert found.pop("replaced") in (content(2), content(3))
        assert found == {"old": content(1), "new": content(5)}
        assert not metadata.status().failed
        before = await box.objects()
    async with hung_node(host) as box:
        assert await box.objects() == before
        assert not box.node.losses.open


@pytest.mark.parametrize("blocks", [2, pytest.param(100, marks=pytest.mark.tier("medium"))])
async def test_an_upload_whose_last_record_hangs_keeps_its_blocks(host, monkeypatch, blocks):
    """Its version appears when the disk answers. The longer upload has a pending row."""
    faulty = host.files.disk("/node/meta")
    async with hung_node(host) as box:
        await box.bucket()
        metadata, store = box.node.metadata, box.node.storage.blocks.store
        write, referenced = metadata._wal.write, []

        def hang_at_version(entries):
            if any(b"the key" in payload for payload, _ in entries):
                referenced.extend(store.leases._holders)
                faulty.hang()
            return write(entries)

        monkeypatch.setattr(metadata._wal, "write", hang_at_version)
        put = asyncio.create_task(box.put(**{"the key": content(1, blocks)}))
        await box.stall(faulty)
        with pytest.raises(DiskNotResponding):
            await put
        assert referenced
        assert all(store.local_state(block).leased for block in referenced)
        monkeypatch.setattr(metadata._wal, "write", write)
        faulty.recover()
        await until_async(lambda: not store.local_state(referenced[0]).leased)
        assert all(store.local_state(block).live for block in referenced)
        assert await box.objects() == {"the key": content(1, blocks)}


async def flushed(host):
    async with hung_node(host) as box:
        await box.put(**{f"{number:04}": content(number, 1)[:900] for number in range(40)})
        await box.node.metadata.flush()


async def test_a_disk_that_spins_up_delays_requests_and_leaves_the_loop_free(host):
    faulty = host.files.disk("/node/meta")
    await flushed(host)
    async with hung_node(host) as box:
        bucket = await box.bucket()
        await forget_cached_rows(box)
        faulty.hang()
        tasks = [
            asyncio.create_task(box.node.objects.head(bucket.id, b"0007")),
            asyncio.create_task(box.node.listing.objects(bucket.id)),
            asyncio.create_task(box.node.metadata.flush()),
        ]
        await box.stall(faulty, seconds=20)
        assert box.node.metadata.status().sstables
        await box.node.metadata.is_alive()
        assert not any(task.done() for task in tasks)
        faulty.recover()
        version, page, _ = await asyncio.gather(*tasks)
        assert (version.size, len(page.entries)) == (900, 40)
        assert box.disk().state is DiskState.WORKING


async def test_a_query_of_the_file_index_leaves_the_loop_free_and_keeps_the_index(host, caplog):
    caplog.set_level("INFO", "garage_lite.core.disk.file_index")
    faulty = host.files.disk("/node/meta")
    async with hung_node(host) as box:
        await box.put(a=b"first")
        question = Question(ENTRIES, await box.bucket())
        before = await ask(box.node, question)
        await box.node.metadata.flush()
        await forget_cached_rows(box)
        faulty.hang()
        asking = asyncio.create_task(ask(box.node, question))
        await box.stall(faulty)
        with pytest.raises(DiskNotResponding):
            await asking
        faulty.recover()
        await at_rest(box)
        assert await ask(box.node, question) == (before.value, False)
        assert "built again" not in caplog.text


async def forget_cached_rows(box):
    """The workers are stopped, because their reads would hold the loop and this test."""
    await box.node.workers.stop()
    await at_rest(box)
    access, live = box.node.metadata._access, box.node.metadata._live_files
    access.blocks = access.indexes = None
    live._publish(live.manifest)


@pytest.mark.parametrize("is_filter_in_file", [False, True])
async def test_an_uncached_read_of_a_hung_disk_fails_and_is_no_damage(
    host, monkeypatch, is_filter_in_file
):
    faulty = host.files.disk("/node/meta")
    if is_filter_in_file:
        monkeypatch.setattr(live_files, "MEMORY_BLOOM_FILTERS", 0)
    async with hung_node(host) as box:
        await box.put(a=b"first")
        metadata, bucket = box.node.metadata, await box.bucket()
        await metadata.flush()
        await forget_cached_rows(box)
        live = metadata._live_files
        sstables = list(live.opened.values())
        assert {isinstance(each.words, CheckedFilter) for each in sstables} == {is_filter_in_file}
        faulty.hang()
        head = asyncio.create_task(box.node.objects.head(bucket.id, b"a"))
        await box.stall(faulty)
        with pytest.raises(DiskNotResponding):
            await head
        with pytest.raises(DiskNotResponding):
            box.node.state.get("owner")
        # A filter in memory still rules the key out. One in its file matches every key.
        with pytest.raises(DiskNotResponding if is_filter_in_file else NoSuchKey):
            await box.node.objects.head(bucket.id, b"absent")
        faulty.recover()
        await at_rest(box)
        assert await box.objects() == {"a": b"first"}
        status = metadata.status()
        assert (status.damage, status.repairs) == ((), 0)
        assert not any(each.is_suspect for each in sstables)


async def test_the_loop_waits_for_a_read_only_until_the_disk_has_stalled(host, monkeypatch):
    faulty = host.files.disk("/node/meta")
    async with hung_node(host) as box:
        await box.node.metadata.flush()
        await forget_cached_rows(box)
        monkeypatch.setattr("garage_lite.core.disk.monitor.STALL_SECONDS", 0.02)
        faulty.hang()
        with pytest.raises(DiskNotResponding):
            box.node.state.get("owner")


async def test_a_job_file_on_a_hung_disk_fails_and_is_not_written_twice_at_once(host):
    faulty = host.files.disk("/node/meta")
    async with hung_node(host) as box:
        jobs = JobFiles(box.node.monitored_files, "/node/meta/jobs")
        await at_rest(box)
        faulty.hang()
        first = asyncio.create_task(jobs.save("job", 1))
        await until_async(lambda: box.disk().operations)
        await box.stall(faulty)
        for save in (first, jobs.save("job", 2)):
            with pytest.raises(OSError, match="not responding"):
                await save
        faulty.recover()
        await at_rest(box)
        await until_async(lambda: not box.disk()._runs.is_stalled)
        await jobs.save("job", 3)
        assert await jobs.read("job") == 3
