"""Tests which statements a policy keeps when a preset is added or removed."""

import json

import pytest

from garage_lite.core.model.access.grants import Access, Grant, statements_of
from garage_lite.core.model.access.presets import rewrite

PHONE = "GK" + "0" * 24
LAPTOP = "GK" + "1" * 24
READS = Grant(PHONE, Access.READ, "a/")
WRITES = Grant(PHONE, Access.READ_WRITE, "a/")
READS_ELSEWHERE = Grant(PHONE, Access.READ, "b/")
OF_LAPTOP = Grant(LAPTOP, Access.READ, "a/")


def statements(*grants, bucket="home", **changes):
    return [each | changes for grant in grants for each in statements_of(grant, bucket)]


def without_sids(found):
    return [{name: value for name, value in each.items() if name != "Sid"} for each in found]


def rewritten(before, *, add=None, remove=None):
    text = rewrite(json.dumps({"Statement": before}), "home", lambda grant: grant != remove, add)
    return None if text is None else json.loads(text)["Statement"]


def test_the_first_grant_creates_the_policy_and_the_last_one_ends_it():
    text = rewrite(None, "home", lambda _: True, READS)
    assert json.loads(text)["Statement"] == statements(READS)
    assert rewritten(statements(READS), remove=READS) is None


def test_a_removal_leaves_the_keys_other_grants_and_hand_written_statements():
    denial = {
        "Sid": "Mine",
        "Effect": "Deny",
        "Principal": {"AWS": PHONE},
        "Action": "s3:*",
        "Resource": "arn:aws:s3:::home/b/tax/*",
    }
    before = [*statements(READS, READS_ELSEWHERE), denial]
    assert rewritten(before, remove=READS) == [denial, *statements(READS_ELSEWHERE)]


def test_a_grant_replaces_a_wider_one_and_leaves_other_keys_as_they_are():
    of_laptop = without_sids(statements(OF_LAPTOP))
    before = without_sids(statements(WRITES)) + of_laptop
    assert rewritten(before, add=READS) == of_laptop + statements(READS)


def test_a_grant_replaces_only_its_own_edited_form():
    elsewhere = statements(READS_ELSEWHERE, Action="s3:*")
    before = statements(READS, Action="s3:*") + elsewhere
    assert rewritten(before, add=READS) == elsewhere + statements(READS)


def test_merged_statements_remain_for_the_other_key_without_a_duplicate_sid():
    merged = statements(READS, Principal={"AWS": [PHONE, LAPTOP]})
    remaining = without_sids(statements(OF_LAPTOP, Principal={"AWS": [LAPTOP]}))
    assert rewritten(merged, add=READS) == remaining + statements(READS)


def test_an_edited_statement_that_does_not_name_the_key_remains():
    rule = {"Sid": READS.sid, "Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::home"}
    for_others = rule | {"NotPrincipal": {"AWS": PHONE}}
    assert for_others in rewritten([for_others], add=READS)
    assert rule | {"Principal": {"AWS": ["*"]}} in rewritten([rule | {"Principal": "*"}], add=READS)


@pytest.mark.parametrize("old_name", ["house", "home-old"])
def test_all_presets_take_the_buckets_new_name(old_name):
    before = statements(OF_LAPTOP, bucket=old_name)
    assert rewritten(before, add=READS) == statements(OF_LAPTOP, READS)
