"""Tests an import's pure decisions against the rules in the manual's page on importing."""

import pytest

from garage_lite.services.transfer.engine.interfaces import Entry
from garage_lite.services.transfer.importing.plan import (
    Pair,
    Plan,
    has_same_content,
    is_copy_of,
    parse_etag,
    plan_for,
)
from garage_lite.services.transfer.importing.record import ImportOptions
from garage_lite.services.transfer.importing.replacing import (
    Comparison,
    Existing,
    FileAction,
    ObjectAction,
    action_for_file,
    action_for_foreign_object,
    comparison_for,
)

PLAIN = ImportOptions()
OVERWRITE = ImportOptions(overwrite=True)
KEEP_BOTH = ImportOptions(keep_both=True)
CHECK = ImportOptions(check=True)
RECHECK = ImportOptions(recheck=True)
OLD = Entry("key", 3, "a" * 32, 1_700_000_000_000)
NEW = Entry("key", 3, "b" * 32, 1_700_000_000_500)
MARKER = Entry("key", 0, "", OLD.mtime_ms, is_marker=True)


@pytest.mark.parametrize(
    ("existing", "plain", "keep_both", "overwrite"),
    [
        (Existing.NOTHING, FileAction.CREATE, FileAction.CREATE, FileAction.CREATE),
        (Existing.LOST_COPY, FileAction.REPLACE, FileAction.REPLACE, FileAction.REPLACE),
        (Existing.IMPORTED, FileAction.REPLACE, FileAction.ADD_NUMBERED, FileAction.REPLACE),
        (Existing.FOREIGN, FileAction.REPORT_CONFLICT, FileAction.ADD_NUMBERED, FileAction.REPLACE),
    ],
)
def test_what_each_option_does_with_a_file(existing, plain, keep_both, overwrite):
    assert action_for_file(PLAIN, existing) is plain
    assert action_for_file(KEEP_BOTH, existing) is keep_both
    assert action_for_file(OVERWRITE, existing) is overwrite


@pytest.mark.parametrize(
    ("options", "facts", "expected"),
    [
        (PLAIN, {}, Comparison.ASSUME_EQUAL),
        (PLAIN, {"has_same_date": False}, Comparison.ASSUME_DIFFERENT),
        (PLAIN, {"is_imported": False}, Comparison.READ_BOTH),
        (RECHECK, {}, Comparison.READ_BOTH),
        (RECHECK, {"was_copied": True}, Comparison.READ_BOTH),
        (CHECK, {}, Comparison.READ_BOTH),
        (KEEP_BOTH, {}, Comparison.READ_BOTH),
        (KEEP_BOTH, {"has_same_date": False}, Comparison.READ_BOTH),
        (KEEP_BOTH, {"was_copied": True}, Comparison.ASSUME_EQUAL),
    ],
)
def test_when_files_of_one_size_are_read(options, facts, expected):
    of_earlier_import = {"is_imported": True, "has_same_date": True, "was_copied": False}
    assert comparison_for(options, **of_earlier_import | facts) is expected


@pytest.mark.parametrize(
    ("wanted", "is_lost", "expected"),
    [
        pytest.param([NEW], False, ObjectAction.KEEP_EQUAL, id="equal"),
        pytest.param([OLD], False, ObjectAction.KEEP_DIFFERENT, id="different"),
        pytest.param([NEW, OLD], False, ObjectAction.KEEP_DIFFERENT, id="lacks an old version"),
        pytest.param([NEW], True, ObjectAction.KEEP_UNREADABLE, id="unreadable"),
    ],
)
def test_only_overwrite_replaces_a_foreign_object(wanted, is_lost, expected):
    assert action_for_foreign_object(PLAIN, wanted, NEW, is_lost=is_lost) is expected
    assert action_for_foreign_object(OVERWRITE, wanted, NEW, is_lost=is_lost) is ObjectAction.COPY


def test_a_delete_marker_equals_only_another_one():
    empty_object = MARKER._replace(is_marker=False)
    assert has_same_content(MARKER, MARKER._replace(etag="0" * 32))
    assert not has_same_content(MARKER, empty_object)
    assert not has_same_content(empty_object, MARKER)
    assert not is_copy_of(MARKER, empty_object)


def test_a_copy_has_the_same_size_and_time():
    assert not is_copy_of(OLD, OLD._replace(size=4))
    assert not is_copy_of(OLD, OLD._replace(mtime_ms=OLD.mtime_ms + 1000))
    assert is_copy_of(NEW, NEW._replace(mtime_ms=OLD.mtime_ms))  # It was rounded to seconds.


def test_the_size_decides_if_the_etag_cannot_be_stored():
    wanted = OLD._replace(etag="no digest")
    assert is_copy_of(wanted, OLD)
    assert not is_copy_of(wanted, OLD._replace(size=4))


@pytest.mark.parametrize(("suffix", "parts"), [("", 0), ("-2", 2), ("-10000", 10_000)])
def test_the_etags_of_s3_can_be_stored(suffix, parts):
    assert parse_etag("ab" * 16 + suffix) == (b"\xab" * 16, parts)


def test_only_a_copy_of_a_missing_version_is_a_duplicate():
    assert plan_for([NEW], [OLD]) == Plan(present=[], missing=[NEW], misplaced=[])
    assert plan_for([NEW, OLD], [NEW]) == Plan(present=[], missing=[OLD, NEW], misplaced=[NEW])


def test_the_sources_newest_version_must_be_current():
    assert plan_for([OLD], [NEW, OLD]) == Plan(present=[], missing=[OLD], misplaced=[OLD])
    again = OLD._replace(version_id="again")
    assert plan_for([OLD], [again, NEW, OLD]) == Plan([Pair(OLD, again)], missing=[], misplaced=[])
    assert plan_for([NEW, OLD], [NEW, again]).present == [Pair(OLD, again), Pair(NEW, NEW)]
