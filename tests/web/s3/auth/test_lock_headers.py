"""Tests which lock a write may ask for, and who bypasses governance mode."""

from types import SimpleNamespace

import pytest

from garage_lite.core.model.buckets import Permission
from garage_lite.core.model.object_lock.configuration import DOCUMENT, LockMode
from garage_lite.core.model.object_lock.retention import NO_LOCK, Retention, VersionLock
from garage_lite.core.model.vault import MAX_RETENTION
from garage_lite.web.s3.auth.lock_headers import (
    BUCKET_LOCK,
    LEGAL_HOLD,
    MODE,
    UNTIL,
    creates_with_lock,
    may_bypass,
    requested_lock,
)
from garage_lite.web.s3.protocol.errors import S3Error
from tests.web.s3.auth.records import CLOCK, NOW_S, bucket_with, cases, outcome, request

AT_MOST_A_DAY = {DOCUMENT: {}, MAX_RETENTION: 1}
LIMITED = bucket_with(permission=Permission.WRITE, **AT_MOST_A_DAY)
LIMITED_AND_OWNED = bucket_with(permission=Permission.ALL, **AT_MOST_A_DAY)
HELD = VersionLock(None, legal_hold=True)
FOR_A_DAY = VersionLock(Retention(LockMode.COMPLIANCE, (NOW_S + 86_400) * 1000), None)


def lock_of(on, headers):
    return requested_lock(SimpleNamespace(clock=CLOCK), request("PUT /a", on), headers)


def until(day):
    return {MODE: "COMPLIANCE", UNTIL: f"{day}T00:00:00Z"}


LOCKS = {
    "nothing": (bucket_with(), {}, NO_LOCK),
    "no hold, without Object Lock": (bucket_with(), {LEGAL_HOLD: "OFF"}, NO_LOCK),
    "a hold, without Object Lock": (bucket_with(), {LEGAL_HOLD: "ON"}, "InvalidRequest"),
    "no hold": (LIMITED, {LEGAL_HOLD: "OFF"}, VersionLock(None, legal_hold=False)),
    "a hold without a maximum": (bucket_with(**{DOCUMENT: {}}), {LEGAL_HOLD: "ON"}, HELD),
    "a writer's hold": (LIMITED, {LEGAL_HOLD: "ON"}, "AccessDenied"),
    "an owner's hold": (LIMITED_AND_OWNED, {LEGAL_HOLD: "ON"}, HELD),
    "the maximum": (LIMITED, until("2030-01-02"), FOR_A_DAY),
    "beyond the maximum": (LIMITED_AND_OWNED, until("2030-01-03"), "AccessDenied"),
    "the past": (LIMITED, until("2029-12-31"), "InvalidArgument"),
}


@cases(("on", "headers", "expected"), LOCKS)
def test_the_lock_of_a_write(on, headers, expected):
    assert outcome(lock_of, on, headers) == expected


@pytest.mark.parametrize("missing", [MODE, UNTIL])
def test_half_a_retention_is_refused_with_the_name_of_the_other_half(missing):
    headers = until("2030-01-02")
    del headers[missing]
    with pytest.raises(S3Error, match="must both be supplied") as refused:
        lock_of(LIMITED, headers)
    assert ("ArgumentName", missing) in refused.value.details


BYPASSES = {
    "an owner who asks": (LIMITED_AND_OWNED, "True", True),
    "an owner who declines": (LIMITED_AND_OWNED, "false", False),
    "an owner who does not ask": (LIMITED_AND_OWNED, "", False),
    "a writer who asks": (LIMITED, "true", False),
}


@cases(("on", "value", "expected"), BYPASSES)
def test_a_bypass_needs_the_header_and_the_right(on, value, expected):
    headers = {"x-amz-bypass-governance-retention": value}
    assert may_bypass(request("DELETE /a?versionId=1", on, headers=headers)) is expected


@pytest.mark.parametrize(
    ("value", "expected"), [("True", True), ("", False), ("maybe", "InvalidArgument")]
)
def test_a_new_bucket_gets_object_lock_only_on_request(value, expected):
    assert outcome(creates_with_lock, request("PUT /", headers={BUCKET_LOCK: value})) == expected
