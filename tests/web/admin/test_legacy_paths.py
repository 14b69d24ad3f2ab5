"""Tests that the paths of API versions 0 and 1 behave as in Garage 2."""

from __future__ import annotations

import pytest
from aiohttp.test_utils import make_mocked_request

from garage_lite.services.operations import OPERATIONS
from garage_lite.web.admin.legacy_paths import _PATHS, find_legacy_path
from garage_lite.web.admin.service import metric_label
from tests.web.admin.listener import Port, port

__all__ = ["port"]


def test_every_old_path_is_an_operation_or_gone() -> None:
    for found in _PATHS.values():
        assert found.operation is None or found.operation in OPERATIONS


@pytest.mark.parametrize(
    ("version", "method", "path", "query", "name"),
    [
        (1, "GET", "status", (), "v1/ endpoint is no longer supported: GetClusterStatus"),
        (1, "POST", "layout", (), "v1/ endpoint is no longer supported: UpdateClusterLayout"),
        (1, "DELETE", "key", ("id",), "v1/ endpoint is no longer supported: DeleteKey"),
        (0, "DELETE", "bucket", ("id",), "v1/ endpoint is no longer supported: DeleteBucket"),
        (0, "GET", "health", (), "v0/ endpoint is no longer supported: GetClusterHealth"),
        (0, "POST", "key/import", (), "v0/ endpoint is no longer supported: ImportKey"),
        (0, "POST", "key", ("id",), "v0/ endpoint is no longer supported: UpdateKey"),
    ],
)
async def test_what_is_gone_says_so(
    port: Port, version: int, method: str, path: str, query: tuple[str, ...], name: str
) -> None:
    asked = "&".join(f"{field}=x" for field in query)
    told = await port.refused(method, f"/v{version}/{path}?{asked}", headers={})
    assert told == (400, "InvalidRequest", name)


def test_fields_of_the_query_choose_the_operation() -> None:
    def named(method: str, path: str, *query: str) -> str | None:
        found = find_legacy_path(1, method, path, query)
        return None if found is None else found.operation

    assert named("GET", "key") == "ListKeys"
    assert named("GET", "key", "id") == named("GET", "key", "search") == "GetKeyInfo"
    assert (named("POST", "key"), named("POST", "key", "id")) == ("CreateKey", "UpdateKey")
    assert (named("GET", "bucket"), named("GET", "bucket", "globalAlias")) == (
        "ListBuckets",
        "GetBucketInfo",
    )
    assert named("PUT", "bucket") is None and named("DELETE", "key/import", "id") is None


async def test_a_bucket_by_version_1_from_beginning_to_end(port: Port) -> None:
    async def done(method: str, path: str, body: object = None) -> str:
        status, text, _ = await port.ask(method, f"/v1/{path}", body)
        assert status == 200, text
        return text

    await done("POST", "key", {"name": "k"})
    (key,) = [each["id"] for each in await port.lone.do("ListKeys")]
    await done("POST", f"key?id={key}", {"name": "renamed"})
    shown = await done("GET", f"key?id={key}&showSecretKey=true")
    assert "renamed" in shown and "secretAccessKey" in shown
    await done("POST", "bucket", {"globalAlias": "photos"})
    (bucket,) = [each["id"] for each in await port.lone.do("ListBuckets")]
    await done("PUT", f"bucket/alias/global?id={bucket}&alias=other")
    await done("PUT", f"bucket/alias/local?id={bucket}&accessKeyId={key}&alias=mine")
    right = {"bucketId": bucket, "accessKeyId": key, "permissions": {"read": True}}
    await done("POST", "bucket/allow", right)
    told = await done("GET", "bucket?globalAlias=other")
    assert '"mine"' in told and '"read": true' in told
    await done("DELETE", f"bucket/alias/global?id={bucket}&alias=other")
    await done("DELETE", f"bucket/alias/local?id={bucket}&accessKeyId={key}&alias=mine")
    await done("PUT", f"bucket?id={bucket}", {"quotas": {"maxSize": 5, "maxObjects": None}})
    assert '"maxSize": 5' in await done("GET", f"bucket?id={bucket}")
    for path in ("health", "layout", "key", "bucket", "key?list", "bucket?list"):
        await done("GET", path)


async def test_version_0_shows_secrets(port: Port) -> None:
    made = await port.lone.do("CreateKey", {})
    status, text, _ = await port.ask("GET", f"/v0/key?id={made['accessKeyId']}")
    assert status == 200 and made["secretAccessKey"] in text
    assert (await port.refused("GET", "/v0/key", headers={}))[0] == 403
    assert (await port.refused("GET", "/v1/bucket/alias/global"))[0] == 404
    assert (await port.refused("PUT", "/v1/bucket/alias/global?id=a&alais=b"))[0] == 400


@pytest.mark.parametrize(
    ("method", "target", "name"),
    [
        ("GET", "/metrics", "/metrics"),
        ("GET", "/v2/GetKeyInfo?id=x", "/v2/GetKeyInfo"),
        ("GET", "/v1/key?id=x", "GetKeyInfo"),
        ("POST", "/v1/bucket/allow", "BucketAllowKey"),
        ("GET", "/v2/GetKeyInf", "Unknown"),
        ("GET", "/v3/GetKeyInfo", "Unknown"),
    ],
)
def test_requests_are_counted_by_garages_names(method: str, target: str, name: str) -> None:
    assert metric_label(make_mocked_request(method, target), OPERATIONS) == name


async def test_fields_that_are_not_garage_s_are_never_ignored(port: Port) -> None:
    async def status(path: str, body: object) -> int:
        return (await port.ask("POST", f"/v2/{path}", body))[0]

    key = {"accessKeyId": "GK" + "1" * 24, "secretAccessKey": "2" * 64}
    assert await status("ImportKey", key | {"permanentDelete": False, "neverExpires": True}) == 200
    assert "policy" in await port.lone.do("GetKeyInfo", {"id": key["accessKeyId"]})
    for body in ({"permanentDelete": False}, {"account": "alice"}):
        assert await status(f"UpdateKey?id={key['accessKeyId']}", body) == 400

    bucket = await port.lone.bucket()
    tag = {"Key": "kind", "Value": "log"}
    rule = {"ID": "a", "Status": "Enabled", "Filter": {"Tag": tag}, "Expiration": {"Days": "3"}}
    path = f"UpdateBucket?id={bucket}"
    assert await status(path, {"lifecycleRules": [rule | {"Filter": {"Suffix": ".log"}}]}) == 400
    assert await status(path, {"lifecycleRules": [rule]}) == 200
    (stored,) = (await port.lone.do("GetBucketInfo", {"id": bucket}))["lifecycleRules"]
    assert stored == rule | {"Filter": {"Tag": [tag]}, "Expiration": {"Days": 3}}
