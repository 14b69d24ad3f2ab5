"""Tests that copying and moving in the file browser never loses a file."""

from dataclasses import replace

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.errors import Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.model.object_lock.retention import VersionLock, with_initial_lock
from garage_lite.core.model.tags import from_attributes, initial_attributes
from garage_lite.core.store.files import batch as batch_module
from garage_lite.core.store.files.batch import Batch, Pair, overlap
from garage_lite.core.store.files.ordering import Search
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.store.versions.deleted import FIRST
from garage_lite.web.s3.protocol.tags import parse_tagging_header
from tests.core.store.files.support import files_of
from tests.core.store.versions.histories import Histories
from tests.core.store.world import Bytes, World, pattern


@pytest.fixture
async def w(tmp_path):
    async with World(tmp_path) as world:
        yield world


async def other_bucket(w):
    other = replace(w.bucket, id=BucketId(bytes(32)))
    await w.keep_bucket(other)
    return other


def batch(w, target=None, *, is_move=True, **options):
    return Batch(files_of(w), files_of(w, target), is_move, **options)


async def contents(w):
    page = await Listing(w.tables).objects(w.bucket.id)
    return {entry.key: await w.get(entry.key) for entry in page.entries}


def reasons(done):
    return {problem.key.decode(): problem.reason for problem in done.problems}


@pytest.mark.parametrize("encrypted", [False, True])
@pytest.mark.parametrize("size", [0, 5, 5000])
async def test_a_move_to_another_bucket_keeps_metadata_tags_and_encryption(w, size, encrypted):
    other = await other_bucket(w)
    headers, tags = (("x-amz-meta-mtime", "12.5"),), parse_tagging_header("a=b")
    attributes = initial_attributes(tags)
    body = Bytes(pattern(size))
    await w.objects.put(
        PutRequest(w.bucket, b"a", body, headers, attributes=attributes, sse_s3=encrypted)
    )
    done = batch(w, other)
    await done.run_files([Pair(b"a", b"a")])
    assert (done.files, done.size, done.problems) == (1, size, [])
    assert await contents(w) == {}
    await w.cascade()
    w.bucket = other
    moved = await w.objects.head(other.id, b"a")
    assert (moved.meta.headers, from_attributes(moved.attributes)) == (headers, tags)
    assert (moved.meta.encryption is not None) == encrypted
    assert await w.get(b"a") == pattern(size)


@pytest.mark.parametrize("note_bytes", [1, 2040])
async def test_a_move_records_the_upload_date_if_the_metadata_has_room(w, note_bytes):
    note = ("x-amz-meta-note", "x" * note_bytes)
    stored = await w.objects.put(PutRequest(w.bucket, b"a", Bytes(b"a"), (note,)))
    other = await other_bucket(w)
    await batch(w, other).run_files([Pair(b"a", b"b")])
    headers = (await w.objects.head(other.id, b"b")).meta.headers
    assert note in headers
    assert file_date_ms(headers, 0) == (stored.mtime_ms if note_bytes == 1 else 0)


async def test_a_folder_is_merged_in_batches_and_replaces_only_on_request(w, monkeypatch):
    monkeypatch.setattr(batch_module, "BATCH_KEYS_MAX", 2)
    before = {b"a/": b"", b"a/1": b"1", b"a/2": b"2", b"a/s/3": b"3", b"b/": b"", b"b/2": b"old"}
    for key, content in before.items():
        await w.put(key, content)
    done, after = batch(w), b""
    while after is not None:
        after = await done.run_folder(Pair(b"a/", b"b/"), after)
    assert (done.files, reasons(done)) == (2, {"a/2": "exists"})
    merged = {b"b/": b"", b"b/1": b"1", b"b/2": b"old", b"b/s/3": b"3"}
    assert await contents(w) == {b"a/2": b"2", **merged}
    await batch(w, replace=True).run_folder(Pair(b"a/", b"b/"), b"")
    assert await contents(w) == {**merged, b"b/2": b"2"}


async def test_a_folder_is_renamed_with_its_bin_over_the_quota(w, monkeypatch):
    monkeypatch.setattr(batch_module, "BATCH_KEYS_MAX", 2)
    w.versioning(Versioning.ENABLED)
    h = Histories(w.storage, w.bucket)
    histories = {b"1": [b"x", None], b"2": [b"1", b"2", b"three"], b"s/3": [b"y", None]}
    for name, history in histories.items():
        await h.write(b"a/" + name, *history)
    w.quotas(1, 0)
    done, after = batch(w), b""
    while after is not None:
        after = await done.run_folder(Pair(b"a/", b"b/"), after)
    assert (done.files, done.size, done.problems) == (1, 5, [])
    for name, history in histories.items():
        assert (await h.contents(b"a/" + name), await h.contents(b"b/" + name)) == ([], history)
    await done.run_files([Pair(b"b/1", b"c")])
    assert reasons(done) == {"b/1": "gone"}


@pytest.mark.parametrize("state", [Versioning.ENABLED, Versioning.SUSPENDED])
async def test_a_move_to_another_bucket_leaves_all_versions_in_the_bin(w, state):
    await w.put(b"a", b"null")
    w.versioning(Versioning.ENABLED)
    await w.put(b"a", b"current")
    w.versioning(state)
    files, other = files_of(w), files_of(w, await other_bucket(w))
    assert not await files.check_move(b"a", other, b"a", replace=False)
    assert await files.move(b"a", other, b"a", replace=False) == 7
    h = Histories(w.storage, w.bucket)
    assert await h.contents(b"a") == [b"null", b"current", None]
    deleted, _ = await files.deleted(b"", FIRST, Search(""))
    assert [each.version.key for each in deleted] == [b"a"]


async def test_moving_a_folder_up_never_overwrites_its_own_files(w):
    await w.put(b"a/a/a/x", b"inner")
    await w.put(b"a/a/x", b"outer")
    done = batch(w, replace=True)
    await done.run_folder(Pair(b"a/a/", b"a/"), b"")
    assert reasons(done) == {"a/a/a/x": "overlap"}
    assert await contents(w) == {b"a/a/a/x": b"inner", b"a/x": b"outer"}


@pytest.mark.parametrize(
    ("moment", "reason", "copied"), [("before", "changed", {}), ("after", "kept", {b"b": b"old"})]
)
async def test_a_source_that_is_overwritten_meanwhile_stays(w, monkeypatch, moment, reason, copied):
    await w.put(b"a", b"old")
    copy = w.copies.copy_object

    async def copy_with_a_writer(request):
        if moment == "after":
            await copy(request)
        await w.put(b"a", b"new")
        if moment == "before":
            await copy(request)

    monkeypatch.setattr(w.copies, "copy_object", copy_with_a_writer)
    done = batch(w, other := await other_bucket(w))
    await done.run_files([Pair(b"a", b"b")])
    assert (done.files, reasons(done), await contents(w)) == (0, {"a": reason}, {b"a": b"new"})
    w.bucket = other
    assert await contents(w) == copied


async def test_a_failed_copy_keeps_the_source_and_stops(w, monkeypatch):
    async def fail(request):
        raise Unavailable("no quorum")

    await w.put(b"a", b"1")
    monkeypatch.setattr(w.copies, "copy_object", fail)
    done = batch(w, await other_bucket(w))
    await done.run_files([Pair(b"a", b"b")])
    assert (done.stopped, reasons(done), await contents(w)) == (True, {"a": "error"}, {b"a": b"1"})


async def test_a_locked_file_is_copied_but_not_moved(w):
    held = with_initial_lock(LwwMap(), VersionLock(legal_hold=True))
    await w.objects.put(PutRequest(w.bucket, b"a", Bytes(b"1"), attributes=held))
    done = batch(w)
    await done.run_files([Pair(b"a", b"b"), Pair(b"none", b"c")])
    assert reasons(done) == {"a": "locked", "none": "gone"}
    await batch(w, is_move=False).run_files([Pair(b"a", b"d")])
    assert await contents(w) == {b"a": b"1", b"d": b"1"}


async def test_the_quota_stops_a_copy(w):
    for key in (b"a/1", b"a/2", b"a/3"):
        await w.put(key, b"x")
    w.quotas(None, 4)
    done = batch(w, is_move=False)
    await done.run_folder(Pair(b"a/", b"b/"), b"")
    assert (done.files, done.stopped, reasons(done)) == (1, True, {"a/2": "quota"})


@pytest.mark.parametrize(
    ("pairs", "within", "across"),
    [
        ([(b"a", b"a")], "same_place", None),
        ([(b"a/", b"a/b/a/")], "into_itself", None),
        ([(b"a/", b"ab/")], None, None),
        ([(b"a", b"b"), (b"b", b"c")], "overlapping", None),
        ([(b"x/a", b"a"), (b"y/a", b"a")], "overlapping", "overlapping"),
    ],
)
def test_impossible_requests_are_refused(pairs, within, across):
    pairs = [Pair(*pair) for pair in pairs]
    assert (overlap(pairs, True), overlap(pairs, False)) == (within, across)
