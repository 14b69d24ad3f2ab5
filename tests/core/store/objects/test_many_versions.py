"""Counts the rows and SSTable blocks that operations read on a key with 100,000 versions.

An operation that read the noncurrent versions would read thousands of blocks.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import get_ident
from typing import Any
from unittest.mock import patch

import pytest

from garage_lite.core.disk.lsm import sstable_files
from garage_lite.core.ids import VersionId
from garage_lite.core.lsm.sstable import decode_block
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    VersionTimestamp,
    counter_row,
    deep_version_row,
    inline_row,
    object_prefix,
    object_row,
)
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.delete import DeleteKey, DeleteResult
from tests.core.store.world import World

KEY = b"key"
VERSIONS = 100_000
OLDEST_US = 1_600_000_000_000_000
BLOCKS_MAX = 60
"""Maximum number of blocks that one operation may decode.

An operation reads about ten rows, each from at most one block in each of a few SSTables. A page of
1,000 rows adds 35 blocks.
"""


def old(number: int) -> ObjectVersion:
    stamp = VersionTimestamp(OLDEST_US + number, 0, VersionId(number.to_bytes(16, "big")))
    if number == 0:
        return ObjectVersion(stamp, VersionKind.INLINE, 0, 1, bytes(16), supersedes=Supersedes.ALL)
    return ObjectVersion(stamp, VersionKind.INLINE, number, 1, bytes(16), null=False)


async def plant_versions(w: World) -> None:
    """Write the versions as if put one by one, the oldest before versioning was enabled."""
    prefix = object_prefix(w.bucket.id, KEY)
    rows: list[tuple[bytes, bytes | None]] = []
    for number in range(VERSIONS):
        version = old(number)
        rows.append((object_row(prefix, version.timestamp), version.encode()))
        if len(rows) == 4000:
            await w.metadata.room()
            w.metadata.commit(rows)
            rows = []
    rows.append((deep_version_row(object_row(prefix, old(0).timestamp)), b"\x01"))
    rows += [(inline_row(w.bucket.id, old(n).id), b"x") for n in (0, 500, VERSIONS - 1)]
    counted = Counters(objects=1, total_bytes=VERSIONS)
    await w.metadata.commit([*rows, (counter_row(w.bucket.id), counted.encode())])
    await w.metadata.flush()


@pytest.fixture
async def many(tmp_path: Path) -> AsyncIterator[World]:
    async with World(tmp_path) as world:
        await plant_versions(world)
        world.versioning(Versioning.ENABLED)
        yield world


@contextmanager
def blocks_read() -> Iterator[list[int]]:
    """Record each block that this thread decodes. A running compaction uses another thread."""
    found: list[int] = []
    here = get_ident()

    def read(data: bytes, offset: int, decompressor: Any) -> Any:
        if get_ident() == here:
            found.append(offset)
        return decode_block(data, offset, decompressor)

    with patch.object(sstable_files, "decode_block", read):
        yield found


async def bounded[T](verb: Awaitable[T]) -> T:
    """Return the result of the operation, and assert that it decoded at most BLOCKS_MAX blocks."""
    with blocks_read() as read:
        result = await verb
    assert len(read) <= BLOCKS_MAX
    return result


async def test_no_verb_reads_the_versions_below(many: World) -> None:
    w = many
    assert await bounded(w.get(KEY)) == b"x"
    assert await bounded(w.get(KEY, version_id=old(500).version_id)) == b"x"
    assert await bounded(w.get(KEY, version_id="null")) == b"x"
    new = await bounded(w.put(KEY, b"new"))
    assert await bounded(w.get(KEY)) == b"new"
    await bounded(w.objects.delete(w.bucket, KEY, new.version_id))
    assert await bounded(w.get(KEY)) == b"x"
    await bounded(w.objects.delete(w.bucket, KEY, old(500).version_id))
    assert (await w.counters()).total_bytes == VERSIONS - 1
    await bounded(w.objects.delete(w.bucket, KEY))
    assert (await w.counters()).objects == 0
    w.versioning(Versioning.SUSPENDED)
    await bounded(w.put(KEY, b"null"))
    assert await bounded(w.get(KEY, version_id="null")) == b"null"
    assert await w.tables.get(inline_row(w.bucket.id, old(0).id)) is None
    assert await w.counters() == Counters(objects=1, total_bytes=VERSIONS - 2 + 4)


async def test_no_page_reads_the_versions_it_does_not_show(many: World) -> None:
    w = many
    await w.put(b"next", b"1")
    listing = Listing(w.tables)
    page = await bounded(listing.objects(w.bucket.id))
    assert [entry.key for entry in page.entries] == [KEY, b"next"]
    for marker, first in ((old(50_000).version_id, 49_999), (old(2).version_id, 1), (None, None)):
        shown = await bounded(listing.versions(w.bucket.id, key_marker=KEY, version_marker=marker))
        times = [entry.mtime_ms for entry in shown.entries if entry.key == KEY]
        assert times == ([] if first is None else list(range(first, max(-1, first - 1000), -1)))
    shown = await bounded(listing.versions(w.bucket.id, key_marker=KEY, version_marker="null"))
    assert [entry.key for entry in shown.entries] == [b"next"]


async def test_versions_are_removed_newest_first_without_reading_the_removed(many: World) -> None:
    """A batch scans down to the current version once, not once per key."""
    w = many
    newest = range(VERSIONS - 1, VERSIONS - 1 - 1024, -1)
    keys = [DeleteKey(KEY, old(number).version_id) for number in newest]
    await w.objects.delete_many(w.bucket, keys)
    with blocks_read() as read:
        keys = [DeleteKey(KEY, old(newest[-1] - 1 - number).version_id) for number in range(64)]
        results = await w.objects.delete_many(w.bucket, keys)
    assert [r.version_id for r in results if isinstance(r, DeleteResult)] == [
        key.version_id for key in keys
    ]
    assert len(read) <= 2 * BLOCKS_MAX
    assert (await w.counters()).total_bytes == VERSIONS - 1024 - 64
    assert (await w.objects.head(w.bucket.id, KEY)).timestamp == old(newest[-1] - 65).timestamp
