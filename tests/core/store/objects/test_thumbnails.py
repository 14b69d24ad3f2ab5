"""Tests of thumbnails on a single node."""

import asyncio

import pytest

from garage_lite.core.errors import NotAllowedHere, NotFound, PreconditionFailed, QuotaExceeded
from garage_lite.core.model import quotas
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.objects import thumbnail_of
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.requests import PutRequest, WriteCondition
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.store.objects.thumbnails import read_thumbnail, store_thumbnail
from garage_lite.core.store.versions.rename import rename
from garage_lite.core.store.versions.rename_plan import RenameRequest
from garage_lite.core.table.schema import Update
from garage_lite.core.workers.table.repair import BlockRefRepair, VersionRepair
from garage_lite.services.transfer.mirror.source import _changed_ms
from tests.core.store.world import World, pattern
from tests.support.objects import Bytes, put
from tests.support.stored_blocks import file_contents
from tests.support.thumbnail_images import jpeg

KEY = b"photo"
IMAGE = jpeg()


async def store(w: World, version, image=IMAGE, key=KEY):
    return await store_thumbnail(w.storage, w.bucket, key, version, image, 4000, 3000)


async def read(w: World, key=KEY, version_id=None) -> bytes:
    version = await w.objects.head(w.bucket.id, key, version_id)
    return await read_thumbnail(w.storage, w.bucket.id, key, version)


async def listed(w: World):
    page = await Listing(w.tables).objects(w.bucket.id, file_dates=True)
    return [entry.thumbnail for entry in page.entries]


async def copy(w: World, key: bytes, version_id=None, **options):
    source = CopySource(w.bucket.id, KEY, version_id, authorize=None)
    return (await w.copies.copy_object(CopyRequest(source, w.bucket, key, **options)))[0]


async def test_a_thumbnail_changes_nothing_else(w: World) -> None:
    version = await w.put(KEY, pattern(2000))
    events, w.storage.events = w.storage.events, None  # Storing it must not use them.
    before = await w.counters(), await Listing(w.tables).objects(w.bucket.id)
    thumbnail = await store(w, version)
    assert (await read(w), await listed(w)) == (IMAGE, [thumbnail])
    w.storage.events = events
    assert (await w.counters(), await Listing(w.tables).objects(w.bucket.id)) == before
    now = await w.objects.head(w.bucket.id, KEY)
    assert now._replace(attributes=version.attributes) == version
    assert len(now.encode()) - len(version.encode()) < 60
    assert _changed_ms(now) == _changed_ms(version)
    for repair in VersionRepair(w.tables), BlockRefRepair(w.tables):
        assert not [suspect async for found in repair.find() for suspect in found]
    await w.put(KEY, b"new", guard=WriteCondition(if_version=version))
    assert await listed(w) == [None]
    await w.nothing_left()


@pytest.mark.parametrize("size", [10, 2000])
async def test_a_deletion_frees_it_whenever_it_comes(w: World, size: int) -> None:
    version = await w.put(KEY, pattern(size))
    await store(w, version)
    await w.objects.delete(w.bucket, KEY)
    await w.nothing_left()
    with pytest.raises(PreconditionFailed):
        await store(w, version)
    await w.nothing_left()
    version = await w.put(KEY, pattern(size))
    await asyncio.gather(store(w, version), w.objects.delete(w.bucket, KEY), return_exceptions=True)
    await w.nothing_left()


async def test_of_several_thumbnails_only_the_winner_stays(w: World, monkeypatch) -> None:
    version = await w.put(KEY, b"x")
    await asyncio.gather(*(store(w, version, jpeg(seed)) for seed in range(3)))
    winner = await read(w)
    with monkeypatch.context() as patch:
        patch.setattr(w.tables, "next_timestamp", lambda: 1)
        await store(w, version, jpeg(9))
    left = await w.left()
    assert (left.pages, left.live_refs, left.pending, await read(w)) == (1, 1, 0, winner)


async def test_it_stays_with_an_old_version_until_that_expires(w: World) -> None:
    w.versioning(Versioning.ENABLED)
    old = await w.put(KEY, b"old")
    await store(w, old)
    await w.put(KEY, b"new")
    assert await listed(w) == [None]
    restored = await copy(w, KEY, old.version_id, is_restore=True)
    await w.cascade()
    assert await read(w, version_id=old.version_id) == IMAGE
    assert await w.objects.remove_expired(w.bucket, KEY, [old], lambda alive, version: True) == 1
    await w.cascade()
    assert await read(w) == IMAGE
    await w.objects.delete(w.bucket, KEY, restored.version_id)
    await w.nothing_left()


async def test_a_copy_shares_it_only_on_request(w: World) -> None:
    await store(w, await w.put(KEY, pattern(2000)))
    blocks = w.stored()
    await copy(w, b"plain")
    await copy(w, b"with", with_thumbnail=True)
    await w.objects.delete(w.bucket, KEY)
    await w.cascade()
    assert [each and each.width for each in await listed(w)] == [None, 4000]
    assert (await read(w, b"with"), w.stored()) == (IMAGE, blocks)


@pytest.mark.parametrize("is_encrypted", [False, True])
async def test_those_of_all_versions_follow_a_rename(w: World, is_encrypted: bool) -> None:
    w.versioning(Versioning.ENABLED)
    for seed in range(2):
        request = PutRequest(w.bucket, KEY, Bytes(pattern(500, seed)), sse_s3=is_encrypted)
        await store(w, await w.objects.put(request), jpeg(seed))
    blocks = w.stored()
    w.quotas(1, None)
    await rename(w.storage, RenameRequest(w.bucket, KEY, b"new", authorize=None))
    assert (await w.left()).pages == 4
    versions = (await Listing(w.tables).versions(w.bucket.id)).entries
    assert [await read(w, b"new", each.version_id) for each in versions] == [jpeg(1), jpeg(0)]
    assert is_encrypted or w.stored() == blocks


async def test_it_is_encrypted_like_its_file(w: World) -> None:
    w.versioning(Versioning.ENABLED)
    version = await put(w, w.bucket, KEY, pattern(2000), sse_s3=True)
    await store(w, version)
    await w.storage.keyring.rotate()
    await copy(w, b"other key", sse_s3=True, with_thumbnail=True)
    await copy(w, KEY, version.version_id, is_restore=True)
    assert [await read(w, key) for key in (KEY, b"other key")] == [IMAGE] * 2
    assert not any(IMAGE[-40:] in each for each in file_contents(w.directory).values())

    secret = CustomerKey(bytes(32), "md5")
    with pytest.raises(NotAllowedHere, match="client's own key"):
        await store(w, await w.put(b"c", b"x", customer_key=secret), key=b"c")
    await copy(w, b"c", customer_key=secret, with_thumbnail=True)
    assert (await listed(w))[0] is None


async def test_it_counts_against_the_quota(w: World, monkeypatch) -> None:
    version = await w.put(KEY, b"x")
    before = await w.storage.quotas.usage(w.bucket.id)
    await store(w, version, jpeg(size=5000))
    grown = (await w.storage.quotas.usage(w.bucket.id)).metadata_bytes - before.metadata_bytes
    assert 5000 < grown < 5400
    monkeypatch.setattr(quotas, "FREE_METADATA_BYTES", 0)
    w.quotas(7000, None)
    with pytest.raises(QuotaExceeded):
        await store(w, await w.objects.head(w.bucket.id, KEY), jpeg(size=7000))
    await store(w, await w.objects.head(w.bucket.id, KEY), jpeg(size=5500))


async def test_one_without_its_page_is_unset(w: World) -> None:
    await store(w, await w.put(KEY, b"x"))
    await w.tables.write([Update(key, b"") async for key, _ in w.rows(Table.PAGE)])
    assert thumbnail_of((await copy(w, b"copy", with_thumbnail=True)).attributes) is None
    with pytest.raises(NotFound):
        await read(w)
    assert await listed(w) == [None, None]
    await store(w, await w.objects.head(w.bucket.id, KEY))
    assert await read(w) == IMAGE
