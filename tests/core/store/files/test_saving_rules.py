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
from garage_lite.core.store.files.saving_rules import MovedAside, Occasion, SaveStep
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


ASIDE, NAMED = SaveStep.MOVES_ASIDE, SaveStep.GIVES_NAME


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (b"a.doc", b"old.TMP", ASIDE),
        (b"a.doc", b"a.doc~", ASIDE),
        (b"a.doc", b"a.doc___jb_old___", ASIDE),
        (b"a.doc", b"a.doc.sb-0123abcd-AbC123", ASIDE),
        (b"a.doc", b".TemporaryItems/a.doc", ASIDE),
        (b"a.tmp", b"a.tmp~", ASIDE),
        (b"a.tmp", b"a.doc", NAMED),
        (b"a.tmp", b"in/a.doc", NAMED),
        (b"a.tmp", b"a.tmp.doc", NAMED),
        (b"a.tmp", b"a.tmp 2/b~", NAMED),
        (b"new.tmp", b"a.tmp", NAMED),
        (b"A1B2C3D4", b"a.xls", NAMED),
        (b"a.doc", b"in/a.tmp", None),
        (b"a.doc", b"Notes", None),
        (b"a.doc", b"a.doc.old", ASIDE),
        (b"a.doc", b"a.bak", ASIDE),
        (b"a.doc", b"Backup of a.doc", ASIDE),
        (b"a.doc", b"4913", ASIDE),
        (b"a.doc", b"AB123456", ASIDE),
        (b"a.doc", b"a.part", ASIDE),
        (b"in/a", HIDDEN, SaveStep.HIDES),
        (b"a", HIDDEN, None),
        (b"a.bak", b"a.doc", None),
    ],
)
def test_the_steps_of_a_save(old, new, expected):
    assert rules.step_of_save(old, new, is_new_taken=False) is expected


@pytest.mark.parametrize(("new", "expected"), [(b"a~", ASIDE), (b".TemporaryItems/a", None)])
def test_a_safety_copy_replaces_a_file_only_in_its_own_folder(new, expected):
    assert rules.step_of_save(b"a", new, is_new_taken=True) is expected


@pytest.mark.parametrize(
    ("document", "path", "expected"),
    [
        (b"Makefile", b"old.tmp", True),
        (b"a.dwg", b"a.bak", True),
        (b"a.blend", b"a.blend1", True),
        (b"Notes", b"Notes 2", False),
        (b"a.doc", b"b.doc", False),
        (b"a.doc", b"a.doc files/b", False),
    ],
)
def test_names_that_resemble_a_safety_copy(document, path, expected):
    assert rules.resembles_safety_copy(path, document=document) is expected


def moved(old_name, *, may_be_safety_copy=True, **fields):
    record = [LAPTOP, old_name, may_be_safety_copy]
    return version(attributes=LwwMap().set(RENAMED_BY, record, 100), **fields)


@pytest.mark.parametrize(
    ("path", "current", "expected"),
    [
        pytest.param(b"a~", moved("a"), MovedAside(b"a", 50, LAPTOP), id="moved aside"),
        pytest.param(HIDDEN, moved("a"), MovedAside(b"a", 50, LAPTOP), id="hidden"),
        pytest.param(b"a~", None, None, id="no file"),
        pytest.param(b"a~", version(), None, id="never renamed"),
        pytest.param(b"a~", moved("a", may_be_safety_copy=False), None, id="ordinary rename"),
        pytest.param(b"a~", moved("a", null=True), None, id="without versioning"),
        pytest.param(b"a~", moved("a~"), None, id="renamed back"),
        pytest.param(b"Notes", moved("a.txt"), None, id="as release 0.5.0 has recorded it"),
    ],
)
def test_a_file_that_was_moved_aside(path, current, expected):
    assert rules.as_moved_aside(path, current, now_us=150) == expected


@pytest.mark.parametrize(
    ("age_us", "writer", "is_replaced", "expected"),
    [
        (HOUR_US - 1, LAPTOP, False, True),
        (HOUR_US, LAPTOP, False, False),
        (-HOUR_US, LAPTOP, False, False),
        (0, "GKphone", False, False),
        (HOUR_US, "GKphone", True, True),
    ],
)
def test_the_end_of_a_safety_copy(age_us, writer, is_replaced, expected):
    file = MovedAside(b"a.doc", age_us, LAPTOP)
    assert rules.is_part_of_save(file, writer=writer, is_replaced=is_replaced) is expected


def test_the_versions_that_return_to_a_document():
    older = entry(b"a~", 1)
    marker = older._replace(is_marker=True)
    assert rules.returning_extent(HIDDEN, [older]) == "all"
    assert rules.returning_extent(b"a~", [older]) == "current"
    assert rules.returning_extent(b"a~", [marker]) == "undeleted"
    assert rules.returning_extent(b"a~", []) == "undeleted"


@pytest.mark.parametrize(
    ("key", "former_paths", "expected"),
    [
        (HIDDEN, [b"in/a", b"in/b"], b"in/b"),
        (HIDDEN, [], None),
        (HIDDEN, [b"a"], None),
        (b"in/b", [b"in/a"], None),
    ],
)
def test_the_name_before_libfuse_has_hidden_a_file(key, former_paths, expected):
    assert rules.name_before_hiding(key, attributes_after(*former_paths)) == expected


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
