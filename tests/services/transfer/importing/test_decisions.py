"""Tests for the decisions of an import: versions, ETags, addresses and the saved record."""

from __future__ import annotations

import hashlib
import json
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.records import pack, unpack
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.transfer.engine.interfaces import Entry, ObjectError, TemporaryError
from garage_lite.services.transfer.engine.report import NOTES_MAX, Report
from garage_lite.services.transfer.importing.plan import is_copy_of, parse_etag, plan_for
from garage_lite.services.transfer.importing.probe import addresses_for
from garage_lite.services.transfer.importing.record import (
    BucketRecord,
    ImportOptions,
    ImportRecord,
)
from garage_lite.services.transfer.importing.writer import EtagCheck

MD5 = "0123456789abcdef0123456789abcdef"


def history(numbers, side):
    """Return versions, given oldest first. Every third one is a delete marker."""
    return [
        Entry("k", 1, f"{n:032x}", n * 1000, f"{side}{at}", n % 3 == 0)
        for at, n in enumerate(numbers)
    ][::-1]


@given(st.lists(st.integers(1, 6), min_size=1, max_size=6), st.lists(st.integers(1, 7), max_size=6))
def test_a_plan_ends_with_the_sources_order_and_then_has_nothing_to_do(source, here):
    wanted, found = history(source, "s"), history(here, "h")
    plan = plan_for(wanted, found)
    after = [*reversed(plan.missing), *(each for each in found if each not in plan.misplaced)]
    times = iter(each.mtime_ms for each in after)
    assert all(each.mtime_ms in times for each in wanted)
    assert is_copy_of(wanted[0], after[0])
    assert {each.mtime_ms for each in found} <= {each.mtime_ms for each in after}
    assert plan_for(wanted, after).missing == []


@given(st.lists(st.integers(1, 6), min_size=1, max_size=6), st.sets(st.integers(0, 5)))
def test_a_plan_replaces_the_versions_whose_content_is_lost(source, places):
    wanted, found = history(source, "s"), history(source, "h")
    lost = {here for at, here in enumerate(found) if at in places}
    plan = plan_for(wanted, found, lost)
    after = [*reversed(plan.missing), *(each for each in found if each not in plan.misplaced)]
    assert after[0] not in lost and plan_for(wanted, after, lost).missing == []
    assert bool(plan.missing) == bool(lost)


def test_only_new_versions_are_copied():
    plan = plan_for(history([1, 2, 3, 4], "s"), history([1, 2], "h"))
    assert ([each.version_id for each in plan.missing], plan.misplaced) == (["s2", "s3"], [])


@pytest.mark.parametrize(
    ("change", "is_copy"),
    [
        ({"etag": MD5.upper()}, True),
        ({"etag": "opaque"}, True),
        ({"mtime_ms": 5000}, True),
        ({"mtime_ms": 5001}, False),
        ({"mtime_ms": 4000}, False),
        ({"etag": MD5 + "-2"}, False),
        ({"etag": "opaque", "size": 2}, False),
    ],
)
def test_what_counts_as_unchanged(change, is_copy):
    here = Entry("k", 1, MD5, 5123)
    assert is_copy_of(here._replace(**change), here) is is_copy


@pytest.mark.parametrize("etag", ["", MD5[1:], MD5 + "-0", MD5 + "-01", MD5 + "-10001", MD5 + "\n"])
def test_etags_that_cannot_be_stored(etag):
    assert parse_etag(etag) is None


def check_of(etag, *, is_enforced=True):
    notes = []
    transfer = SimpleNamespace(note=notes.append)
    return EtagCheck(Entry("k", 1, etag, 0), transfer, is_enforced=is_enforced), notes


def test_wrong_content_is_read_again_until_it_repeats():
    check, notes = check_of(MD5)
    for digest in (b"a" * 16, b"b" * 16):
        with pytest.raises(TemporaryError):
            check.whole(digest, {})
    with pytest.raises(ObjectError, match="--ignore-etags"):
        check.whole(b"b" * 16, {})
    check.whole(bytes.fromhex(MD5), {})
    assert notes == []


def test_an_encrypting_source_may_have_other_etags():
    check, notes = check_of(MD5)
    with pytest.raises(TemporaryError):
        check.whole(b"a" * 16, {"x-amz-server-side-encryption": "AES256", "server": "MinIO"})
    check.whole(b"a" * 16, {"x-amz-server-side-encryption": "AES256", "server": "MinIO"})
    check.whole(b"b" * 16, {"x-amz-server-side-encryption": "aws:kms"})
    assert len(notes) == 2 and all("not verified" in note for note in notes)


@pytest.mark.parametrize("joined", [b"a" * 16 + b"b" * 16, b"61" * 16 + b"62" * 16])
def test_both_forms_of_a_multipart_etag_verify(joined):
    check, notes = check_of(hashlib.md5(joined).hexdigest() + "-2")
    check.parts([b"a" * 16, b"b" * 16], {})
    with pytest.raises(TemporaryError):
        check.parts([b"b" * 16, b"a" * 16], {})
    assert notes == []


@pytest.mark.parametrize(
    ("typed", "urls", "bucket"),
    [
        (" HTTP://Nas:9000/ ", ["http://nas:9000"], ""),
        ("s3.example.com/photos/", ["https://s3.example.com"], "photos"),
        ("192.168.1.5:9000", ["https://192.168.1.5:9000", "http://192.168.1.5:9000"], ""),
        ("minio.lan", ["https://minio.lan", "http://minio.lan"], ""),
        ("https://192.168.1.5", ["https://192.168.1.5"], ""),
    ],
)
def test_addresses_as_people_type_them(typed, urls, bucket):
    assert addresses_for(typed) == (urls, bucket)


@pytest.mark.parametrize("typed", ["", "ftp://nas", "nas/photos/2024", "http://key:hidden@nas"])
def test_unusable_addresses_are_refused_without_repeating_them(typed):
    with pytest.raises(InvalidArgument) as caught:
        addresses_for(typed)
    assert "hidden" not in caught.value.message


def test_a_record_is_bounded_and_survives_saving():
    buckets = [BucketRecord(str(number), JobState.RUNNING) for number in range(40)]
    record = ImportRecord("id", "http://nas", "", ImportOptions(), True, buckets, 5)
    for bucket in buckets:
        record.set_notes(bucket, [("public", "p" * 500), *[("skipped", "s" * 500)] * 29])
    assert [kind for kind, _ in buckets[-1].notes] == ["public", "warning"]
    record.end(JobState.CANCELED, 9)
    saved = json.dumps(pack(record))
    assert len(saved) < 300_000
    assert json.dumps(pack(unpack(ImportRecord, json.loads(saved)))) == saved
    assert unpack(ImportRecord, json.loads(saved) | {"format": 3}).buckets == buckets
    for damaged in (None, {}, json.loads(saved) | {"format": 4}):
        with pytest.raises(ValueError, match="format|fields"):
            unpack(ImportRecord, damaged)


def test_a_note_of_many_buckets_does_not_crowd_out_others():
    report = Report()
    for number in range(2 * NOTES_MAX):
        report.add_note(str(number), "key", "common")
    report.add_note("last", "key", "rare")
    assert report.notes[-1].message == "rare"
    assert sum(note.count for note in report.notes) == 2 * NOTES_MAX + 1


def test_a_temporary_failure_is_remembered_until_the_next_pass():
    report = Report()
    for bucket in ("a", "b", "b"):
        report.mark_retryable(bucket)
    report.start_over("a")
    assert unpack(Report, pack(report)).retryable == ["b"]
