"""Tests `bucket expire-uploads` on a real node. S3 writes and reads the rules."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest

from tests.cli.node_commands import cli, client
from tests.support.node_fixtures import node_of_module  # noqa: F401

__all__ = ["cli"]
pytestmark = pytest.mark.tier("medium")


def abort(days):
    return {"AbortIncompleteMultipartUpload": {"DaysAfterInitiation": days}}


def rule(name, status="Enabled", **members):
    return {"ID": name, "Status": status, **members}


TAGS = [{"Key": "a", "Value": " 1"}, {"Key": "b", "Value": ""}]
OTHERS = [
    rule("tag", Filter={"Tag": TAGS[0]}, Expiration={"Days": 3}),
    rule(
        "all filters",
        Filter={"And": {"Prefix": " é/", "Tags": TAGS, "ObjectSizeGreaterThan": 0}},
        Expiration={"Date": datetime(2090, 1, 2, tzinfo=UTC)},
    ),
    rule("old form", Prefix="tmp/", **abort(2)),
    rule("empty old form", Prefix="", Expiration={"ExpiredObjectDeleteMarker": False}),
    rule("expire-uploads", "Disabled", Filter={}, **abort(1)),
    rule(
        "versions",
        Filter={"ObjectSizeLessThan": 9},
        NoncurrentVersionExpiration={"NoncurrentDays": 4, "NewerNoncurrentVersions": 2},
    ),
]


@pytest.fixture
def owner(cli, node):
    with client(node, output := cli("key create")) as s3:
        cli(f"key allow --create-bucket {output.split('Key ID: ')[1].split()[0]}")
        yield s3


def create(s3, name, rules):
    s3.create_bucket(Bucket=name)
    s3.put_bucket_lifecycle_configuration(Bucket=name, LifecycleConfiguration={"Rules": rules})


def rules_of(s3, name):
    return s3.get_bucket_lifecycle_configuration(Bucket=name)["Rules"]


def test_the_rule_is_added_changed_and_removed(cli, owner):
    owner.create_bucket(Bucket="plain")
    assert "kept until they are aborted" in cli("bucket expire-uploads plain")
    for days in (7, 7, 30):
        assert f"aborted {days} days after" in cli(f"bucket expire-uploads plain --days {days}")
        expected = rule("expire-uploads", Filter={"Prefix": ""}, **abort(days))
        assert rules_of(owner, "plain") == [expected]
    for _ in range(2):
        assert "kept until they are aborted" in cli("bucket expire-uploads plain --off")
    with pytest.raises(owner.exceptions.ClientError, match="NoSuchLifecycleConfiguration"):
        rules_of(owner, "plain")


def test_other_rules_stay_as_they_were_written(cli, owner):
    create(owner, "others", OTHERS)
    shown = json.loads(cli("bucket expire-uploads others --days 7 --json"))
    assert shown == {"days": 7, "prefixes": {"tmp/": 2}}
    added = rule("expire-uploads-2", Filter={"Prefix": ""}, **abort(7))
    assert rules_of(owner, "others") == [*OTHERS, added]
    assert "below tmp/: aborted 2 days" in cli("bucket expire-uploads others --off")
    assert rules_of(owner, "others") == OTHERS


def test_other_actions_of_the_same_rules_stay(cli, owner):
    first = rule("a", Prefix="", Expiration={"Days": 90})
    second = rule("b", Filter={}, NoncurrentVersionExpiration={"NoncurrentDays": 5})
    create(owner, "shared", [first | abort(3), second | abort(9)])
    assert "aborted 3 days" in cli("bucket expire-uploads shared")
    cli("bucket expire-uploads shared --days 7")
    assert rules_of(owner, "shared") == [first | abort(7), second | abort(7)]
    cli("bucket expire-uploads shared --off")
    assert rules_of(owner, "shared") == [first, second]


def test_a_changed_filter_does_not_keep_the_old_form(cli, owner):
    expire = {"Expiration": {"Days": 9}}
    create(owner, "forms", [rule(name, Prefix="p/", **expire) for name in "abc"])
    filters = {
        "a": {"Prefix": "q/"},
        "b": {"And": {"Prefix": "p/", "ObjectSizeLessThan": 9}},
        "c": {},
    }
    rules = [rule(name, Filter=each, **expire) for name, each in filters.items()]
    bucket = json.loads(cli("bucket info forms --json"))["id"]
    cli(f"json-api UpdateBucket '{json.dumps({'id': bucket, 'body': {'lifecycleRules': rules}})}'")
    assert rules_of(owner, "forms") == rules


def test_a_vault_stays_a_vault(cli):
    before = json.loads(cli("bucket vault safe --days 9 --json"))["bucket"]
    assert "aborted 7 days" in cli("bucket expire-uploads safe")
    cli("bucket expire-uploads safe --days 2")
    (own,) = before["lifecycleRules"]
    changed = before | {"lifecycleRules": [own | abort(2)]}
    assert json.loads(cli("bucket info safe --json")) == changed and changed["vault"]


def test_bad_input_changes_nothing(cli):
    cli("bucket create careful")
    for options, cause in (
        ("--days 0", "at least 1"),
        ("--days week", "whole number"),
        ("--days=", "whole number"),
        ("--days 7 --off", "can't be combined"),
    ):
        assert cause in cli(f"bucket expire-uploads careful {options}", 1)
    assert "not found" in cli("bucket expire-uploads absent --days 7", 1)
    assert json.loads(cli("bucket expire-uploads careful --json"))["days"] is None
