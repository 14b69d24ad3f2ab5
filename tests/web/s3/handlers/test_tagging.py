"""Tests setting and reading object and bucket tags through the S3 API."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from tests.web.forms import post, signed_fields
from tests.web.s3.handlers.multipart import complete_xml
from tests.web.world import Answer, S3World

ENABLED = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


def document(tags: str) -> bytes:
    """Convert tags written as `a=1 b=2` to a Tagging document."""
    rows = [pair.partition("=") for pair in tags.split()]
    inner = "".join(f"<Tag><Key>{k}</Key><Value>{v}</Value></Tag>" for k, _, v in rows)
    return f"<Tagging><TagSet>{inner}</TagSet></Tagging>".encode()


def told(answer: Answer) -> str:
    """Return the tags in a response, written as `a=1 b=2`."""
    found = answer.xml("Tagging").child("TagSet")
    assert found is not None
    return " ".join(f"{tag.value('Key')}={tag.value('Value')}" for tag in found.all("Tag"))


async def tags_of(w: S3World, key: str, version: str = "") -> str:
    query = f"tagging=&versionId={version}" if version else "tagging="
    return told(await w.call("GET", f"/bucket/{key}", query))


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[S3World]:
    async with S3World(tmp_path) as world:
        await world.call("PUT", "/bucket")
        yield world


@pytest.mark.parametrize("size", [1, 9000])
async def test_tags_are_set_replaced_and_taken_away(w: S3World, size: int) -> None:
    content = b"x" * size
    await w.call("PUT", "/bucket/k", body=content)
    before = await w.call("HEAD", "/bucket/k")
    assert await tags_of(w, "k") == ""
    for tags in ("a=1 b=2", "c="):
        put = await w.call("PUT", "/bucket/k", "tagging=", body=document(tags))
        assert (put.status, put.body) == (200, b"")
        assert await tags_of(w, "k") == tags
        after = await w.call("GET", "/bucket/k")
        assert after.headers["x-amz-tagging-count"] == str(len(tags.split()))
        for same in ("etag", "last-modified"):
            assert after.headers[same] == before.headers[same]
        assert after.body == content
    assert (await w.call("DELETE", "/bucket/k", "tagging=")).status == 204
    assert await tags_of(w, "k") == ""
    assert "x-amz-tagging-count" not in (await w.call("HEAD", "/bucket/k")).headers
    assert (await w.call("GET", "/bucket/k")).body == content
    await w.call("PUT", "/bucket/k", body=b"new", headers={"x-amz-tagging": "n=1"})
    assert await tags_of(w, "k") == "n=1"
    await w.call("PUT", "/bucket/k", body=b"newer")
    assert await tags_of(w, "k") == ""
    await w.call("DELETE", "/bucket/k")
    await w.nothing_left()


async def test_objects_with_tags_are_listed(w: S3World) -> None:
    for key in ("a/tagged", "tagged"):
        await w.call("PUT", f"/bucket/{key}", body=b"x")
        tagged = await w.call("PUT", f"/bucket/{key}", "tagging=", body=document("k=v"))
        assert tagged.status == 200
    for query in ("", "list-type=2"):
        page = (await w.call("GET", "/bucket", query)).xml("ListBucketResult")
        assert [one.value("Key") for one in page.all("Contents")] == ["a/tagged", "tagged"]
    page = (await w.call("GET", "/bucket", "delimiter=%2F")).xml("ListBucketResult")
    assert [one.value("Key") for one in page.all("Contents")] == ["tagged"]
    assert [one.value("Prefix") for one in page.all("CommonPrefixes")] == ["a/"]


async def test_each_version_has_its_own(w: S3World) -> None:
    await w.call("PUT", "/bucket", "versioning=", body=ENABLED)
    first, second = [
        (
            await w.call("PUT", "/bucket/k", body=b"x", headers={"x-amz-tagging": f"n={number}"})
        ).headers["x-amz-version-id"]
        for number in (1, 2)
    ]
    query = f"tagging=&versionId={first}"
    put = await w.call("PUT", "/bucket/k", query, body=document("old=1"))
    assert (put.status, put.headers["x-amz-version-id"]) == (200, first)
    assert await tags_of(w, "k", first) == "old=1"
    assert await tags_of(w, "k", second) == await tags_of(w, "k") == "n=2"
    gone = await w.call("DELETE", "/bucket/k", query)
    assert (gone.status, gone.headers["x-amz-version-id"]) == (204, first)
    assert await tags_of(w, "k", first) == ""
    marker = (await w.call("DELETE", "/bucket/k")).headers["x-amz-version-id"]
    for method in ("GET", "PUT", "DELETE"):
        body = document("a=1") if method == "PUT" else None
        hidden = await w.call(method, "/bucket/k", "tagging=", body=body)
        assert (hidden.status, hidden.code) == (404, "NoSuchKey")
        named = await w.call(method, "/bucket/k", f"tagging=&versionId={marker}", body=body)
        assert named.status == 405
    await w.call("DELETE", "/bucket/k", f"versionId={first}")
    assert (await w.call("PUT", "/bucket/k", query, body=document("a=1"))).code == "NoSuchVersion"
    assert (await w.call("GET", "/bucket/k", f"versionId={first}")).status == 404


async def test_bad_tags_change_nothing(w: S3World) -> None:
    await w.call("PUT", "/bucket/k", body=b"x", headers={"x-amz-tagging": "a=1"})
    eleven = " ".join(f"k{number}=v" for number in range(11))
    for body, code in (
        (document(eleven), "InvalidTag"),
        (document("k=1 k=2"), "InvalidTag"),
        (document(f"{'k' * 129}=1"), "InvalidTag"),
        (document(f"k={'v' * 257}"), "InvalidTag"),
        (document("=1"), "InvalidTag"),
        (b"<Tagging>", "MalformedXML"),
        (b" " * 300_000, "MalformedXML"),
    ):
        refused = await w.call("PUT", "/bucket/k", "tagging=", body=body)
        assert (refused.status, refused.code) == (400, code)
    assert await tags_of(w, "k") == "a=1"
    for header, code in (("k=1&k=2", "InvalidArgument"), ("k=%0A", "InvalidTag")):
        refused = await w.call("PUT", "/bucket/l", body=b"x", headers={"x-amz-tagging": header})
        assert (refused.status, refused.code) == (400, code)
    assert (await w.call("GET", "/bucket/l", "tagging=")).code == "NoSuchKey"


@pytest.mark.parametrize("size", [1, 9000])
async def test_a_copy_has_the_tags_of_its_source_or_new_ones(w: S3World, size: int) -> None:
    tagged = {"x-amz-tagging": "made=1"}
    await w.call("PUT", "/bucket/k", body=b"x" * size, headers=tagged)
    await w.call("PUT", "/bucket/k", "tagging=", body=document("set=1"))
    source = {"x-amz-copy-source": "/bucket/k"}
    for directive, tags in (({}, "set=1"), ({"x-amz-tagging-directive": "COPY"}, "set=1")):
        await w.call("PUT", "/bucket/l", headers=source | directive)
        assert await tags_of(w, "l") == tags
    replaced = source | {"x-amz-tagging-directive": "REPLACE"}
    await w.call("PUT", "/bucket/l", headers=replaced | {"x-amz-tagging": "own=1"})
    assert await tags_of(w, "l") == "own=1"
    changed = replaced | {"x-amz-checksum-algorithm": "SHA256"}
    await w.call("PUT", "/bucket/l", headers=changed)
    assert await tags_of(w, "l") == ""
    wrong = source | {"x-amz-tagging-directive": "KEEP"}
    assert (await w.call("PUT", "/bucket/l", headers=wrong)).code == "InvalidArgument"


async def test_an_upload_carries_the_tags_of_its_object(w: S3World) -> None:
    upload = "uploadId=" + await w.begin_upload("/bucket/k", headers={"x-amz-tagging": "b=2&a=1"})
    part = await w.call("PUT", "/bucket/k", f"partNumber=1&{upload}", body=b"x" * 9000)
    body = complete_xml((1, part.headers["etag"]))
    assert (await w.call("POST", "/bucket/k", upload, body=body)).status == 200
    assert await tags_of(w, "k") == "a=1 b=2"
    await w.call("DELETE", "/bucket/k", "tagging=")
    assert (await w.call("POST", "/bucket/k", upload, body=body)).status == 200
    assert await tags_of(w, "k") == ""


async def test_a_form_has_its_tags_as_a_document(w: S3World) -> None:
    fields = {"key": "k", "tagging": document("b=2 a=1").decode()}
    conditions = [{"bucket": "bucket"}, *({name: value} for name, value in fields.items())]
    assert (await post(w, fields | signed_fields(w.key, conditions))).status == 204
    assert await tags_of(w, "k") == "a=1 b=2"


async def test_buckets_have_tags(w: S3World) -> None:
    none = await w.call("GET", "/bucket", "tagging=")
    assert (none.status, none.code) == (404, "NoSuchTagSet")
    many = " ".join(f"k{number}=v" for number in range(10, 60))
    assert (await w.call("PUT", "/bucket", "tagging=", body=document(many))).status == 200
    assert told(await w.call("GET", "/bucket", "tagging=")) == many
    refused = await w.call("PUT", "/bucket", "tagging=", body=document(f"{many} more=1"))
    assert (refused.status, refused.code) == (400, "InvalidTag")
    assert (await w.call("DELETE", "/bucket", "tagging=")).status == 204
    assert (await w.call("GET", "/bucket", "tagging=")).code == "NoSuchTagSet"


async def test_a_bucket_can_be_made_with_tags(w: S3World) -> None:
    def new(tags: str) -> bytes:
        inside = document(tags).decode().replace("TagSet>", "Tags>")
        return inside.replace("Tagging>", "CreateBucketConfiguration>").encode()

    assert (await w.call("PUT", "/tagged", body=new("a=1 b=2"))).status == 200
    assert told(await w.call("GET", "/tagged", "tagging=")) == "a=1 b=2"
    assert (await w.call("PUT", "/other", body=new("=1"))).code == "InvalidTag"
    assert (await w.call("HEAD", "/other")).status == 404
