"""Tests that each kind of limited writer can do all but destroy old versions."""

import json
from base64 import b64encode
from hashlib import md5

import pytest
import pytest_asyncio

from garage_lite.core.model.access.grants import Access, Grant, statements_of
from garage_lite.core.model.access.presets import grants_of, without_permanent_deletion
from garage_lite.core.model.accounts import Level
from garage_lite.core.model.buckets import Permission
from tests.web.s3.auth.matrix import BUCKET
from tests.web.s3.auth.people import People, allowed

shared = pytest.mark.asyncio(loop_scope="module")
KINDS = ["key", "preset", "grant", "folder", "owners-key"]
EDITS = Permission.READ | Permission.EDIT


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def m(tmp_path_factory):
    async with People(tmp_path_factory.mktemp("kept")) as world:
        await world.fill()
        yield world


async def writer(m, kind, bucket):
    if kind in ("key", "preset"):
        key = await m.keys.create(kind)
        if kind == "key":
            await m.buckets.allow(bucket, key.id, EDITS)
        else:
            grant = Grant(key.id, Access.EDIT, "a/")
            body = json.dumps({"Statement": statements_of(grant, "kept-preset")}).encode()
            await m.buckets.allow(bucket, m.key.id, Permission.OWNER)
            assert await m.status(m.key, "PUT", "/kept-preset", "policy=", body) == 204
            assert grants_of(m.names.bucket_by_id(bucket)) == [grant]
        return key
    account, is_owner = await m.accounts.create(kind), kind == "owners-key"
    folder, level = "a/" * (kind == "folder"), Level.OWNER if is_owner else Level.EDIT
    await m.accounts.allow(account, bucket, folder, level)
    policy = without_permanent_deletion(None, narrows=True) if is_owner else None
    return await m.keys.create(kind, account=account.id, policy=policy)


@shared
@pytest.mark.parametrize("kind", KINDS)
async def test_a_limited_writer_uses_the_bin_and_cannot_empty_it(m, kind):
    bucket = await m.buckets.create(global_alias=f"kept-{kind}", with_bin=True)
    key, top = await writer(m, kind, bucket), f"/kept-{kind}"
    file = f"{top}/a/file"
    version = (await m.call("PUT", file, body=b"x", key=key)).headers["x-amz-version-id"]
    assert await m.status(key, "DELETE", file) == 204
    assert await m.status(key, "DELETE", file, f"versionId={version}") == 403
    entries = f"<Key>a/file</Key><VersionId>{version}</VersionId></Object><Object><Key>a/b</Key>"
    body = f"<Delete><Object>{entries}</Object></Delete>".encode()
    headers = {"content-md5": b64encode(md5(body).digest()).decode()}
    result = (await m.call("POST", top, "delete=", body=body, key=key, headers=headers)).body
    assert (result.count(b"AccessDenied"), result.count(b"<Deleted>")) == (1, 1)
    for request in (("PUT", top, "versioning="), ("PUT", top, "lifecycle="), ("DELETE", top)):
        assert (await m.call(*request, body=b"", key=key)).code == "AccessDenied"
    assert await m.status(key, "PUT", file, x_amz_copy_source=f"{file}?versionId={version}") == 200
    assert (await m.call("GET", file, key=key)).body == b"x"


@shared
async def test_a_limited_key_is_otherwise_an_ordinary_writer(m):
    key = m.callers["editor"] = await m.keys.create("editor")
    bucket = m.names.resolve(BUCKET).id
    await m.buckets.allow(bucket, key.id, Permission.READ | Permission.WRITE)
    before = await allowed(m, "editor")
    await m.buckets.allow(bucket, key.id, Permission.EDIT)
    assert m.names.bucket_by_id(bucket).permissions_of(key.id) == EDITS
    assert await allowed(m, "editor") == before
    await m.buckets.deny(bucket, key.id, Permission.ALL)
    assert await m.status(key, "PUT", f"/{BUCKET}/x") == 403
    await m.buckets.allow(await m.buckets.create(global_alias="no-bin"), key.id, EDITS)
    assert await m.status(key, "DELETE", "/no-bin/x", "versionId=null") == 204


@shared
async def test_a_folders_name_is_no_pattern(m):
    key = await m.member("odd", Level.WRITE, "a?*/")
    for folder, status in (("a%3F%2A", 200), ("ab", 403), ("a%3Fb", 403)):
        assert await m.status(key, "PUT", f"/{BUCKET}/{folder}/x") == status
        assert await m.status(key, "GET", f"/{BUCKET}/{folder}/x") == status
        assert await m.status(key, "GET", f"/{BUCKET}", f"prefix={folder}%2F") == status
    assert m.names.identity(key.id).folders(m.names.resolve(BUCKET)) == ["a?*/"]
