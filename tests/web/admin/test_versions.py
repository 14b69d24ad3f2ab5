"""Tests for versioning, deleted objects, emptying and the public switch, on a single node."""

from __future__ import annotations

import json
import random

import pytest

from garage_lite.core.model.access.settings import (
    ACL_ATTRIBUTE,
    OWNERSHIP,
    PUBLIC_ACCESS_BLOCK,
    Block,
    is_public_object,
)
from garage_lite.core.model.rowkeys import upload_row
from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.store.multipart.service import CreateUploadRequest
from garage_lite.core.store.versions import emptying, scan
from garage_lite.core.store.versions.deleted import FIRST, deleted_page
from garage_lite.core.store.versions.recovery import undelete
from garage_lite.core.table.schema import Update
from garage_lite.web.admin.handlers import versioning as operations
from tests.web.admin.versioned_bucket import Versioned

READ = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
READ_ALL = READ | {"Resource": "arn:aws:s3:::photos/*"}


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(scan, "PAGE_VERSIONS", 2)
    monkeypatch.setattr(scan, "PAGES_MAX", 2)
    monkeypatch.setattr(emptying, "STEP_VERSIONS", 3)
    monkeypatch.setattr(emptying, "STEP_UPLOADS", 2)
    monkeypatch.setattr(operations, "EMPTYING_STEPS_MAX", 1)


async def new_bucket(lone, versioning=True):
    bucket = Versioned(lone, await lone.bucket())
    shown = await switch(bucket, "SetBucketVersioning", versioning)
    assert shown.get("versioning") == ("Enabled" if versioning else None)
    return bucket


async def switch(bucket, operation, enabled):
    return await bucket.do(operation, {"bucketId": bucket.hex, "enabled": enabled})


async def write_random_history(bucket, seed):
    """Write and delete at random. Return each key's sizes, oldest first, with None for a marker."""
    chance, history = random.Random(seed), {}
    for size in range(1, 40):
        key = chance.choice([b"a", b"a/b", b"a/c", b"ab", b"b", b"c", b"d", b"e"])
        is_write = chance.random() < 0.45
        await (bucket.put(key, bytes(size)) if is_write else bucket.delete(key))
        history.setdefault(key, []).append(size if is_write else None)
    return history


async def responses(bucket, operation):
    after = None
    while True:
        part = await bucket.do(operation, {"bucketId": bucket.hex, "after": after})
        yield part
        if (after := part["next"]) is None:
            return


@pytest.mark.parametrize("seed", range(3))
async def test_scans_agree_with_the_history_across_pages(lone, seed):
    bucket = await new_bucket(lone)
    history = await write_random_history(bucket, seed)
    parts = [part async for part in responses(bucket, "GetBucketVersionUsage")]
    old = [size for sizes in history.values() for size in sizes[:-1] if size]
    assert sum(part["oldVersions"] for part in parts) == len(old)
    assert sum(part["oldBytes"] for part in parts) == sum(old)

    found, at = [], FIRST
    while at is not None:
        more, _, at = await deleted_page(
            bucket.listing, bucket.id, Listable(b"", [], lambda _: True), at
        )
        found += [(one.version.key, one.version.size) for one in more]
    last = {key: [size for size in sizes if size] for key, sizes in history.items()}
    deleted = [key for key in sorted(history) if last[key] and history[key][-1] is None]
    assert deleted and found == [(key, last[key][-1]) for key in deleted]


@pytest.mark.parametrize("page", [2, 10])
async def test_undelete_removes_only_the_markers_above_the_last_version(lone, monkeypatch, page):
    monkeypatch.setattr(scan, "PAGE_VERSIONS", page)
    bucket = await new_bucket(lone)
    for content in (b"1", None, b"2", None, None):
        await (bucket.put(b"a", content) if content else bucket.delete(b"a"))
    await bucket.delete(b"b")
    await bucket.put(b"bb", b"3")
    await switch(bucket, "SetBucketVersioning", False)
    await bucket.delete(b"a")
    outcomes = [
        await undelete(bucket.listing, lone.objects, bucket.row, key) for key in (b"a", b"a", b"b")
    ]
    assert outcomes == [True, False, False]
    assert (await bucket.state())[b"a"][0] == b"2"
    assert len((await bucket.listing.versions(bucket.id)).entries) == 5


@pytest.mark.parametrize("versioning", ["off", "enabled", "suspended"])
async def test_emptying_never_uncovers_a_version_and_leaves_nothing(lone, versioning):
    bucket = await new_bucket(lone, versioning != "off")
    await write_random_history(bucket, 1)
    if versioning == "suspended":
        await switch(bucket, "SetBucketVersioning", False)
        await write_random_history(bucket, 2)
    for _ in range(5):
        await lone.context.uploads.create(CreateUploadRequest(bucket.row, b"big", "app"))
    before, parts = await bucket.state(), []
    size = (await bucket.do("GetBucketInfo", {"id": bucket.hex}))["bytes"]
    async for part in responses(bucket, "EmptyBucket"):
        parts.append(part)
        assert all(before.get(key) == found for key, found in (await bucket.state()).items())
    assert [part["empty"] for part in parts] == [False] * (len(parts) - 1) + [True]
    assert [sum(part[name] for part in parts) for name in ("bytes", "uploads")] == [size, 5]
    await lone.do("DeleteBucket", {"id": bucket.hex})


@pytest.mark.parametrize("keys_before", range(3))
async def test_emptying_keeps_locked_versions_and_their_markers(lone, keys_before):
    bucket = await new_bucket(lone)
    for number in range(keys_before):
        await bucket.put(b"a%d" % number, b"free")
    retention = {"mode": "GOVERNANCE", "days": 1}
    await lone.do("SetBucketObjectLock", {"bucketId": bucket.hex, "defaultRetention": retention})
    await bucket.put(b"hidden", b"1")
    await bucket.delete(b"hidden")
    await bucket.put(b"shown", b"22")
    parts = [part async for part in responses(bucket, "EmptyBucket")]
    assert [kept["key"] for part in parts for kept in part["keptExamples"]] == ["hidden", "shown"]
    assert sum(part["keptBytes"] for part in parts) == 3 and not parts[-1]["empty"]
    assert list(await bucket.state()) == [b"shown"]
    refusal = await lone.refused("SetBucketVersioning", {"bucketId": bucket.hex, "enabled": False})
    assert "Object Lock" in refusal.message


async def test_emptying_notices_a_write_behind_it_and_refuses_a_bad_position(lone):
    bucket = await new_bucket(lone, False)
    for key in (b"b", b"c", b"d", b"e"):
        await bucket.put(key, b"1")
    for after in ("x", "..", "old.6.", "current..null"):
        refusal = await lone.refused("EmptyBucket", {"bucketId": bucket.hex, "after": after})
        assert "`after`" in refusal.message
    async for part in responses(bucket, "EmptyBucket"):
        if part["versions"] == 3:
            await bucket.put(b"a", b"1")
    assert not part["empty"]


async def test_emptying_finishes_an_interrupted_abort(lone):
    bucket = await new_bucket(lone)
    upload_id, upload = await lone.context.uploads.create(
        CreateUploadRequest(bucket.row, b"big", "app")
    )
    fenced = Update(upload_row(bucket.id, b"big", upload_id), upload.after("fence").encode())
    await lone.context.storage.tables.write([fenced])
    await lone.refused("DeleteBucket", {"id": bucket.hex})
    assert sum([part["uploads"] async for part in responses(bucket, "EmptyBucket")]) == 1
    await lone.do("DeleteBucket", {"id": bucket.hex})


async def set_policy(bucket, *statements):
    policy = json.dumps({"Id": "mine", "Statement": statements})
    return await bucket.do("SetBucketPolicy", {"bucketId": bucket.hex, "policy": policy})


async def test_every_public_route_is_reported_blocked_and_closed(lone):
    bucket, buckets = await new_bucket(lone), lone.context.buckets
    website = {"websiteAccess": {"enabled": True, "indexDocument": "index.html"}}
    await lone.do("UpdateBucket", {"id": bucket.hex, "body": website})
    await buckets.configure(bucket.id, {"acl": "public-read"})
    await buckets.configure(bucket.id, {OWNERSHIP: "ObjectWriter"})
    shown = await switch(bucket, "SetBucketPublic", True)
    assert shown["publicRoutes"] == ["policy", "acl", "objectAcls", "website"]
    await buckets.configure(bucket.id, {PUBLIC_ACCESS_BLOCK: sorted(map(str, Block))})
    assert "publicRoutes" not in await bucket.do("GetBucketInfo", {"id": bucket.hex})
    refusal = await lone.refused("SetBucketPublic", {"bucketId": bucket.hex, "enabled": True})
    assert "public access block" in refusal.message
    await buckets.configure(bucket.id, {PUBLIC_ACCESS_BLOCK: None})
    shown = await switch(bucket, "SetBucketPublic", False)
    assert not {"publicRoutes", "publicAccess", "websiteConfig"} & set(shown)


async def test_make_private_also_closes_the_routes_that_the_block_suspends(lone):
    bucket = await new_bucket(lone)
    website = {"websiteAccess": {"enabled": True, "indexDocument": "index.html"}}
    await lone.do("UpdateBucket", {"id": bucket.hex, "body": website})
    await lone.context.buckets.configure(bucket.id, {"acl": "public-read"})
    await switch(bucket, "SetBucketObjectAcls", True)
    await switch(bucket, "SetBucketPublic", True)
    shown = await switch(bucket, "SetBucketPublicAccessBlock", True)
    assert shown["blockedRoutes"] == ["policy", "acl", "objectAcls", "website"]
    assert "blockedRoutes" not in await switch(bucket, "SetBucketPublic", False)
    assert "publicRoutes" not in await switch(bucket, "SetBucketPublicAccessBlock", False)

    await set_policy(bucket, READ_ALL | {"Action": "s3:PutObject"})
    await switch(bucket, "SetBucketPublicAccessBlock", True)
    assert (await switch(bucket, "SetBucketPublic", False))["blockedRoutes"] == ["policy"]


async def test_going_back_in_time_does_not_revive_a_public_acl(lone):
    bucket = await new_bucket(lone)
    await switch(bucket, "SetBucketVersioning", True)
    await switch(bucket, "SetBucketObjectAcls", True)
    await bucket.put(b"k", b"old")
    await lone.objects.set_attribute(bucket.id, b"k", None, ACL_ATTRIBUTE, "public-read")
    assert is_public_object(bucket.row, await lone.objects.head(bucket.id, b"k"))
    then = bucket.moment()
    await bucket.put(b"k", b"newer")
    await switch(bucket, "SetBucketPublic", False)
    await switch(bucket, "SetBucketObjectAcls", True)
    await bucket.restore(then)
    restored = await lone.objects.head(bucket.id, b"k")
    assert restored.size == 3 and not is_public_object(bucket.row, restored)


async def test_the_switch_keeps_other_statements_even_for_a_deleted_key(lone):
    bucket = await new_bucket(lone)
    key = (await lone.do("CreateKey", {"name": "app"}))["accessKeyId"]
    mine = READ_ALL | {"Sid": "PublicRead", "Principal": {"AWS": key}}
    await set_policy(bucket, mine)
    await lone.do("DeleteKey", {"id": key})
    for enabled, expected in ((True, [mine, READ_ALL]), (True, [mine, READ_ALL]), (False, [mine])):
        await switch(bucket, "SetBucketPublic", enabled)
        assert json.loads(bucket.row.policy.value["text"]) == {"Id": "mine", "Statement": expected}


async def test_a_bucket_without_a_name_can_be_made_public(lone):
    bucket = Versioned(lone, (await lone.do("CreateBucket", {}))["id"])
    assert (await switch(bucket, "SetBucketPublic", True))["publicAccess"]["read"] == ["*"]


@pytest.mark.parametrize(
    ("more", "route"),
    [
        ({"Action": "s3:PutObject"}, "policy"),
        ({"Condition": {"IpAddress": {"aws:SourceIp": "192.168.0.0/16"}}}, "network"),
    ],
)
async def test_the_switch_says_which_statement_it_cannot_remove(lone, more, route):
    bucket = await new_bucket(lone)
    assert (await set_policy(bucket, READ_ALL | more))["publicRoutes"] == [route]
    await set_policy(bucket, READ_ALL, READ_ALL | more)
    before = bucket.row
    refusal = await lone.refused("SetBucketPublic", {"bucketId": bucket.hex, "enabled": False})
    assert "Statement 2" in refusal.message and bucket.row == before
