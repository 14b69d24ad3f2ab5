"""States the policy actions of each preset, level of a member and kind of link.

An extra action can be without effect in every request of the tables, as a bypass of governance is
for a key that can't delete versions. It would take effect together with another grant.
"""

import pytest

from garage_lite.core.model.access.grants import Access, Grant, statements_of
from garage_lite.core.model.access.identity import LEVEL_ACTIONS
from garage_lite.core.model.accounts import Level
from garage_lite.core.store.share_links import LINK_ACTIONS

READ = """GetBucketLocation ListBucket ListBucketVersions
    GetObject GetObjectVersion GetObjectTagging GetObjectVersionTagging"""
INSPECT = """GetBucketVersioning GetBucketObjectLockConfiguration GetObjectRetention
    GetObjectLegalHold ListBucketMultipartUploads ListMultipartUploadParts"""
WRITE = "PutObject DeleteObject AbortMultipartUpload ListMultipartUploadParts"
TAG = "PutObjectTagging DeleteObjectTagging"
PRESETS = {
    "read": READ,
    "edit": f"{READ} {WRITE} {TAG}",
    "read-write": f"{READ} {WRITE} {TAG} DeleteObjectVersion",
    "vault": f"{READ} {INSPECT} {WRITE}",
}
MEMBER_READS = f"{READ} {INSPECT} GetBucketAcl GetObjectAcl GetObjectVersionAcl"
MEMBER_EDITS = f"""{MEMBER_READS} {WRITE} {TAG}
    PutObjectVersionTagging DeleteObjectVersionTagging PutObjectAcl PutObjectVersionAcl"""
LINKS = {"file": "GetObject", "folder": "ListBucket GetObject", "upload": "PutObject"}


def actions(names):
    return {f"s3:{name}" for name in names.split()}


@pytest.mark.parametrize("access", Access)
def test_a_preset(access):
    allowed, not_denied = set(), set()
    for each in statements_of(Grant("key", access), "bucket"):
        named = each.get("Action", [])
        allowed.update([named] if isinstance(named, str) else named)
        not_denied.update(each.get("NotAction", []))
    assert allowed == actions(PRESETS[access])
    assert not_denied == actions(PRESETS["vault"] if access == "vault" else "")


def test_the_levels_of_members():
    assert LEVEL_ACTIONS[Level.READ] == actions(MEMBER_READS)
    assert LEVEL_ACTIONS[Level.EDIT] == actions(MEMBER_EDITS)
    assert LEVEL_ACTIONS[Level.WRITE] == actions(f"{MEMBER_EDITS} DeleteObjectVersion")


def test_the_kinds_of_links():
    found = {kind: set(each) for kind, each in LINK_ACTIONS.items()}
    assert found == {kind: actions(names) for kind, names in LINKS.items()}
