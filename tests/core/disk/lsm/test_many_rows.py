"""Tests that reads cost no more with ten times as many rows.

A hit decodes one or two blocks, and a miss costs almost nothing.
"""

from __future__ import annotations

import random
import tracemalloc
from dataclasses import replace
from unittest.mock import patch

import pytest

from garage_lite.core.disk.lsm import sstable_files
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.limits import MEMORY_ROW_CACHE
from garage_lite.core.lsm.sstable import decode_block
from tests.core.disk.lsm.metadata_world import SMALL, open_store
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

READS = 100
PER_HIT_MAX = 2.5
PER_MISS_MAX = 0.4
OPTIONS = replace(
    SMALL,
    memtable_bytes=60_000,
    log_file_bytes=1 << 20,
    sstable_rows_max=4000,
    fan_in=4,
    block_cache_bytes=0,
)


def key(number: int) -> bytes:
    return b"\x20\x00%08d" % number


async def filled(count: int) -> MetadataStore:
    """Return a store with even-numbered keys, shuffled so that all SSTable key ranges overlap."""
    store = await open_store(SimFiles(), OPTIONS)
    numbers = list(range(0, 2 * count, 2))
    random.Random(count).shuffle(numbers)
    for start in range(0, count, 500):
        await store.room()
        await store.commit([(key(n), b"%d" % n * 3) for n in numbers[start : start + 500]])
    await store.flush()
    return store


def cost(store: MetadataStore, numbers: list[int], present: bool) -> float:
    """Return the average number of blocks decoded per read."""
    with patch.object(sstable_files, "decode_block", wraps=decode_block) as decoded:
        for number in numbers:
            assert store.get(key(number)) == (b"%d" % number * 3 if present else None)
    return decoded.call_count / len(numbers)


def test_a_read_decodes_as_few_blocks_among_many_rows_as_among_few() -> None:
    async def main(count: int) -> None:
        store = await filled(count)
        chance = random.Random(1)
        there = [2 * chance.randrange(count) for _ in range(READS)]
        assert cost(store, there, present=True) <= PER_HIT_MAX
        assert cost(store, [number + 1 for number in there], present=False) <= PER_MISS_MAX
        await store.close()

    for count in (3_000, 30_000):
        run(main(count))


@pytest.mark.tier("slow")
def test_what_segments_remember_is_bounded() -> None:
    async def main() -> None:
        store = await filled(4000)
        tracemalloc.start()
        try:
            for read in (store.get, store.with_prefix):
                for number in range(8000):
                    assert bool(read(key(number))) == (number % 2 == 0)
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        await store.close()
        assert peak < 2 * MEMORY_ROW_CACHE

    run(main())
