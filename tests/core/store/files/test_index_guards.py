"""The file index shows no file that is gone, whether it is damaged, behind, or being changed."""

from types import SimpleNamespace

import pytest

from garage_lite.core.cluster.table.index_queries import Answers
from garage_lite.core.errors import InvalidArgument, StorageFailed
from garage_lite.core.model.ordering import Order, Search
from garage_lite.core.model.rowkeys import object_prefix, object_row
from garage_lite.core.store.files import index_answers
from garage_lite.core.store.files.bin import BinView
from garage_lite.core.store.files.index_messages import (
    BinQuery,
    EntriesAnswer,
    EntriesQuery,
    unpack_query,
)
from garage_lite.core.store.files.indexed import ComparedAnswers, indexed_bin, indexed_listing
from garage_lite.core.store.files.search import Ranked, View
from garage_lite.core.store.listing.pages import ListMarker, VersionListMarker
from garage_lite.core.store.versions.deleted import DeletedPosition
from garage_lite.core.store.versions.deletions import Deletion
from tests.core.store.files.home import home as home

ENTRIES = EntriesQuery([b""], View(b"", Order(), Search("")))
BIN = BinQuery([b""], BinView(b"", Search("")), after_rank=b"", after_key=b"")


async def build_index(home):
    await home.admin.measure(b"")


async def answer(home, query):
    _, packed = await index_answers.evaluate(home.tables.replica, home.bucket.id, query.pack())
    return packed


def with_answers(home, *answers):
    """Return a listing whose replicas give these answers."""

    async def ask(*_, **__):
        return Answers(list(answers), read=0)

    return SimpleNamespace(index=SimpleNamespace(ask=ask), objects=home.listing.objects)


@pytest.mark.parametrize(
    "query",
    [
        [0, [b""], b"", b"", "colour", False, "", b"", b"", 1],
        [0, [b"other/"], b"", b"f/", "name", False, "", b"", b"", 1],
        [1, [b"f"], b"", b"f", "", None, b""],
        [2, ["text"]],
        [3, [b""]],
    ],
)
def test_a_malformed_query_is_not_taken_for_damage(query):
    with pytest.raises(InvalidArgument):
        unpack_query(query)


@pytest.mark.parametrize(
    "query",
    [
        [0, [b"f/a/"], b"position", b"f/", "size", True, "words", b"rank", b"key", 7, True],
        [1, [b"f/a/"], b"key", b"f/", "words", "job-1-2", b"rank", True],
        [2, [b""]],
    ],
)
def test_a_query_keeps_its_fields_and_may_have_more(query):
    assert unpack_query([*query, "more"]).pack() == query


@pytest.mark.parametrize("key", [b"a", b"folder/a"])
async def test_a_file_without_its_object_row_is_damage(home, key):
    version = await home.store(key)
    await build_index(home)
    row = object_row(object_prefix(home.bucket.id, key), version.timestamp)
    await home.metadata.commit([(row, None)])
    with pytest.raises(StorageFailed):
        await answer(home, ENTRIES)


async def test_a_deleted_folder_without_its_object_rows_is_damage(home):
    version = await home.store_deleted(b"folder/a")
    await home.store_deleted(b"folder/b")
    await build_index(home)
    row = object_row(object_prefix(home.bucket.id, b"folder/a"), version.timestamp)
    await home.metadata.commit([(row, None)])
    with pytest.raises(StorageFailed):
        await answer(home, BIN)


async def test_a_file_that_is_deleted_during_a_query_is_left_out(home, monkeypatch):
    async def read_and_delete(search):
        has_finished = await read_all(search)
        await home.admin.delete([b"a", b"folder/a"])
        return has_finished

    await home.store(b"a")
    await home.store(b"folder/a")
    await build_index(home)
    read_all = index_answers._EntrySearch._read_all
    monkeypatch.setattr(index_answers._EntrySearch, "_read_all", read_and_delete)
    result = EntriesAnswer.unpack(await answer(home, ENTRIES))
    assert (result.entries, result.found) == ([], 0)


@pytest.mark.parametrize("words", ["", "e"])
async def test_no_entry_or_position_names_a_folder_of_deleted_files(home, monkeypatch, words):
    await home.store_deleted(b"deleted/a")
    await home.store(b"kept/a")
    await home.store(b"later/a")
    await build_index(home)
    monkeypatch.setattr(index_answers, "CHUNK_ROWS", 1)
    monkeypatch.setattr(index_answers, "ROWS_MAX", 1)
    query = EntriesQuery([b""], View(b"", Order(), Search(words)))
    result = EntriesAnswer.unpack(await answer(home, query))
    assert [entry.key for entry in result.entries] == [b"kept/"]
    assert b"deleted" not in result.next


async def test_what_a_replica_has_missed_is_read_from_the_object_rows(home):
    for key in (b"a", b"ab", b"gone/a"):
        await home.store(key)
    await build_index(home)
    old_entries = await answer(home, ENTRIES)
    old_bin = await answer(home, BIN)
    await home.admin.delete([b"a", b"gone/a"])
    await home.store(b"new/a")
    await home.store(b"z", headers=(("x-amz-meta-mtime", "12"),))
    listing = with_answers(home, old_entries, await answer(home, ENTRIES))
    result = await indexed_listing(listing, home.bucket.id, ENTRIES, build=False)
    assert [entry.key for entry in result.entries] == [b"new/", b"ab", b"z"]
    assert result.entries[-1].mtime_ms == 12_000
    assert not result.has_hidden
    listing = with_answers(home, old_bin, await answer(home, BIN))
    assert await indexed_bin(listing, home.bucket.id, BIN) is None


async def test_a_file_that_is_restored_during_a_query_is_no_damage(home, monkeypatch):
    async def collect_and_restore(*arguments):
        following = await collect(*arguments)
        await home.admin.restore_deleted(b"a", version.version_id)
        return following

    version = await home.store_deleted(b"a")
    await build_index(home)
    collect = index_answers._collect_deleted
    monkeypatch.setattr(index_answers, "_collect_deleted", collect_and_restore)
    assert await indexed_bin(home.listing, home.bucket.id, BIN) is not None


async def test_a_size_on_which_replicas_differ_is_not_exact(home):
    home.listing = with_answers(home, [1], [2])
    size = await home.admin.measure(b"")
    assert (size.files, size.is_exact) == (2, False)


async def test_a_scan_does_not_continue_in_the_index(home):
    await home.store(b"a")
    await home.store(b"b")
    result = await home.admin.search(ENTRIES.view, ListMarker(b"a", inclusive=False))
    assert [entry.key for entry in result.entries] == [b"b"]

    (marker,) = await home.admin.delete([b"a"])
    in_versions = VersionListMarker(b"a", marker.version_id)
    start = DeletedPosition(in_versions, Deletion.parse("other-1-1"))
    assert (await home.admin.bin(BIN.view, b"", start)).paths == [b"a"]


def entries(names):
    return [Ranked(rank=name.encode(), key=name.encode()) for name in names]


def replica(names, left_out=0, position=None):
    return EntriesAnswer(entries(names), len(names) + left_out, 3, position, has_hidden=False)


@pytest.mark.parametrize(
    ("answers", "disputed", "current", "shown", "found", "limit"),
    [
        pytest.param([replica("bc"), replica("bc")], "", "", "bc", 2, 3, id="equal"),
        pytest.param([replica("bc"), replica("c")], "b", "b", "bc", 2, 3, id="missed upload"),
        pytest.param([replica("bc"), replica("c")], "b", "", "c", 1, 3, id="missed deletion"),
        pytest.param([replica("bc"), replica("c")], "b", "a", "c", 1, 3, id="now shown already"),
        pytest.param([replica("bcd", 5), replica("cde", 6)], "b", "", "cd", 9, 2, id="cut off"),
        pytest.param([replica("bcd", 5), replica("cd")], "b", "z", "cd", 7, 2, id="now later"),
    ],
)
def test_the_answers_of_replicas_are_merged(answers, disputed, current, shown, found, limit):
    compared = ComparedAnswers(answers)
    assert compared.disputed == {name.encode() for name in disputed}
    result = compared.merged(entries(current), after=(b"a", b"a"), read=0)
    assert (result.entries, result.found, result.limit) == (entries(shown), found, limit)


def test_a_listing_continues_where_the_first_replica_has_stopped():
    answers = [replica("a", position=position) for position in (None, b"2", b"1")]
    assert ComparedAnswers(answers).merged([], after=(b"", b""), read=0).next == b"1"


@pytest.mark.parametrize(
    "behind",
    [
        pytest.param(replica("", left_out=1), id="has no entry to compare"),
        pytest.param(replica("abc", left_out=1), id="begins with deleted files"),
        pytest.param(replica([str(number) for number in range(101)]), id="differs too much"),
    ],
)
async def test_a_scan_is_needed_if_a_replica(home, behind):
    listing = with_answers(home, behind.pack(), replica("").pack())
    assert await indexed_listing(listing, home.bucket.id, ENTRIES, build=False) is None
