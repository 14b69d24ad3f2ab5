"""Tests the edges of the conditions in the policy of a POST form."""

import base64
import json

import pytest

from garage_lite.web.s3.auth.post_policy import read_policy
from tests.web.s3.auth.records import NOW_S, cases, outcome

INVALID = "InvalidPolicyDocument"


def encoded(*conditions):
    document = {"expiration": "2030-01-01T00:00:30Z", "conditions": conditions}
    return base64.b64encode(json.dumps(document).encode()).decode()


KEYS = {
    "equal": ("eq", "in/", None),
    "longer": ("eq", "in/a", "AccessDenied"),
    "a comma separates nothing": ("starts-with", "in/a,b", None),
    "a space counts": ("starts-with", " in/a", "AccessDenied"),
}


@cases(("operator", "key", "error"), KEYS)
def test_a_condition_on_the_key(operator, key, error):
    policy = read_policy(encoded([operator, "$key", "in/"]))
    assert outcome(policy.check, {"key": key}, NOW_S) == error


def test_a_policy_expires_on_the_second():
    policy = read_policy(encoded())
    assert outcome(policy.check, {}, NOW_S + 29) is None
    assert outcome(policy.check, {}, NOW_S + 30) == "AccessDenied"


@pytest.mark.parametrize("limit", [0, 1e3, "1000"])
def test_a_size_is_any_whole_number(limit):
    policy = read_policy(encoded(["content-length-range", 0, limit]))
    assert (policy.size_min, policy.size_max) == (0, int(limit))


@pytest.mark.parametrize("limit", [1.5, "²", "9" * 20])
def test_another_size_is_invalid(limit):
    assert outcome(read_policy, encoded(["content-length-range", 0, limit])) == INVALID


def test_nothing_unreadable_is_skipped():
    assert outcome(read_policy, encoded([1, 2, 3])) == INVALID
    assert outcome(read_policy, "!" + encoded()) == INVALID
