"""Tests URLs that boto3 presigns with Signature Version 2, on a node in the region us-east-1."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import boto3
import pytest_asyncio
from botocore.config import Config

from garage_lite.web.s3.protocol.context import S3Context
from tests.web.world import Answer, S3World, request_bytes

WEEK = 604_800


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[S3World]:
    def old_region(context: S3Context) -> S3Context:
        return replace(context, settings=replace(context.settings, region="us-east-1"))

    async with S3World(tmp_path, root_domain=".s3.example", wrap=old_region) as world:
        await world.buckets.create_by_key("bucket", world.key.id)
        yield world


async def presign(
    w: S3World, verb: str, seconds: int = 3600, *, host: str | None = None, **parameters: Any
) -> str:
    """Return the path and query of a URL that boto3 presigns with its default signature version."""

    def make() -> str:
        client = boto3.client(
            "s3",
            endpoint_url=f"http://{host or w.host}",
            region_name="us-east-1",
            aws_access_key_id=w.key.id,
            aws_secret_access_key=w.key.secret,
            config=Config(s3={"addressing_style": "virtual" if host else "path"}),
        )
        key = {} if verb in ("head_bucket", "list_objects_v2") else {"Key": "a b/é+~"}
        named = {"Bucket": "bucket", **key, **parameters}
        url: str = client.generate_presigned_url(verb, Params=named, ExpiresIn=seconds)
        return url

    url = urlsplit(await asyncio.to_thread(make))
    assert "AWSAccessKeyId=" in url.query
    return f"{url.path}?{url.query}"


async def use(w: S3World, method: str, target: str, body: bytes = b"", **headers: str) -> Answer:
    spelled = {name.replace("_", "-"): value for name, value in headers.items()}
    sent = {"host": w.host, "content-length": str(len(body)), **spelled}
    return await w.raw(method, request_bytes(method, target, sent) + body)


async def test_what_boto3_signs_is_served(w: S3World) -> None:
    metadata: dict[str, Any] = {"ContentType": "text/plain", "Metadata": {"colour": "red"}}
    target = await presign(w, "put_object", **metadata)
    headers = {"content_type": "text/plain", "x_amz_meta_colour": "red"}
    assert (await use(w, "PUT", target, b"content")).code == "SignatureDoesNotMatch"
    assert (await use(w, "PUT", target, b"content", **headers)).status == 200
    override: dict[str, Any] = {
        "ResponseContentType": "text/html; charset=utf-8",
        "VersionId": "null",
    }
    got = await use(w, "GET", await presign(w, "get_object", **override))
    assert (got.body, got.headers["content-type"]) == (b"content", override["ResponseContentType"])
    assert got.headers["x-amz-meta-colour"] == "red"
    assert (await use(w, "HEAD", await presign(w, "head_object"))).status == 200
    assert (await use(w, "DELETE", await presign(w, "delete_object"))).status == 204


async def test_by_host_name(w: S3World) -> None:
    target = await presign(w, "put_object", host="s3.example")
    assert not target.startswith("/bucket/")
    assert (await use(w, "PUT", target, b"content", host="bucket.s3.example")).status == 200
    assert (await use(w, "GET", await presign(w, "get_object"))).body == b"content"


async def test_a_bucket(w: S3World) -> None:
    """boto3 signs the bucket's path with a trailing slash, but sends it without one."""
    target = await presign(w, "head_bucket")
    assert target.startswith("/bucket?")
    assert (await use(w, "HEAD", target)).status == 200
    target = await presign(w, "head_bucket", host="s3.example")
    assert (await use(w, "HEAD", target, host="bucket.s3.example")).status == 200
    await use(w, "PUT", await presign(w, "put_object"), b"content")
    target = await presign(w, "list_objects_v2")
    listed = (await use(w, "GET", target)).xml("ListBucketResult")
    assert (listed.value("KeyCount"), listed.value("EncodingType")) == ("1", "url")
    assert (await use(w, "GET", f"{target}&prefix=k")).code == "InvalidRequest"


async def test_nothing_else_can_be_made_of_a_url(w: S3World) -> None:
    await use(w, "PUT", await presign(w, "put_object"), b"content")
    target = await presign(w, "get_object")
    assert (await use(w, "GET", target)).status == 200
    for change, code in (
        ("&versionId=null", "SignatureDoesNotMatch"),
        ("&response-content-type=text/html", "SignatureDoesNotMatch"),
        ("&tagging", "SignatureDoesNotMatch"),
        ("&%74agging", "SignatureDoesNotMatch"),
        ("&attributes", "SignatureDoesNotMatch"),
        ("&versionid=null", "SignatureDoesNotMatch"),
        ("&x-amz-checksum-mode=ENABLED", "SignatureDoesNotMatch"),
    ):
        assert (await use(w, "GET", target + change)).code == code
    assert (await use(w, "GET", target, x_amz_checksum_mode="ENABLED")).status == 403
    assert (await use(w, "DELETE", target)).code == "SignatureDoesNotMatch"
    assert (await use(w, "GET", target.replace(w.key.id, "GK0"))).code == "InvalidAccessKeyId"
    assert (await use(w, "GET", f"{target}&cache-buster=1")).status == 200
    payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
    streamed = await use(w, "GET", target, x_amz_content_sha256=payload)
    assert streamed.code == "InvalidRequest"


async def test_the_signed_text_can_be_read_in_one_way_only(w: S3World) -> None:
    await use(w, "PUT", await presign(w, "put_object"), b"content")
    target = await presign(w, "get_object", ResponseContentType="text/plain", VersionId="null")
    assert (await use(w, "GET", target)).status == 200
    one = target.replace("text%2Fplain&versionId=null", "text%2Fplain%26versionId%3Dnull")
    assert one != target and (await use(w, "GET", one)).code == "InvalidRequest"
    target = await presign(w, "put_object", Metadata={"a": "1", "b": "2"})
    one = target.replace("x-amz-meta-a=1&x-amz-meta-b=2", "x-amz-meta-a=1%0Ax-amz-meta-b:2")
    assert one != target and (await use(w, "PUT", one)).code == "InvalidRequest"


async def test_a_signed_header_has_one_value(w: S3World) -> None:
    """A duplicate header that differs only in case must not override the signed one."""
    target = await presign(w, "put_object", Metadata={"colour": "red"})
    path, query = target.split("?")
    for changed in (f"X-Amz-Meta-Colour=blue&{query}", f"{query}&X-Amz-Meta-Colour=blue"):
        answer = await use(w, "PUT", f"{path}?{changed}", b"content")
        got = await use(w, "HEAD", await presign(w, "head_object"))
        assert answer.status == 403 or got.headers["x-amz-meta-colour"] == "red"


async def test_its_time_is_bounded(w: S3World) -> None:
    assert (await use(w, "GET", await presign(w, "get_object", 52 * WEEK))).code == "NoSuchKey"
    target = await presign(w, "get_object", -5)
    assert (await use(w, "GET", target)).code == "AccessDenied"
    for text in ("Expires=-", "Expires=x"):
        assert (await use(w, "GET", target.replace("Expires=", text))).code == "AccessDenied"
