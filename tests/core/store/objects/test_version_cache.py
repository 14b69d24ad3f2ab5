"""Tests that the version cache always matches the rows, and caches nothing in a cluster."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
import pytest_asyncio

from garage_lite.core.cluster.table.version_cache import VersionCache
from garage_lite.core.errors import NoSuchKey
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.layout.roles import Parameters
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix, object_row
from garage_lite.core.quorum import Consistency
from garage_lite.core.store.objects.commit import newest_live_version
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.table.version_history import rows_that_decide
from tests.core.store.world import World


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[World]:
    async with World(tmp_path) as world:
        yield world


def said(w: World, key: bytes) -> ObjectVersion | None:
    """Return the current version according to the durable rows, which readers see."""
    return newest_live_version(
        rows_that_decide(w.tables.durable(), object_prefix(w.bucket.id, key))
    )


def remembered(w: World, key: bytes) -> ObjectVersion | None:
    return w.tables.version_cache.get(object_prefix(w.bucket.id, key))


async def test_what_was_read_is_remembered_until_it_changes(w: World) -> None:
    first = await w.put(b"key", b"first")
    assert remembered(w, b"key") is None
    assert await w.objects.head(w.bucket.id, b"key") == first == remembered(w, b"key")
    await w.put(b"other", b"")
    assert remembered(w, b"key") == first
    second = await w.put(b"key", b"second")
    assert remembered(w, b"key") is None
    assert await w.get(b"key") == b"second"
    tagged = await w.objects.set_attribute(w.bucket.id, b"key", None, "tags", {"a": "b"})
    assert await w.objects.head(w.bucket.id, b"key") == tagged != second
    await w.objects.delete(w.bucket, b"key")
    with pytest.raises(NoSuchKey):
        await w.objects.head(w.bucket.id, b"key")


async def test_it_is_what_the_rows_say_whoever_writes_meanwhile(w: World) -> None:
    w.versioning(Versioning.ENABLED)
    keys = [b"a", b"b", b"c"]
    chance = random.Random(1)
    hits = 0

    async def write() -> None:
        # The number of hits depends on timing, so keep writing until there are enough.
        for number in range(1000):
            if number >= 25 and hits > 20:
                break
            key = chance.choice(keys)
            if chance.random() < 0.3:
                await w.objects.delete_many(w.bucket, [DeleteKey(key)])
            else:
                await w.put(key, b"%d" % number)

    writing = asyncio.gather(*(write() for _ in range(4)))
    while not writing.done():
        for key in keys:
            known = remembered(w, key)
            if known is not None:
                hits += 1
                assert known == said(w, key)
            with suppress(NoSuchKey):
                await w.objects.head(w.bucket.id, key)
        await asyncio.sleep(0.0002)
    await writing
    assert hits > 20


def lookup() -> Lookup:
    return Lookup(LayoutHistory.fresh(Parameters(1)), Consistency.CONSISTENT)


async def test_nothing_is_kept_where_others_may_write(w: World) -> None:
    version = await w.put(b"key", b"")
    prefix = object_prefix(w.bucket.id, b"key")
    layout, alone = SimpleNamespace(lookup=lookup()), False
    current = VersionCache(layout, lambda lookup: alone, bytes_max=3000)

    def keep(turn: int) -> ObjectVersion | None:
        current.put(prefix, version, turn)
        return current.get(prefix)

    assert current.get(prefix) is None
    assert keep(current.generation) is None, "a cluster"
    layout.lookup, alone = lookup(), True
    assert current.get(prefix) is None
    before = current.generation
    assert keep(before) == version
    layout.lookup = lookup()
    assert current.get(prefix) is None, "others may have written under the layout before"
    assert keep(before) is None, "read before that"
    assert keep(current.generation) == version
    current.invalidate(object_row(prefix, version.timestamp))
    assert current.get(prefix) is None
    layout.lookup, alone = lookup(), False
    assert keep(current.generation) is None


async def test_it_takes_no_more_room_than_it_may(w: World) -> None:
    layout = SimpleNamespace(lookup=lookup())
    current = VersionCache(layout, lambda lookup: True, bytes_max=3 * 1024)
    version = await w.put(b"key", b"")
    current.get(b"")
    for number in range(10):
        current.put(b"%d" % number, version, current.generation)
    assert [n for n in range(10) if current.get(b"%d" % n) is not None] == [7, 8, 9]
