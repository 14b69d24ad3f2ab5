"""Tests that emptying removes only what its owner has chosen and confirmed."""

from unittest.mock import AsyncMock

import pytest

from garage_lite.core.errors import NoSuchUpload
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.versions import emptying
from garage_lite.core.store.versions.recovery import undelete
from garage_lite.web.admin.handlers.versioning import empty_some, emptying_start
from tests.core.store.versions.histories import Histories
from tests.core.store.versions.interleaving import before
from tests.core.store.versions.situations import remove_version
from tests.support.objects import begin_upload
from tests.web.admin.versioned_bucket import Versioned, versioned_bucket  # noqa: F401


def files_of(bucket):
    return Histories(bucket.lone.context.storage, bucket.row)


async def set_versioning(bucket, state):
    await bucket.lone.context.buckets.set_versioning(bucket.id, state)


async def empty(bucket, extent, start=None):
    response = await empty_some(bucket.lone.context, bucket.row, start, extent)
    assert response["next"] is None
    return response


@pytest.mark.parametrize("state", [Versioning.OFF, Versioning.SUSPENDED])
async def test_a_file_that_is_overwritten_after_it_was_listed_stays(lone, monkeypatch, state):
    bucket = Versioned(lone, await lone.bucket())
    if state is Versioning.SUSPENDED:
        await set_versioning(bucket, state)
    await bucket.put(b"file", b"confirmed")
    before(monkeypatch, Objects, "delete_many", lambda: bucket.put(b"file", b"later"))
    response = await empty(bucket, "all")
    assert await files_of(bucket).contents(b"file") == [b"later"]
    assert (response["versions"], response["kept"], response["empty"]) == (0, 1, False)
    assert "after you confirmed" in response["keptExamples"][0]["reason"]


async def test_a_write_that_replaces_an_old_null_version_is_reported_once(lone, monkeypatch):
    bucket = Versioned(lone, await lone.bucket())
    await bucket.put(b"file", b"null")
    await set_versioning(bucket, Versioning.ENABLED)
    await bucket.delete(b"file")
    await set_versioning(bucket, Versioning.SUSPENDED)
    before(monkeypatch, Objects, "delete_many", lambda: bucket.put(b"file", b"later"))
    assert (await empty(bucket, "all"))["kept"] == 1


async def test_a_file_that_is_deleted_again_after_it_was_listed_stays_deleted(bucket, monkeypatch):
    await set_versioning(bucket, Versioning.SUSPENDED)
    await bucket.delete(b"file")

    async def write_and_delete():
        await set_versioning(bucket, Versioning.ENABLED)
        await bucket.put(b"file", b"later")
        await set_versioning(bucket, Versioning.SUSPENDED)
        await bucket.delete(b"file")

    before(monkeypatch, Objects, "delete_many", write_and_delete)
    assert (await empty(bucket, "bin"))["kept"] == 0
    assert await files_of(bucket).contents(b"file") == [b"later", None]


async def test_a_file_that_is_restored_after_it_was_listed_stays(bucket, monkeypatch):
    files = files_of(bucket)
    await files.write(b"file", b"content", None)

    async def restore():
        assert await undelete(files.listing, files.objects, files.bucket, b"file")

    before(monkeypatch, Objects, "delete_many", restore)
    response = await empty(bucket, "bin")
    assert await files.contents(b"file") == [b"content"]
    assert (response["versions"], response["kept"]) == (0, 0)


@pytest.mark.parametrize(
    ("extent", "left", "aborted"),
    [("bin", [b"1", b"2"], 0), ("history", [b"2"], 0), ("all", [], 1)],
)
async def test_only_the_chosen_extent_is_removed(bucket, extent, left, aborted):
    files = files_of(bucket)
    await files.write(b"current", b"1", b"2")
    await files.write(b"deleted", b"1", b"2", None)
    await begin_upload(bucket.lone.context, bucket.row, b"upload", "app")
    response = await empty(bucket, extent)
    assert (await files.contents(b"current"), await files.contents(b"deleted")) == (left, [])
    assert response["uploads"] == aborted


@pytest.mark.parametrize("step", [2, 256])
async def test_a_file_that_is_deleted_after_the_confirmation_stays(bucket, monkeypatch, step):
    monkeypatch.setattr(emptying, "STEP_VERSIONS", step)
    files = files_of(bucket)
    await files.write(b"file", b"1", b"2", b"3")
    start = emptying_start(bucket.lone.context)
    await bucket.delete(b"file")
    response = await empty(bucket, "bin", start)
    assert await files.contents(b"file") == [b"1", b"2", b"3", None]
    assert response["kept"] == 3


async def test_a_later_write_also_stays_if_object_lock_is_enabled_meanwhile(lone, monkeypatch):
    bucket = Versioned(lone, await lone.bucket())
    await bucket.put(b"file", b"confirmed")

    async def overwrite_and_enable_locks():
        await bucket.put(b"file", b"later")
        await set_versioning(bucket, Versioning.ENABLED)
        await bucket.do("SetBucketObjectLock", {"bucketId": bucket.hex})

    # The removal of another file is what finds the change, and both are then tried again.
    await bucket.put(b"other", b"confirmed")
    before(monkeypatch, Objects, "delete_many", overwrite_and_enable_locks)
    await empty(bucket, "all")
    assert list(await bucket.state()) == [b"file"]


@pytest.mark.parametrize("has_object_lock", [False, True])
@pytest.mark.parametrize("above", [None, b"newer"], ids=["restored", "newer one removed"])
async def test_an_old_version_that_has_become_current_stays(
    bucket, monkeypatch, above, has_object_lock
):
    if has_object_lock:
        await bucket.do("SetBucketObjectLock", {"bucketId": bucket.hex})
    files = files_of(bucket)
    await files.write(b"file", b"old", b"content", above)
    before(monkeypatch, Objects, "delete_many", lambda: remove_version(files, b"file", -1))
    response = await empty(bucket, "history")
    assert await files.contents(b"file") == [b"content"]
    assert (response["versions"], response["kept"]) == (1, 0)


@pytest.mark.parametrize("has_object_lock", [False, True])
async def test_a_file_restored_just_before_the_write_stays(bucket, monkeypatch, has_object_lock):
    if has_object_lock:
        await bucket.do("SetBucketObjectLock", {"bucketId": bucket.hex})
    files = files_of(bucket)
    await files.write(b"file", b"content", None)
    tables = files.storage.tables.active
    before(monkeypatch, tables, "write", lambda: remove_version(files, b"file", -1))
    await empty(bucket, "history")
    assert await files.contents(b"file") == [b"content"]


async def test_uploads_that_cannot_be_aborted_do_not_hold_up_the_rest(bucket, monkeypatch):
    monkeypatch.setattr(emptying, "STEP_UPLOADS", 1)
    await begin_upload(bucket.lone.context, bucket.row, b"upload", "app")
    await bucket.put(b"file", b"content")
    monkeypatch.setattr(bucket.lone.context.uploads, "abort", AsyncMock(side_effect=NoSuchUpload))
    assert (await empty(bucket, "all"))["versions"] == 1


async def test_a_version_that_somebody_else_has_removed_is_no_error(bucket, monkeypatch):
    await bucket.put(b"file", b"content")
    files = files_of(bucket)
    before(monkeypatch, Objects, "delete_many", lambda: remove_version(files, b"file", 0))
    assert (await empty(bucket, "all"))["empty"]
