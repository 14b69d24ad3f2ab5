"""When a mirror replaces the copy of an object."""

import pytest

from garage_lite.services.transfer.client.documents import Head
from garage_lite.services.transfer.engine.interfaces import Entry
from garage_lite.services.transfer.mirror.destination import (
    SOURCE_ETAG,
    _Action,
    _choose_action,
    _compare_copy,
)

OBJECT = Entry("a", size=3, etag="abc", mtime_ms=10_999)
HEADERS = {"content-type": "text/plain"}


def head_with(changes):
    return Head({"content-length": "3", "etag": '"abc"', **HEADERS, **changes})


@pytest.mark.parametrize(
    ("changes", "normally", "if_protected"),
    [
        ({}, _Action.SYNC_TAGS, _Action.KEEP),
        ({"etag": '"other"', SOURCE_ETAG: "abc"}, _Action.SYNC_TAGS, _Action.KEEP),
        ({"content-type": "image/png"}, _Action.UPLOAD, _Action.KEEP),
        ({"etag": '"other"'}, _Action.UPLOAD, _Action.REPORT_CONFLICT),
        ({"content-length": "4"}, _Action.UPLOAD, _Action.REPORT_CONFLICT),
    ],
    ids=str,
)
def test_what_happens_to_a_copy(changes, normally, if_protected):
    comparison = _compare_copy(OBJECT, HEADERS, (), head_with(changes))
    assert _choose_action(comparison, is_protected=False) is normally
    assert _choose_action(comparison, is_protected=True) is if_protected


@pytest.mark.parametrize(
    ("copy_ms", "may_be_newer"), [(9_999, False), (10_000, True), (11_000, True)]
)
def test_a_copy_of_the_same_second_may_be_newer(copy_ms, may_be_newer):
    comparison = _compare_copy(OBJECT, HEADERS, [OBJECT._replace(mtime_ms=copy_ms)], None)
    assert (comparison.may_be_newer, comparison.modified_ms) == (may_be_newer, copy_ms)


def test_a_copy_of_the_second_before_is_older():
    assert not _compare_copy(OBJECT._replace(mtime_ms=11_000), HEADERS, [OBJECT], None).may_be_newer


def test_a_copy_that_is_not_listed_has_the_time_of_its_headers():
    head = head_with({"last-modified": "Thu, 01 Jan 1970 00:00:12 GMT"})
    comparison = _compare_copy(OBJECT, HEADERS, (), head)
    assert (comparison.may_be_newer, comparison.modified_ms) == (True, 12_000)


@pytest.mark.parametrize("head", [None, Head({})])
def test_a_copy_without_a_time_is_not_newer(head):
    assert _compare_copy(OBJECT._replace(mtime_ms=0), HEADERS, (), head) == (False, False, False, 0)
