"""Tests that the OpenAPI document matches the requests and responses of the operations."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from blake3 import blake3

from garage_lite import __version__
from garage_lite.core.health.disks import DiskEvent
from garage_lite.services.operations import OPERATIONS
from garage_lite.web.admin.openapi import FILE, PATHS, document
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.admin.protocol.operation import Body
from tests.core.layout.build import GB
from tests.notifications.receiver import receiver
from tests.support import openapi
from tests.support.mass_changes import count_deletions
from tests.web.admin.checked_calls import CHECKER, Answers, of
from tests.web.admin.conftest import HERE, Lone
from tests.web.admin.listener import Port, port

__all__ = ["port"]


GARAGE = frozenset(
    """
    AddBucketAlias AllowBucketKey ApplyClusterLayout CleanupIncompleteUploads
    ClusterLayoutSkipDeadNodes ConnectClusterNodes CreateAdminToken CreateBucket CreateKey
    CreateMetadataSnapshot DeleteAdminToken DeleteBucket DeleteKey DenyBucketKey GetAdminTokenInfo
    GetBlockInfo GetBucketInfo GetClusterHealth GetClusterLayout GetClusterLayoutHistory
    GetClusterStatistics GetClusterStatus GetCurrentAdminTokenInfo GetKeyInfo GetNodeInfo
    GetNodeStatistics GetWorkerInfo GetWorkerVariable ImportKey InspectObject
    LaunchRepairOperation ListAdminTokens ListBlockErrors ListBuckets ListBucketsInfo ListKeys
    ListKeysInfo ListWorkers PreviewClusterLayoutChanges PurgeBlocks RemoveBucketAlias
    RetryBlockResync RevertClusterLayout SetWorkerVariable UpdateAdminToken UpdateBucket
    UpdateClusterLayout UpdateKey
""".split()  # noqa: SIM905
)
"""The operations of Garage 2.5."""
NEED_A_REAL_NODE = (
    "services.friends",
    "services.auto_update",
    "services.backup",
    "services.certificates",
    "services.dynamic_dns",
    "services.transfer",
    "web.admin.handlers.bucket_restore",
    "web.admin.handlers.network",
    "web.admin.handlers.peers",
)
"""The modules whose responses their own tests check against the document."""


def body_schema(name: str) -> dict[str, Any]:
    return dict(of(name)["requestBody"]["content"]["application/json"]["schema"])


def objects(schema: Any) -> Iterator[dict[str, Any]]:
    """Yield every nested schema that has properties."""
    if isinstance(schema, dict):
        if isinstance(schema.get("properties"), dict):
            yield schema
        for each in schema.values():
            yield from objects(each)
    elif isinstance(schema, list):
        for each in schema:
            yield from objects(each)


def test_every_operation_is_described_and_garages_are_there() -> None:
    assert set(OPERATIONS) >= GARAGE
    special = {"/health", "/check", "/metrics"}
    assert set(document()["paths"]) == special | {f"/v2/{name}" for name in OPERATIONS}
    for name, wanted in OPERATIONS.items():
        (method,) = document()["paths"][f"/v2/{name}"]
        assert method == wanted.method.lower()
        fields = [field["name"] for field in of(name).get("parameters", ())]
        assert fields == list(wanted.query)
        assert ("requestBody" in of(name)) == (wanted.body is not Body.NONE), name
        assert of(name)["operationId"] == name and of(name)["summary"] and of(name)["tags"]
        response = json.dumps(of(name)["responses"]["200"])
        assert (f"MultiResponse_Local{name}Response" in response) == wanted.per_node, name


def test_the_file_is_what_the_types_give() -> None:
    assert FILE.read_text("utf-8") == openapi.text(), "run `python -m tests.support.reference`"


def test_the_file_has_no_duplicate_keys_or_dangling_references() -> None:
    def unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        assert len(dict(pairs)) == len(pairs), [name for name, _ in pairs]
        return dict(pairs)

    text = FILE.read_text()
    schemas = json.loads(text, object_pairs_hook=unique)["components"]["schemas"]
    assert set(re.findall(r'"#/components/schemas/(\w+)"', text)) == set(schemas)
    for schema in objects(schemas):
        assert set(schema.get("required", ())) <= set(schema["properties"])
    assert document()["info"]["version"] == f"v{__version__}"


def test_every_schema_and_member_is_described_and_used() -> None:
    schemas = document()["components"]["schemas"]
    assert all(schema["description"] for schema in schemas.values())
    members = [m for each in objects(schemas) for m in each["properties"].values()]
    assert all(member["description"] for member in members)
    text = json.dumps(document())
    for name in schemas:
        assert f'"#/components/schemas/{name}"' in text
    assert document()["components"]["securitySchemes"]["bearerAuth"]["scheme"] == "bearer"


async def test_the_node_serves_it_to_anybody(port: Port) -> None:
    for path in PATHS:
        status, text, headers = await port.ask("GET", path, headers={})
        assert status == 200 and json.loads(text) == document()
        assert headers["Access-Control-Allow-Origin"] == "*"


@pytest.mark.tier("medium")
@pytest.mark.parametrize("name", [n for n, op in OPERATIONS.items() if op.body is Body.WHOLE])
async def test_members_that_are_described_are_read(lone: Lone, name: str) -> None:
    example = CHECKER.example(body_schema(name))
    await _not_unknown(lone, name, example)
    # all null, as some generated clients send
    await _not_unknown(lone, name, dict.fromkeys(example))


@pytest.mark.parametrize("name", [n for n, op in OPERATIONS.items() if op.body is Body.MEMBER])
async def test_members_of_bodies_that_are_described_are_read(lone: Lone, name: str) -> None:
    body = CHECKER.example(body_schema(name))
    for members in (body, dict.fromkeys(body) if isinstance(body, dict) else body):
        if OPERATIONS[name].per_node:
            await _not_unknown(lone, name, {"node": "self", "body": members})
            continue
        made = await lone.do(name.replace("Update", "Create"), {})
        fields = {"id": made.get("id") or made["accessKeyId"], "body": members}
        await _not_unknown(lone, name, fields)


async def _not_unknown(lone: Lone, name: str, parameters: Any) -> None:
    try:
        await lone.do(name, parameters)
    except AdminError as error:
        assert "unknown fields" not in error.message


@pytest.mark.tier("slow")
async def test_real_answers_are_as_described(lone: Lone) -> None:
    answers = Answers(lone)
    await _cluster(answers)
    await _tokens(answers, lone)
    await _buckets(answers, lone)
    await _node(answers, lone)
    await _notifications(answers)
    await _accounts(answers)
    elsewhere = {
        name
        for name, each in OPERATIONS.items()
        if each.run.__module__.removeprefix("garage_lite.").startswith(NEED_A_REAL_NODE)
    }
    # For GiveUpClusterKey, see tests/cli/test_cluster_key.py.
    elsewhere |= {"CreateRecoveryKit", "GiveUpClusterKey", "ClusterLayoutSkipDeadNodes"}
    elsewhere |= {"RemoveDisk", "CancelDiskJob"}  # see tests/disks/test_removal.py
    elsewhere.add("RemoveLostNodes")  # see health/test_lost_nodes.py
    elsewhere |= {
        "GoOnAlone",
        "JoinClusterAgain",
        "DeleteSetAsideRows",
    }  # cluster/test_membership.py
    assert set(OPERATIONS) - answers.asked == elsewhere


async def _cluster(answers: Answers) -> None:
    role = {"id": HERE.hex(), "zone": "attic", "capacity": 256 * GB, "tags": ["a"]}
    gateway = {"id": "ab" * 32, "zone": "attic", "tags": []}
    parameters = {"zoneRedundancy": {"atLeast": 1}}
    await answers.do("GetNodeMembership")
    await answers.do("PreviewGoingOnAlone")
    await answers.do("PreviewClusterLayoutChanges")
    await answers.do("UpdateClusterLayout", {"roles": [role, gateway], "parameters": parameters})
    await answers.do("RevertClusterLayout")
    await answers.do("UpdateClusterLayout", {"roles": [role], "parameters": parameters})
    await answers.do("PreviewClusterLayoutChanges")
    await answers.do("ApplyClusterLayout", {"version": 1})
    await answers.do("UpdateClusterLayout", {"roles": [{"id": HERE.hex(), "remove": True}]})
    await answers.do("ListClusterEvents")
    await answers.do("ListClusterTroubles")
    await answers.do("PreviewLostNodeRemoval")
    await answers.here("GetNodeHealth")
    await answers.do("GetClusterLayout", {"details": True})
    await answers.do("ListRecoveryKits")
    await answers.do("GetPublicAddresses")
    await answers.do("SetPublicEndpoint", {"url": "s3.example.org"})
    rotated = await answers.do("RotateClusterKey")
    await answers.do("MarkClusterKeysSaved", {"ids": [rotated["keys"][0]["id"]]})
    key_file = await asyncio.to_thread(Path(rotated["file"]).read_text)
    await answers.do("ImportClusterKeys", {"keyFile": key_file})
    await answers.do("ListClusterKeys")
    letter = {"host": "mail.example.org", "sender": "a@example.org", "to": ["b@example.org"]}
    await answers.do("UpdateAlertSettings", {"mail": letter, "webhook": {"url": "http://[::1]:1"}})
    await answers.do("GetAlertSettings")
    await answers.do("UpdateAlertSettings", {"mail": {"remove": True}})
    await answers.do("SendTestAlert")
    await answers.do("UpdateAlertSettings", {"heartbeat": {"url": "http://[::1]:1"}})
    await answers.do("SendTestHeartbeat")
    for name in ("Layout", "LayoutHistory", "Status", "Health", "Statistics"):
        await answers.do(f"GetCluster{name}")


async def _accounts(answers: Answers) -> None:
    ann, bucket = {"name": "ann"}, (await answers.do("CreateBucket", {"globalAlias": "anns"}))["id"]
    policy = '{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}'
    await answers.do("CreateAccount", ann)
    await answers.do("UpdateAccount", ann | {"policy": policy, "quota": 1})
    await answers.do("CreateKey", {"account": "ann"})
    await answers.do("CreateKey", {"policy": policy})
    await answers.do("GetBucketInfo", {"id": bucket})
    await answers.do("AllowBucketAccount", ann | {"bucketId": bucket})
    await answers.do("ListAccounts")
    await answers.do("DenyBucketAccount", ann | {"bucketId": bucket})
    await answers.do("SetAccountAdministrator", ann | {"enabled": False})
    for name in ("GetAccountInfo", "EndAccountLogins", "ResetAccount", "DeleteAccount"):
        await answers.do(name, ann)


async def _notifications(answers: Answers) -> None:
    bucket = {"bucketId": (await answers.do("CreateBucket", {"globalAlias": "notified"}))["id"]}
    with receiver() as hook:
        await answers.do("SetNotificationTarget", {"name": "hook", "url": hook.url})
        await answers.do("TestNotificationTarget", {"name": "hook"})
    rule = {"id": "a", "target": "hook", "events": ["s3:ObjectCreated:*"]}
    await answers.do("AddNotificationRule", bucket | rule)
    await answers.do("ListNotificationRules", bucket)
    await answers.do("ListNotificationTargets")
    await answers.here("GetNotificationQueues")
    await answers.do("RemoveNotificationRule", bucket | {"id": "a"})
    await answers.do("DeleteNotificationTarget", {"name": "hook"})


async def _tokens(answers: Answers, lone: Lone) -> None:
    made = await answers.do("CreateAdminToken", {"expiration": "2030-01-01T00:00:00Z"})
    await answers.do("ListAdminTokens")
    await answers.do("GetAdminTokenInfo", {"id": made["id"]})
    await answers.do("GetCurrentAdminTokenInfo", {"admin_token": made["secretToken"]})
    await answers.do("UpdateAdminToken", {"id": made["id"], "body": {"scope": []}})
    await answers.do("DeleteAdminToken", {"id": made["id"]})


async def _one_key(answers: Answers, lone: Lone, key: str) -> None:
    await answers.do("GetKeyInfo", {"id": key, "showSecretKey": "true"})
    assert await answers.do("GetKeyLastUse", {"id": key}) == {
        "lastUse": None,
        "unansweredNodes": [],
    }
    lone.context.key_uses.latest[key] = 1_700_000_000_000_000, "-"
    assert (await answers.do("GetKeyLastUse", {"id": key}))["lastUse"]["address"] is None


async def _buckets(answers: Answers, lone: Lone) -> None:
    key = (await answers.do("CreateKey", {"allow": {"createBucket": True}}))["accessKeyId"]
    imported = {"accessKeyId": "GKimported", "secretAccessKey": "s" * 16}
    await answers.do("ImportKey", imported)
    await answers.do("UpdateKey", {"id": key, "body": {"expiration": "2030-01-01T00:00:00Z"}})
    local = {"accessKeyId": key, "alias": "mine", "allow": {"read": True}}
    made = await answers.do("CreateBucket", {"globalAlias": "photos", "localAlias": local})
    bucket = made["id"]
    rule = {"Status": "Enabled", "Filter": {"And": {"Prefix": "a", "ObjectSizeGreaterThan": 1}}}
    redirect = {"Condition": {"KeyPrefixEquals": "a"}, "Redirect": {"HostName": "b.example"}}
    settings = {
        "websiteAccess": {"enabled": True, "indexDocument": "i", "routingRules": [redirect]},
        "quotas": {"maxSize": 10**9, "maxObjects": None},
        "corsRules": [{"ID": "a", "AllowedOrigin": ["*"], "AllowedMethod": ["GET"]}],
        "lifecycleRules": [
            {**rule, "Expiration": {"Days": 3}},
            {
                "Status": "Disabled",
                "Filter": {"Prefix": "b"},
                "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
                "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 2},
            },
        ],
    }
    await answers.do("UpdateBucket", {"id": bucket, "body": settings})
    every = {"enabled": True, "redirectAllRequestsTo": {"HostName": "b.example"}}
    await answers.do("UpdateBucket", {"id": bucket, "body": {"websiteAccess": every}})
    right = {"bucketId": bucket, "accessKeyId": key, "permissions": {"write": True}}
    await answers.do("AllowBucketKey", right)
    await answers.do("DenyBucketKey", right)
    who = {"bucketId": bucket, "accessKeyId": key}
    await answers.do("AllowBucketKeyPrefix", who | {"prefix": "a/"})
    assert (await answers.do("GetKeyInfo", {"id": key}))["presets"]
    await answers.do("RemoveBucketKeyPreset", who)
    await answers.do("SetBucketKeyWatched", who | {"watched": False})
    vault = await answers.do("CreateVault", {"globalAlias": "vault"})
    await answers.do("SetBucketMaxRetention", {"bucketId": vault["bucket"]["id"], "days": 90})
    unlocked = {"bucketId": vault["bucket"]["id"], "removeDefaultRetention": True}
    await answers.do("SetBucketObjectLock", unlocked)
    await answers.do("AddBucketAlias", {"bucketId": bucket, "globalAlias": "other"})
    await answers.do("RemoveBucketAlias", {"bucketId": bucket, "globalAlias": "other"})
    for name in ("ListKeys", "ListKeysInfo", "ListBuckets", "ListBucketsInfo"):
        assert await answers.do(name)
    await _one_key(answers, lone, key)
    await _bucket_settings(answers, bucket)
    await _objects_and_deletions(answers, lone, bucket, key)


async def _bucket_settings(answers: Answers, bucket: str) -> None:
    await answers.do("GetBucketInfo", {"search": "photos"})
    for enabled in (True, False):
        await answers.do("SetBucketEncryption", {"bucketId": bucket, "enabled": enabled})
        await answers.do("SetNewBucketEncryption", {"enabled": enabled})
        assert await answers.do("GetNewBucketEncryption") == {"enabled": enabled}
    everything = {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "arn:aws:s3:::*"}
    policy = json.dumps({"Statement": everything})
    await answers.do("SetBucketPolicy", {"bucketId": bucket, "policy": policy})
    assert await answers.do("GetBucketPolicy", {"bucketId": bucket}) == {"policy": policy}
    await answers.do("DeleteBucketPolicy", {"bucketId": bucket})
    for enabled in (True, False):
        await answers.do("SetBucketPublicAccessBlock", {"bucketId": bucket, "enabled": enabled})
        await answers.do("SetBucketObjectAcls", {"bucketId": bucket, "enabled": enabled})
    for name in ("SetBucketPublic", "SetBucketVersioning"):
        await answers.do(name, {"bucketId": bucket, "enabled": False})


async def _objects_and_deletions(answers: Answers, lone: Lone, bucket: str, key: str) -> None:
    for name in ("GetBucketVersionUsage", "GetBucketUploadUsage", "EmptyBucket"):
        await answers.do(name, {"bucketId": bucket})
    await answers.do("CleanupIncompleteUploads", {"bucketId": bucket, "olderThanSecs": 0})
    await lone.put(bucket, b"k", bytes(1 << 20))
    await answers.do("InspectObject", {"bucketId": bucket, "key": "k"})
    block = blake3(bytes(1 << 20)).hexdigest()
    assert (await answers.here("GetBlockInfo", {"blockHash": block}))["refcount"] == 1
    await answers.do("DeleteKey", {"id": key})
    for kind in ("Key", "AdminToken"):
        await answers.do(f"Create{kind}", {"expiration": "1971-01-01T00:00:00Z"})
        assert await answers.do(f"DeleteExpired{kind}s")
    await answers.do("DeleteBucket", {"id": (await answers.do("CreateBucket", {}))["id"]})


async def _node(answers: Answers, lone: Lone) -> None:
    for name in ("GetNodeInfo", "GetNodeStatistics", "CreateMetadataSnapshot", "ListBlockErrors"):
        await answers.here(name)
    await answers.here("CompactMetadata")
    (first, *_) = await answers.here("ListWorkers", {"busyOnly": False})
    await answers.here("GetWorkerInfo", {"id": first["id"]})
    name, value = next(iter((await answers.here("GetWorkerVariable", {})).items()))
    await answers.here("SetWorkerVariable", {"variable": name, "value": value})
    limited = await answers.here("SetNodeStorageLimit", {"limit": 10**9})
    assert limited["storageLimit"]["limit"] == 10**9
    assert (await answers.here("GetNodeInfo"))["dataPartition"]["available"] <= 10**9
    assert await answers.here("SetNodeStorageLimit", {"limit": None}) == {}
    await answers.here("LaunchRepairOperation", {"repairType": "tables"})
    await answers.here("RetryBlockResync", {"all": True})
    await answers.here("PurgeBlocks", [])
    await answers.here("ListLosses")
    disk = lone.context.blocks.files.directories[0].disk
    disk.note(DiskEvent.READ_FAILED, "Input/output error")
    await answers.here("ListDisks")
    await answers.here("GetDiskJobs")
    await answers.here("AcknowledgeDisk", {"disk": disk.id})
    lone.context.services.voltage = AsyncMock(seconds_since_low=lambda: None)
    await answers.here("AcknowledgeUndervoltage")
    lone.context.membership.retirement.give_up = AsyncMock()
    await answers.here("GiveUpRetirementCopy")
    await answers.do("AnswerMassChange", {"id": await count_deletions(lone.context, "ab" * 32)})
    await answers.here("AcceptLosses", {"kinds": ["repaired"]})
