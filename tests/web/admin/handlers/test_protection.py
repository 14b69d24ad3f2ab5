"""Tests of the Admin API's Object Lock operation and of the presets."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.errors import InvalidArgument, QuorumNotReached
from garage_lite.core.model.access.presets import format_prefix, parse_prefix
from tests.web.admin.handlers.presets import OWN, policy, presets, put_policy, target


async def test_the_default_retention_is_set_kept_and_removed(lone):
    bucket = {"bucketId": await lone.bucket()}
    default = {"mode": "COMPLIANCE", "years": 1}
    for request, expected in (
        ({}, None),
        ({"defaultRetention": default}, default),
        ({}, default),
        ({"removeDefaultRetention": True}, None),
    ):
        shown = await lone.do("SetBucketObjectLock", bucket | request)
        assert shown["objectLock"] == {"defaultRetention": expected}
        assert shown["versioning"] == "Enabled"


async def test_a_bad_retention_enables_nothing(lone):
    bucket = await lone.bucket()
    for default, cause in (
        ({"mode": "strict", "days": 1}, "GOVERNANCE or COMPLIANCE"),
        ({"mode": "GOVERNANCE"}, "either days or years"),
        ({"mode": "GOVERNANCE", "days": 1, "years": 1}, "either days or years"),
        ({"mode": "GOVERNANCE", "days": 0}, "1 to 36500 days"),
        ({"mode": "GOVERNANCE", "day": 1}, "unknown fields: day"),
    ):
        request = {"bucketId": bucket, "defaultRetention": default}
        assert cause in (await lone.refused("SetBucketObjectLock", request)).message
    assert not {"objectLock", "versioning"} & set(await lone.do("GetBucketInfo", {"id": bucket}))


@pytest.mark.parametrize(
    ("text", "prefix"),
    [("a", "a/"), ("a/", "a/"), ("/a/*", "a/"), ("log-*", "log-"), ('é "b"/c', 'é "b"/c/')],
)
def test_prefixes_as_people_type_them(text, prefix):
    assert parse_prefix(text) == prefix == parse_prefix(format_prefix(prefix))


@pytest.mark.parametrize(
    "text",
    ["", "/", "*", " ", "a*b", "a**", "a?", "${aws:username}", "a\n", "s3://b/a", "a" * 1024],
)
def test_bad_prefixes_are_refused(text):
    with pytest.raises(InvalidArgument):
        parse_prefix(text)


async def test_a_prefix_is_merged_into_the_policy_and_removed_again(lone):
    who = await target(lone)
    await lone.do("AllowBucketKey", who | {"permissions": {"read": True, "owner": True}})
    await put_policy(lone, {"Id": "mine", "Statement": OWN})
    await lone.do("AllowBucketKeyPrefix", who | {"prefix": "a"})
    await lone.do("AllowBucketKeyPrefix", who | {"prefix": "log-*"})
    shown = await lone.do("AllowBucketKeyPrefix", who | {"prefix": "a/", "write": True})
    assert presets(shown) == [("read-write", "a/"), ("read", "log-*")]
    assert shown["keys"] == []
    assert len(policy(lone)["Statement"]) == 7

    missing = await lone.refused("RemoveBucketKeyPreset", who | {"prefix": "log-"})
    assert "has no preset for log-/" in missing.message
    shown = await lone.do("RemoveBucketKeyPreset", who | {"prefix": "log-*"})
    assert presets(shown) == [("read-write", "a/")]
    assert presets(await lone.do("RemoveBucketKeyPreset", who)) == []
    assert policy(lone) == {"Id": "mine", "Statement": [OWN]}


async def test_concurrent_presets_are_all_kept(lone):
    who = await target(lone)
    await asyncio.gather(*(lone.do("AllowBucketKeyPrefix", who | {"prefix": p}) for p in "abcd"))
    assert len(presets(await lone.do("GetBucketInfo", {"id": who["bucketId"]}))) == 4


async def test_presets_survive_a_rename_and_a_deleted_key(lone):
    first = await target(lone)
    bucket = first["bucketId"]
    second = await target(lone, bucket)
    await lone.do("AllowBucketKeyPrefix", first | {"prefix": "a"})
    await lone.do("AllowBucketKeyPrefix", second | {"prefix": "b"})
    await lone.do("DeleteKey", {"id": first["accessKeyId"]})
    await lone.do("AddBucketAlias", {"bucketId": bucket, "globalAlias": "pictures"})
    await lone.do("RemoveBucketAlias", {"bucketId": bucket, "globalAlias": "photos"})
    shown = await lone.do("AllowBucketKeyPrefix", second | {"prefix": "c"})
    assert presets(shown) == [("read", "b/"), ("read", "c/")]
    await lone.do("RemoveBucketKeyPreset", second)
    assert policy(lone, "pictures") is None


async def test_an_edited_preset_is_neither_listed_nor_changed(lone):
    who = await target(lone)
    await lone.do("AllowBucketKeyPrefix", who | {"prefix": "a"})
    edited = policy(lone)
    edited["Statement"][0]["Action"].append("s3:PutObject")
    await put_policy(lone, edited)
    assert presets(await lone.do("AllowBucketKeyPrefix", who | {"prefix": "b"})) == [("read", "b/")]
    assert policy(lone)["Statement"][:3] == edited["Statement"]


@pytest.mark.tier("medium")
async def test_a_full_policy_is_refused_and_the_key_keeps_its_permissions(lone):
    who = await target(lone)
    for number in range(20):
        await lone.do("AllowBucketKeyPrefix", who | {"prefix": f"user-{number}", "write": True})
    await lone.do("AllowBucketKey", who | {"permissions": {"read": True}})
    error = await lone.refused("AllowBucketKeyPrefix", who | {"prefix": "\\" * 1000})
    assert "maximum allowed document size" in error.message
    shown = await lone.do("GetBucketInfo", {"id": who["bucketId"]})
    assert len(presets(shown)) == 20 and shown["keys"][0]["permissions"]["read"]


async def test_a_second_run_keeps_the_vault_and_hides_the_secret(lone):
    first = await lone.do(
        "CreateVault", {"globalAlias": "backups", "days": 9, "mode": "compliance"}
    )
    assert first["bucket"]["objectLock"]["defaultRetention"] == {"mode": "COMPLIANCE", "days": 9}
    (rule,) = first["bucket"]["lifecycleRules"]
    assert rule["NoncurrentVersionExpiration"] == {"NoncurrentDays": 9}
    assert rule["AbortIncompleteMultipartUpload"] == {"DaysAfterInitiation": 7}
    assert rule["Expiration"] == {"ExpiredObjectDeleteMarker": True}
    assert first["key"].pop("secretAccessKey")
    assert await lone.do("CreateVault", {"globalAlias": "backups"}) == first
    who = {"bucketId": first["bucket"]["id"], "accessKeyId": first["key"]["accessKeyId"]}
    error = await lone.refused("AllowBucketKeyPrefix", who | {"prefix": "a"})
    assert "is a key of this vault" in error.message


async def test_a_vault_is_refused_before_anything_changes(lone):
    who = await target(lone)
    rule = {
        "ID": "quick",
        "Status": "Enabled",
        "Filter": {"Prefix": "tmp/"},
        "NoncurrentVersionExpiration": {"NoncurrentDays": 3},
    }
    await lone.do("SetBucketMaxRetention", {"bucketId": who["bucketId"], "days": 2})
    await lone.do("DeleteKey", {"id": who["accessKeyId"]})
    await lone.do("UpdateBucket", {"id": who["bucketId"], "body": {"lifecycleRules": [rule]}})
    before = await lone.do("ListBucketsInfo")
    for request, cause in (
        ({"globalAlias": "photos"}, "'quick' removes old versions sooner"),
        ({"globalAlias": "photos", "days": 3}, "longer than the maximum retention"),
        ({"globalAlias": "new", "days": 0}, "1 to 36500 days"),
        ({"globalAlias": "new", "accessKeyId": "GKnone"}, "Access key not found"),
        ({"globalAlias": "Not valid"}, "name"),
    ):
        assert cause in (await lone.refused("CreateVault", request)).message
    assert await lone.do("ListBucketsInfo") == before
    assert await lone.do("ListKeys") == []


async def test_a_failure_half_way_is_reported_and_a_second_run_completes(lone, monkeypatch):
    async def fail(*arguments, **options):
        raise QuorumNotReached("No quorum.")

    with monkeypatch.context() as patch:
        patch.setattr(lone.context.buckets, "configure", fail)
        error = await lone.refused("CreateVault", {"globalAlias": "backups"})
    assert error.code == "ServiceUnavailable"
    assert "No quorum. The preset is incomplete" in error.message
    assert "created the bucket, enabled versioning and Object Lock" in error.message
    made = await lone.do("CreateVault", {"globalAlias": "backups"})
    assert presets(made["bucket"]) == [("vault", None)] and made["key"]["secretAccessKey"]
