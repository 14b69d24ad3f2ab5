"""Tests for purging a stolen key's writes through the Admin API."""

from __future__ import annotations

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.errors import DiskFull
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.former_names import RenameRecord
from garage_lite.core.model.object_lock.configuration import LockMode
from garage_lite.core.model.object_lock.retention import (
    NO_LOCK,
    Retention,
    VersionLock,
    with_initial_lock,
)
from garage_lite.core.store.versions.rename import rename
from garage_lite.core.store.versions.rename_plan import Options, RenameRequest
from garage_lite.core.workers import bucket_jobs, bucket_purge
from tests.support.objects import Bytes, put
from tests.web.admin.conftest import CHUNK_BYTES
from tests.web.admin.versioned_bucket import Versioned


class Attacked(Versioned):
    async def write(self, writer, key, content=b"junk", lock=NO_LOCK):
        attributes = with_initial_lock(LwwMap(), lock)
        body = Bytes(content, CHUNK_BYTES)
        await put(self.lone, self.row, key, body, attributes=attributes, writer=writer)

    async def purge(self, after, operation="PurgeBucketWrites", **more):
        job = await self.do(operation, {"bucketId": self.hex, "after": after, **more})
        return await self.ended(job, "ListBucketPurges")

    async def preview(self, after, **more):
        return await self.purge(after, "PreviewBucketPurge", **more)


@pytest.fixture(name="bucket")
async def attacked_bucket(lone):
    made = Attacked(lone, await lone.bucket())
    await lone.context.buckets.set_versioning(made.id, Versioning.ENABLED)
    return made


def counts(job):
    assert job["error"] is None
    return job["versions"]["objects"], job["deleteMarkers"]["objects"], job["failed"]


@pytest.mark.parametrize("page", [1, 2, 256])
async def test_only_the_later_writes_of_the_key_are_removed(bucket, monkeypatch, page):
    monkeypatch.setattr(bucket_purge, "PAGE_VERSIONS", page)
    for key in (b"deleted", b"overwritten"):
        await bucket.write("thief", key, key)
    then = bucket.moment()
    await bucket.write("laptop", b"shared", b"good")
    await bucket.write(None, b"by the console", b"good")
    state, good = await bucket.state(), await bucket.versions()
    for key in (b"overwritten", b"overwritten", b"shared", b"new"):
        await bucket.write("thief", key)
    for key in (b"deleted", b"overwritten", b"by the console"):
        await bucket.lone.objects.delete(bucket.row, key, writer="thief")
    attacked = await bucket.versions()

    preview = await bucket.preview(then, accessKeyId="thief")
    assert counts(preview) == (4, 3, 0) and await bucket.versions() == attacked
    writes = {each["accessKeyId"]: each["writes"] for each in preview["writers"]}
    assert writes == {"thief": 7, "laptop": 1, None: 1}

    assert counts(await bucket.purge(then, accessKeyId="thief")) == (4, 3, 0)
    assert await bucket.versions() == good and await bucket.state() == state
    assert counts(await bucket.purge(then, accessKeyId="thief")) == (0, 0, 0)
    assert await bucket.do("ListBucketRestores", {"bucketId": bucket.hex}) == []


async def test_a_purge_of_all_keys_keeps_what_was_written_after_the_period(bucket):
    await bucket.write(None, b"early")
    after = bucket.moment()
    await bucket.write(None, b"unrecorded")
    await bucket.write("thief", b"recorded")
    before = bucket.moment()
    await bucket.write("new key", b"late")
    assert counts(await bucket.purge(after, allKeys=True, before=before)) == (2, 0, 0)
    assert list(await bucket.state()) == [b"early", b"late"]


async def test_only_a_retention_in_governance_mode_is_bypassed(bucket):
    await bucket.do("SetBucketObjectLock", {"bucketId": bucket.hex})
    then, until_ms = bucket.moment(), bucket.lone.context.clock.now_ms() + 10**9
    for mode in LockMode:
        await bucket.write("k", mode.value.encode(), lock=VersionLock(Retention(mode, until_ms)))
    await bucket.write("k", b"held", lock=VersionLock(legal_hold=True))
    preview, job = await bucket.preview(then), await bucket.purge(then, accessKeyId="k")
    assert counts(preview) == counts(job) == (1, 0, 2)
    assert preview["failures"] == job["failures"]
    assert list(await bucket.state()) == [b"COMPLIANCE", b"held"]


async def test_a_step_that_finds_the_disk_full_is_repeated_and_counted_once(bucket, monkeypatch):
    then, objects = bucket.moment(), (await bucket.lone.context.bucket_jobs.get()).services.objects
    for key in (b"a", b"b"):
        await bucket.write("k", key)
    delete_many = objects.delete_many

    async def fail_half_way(row, keys):
        monkeypatch.setattr(objects, "delete_many", delete_many)
        await delete_many(row, keys[:1])
        raise DiskFull

    monkeypatch.setattr(objects, "delete_many", fail_half_way)
    monkeypatch.setattr(bucket_jobs, "RETRY_SECONDS", 0)
    job = await bucket.purge(then, accessKeyId="k")
    assert (job["state"], counts(job)) == ("finished", (2, 0, 0)) and not await bucket.versions()


async def test_a_canceled_purge_says_so(bucket, monkeypatch):
    monkeypatch.setattr(bucket_purge, "PAGE_VERSIONS", 1)
    then = bucket.moment()
    for number in range(50):
        await bucket.write("k", b"%d" % number)
    request = {"bucketId": bucket.hex, "after": then, "allKeys": True}
    job = await bucket.do("PurgeBucketWrites", request)
    await bucket.do("CancelBucketPurge", {"bucketId": bucket.hex, "id": job["id"]})
    job = await bucket.ended(job, "ListBucketPurges")
    assert job["state"] == "canceled"
    assert len(await bucket.versions()) == 50 - job["versions"]["objects"] > 0


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "either an access key or all keys"),
        ({"accessKeyId": ""}, "either an access key or all keys"),
        ({"accessKeyId": "k", "allKeys": True}, "either an access key or all keys"),
        ({"accessKeyId": "laptop"}, "not its name"),
        ({"allKeys": True, "after": "2400-01-01T00:00:00Z"}, "in the future"),
        ({"allKeys": True, "before": "2000-01-01T00:00:00Z"}, "later than its start"),
        ({"allKeys": True, "suspend": True}, "Versioning is not enabled"),
    ],
)
async def test_an_unclear_purge_is_refused(bucket, fields, message):
    then, fields = bucket.moment(), dict(fields)
    await bucket.do("CreateKey", {"name": "laptop"})
    await bucket.write("k", b"file")
    if fields.pop("suspend", False):
        await bucket.lone.context.buckets.set_versioning(bucket.id, Versioning.SUSPENDED)
    with pytest.raises(Exception, match=message):
        await bucket.lone.do("PurgeBucketWrites", {"bucketId": bucket.hex, "after": then, **fields})
    assert len(await bucket.versions()) == 1


async def test_a_restore_on_a_full_disk_points_to_the_purge(bucket, monkeypatch):
    await bucket.write("k", b"file", b"good")
    then = bucket.moment()
    await bucket.write("k", b"file")

    async def refuse(request):
        raise DiskFull("Space will be freed shortly.")

    monkeypatch.setattr(
        (await bucket.lone.context.bucket_jobs.get()).services.copies, "copy_object", refuse
    )
    job = await bucket.restore(then)
    assert job["state"] == "failed" and "bucket purge-writes" in job["error"]
    assert "freed shortly" not in job["error"]


@pytest.mark.parametrize(("mode", "removed"), [("GOVERNANCE", 1), ("COMPLIANCE", 0)])
async def test_the_preview_knows_the_lock_that_a_vault_derives(lone, mode, removed):
    vault = await lone.do("CreateVault", {"globalAlias": "vault", "days": 1, "mode": mode})
    bucket = Attacked(lone, vault["bucket"]["id"])
    then = bucket.moment()
    await bucket.write("k", b"junk")
    bucket.moment(2 * 86_400_000)  # The version's own retention ends.
    preview, job = await bucket.preview(then), await bucket.purge(then, accessKeyId="k")
    assert counts(preview) == counts(job) == (removed, 0, 1 - removed)


async def test_a_version_that_is_dated_in_the_future_stays_until_the_period_includes_it(bucket):
    clock = bucket.lone.disk.clock
    clock.us += 1_800_000_000
    await bucket.write("k", b"written while the clock was ahead")
    later = bucket.moment()
    clock.us -= 1_800_000_000
    then = bucket.moment()
    job = await bucket.purge(then, accessKeyId="k")
    assert counts(job) == (0, 0, 1) and "in the future" in job["failures"][0]["reason"]
    assert counts(await bucket.purge(then, accessKeyId="k", before=later)) == (1, 0, 0)


async def test_a_write_that_was_dated_by_a_slow_clock_raises_a_warning(bucket):
    clock = bucket.lone.disk.clock
    await bucket.write("k", b"file", b"good")
    then = bucket.moment()
    assert (await bucket.preview(then))["warnings"] == []
    clock.us -= 600_000_000
    await bucket.write("k", b"file")
    clock.us += 600_000_000
    for job in (await bucket.purge(then, accessKeyId="k"), await bucket.restore(then)):
        assert [each["code"] for each in job["warnings"]] == ["clock"]
    assert len(await bucket.versions()) == 2


async def test_a_key_that_never_existed_is_an_error(bucket):
    key = (await bucket.do("CreateKey", {"name": "laptop"}))["accessKeyId"]
    then = bucket.moment()
    await bucket.write(key, b"junk")
    await bucket.do("DeleteKey", {"id": key})
    for wrong in ("laptop", key[:12], key + "0"):
        job = await bucket.purge(then, accessKeyId=wrong)
        assert job["state"] == "failed" and "whole id" in job["error"]
    assert counts(await bucket.purge(then, accessKeyId=key)) == (1, 0, 0)
    assert counts(await bucket.purge(then, accessKeyId=key)) == (0, 0, 0)


async def test_a_clock_that_was_once_ahead_is_not_taken_for_a_slow_one(bucket):
    bucket.lone.disk.clock.us += 10**14
    await bucket.write("k", b"other")
    bucket.lone.disk.clock.us -= 10**14
    await bucket.write("k", b"file")
    assert (await bucket.preview(bucket.moment()))["warnings"] == []


async def test_only_later_renames_are_undone_after_a_clock_was_ahead(bucket):
    bucket.lone.disk.clock.us += 10**14
    await bucket.write("k", b"other")
    bucket.lone.disk.clock.us -= 10**14
    for name in ("a", "b"):
        await bucket.write("k", old := name.encode())
        then, by = bucket.moment(), Options(renamed_by=RenameRecord("k", name, False))
        request = RenameRequest(bucket.row, old, old + b"2", authorize=None, options=by)
        await rename(bucket.lone.objects.storage, request)
    await bucket.purge(then, accessKeyId="k")
    assert sorted(await bucket.state()) == [b"a2", b"b", b"other"]


async def test_a_bucket_that_was_created_by_a_clock_ahead_can_be_restored(lone):
    lone.disk.clock.us += 10**14
    bucket = Attacked(lone, await lone.bucket())
    await lone.context.buckets.set_versioning(bucket.id, Versioning.SUSPENDED)
    lone.disk.clock.us -= 10**14
    await lone.context.buckets.set_versioning(bucket.id, Versioning.ENABLED)
    await bucket.write("k", b"good")
    then = bucket.moment()
    await bucket.write("k", b"bad")
    await bucket.restore(then)
    assert list(await bucket.state()) == [b"good"]
