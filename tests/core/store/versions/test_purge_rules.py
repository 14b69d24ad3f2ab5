"""Tests as tables which writes a purge removes, and which renames it undoes."""

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.errors import InvalidArgument, NotAllowedHere
from garage_lite.core.model.authors import with_writer
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.former_names import RenameRecord
from garage_lite.core.model.objects import RENAMED_BY
from garage_lite.core.store.purge_plan import (
    PurgeScope,
    check_purge_versioning,
    check_scope,
    plan_page,
    rename_to_undo,
)
from garage_lite.core.store.restore_checks import CLOCK_TOLERANCE_MS
from tests.core.store.versions.records import attribute, bucket_with, file, listed, named

SCOPE = PurgeScope(after_ms=10, before_ms=20, writer="thief")
NOW_MS = 30
CHANGES = {
    "at the start": (SCOPE, "thief", 10, False),
    "just after it": (SCOPE, "thief", 11, True),
    "at the end": (SCOPE, "thief", 20, True),
    "after the end": (SCOPE, "thief", 21, False),
    "no end": (SCOPE._replace(before_ms=None), "thief", 21, True),
    "another key": (SCOPE, "laptop", 15, False),
    "no recorded key": (SCOPE, None, 15, False),
    "all keys": (SCOPE._replace(writer=None), "laptop", 15, True),
}
CASE = ("scope", "writer", "at_ms", "is_covered")


def written(writer, at_ms):
    return listed(b"key", file(1, mtime_ms=at_ms, attributes=with_writer(LwwMap(), writer)))


@pytest.mark.parametrize(CASE, **named(CHANGES))
def test_which_writes_are_removed(scope, writer, at_ms, is_covered):
    assert bool(plan_page(scope, written(writer, at_ms), NOW_MS).to_remove) == is_covered


@pytest.mark.parametrize(CASE, **named(CHANGES))
def test_which_renames_are_undone(scope, writer, at_ms, is_covered):
    record = RenameRecord(writer, "old", may_be_safety_copy=False)
    renamed = file(1, attributes=attribute(RENAMED_BY, list(record), at_ms * 1000 + 1))
    (current,) = listed(b"key", renamed)
    assert rename_to_undo(scope, current) == (record if is_covered else None)
    overwritten = listed(b"key", file(2), renamed)
    assert [rename_to_undo(scope, entry) for entry in overwritten] == [None, None]


def test_a_date_in_the_future_counts_only_within_an_explicit_end():
    limit_ms = NOW_MS + CLOCK_TOLERANCE_MS
    plausible = written("thief", limit_ms)
    future = written("thief", limit_ms + 1)
    entries = written("laptop", limit_ms + 1) + plausible + future
    plan = plan_page(SCOPE._replace(before_ms=None), entries, NOW_MS)
    assert (plan.in_period, plan.to_remove, plan.doubtful) == (entries, plausible, future)
    plan = plan_page(SCOPE._replace(before_ms=limit_ms + 1), entries, NOW_MS)
    assert plan.to_remove == plausible + future


def test_a_period_must_have_begun_and_not_be_empty():
    check_scope(SCOPE, now_ms=10)
    with pytest.raises(InvalidArgument, match="future"):
        check_scope(SCOPE, now_ms=9)
    with pytest.raises(InvalidArgument, match="later than its start"):
        check_scope(SCOPE._replace(before_ms=10), NOW_MS)


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.SUSPENDED])
def test_a_purge_needs_enabled_versioning(versioning):
    with pytest.raises(NotAllowedHere):
        check_purge_versioning(bucket_with(versioning))
