"""Tests that the version cache always matches the rows. For clusters, see test_conformance.py."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path

import pytest
import pytest_asyncio

from garage_lite.core.cluster.table import single_node
from garage_lite.core.errors import NoSuchKey
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.table.version_history import newest_live_version, rows_that_decide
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
    return w.tables.active._current.get(object_prefix(w.bucket.id, key))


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


async def test_a_layout_change_empties_it(w: World) -> None:
    """Partitions that are handed off are dropped without a notification for each row."""
    version = await w.put(b"key", b"")
    assert await w.objects.head(w.bucket.id, b"key") == version == remembered(w, b"key")
    await w.tables.layout.use_single_node(10**9)
    assert remembered(w, b"key") is None


async def test_it_takes_no_more_room_than_it_may(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(single_node, "MEMORY_VERSIONS", 3 * 1024)
    async with World(tmp_path) as w:
        for number in range(10):
            await w.put(b"%d" % number, b"")
            await w.objects.head(w.bucket.id, b"%d" % number)
        assert [n for n in range(10) if remembered(w, b"%d" % n) is not None] == [7, 8, 9]
