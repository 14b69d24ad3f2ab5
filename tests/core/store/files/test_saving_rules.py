"""Which renames count as steps of a save, and which versions may skip the bin."""

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.model.authors import with_writer
from garage_lite.core.model.former_names import (
    FORMER_NAMES,
    FORMER_PATHS,
    FormerPath,
    with_former_name,
    with_former_path,
)
from garage_lite.core.model.objects import RENAMED_BY, RENAMED_FROM
from garage_lite.core.model.system_files import is_editor_content
from garage_lite.core.store.files import saving_rules as rules
from garage_lite.core.store.files.saving_rules import MovedAside, Occasion
from garage_lite.core.store.listing.pages import version_entry
from tests.core.store.files.drive_names import version

HOUR_US = 3600 * 10**6
HIDDEN = b"in/.fuse_hidden01"
LAPTOP = "GKlaptop"


def attributes_after(*former_paths, writer=LAPTOP):
    """Return the attributes of a version that has been renamed away from each of these paths."""
    attributes = with_writer(LwwMap(), writer)
    for at_ms, path in enumerate(former_paths, 1):
        names = with_former_name(attributes, path, at_ms)
        paths = with_former_path(attributes, FormerPath(path, at_ms - 1, at_ms))
        attributes = attributes.set(FORMER_NAMES, names, at_ms).set(FORMER_PATHS, paths, at_ms)
        attributes = attributes.set(RENAMED_FROM, "an earlier version", at_ms)
    return attributes


def entry(key, size=0, *, renamed_from=(), writer=LAPTOP):
    attributes = attributes_after(*renamed_from, writer=writer)
    return version_entry(key, version(size=size, attributes=attributes), is_latest=False)


@pytest.mark.parametrize(
    ("old", "new", "facts", "expected"),
    [
        (b"a.tmp", b"a.doc", {"has_known_type": True}, True),
        (b"a.tmp", b"in/a.doc", {"is_new_taken": True}, True),
        (b"a.doc", b"Backup of a.doc", {"has_known_type": True}, True),
        (b"a.dwg", b"x7.$$$", {}, True),
        (b"a.doc", b".TemporaryItems/a.doc", {}, True),
        (b"a.doc", b".TemporaryItems/a.doc", {"is_new_taken": True}, False),
        (b"a.doc", b"in/a.tmp", {}, False),
        (b"a.txt", b"a.html", {"has_known_type": True}, False),
        (b"a.kdbx", b"b.KDBX", {}, False),
    ],
)
def test_names_that_suggest_a_save(old, new, facts, expected):
    facts = {"is_new_taken": False, "has_known_type": False} | facts
    assert rules.names_suggest_save(old, new, **facts) is expected


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (b"new.tmp", b"a.doc", True),
        (b"new.tmp", b"a.bak", True),
        (b"a.tmp", b"a.tmp.doc", True),
        (b"in/.a.doc.new", b"in/a.doc", True),
        (b"a.doc", b"old.tmp", False),
        (b"a.bak", b"a.bak~", False),
    ],
)
def test_the_last_rename_of_a_save(old, new, expected):
    assert rules.gives_document_its_name(old, new) is expected


@pytest.mark.parametrize(
    ("document", "path", "expected"),
    [
        (b"Makefile", b"old.tmp", True),
        (b"a.blend", b"a.blend1", True),
        (b"Notes", b"Notes 2", False),
        (b"a.doc", b"b.doc", False),
        (b"a.doc", b"a.doc files/b", False),
    ],
)
def test_the_name_of_a_safety_copy(document, path, expected):
    assert rules.is_safety_copy_name(path, document=document) is expected


def moved(old_name, *, may_be_safety_copy=True, **fields):
    record = [LAPTOP, old_name, may_be_safety_copy]
    return version(attributes=LwwMap().set(RENAMED_BY, record, 100), **fields)


@pytest.mark.parametrize(
    ("current", "expected"),
    [
        pytest.param(moved("a"), MovedAside(b"a~", b"a", age_us=50), id="moved aside"),
        pytest.param(None, None, id="no file"),
        pytest.param(version(), None, id="never renamed"),
        pytest.param(moved("a", may_be_safety_copy=False), None, id="ordinary rename"),
        pytest.param(moved("a", null=True), None, id="without versioning"),
        pytest.param(moved("a~"), None, id="renamed back"),
    ],
)
def test_a_file_that_was_moved_aside(current, expected):
    assert rules.as_moved_aside(b"a~", current, now_us=150) == expected


@pytest.mark.parametrize(
    ("path", "age_us", "document_exists", "replaced_by", "expected"),
    [
        (b"a.tmp", HOUR_US - 1, False, None, True),
        (b"a.tmp", HOUR_US, True, None, True),
        (b"a.tmp", HOUR_US, False, None, False),
        (b"a.tmp", -HOUR_US, False, None, False),
        (b"a.$$$", 0, True, None, True),
        (b"a.$$$", 0, False, None, False),
        (b"a.$$$", HOUR_US, True, None, False),
        (b"a.$$$", HOUR_US, True, b"a.doc", True),
        (b"a.$$$", HOUR_US, True, b"b.doc", False),
    ],
)
def test_the_signs_of_a_safety_copy(path, age_us, document_exists, replaced_by, expected):
    file = MovedAside(path, b"a.doc", age_us)
    decision = rules.is_safety_copy(file, document_exists=document_exists, replaced_by=replaced_by)
    assert decision is expected


@pytest.mark.parametrize(
    ("key", "former_paths", "expected"),
    [
        (b"a", [], b"a"),
        (b"a", [b"b"], None),
        (HIDDEN, [], HIDDEN),
        (HIDDEN, [b"in/.a.swp"], b"in/.a.swp"),
        (HIDDEN, [b"elsewhere/.a.swp"], HIDDEN),
        (HIDDEN, [b"in/.a.swp", b"in/rescued"], None),
    ],
)
def test_the_name_under_which_a_version_was_written(key, former_paths, expected):
    assert rules.written_name(key, attributes_after(*former_paths)) == expected


def test_a_hidden_file_whose_earlier_path_is_unknown_counts_under_its_hidden_name():
    only_digest = LwwMap().set(FORMER_NAMES, with_former_name(LwwMap(), b"in/.a.swp", 1), 1)
    assert rules.written_name(HIDDEN, only_digest) == HIDDEN


RENAMED = version(attributes=attributes_after(b"thesis.doc"))


@pytest.mark.parametrize(
    ("key", "current", "occasion", "is_examined"),
    [
        (b"~$a.doc", version(), Occasion.DELETION, True),
        (b".a.swp", version(), Occasion.DELETION, True),
        (b"a.tmp", version(), Occasion.DELETION, True),
        (b".TemporaryItems/", None, Occasion.DELETION, True),
        (b"a.doc", version(), Occasion.DELETION, False),
        (b"a.tmp", RENAMED, Occasion.DELETION, False),
        (b"a.doc", version(), Occasion.PLACEHOLDER_MOVED, True),
        (b"a.doc", RENAMED, Occasion.PLACEHOLDER_MOVED, False),
        (b"a.doc.new", RENAMED, Occasion.UPLOAD_RENAMED, True),
    ],
)
def test_the_names_whose_versions_are_examined(key, current, occasion, is_examined):
    assert rules.discardable_name(key, current, occasion) == (key if is_examined else None)


EMPTY = entry(b"a.tmp")
MARKER = EMPTY._replace(is_marker=True)


@pytest.mark.parametrize(
    ("newest", "count"),
    [
        pytest.param([EMPTY] * 99, 99, id="99 versions"),
        pytest.param([EMPTY] * 100, 0, id="100 versions"),
        pytest.param([EMPTY, MARKER, EMPTY], 1, id="above a file in the bin"),
        pytest.param([EMPTY, entry(b"a.tmp", 1)], 0, id="had content"),
        pytest.param([EMPTY, entry(b"a.tmp", writer="GKother")], 0, id="another key"),
        pytest.param([EMPTY, entry(b"a.tmp", renamed_from=[b"a"])], 0, id="another name"),
        pytest.param([entry(b"~$a.doc", 1024)], 1, id="lock file"),
        pytest.param([entry(b"~$a.doc", 1025)], 0, id="large lock file"),
        pytest.param([entry(b".a.swp", 10**9)], 1, id="large swap file"),
    ],
)
def test_a_deleted_files_versions_are_discarded_all_or_none(newest, count):
    name = newest[0].key
    assert rules.discardable_versions(newest, name, LAPTOP, Occasion.DELETION) == newest[:count]


@pytest.mark.parametrize("size", [0, 5])
def test_an_upload_keeps_its_current_version(size):
    newest = [entry(b"a.tmp", size), EMPTY]
    assert rules.discardable_versions(newest, b"a.tmp", LAPTOP, Occasion.UPLOAD_RENAMED) == [EMPTY]


def word_lock(length=3, name=b"Ann", utf16_length=3):
    start = (bytes([length]) + name).ljust(54, b"\0")
    return (start + utf16_length.to_bytes(2, "little")).ljust(162)


SWAP = b"b0VIM 9.0".ljust(1024, b"\0")
LIBREOFFICE_LOCK = b",ann,laptop,31.12.2026 09:05,file:///config;"


@pytest.mark.parametrize(
    ("key", "content", "expected"),
    [
        pytest.param(b".a.swp", SWAP, True, id="Vim"),
        pytest.param(b".a.swp", SWAP[:1007] + b"U", False, id="unsaved text"),
        pytest.param(b".a.swp", bytes(1024), False, id="no signature"),
        pytest.param(b".~lock.a#", LIBREOFFICE_LOCK, True, id="LibreOffice"),
        pytest.param(b".~lock.a#", word_lock(), False, id="another editor's format"),
        pytest.param(b"a/b/~$a.doc", word_lock(), True, id="Word"),
        pytest.param(b"~$a.doc", word_lock(1, b"A", 52), True, id="shortest and longest name"),
        pytest.param(b"~$a.doc", word_lock() + b"!", False, id="wrong size"),
        pytest.param(b"~$a.doc", word_lock(name=b"Ann!"), False, id="text in the padding"),
        pytest.param(b"~$a.doc", word_lock(0, b""), False, id="no name"),
        pytest.param(b"~$a.doc", word_lock(utf16_length=53), False, id="name too long"),
    ],
)
def test_the_content_of_an_editors_file(key, content, expected):
    assert is_editor_content(key, content) is expected
