"""Tests that a storage class is kept as a label and reported by every read and listing."""

from __future__ import annotations

import re

import pytest_asyncio

from tests.web.s3.handlers.multipart import begin, complete_xml, put_part
from tests.web.world import S3World

CLASS = "x-amz-storage-class"


@pytest_asyncio.fixture
async def w(tmp_path):
    async with S3World(tmp_path) as world:
        assert (await world.call("PUT", "/bucket")).status == 200
        yield world


async def listed(w, path, query, **options):
    answer = await w.call("GET", path, query, **options)
    return re.findall("<StorageClass>(.*?)<", answer.body.decode())


async def assert_class(w, label):
    for method in ("GET", "HEAD"):
        answer = await w.call(method, "/bucket/k")
        assert answer.status == 200
        assert answer.headers.get(CLASS) == (None if label == "STANDARD" else label)
    for query in ("", "list-type=2", "versions="):
        assert await listed(w, "/bucket", query) == [label]
    wanted = {"x-amz-object-attributes": "StorageClass"}
    assert await listed(w, "/bucket/k", "attributes=", headers=wanted) == [label]


async def test_an_upload_keeps_its_class(w):
    for label in ("STANDARD_IA", "STANDARD", "GLACIER_IR"):
        await w.call("PUT", "/bucket/k", body=b"x", headers={CLASS: label})
        await assert_class(w, label)


async def test_metadata_that_names_the_header_is_no_class(w):
    await w.call("PUT", "/bucket/k", body=b"x", headers={f"x-amz-meta-{CLASS}": CLASS})
    await assert_class(w, "STANDARD")


async def test_a_copy_has_the_class_of_its_request(w):
    await w.call("PUT", "/bucket/k", body=b"x", headers={"x-amz-meta-a": "b"})
    source = {"x-amz-copy-source": "/bucket/k"}
    for label in ("ONEZONE_IA", "REDUCED_REDUNDANCY"):
        await w.call("PUT", "/bucket/k", headers={**source, CLASS: label})
        await assert_class(w, label)
    await w.call("PUT", "/bucket/k", headers=source)
    await assert_class(w, "STANDARD")
    assert (await w.call("HEAD", "/bucket/k")).headers["x-amz-meta-a"] == "b"


async def test_a_multipart_upload_keeps_its_class(w):
    upload = await begin(w, x_amz_storage_class="STANDARD_IA")
    etag = await put_part(w, upload, 1, b"x")
    assert await listed(w, "/bucket", "uploads=") == ["STANDARD_IA"]
    assert await listed(w, "/bucket/k", f"uploadId={upload}") == ["STANDARD_IA"]
    await w.call("POST", "/bucket/k", f"uploadId={upload}", body=complete_xml((1, etag)))
    await assert_class(w, "STANDARD_IA")
