"""Tests for what a POST policy allows."""

from __future__ import annotations

import base64
import json
from typing import Any

import pytest

from garage_lite.core.errors import AccessDenied
from garage_lite.web.s3.auth.post_policy import PostPolicy, read_policy
from garage_lite.web.s3.protocol.errors import S3Error

EXPIRES = "2030-01-02T03:04:05Z"
EXPIRES_S = 1_893_553_445
FIELDS = {"bucket": "b", "key": "user/a.txt", "policy": "...", "x-ignore-me": "1", "file": ""}


def encoded(document: Any) -> str:
    return base64.b64encode(json.dumps(document).encode()).decode()


def policy(*conditions: Any) -> PostPolicy:
    wanted = [{"bucket": "b"}, ["starts-with", "$key", "user/"], *conditions]
    return read_policy(encoded({"expiration": EXPIRES, "conditions": wanted}))


def refusal(policy: PostPolicy, fields: dict[str, str], now_s: float = 0) -> str:
    with pytest.raises(AccessDenied, match="^Invalid according to Policy: ") as refused:
        policy.check(fields, now_s)
    return refused.value.message.removeprefix("Invalid according to Policy: ")


def test_what_is_covered_and_holds_is_allowed() -> None:
    allowed = policy(
        {"ACL": "private"},
        ["EQ", "$X-Amz-Meta-A", "1"],
        ["starts-with", "$Content-Type", "image/"],
        {"success_action_status": 201},
        ["content-length-range", 1, "10"],
        ["Content-Length-Range", 0, 8],
    )
    assert (allowed.expires_s, allowed.size_min, allowed.size_max) == (EXPIRES_S, 1, 8)
    fields = FIELDS | {
        "acl": "private",
        "x-amz-meta-a": "1",
        "content-type": "image/png, image/gif",
        "success_action_status": "201",
    }
    allowed.check(fields, EXPIRES_S - 1)
    assert refusal(allowed, fields, EXPIRES_S) == "Policy expired."
    assert "content-type" in refusal(allowed, fields | {"content-type": "image/png, text/html"})
    assert (
        'Failed: ["eq", "$acl", "private"]'.lower()
        in refusal(allowed, fields | {"acl": "x"}).lower()
    )


def test_every_field_must_be_covered() -> None:
    extra = refusal(policy(), FIELDS | {"x-amz-meta-b": "", "acl": "private"})
    assert extra == "Extra input fields: acl, x-amz-meta-b"
    without_bucket = read_policy(
        encoded({"expiration": EXPIRES, "conditions": [["eq", "$key", "user/a.txt"]]})
    )
    assert refusal(without_bucket, FIELDS) == "Extra input fields: bucket"


def test_a_missing_field_counts_as_empty() -> None:
    policy(["starts-with", "$x-amz-meta-a", ""]).check(FIELDS, 0)
    assert "$x-amz-meta-a" in refusal(policy(["starts-with", "$x-amz-meta-a", "a"]), FIELDS)


def test_values_are_compared_with_their_case() -> None:
    assert "user/" in refusal(policy(), FIELDS | {"key": "USER/a.txt"})


@pytest.mark.parametrize(
    "text",
    [
        "",
        "!",
        encoded([]),
        encoded("x"),
        base64.b64encode(b"[" * 15_000).decode(),
        base64.b64encode(b"\xff{}").decode(),
        encoded({}),
        encoded({"conditions": []}),
        encoded({"expiration": EXPIRES}),
        encoded({"EXPIRATION": EXPIRES, "conditions": []}),
        encoded({"expiration": EXPIRES, "CONDITIONS": []}),
        encoded({"expiration": "2030-01-02 03:04:05", "conditions": []}),
        encoded({"expiration": "2030-13-02T03:04:05Z", "conditions": []}),
        encoded({"expiration": 1, "conditions": []}),
        *(
            encoded({"expiration": EXPIRES, "conditions": [condition]})
            for condition in (
                {},
                [],
                "x",
                ["eq", "key", "x"],
                ["eq", "$key"],
                ["ends-with", "$key", "x"],
                ["eq", "$key", True],
                {"key": None},
                ["content-length-range", 0],
                ["content-length-range", -1, 0],
                ["content-length-range", 0, True],
                ["content-length-range", 0, "1e3"],
                ["content-length-range", 0, 1, 2],
            )
        ),
    ],
)
def test_documents_that_are_no_policies(text: str) -> None:
    with pytest.raises(S3Error) as refused:
        read_policy(text)
    assert refused.value.code == "InvalidPolicyDocument"


@pytest.mark.parametrize(
    "text",
    [
        "1970-01-01t00:01:00z",
        "1970-01-01T02:01:00.0123456789+02:00",
        "1969-12-31T23:31:00-00:30",
        "1970-01-01T00:00:60Z",
        "1970-01-01 00:01:00.000000+00:00",
    ],
)
def test_every_rfc_3339_expiration_is_read(text):
    assert read_policy(encoded({"expiration": text, "conditions": []})).expires_s == 60
