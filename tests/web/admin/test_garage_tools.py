"""Tests requests that Garage accepts and that its tools send, over HTTP."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from tests.web.admin.conftest import HERE
from tests.web.admin.listener import Port, port

__all__ = ["port"]

KEY = "GK" + "1" * 24
ALL = {"read": True, "write": True, "owner": True}


async def done(port: Port, operation: str, body: Any = None, method: str = "POST") -> Any:
    status, text, _ = await port.ask(method, f"/v2/{operation}", body)
    assert status == 200, text
    return json.loads(text)


async def test_the_forms_of_a_web_interface(port: Port) -> None:
    """garage-webui sends each form whole, with empty strings for the fields that were cleared."""
    form = {"name": "a", "isImport": False, "accessKeyId": "", "secretAccessKey": ""}
    assert (await done(port, "CreateKey", form))["accessKeyId"].startswith("GK")
    form |= {"isImport": True, "accessKeyId": KEY, "secretAccessKey": "2" * 64}
    assert (await done(port, "ImportKey", form))["accessKeyId"] == KEY
    bucket = (await done(port, "CreateBucket", {"globalAlias": "site"}))["id"]
    await done(port, "AllowBucketKey", {"bucketId": bucket, "accessKeyId": KEY, "permissions": ALL})
    update = f"UpdateBucket?id={bucket}"
    website = {"enabled": True, "indexDocument": "", "errorDocument": ""}
    shown = (await done(port, update, {"websiteAccess": website}))["websiteConfig"]
    assert (shown["indexDocument"], shown["errorDocument"]) == ("index.html", None)
    shown = await done(port, update, {"websiteAccess": website | {"enabled": False}})
    assert shown["websiteAccess"] is False
    quotas = {"maxObjects": 100, "maxSize": None}
    assert (await done(port, update, {"quotas": quotas}))["quotas"] == quotas
    gateway = {"id": HERE.hex(), "zone": "z", "capacity": None, "tags": []}
    staged = await done(port, "UpdateClusterLayout", {"parameters": None, "roles": [gateway]})
    assert staged["stagedRoleChanges"] == [gateway]
    assert (await done(port, "RevertClusterLayout"))["stagedRoleChanges"] == []


async def test_the_zero_values_of_go_clients(port: Port) -> None:
    bucket = (await done(port, "CreateBucket", {"globalAlias": "site"}))["id"]
    alias = {"bucketId": bucket, "globalAlias": "other", "localAlias": "", "accessKeyId": ""}
    assert "other" in (await done(port, "AddBucketAlias", alias))["globalAliases"]
    assert (await done(port, "RemoveBucketAlias", alias))["globalAliases"] == ["site"]
    found = await done(port, "GetBucketInfo?id=&globalAlias=site&search=", method="GET")
    assert found["id"] == bucket
    blank = {"HostName": "", "Protocol": "", "ReplaceKeyPrefixWith": "", "ReplaceKeyWith": "new"}
    website = {"enabled": True, "indexDocument": "i", "routingRules": [{"Redirect": blank}]}
    cors = {"AllowedOrigin": ["*"], "AllowedMethod": ["GET"], "AllowedHeader": [], "note": "x"}
    body = {"websiteAccess": website, "corsRules": [cors], "lifecycleRules": []}
    shown = await done(port, f"UpdateBucket?id={bucket}", body)
    (rule,) = shown["websiteConfig"]["routingRules"]
    assert rule["Redirect"]["ReplaceKeyWith"] == "new" and len(shown["corsRules"]) == 1
    role = {"id": HERE.hex(), "zone": "z", "capacity": 10**10, "tags": [""]}
    staged = await done(port, "UpdateClusterLayout", {"roles": [role]})
    assert staged["stagedRoleChanges"][0]["tags"] == []
    removal = {"id": HERE.hex(), "remove": True, "zone": "", "capacity": 0, "tags": []}
    await done(port, "UpdateClusterLayout", {"roles": [removal]})
    retried = await done(port, "RetryBlockResync?node=self", {"blockHashes": []})
    assert retried["success"] == {HERE.hex(): {"count": 0}}
    key = await done(port, "CreateKey", {"expiration": "2131-01-01 00:00:00 UTC"})
    assert key["expiration"] == "2131-01-01T00:00:00Z"
    key = await done(port, "CreateKey", {"expiration": "0001-01-01T00:00:00Z"})
    assert (key["expiration"], key["expired"]) == (None, False)
    assert "account" not in await done(port, "CreateKey", {"account": "", "allow": []})
    assert await done(port, "ListBuckets?limit=&offset=", method="GET")
    whole = {"globalAlias": "new", "globalAliases": ["new"], "localAliases": []}
    assert (await done(port, "CreateBucket", whole))["globalAliases"] == ["new"]
    alias |= {"accessKeyId": key["accessKeyId"]}
    assert "other" in (await done(port, "AddBucketAlias", alias))["globalAliases"]


@pytest.mark.parametrize(
    "body",
    [
        {"lifecycleRules": [{"Status": "Enabled", "Expiration": {"Days": 1}, "Only": "tmp/"}]},
        {
            "corsRules": [
                {"AllowedOrigin": ["*"], "AllowedMethod": ["GET"], "AllowedHeaders": ["a"]}
            ]
        },
        {"websiteAccess": {"enabled": True, "indexDocument": "i", "routingRules": [7]}},
        {"websiteAccess": ["enabled"]},
    ],
)
async def test_what_would_do_something_else_than_meant_is_refused(port: Port, body: Any) -> None:
    bucket = await done(port, "CreateBucket", {"globalAlias": "site"})
    assert (await port.ask("POST", f"/v2/UpdateBucket?id={bucket['id']}", body))[0] == 400
    assert await done(port, f"GetBucketInfo?id={bucket['id']}", method="GET") == bucket


async def test_the_version_passes_a_check_for_garage_2(port: Port) -> None:
    (node,) = (await done(port, "GetClusterStatus", method="GET"))["nodes"]
    assert re.fullmatch(r"v2\.\d+\.\d+\+lite\.[0-9A-Za-z.-]+", node["garageVersion"])
    (own,) = (await done(port, "GetClusterStatus?details=true", method="GET"))["nodes"]
    assert own["garageVersion"] == "v0.1.0", "the commands of earlier releases print this"
