"""Tests that policies, ACLs, quotas, aliases and expiry hold for every kind of request.

tests/rights/ says who may call each operation.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
import pytest_asyncio

from garage_lite.core.model.buckets import Permission
from garage_lite.web.s3.protocol.operations import (
    Scope,
)
from tests.web.forms import post, signed_fields
from tests.web.s3.auth.matrix import BUCKET, CELLS, ON_BUCKET, REPAIRS, Cell, Matrix
from tests.web.world import Answer, S3World, request_bytes


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def m(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Matrix]:
    async with Matrix(tmp_path_factory.mktemp("matrix")) as matrix:
        await matrix.fill()
        yield matrix


# --- a bucket whose policy lets everybody read and list


async def ask_public(m: Matrix, cell: Cell, caller: str) -> Answer:
    """Like `Matrix.ask`, for the public bucket. None of these requests needs a body."""
    path, query = cell.request
    path = path.replace(f"/{BUCKET}", "/public").replace("/none", "/there")
    headers = {"content-length": "0", **({cell.header: "/public/there"} if cell.header else {})}
    headers["x-amz-object-attributes"] = "ETag"
    if caller == "anonymous":
        target = f"{path}?{query}" if query else path
        plain = {"host": m.host, **headers}
        return await m.raw(cell.method, request_bytes(cell.method, target, plain))
    headers.pop("content-length")
    return await m.call(cell.method, path, query, headers=headers, key=m.callers[caller])


@pytest.mark.asyncio(loop_scope="module")
@pytest.mark.parametrize("caller", ["anonymous", "stranger", "expired"])
async def test_a_policy_opens_nothing_else(m: Matrix, caller: str) -> None:
    await m.call("PUT", "/public")
    await m.call("PUT", "/public/there", body=b"x")
    arn = "arn:aws:s3:::public"
    actions = ["s3:GetObject", "s3:ListBucket", "s3:GetBucketLocation"]
    resources = [arn, f"{arn}/*"]
    allow = {"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": resources}
    body = json.dumps({"Version": "2012-10-17", "Statement": [allow]}).encode()
    assert (await m.call("PUT", "/public", "policy=", body=body)).status == 204
    opened = set()
    for cell in CELLS:
        if cell.scope is Scope.SERVICE or cell.operation.name in ("CreateBucket", "PostObject"):
            continue  # these refer to no existing bucket, or are tested above
        answer = await ask_public(m, cell, caller)
        if answer.status != 403:
            assert answer.status == 200, cell
            opened.add(cell.operation.name)
    lists = {"HeadBucket", "ListObjects", "ListObjectsV2"}
    public = {"GetObject", "HeadObject", "GetObjectAttributes", "GetBucketLocation", *lists}
    assert opened == (set() if caller == "expired" else public)


# --- policies that allow or deny everything, and an object with a public ACL


async def refused_under(m: Matrix, effect: str, principal: str, caller: str) -> set[str]:
    """Return the operations that the caller is refused under a statement about all actions."""
    statement = {"Effect": effect, "Principal": principal, "Action": "s3:*"}
    body = json.dumps({"Statement": statement | {"Resource": f"arn:aws:s3:::{BUCKET}*"}}).encode()
    refused = set()
    for cell in ON_BUCKET:
        if m.names.resolve(BUCKET).policy.value is None:
            assert (await m.call("PUT", f"/{BUCKET}", "policy=", body=body)).status == 204
        answer = await m.ask(cell, caller)
        assert answer.status < 500, cell
        if answer.status == 403:
            refused.add(cell.operation.name)
    assert (await m.call("DELETE", f"/{BUCKET}", "policy=")).status == 204
    return refused


@pytest.mark.asyncio(loop_scope="module")
async def test_a_policy_allows_and_denies_every_operation(m: Matrix) -> None:
    everything = {cell.operation.name for cell in ON_BUCKET}
    stranger = m.callers["stranger"].id
    assert await refused_under(m, "Allow", stranger, "stranger") == set()
    assert await refused_under(m, "Allow", stranger, "anonymous") == everything
    assert await refused_under(m, "Allow", "*", "anonymous") == REPAIRS | {"DeleteBucket"}
    assert await refused_under(m, "Allow", "*", "expired") == everything
    await m.buckets.allow(m.names.resolve(BUCKET).id, stranger, Permission.ALL)
    # DeleteObjects reports a refusal for each key in its body, and this request has no body.
    assert await refused_under(m, "Deny", "*", "stranger") == everything - REPAIRS - {
        "DeleteObjects"
    }
    await m.buckets.deny(m.names.resolve(BUCKET).id, stranger, Permission.ALL)


@pytest.mark.asyncio(loop_scope="module")
@pytest.mark.parametrize("caller", ["anonymous", "stranger"])
async def test_a_public_acl_opens_only_reading_the_object(m: Matrix, caller: str) -> None:
    await m.call("PUT", "/public")
    await m.call("DELETE", "/public", "policy=")
    rule = b"<Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule>"
    body = b"<OwnershipControls>" + rule + b"</OwnershipControls>"
    await m.call("PUT", "/public", "ownershipControls=", body=body)
    await m.call("PUT", "/public/there", body=b"x", headers={"x-amz-acl": "public-read"})
    cells = [cell for cell in ON_BUCKET if cell.operation.name != "PostObject"]
    opened = {c.operation.name for c in cells if (await ask_public(m, c, caller)).status != 403}
    assert opened == {"GetObject", "HeadObject", "GetObjectAttributes"}


# --- rules that hold for every kind of request


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[S3World]:
    async with S3World(tmp_path) as world:
        await world.call("PUT", f"/{BUCKET}")
        yield world


Write = Callable[[S3World, str, int], Awaitable[Answer]]


async def by_put(w: S3World, key: str, size: int) -> Answer:
    return await w.call("PUT", f"/{BUCKET}/{key}", body=b"x" * size)


async def by_stream(w: S3World, key: str, size: int) -> Answer:
    """Put an object of undeclared length, so that its size is known only at the end."""
    body = b"x" * size
    head = w.signer().sign("PUT", f"/{BUCKET}/{key}") | {"transfer-encoding": "chunked"}
    chunks = f"{size:x}\r\n".encode() + body + b"\r\n0\r\n\r\n"
    return await w.raw("PUT", request_bytes("PUT", f"/{BUCKET}/{key}", head, chunks))


async def by_copy(w: S3World, key: str, size: int) -> Answer:
    await w.call("PUT", "/source")
    assert (await w.call("PUT", "/source/k", body=b"x" * size)).status == 200
    source = {"x-amz-copy-source": "/source/k"}
    return await w.call("PUT", f"/{BUCKET}/{key}", headers=source)


async def by_multipart(w: S3World, key: str, size: int) -> Answer:
    path = f"/{BUCKET}/{key}"
    begun = await w.call("POST", path, "uploads=")
    if begun.status != 200:
        return begun
    upload = f"uploadId={begun.upload_id}"
    part = await w.call("PUT", path, f"partNumber=1&{upload}", body=b"x" * size)
    etag = part.headers.get("etag", "")
    parts = (
        f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        "</CompleteMultipartUpload>"
    )
    answer = await w.call("POST", path, upload, body=parts.encode()) if etag else part
    await w.call("DELETE", path, upload)
    return answer


async def by_form(w: S3World, key: str, size: int) -> Answer:
    fields = {"key": key} | signed_fields(w.key, [{"bucket": BUCKET}, {"key": key}])
    return await post(w, fields, b"x" * size)


WAYS: list[Write] = [by_put, by_stream, by_copy, by_multipart, by_form]


@pytest.mark.parametrize("write", WAYS)
@pytest.mark.parametrize("size", [500, 50_000])
async def test_quotas_hold_on_every_path(w: S3World, write: Write, size: int) -> None:
    bucket = w.names.resolve(BUCKET)
    await w.buckets.configure(bucket.id, {"quotas": [2 * size + 1, None]})
    assert (await write(w, "a", size)).status < 300
    assert (await write(w, "b", size)).status < 300
    over = await write(w, "c", size)
    assert (over.status, over.code) == (403, "QuotaExceeded")
    assert (await write(w, "b", size)).status < 300, "in place of what was there"
    await w.buckets.configure(bucket.id, {"quotas": [None, 2]})
    assert (await write(w, "a", size)).status < 300
    over = await write(w, "c", size)
    assert (over.status, over.code) == (403, "QuotaExceeded")
    assert (await w.call("DELETE", f"/{BUCKET}/b")).status == 204
    assert (await write(w, "c", size)).status < 300


async def test_names_of_one_key_are_its_own(w: S3World) -> None:
    """A key's local alias overrides the global one, for that key only.

    This applies to reads, writes, copy sources and forms.
    """
    other = await w.new_key("other")
    await w.call("PUT", "/elsewhere", key=other)
    elsewhere = w.names.resolve("elsewhere")
    await w.buckets.add_local_alias(elsewhere.id, other.id, BUCKET)
    assert (await w.call("PUT", f"/{BUCKET}/k", body=b"mine")).status == 200
    assert (await w.call("PUT", f"/{BUCKET}/k", body=b"other's", key=other)).status == 200
    assert (await w.call("GET", f"/{BUCKET}/k")).body == b"mine"
    assert (await w.call("GET", "/elsewhere/k", key=other)).body == b"other's"
    copied = {"x-amz-copy-source": f"/{BUCKET}/k"}
    assert (await w.call("PUT", f"/{BUCKET}/l", headers=copied, key=other)).status == 200
    assert (await w.call("GET", "/elsewhere/l", key=other)).body == b"other's"
    form = {"key": "f"} | signed_fields(other, [{"bucket": BUCKET}, {"key": "f"}])
    assert (await post(w, form, b"by form")).status == 204
    assert (await w.call("GET", "/elsewhere/f", key=other)).body == b"by form"
    assert (await w.call("GET", f"/{BUCKET}/f")).code == "NoSuchKey"
    await w.buckets.add_local_alias(w.names.resolve(BUCKET).id, w.key.id, "private-name")
    assert (await w.call("GET", "/private-name/k")).body == b"mine"
    assert (await w.call("GET", "/private-name/k", key=other)).code == "NoSuchBucket"
    await w.buckets.add_alias(elsewhere.id, "second-name")
    assert (await w.call("GET", "/second-name/k", key=other)).body == b"other's"
    assert (await w.call("GET", "/second-name/k")).code == "AccessDenied"


async def test_an_expired_key_can_do_nothing_from_that_moment_on(w: S3World) -> None:
    url = await asyncio.to_thread(
        w.boto().generate_presigned_url, "get_object", {"Bucket": BUCKET, "Key": "k"}
    )
    target = url.partition(w.host)[2]
    plain = {"host": w.host}
    assert (await w.raw("GET", request_bytes("GET", target, plain))).code == "NoSuchKey"
    await w.keys.set_expiration(w.key.id, w.clock.now_ms() + 3_600_000)
    assert (await w.call("GET", f"/{BUCKET}")).status == 200
    w.clock.offset_s = 3_500
    assert (await w.raw("GET", request_bytes("GET", target, plain))).code == "NoSuchKey"
    await w.keys.set_expiration(w.key.id, w.clock.now_ms() - 1)
    refused = await w.raw("GET", request_bytes("GET", target, plain))
    assert (refused.status, refused.code) == (403, "AccessDenied")
    w.clock.offset_s = 0
    await w.keys.set_expiration(w.key.id, 1)
    for write in (by_put, by_form):
        assert (await write(w, "k", 1)).code == "AccessDenied"
