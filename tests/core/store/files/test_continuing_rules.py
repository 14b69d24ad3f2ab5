"""Tables of which files belong to a stopped rename, and of which notes are kept."""

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.model.objects import RENAMED_FROM
from garage_lite.core.store.files import continuing
from garage_lite.core.store.files.continuing import Note, belongs_to_rename, with_notes
from garage_lite.core.store.listing.pages import VersionEntry

STOPPED_MS = 5000
FIRST = Note(1, is_answered=False)
FILE = VersionEntry(
    b"a", "null", is_marker=False, is_latest=True, size=1, etag=b"", parts=0, mtime_ms=1
)


def uploaded(at_ms):
    return FILE._replace(mtime_ms=at_ms)


def renamed(at_ms):
    return FILE._replace(attributes=LwwMap().set(RENAMED_FROM, "source", at_ms * 1000))


@pytest.mark.parametrize(
    ("entry", "in_old_folder", "in_new_folder"),
    [
        pytest.param(renamed(STOPPED_MS), True, True, id="renamed before"),
        pytest.param(renamed(STOPPED_MS + 1), False, False, id="renamed later"),
        pytest.param(uploaded(STOPPED_MS), True, False, id="uploaded before"),
        pytest.param(uploaded(STOPPED_MS + 1), False, False, id="uploaded later"),
    ],
)
def test_which_files_belong_to_a_stopped_rename(entry, in_old_folder, in_new_folder):
    assert belongs_to_rename(entry, STOPPED_MS * 1000, is_in_old_folder=True) is in_old_folder
    assert belongs_to_rename(entry, STOPPED_MS * 1000, is_in_old_folder=False) is in_new_folder


@pytest.mark.parametrize(("stored", "is_answered"), [(7, False), (-7, True)])
def test_an_answered_note_is_stored_with_a_negative_timestamp(stored, is_answered):
    assert Note.decode(stored) == Note(7, is_answered)
    assert Note(7, is_answered).encode() == stored


@pytest.mark.parametrize(
    ("ended", "dropped", "added", "expected"),
    [
        pytest.param({FIRST}, "", "", {"c": -2}, id="a rename's notes end together"),
        pytest.param(set(), "a", "", {"b": 1, "c": -2}, id="one is dropped alone"),
        pytest.param(set(), "", "d", {"a": 1, "b": 1, "d": 3}, id="the answered one makes room"),
        pytest.param(set(), "", "de", {"d": 3, "e": 3, "overflowed": 1}, id="then the oldest"),
        pytest.param(set(), "", "dea", {"e": 3, "a": 3, "overflowed": 1}, id="not a renewed one"),
    ],
)
def test_which_notes_are_kept(monkeypatch, ended, dropped, added, expected):
    monkeypatch.setattr(continuing, "NOTES_MAX", 3)
    stored = {"a": FIRST, "b": FIRST, "c": Note(2, is_answered=True)}
    new_notes = dict.fromkeys(added, Note(3, is_answered=False))
    kept = with_notes(stored, new_notes, ended=ended, dropped=set(dropped))
    assert {digest: note.encode() for digest, note in kept.items()} == expected
