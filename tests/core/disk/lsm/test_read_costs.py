"""Estimates of dead rows and reads of block lists decode only the pages that can matter."""

import asyncio

import pytest

from garage_lite.core.disk.lsm.store import MetadataOptions
from garage_lite.core.model.rowkeys import after_prefix, page_row, pages_prefix
from garage_lite.core.table.specs import SUFFIX_BYTES
from tests.core.disk.lsm.decoded_pages import decoded_pages
from tests.core.disk.lsm.metadata_world import open_store
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

OPTIONS = MetadataOptions(suffix_bytes=SUFFIX_BYTES, memtable_bytes=16 << 20)
BUCKET = b"b" * 32


async def write(store, numbers, value):
    for at in range(0, len(numbers), 1000):
        await store.commit([(b"\xf0\x00%06d" % each, value) for each in numbers[at : at + 1000]])
        await asyncio.sleep(20)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("cause", ["more deletions", "little space", "a range drop"])
def test_a_large_sstable_is_estimated_again_only_when_that_can_matter(cause, monkeypatch):
    async def scenario():
        pages, store = decoded_pages(monkeypatch), await open_store(SimFiles(), OPTIONS)
        await write(store, range(30_000), b"value")
        await store.flush()
        await write(store, range(30_000, 30_100), b"value")
        pages.clear()
        await write(store, range(30_100, 32_000), b"value")
        assert not pages
        if cause == "a range drop":
            await store.drop_range(b"\xf0\x00000000", b"\xf0\x00015000")
        else:
            store.reclaim_early_if(lambda: cause == "little space")
            await write(store, range(5_000 if cause == "little space" else 12_000), None)
        await asyncio.sleep(60)
        assert store.status().rows < 30_000
        await store.close()

    run(scenario())


def test_a_block_list_is_read_only_from_the_sstables_that_have_a_part_of_it(monkeypatch):
    def key(data, end):
        return page_row(BUCKET, bytes([data]) * 16, end=end)

    async def scenario():
        pages, files = decoded_pages(monkeypatch), SimFiles()
        store = await open_store(files, OPTIONS)

        def read(start, last):
            end = after_prefix(pages_prefix(BUCKET, bytes([last]) * 16))
            return [value for _, values in store.scan(start, end) for value in values]

        for rows in (
            [(key(4, 1), b"alone"), (key(5, 1), b"first"), (key(5, 2), b"removed")],
            [(key(5, 2), None)],
            [(key(5, 3), b"last")],
        ):
            await store.commit([(key(1, 1), b"low"), *rows, (key(9, 1), b"high")])
            await store.flush()
        await store.close()
        store = await open_store(files, OPTIONS)
        pages.clear()
        assert read(key(4, 1), 4) == [b"alone"]
        assert len(pages) == 2, "one page of the index, and one of rows"
        assert read(key(5, 0), 5) == [b"first", b"last"]
        assert read(key(5, 2), 5) == [b"last"]
        assert read(key(3, 1), 9) == [b"alone", b"first", b"last", b"high"]
        await store.close()

    run(scenario())
