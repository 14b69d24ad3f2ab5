"""Tests as tables which files the bin shows, and which of them a row stands for."""

import pytest

from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.store.listing.pages import VersionListMarker, VersionPage
from garage_lite.core.store.versions.deleted import FIRST, DeletedPosition, deleted_in
from garage_lite.core.store.versions.deletions import Cause, Deletion, Row, RowSet, joined
from tests.core.store.versions.records import file, listed, marker, named

FIVE_MINUTES_MS = 300_000
WITHIN_KEY = VersionListMarker(b"key", "id")


def at(time_ms, cause=Cause.OTHER):
    return Deletion(cause, time_ms, time_ms)


def search(entries, start=FIRST, following=None):
    scope = Listable(b"", [], may_list=lambda folder: folder != b"hidden/")
    return deleted_in(VersionPage(entries, next=following), scope, start)


def test_only_the_markers_above_the_newest_version_hide_a_file():
    entries = listed(b"a", file(9), marker(8), file(7))
    entries += listed(b"b", marker(5), marker(4), file(3), marker(2), file(1))
    page = search(entries)
    (deleted,) = page.found
    assert (deleted.deletion, deleted.version.mtime_ms) == (at(4), 3)
    assert deleted.markers == [marker(5).version_id, marker(4).version_id]
    assert (page.read, page.next) == (2, None)
    assert search(listed(b"a", marker(2), file(1))).found[0].markers == [marker(2).version_id]


def test_markers_continue_on_the_next_page():
    newest, *older = listed(b"key", marker(3), marker(2), file(1))
    position = search([newest], following=WITHIN_KEY).next
    assert position == (WITHIN_KEY, at(3))
    page = search(older, position, following=WITHIN_KEY)
    assert page.found == [(at(2), older[-1], None)]
    assert page.next == DeletedPosition(VersionListMarker(b"key", None))


NOT_DELETED = {
    "restored between two pages": listed(b"key", file(1)),
    "another key's old entries": listed(b"other", file(3), marker(2), file(1))[1:],
}


@pytest.mark.parametrize("entries", **named(NOT_DELETED))
def test_the_deletion_of_the_previous_page_is_not_applied_to(entries):
    assert search(entries, DeletedPosition(WITHIN_KEY, at(5))).found == []


def test_neither_the_files_nor_the_position_name_a_hidden_key():
    key = b"hidden/secret"
    page = search(listed(key, marker(2), file(1)), following=VersionListMarker(key, "id"))
    assert (page.found, page.read) == ([], 0)
    assert page.next.marker.key == b"hidden/\xff"


COVERED = {
    "at the start": (b"a/file", at(10), True),
    "at the end, in a subfolder": (b"a/b/file", at(20), True),
    "deleted earlier": (b"a/file", at(9), False),
    "deleted later": (b"a/file", at(21), False),
    "moved": (b"a/file", at(15, Cause.MOVE), False),
    "another folder": (b"ab/file", at(15), False),
    "a single file": (b"file", at(5), True),
    "a longer name": (b"file2", at(5), False),
}


@pytest.mark.parametrize(("key", "deletion", "expected"), **named(COVERED))
def test_which_files_rows_stand_for(key, deletion, expected):
    rows = RowSet([(b"a/", Deletion(Cause.OTHER, 10, 20)), (b"file", at(5))])
    assert rows.covers(key, deletion) is expected


GROUPS = {
    "short pauses": ([at(1), at(1 + FIVE_MINUTES_MS), at(1 + 2 * FIVE_MINUTES_MS)], [3]),
    "a long pause": ([at(1), at(2 + FIVE_MINUTES_MS)], [1, 1]),
    "two jobs": ([at(1, Cause.JOB), at(1, Cause.JOB), at(2, Cause.JOB)], [2, 1]),
    "two causes": ([at(1), at(1, Cause.MOVE)], [1, 1]),
    "within a long deletion": ([Deletion(Cause.OTHER, 0, 10**7), at(1), at(10**7)], [3]),
}


@pytest.mark.parametrize(("deletions", "files"), **named(GROUPS))
def test_which_files_are_one_deletion(deletions, files):
    rows = joined(Row(deletion, b"a/", files=1, size=1) for deletion in deletions)
    assert [row.files for row in rows] == files
