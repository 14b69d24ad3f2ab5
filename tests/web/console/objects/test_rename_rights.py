"""Tests that a member renames with the history, and gains no right over that history by it."""

import json

import pytest

from tests.e2e.browser import PASSWORD
from tests.web.console.folder_jobs import job_fields
from tests.web.console.visitor import Visitor, new_member

pytestmark = pytest.mark.tier("slow")
GRANTS = {"edit/": False, "write/": True}
"""The member's folders, and whether versions may be deleted permanently in them."""


def deny(action, resource):
    resource = f"arn:aws:s3:::family/{resource}"
    return {"Effect": "Deny", "Principal": "*", "Action": f"s3:{action}", "Resource": resource}


@pytest.fixture(scope="module")
def home(node):
    admin, ann = Visitor(node), new_member(node, "ann")
    admin.log_in("", PASSWORD)
    bucket = node.asked("CreateBucket", {"globalAlias": "family"})["id"]
    node.asked("SetBucketVersioning", {"bucketId": bucket, "enabled": True})
    for folder, is_permanent in GRANTS.items():
        grant = {"bucketId": bucket, "folder": folder, "permanentDelete": is_permanent}
        node.asked("AllowBucketAccount", {"name": "ann", "access": "write", **grant})
    statements = [
        deny("GetObjectVersion", "write/unreadable/*"),
        deny("DeleteObjectVersion", "write/kept/*"),
        deny("DeleteObject", "write/fixed/*"),
    ]
    expiry = {"NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
    rules = [{"Status": "Enabled", "Filter": {"Prefix": "edit/tmp/"}, **expiry}]
    admin.ask("POST", "/v2/UpdateBucket", {"lifecycleRules": rules}, id=bucket)
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    node.asked("SetBucketPolicy", {"bucketId": bucket, "policy": policy})
    return admin, ann, f"/api/objects/{bucket}"


@pytest.mark.parametrize(
    ("source", "target", "outcome"),
    [
        ("edit/a/", "edit/b/", "renamed"),
        ("write/c/", "edit/c/", "renamed"),
        ("write/kept/d/", "write/kept/e/", "renamed"),
        ("write/f/", "edit/tmp/f/", "renamed"),
        ("edit/g/", "write/g/", "history stays"),
        ("edit/h/", "edit/tmp/h/", "history stays"),
        ("write/kept/i/", "edit/i/", "history stays"),
        ("write/unreadable/j/", "write/j/", "history stays"),
        ("write/fixed/k/", "write/k/", "refused"),
        ("edit/l/", "other/l/", "refused"),
    ],
)
def test_the_history_follows_only_where_it_is_as_safe(home, source, target, outcome):
    admin, ann, files = home
    for name in ("file", "file", "deleted"):
        admin.ask("PUT", f"{files}/content", b"x", key=source + name)
    admin.ask("POST", f"{files}/delete", {"keys": [source + "deleted"]})
    answer = ann.call("POST", f"{files}/jobs", job_fields("move", source, target))
    if outcome == "refused":
        assert answer.status == 403
    else:
        job = ann.ended(answer.json["job"])
        assert (job["files"], job["problems"]) == (1, [])
    counts = [
        len(admin.ask("GET", f"{files}/versions", key=folder + name)["versions"])
        for folder in (source, target)
        for name in ("file", "deleted")
    ]
    expected = {"renamed": [0, 0, 2, 2], "history stays": [3, 2, 1, 0], "refused": [2, 2, 0, 0]}
    assert counts == expected[outcome]
