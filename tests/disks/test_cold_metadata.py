"""Reads of rows that are not cached leave the event loop to other requests."""

import asyncio
import errno
import threading

import pytest

from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.lsm import merge
from garage_lite.core.model.ordering import Order, Search
from garage_lite.core.model.rowkeys import Table, after_prefix, catalog_row, in_bucket
from garage_lite.core.store.files.index_messages import EntriesQuery
from garage_lite.core.store.files.indexed import indexed_listing
from garage_lite.core.store.files.search import View
from garage_lite.core.table.listing.summary import SummaryRequest
from garage_lite.core.table.prefix_skip import Delimiter
from tests.core.blocks_on_disk import noise
from tests.disks.faulty_files import _FaultyFile
from tests.disks.hung_node import faulty_host, hung_node
from tests.support.objects import put
from tests.support.waiting import until_async

pytestmark = pytest.mark.tier("medium")

FOLDERS = [b"folder %d/" % number for number in range(6)]
KEYS = [b"%s%02d" % (folder, number) for folder in FOLDERS for number in range(3)]


class ColdDisk:
    """Nothing is cached, and a read ends only once the loop has run, or has failed to."""

    def __init__(self, monkeypatch, flushed):
        self.seeks = self.stalls = 0
        self.errors = []
        self.patience_seconds = 2
        loop, read_at = asyncio.get_running_loop(), _FaultyFile.read_at

        def slow_read(file, offset, length):
            if "/segment-" in file._path and "background" not in threading.current_thread().name:
                has_run = threading.Event()
                loop.call_soon_threadsafe(has_run.set)
                self.seeks += 1
                self.stalls += not has_run.wait(0.005 if self.stalls else self.patience_seconds)
                if self.errors:
                    raise self.errors.pop()
            return read_at(file, offset, length)

        monkeypatch.setattr(_FaultyFile, "read_at", slow_read)
        monkeypatch.setattr(_FaultyFile, "read_cached", lambda *_: None)
        access, live = flushed.metadata._access, flushed.metadata._live_files
        access.blocks = access.indexes = None
        live._publish(live.manifest)


@pytest.fixture
async def flushed(monkeypatch):
    """A node without workers, whose objects are in three sorted runs."""
    host = faulty_host(monkeypatch)
    host.files.disk("/node/meta")
    async with hung_node(host) as box:
        await box.node.workers.stop()
        bucket = await box.bucket()
        for run in range(3):
            await asyncio.gather(*(put(box.node, bucket, key, key) for key in KEYS[run::3]))
            await box.node.metadata.flush()
        await until_async(lambda: not box.disk().operations)
        yield box.node
        monkeypatch.undo()


@pytest.mark.parametrize("has_cache", [True, False])
async def test_listings_and_lookups_never_hold_the_loop_during_a_seek(
    flushed, monkeypatch, has_cache
):
    """Where the cache can't be asked, it takes one slow read to find out that the disk is cold."""
    bucket, disk = flushed.catalog.resolve("photos").id, ColdDisk(monkeypatch, flushed)
    flushed.metadata._files._has_cache = has_cache
    if not has_cache:
        disk.patience_seconds = 0.005
        await flushed.tables.get(catalog_row(Table.BUCKET, bucket))
        disk.patience_seconds, disk.stalls = 2, 0
    assert [each.key for each in (await flushed.listing.objects(bucket)).entries] == KEYS
    assert (await flushed.listing.objects(bucket, delimiter=b"/")).prefixes == FOLDERS
    assert (await flushed.listing.versions(bucket, delimiter=b"/")).prefixes == FOLDERS
    assert (await flushed.objects.head(bucket, KEYS[7])).size == len(KEYS[7])
    assert disk.seeks >= 20 and disk.stalls == 0


async def test_the_file_index_is_built_and_read_without_holding_the_loop(flushed, monkeypatch):
    bucket, disk = flushed.catalog.resolve("photos").id, ColdDisk(monkeypatch, flushed)
    indexes, view = flushed.tables.replica.file_indexes, View(b"", Order(), Search("0"))
    assert await indexes.build_step(bucket)
    await flushed.metadata.flush()
    before = disk.seeks
    found = await indexed_listing(flushed.listing, bucket, EntriesQuery([b""], view), build=False)
    assert {each.key for each in found.entries} == {FOLDERS[0], *KEYS}
    assert disk.seeks >= before + len(KEYS) and disk.stalls == 0


@pytest.mark.parametrize("summary", [None, SummaryRequest(False, True, 100)])
@pytest.mark.parametrize("delimiter", [b"", b"/"])
async def test_a_replica_gives_the_same_response_from_a_cold_disk(
    flushed, monkeypatch, delimiter, summary
):
    start = in_bucket(Table.OBJECT, flushed.catalog.resolve("photos").id)
    query = start, after_prefix(start), Delimiter(0, delimiter, False), 100, summary
    warm = await flushed.tables.replica.ranges.read_for_listing(*query)
    disk = ColdDisk(monkeypatch, flushed)
    assert await flushed.tables.replica.ranges.read_for_listing(*query) == warm
    assert warm.rows and disk.seeks and not disk.stalls


async def test_a_scan_through_deletions_continues_where_it_was(flushed, monkeypatch):
    monkeypatch.setattr(merge, "DELETIONS_PER_EMPTY_BATCH", 1)
    store, keys = flushed.metadata, [b"\xee\0%04d" % number for number in range(300)]
    for rows in ([(key, noise(0, 200)) for key in keys], [(key, None) for key in keys[1:-1]]):
        for at in range(0, len(rows), 50):
            await store.commit(rows[at : at + 50])
        await store.flush()
    disk, starts = ColdDisk(monkeypatch, flushed), []

    def scan(start, end):
        starts.append(start)
        return store.scan(start, end)

    found = [key async for some, _ in RowScan(scan, b"\xee", b"\xef") for key in some]
    assert found == [keys[0], keys[-1]] and disk.seeks and not disk.stalls
    assert any(keys[1] < start < keys[-2] for start in starts)


async def test_a_read_that_fails_on_a_thread_is_repeated_with_parity(flushed, monkeypatch):
    bucket = flushed.catalog.resolve("photos").id
    ColdDisk(monkeypatch, flushed).errors = [OSError(errno.EIO, "bad sector")]
    assert [each.key for each in (await flushed.listing.objects(bucket)).entries] == KEYS
    await until_async(lambda: flushed.metadata.status().repairs)
