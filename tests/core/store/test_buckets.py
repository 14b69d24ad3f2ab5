"""Tests for bucket names, permissions, races and deletion, on real tables."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import (
    AccessDenied,
    AliasTaken,
    BucketAlreadyExists,
    BucketAlreadyOwned,
    BucketNotEmpty,
    InvalidName,
    NoSuchAccessKey,
    NoSuchBucket,
    NoSuchUpload,
    NotAllowedHere,
    OperationAborted,
)
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.buckets import Permission, Versioning
from garage_lite.core.model.objects import Supersedes, VersionKind
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.store.buckets import LocalAlias
from tests.core.store.catalog_fixture import CatalogServices, services

__all__ = ["services"]


def interrupt(
    monkeypatch: pytest.MonkeyPatch,
    action: Callable[[], Coroutine[Any, Any, object]],
    *,
    always: bool = False,
) -> None:
    """Run `action` to completion while the next write waits for space in the store.

    With `always`, do this for every write except those of `action` itself.
    """
    room = MetadataStore.room

    async def crowded(store: MetadataStore) -> None:
        monkeypatch.setattr(MetadataStore, "room", room)
        await action()
        if always:
            monkeypatch.setattr(MetadataStore, "room", crowded)

    monkeypatch.setattr(MetadataStore, "room", crowded)


# --- creation through S3


async def test_a_key_creates_a_global_bucket_and_owns_it(services: CatalogServices) -> None:
    key = await services.key()
    bucket_id = await services.buckets.create_by_key("photos", key)
    bucket = services.catalog.resolve("photos")
    assert bucket.id == bucket_id
    assert bucket.permissions_of(key) == Permission.ALL
    assert bucket.created_ms == services.disk.clock.now_ms()


async def test_a_taken_name_says_whose_it_is(services: CatalogServices) -> None:
    mine, other = await services.key(), await services.key()
    await services.buckets.create_by_key("photos", mine)
    with pytest.raises(BucketAlreadyOwned):
        await services.buckets.create_by_key("photos", mine)
    with pytest.raises(BucketAlreadyExists):
        await services.buckets.create_by_key("photos", other)


async def test_a_name_only_this_key_sees_is_taken_too(services: CatalogServices) -> None:
    key = await services.key()
    alias = LocalAlias(key, "photos", Permission.READ)
    await services.buckets.create(local_alias=alias)
    with pytest.raises(BucketAlreadyOwned):
        await services.buckets.create_by_key("photos", key)


async def test_creation_needs_the_right_and_a_good_name(services: CatalogServices) -> None:
    key = await services.key(may_create=False)
    with pytest.raises(AccessDenied):
        await services.buckets.create_by_key("photos", key)
    with pytest.raises(InvalidName):
        await services.buckets.create_by_key("Photos", key)
    with pytest.raises(NoSuchAccessKey):
        await services.buckets.create_by_key("photos", "GKnobody")
    assert services.catalog.buckets() == []


async def test_of_many_creations_at_once_exactly_one_wins(services: CatalogServices) -> None:
    keys = [await services.key() for _ in range(8)]
    results = await asyncio.gather(
        *(services.buckets.create_by_key("photos", key) for key in keys), return_exceptions=True
    )
    won = [result for result in results if isinstance(result, bytes)]
    assert len(won) == 1
    assert all(isinstance(r, BucketAlreadyExists) for r in results if r not in won)
    assert [bucket.id for bucket in services.catalog.buckets()] == won


async def test_a_name_taken_while_a_creation_waits_is_seen(
    services: CatalogServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    mine, other = await services.key(), await services.key()
    interrupt(monkeypatch, lambda: services.buckets.create_by_key("photos", other))
    with pytest.raises(BucketAlreadyExists):
        await services.buckets.create_by_key("photos", mine)
    assert services.catalog.resolve("photos").permissions_of(other) == Permission.ALL


async def test_an_alias_given_while_a_creation_waits_is_seen(
    services: CatalogServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = await services.key()
    other = await services.buckets.create(global_alias="other")
    interrupt(monkeypatch, lambda: services.buckets.add_alias(other, "photos"))
    with pytest.raises(BucketAlreadyExists):
        await services.buckets.create_by_key("photos", key)
    assert services.catalog.resolve("photos").id == other


async def test_a_grant_made_while_another_waits_is_kept(
    services: CatalogServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = await services.key()
    bucket_id = await services.buckets.create(global_alias="photos")
    interrupt(monkeypatch, lambda: services.buckets.allow(bucket_id, key, Permission.WRITE))
    await services.buckets.allow(bucket_id, key, Permission.READ)
    rights = services.catalog.bucket_by_id(bucket_id).permissions_of(key)
    assert rights == Permission.READ | Permission.WRITE


async def test_a_change_that_keeps_conflicting_gives_up(
    services: CatalogServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = await services.key()
    bucket_id = await services.buckets.create(global_alias="photos")
    rights = [Permission.READ, Permission.NONE] * 100

    def grant() -> Coroutine[Any, Any, None]:
        right = rights.pop()
        verb = services.buckets.allow if right else services.buckets.deny
        return verb(bucket_id, key, right or Permission.ALL)

    interrupt(monkeypatch, grant, always=True)
    with pytest.raises(OperationAborted):
        await services.buckets.allow(bucket_id, key, Permission.OWNER)


# --- creation by an operator, aliases, permissions, settings


async def test_operators_create_with_any_names(services: CatalogServices) -> None:
    key = await services.key()
    bare = await services.buckets.create()
    both = await services.buckets.create(
        global_alias="photos", local_alias=LocalAlias(key, "mine", Permission.WRITE)
    )
    assert services.catalog.bucket_by_id(bare).aliases.get("photos") is None
    assert services.catalog.resolve("photos").id == both
    assert services.catalog.resolve("mine", key).permissions_of(key) == Permission.WRITE
    with pytest.raises(NoSuchBucket):
        services.catalog.resolve("mine")
    for taken in ({"global_alias": "photos"}, {"local_alias": LocalAlias(key, "mine")}):
        with pytest.raises(BucketAlreadyExists):
            await services.buckets.create(**taken)
    with pytest.raises(InvalidName):
        await services.buckets.create(global_alias="no_good")


async def test_names_are_added_and_removed_but_never_the_last(services: CatalogServices) -> None:
    key = await services.key()
    bucket_id = await services.buckets.create(global_alias="one")
    await services.buckets.add_alias(bucket_id, "two")
    await services.buckets.add_alias(bucket_id, "two")
    await services.buckets.remove_alias(bucket_id, "one")
    with pytest.raises(NoSuchBucket):
        services.catalog.resolve("one")
    with pytest.raises(NotAllowedHere):
        await services.buckets.remove_alias(bucket_id, "two")
    await services.buckets.add_local_alias(bucket_id, key, "mine")
    await services.buckets.remove_alias(bucket_id, "two")
    assert services.catalog.resolve("mine", key).id == bucket_id
    with pytest.raises(NotAllowedHere):
        await services.buckets.remove_local_alias(bucket_id, key, "mine")
    await services.buckets.add_alias(bucket_id, "one")
    await services.buckets.remove_local_alias(bucket_id, key, "mine")
    assert services.catalog.resolve("one", key).id == bucket_id
    with pytest.raises(NotAllowedHere):
        await services.buckets.remove_local_alias(bucket_id, key, "mine")


async def test_a_name_of_another_bucket_is_not_taken_over(services: CatalogServices) -> None:
    key = await services.key()
    one = await services.buckets.create(global_alias="one")
    two = await services.buckets.create(global_alias="two")
    await services.buckets.add_local_alias(one, key, "mine")
    with pytest.raises(AliasTaken):
        await services.buckets.add_alias(two, "one")
    with pytest.raises(AliasTaken):
        await services.buckets.add_local_alias(two, key, "mine")
    await services.buckets.delete(one)
    await services.buckets.add_alias(two, "one")
    await services.buckets.add_local_alias(two, key, "mine")
    assert services.catalog.resolve("mine", key).id == two


async def test_rights_are_added_and_taken_away(services: CatalogServices) -> None:
    key = await services.key()
    bucket_id = await services.buckets.create(global_alias="photos")
    await services.buckets.allow(bucket_id, key, Permission.READ | Permission.WRITE)
    await services.buckets.deny(bucket_id, key, Permission.WRITE | Permission.OWNER)
    assert services.catalog.bucket_by_id(bucket_id).permissions_of(key) == Permission.READ
    await services.buckets.deny(bucket_id, key, Permission.ALL)
    assert services.catalog.buckets_of(key) == []
    with pytest.raises(NoSuchAccessKey):
        await services.buckets.allow(bucket_id, "GKnobody", Permission.READ)
    with pytest.raises(NoSuchBucket):
        await services.buckets.allow(BucketId(bytes(32)), key, Permission.READ)


async def test_settings_are_set_and_unset(services: CatalogServices) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    await services.buckets.configure(bucket_id, {"quotas": [10, None], "website": {"index": "i"}})
    bucket = services.catalog.bucket_by_id(bucket_id)
    assert (bucket.quotas.value, bucket.website.value) == ([10, None], {"index": "i"})
    await services.buckets.configure(bucket_id, {"website": None})
    assert services.catalog.bucket_by_id(bucket_id).website.value is None
    assert services.catalog.bucket_by_id(bucket_id).quotas.value == [10, None]


async def test_versioning_is_never_switched_off(services: CatalogServices) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    await services.buckets.set_versioning(bucket_id, Versioning.OFF)
    await services.buckets.set_versioning(bucket_id, Versioning.ENABLED)
    await services.buckets.set_versioning(bucket_id, Versioning.SUSPENDED)
    with pytest.raises(NotAllowedHere):
        await services.buckets.set_versioning(bucket_id, Versioning.OFF)


# --- deletion


async def test_an_empty_bucket_goes_with_all_its_names(services: CatalogServices) -> None:
    key = await services.key()
    bucket_id = await services.buckets.create(global_alias="one")
    await services.buckets.add_alias(bucket_id, "two")
    await services.buckets.add_local_alias(bucket_id, key, "mine")
    await services.buckets.delete(bucket_id)
    for name in ("one", "two", "mine"):
        with pytest.raises(NoSuchBucket):
            services.catalog.resolve(name, key)
    with pytest.raises(NoSuchBucket):
        await services.buckets.delete(bucket_id)
    again = await services.buckets.create_by_key("one", key)
    assert again != bucket_id
    assert services.catalog.resolve("one").id == again


async def test_deletion_by_a_key_takes_the_last_name_with_the_bucket(
    services: CatalogServices,
) -> None:
    key = await services.key()
    bucket_id = await services.buckets.create_by_key("one", key)
    await services.buckets.add_alias(bucket_id, "two")
    await services.buckets.add_local_alias(bucket_id, key, "mine")
    await services.put_row(bucket_id, b"k", 1)
    await services.buckets.delete_by_key("mine", key)
    await services.buckets.delete_by_key("one", key)
    assert services.catalog.resolve("two", key).id == bucket_id
    with pytest.raises(BucketNotEmpty):
        await services.buckets.delete_by_key("two", key)
    with pytest.raises(NoSuchBucket):
        await services.buckets.delete_by_key("one", key)


async def test_a_version_or_a_delete_marker_keeps_the_bucket(services: CatalogServices) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    await services.put_row(bucket_id, b"k", 1, kind=VersionKind.DELETE_MARKER, null=False)
    with pytest.raises(BucketNotEmpty):
        await services.buckets.delete(bucket_id)


async def test_tombstones_do_not_keep_the_bucket(services: CatalogServices) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    await services.put_row(bucket_id, b"k", 1)
    await services.put_row(
        bucket_id, b"k", 2, kind=VersionKind.DELETE_MARKER, supersedes=Supersedes.ALL
    )
    await services.put_row(bucket_id, b"other", 3, removed=True)
    await services.buckets.delete(bucket_id)
    assert services.catalog.buckets() == []


@pytest.mark.parametrize("state", UploadState)
async def test_an_open_upload_keeps_the_bucket(
    services: CatalogServices, state: UploadState
) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    await services.put_upload(bucket_id, b"k", Upload(state, 1, "GK"))
    if state in (UploadState.OPEN, UploadState.FENCED):
        with pytest.raises(BucketNotEmpty):
            await services.buckets.delete(bucket_id)
    else:
        await services.buckets.delete(bucket_id)


async def test_a_write_during_the_deletion_keeps_the_bucket(
    services: CatalogServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    interrupt(monkeypatch, lambda: services.put_row(bucket_id, b"k", 1))
    with pytest.raises(BucketNotEmpty):
        await services.buckets.delete(bucket_id)
    assert services.catalog.resolve("photos").id == bucket_id


async def test_what_is_cleared_away_during_the_deletion_does_not_keep_the_bucket(
    services: CatalogServices, monkeypatch: pytest.MonkeyPatch
) -> None:
    """For example, the parts of an upload that was just completed or aborted."""
    bucket_id = await services.buckets.create(global_alias="photos")
    await services.put_row(bucket_id, b"k", 1)
    await services.put_row(
        bucket_id, b"k", 2, kind=VersionKind.DELETE_MARKER, supersedes=Supersedes.ALL
    )

    async def come_and_go() -> None:
        await services.put_row(bucket_id, b"other", 3)
        await services.put_row(
            bucket_id, b"other", 4, kind=VersionKind.DELETE_MARKER, supersedes=Supersedes.ALL
        )

    interrupt(monkeypatch, come_and_go)
    await services.buckets.delete(bucket_id)
    assert services.catalog.buckets() == []


async def test_deleted_by_two_at_once_one_succeeds(services: CatalogServices) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    results = await asyncio.gather(
        services.buckets.delete(bucket_id),
        services.buckets.delete(bucket_id),
        return_exceptions=True,
    )
    assert sorted(map(type, results), key=str) == [type(None), NoSuchBucket]


# --- bucket contents


async def test_counters_follow_the_rows(services: CatalogServices) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    assert (await services.buckets.counters(bucket_id)).objects == 0
    await services.put_row(bucket_id, b"k", 1, size=10)
    counters = await services.buckets.counters(bucket_id)
    assert (counters.objects, counters.total_bytes) == (1, 10)


async def test_old_uploads_are_cleaned_up(services: CatalogServices) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    now_ms = services.disk.clock.now_ms()
    await services.put_upload(bucket_id, b"old\x00", Upload(UploadState.OPEN, now_ms - 5000, "GK"))
    await services.put_upload(bucket_id, b"new", Upload(UploadState.OPEN, now_ms - 100, "GK"))
    await services.put_upload(bucket_id, b"done", Upload(UploadState.COMPLETED, 0, "GK"))
    aborted: list[tuple[BucketId, bytes, VersionId]] = []

    async def abort(bucket: BucketId, key: bytes, upload: VersionId) -> None:
        aborted.append((bucket, key, upload))

    assert await services.buckets.cleanup_incomplete_uploads(bucket_id, 5000, abort) == 1
    assert aborted == [(bucket_id, b"old\x00", VersionId(b"u" * 16))]


async def test_uploads_that_ended_meanwhile_are_not_counted_as_cleaned_up(
    services: CatalogServices,
) -> None:
    bucket_id = await services.buckets.create(global_alias="photos")
    await services.put_upload(bucket_id, b"old", Upload(UploadState.OPEN, 0, "GK"))

    async def abort(bucket: BucketId, key: bytes, upload: VersionId) -> None:
        raise NoSuchUpload

    assert await services.buckets.cleanup_incomplete_uploads(bucket_id, 5000, abort) == 0
