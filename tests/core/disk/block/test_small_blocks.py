"""Tests that the small-block cache is bounded, keeps recent reads, and drops deleted blocks."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.disk.block.context import SMALL_BLOCK_BYTES_MAX
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import BlockMissing
from garage_lite.core.lsm.cache import ByteCache
from tests.core.block_files import put_files
from tests.core.blocks_on_disk import named, noise, put_batch
from tests.core.pack_world import packed_blocks


@pytest.fixture
async def store(tmp_path):
    async with packed_blocks(LocalFiles(), tmp_path) as store:
        yield store


@pytest.fixture(params=[put_batch, put_files], ids=["packs", "single files"])
def put_with_cache(request):
    async def put(store, cache_bytes, contents):
        store.context.small_cache = ByteCache(cache_bytes)
        await request.param(store, [(named(one), [one]) for one in contents], compress=False)

    return put


async def is_cached(store, content):
    before = store.context.io.read_bytes
    assert await store.get(named(content)) == content
    return store.context.io.read_bytes == before


async def test_it_holds_what_was_used_last(store, put_with_cache):
    a, b, c = contents = [noise(seed, 1000) for seed in range(3)]
    await put_with_cache(store, 2800, contents)
    found = [await is_cached(store, one) for one in (a, b, a, c, a, b)]
    assert found == [False, False, True, False, True, False]


async def test_concurrent_reads_cache_a_block_once_and_deletion_drops_it(store, put_with_cache):
    content = noise(1, 1000)
    await put_with_cache(store, 10_000, [content])
    await asyncio.gather(*(store.get(named(content)) for _ in range(3)))
    assert store.context.small_cache.bytes == 1400, "the entry itself counts too"
    await store.delete(named(content))
    assert store.context.small_cache.bytes == 0
    with pytest.raises(BlockMissing):
        await store.get(named(content))


async def test_big_ones_are_left_to_the_system(store, put_with_cache):
    small, big = noise(1, SMALL_BLOCK_BYTES_MAX), noise(2, SMALL_BLOCK_BYTES_MAX + 1)
    await put_with_cache(store, 10 * SMALL_BLOCK_BYTES_MAX, [small, big])
    found = [await is_cached(store, one) for one in (small, big, small, big)]
    assert found == [False, False, True, False]
