"""Tests which settings are named before a rename."""

import json

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access.grants import Access, Grant, statements_of
from garage_lite.core.model.access.mentions import mentions
from garage_lite.core.model.access.settings import compiled, policy_document
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.notifications.rules import DOCUMENT

KEY = "GK" + "0" * 24
PRESET = json.dumps({"Statement": statements_of(Grant(KEY, Access.READ, "a/phone/"), "home")})
BUCKET = Bucket(
    BucketId(bytes(32)),
    0,
    policy=Lww(1, policy_document(PRESET, compiled(PRESET))),
    website=Lww(1, {"index_document": "index.html", "error_document": "site/404.html"}),
    lifecycle=Lww(1, {"rules": [{"id": "all", "enabled": True, "days": 1}]}),
    documents=LwwMap().set(DOCUMENT, {"rules": [{"id": "scans", "prefix": "a/"}]}, 1),
)


@pytest.mark.parametrize(
    ("name", "other", "is_of_target", "expected"),
    [
        ("a/", "b/", False, [("notification", "scans"), ("preset", KEY)]),
        ("a/phone/x", "a/x", False, [("preset", KEY)]),
        ("a/x/", "a/y/", False, []),
        ("site/404.html", "site/gone.html", False, [("website", "")]),
        ("x/", None, False, []),
        ("x/", None, True, [("lifecycle", "all")]),
    ],
)
def test_only_what_a_new_name_changes_is_named(name, other, is_of_target, expected):
    found = mentions(BUCKET, [], [], [(name, other)], is_of_target=is_of_target)
    assert [each[:2] for each in found] == expected
