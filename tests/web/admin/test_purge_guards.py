"""Tests which uploads a purge aborts, and that undoing a rename replaces no later file."""

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.model.authors import with_writer
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.former_names import RenameRecord
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.versions import scan
from garage_lite.core.store.versions.rename_plan import Options
from garage_lite.core.workers import bucket_purge
from tests.core.store.versions.histories import NEW, OLD, Histories
from tests.core.store.versions.interleaving import before
from tests.support.objects import begin_upload, put_part
from tests.web.admin.versioned_bucket import Versioned, versioned_bucket  # noqa: F401

THIEF = "thief"
PREVIEW = "PreviewBucketPurge"


@pytest.fixture
def files(bucket):
    return Histories(bucket.lone.context.storage, bucket.row)


async def purge(bucket, after, operation="PurgeBucketWrites"):
    job = await bucket.do(operation, {"bucketId": bucket.hex, "after": after, "accessKeyId": THIEF})
    return await bucket.ended(job, "ListBucketPurges")


async def begin(bucket, key, writer=THIEF):
    attributes = with_writer(LwwMap(), writer)
    return await begin_upload(bucket.lone.context, bucket.row, key, attributes=attributes)


async def unfinished(bucket):
    page = await bucket.lone.context.uploads.list_uploads(bucket.id)
    return [entry.key for entry in page.entries]


async def test_only_the_keys_uploads_of_the_period_are_aborted(bucket, monkeypatch):
    monkeypatch.setattr(bucket_purge, "PAGE_UPLOADS", 2)
    node = bucket.lone.context
    await put_part(node, bucket.row, b"earlier", await begin(bucket, b"earlier"), 1, b"1")
    continued = await begin(bucket, b"continued")
    then = bucket.moment()
    await put_part(node, bucket.row, b"continued", continued, 1, b"1")
    await begin(bucket, b"started")
    await begin(bucket, b"other key", writer="laptop")

    assert (await purge(bucket, then, PREVIEW))["uploads"]["objects"] == 2
    assert len(await unfinished(bucket)) == 4
    job = await purge(bucket, then)
    assert (job["state"], job["uploads"]["objects"]) == ("finished", 2)
    assert await unfinished(bucket) == [b"earlier", b"other key"]


async def test_a_purge_stops_when_versioning_is_suspended(bucket, files, monkeypatch):
    async def suspend():
        await bucket.lone.context.buckets.set_versioning(bucket.id, Versioning.SUSPENDED)

    then = bucket.moment()
    await begin(bucket, b"upload")
    await files.write(OLD, b"1", writer=THIEF)
    before(monkeypatch, Uploads, "list_uploads", suspend)
    assert (await purge(bucket, then))["state"] == "failed"
    assert (await unfinished(bucket), await files.contents(OLD)) == ([b"upload"], [b"1"])


async def test_a_purge_of_all_keys_in_an_empty_bucket_is_no_error(bucket):
    request = {"bucketId": bucket.hex, "after": bucket.moment(), "allKeys": True}
    job = await bucket.ended(await bucket.do("PurgeBucketWrites", request), "ListBucketPurges")
    assert job["state"] == "finished"


async def test_a_preview_knows_that_a_vault_has_released_a_deleted_file(lone):
    vault = await lone.do("CreateVault", {"globalAlias": "vault", "days": 1, "mode": "COMPLIANCE"})
    bucket = Versioned(lone, vault["bucket"]["id"])
    then = bucket.moment()
    await Histories(lone.context.storage, bucket.row).write(OLD, b"1", writer=THIEF)
    await lone.objects.delete(bucket.row, OLD, writer=THIEF)
    bucket.moment(2 * 86_400_000)
    preview = await purge(bucket, then, PREVIEW)
    assert (preview["state"], preview["failed"]) == ("finished", 0)


async def move_aside(bucket, files):
    """Let the thief rename only a file's current version. Return a time before that."""
    await files.write(OLD, b"1", b"2")
    then = bucket.moment()
    record = RenameRecord(THIEF, OLD.decode(), may_be_safety_copy=True)
    await files.rename(options=Options(extent="current", renamed_by=record), author=THIEF)
    bucket.moment()
    return then


async def test_a_file_returns_above_the_history_that_it_left(bucket, files, monkeypatch):
    monkeypatch.setattr(scan, "PAGE_VERSIONS", 1)
    await files.write(b"first page", b"")
    then = await move_aside(bucket, files)
    await purge(bucket, then, PREVIEW)
    assert await files.contents(NEW) == [b"2"]
    await purge(bucket, then)
    assert (await files.contents(OLD), await files.contents(NEW)) == ([b"1", b"2"], [])


@pytest.mark.parametrize(
    ("later", "current", "failed"),
    [([b"later"], b"later", 1), ([b"later", None], b"2", 0)],
    ids=["taken", "free again"],
)
async def test_a_later_file_keeps_the_old_name(bucket, files, later, current, failed):
    then = await move_aside(bucket, files)
    await files.write(OLD, *later)
    assert (await purge(bucket, then))["failed"] == failed
    assert (await files.contents(OLD))[-1] == current


async def test_a_file_that_is_overwritten_meanwhile_replaces_nothing(bucket, files, monkeypatch):
    then = await move_aside(bucket, files)
    before(monkeypatch, bucket_purge, "rename", lambda: files.write(NEW, b"other"))
    assert (await purge(bucket, then))["failed"] == 1
    assert await files.contents(OLD) == [b"1"]
