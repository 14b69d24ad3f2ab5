"""Fills nodes with many objects by writing their rows directly to the metadata store.

This is twenty times as fast as PUT requests. The bucket counters do not include these objects.
"""

from __future__ import annotations

import asyncio
import hashlib
import multiprocessing
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from typing import Any

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.lsm.compaction import choose
from garage_lite.core.model.objects import ObjectMeta, ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp, inline_row, object_prefix, object_row
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.system import SystemClock, SystemEntropy
from tests.waiting import until_async

META = ObjectMeta((("content-type", "image/jpeg"), ("x-amz-meta-mtime", "1700000000.123456")))
EPOCH_US = 1_700_000_000_000_000
INLINE_BYTES = 100


def scattered(number: int) -> bytes:
    """Return an object key such that consecutive numbers sort far apart."""
    return b"photos/%016x.jpg" % (number * 0x9E3779B97F4A7C15 & (1 << 64) - 1)


def version_id(number: int) -> VersionId:
    return VersionId(hashlib.blake2b(number.to_bytes(8, "big"), digest_size=16).digest())


def inline_content(number: int) -> bytes:
    return version_id(number)[:4] * (INLINE_BYTES // 4)


def rows_of(bucket: BucketId, key: bytes, number: int) -> list[tuple[bytes, bytes | None]]:
    """Return the two rows of an inline object."""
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
    options = MetadataOptions(suffix_bytes=SUFFIX_BYTES, pause=time.sleep)
    return await MetadataStore.open(LocalFiles(), metalog, SystemClock(), SystemEntropy(), options)


async def compacted(store: MetadataStore) -> None:
    """Wait until no merge runs or is due."""
    live = store._live_files
    await until_async(lambda: not choose(live.manifest.sstables, ()), 86_400, pause=0.25)


def apart(function: Callable[..., Any], *arguments: Any) -> Any:
    """Run an async function in a separate process and return its result."""
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(1, mp_context=context) as pool:
        return pool.submit(_run, function, *arguments).result()


def _run(function: Callable[..., Any], *arguments: Any) -> Any:
    return asyncio.run(function(*arguments))
