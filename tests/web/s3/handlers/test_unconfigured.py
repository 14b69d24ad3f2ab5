"""Tests for requests for bucket subresources that are unset or cannot be configured."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.web.world import S3World

ABSENT = {
    "policy": "NoSuchBucketPolicy",
    "policyStatus": "NoSuchBucketPolicy",
    "cors": "NoSuchCORSConfiguration",
    "encryption": "ServerSideEncryptionConfigurationNotFoundError",
    "object-lock": "ObjectLockConfigurationNotFoundError",
    "ownershipControls": "OwnershipControlsNotFoundError",
    "publicAccessBlock": "NoSuchPublicAccessBlockConfiguration",
    "replication": "ReplicationConfigurationNotFoundError",
    "id=1&metrics": "NoSuchConfiguration",
}


async def test_sub_resources_never_set_are_told_as_aws_does(tmp_path: Path) -> None:
    async with S3World(tmp_path) as w:
        await w.call("PUT", "/bucket")
        await w.call("PUT", "/bucket/k", body=b"x")
        for query, code in ABSENT.items():
            answer = await w.call("GET", "/bucket", f"{query}=")
            assert (answer.status, answer.code) == (404, code)
        for query in ("accelerate", "logging", "notification", "requestPayment", "metrics"):
            assert (await w.call("GET", "/bucket", f"{query}=")).status == 200
        assert (await w.call("GET", "/bucket/none", "retention=")).code == "NoSuchKey"
        assert (await w.call("GET", "/bucket/k", "retention=")).code == "InvalidRequest"


@pytest.mark.parametrize("query", ["replication"])
async def test_setting_them_is_not_implemented(tmp_path: Path, query: str) -> None:
    async with S3World(tmp_path) as w:
        await w.call("PUT", "/bucket")
        for method in ("PUT", "DELETE"):
            body = b"<a/>" if method == "PUT" else None
            assert (await w.call(method, "/bucket", f"{query}=", body=body)).status == 501
