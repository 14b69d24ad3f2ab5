"""Fills nodes with many objects by writing their rows directly to the metadata store."""

from __future__ import annotations

import asyncio
import hashlib
import itertools
import multiprocessing
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from typing import Any

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.sstable_files import SSTableLimits
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.limits import MIB
from garage_lite.core.lsm.compaction import FAN_IN
from garage_lite.core.lsm.merge import reblock
from garage_lite.core.lsm.sstable import BLOCK_BYTES, BLOCK_ROWS
from garage_lite.core.model.objects import ObjectMeta, ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp, inline_row, object_prefix, object_row
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.system import SystemClock, SystemEntropy

META = ObjectMeta((("content-type", "image/jpeg"), ("x-amz-meta-mtime", "1700000000.123456")))
EPOCH_US = 1_700_000_000_000_000
INLINE_BYTES = 100
STORED_ROW_BYTES = 64
"""About what a row takes in an SSTable."""


def scattered(number: int) -> bytes:
    """Return an object key such that consecutive numbers sort far apart."""
    return b"photos/%016x.jpg" % (number * 0x9E3779B97F4A7C15 & (1 << 64) - 1)


def version_id(number: int) -> VersionId:
    return VersionId(hashlib.blake2b(number.to_bytes(8, "big"), digest_size=16).digest())


def inline_content(number: int) -> bytes:
    return version_id(number)[:4] * (INLINE_BYTES // 4)


def rows_of(bucket: BucketId, key: bytes, number: int) -> list[tuple[bytes, bytes | None]]:
    """Return the two rows of an inline object. The bucket counters do not include it."""
    stamp = VersionTimestamp(EPOCH_US + number, 0, version_id(number))
    version = ObjectVersion(
        stamp,
        VersionKind.INLINE,
        EPOCH_US // 1000 + number,
        INLINE_BYTES,
        version_id(number),
        null=True,
        supersedes=Supersedes.ALL,
        meta=META,
    )
    return [
        (object_row(object_prefix(bucket, key), stamp), version.encode()),
        (inline_row(bucket, stamp.id), inline_content(number)),
    ]


async def opened(metalog: str) -> MetadataStore:
    options = MetadataOptions(suffix_bytes=SUFFIX_BYTES)
    return await MetadataStore.open(LocalFiles(), metalog, SystemClock(), SystemEntropy(), options)


def run_sizes(count: int, per_flush: int) -> list[tuple[int, int]]:
    """Return the tier and the objects of each run that merges leave of `count`, oldest first."""
    flushes, rest = divmod(count, per_flush)
    runs, tier = [], 0
    while flushes:
        flushes, unmerged = divmod(flushes, FAN_IN)
        runs = [(tier, per_flush * FAN_IN**tier)] * unmerged + runs
        tier += 1
    tier, newest = runs.pop() if runs else (0, 0)
    return [*runs, (tier, newest + rest)]


def _in_order(rows: dict[bytes, bytes]) -> Iterator[tuple[list[bytes], list[bytes]]]:
    keys = sorted(rows)
    for at in range(0, len(keys), BLOCK_ROWS):
        some = keys[at : at + BLOCK_ROWS]
        yield some, [rows[key] for key in some]


async def add_sorted_runs(
    store: MetadataStore, runs: Iterable[tuple[int, dict[bytes, bytes]]]
) -> None:
    """Write SSTables for runs, which are given oldest first as a tier and rows.

    The store's own rows count as newer. It can only be closed afterwards.
    """
    await store.flush()
    compactor, live, options = (
        store._compactor,
        store._live_files,
        MetadataOptions(suffix_bytes=SUFFIX_BYTES),
    )
    await compactor.stop()
    own, stored_bytes = len(live.manifest.sstables), 0
    for tier, rows in runs:
        stored_bytes += STORED_ROW_BYTES * len(rows)
        size = min(max(8 * MIB, stored_bytes // 16), options.sstable_bytes_max)  # as in a merge
        limits, run = SSTableLimits(options.sstable_rows_max, size), next(live.numbers)
        batches = reblock(_in_order(rows), BLOCK_ROWS, BLOCK_BYTES)
        for place in itertools.count(own):
            steps = compactor._write(batches, limits, run, tier)
            while not (done := compactor._slice(steps)):
                pass
            if (made := done[0]).entry is None:
                break

            def insert(sstables, place=place, entry=made.entry):
                return *sstables[:place], entry, *sstables[place:]

            await live.change(insert, made.opened, 0, lambda: None)


def apart(function: Callable[..., Any], *arguments: Any) -> Any:
    """Run an async function in a separate process and return its result."""
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(1, mp_context=context) as pool:
        return pool.submit(_run, function, *arguments).result()


def _run(function: Callable[..., Any], *arguments: Any) -> Any:
    return asyncio.run(function(*arguments))
