"""Tests wildcards, conditions and the stored form of bucket policies."""

from __future__ import annotations

import json
import time
from fnmatch import fnmatchcase

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access.conditions import compile_condition
from garage_lite.core.model.access.parser import parse_policy, policy_text
from garage_lite.core.model.access.settings import permits, policy_document, policy_of
from garage_lite.core.model.access.wildcard import Patterns
from garage_lite.core.model.buckets import Bucket

ARN = "arn:aws:s3:::b"
READ = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"{ARN}/a/*"}
LIST = READ | {"Action": ["s3:ListBucket"], "Resource": ARN}


@given(st.text("ab*?", max_size=9), st.text("ab?", max_size=10))
def test_wildcards_match_like_the_standard_library(pattern, text):
    assert Patterns([pattern]).matches(text) == fnmatchcase(text, pattern)


@pytest.mark.parametrize("pattern", ["*a" * 2000 + "*b*", "*" + "a?" * 1000 + "b*"], ids=["*", "?"])
def test_wildcards_do_not_backtrack(pattern):
    started = time.process_time()
    assert not Patterns([pattern]).matches("a" * 20_000)
    assert time.process_time() - started < 1


@pytest.mark.parametrize(
    ("operator", "key", "values", "found", "holds"),
    [
        ("StringEquals", "aws:Referer", ["a"], [], False),
        ("StringNotEquals", "aws:Referer", ["a"], [], True),
        ("StringNotEquals", "aws:Referer", ["a", "b"], ["b"], False),
        ("StringLikeIfExists", "AWS:referer", ["a*"], [], True),
        ("StringLikeIfExists", "aws:Referer", ["a*"], ["b"], False),
        ("StringEqualsIgnoreCase", "aws:UserAgent", ["Ab"], ["aB"], True),
        ("Null", "s3:x-amz-acl", ["true"], [], True),
        ("Null", "s3:x-amz-acl", ["true"], ["private"], False),
        ("Bool", "aws:SecureTransport", ["False"], ["false"], True),
        ("IpAddress", "aws:SourceIp", ["10.1.2.3/8"], ["10.9.9.9"], True),
        ("NotIpAddress", "aws:SourceIp", ["10.0.0.0/8"], ["::1"], True),
        ("NumericLessThanEquals", "s3:max-keys", ["10"], ["10"], True),
        ("NumericLessThanEquals", "s3:max-keys", ["10"], ["ten"], False),
        ("DateLessThan", "aws:CurrentTime", ["1970-01-01T00:01:00Z"], ["59"], True),
        ("DateLessThan", "aws:CurrentTime", ["1970-01-01T00:01:00"], ["60"], False),
        ("ForAllValues:StringEquals", "s3:RequestObjectTagKeys", ["a"], ["a", "b"], False),
        ("ForAllValues:StringEquals", "s3:RequestObjectTagKeys", ["a"], [], True),
        ("ForAnyValue:StringNotEquals", "s3:RequestObjectTagKeys", ["a"], ["a", "b"], True),
        ("ForAnyValue:StringNotEquals", "s3:RequestObjectTagKeys", ["a"], [], False),
    ],
)
def test_conditions(operator, key, values, found, holds):
    assert compile_condition(operator, key, values).holds(found) is holds


@pytest.mark.parametrize(
    ("body", "words"),
    [
        (b'{\n "Statement": [}', "line 2, column 16"),
        (b"[" * 100, "Nested too deeply at line 1, column 17"),
        (b'{"Id": "\xff"}', "line 1 is not UTF-8"),
        (json.dumps({"Statement": [READ, READ | {"Action": "s3:Fly"}]}).encode(), "statement 2"),
    ],
)
def test_errors_give_the_position(body, words):
    with pytest.raises(MalformedPolicy, match=words):
        parse_policy(policy_text(body), ["b"])


def stored(*statements):
    text = json.dumps({"Statement": statements})
    return {k: v for k, v in policy_document(text, parse_policy(text)).items() if k != "text"}


def test_the_stored_form_lists_the_keys_that_are_allowed():
    assert stored(READ, LIST) == {"keys": []}
    allowed, denied = ({"Principal": {"AWS": [key_id]}} for key_id in ("GK1", "GK2"))
    assert stored(READ | allowed, READ | denied | {"Effect": "Deny"}) == {"keys": ["GK1"]}


def test_both_stored_forms_of_a_public_policy_grant_the_same_and_converge():
    text = json.dumps({"Statement": READ})
    forms = ({"text": text, "read": ["a/*"], "list": []}, {"text": text, "keys": []})
    old, new = (Bucket(BucketId(bytes(32)), 0, policy=Lww(1, form)) for form in forms)
    for bucket in (Bucket.decode(each.id, each.encode()) for each in (old, new)):
        for key, is_public in (("a/1", True), ("b/1", False)):
            assert permits(bucket, "s3:GetObject", "-", key, {}.get, granted=False) is is_public
    assert old.merge(new).encode() == new.merge(old).encode()


def test_a_stored_policy_is_compiled_once_and_an_unreadable_one_denies():
    def bucket(text):
        return Bucket(BucketId(bytes(32)), 0, policy=Lww(1, {"text": text, "keys": []}))

    text = json.dumps({"Statement": READ})
    assert policy_of(bucket(text)) is policy_of(bucket(text))
    assert not permits(bucket('{"New": 1}'), "s3:GetObject", "k", "a", lambda _: (), granted=True)
