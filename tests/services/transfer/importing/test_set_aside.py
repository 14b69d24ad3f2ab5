"""Tests the import of set-aside rows. set_aside.py explains how one node plays both groups."""

import asyncio
import json

import pytest

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import Conflict, InvalidArgument, NotAllowedHere
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import Table, object_prefix, timestamp_of
from garage_lite.core.store.buckets import LocalAlias
from garage_lite.core.text.message import code_of
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.transfer.importing.service import Imports
from garage_lite.services.transfer.importing.set_aside_job import _may_be_more_public
from tests.release.dataset import SSE_C
from tests.services.transfer.importing.folders import failures, importing_node  # noqa: F401
from tests.services.transfer.importing.set_aside import (
    LARGE,
    NAME,
    SSE_S3,
    contents,
    cut_off,
    imported,
    make_public,
    make_website,
    private_buckets,
    send,
    set_versioning,
    write,
    write_in_parts,
)
from tests.support.stored_blocks import stored_blocks
from tests.support.waiting import until_async


async def test_only_missing_files_are_read_and_both_are_kept(site):
    await write(site, "shared", LARGE[1:])
    await write(site, "edited.txt", b"old")
    await write(site, "deleted on the box", b"stays")
    async with cut_off(site):
        await write(site, "edited.txt", b"by the box")
        await write(site, "edited (2).txt", b"has that name")
        await write(site, "new/large", LARGE)
        await write(site, "new/", b"")
        await write(site, "on both sides", b"same")
        await write_in_parts(site, "parts", LARGE[2:])
        await send(site, "DELETE", "/files/deleted on the box")
    await write(site, "edited.txt", b"by others!")
    await write(site, "on both sides", b"same")
    first = await imported(site)
    expected = {
        "shared": LARGE[1:],
        "edited.txt": b"by others!",
        "edited (2).txt": b"has that name",
        "edited (3).txt": b"by the box",
        "deleted on the box": b"stays",
        "new/large": LARGE,
        "new/": b"",
        "on both sides": b"same",
        "parts": LARGE[2:],
    }
    assert await contents(site) == expected
    assert first.is_complete and (first.report.sum().copied, first.report.sum().unchanged) == (5, 2)
    assert first.report.transferred_bytes == 13 + 10 + 300_000 + 299_998
    second = await imported(site)
    assert second.is_complete and second.report.transferred_bytes == 0
    assert await contents(site) == expected and private_buckets(site) == []
    await imported(site, separate=True)
    assert await contents(site, private_buckets(site)[0]) == {"files/edited.txt": b"by the box"}


async def test_the_same_content_in_parts_is_no_conflict(site):
    async with cut_off(site):
        await write_in_parts(site, "same", LARGE)
        await write_in_parts(site, "other", LARGE)
    await write(site, "same", LARGE)
    await write(site, "other", LARGE[::-1])
    await imported(site)
    assert await contents(site) == {"same": LARGE, "other": LARGE[::-1], "other (2)": LARGE}


@pytest.mark.parametrize("separate", [False, True])
async def test_a_copy_keeps_its_description_and_its_encryption(site, separate):
    described = {"content-type": "image/x-raw", "x-amz-meta-lens": "50", **SSE_S3}
    async with cut_off(site):
        await write(site, "raw", LARGE, **described, **{"x-amz-tagging": "trip=rome"})
        await write(site, "dated", b"x", **{"x-amz-meta-mtime": "86400.5", "x-amz-acl": "private"})
        uploaded = await site.world.objects.head(site.world.names.resolve("files").id, b"raw", None)
    site.world.clock.offset_s = 100
    assert (await imported(site, separate=separate)).is_complete
    (name,) = private_buckets(site) if separate else ["files"]
    bucket = site.world.names.resolve(name).id
    await site.world.buckets.allow(bucket, site.world.key.id, Permission.READ)
    folder = f"/{name}/files" if separate else "/files"
    answer = await send(site, "GET", f"{folder}/raw")
    assert answer.body == LARGE and described.items() <= answer.headers.items()
    assert round(float(answer.headers["x-amz-meta-mtime"]) * 1000) == uploaded.mtime_ms
    assert b"<Value>rome</Value>" in (await send(site, "GET", f"{folder}/raw", "tagging=")).body
    dated = await send(site, "GET", f"{folder}/dated")
    assert dated.headers["x-amz-meta-mtime"] == "86400.5" and not SSE_S3.keys() & dated.headers


async def test_a_file_that_is_hidden_from_the_website_stays_hidden(site):
    await make_website(site)
    bucket = site.world.names.resolve("files").id
    async with cut_off(site):
        await write(site, "hidden", b"x")
        await site.world.objects.set_attribute(bucket, b"hidden", None, "acl", "private")
    await imported(site)
    copy = await site.world.objects.head(bucket, b"hidden", None)
    assert copy.attributes.get("acl") == "private"


async def test_what_the_other_group_deleted_or_replaced_stays_so(site):
    await set_versioning(site, "Enabled")
    for key in ("deleted", "replaced", "edited, then deleted", "deleted, then written"):
        await write(site, key, b"shared")
    await send(site, "DELETE", "/files/deleted, then written")
    async with cut_off(site):
        await write(site, "edited, then deleted", b"by the box")
        await write(site, "deleted, then written", b"by the box")
    await send(site, "DELETE", "/files/deleted")
    await send(site, "DELETE", "/files/edited, then deleted")
    await write(site, "replaced", b"by others")
    record = await imported(site)
    expected = {"replaced": b"by others", "deleted, then written": b"by the box"}
    assert await contents(site) == expected
    (note,) = record.report.notes
    assert note.key == "edited, then deleted" and "--separate" in note.message
    assert "files/edited, then deleted\t" in (await site.imports.read_list(record.id, 0))[0]
    await imported(site, separate=True)
    (private,) = private_buckets(site)
    assert await contents(site, private) == {"files/edited, then deleted": b"by the box"}
    assert await contents(site) == expected


async def test_a_conditional_upload_after_the_deletion_is_copied(site):
    await set_versioning(site, "Enabled")
    async with cut_off(site):
        site.world.clock.offset_s = 100
        await write(site, "a", b"later", **{"if-none-match": "*"})
    site.world.clock.offset_s = 50
    await write(site, "a", b"earlier")
    await send(site, "DELETE", "/files/a")
    await imported(site)
    assert await contents(site) == {"a": b"later"}


async def test_a_version_that_the_cluster_aborted_is_copied(site):
    async with cut_off(site):
        await write(site, "a", b"acknowledged")
        ((row, value),) = [each async for each in site.world.rows(Table.OBJECT)]
    aborted = ObjectVersion.decode(timestamp_of(row), value)._replace(aborted=True, removed=True)
    await site.world.metadata.commit([(row, aborted.encode())])
    await imported(site)
    assert await contents(site) == {"a": b"acknowledged"}


async def test_an_old_null_version_is_not_destroyed(site):
    await write(site, "a", b"null")
    await set_versioning(site, "Enabled")
    await send(site, "DELETE", "/files/a")
    async with cut_off(site):
        await write(site, "a", b"by the box")
    await set_versioning(site, "Suspended")
    for _ in range(2):
        assert (await imported(site)).is_complete
        assert await contents(site) == {"a (2)": b"by the box"}
    assert (await send(site, "GET", "/files/a", "versionId=null")).body == b"null"


async def test_a_bucket_that_is_gone_is_not_taken_for_a_new_one_of_its_name(site):
    await send(site, "PUT", "/empty")
    async with cut_off(site):
        await write(site, "a", b"by the box")
    await send(site, "DELETE", "/empty")
    await send(site, "DELETE", "/files")
    await send(site, "PUT", "/files")
    for _ in range(2):
        record = await imported(site)
        (private,) = private_buckets(site)
        assert await contents(site, private) == {"files/a": b"by the box"}
    (note,) = [message for bucket in record.buckets for _, message in bucket.notes]
    assert await contents(site) == {} and f"{private}/files" in note
    assert (await site.world.call("GET", f"/{private}/files/a")).status == 403


@pytest.mark.parametrize("change", [make_public, make_website, None])
async def test_no_file_becomes_public_by_a_change_of_the_other_group(site, change):
    await make_public(site, "public/")
    await write(site, "shared", b"shared")
    async with cut_off(site):
        await write(site, "diary", b"secret")
    if change is not None:
        await change(site)
    await imported(site)
    assert ("diary" in await contents(site)) == (change is None)
    separate = [await contents(site, name) for name in private_buckets(site)]
    assert separate == ([] if change is None else [{"files/diary": b"secret"}])


def test_another_stored_form_of_the_same_policy_is_no_change():
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    text = json.dumps({"Statement": [allow | {"Resource": "arn:aws:s3:::files/*"}]})
    forms = ({"text": text, "read": ["*"], "list": []}, {"text": text, "keys": []})
    then, now = (Bucket(BucketId(bytes(32)), 0, policy=Lww(1, form)) for form in forms)
    assert not _may_be_more_public(then, now)


async def test_nothing_more_goes_to_the_private_bucket_once_it_is_public(site):
    async with cut_off(site):
        await write(site, "diary", b"secret")
    await imported(site, separate=True)
    (private,) = private_buckets(site)
    bucket = site.world.names.resolve(private).id
    await site.world.buckets.allow(bucket, site.world.key.id, Permission.ALL)
    await send(site, "DELETE", f"/{private}/files/diary")
    await make_website(site, private)
    assert code_of((await imported(site, separate=True)).error) == "import.not_private"
    assert await contents(site, private) == {}


async def test_buckets_with_the_same_local_name_get_a_folder_each(site):
    world, twins = site.world, {}
    async with cut_off(site):
        for content in (b"first", b"second"):
            key = await world.new_key(content.decode())
            alias = LocalAlias(key.id, "mine", Permission.ALL)
            twins[await world.buckets.create(local_alias=alias)] = content
            assert (await world.call("PUT", "/mine/a", body=content, key=key)).status == 200
    await imported(site, separate=True)
    expected = {f"mine-{bucket.hex()[:16]}/a": content for bucket, content in twins.items()}
    assert await contents(site, private_buckets(site)[0]) == expected


async def test_files_that_cannot_be_read_are_reported(site):
    async with cut_off(site):
        await write(site, "customer key", b"secret", **SSE_C)
        await write(site, "readable", b"fine")
        await write(site, "no blocks", LARGE)
    await site.world.files.delete(next(iter(stored_blocks(site.world.directory / "data"))))
    record = await imported(site)
    causes = {key: code_of(message) for key, message in failures(record).items()}
    assert causes == {"customer key": "import.customer_key", "no blocks": "import.no_content"}
    assert not record.is_complete and await contents(site) == {"readable": b"fine"}


async def test_damaged_rows_fail_the_import(site, tmp_path):
    async with cut_off(site):
        await write(site, "a", b"x")
        await site.world.metadata.flush()
    store = tmp_path / "set-aside" / NAME / "metalog"
    for path in (*store.glob("segment-*"), *store.glob("parity-*")):
        path.unlink()
    record = await imported(site)
    assert (record.state, code_of(record.error)) == (JobState.FAILED, "import.damaged_rows")


async def test_the_rows_stay_while_it_runs_and_it_resumes_after_a_restart(site, monkeypatch):
    async with cut_off(site):
        await write(site, "large", LARGE)
        await write(site, "small", b"x")
        await write(site, "moved", b"y")
    for name in ("../meta", ""):
        with pytest.raises(InvalidArgument, match="No rows are set aside"):
            await site.imports.start_set_aside(name, separate=False)
    is_reading = asyncio.Event()

    async def hang(block):
        is_reading.set()
        await asyncio.Event().wait()

    with monkeypatch.context() as patch:
        patch.setattr(site.world.blocks, "get", hang)
        record = await site.imports.start_set_aside(NAME, separate=False)
        await is_reading.wait()
        assert await site.imports.start_set_aside(NAME, separate=False) is record
        with pytest.raises(NotAllowedHere, match="already importing"):
            await site.imports.start_set_aside(NAME, separate=True)
        with pytest.raises(Conflict, match="An import is reading"):
            await site.context.set_aside.delete(NAME)
        await until_async(lambda: record.report.sum().copied == 2)
        await site.imports.stop()
    await send(site, "DELETE", "/files/moved")
    moved = object_prefix(site.world.names.resolve("files").id, b"moved")
    traces = [row async for row, _ in site.world.rows(Table.OBJECT) if row.startswith(moved)]
    await site.world.metadata.commit([(row, None) for row in traces])  # A rename leaves none.
    site.imports = await Imports.load(site.context)
    resumed = await site.ended()
    assert resumed.id == record.id and list(failures(resumed)) == ["moved"]
    await site.context.set_aside.delete(NAME)
    assert await contents(site) == {"large": LARGE, "small": b"x"}
