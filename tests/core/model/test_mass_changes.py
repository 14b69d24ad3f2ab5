"""The thresholds of a mass change, and which bursts belong to it."""

from collections import Counter

import pytest

from garage_lite.core.crdt import Lww
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.authors import Period
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.changes.bursts import Burst
from garage_lite.core.model.changes.copies import Copy, RecentCopies
from garage_lite.core.model.changes.counting import Recent
from garage_lite.core.model.changes.record import Decision, Record, fitted
from garage_lite.core.model.changes.watching import is_watched_by_default
from garage_lite.core.model.lifecycle import bin_document
from garage_lite.core.model.mass_changes import alerts_of, may_have_lost_versions
from garage_lite.core.model.settings import Setting

HOUR_MS = 3_600_000


def burst(hour, count, folder="a/b/", by="key", files=100):
    at_ms = int(hour * HOUR_MS)
    return Burst("b", by, at_ms, at_ms, f"{at_ms:012}{by}", folder, count, 0, count, True, files)


def mass_changes(bursts):
    return [each.change for each in reversed(alerts_of(bursts))]


def found(*bursts):
    return [(e.first_ms / HOUR_MS, e.deleted, e.folder) for e in mass_changes(bursts)]


@pytest.mark.parametrize(("files", "least"), [(20, 20), (300, 60), (10**6, 200)])
def test_thresholds(files, least):
    assert not found(burst(1, least - 1, files=files))
    assert found(burst(1, least, files=files))


def test_a_slow_change_counts_from_its_first_file():
    slow = [burst(20 + n / 2, 2) for n in range(100)]
    assert found(burst(15, 1, "other/"), *slow) == [(20, 200, "a/b/")]
    assert not found(*(burst(3 * n, 2) for n in range(100)))


def test_edits_and_other_people_do_not_widen_it():
    edits = burst(5, 6, "x/"), burst(8.9, 3, "y/", by="other"), burst(12, 2, "z/")
    assert found(*edits, burst(9, 15, "a/bc/"), burst(10, 300)) == [(9, 315, "a/")]


def test_daily_edits_do_not_join_two_accidents():
    edits = [burst(12 * n, 3, "x/") for n in range(40)]
    assert found(burst(1, 50), *edits, burst(400, 60, "c/")) == [(1, 50, "a/b/"), (400, 60, "c/")]


def test_the_id_stays_while_it_grows():
    bursts = [burst(n, 10) for n in range(50)]
    assert len({each.id for end in range(50) for each in mass_changes(bursts[:end])}) == 1


def test_a_long_change_is_stored_in_bounded_space():
    kept = fitted([burst(n / 4, 2) for n in range(100)] + [burst(900, 30)], 2000)
    assert len(kept) < 30 and found(*kept) == [(0, 200, "a/b/"), (900, 30, "a/b/")]


def test_a_record_of_0_5_0_is_read_and_keeps_its_fields():
    row = ["b", "key", 5, 6, "id", "a/", 20, 1, 21, True, 50, "home", "laptop"]
    record = Record.decode({"bursts": [row], "answered": ["other"]})
    (change,) = mass_changes(record.unanswered())
    assert (change.lost, change.is_confirmed, change.has_all_contents) == (21, False, False)
    document = record.encode()
    assert (document["bursts"][0][:13], document["answered"]) == (row, ["other"])


def test_the_largest_record_fits_into_a_setting():
    contents = tuple(range(2**31, 2**31 + 1000))
    bursts = [
        burst(n, 1000, by=f"{n:05}")._replace(bucket="b" * 64, contents=contents)
        for n in range(200)
    ]
    own = {each.id: each for each in bursts}
    others = Record({f"{n:017}x": bursts[0] for n in range(2000)})
    decisions = tuple(Decision("b" * 64, Period("k" * 128, 2**41, 2**41 + n)) for n in range(500))
    record = Record(own, set(), set(own), Counter(list(others.bursts)), *[decisions] * 3)
    kept = record.trimmed(others, set())
    assert len(Setting(Lww(1, kept.encode())).encode()) < 56 * 1024
    assert kept.undone[-1] == decisions[-1] and all(e.contents for e in kept.bursts.values())


def test_copies_are_remembered_for_a_day_in_bounded_space():
    copies, copy = RecentCopies(), Copy(b"b", b"k" * 50, b"etag", 0)
    for number in range(8000):
        copies.add(number, copy)
    assert [copies.take(number, 1) for number in (0, 3000, 3000)] == [None, copy, None]
    assert copies.take(7999, 25 * HOUR_MS) is None


@pytest.mark.parametrize(
    ("versioning", "tags", "expected"),
    [(0, None, False), (1, None, True), (1, [["garage-lite:friend-of", "ab"]], False)],
)
def test_a_plain_key_is_watched_with_a_bin_except_in_a_friends_backup(versioning, tags, expected):
    bucket = Bucket(b"b", 0, versioning=Lww(1, versioning), tags=Lww(1, tags))
    assert is_watched_by_default(AccessKey("key", "", 0), bucket, has_members=False) == expected


def test_versions_may_be_gone_once_the_bins_period_has_passed():
    bucket = Bucket(b"b", 0, versioning=Lww(1, 1), lifecycle=Lww(1, bin_document(30)))
    assert not may_have_lost_versions(burst(1, 30), bucket, 29 * 24 * HOUR_MS)
    assert may_have_lost_versions(burst(1, 30), bucket, 31 * 24 * HOUR_MS)


def test_few_names_are_remembered():
    recent = Recent()
    for number in range(12_000):
        recent.add(number, 5)
    assert len(recent) == 10_000
    assert (recent.within_day(11_999, 6), recent.within_day(11_999, 25 * HOUR_MS)) == (5, 0)
