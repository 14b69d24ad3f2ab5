"""Tests the rows of the bin, what restoring them brings back, and which names a scan shows."""

import random
from dataclasses import replace

import pytest

from garage_lite.core.crdt import Lww
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.ordering import Search
from garage_lite.core.store.files import bin as bin_module
from garage_lite.core.store.files.bin import BinSelection, BinView
from garage_lite.core.store.files.listing import START
from garage_lite.core.store.files.search import shown_page
from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.versions import scan
from garage_lite.core.store.versions.deleted import FIRST, deleted_page
from garage_lite.core.store.versions.deletions import Cause
from tests.core.store.files.answers import bin_rows
from tests.core.store.files.support import files_of
from tests.core.store.world import World

MINUTE, WEEK = 60, 7 * 86_400


async def set_versioning(w, state):
    w.bucket = replace(w.bucket, versioning=Lww(w.clock.now_ms() + state, state))
    await w.keep_bucket(w.bucket)


@pytest.fixture
async def w(tmp_path, monkeypatch):
    monkeypatch.setattr(scan, "PAGE_VERSIONS", 3)
    monkeypatch.setattr(bin_module, "PAGES_MAX", 2)
    async with World(tmp_path) as world:
        await set_versioning(world, Versioning.ENABLED)
        yield world


async def put_each(w, names):
    for name in names.split():
        await w.put(name.encode(), b"" if name.endswith("/") else b"old")


async def delete(w, names, after_s=1, **options):
    for name in names.split():
        w.clock.us += after_s * 1_000_000
        await w.objects.delete_many(w.bucket, [DeleteKey(name.encode(), **options)])


async def rows(w, folder=b"", search="", within=None):
    return await bin_rows(files_of(w), BinView(folder, Search(search), within))


def summary(found):
    return [(row.path.decode(), row.files) for row in found]


async def restore(w, selection):
    files, selection = files_of(w), BinSelection.unpack(selection.pack())
    for prefix in selection.prefixes:
        start = FIRST
        while start is not None:
            found, _, start = await files.selected_deleted(selection, prefix, start)
            assert await files.restore_found(found) == {}
    return b" ".join([key async for key in files.walk(b"")]).decode()


def named(*found):
    return tuple((row.path, row.deletion) for row in found)


async def test_a_folder_that_a_client_deleted_key_by_key_is_restored_without_older_deletions(w):
    await put_each(w, "p/trip/ p/trip/1 p/trip/2 p/trip/3 p/trip/blurred p/trip/day/4 p/z note")
    await delete(w, "p/trip/blurred")
    await delete(w, "note", 3 * WEEK)
    await delete(w, "p/trip/1 p/trip/blurred p/trip/day/4 p/trip/3 p/trip/2 p/trip/", 2 * MINUTE)
    await w.put(b"p/trip/2", b"newer")
    trip, *others = await rows(w)
    assert summary([trip, *others]) == [("p/trip/", 3), ("note", 1), ("p/trip/blurred", 1)]
    assert trip.size == 9
    inside = await rows(w, b"p/trip/", within=trip.deletion)
    assert summary(inside) == [("p/trip/day/4", 1), ("p/trip/1", 1), ("p/trip/3", 1)]
    back = await restore(w, BinSelection(named(trip)))
    assert back == "p/trip/ p/trip/1 p/trip/2 p/trip/3 p/trip/day/4 p/z"
    assert await w.get(b"p/trip/2") == b"newer"
    assert await rows(w) == others


async def test_a_job_is_one_deletion_and_moved_files_are_shown_apart(w):
    await put_each(w, "a/1 a/2 a/3 a/4 a/5 a/6")
    await delete(w, "a/2", job_ms=w.clock.now_ms())
    await delete(w, "a/4 a/5", is_move=True)
    await delete(w, "a/1 a/3 a/6", WEEK, job_ms=w.clock.now_ms() + 1)
    found = await rows(w)
    assert summary(found) == [("a/", 3), ("a/", 2), ("a/2", 1)]
    assert [row.deletion.cause for row in found] == [Cause.JOB, Cause.MOVE, Cause.JOB]
    assert await restore(w, BinSelection(named(found[0]))) == "a/1 a/3 a/6"


async def test_a_search_finds_folders_and_files_and_all_but_some_are_restored(w):
    await put_each(w, "a/E\u0301te\u0301/1 a/E\u0301te\u0301/2 a/ete.txt a/x b/été b/y")
    await delete(w, "a/E\u0301te\u0301/1 a/E\u0301te\u0301/2 a/ete.txt a/x b/été b/y")
    found = await rows(w, search="ÉTÉ")
    assert summary(found) == [("b/été", 1), ("a/ete.txt", 1), ("a/E\u0301te\u0301/", 2)]
    back = await restore(w, BinSelection(folder=b"", search="ÉTÉ", excluded=named(found[1])))
    assert back == "a/E\u0301te\u0301/1 a/E\u0301te\u0301/2 b/été"


async def test_a_restore_keeps_a_file_that_took_over_the_id_of_its_marker(w):
    await put_each(w, "a")
    await set_versioning(w, Versioning.SUSPENDED)
    await delete(w, "a")
    found, _ = await files_of(w).deleted(b"", FIRST, Search(""))
    await w.put(b"a", b"newer")
    assert [*await files_of(w).restore_found(found)] == [b"a"]
    assert await w.get(b"a") == b"newer"


async def test_a_scan_neither_shows_a_hidden_name_nor_continues_from_one(w):
    folders = ["", "a/", "a/b/", "a/b/c/", "a0/", "d/", "d/e/"]
    keys = sorted((folder + name).encode() for folder in folders for name in ("", "0", "z"))[1:]
    await put_each(w, b" ".join(keys).decode())
    listing, cases = Listing(w.tables), []
    for chance in map(random.Random, range(12)):
        allowed = {each.encode() for each in folders if chance.random() < 0.6} | {b"d/e/"}
        own = {b"d/e/", *(each.encode() for each in chance.sample(folders, 2))}
        reached = (own | {b""}) & allowed
        for folder in map(str.encode, folders):
            if folder in allowed and folder[: folder.rfind(b"/", 0, -1) + 1] in reached:
                reached.add(folder)
        shown = [key for key in keys if key[: key.rfind(b"/") + 1] in reached]
        cases.append((Listable(b"", own, allowed.__contains__), shown))
    for scope, shown in cases:
        found, start = [], START
        while start is not None:
            page = await shown_page(listing, w.bucket.id, scope, start, 2)
            found, start = found + [entry.key for entry in page.entries], page.next
            assert start is None or start.inclusive or start.key in shown
        assert found == shown
    await w.objects.delete_many(w.bucket, [DeleteKey(key) for key in keys])
    for scope, shown in cases:
        found, at = [], FIRST
        while at is not None:
            more, _, at = await deleted_page(listing, w.bucket.id, scope, at)
            found += [each.version.key for each in more]
            assert at is None or at.marker.key in shown or at.marker.key.endswith(b"\xff")
        assert found == shown
