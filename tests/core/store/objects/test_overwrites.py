"""Tests that reads and writes of a key do not get more expensive as it is overwritten."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest

from garage_lite.core.disk.lsm import sstable_files
from garage_lite.core.lsm.memtable import Memtable
from garage_lite.core.store.listing.service import Listing
from tests.core.store.world import World

FLUSHED_ROWS_MAX = 25
"""Each flush of the memtable leaves one version of the key and one deletion until a merge."""


async def rows_read(w, work):
    """Return how many rows and deletions `work` takes from the memtables and the SSTables."""
    total = 0
    with_prefix, read_into = Memtable.with_prefix, sstable_files.LiveSSTable.read_into

    def counted_prefix(*args):
        nonlocal total
        keys = with_prefix(*args)
        total += len(keys)
        return keys

    def counted_read(table, prefix, end, rows, *args):
        nonlocal total
        reached = read_into(table, prefix, end, rows, *args)
        total += len(rows)
        return reached

    def counted(blocks):
        def batches(*args):
            nonlocal total
            for batch in blocks(*args):
                total += len(batch[0])
                yield batch

        return batches

    file = sstable_files.SSTableFile
    with (
        patch.object(Memtable, "with_prefix", counted_prefix),
        patch.object(Memtable, "blocks", counted(Memtable.blocks)),
        patch.object(sstable_files.LiveSSTable, "read_into", counted_read),
        patch.object(file, "blocks", counted(file.blocks)),
    ):
        await work
    return total


async def costs(w):
    """Return the rows read by a PUT, a GET and a LIST of the key."""

    async def get():
        assert await w.get(b"key") == b"last"

    async def listing():
        page = await Listing(w.tables).objects(w.bucket.id)
        assert len(page.entries) == 1

    return [await rows_read(w, work) for work in (w.put(b"key", b"last"), get(), listing())]


@pytest.mark.parametrize(("writers", "count"), [(1, 300), (30, 3000)])
async def test_an_overwritten_key_costs_the_same_at_the_end(tmp_path, writers, count):
    async with World(tmp_path) as w:
        await w.put(b"key", b"first")
        at_start = await costs(w)
        for _ in range(count // writers):
            await asyncio.gather(*(w.put(b"key", b"next") for _ in range(writers)))
        assert await costs(w) == at_start
        assert all(at_start)


async def test_the_cost_does_not_grow_after_a_flush_or_a_restart(tmp_path):
    async def overwrite(w):
        for _ in range(100):
            await w.put(b"key", b"next")

    async with World(tmp_path) as w:
        await overwrite(w)
        await w.metadata.flush()
        await w.put(b"key", b"next")
        at_start = await costs(w)
        assert max(at_start) <= FLUSHED_ROWS_MAX
        await overwrite(w)
        assert await costs(w) == at_start
    async with World(tmp_path) as w:
        w.clock.us += 10**9
        assert max(await costs(w)) <= FLUSHED_ROWS_MAX
