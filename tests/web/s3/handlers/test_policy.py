"""Tests public reads and listings by a bucket policy, and the refusal of invalid policies."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import boto3
import pytest
import pytest_asyncio
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.web.world import Answer, S3World, request_bytes

ARN = "arn:aws:s3:::bucket"
READ = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"{ARN}/*"}
LIST = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:ListBucket"]} | {
    "Resource": [ARN]
}


def policy(*statements: Any, **more: Any) -> bytes:
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)} | more).encode()


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[S3World]:
    async with S3World(tmp_path) as world:
        await world.call("PUT", "/bucket")
        for key in ("open/a", "open/b", "secret"):
            await world.call("PUT", f"/bucket/{key}", body=key.encode())
        yield world


async def put_policy(w: S3World, body: bytes) -> Answer:
    return await w.call("PUT", "/bucket", "policy=", body=body)


async def ask(w: S3World, target: str, method: str = "GET") -> Answer:
    """Send an anonymous request."""
    return await w.raw(method, request_bytes(method, target, {"host": w.host}))


async def test_a_prefix_is_opened_and_closed_again(w: S3World) -> None:
    assert (await ask(w, "/bucket/open/a")).status == 403
    below = {"StringLike": {"s3:prefix": "open/*"}}
    read = READ | {"Resource": [f"{ARN}/open/*", f"{ARN}/page.html"]}
    text = policy(read, LIST | {"Condition": below}, Id="open")
    assert (await put_policy(w, text)).status == 204
    assert (await w.call("GET", "/bucket", "policy=")).body == text
    status = (await w.call("GET", "/bucket", "policyStatus=")).xml("PolicyStatus")
    assert status.value("IsPublic") == "true"

    assert (await ask(w, "/bucket/open/a")).body == b"open/a"
    assert (await ask(w, "/bucket/open/a", "HEAD")).status == 200
    assert (await ask(w, "/bucket/open/none")).code == "NoSuchKey", "it may be listed"
    for hidden in ("/bucket/secret", "/bucket/open", "/bucket/page.html", "/bucket/none"):
        assert (await ask(w, hidden)).code == "AccessDenied", "there or not"
    listed = (await ask(w, "/bucket?list-type=2&prefix=open/")).xml("ListBucketResult")
    assert [item.value("Key") for item in listed.all("Contents")] == ["open/a", "open/b"]
    for more in ("", "?prefix=", "?prefix=ope", "?prefix=secret", "?versions&prefix=open/"):
        assert (await ask(w, f"/bucket{more}")).code == "AccessDenied"

    assert (await w.call("DELETE", "/bucket", "policy=")).status == 204
    assert (await ask(w, "/bucket/open/a")).code == "AccessDenied"
    assert (await w.call("GET", "/bucket", "policy=")).code == "NoSuchBucketPolicy"


@pytest.mark.parametrize("beginning", ["", "open/"])
async def test_what_mc_sets_for_downloads(w: S3World, beginning: str) -> None:
    """`mc anonymous set download` makes the bucket's location, listing and objects public."""
    where = LIST | {"Action": ["s3:GetBucketLocation"]}
    listing = LIST | (
        {"Condition": {"StringEquals": {"s3:prefix": [beginning]}}} if beginning else {}
    )
    both = LIST | {"Action": ["s3:GetBucketLocation", "s3:ListBucket"]}
    read = READ | {"Action": ["s3:GetObject"], "Resource": [f"{ARN}/{beginning}*"]}
    assert (await ask(w, "/bucket?location")).code == "AccessDenied"
    assert (await put_policy(w, policy(LIST, read))).status == 204
    assert (await ask(w, "/bucket?location")).code == "AccessDenied"
    statements = [where, listing, read] if beginning else [both, read]
    assert (await put_policy(w, policy(*statements))).status == 204
    assert b">garage</LocationConstraint>" in (await ask(w, "/bucket?location")).body
    assert (await ask(w, "/bucket/open/a")).body == b"open/a"
    assert (await ask(w, "/bucket?prefix=open/")).status == 200
    for closed in ("/bucket", "/bucket?prefix=open/a", "/bucket/secret"):
        assert (await ask(w, closed)).status == (403 if beginning else 200)


async def test_a_resource_that_no_action_applies_to(w: S3World) -> None:
    """Many policies name both the bucket and its objects in each statement, which AWS allows."""
    both = [ARN, f"{ARN}/*"]
    assert (await put_policy(w, policy(LIST | {"Resource": both}))).status == 204
    assert (await ask(w, "/bucket")).status == 200
    assert (await ask(w, "/bucket/secret")).code == "AccessDenied"
    assert (await put_policy(w, policy(READ | {"Resource": both}))).status == 204
    assert (await ask(w, "/bucket")).code == "AccessDenied"
    assert (await ask(w, "/bucket/secret")).status == 200


async def test_a_bucket_that_everybody_may_list(w: S3World) -> None:
    async def acl(canned: str, path: str = "/bucket") -> Answer:
        return await w.call("PUT", path, "acl=", body=b"", headers={"x-amz-acl": canned})

    assert (await acl("public-read")).status == 200
    assert b"AllUsers" in (await w.call("GET", "/bucket", "acl=")).body
    assert b"AllUsers" not in (await w.call("GET", "/bucket/secret", "acl=")).body
    assert (await w.call("GET", "/bucket", "policy=")).code == "NoSuchBucketPolicy"
    assert b"<Key>secret</Key>" in (await ask(w, "/bucket")).body
    assert (await ask(w, "/bucket/secret")).code == "AccessDenied", "it opens no object"
    assert (await ask(w, "/bucket/none")).code == "NoSuchKey"
    for canned, path in (("public-read-write", "/bucket"), ("public-read", "/bucket/secret")):
        assert (await acl(canned, path)).status == 501
    assert (await w.call("PUT", "/new", headers={"x-amz-acl": "public-read"})).status == 200
    assert (await ask(w, "/new")).status == 200
    assert (await acl("private")).status == 200
    assert b"AllUsers" not in (await w.call("GET", "/bucket", "acl=")).body
    assert (await ask(w, "/bucket")).code == "AccessDenied"


async def test_nobody_says_how_a_browser_takes_an_object(w: S3World) -> None:
    await put_policy(w, policy(READ))
    refused = await ask(w, "/bucket/secret?response-content-type=text/html")
    assert (refused.status, refused.code) == (400, "InvalidRequest")
    versions = await ask(w, "/bucket/secret?versionId=null")
    assert versions.code == "AccessDenied", "another action: s3:GetObjectVersion"


async def test_an_sdk_without_a_key(w: S3World) -> None:
    await put_policy(w, policy(READ, LIST))
    s3 = boto3.client(
        "s3",
        endpoint_url=f"http://{w.host}",
        region_name="garage",
        config=Config(signature_version=UNSIGNED, s3={"addressing_style": "path"}),
    )

    def use() -> None:
        assert s3.get_object(Bucket="bucket", Key="secret")["Body"].read() == b"secret"
        assert s3.list_objects(Bucket="bucket")["Contents"][0]["Key"] == "open/a"
        for change in (
            lambda: s3.put_object(Bucket="bucket", Key="k", Body=b"x"),
            lambda: s3.delete_object(Bucket="bucket", Key="secret"),
            lambda: s3.put_bucket_policy(Bucket="bucket", Policy="{}"),
            s3.list_buckets,
        ):
            with pytest.raises(ClientError, match="AccessDenied"):
                change()

    await asyncio.to_thread(use)


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b"\xff{}",
        b'{"Statement": null}',
        b'{"Statement": [1]}',
        b'{"Version": "2012-10-17"}',
        b'{"Statement": ' + b"[" * 15_000,
        b'{"Statement": {"Effect": "Deny", "Effect": "Allow"}}',
        policy(READ, More=1),
        policy(READ, Version="2020-01-01"),
        policy(READ | {"Action": []}),
        policy(READ | {"Action": 5}),
        policy(READ | {"Resource": ARN}),
        policy(LIST | {"Resource": f"{ARN}/*"}),
        policy(READ | {"Resource": "arn:aws:s3:::other/*"}),
        policy(READ | {"Resource": "*"}),
        policy(READ, Id="x" * 20_480),
    ],
)
async def test_what_is_no_policy(w: S3World, body: bytes) -> None:
    await refused(w, body, 400, "MalformedPolicy")


@pytest.mark.parametrize(
    "statement",
    [
        READ | {"Effect": "Maybe"},
        READ | {"Principal": {"AWS": "arn:aws:iam::1:root"}},
        READ | {"Principal": {"Service": "logging.s3.amazonaws.com"}},
        {name: value for name, value in READ.items() if name != "Principal"}
        | {"NotPrincipal": "*"},
        READ | {"NotAction": "s3:PutObject"},
        READ | {"Action": "s3:GetObjet"},
        READ | {"Resource": f"{ARN}/${{jwt:sub}}"},
        READ | {"Resource": f"{ARN}/\ud800"},
        READ | {"Condition": {"Bool": {"aws:MultiFactorAuthPresent": "true"}}},
        READ | {"Condition": {"StringEquals": {"aws:SourceIp": "10.0.0.1"}}},
        READ | {"Condition": {"IpAddress": {"aws:SourceIp": "10.0.0"}}},
        READ | {"Condition": {"StringLike": {"s3:prefix": "a"}}},
        READ | {"Action": "s3:*", "Condition": {"Null": {"s3:ExistingObjectTag/a": "true"}}},
        LIST | {"Condition": {"StringLike": {"s3:prefix": "a"}, "StringEquals": {}}},
        LIST | {"Condition": {"ArnLike": {"s3:delimiter": "a"}}},
    ],
)
async def test_what_would_not_be_enforced_is_refused(w: S3World, statement: Any) -> None:
    await refused(w, policy(READ, statement), 400, "MalformedPolicy")


async def refused(w: S3World, body: bytes, status: int, code: str) -> None:
    """Assert that the policy `body` is rejected, and that the previous policy stays in effect."""
    before = policy(READ | {"Resource": f"{ARN}/open/a"})
    assert (await put_policy(w, before)).status == 204
    answer = await put_policy(w, body)
    assert (answer.status, answer.code) == (status, code)
    assert (await w.call("GET", "/bucket", "policy=")).body == before
    assert (await ask(w, "/bucket/secret")).status == 403
