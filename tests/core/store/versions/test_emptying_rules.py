"""Tests as tables what emptying removes from one page, and what it reports as kept."""

import pytest

from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.former_names import FORMER_NAMES, FORMER_PATHS
from garage_lite.core.store.listing.pages import VersionListMarker, VersionPage
from garage_lite.core.store.versions.emptying import (
    PagePlanner,
    page_for_current_phase,
    removal_request,
)
from garage_lite.core.store.versions.last_content import documents_to_read
from tests.core.store.versions.records import (
    attribute,
    bucket_with,
    file,
    listed,
    marker,
    named,
    times,
)

CONFIRMED_AT = 10
CASE = ("extent", "versions", "removed", "reported")


def planner_for(entries, extent):
    return PagePlanner(entries, extent, lambda entry: entry.mtime_ms > CONFIRMED_AT)


def reported_times(plan):
    return times(kept.entry for kept in plan.to_report)


OLD_PHASE = {
    "all": ("all", [file(3), marker(2), file(1)], [2, 1], []),
    "history": ("history", [file(2), file(1)], [1], []),
    "in the bin": ("bin", [marker(3), file(2), file(1)], [2, 1], []),
    "not in the bin": ("bin", [file(3), marker(2), file(1)], [], []),
    "written later": ("all", [file(11), file(3), marker(2), file(1)], [], [3, 1]),
    "deleted later": ("bin", [marker(11), file(2), file(1)], [], [1]),
    "put below it later": ("history", [file(2), file(11), file(1)], [1], [11]),
}


@pytest.mark.parametrize(CASE, **named(OLD_PHASE))
def test_old_versions(extent, versions, removed, reported):
    entries = listed(b"key", *versions)
    plan = planner_for(entries, extent).plan_old(entries)
    assert (times(plan.to_remove), reported_times(plan)) == (removed, reported)


CURRENT_PHASE = {
    "a file": ("all", [file(1)], [1], []),
    "a file above a kept version": ("all", [file(2), file(1)], [2], []),
    "a file is not history": ("history", [file(1)], [], []),
    "a file is not in the bin": ("bin", [file(1)], [], []),
    "a marker that hides nothing": ("history", [marker(1)], [1], []),
    "a marker that hides a kept version": ("all", [marker(2), file(1)], [], []),
    "written later": ("all", [file(11), file(1)], [], [11]),
    "deleted later": ("bin", [marker(11), file(2), file(1)], [], [2]),
}


@pytest.mark.parametrize(CASE, **named(CURRENT_PHASE))
def test_current_versions(extent, versions, removed, reported):
    entries = listed(b"key", *versions)
    plan = planner_for(entries, extent).plan_current(entries)
    assert (times(plan.to_remove), reported_times(plan)) == (removed, reported)


def test_a_last_content_stays_and_is_reported_once():
    entries = listed(b"key", marker(3), file(2), file(1)) + listed(b"other", marker(3), file(2))
    planner = PagePlanner(entries, "bin", lambda entry: False, last_contents=entries[1:2])
    plan = planner.plan_old(entries)
    assert plan.to_remove == [entries[2], entries[4]]
    assert [kept.entry for kept in plan.to_report] == entries[1:2]
    assert "last content" in plan.to_report[0].reason
    assert planner.plan_current(entries) == ([], [])


def test_a_rename_from_or_to_a_forgotten_path_leads_to_no_document():
    attributes = attribute(FORMER_NAMES, [["0123456789ab", 1, 2]])
    renamed = file(1, attributes=attributes.set(FORMER_PATHS, [[b"known", 0, 1]], 0))
    assert documents_to_read([listed(b"key", marker(2), renamed)]) == []


def test_nothing_is_removed_from_a_key_whose_current_version_is_unknown():
    _, *old = listed(b"key", file(2), file(1))
    assert planner_for(old, "all").plan_old(old) == ([], [])


PAGE_ENDS = {
    "a current marker waits for the next page": ([marker(2)], [9, 8, 7], b"b"),
    "a current file": ([file(2)], [9, 8, 7, 2], b"c"),
    "an old marker": ([file(2), marker(1)], [9, 8, 7, 2, 1], b"c"),
}


@pytest.mark.parametrize(("last_key", "decided", "next_after"), **named(PAGE_ENDS))
def test_the_end_of_a_page(last_key, decided, next_after):
    entries = listed(b"a", file(9), file(8)) + listed(b"b", file(7)) + listed(b"c", *last_key)
    page = page_for_current_phase(VersionPage(entries, next=VersionListMarker(b"c", "id")))
    assert (times(page.entries), page.next) == (decided, (next_after, None))
    assert page_for_current_phase(VersionPage(entries)) == VersionPage(entries)


@pytest.mark.parametrize(
    ("extent", "versioning", "version", "must_be_deleted"),
    [
        ("bin", Versioning.ENABLED, file(1), True),
        ("history", Versioning.SUSPENDED, file(1, null=True), True),
        ("history", Versioning.SUSPENDED, file(1), False),
        ("history", Versioning.ENABLED, file(1, null=True), False),
        ("all", Versioning.OFF, file(1, null=True), False),
    ],
)
def test_the_condition_of_a_removal(extent, versioning, version, must_be_deleted):
    (entry,) = listed(b"key", version)
    request = removal_request(entry, extent, bucket_with(versioning))
    assert (request.version_id, request.listed_timestamp) == (version.version_id, version.timestamp)
    assert (request.condition is not None) == must_be_deleted


def test_only_the_old_entries_of_the_history_must_still_be_old():
    current, old = listed(b"key", marker(2), file(1))
    assert removal_request(old, "history", bucket_with()).only_if_old
    assert not removal_request(current, "history", bucket_with()).only_if_old
    assert not removal_request(old, "all", bucket_with()).only_if_old
