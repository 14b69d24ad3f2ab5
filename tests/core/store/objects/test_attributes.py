"""Tests for tagging a version on a real store: what stays unchanged, and concurrent writes."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from garage_lite.core.errors import KeyIsDeleted, NoSuchKey, NoSuchVersion
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.tags import ATTRIBUTE
from garage_lite.core.store.objects import attributes
from garage_lite.core.store.objects.lookup import find
from tests.core.store.world import World, pattern

SIZES = [90, 2100]


async def tag(w: World, value: Any, version_id: str | None = None) -> ObjectVersion:
    return await w.objects.set_attribute(w.bucket.id, b"key", version_id, ATTRIBUTE, value)


async def tag_of(w: World, version_id: str | None = None) -> Any:
    version = await w.objects.head(w.bucket.id, b"key", version_id)
    return version.attributes.get(ATTRIBUTE)


@pytest.mark.parametrize("size", SIZES)
async def test_nothing_else_of_a_version_changes(w: World, size: int) -> None:
    made = await w.put(b"key", pattern(size))
    counted = await w.counters()
    for value in ("one", "two", None):
        tagged = await tag(w, value)
        assert tagged._replace(attributes=made.attributes) == made
        assert await w.objects.head(w.bucket.id, b"key") == tagged
        assert await tag_of(w) == value
    assert await w.get(b"key") == pattern(size)
    assert await w.counters() == counted
    await w.objects.delete(w.bucket, b"key")
    await w.nothing_left()


async def test_the_last_of_many_stays(w: World) -> None:
    await w.put(b"key", b"x")
    await asyncio.gather(*(tag(w, number) for number in range(20)))
    await tag(w, "last")
    assert await tag_of(w) == "last"


async def test_there_must_be_something(w: World) -> None:
    with pytest.raises(NoSuchKey):
        await tag(w, 1)
    w.versioning(Versioning.ENABLED)
    made = await w.put(b"key", b"x")
    await w.objects.delete(w.bucket, b"key")
    with pytest.raises(KeyIsDeleted):
        await tag(w, 1)
    await tag(w, 1, made.version_id)
    assert await tag_of(w, made.version_id) == 1
    await w.objects.delete(w.bucket, b"key", made.version_id)
    with pytest.raises(NoSuchVersion):
        await tag(w, 2, made.version_id)


@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("versioning", list(Versioning))
async def test_what_is_replaced_or_deleted_since_it_was_looked_up_stays_so(
    w: World, monkeypatch: pytest.MonkeyPatch, size: int, versioning: Versioning
) -> None:
    w.versioning(versioning)
    meanwhile: list[Any] = []

    async def find_then(*arguments: Any) -> ObjectVersion:
        found = await find(*arguments)
        while meanwhile:
            await meanwhile.pop()()
        return found

    monkeypatch.setattr(attributes, "find", find_then)
    old = await w.put(b"key", pattern(size))
    meanwhile.append(lambda: w.put(b"key", b"new"))
    await tag(w, "a")
    assert await w.get(b"key") == b"new"
    if versioning is Versioning.ENABLED:
        assert await tag_of(w) is None
        assert await tag_of(w, old.version_id) == "a"
        meanwhile.append(lambda: w.objects.delete(w.bucket, b"key", old.version_id))
        with pytest.raises(NoSuchVersion):
            await tag(w, "b", old.version_id)
        await w.objects.delete(w.bucket, b"key", (await find_current(w)).version_id)
    else:
        assert await tag_of(w) == "a"
        meanwhile.append(lambda: w.objects.delete(w.bucket, b"key", "null"))
        with pytest.raises(NoSuchKey):
            await tag(w, "b")
    with pytest.raises(NoSuchKey):
        await find_current(w)
    await w.nothing_left()


async def find_current(w: World) -> ObjectVersion:
    return await w.objects.head(w.bucket.id, b"key")
