"""Tests for restoring a bucket to an earlier time through the Admin API."""

from __future__ import annotations

import asyncio
import errno
import random

import pytest

from garage_lite.core.errors import DiskFull
from garage_lite.core.model.access.settings import ACL_ATTRIBUTE, PUBLIC_ACCESS_BLOCK, Block
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.lifecycle import DAY_MS, bin_document
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.store import copy
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.workers import bucket_jobs, bucket_restore
from garage_lite.core.workers.runtime import job_files
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.web.admin.handlers.bucket_restore import continue_bucket_restores
from tests.core.store.objects.customer_keys import KEY as CUSTOMER_KEY
from tests.support.objects import Bytes, put
from tests.support.waiting import until_async
from tests.web.admin.conftest import CHUNK_BYTES
from tests.web.admin.versioned_bucket import (
    versioned_bucket,  # noqa: F401
)


def counts(job):
    return job["restored"]["objects"], job["deleted"]["objects"], job["unchanged"], job["failed"]


async def test_a_restore_adds_versions_and_a_second_one_does_nothing(bucket, monkeypatch):
    monkeypatch.setattr(copy, "PUT_BYTES_MAX", 1 << 20)
    headers = (("content-type", "a/b"), ("x-amz-website-redirect-location", "/x"))
    await bucket.put(b"large", random.Random(0).randbytes(3 << 20), headers, (("a", "b"),))
    for key in (b"deleted", b"same", b"retagged", b"gone"):
        await bucket.put(key, key)
    await bucket.delete(b"gone")
    then, state = bucket.moment(), await bucket.state()
    await bucket.put(b"large", b"ransom")
    await bucket.put(b"retagged", b"retagged", tags=(("x", "y"),))
    await bucket.put(b"gone", b"back")
    await bucket.put(b"new", b"note")
    await bucket.delete(b"deleted")
    later, damaged, before = bucket.moment(), await bucket.state(), await bucket.versions()

    preview = await bucket.restore(then, confirm=None)
    assert counts(preview) == (3, 2, 1, 0) and preview["warnings"] == []
    assert preview["deleted"] == {"objects": 2, "bytes": 8, "examples": ["gone", "new"]}
    assert await bucket.versions() == before

    assert counts(await bucket.restore(then)) == (3, 2, 1, 0)
    after = await bucket.versions()
    assert await bucket.state() == state and before < after and len(after - before) == 5
    assert counts(await bucket.restore(then)) == (0, 0, 4, 0)
    assert await bucket.versions() == after
    await bucket.restore(later)
    assert await bucket.state() == damaged


@pytest.mark.tier("medium")
@pytest.mark.parametrize("page", [1, 3])
async def test_every_earlier_state_of_a_prefix_can_be_restored(bucket, monkeypatch, page):
    monkeypatch.setattr(bucket_restore, "PAGE_VERSIONS", page)
    rng, states = random.Random(page), []
    for _ in range(6):
        states.append((bucket.moment(), await bucket.state()))
        for key in rng.choices([b"a", b"p/", b"p/a", b"p/a/b", b"p/b", b"q"], k=6):
            await (bucket.put(key, rng.randbytes(1)) if rng.random() < 0.7 else bucket.delete(key))
    outside = {key: each for key, each in (await bucket.state()).items() if key[:2] != b"p/"}
    rng.shuffle(states)
    for then, state in states:
        assert (await bucket.restore(then, prefix="p/"))["state"] == "finished"
        inside = {key: each for key, each in state.items() if key[:2] == b"p/"}
        assert await bucket.state() == outside | inside


async def test_keys_that_cannot_be_restored_are_reported(bucket):
    await bucket.put(b"secret", b"s", secret=CUSTOMER_KEY)
    await bucket.put(b"big", bytes(900))
    await bucket.put(b"small", b"s")
    then = bucket.moment()
    for key in (b"secret", b"big", b"small"):
        await bucket.delete(key)
    await bucket.do("UpdateBucket", {"id": bucket.hex, "body": {"quotas": {"maxSize": 1000}}})
    assert counts(await bucket.restore(then, confirm=False)) == (2, 0, 0, 1)
    job = await bucket.restore(then)
    big, secret = job["failures"]
    assert counts(job) == (1, 0, 0, 2) and list(await bucket.state()) == [b"small"]
    assert "1000 bytes" in big["reason"] and "SSE-C" in secret["reason"]


@pytest.mark.parametrize(
    ("acl", "blocked", "expected"),
    [
        ("private", True, "private"),
        ("public-read", False, "public-read"),
        ("public-read", True, None),
    ],
)
async def test_a_copy_keeps_the_acl_unless_it_is_blocked(bucket, lone, acl, blocked, expected):
    await bucket.put(b"k", b"old")
    await lone.objects.set_attribute(bucket.id, b"k", None, ACL_ATTRIBUTE, acl)
    then = bucket.moment()
    await bucket.put(b"k", b"new")
    if blocked:
        block = {PUBLIC_ACCESS_BLOCK: [Block.NEW_ACLS.value]}
        await lone.context.buckets.configure(bucket.id, block)
    assert counts(await bucket.restore(then)) == (1, 0, 0, 0)
    assert (await lone.objects.head(bucket.id, b"k")).attributes.get(ACL_ATTRIBUTE) == expected
    assert counts(await bucket.restore(then)) == (0, 0, 1, 0)


async def test_impossible_restores_are_refused(bucket, lone):
    async def refusal(bucket_id, to):
        request = {"bucketId": bucket_id, "to": to, "confirm": True}
        return (await lone.refused("RestoreBucket", request)).message

    assert "future" in await refusal(bucket.hex, "2200-01-01T00:00:00Z")
    assert "did not exist" in await refusal(bucket.hex, "2001-01-01T00:00:00Z")
    assert "RFC 3339" in await refusal(bucket.hex, "2023-11-14T22:13:21")
    assert "is off" in await refusal(await lone.bucket("plain"), bucket.moment())
    await lone.context.buckets.set_versioning(bucket.id, Versioning.SUSPENDED)
    assert "is suspended" in await refusal(bucket.hex, bucket.moment())


async def test_it_warns_where_versions_may_be_gone(bucket, lone):
    async def warnings(to, prefix):
        return [each["code"] for each in (await bucket.restore(to, prefix=prefix))["warnings"]]

    expiry = {"NoncurrentVersionExpiration": {"NoncurrentDays": 2}}
    rules = [{"Status": "Enabled", "Filter": {"Prefix": "logs/"}, **expiry}]
    await bucket.do("UpdateBucket", {"id": bucket.hex, "body": {"lifecycleRules": rules}})
    old, recent = bucket.moment(DAY_MS), bucket.moment(DAY_MS)
    assert await warnings(old, "") == await warnings(old, "logs/a") == ["lifecycle"]
    assert await warnings(old, "photos/") == await warnings(recent, "") == []
    await lone.context.buckets.set_versioning(bucket.id, Versioning.ENABLED)
    assert await warnings(recent, "") == ["versioning"]
    await bucket.do("SetBucketObjectLock", {"bucketId": bucket.hex})
    assert await warnings(recent, "") == ["versioning"]
    assert await warnings(bucket.moment(), "") == [], "the lock was enabled before"


async def test_a_running_restore_is_shared_and_can_be_stopped(bucket, lone, monkeypatch):
    then = bucket.moment()
    await bucket.put(b"new", b"x")
    released, versions = asyncio.Event(), Listing.versions

    async def delayed(*arguments, **options):
        await released.wait()
        return await versions(*arguments, **options)

    monkeypatch.setattr(Listing, "versions", delayed)
    job = await bucket.start(then, confirm=True)
    assert (await bucket.start(then, confirm=True))["id"] == job["id"]
    other = {"bucketId": bucket.hex, "to": bucket.moment(), "confirm": True}
    assert (await lone.refused("RestoreBucket", other)).code == "OperationAborted"
    await bucket.do("CancelBucketRestore", {"bucketId": bucket.hex, "id": job["id"]})
    released.set()
    assert (await bucket.ended(job))["state"] == "canceled"

    released.clear()
    job = await bucket.start(then, confirm=True)
    await lone.context.buckets.set_versioning(bucket.id, Versioning.SUSPENDED)
    released.set()
    assert "suspended" in (await bucket.ended(job))["error"]
    assert list(await bucket.state()) == [b"new"]


async def restarted(bucket):
    """Stop the jobs as a node does, and return the reports that the next start finds."""
    context = bucket.lone.context
    await context.workers.runner.stop()
    before = await context.bucket_jobs.get()
    runner = WorkerRunner(context.clock, lambda: True)
    after = bucket_jobs.BucketJobs(before.services, runner, before._store.files)
    context.bucket_jobs.loaded = await after.load()
    return await bucket.do("ListBucketRestores", {"bucketId": bucket.hex})


async def test_reports_survive_a_restart_and_the_restore_goes_on(bucket, monkeypatch, tmp_path):
    monkeypatch.setattr(bucket_restore, "PAGE_VERSIONS", 3)
    for key in ("é".encode(), b"b"):
        await bucket.put(key, b"old")
    finished, then = await bucket.restore(bucket.moment()), bucket.moment()
    await bucket.restore(then, confirm=False)
    purge = {"bucketId": bucket.hex, "after": then, "allKeys": True}
    await bucket.do("PurgeBucketWrites", purge)
    jobs = await bucket.lone.context.bucket_jobs.get()
    await until_async(lambda: jobs.of(bucket.id, "purge")[0].state == "finished")
    purges = await bucket.do("ListBucketPurges", {"bucketId": bucket.hex})
    for key in ("é".encode(), b"b"):
        await bucket.put(key, b"new")
    is_stuck, versions = asyncio.Event(), Listing.versions

    async def stuck_at_the_second_page(*arguments, **options):
        if options["key_marker"] and not is_stuck.is_set():
            is_stuck.set()
            await asyncio.Future()
        return await versions(*arguments, **options)

    monkeypatch.setattr(Listing, "versions", stuck_at_the_second_page)
    await bucket.start(then, confirm=True)
    await is_stuck.wait()
    (tmp_path / "bucket-jobs/damaged.json").write_text("{")
    (tmp_path / "bucket-jobs/other.json").write_text("[1]")
    interrupted, earlier = await restarted(bucket)
    assert earlier == finished and counts(interrupted) == (1, 0, 0, 0)
    assert interrupted["state"] == "running"
    assert await bucket.do("ListBucketPurges", {"bucketId": bucket.hex}) == purges
    bucket.moment(30 * DAY_MS)
    await bucket.put(b"c", b"written a month later")
    await continue_bucket_restores(bucket.lone.context)
    job = await bucket.ended(interrupted)
    assert (job["state"], job["examined"], counts(job)) == ("finished", 3, (2, 0, 0, 1))
    contents = [each[0] for each in (await bucket.state()).values()]
    assert contents == [b"old", b"written a month later", b"old"]
    assert len(list((tmp_path / "bucket-jobs").iterdir())) == 3, "the damaged files are gone"


@pytest.mark.parametrize("saves_with_room", [0, 1])
async def test_a_job_runs_on_a_full_disk_and_is_not_taken_for_interrupted(
    bucket, monkeypatch, saves_with_room
):
    then, room = bucket.moment(), [job_files.replace_whole] * saves_with_room
    await bucket.put(b"new", b"x")

    def replace_whole(*arguments):
        if not room:
            raise OSError(errno.ENOSPC, "No space left on device")
        room.pop()(*arguments)

    monkeypatch.setattr(job_files, "replace_whole", replace_whole)
    job = await bucket.restore(then)
    assert (job["state"], counts(job)) == ("finished", (0, 1, 0, 0))
    assert await restarted(bucket) == []


async def test_the_files_of_displaced_reports_are_removed(bucket, tmp_path):
    for _ in range(bucket_jobs.JOBS_MAX + 2):
        await bucket.restore(bucket.moment())
    assert len(list((tmp_path / "bucket-jobs").iterdir())) == bucket_jobs.JOBS_MAX


async def test_previews_do_not_displace_the_report_of_a_restore(bucket):
    job = await bucket.restore(bucket.moment())
    for _ in range(bucket_jobs.JOBS_MAX + 1):
        await bucket.restore(bucket.moment(), confirm=False)
    kept = await bucket.do("ListBucketRestores", {"bucketId": bucket.hex})
    assert len(kept) == bucket_jobs.JOBS_MAX and kept[-1] == job


async def test_a_restored_version_keeps_its_acl(bucket):
    await bucket.put(b"k", b"old")
    await bucket.lone.objects.set_attribute(bucket.id, b"k", None, "acl", "private")
    then = bucket.moment()
    await bucket.put(b"k", b"new")
    assert counts(await bucket.restore(then)) == (1, 0, 0, 0)
    assert (await bucket.lone.objects.head(bucket.id, b"k")).attributes.get("acl") == "private"


async def test_encrypted_copies_share_their_blocks(bucket):
    objects, content = bucket.lone.objects, random.Random(0).randbytes(3 << 20)
    first = await put(bucket.lone, bucket.row, b"k", Bytes(content, CHUNK_BYTES), sse_s3=True)
    for _ in range(2):  # The second restore copies a copy.
        source, then = await objects.head(bucket.id, b"k"), bucket.moment()
        await bucket.put(b"k", b"ransom")
        assert counts(await bucket.restore(then)) == (1, 0, 0, 0)
        await objects.delete(bucket.row, b"k", source.version_id)
        assert (await bucket.state())[b"k"][0] == content
    last = await objects.head(bucket.id, b"k")
    assert last.meta.encryption.wrapped_key == first.meta.encryption.wrapped_key


@pytest.mark.parametrize("mode", LockMode)
async def test_without_space_copies_come_first_and_the_advice_can_help(bucket, monkeypatch, mode):
    async def full(*arguments, **options):
        raise DiskFull

    await bucket.lone.context.buckets.set_object_lock(bucket.id, DefaultRetention(mode, 1))
    await bucket.put(b"z", b"good")
    then = bucket.moment()
    for key in (*(b"junk%d" % number for number in range(20)), b"z"):
        await bucket.put(key, b"ransom")
    monkeypatch.setattr(type(bucket.lone.objects), "delete", full)
    job = await bucket.restore(then)
    assert (await bucket.state())[b"z"][0] == b"good"
    assert job["error"].startswith("The copies are done")
    assert ("purge-writes" in job["error"]) == (mode is LockMode.GOVERNANCE)


async def test_a_longer_period_keeps_only_what_the_shorter_one_has_left(bucket):
    configure = bucket.lone.context.buckets.configure
    await configure(bucket.id, {"lifecycle": bin_document(30)})
    expired, kept = bucket.moment(25 * 86_400_000), bucket.moment(20 * 86_400_000)
    await configure(bucket.id, {"lifecycle": bin_document(90)})
    bucket.moment(20 * 86_400_000)
    for to, codes in ((expired, ["removed"]), (kept, [])):
        assert [each["code"] for each in (await bucket.restore(to, False))["warnings"]] == codes
