"""Tests that presets survive clients that rewrite the policy, and who may change a vault."""

from __future__ import annotations

import json
import random

import pytest

from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.model.access.settings import permits
from garage_lite.web.admin.operations import call_authorized
from garage_lite.web.admin.protocol.errors import AdminError
from tests.web.admin.handlers.presets import OWN, policy, presets, put_policy, target


def listed(value):
    return sorted(value) if isinstance(value, list) else [value]


def as_lists(statements):
    """As mc and Terraform write statements."""
    return [
        {
            name: listed(value) if name.endswith(("Action", "Resource")) else value
            for name, value in each.items()
        }
        | {"Principal": {"AWS": listed(each["Principal"]["AWS"])}}
        for each in statements
    ]


def renamed(statements):
    shuffled = random.Random(1).sample(statements, len(statements))
    return [
        each | {"Sid": "", "Principal": {"AWS": f"arn:aws:iam:::user/{each['Principal']['AWS']}"}}
        for each in shuffled
    ]


def split(statements):
    return [
        each | ({"Action": action.lower()} if action else {})
        for each in statements
        for action in (listed(each["Action"]) if "Action" in each else [None])
    ]


def merged(statements):
    """Join statements that differ only in their resources, and then only in their principals."""
    for name in ("Resource", "Principal"):
        groups = {}
        for each in as_lists(statements):
            rest = json.dumps({n: v for n, v in each.items() if n not in ("Sid", name)})
            first = groups.setdefault(rest, each)
            if name == "Resource":
                first[name] = sorted({*first[name], *each[name]})
            else:
                first[name] = {"AWS": sorted({*first[name]["AWS"], *each[name]["AWS"]})}
        statements = list(groups.values())
    return statements


def may_read(lone, who, key):
    bucket = lone.context.catalog.resolve("photos")
    return permits(bucket, "s3:GetObject", who["accessKeyId"], key, lambda _: (), granted=False)


@pytest.mark.parametrize("rewritten", [as_lists, renamed, split, merged])
async def test_presets_are_listed_and_revoked_after_a_round_trip(lone, rewritten):
    alice = await target(lone)
    bob = await target(lone, alice["bucketId"])
    for who in (alice, bob):
        for prefix in ("a", "b"):
            await lone.do("AllowBucketKeyPrefix", who | {"prefix": prefix})
    await lone.do("AllowBucketKeyPrefix", alice | {"prefix": "c", "write": True})
    vault = await lone.do("CreateVault", {"globalAlias": "photos"})
    await put_policy(lone, {"Statement": rewritten(policy(lone)["Statement"])})
    shown = await lone.do("GetBucketInfo", {"id": alice["bucketId"]})
    assert sorted(presets(shown), key=str) == sorted(presets(vault["bucket"]), key=str)
    assert len(presets(shown)) == 6 and "policyKeys" not in shown
    assert len((await lone.do("GetKeyInfo", {"id": alice["accessKeyId"]}))["presets"]) == 3

    await lone.do("RemoveBucketKeyPreset", alice | {"prefix": "a"})
    reads = [may_read(lone, who, key) for who in (alice, bob) for key in ("a/x", "b/x")]
    assert reads == [False, True, True, True]
    for who in (alice, bob, alice | {"accessKeyId": vault["key"]["accessKeyId"]}):
        await lone.do("RemoveBucketKeyPreset", who)
    assert policy(lone) is None


async def test_access_that_is_no_preset_is_listed_too(lone):
    alice = await target(lone)
    bob = await target(lone, alice["bucketId"])
    await lone.do("AllowBucketKeyPrefix", alice | {"prefix": "a"})
    statements = policy(lone)["Statement"]
    statements[0]["Action"].append("s3:PutObject")
    by_id = {"Condition": {"StringEquals": {"aws:userid": bob["accessKeyId"]}}}
    await put_policy(lone, {"Statement": [*statements, OWN | {"Effect": "Allow"} | by_id]})
    shown = await lone.do("GetBucketInfo", {"id": alice["bucketId"]})
    expected = {
        alice["accessKeyId"]: ["read", "list", "write", "read-settings"],
        bob["accessKeyId"]: ["list"],
    }
    assert {each["accessKeyId"]: each["access"] for each in shown["policyKeys"]} == expected
    for key_id, access in expected.items():
        (found,) = (await lone.do("GetKeyInfo", {"id": key_id}))["policyBuckets"]
        assert (found["bucketName"], found["access"]) == ("photos", access)
    assert "Other statements" in (await lone.refused("RemoveBucketKeyPreset", alice)).message


async def test_a_deny_of_the_owner_outlives_the_vault_key(lone):
    made = await lone.do("CreateVault", {"globalAlias": "photos"})
    who = {"bucketId": made["bucket"]["id"], "accessKeyId": made["key"]["accessKeyId"]}
    own = {
        "Effect": "Deny",
        "Principal": {"AWS": who["accessKeyId"]},
        "Action": "s3:DeleteObjectVersion",
        "Resource": "arn:aws:s3:::photos/*",
    }
    await put_policy(lone, {"Statement": [own, *policy(lone)["Statement"]]})
    await lone.do("RemoveBucketKeyPreset", who)
    assert policy(lone)["Statement"] == [own]


async def test_a_deleted_key_in_the_policy_hinders_no_edit(lone):
    stolen = await target(lone)
    alice = await target(lone, stolen["bucketId"])
    own = OWN | {"Principal": {"AWS": stolen["accessKeyId"]}}
    await put_policy(lone, {"Statement": own})
    await lone.do("DeleteKey", {"id": stolen["accessKeyId"]})
    await lone.do("CreateVault", {"globalAlias": "photos"})
    await lone.do("AllowBucketKeyPrefix", alice | {"prefix": "a"})
    await lone.do("RemoveBucketKeyPreset", alice)
    await put_policy(lone, {"Statement": [*policy(lone)["Statement"], OWN]})
    assert policy(lone)["Statement"][0] == own
    with pytest.raises(MalformedPolicy, match="no access key has the id"):
        await put_policy(lone, {"Statement": OWN | {"Principal": {"AWS": "GKtypo"}}})


async def test_create_vault_alone_changes_no_existing_vault(lone):
    async def refuse(operation):
        raise AdminError("AccessDenied", operation)

    async def create(**members):
        return await call_authorized(
            lone.context, "CreateVault", {"globalAlias": "photos", **members}, refuse
        )

    made = await create(days=9)
    assert (await create(days=9))["bucket"] == made["bucket"]
    other = (await target(lone, made["bucket"]["id"]))["accessKeyId"]
    for members, needed in (
        ({"days": 1}, "SetBucketObjectLock"),
        ({"mode": "compliance"}, "SetBucketObjectLock"),
        ({"accessKeyId": other}, "AllowBucketKey"),
    ):
        with pytest.raises(AdminError, match=needed):
            await create(**members)
    assert await lone.do("GetBucketInfo", {"globalAlias": "photos"}) == made["bucket"]
    await lone.do("DeleteKey", {"id": made["key"]["accessKeyId"]})
    with pytest.raises(AdminError, match="AllowBucketKey"):
        await create()


async def test_the_former_days_of_a_vault_are_shown(lone):
    request = {"globalAlias": "photos", "mode": "compliance"}
    await lone.do("CreateVault", request | {"days": 9})
    shown = (await lone.do("CreateVault", request | {"days": 1}))["bucket"]
    assert shown["vault"] and [each["days"] for each in shown["formerVaultPeriods"]] == [9]


async def test_the_maximum_retention_is_set_and_removed_without_object_lock(lone):
    bucket = {"bucketId": await lone.bucket()}
    for request in ({}, {"days": 0}, {"days": 40_000}, {"days": 1, "remove": True}):
        assert (await lone.refused("SetBucketMaxRetention", bucket | request)).status == 400
    shown = await lone.do("SetBucketMaxRetention", bucket | {"days": 7})
    assert shown["maxRetentionDays"] == 7 and "objectLock" not in shown
    default = {"defaultRetention": {"mode": "GOVERNANCE", "days": 8}}
    assert "maximum" in (await lone.refused("SetBucketObjectLock", bucket | default)).message
    shown = await lone.do("SetBucketMaxRetention", bucket | {"remove": True})
    assert not {"maxRetentionDays", "objectLock", "versioning"} & set(shown)
