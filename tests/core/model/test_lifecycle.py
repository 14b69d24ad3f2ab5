"""Tests for the semantics of lifecycle rules."""

from __future__ import annotations

from typing import Any, cast

import pytest

from garage_lite.core.errors import InvalidArgument, InvalidSetting
from garage_lite.core.model.lifecycle import (
    DAY_MS,
    Calendar,
    Expiry,
    KeyEvaluator,
    LifecycleRule,
    VersionSummary,
    build_document,
    expiry,
    read_date,
    rules_for,
    upload_expiry,
)

UTC = Calendar()
HOUR_MS = 3_600_000
NOON = 20_000 * DAY_MS + 12 * HOUR_MS


def rule(**fields: Any) -> LifecycleRule:
    return cast(LifecycleRule, {"id": "r", "enabled": True, **fields})


def due(mtime_ms: int, calendar: Calendar = UTC, size: int = 1, **fields: Any) -> int | None:
    found = expiry([rule(**fields)], VersionSummary(size, mtime_ms, False), calendar)
    return None if found is None else found.at_ms


def test_days_are_counted_from_the_next_midnight() -> None:
    midnight = 20_000 * DAY_MS
    assert due(NOON, days=1) == midnight + 2 * DAY_MS
    assert due(midnight, days=1) == midnight + 2 * DAY_MS
    assert due(midnight - 1, days=1) == midnight + DAY_MS
    assert due(NOON, days=30) == midnight + 31 * DAY_MS


def test_midnight_is_that_of_the_place() -> None:
    east = Calendar(offset_ms=lambda at_ms: 2 * HOUR_MS)
    midnight = 20_000 * DAY_MS - 2 * HOUR_MS
    assert due(NOON, east, days=1) == midnight + 2 * DAY_MS
    assert due(20_000 * DAY_MS - HOUR_MS, east, days=1) == midnight + 2 * DAY_MS
    assert due(NOON, east, date="2024-10-04") == midnight
    assert due(NOON, date="2024-10-04") == 20_000 * DAY_MS


def test_days_may_be_shorter_but_dates_stay_dates() -> None:
    short = Calendar(day_ms=10_000)
    assert due(NOON + 1, short, days=1) == NOON + 20_000
    assert due(NOON, short, date="2024-10-04") == 20_000 * DAY_MS


def test_the_first_rule_to_be_due_counts() -> None:
    rules = [rule(days=3), rule(id="s", days=2), rule(id="t", date="2100-01-01")]
    assert expiry(rules, VersionSummary(1, NOON, False), UTC) == Expiry(20_003 * DAY_MS, "s")
    assert expiry([rule(abort_days=1)], VersionSummary(1, NOON, False), UTC) is None
    uploads = upload_expiry([rule(days=1), rule(abort_days=2)], NOON, UTC)
    assert uploads == Expiry(20_003 * DAY_MS, "r")
    assert upload_expiry([rule(days=1)], NOON, UTC) is None


@pytest.mark.parametrize(
    ("size", "fields", "fits"),
    [
        (0, {}, True),
        (0, {"larger_than": 0}, False),
        (1, {"larger_than": 0}, True),
        (9, {"smaller_than": 9}, False),
        (8, {"smaller_than": 9}, True),
        (5, {"larger_than": 4, "smaller_than": 6}, True),
    ],
)
def test_sizes(size: int, fields: dict[str, Any], fits: bool) -> None:
    assert (due(NOON, size=size, days=1, **fields) is not None) is fits


def test_prefixes_and_status() -> None:
    document = build_document(
        [
            rule(id="all", days=1),
            rule(id="logs", prefix="logs/", days=1),
            rule(id="off", enabled=False, days=1),
        ]
    )
    assert [one["id"] for one in rules_for(document, b"logs/a")] == ["all", "logs"]
    assert [one["id"] for one in rules_for(document, b"logs")] == ["all"]
    assert rules_for(None, b"logs") == []


# --- the versions of a key

OLD = 20_000 * DAY_MS
DAYS_LATER = OLD + 10 * DAY_MS


def verdicts(
    *versions: VersionSummary, now_ms: int = DAYS_LATER, **fields: Any
) -> tuple[str, bool]:
    judge = KeyEvaluator([rule(**fields)], now_ms, UTC)
    found = "".join(judge.evaluate(version).name[0] for version in versions)
    return found, judge.has_expired_marker


def data(day: int) -> VersionSummary:
    return VersionSummary(1, OLD + day * DAY_MS, False)


def marker(day: int) -> VersionSummary:
    return VersionSummary(0, OLD + day * DAY_MS, True)


def test_only_the_current_version_expires() -> None:
    assert verdicts(data(0), data(0), days=3) == ("EK", False)
    assert verdicts(data(7), days=3) == ("K", False)
    assert verdicts(marker(0), data(0), days=3) == ("KK", False)
    assert verdicts(data(0), date="2024-10-14") == ("E", False)
    assert verdicts(data(0), date="2024-10-15") == ("K", False)


def test_a_version_is_noncurrent_since_the_next_one() -> None:
    assert verdicts(data(5), data(0), noncurrent_days=4) == ("KR", False)
    assert verdicts(data(6), data(0), noncurrent_days=4) == ("KK", False)
    assert verdicts(marker(1), data(0), marker(0), noncurrent_days=4) == ("KRR", False)


def test_the_newest_noncurrent_versions_may_stay() -> None:
    versions = [data(0)] * 10
    found, _ = verdicts(*versions, noncurrent_days=1, newer_noncurrent=5)
    assert found == "KKKKKKRRRR"


def test_a_marker_that_hides_nothing_goes() -> None:
    assert verdicts(marker(9), expired_marker=True) == ("K", True)
    assert verdicts(marker(9), data(0), expired_marker=True) == ("KK", False)
    assert verdicts(data(9), expired_marker=True) == ("K", False)
    assert verdicts(marker(0), days=5) == ("K", True), "one that is old enough, too"
    assert verdicts(marker(6), days=5) == ("K", False)
    assert verdicts(expired_marker=True) == ("", False)


# --- the configuration document


def test_every_rule_gets_an_id_of_its_own() -> None:
    rules = [
        rule(id="rule-1", days=1),
        rule(id="", days=1),
        cast(LifecycleRule, {"enabled": True, "days": 1}),
    ]
    assert [one["id"] for one in build_document(rules)["rules"]] == ["rule-1", "rule-2", "rule-3"]
    assert build_document([]) == {"rules": []}


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({}, InvalidSetting),
        ({"id": "i" * 256, "days": 1}, InvalidArgument),
        ({"days": 0}, InvalidArgument),
        ({"days": 2**31}, InvalidArgument),
        ({"noncurrent_days": 0}, InvalidArgument),
        ({"noncurrent_days": 1, "newer_noncurrent": 2**31}, InvalidArgument),
        ({"noncurrent_days": 1, "newer_noncurrent": 0}, InvalidArgument),
        ({"abort_days": 0}, InvalidArgument),
        ({"abort_days": 1, "larger_than": 1}, InvalidSetting),
        ({"days": 1, "larger_than": -1}, InvalidSetting),
        ({"days": 1, "smaller_than": 0}, InvalidSetting),
        ({"days": 1, "larger_than": 5, "smaller_than": 6}, InvalidSetting),
        ({"days": 1, "prefix": "é" * 513}, InvalidSetting),
    ],
)
def test_bad_rules_are_refused(fields: dict[str, Any], error: type[Exception]) -> None:
    with pytest.raises(error):
        build_document([rule(**fields)])


def test_documents_are_bounded() -> None:
    with pytest.raises(InvalidArgument, match="unique"):
        build_document([rule(days=1), rule(days=2)])
    with pytest.raises(InvalidSetting):
        build_document([rule(id=str(n), days=1) for n in range(1001)])
    with pytest.raises(InvalidSetting):
        build_document([rule(id=str(n), days=1, prefix="p" * 1000) for n in range(132)])


def test_dates() -> None:
    assert read_date("2030-12-31") == "2030-12-31"
    assert read_date("2030-12-31T00:00:00Z") == "2030-12-31"
    assert read_date("2030-12-31T00:00:00.000Z") == "2030-12-31"
    for wrong in ("20301231", "2030-13-01", "2030-02-30", "", "soon", "٢٠٣٠-12-31x"):
        assert read_date(wrong) is None
    with pytest.raises(InvalidArgument, match="midnight"):
        read_date("2030-12-31T12:00:00Z")
