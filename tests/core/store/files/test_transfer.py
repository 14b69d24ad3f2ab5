"""Tests that copying and moving in the file browser never loses a file."""

from dataclasses import replace

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.errors import Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.model.object_lock.retention import VersionLock, with_initial_lock
from garage_lite.core.model.ordering import Search
from garage_lite.core.model.tags import from_attributes, initial_attributes
from garage_lite.core.store.files.selection import Item, Selection
from garage_lite.core.store.files.transfer import NotTransferred
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.versions.deleted import FIRST
from garage_lite.web.s3.protocol.tags import parse_tagging_header
from tests.core.store.files.support import files_of
from tests.core.store.versions.histories import Histories
from tests.core.store.world import World, pattern
from tests.support.objects import Bytes, put


@pytest.fixture
async def w(tmp_path):
    async with World(tmp_path) as world:
        yield world


async def other_bucket(w):
    other = replace(w.bucket, id=BucketId(bytes(32)))
    await w.keep_bucket(other)
    return other


async def contents(w):
    page = await Listing(w.tables).objects(w.bucket.id)
    return {entry.key: await w.get(entry.key) for entry in page.entries}


async def refusal(transfer):
    with pytest.raises(NotTransferred) as refused:
        await transfer
    return refused.value.reason


@pytest.mark.parametrize("encrypted", [False, True])
@pytest.mark.parametrize("size", [0, 5, 5000])
async def test_a_move_to_another_bucket_keeps_metadata_tags_and_encryption(w, size, encrypted):
    other = await other_bucket(w)
    headers, tags = (("x-amz-meta-mtime", "12.5"),), parse_tagging_header("a=b")
    attributes = initial_attributes(tags)
    body = Bytes(pattern(size))
    await put(w, w.bucket, b"a", body, headers=headers, attributes=attributes, sse_s3=encrypted)
    assert await files_of(w).move(b"a", files_of(w, other), b"a", replace=False) == size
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
    stored = await put(w, w.bucket, b"a", b"a", headers=(note,))
    other = await other_bucket(w)
    await files_of(w).move(b"a", files_of(w, other), b"b", replace=False)
    headers = (await w.objects.head(other.id, b"b")).meta.headers
    assert note in headers
    assert file_date_ms(headers, 0) == (stored.mtime_ms if note_bytes == 1 else 0)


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


@pytest.mark.parametrize(
    ("moment", "reason", "copied"), [("before", "changed", {}), ("after", "kept", {b"b": b"old"})]
)
async def test_a_source_that_is_overwritten_meanwhile_stays(w, monkeypatch, moment, reason, copied):
    await w.put(b"a", b"old")
    copy = w.copies.copy_object

    async def copy_with_a_writer(request):
        result = await copy(request) if moment == "after" else None
        await w.put(b"a", b"new")
        return result or await copy(request)

    monkeypatch.setattr(w.copies, "copy_object", copy_with_a_writer)
    other = await other_bucket(w)
    assert await refusal(files_of(w).move(b"a", files_of(w, other), b"b", replace=False)) == reason
    assert await contents(w) == {b"a": b"new"}
    w.bucket = other
    assert await contents(w) == copied


async def test_a_failed_copy_keeps_the_source(w, monkeypatch):
    async def fail(request):
        raise Unavailable("no quorum")

    await w.put(b"a", b"1")
    monkeypatch.setattr(w.copies, "copy_object", fail)
    with pytest.raises(Unavailable):
        await files_of(w).move(b"a", files_of(w, await other_bucket(w)), b"b", replace=False)
    assert await contents(w) == {b"a": b"1"}


async def test_a_locked_file_is_copied_but_not_moved(w):
    held = with_initial_lock(LwwMap(), VersionLock(legal_hold=True))
    await put(w, w.bucket, b"a", b"1", attributes=held)
    files = files_of(w)
    assert await refusal(files.move(b"a", files, b"b", replace=False)) == "locked"
    assert await refusal(files.move(b"none", files, b"c", replace=False)) == "gone"
    await files.copy(b"a", files, b"d", replace=False)
    assert await contents(w) == {b"a": b"1", b"d": b"1"}


@pytest.mark.parametrize(
    ("pairs", "within", "across"),
    [
        ([(b"a", b"a")], "same_place", None),
        ([(b"a/", b"a/b/a/")], "into_itself", None),
        ([(b"a/", b"ab/")], None, None),
        ([(b"a", b"b"), (b"b", b"c")], "overlapping", None),
        ([(b"a/", b"b/a/"), (b"b/", b"c/")], "overlapping", None),
        ([(b"x/a", b"a"), (b"y/a", b"a")], "overlapping", "overlapping"),
    ],
)
def test_impossible_requests_are_refused(pairs, within, across):
    chosen = Selection(tuple(Item(*pair) for pair in pairs))
    assert chosen.refusal(is_same_bucket=True) == within
    assert chosen.refusal(is_same_bucket=False) == across
