"""Tests that a quota counts everything that a key can store, and nothing twice."""

from __future__ import annotations

import asyncio
import itertools
import random
from collections.abc import Awaitable, Callable

import pytest

from garage_lite.core.disk import footprints
from garage_lite.core.disk.footprints import Footprints
from garage_lite.core.errors import QuotaExceeded, Unavailable
from garage_lite.core.model import quotas as rules
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.store.copy import CopyPartRequest, CopyRequest, CopySource
from garage_lite.core.store.multipart.complete import CompleteRequest
from garage_lite.core.store.objects import quotas
from garage_lite.core.store.objects.delete import DeleteKey
from tests.core.store.multipart.uploads import create
from tests.core.store.world import World, pattern
from tests.support.objects import Bytes, put_part
from tests.support.waiting import until_async

QUOTA = 30_000
FREE = 20_000


@pytest.fixture(autouse=True)
def small_allowances(monkeypatch):
    monkeypatch.setattr(rules, "FREE_METADATA_BYTES", FREE)
    monkeypatch.setattr(rules, "FREE_TOMBSTONE_BYTES", FREE)
    monkeypatch.setattr(quotas, "_METER_BYTES", 1000)


async def limit(w: World, size: int | None = QUOTA, objects: int | None = None) -> None:
    w.quotas(size, objects)
    await w.keep_bucket(w.bucket)


async def put_sized_part(w: World, upload, number: int, body: int | Bytes, key: bytes = b"key"):
    body = pattern(body, number) if isinstance(body, int) else body
    return await put_part(w, w.bucket, key, upload, number, body)


async def put_in_parallel_parts(w: World, key: bytes, sizes: list[int]) -> None:
    id_ = await create(w, key)
    parts = await asyncio.gather(
        *(put_sized_part(w, id_, n, s, key) for n, s in enumerate(sizes, 1))
    )
    await w.uploads.complete(CompleteRequest(w.bucket, key, id_, parts))


async def count_until_refused(write: Callable[[int], Awaitable[object]]) -> int:
    for number in range(1, 2000):
        try:
            await write(number)
        except QuotaExceeded as error:
            assert "set-quotas" in error.message
            return number - 1
    raise AssertionError("the quota never refused it")


def name(number: int) -> bytes:
    return random.Random(number).randbytes(250).hex().encode()


async def _abort_new_upload(w: World, number: int) -> None:
    await w.uploads.abort(w.bucket.id, name(number), await create(w, name(number)))


async def _put_and_remove(w: World, number: int) -> None:
    version = await w.put(name(number), b"")
    await w.objects.delete(w.bucket, name(number), version.version_id)


async def _tag(w: World, number: int) -> None:
    await w.objects.set_attribute(w.bucket.id, b"first", None, str(number), "x" * 1000)


WITHOUT_CONTENT = {
    "markers for new names": lambda w, number: w.objects.delete(w.bucket, name(number)),
    "repeated deletes": lambda w, number: w.objects.delete(w.bucket, name(0)),
    "empty objects": lambda w, number: w.put(name(number), b""),
    "empty versions": lambda w, number: w.put(name(0), b""),
    "headers": lambda w, number: w.put(b"%d" % number, b"", headers=(("x", "y" * 1000),)),
    "empty uploads": lambda w, number: create(w, name(number)),
    "uploads of an existing key": lambda w, number: create(w, b"first" * 100),
    "aborted uploads": _abort_new_upload,
    "removed versions": _put_and_remove,
    "tags": _tag,
}


@pytest.mark.parametrize("kind", WITHOUT_CONTENT)
async def test_a_size_quota_bounds_rows_without_content(w: World, kind: str) -> None:
    w.versioning(Versioning.ENABLED)
    await limit(w)
    await w.put(b"first", b"")
    await w.put(b"first" * 100, b"")
    count = await count_until_refused(lambda number: WITHOUT_CONTENT[kind](w, number))
    assert 20 < count < 2 * QUOTA / 1000


@pytest.mark.parametrize("kind", ["markers for new names", "repeated deletes", "empty uploads"])
async def test_an_object_quota_counts_uploads_and_markers(w: World, kind: str) -> None:
    w.versioning(Versioning.ENABLED)
    await limit(w, None, 10)
    await w.put(b"first", b"")
    assert await count_until_refused(lambda number: WITHOUT_CONTENT[kind](w, number)) == 9
    with pytest.raises(QuotaExceeded):
        await w.put(b"second", b"")
    await w.objects.delete(w.bucket, b"first")
    await w.put(b"second", b"")


@pytest.mark.parametrize("size", [1, 10_000])
async def test_parts_count(w: World, size: int) -> None:
    await limit(w)
    id_ = await create(w)
    count = await count_until_refused(lambda number: put_sized_part(w, id_, number, size))
    assert count == (3 if size > 1 else 10)
    await put_sized_part(w, id_, 1, size)  # A part can be sent again.
    await w.uploads.abort(w.bucket.id, b"key", id_)
    await w.put(b"other", pattern(QUOTA))


async def test_copies_and_copied_parts_count(w: World) -> None:
    await limit(w)
    version = await w.put(b"source", pattern(10_000))
    source, id_ = CopySource(w.bucket.id, b"source", authorize=None), await create(w)

    def copy_part(number: int):
        return w.copies.copy_part(CopyPartRequest(source, w.bucket, b"key", id_, number), version)

    assert await count_until_refused(copy_part) == 2
    with pytest.raises(QuotaExceeded):
        await w.copies.copy_object(CopyRequest(source, w.bucket, b"copy"))


async def test_concurrent_writes_share_the_quota_exactly(w: World) -> None:
    await limit(w)
    id_ = await create(w)
    bodies = [Bytes(pattern(10_000, number)) for number in range(12)]
    writes = [put_sized_part(w, id_, number, body) for number, body in enumerate(bodies[:6], 1)]
    writes += [w.put(b"%d" % number, body) for number, body in enumerate(bodies[6:])]
    outcomes = await asyncio.gather(*writes, return_exceptions=True)
    assert sum(isinstance(one, QuotaExceeded) for one in outcomes) == 9
    assert sum(body.asked > 0 for body in bodies) == 3, "the others have stored nothing"


async def test_concurrent_writes_of_one_key_count_once(w: World) -> None:
    await limit(w, QUOTA, 1)
    await asyncio.gather(*(w.put(b"key", pattern(QUOTA, seed)) for seed in range(5)))


class Stalled(Bytes):
    async def read(self) -> bytes:
        await asyncio.Event().wait()
        raise AssertionError


@pytest.mark.parametrize(("key", "error"), [(b"new", QuotaExceeded), (b"old", Unavailable)])
async def test_a_stalled_write_keeps_its_share(w: World, monkeypatch, key, error) -> None:
    monkeypatch.setattr(quotas, "WAIT_SECONDS", 0.05)
    monkeypatch.setattr(quotas, "_WRITTEN_BYTES_MIN", 0)
    await limit(w)
    if key == b"old":
        await w.put(key, pattern(QUOTA))
    stalled = asyncio.create_task(w.put(key, Stalled(pattern(QUOTA))))
    writes = w.storage.quotas._writes
    await until_async(lambda: any(one.reserved.written_bytes for one in writes.values()), pause=0)
    with pytest.raises(error):
        await w.put(key, pattern(QUOTA))
    stalled.cancel()
    await asyncio.wait([stalled])
    await w.put(key, pattern(QUOTA))
    assert not w.storage.quotas._writes


@pytest.mark.parametrize("is_part", [False, True])
async def test_a_body_of_unknown_size_is_stopped(w: World, is_part: bool) -> None:
    await limit(w)
    body = Bytes(pattern(20 * QUOTA), chunk=1000, announced=False)
    with pytest.raises(QuotaExceeded):
        await (put_sized_part(w, await create(w), 1, body) if is_part else w.put(b"key", body))
    assert body.asked * 1000 < 1.3 * QUOTA
    await w.nothing_left()


async def test_a_completed_upload_does_not_count_twice(w: World) -> None:
    """No cascade runs here, so the rows of the parts are still there."""
    await limit(w, QUOTA, 2)
    await put_in_parallel_parts(w, b"one", [5000, 5000, 5000])
    await put_in_parallel_parts(w, b"two", [5000, 5000, 5000])
    assert (await w.counters()).part_bytes == QUOTA
    with pytest.raises(QuotaExceeded):
        await w.put(b"one", pattern(15_001))


@pytest.mark.parametrize("quota", [QUOTA, QUOTA // 2])
async def test_an_overwrite_that_does_not_grow_is_possible(w: World, quota: int) -> None:
    await w.put(b"key", pattern(QUOTA))
    await limit(w, quota, 1)
    await w.put(b"key", pattern(QUOTA, 1), headers=(("content-type", "text/plain"),))
    await put_in_parallel_parts(w, b"key", [QUOTA // 2, QUOTA // 2])
    with pytest.raises(QuotaExceeded):
        await put_in_parallel_parts(w, b"key", [QUOTA // 2, QUOTA // 2 + 1])


async def test_a_full_bucket_can_be_pruned_and_filled_again(w: World) -> None:
    w.versioning(Versioning.ENABLED)
    await limit(w)
    count = await count_until_refused(lambda number: w.put(name(number), b""))
    keys = [DeleteKey(name(number)) for number in (1, 1, count + 1, *range(2, count + 1))]
    results = await w.objects.delete_many(w.bucket, keys)
    assert [at for at, one in enumerate(results) if isinstance(one, QuotaExceeded)] == [1, 2]
    for key, result in zip(keys, results, strict=True):
        if not isinstance(result, QuotaExceeded):
            await w.objects.delete(w.bucket, key.key, result.version_id)
    assert (await w.storage.quotas.usage(w.bucket.id)).markers == 0


async def test_counts_that_follow_changes_equal_a_new_count(w: World, monkeypatch) -> None:
    monkeypatch.setattr(footprints, "SCAN_ROWS", 1)
    w.versioning(Versioning.ENABLED)
    chance, numbers = random.Random(1), itertools.count()
    steps = [
        *WITHOUT_CONTENT.values(),
        lambda w, number: put_in_parallel_parts(w, name(number), [10, 2000]),
        lambda w, number: w.cascade(),
    ]
    await w.put(b"first", b"")
    for turn in range(150):
        await chance.choice(steps)(w, next(numbers))
        if turn > 50 and turn % 5 == 0:
            await w.tables.usage.local(w.bucket.id)
    monkeypatch.setattr(footprints, "SCAN_ROWS", 10**6)
    followed = await w.tables.usage.local(w.bucket.id)
    assert followed == await Footprints(w.metadata).usage(w.bucket.id)
    assert followed.part_bytes == 0 < min(followed.markers, followed.tombstone_bytes)
