"""Tests who can empty a bin in the console, and what that removes."""

import json
import os
from contextlib import closing

import pytest
from botocore.exceptions import ClientError

from tests.durability.small_disk import fill_up, small_disk
from tests.e2e.conftest import ConsoleNode
from tests.release.nodes import TreeNode
from tests.support.waiting import until
from tests.web.console.visitor import PASSWORD, Visitor, boto_for, new_member, with_space

pytestmark = pytest.mark.tier("slow")


def store(visitor, bucket, *keys, body=b"x", deleted=False):
    for key in keys:
        visitor.ask("PUT", f"/api/objects/{bucket}/content", body, key=key)
    if deleted:
        visitor.ask("POST", f"/api/objects/{bucket}/delete", {"keys": sorted(set(keys))})


def empty(visitor, bucket, password=PASSWORD, **fields):
    return visitor.call(
        "POST", f"/api/objects/{bucket}/bin/empty", {"password": password, **fields}
    )


def versions(visitor, bucket, key):
    return visitor.ask("GET", f"/api/objects/{bucket}/versions", key=key)["versions"]


def test_a_full_private_space_has_room_again_but_not_through_a_key(node):
    kid, bucket = with_space(node, "kid", quota=10**6)
    store(kid, bucket, "video", body=os.urandom(900_000), deleted=True)
    upload = "PUT", f"/api/objects/{bucket}/content", os.urandom(200_000)
    assert "press Empty the bin" in kid.call(*upload, key="homework").json["advice"]
    version = versions(kid, bucket, "video")[-1]["version"]
    key = kid.ask("POST", "/v2/CreateKey", {})
    with closing(boto_for(node, key)) as s3, pytest.raises(ClientError, match="AccessDenied"):
        s3.delete_object(Bucket="kid-private", Key="video", VersionId=version)
    assert kid.ask("GET", "/v2/GetBucketInfo", id=bucket)["member"]["emptiesBin"]
    done = empty(kid, bucket).json
    assert (done["versions"], done["bytes"], done["next"]) == (1, 900_000, None)
    assert versions(kid, bucket, "video") == []
    assert kid.call(*upload, key="homework").status == 200


@pytest.mark.parametrize("suspends", [False, True])
def test_files_and_uploads_stay_and_their_old_versions_unless_asked(node, suspends):
    ann, bucket = with_space(node, f"ann-{suspends}".lower())
    files = f"/api/objects/{bucket}"
    store(ann, bucket, "kept", "kept", "kept")
    store(ann, bucket, *["a/gone"] * 300, "z", deleted=True)
    if suspends:
        node.asked("SetBucketVersioning", {"bucketId": bucket, "enabled": False})
    store(ann, bucket, "new")
    store(ann, bucket, "later", deleted=True)
    ann.ask("POST", f"{files}/uploads", {"size": 10**8}, key="large")
    for history, left in ((False, 3), (True, 1)):
        for after in ("current..", "uploads.."):
            while after:
                done = empty(ann, bucket, after=after, history=history).json
                assert (done["kept"], done["uploads"]) == (0, 0)
                after = done["next"]
        found = [len(versions(ann, bucket, key)) for key in ("kept", "new", "a/gone", "z", "later")]
        assert found == [left, 1, 0, 0, 0]
    assert node.asked(f"GetBucketInfo?id={bucket}")["unfinishedMultipartUploads"] == 1


@pytest.mark.parametrize("extent", ["bin", "history", "all"])
def test_what_is_written_or_deleted_after_the_confirmation_stays(tmp_path, extent):
    box = TreeNode(tmp_path, copies=1)
    box.preamble = (
        "from garage_lite.web.admin.handlers import versioning; versioning.EMPTYING_STEPS_MAX = 1;"
        "from garage_lite.core.store.versions import emptying; emptying.STEP_VERSIONS = 3"
    )

    def step(after=None):
        if extent == "all":
            return box.asked("EmptyBucket", {"bucketId": bucket, "after": after})
        return empty(kid, bucket, after=after, history=extent == "history").json

    with box.running():
        kid, bucket = with_space(box, "kid")
        store(kid, bucket, "a", "z", deleted=True)
        store(kid, bucket, *["deleted"] * 5, "edited")
        parts = [step()]
        kid.ask("POST", f"/api/objects/{bucket}/delete", {"keys": ["deleted"]})
        store(kid, bucket, "edited", "new")
        while parts[-1]["next"]:
            parts.append(step(parts[-1]["next"]))
        left = [len(versions(kid, bucket, key)) for key in ("a", "deleted", "edited", "new", "z")]
        assert left == [0, 6, 2, 1, 0]
        assert sum(each["kept"] for each in parts) == {"bin": 5, "history": 6, "all": 8}[extent]
        reasons = {one["reason"] for each in parts for one in each["keptExamples"]}
        assert reasons == {"The file was written or deleted after you confirmed."}
        parts = [step()]
        while not parts[-1]["next"].startswith("current"):
            parts.append(step(parts[-1]["next"]))
        kid.ask("POST", f"/api/objects/{bucket}/delete", {"keys": ["new"]})
        while parts[-1]["next"]:
            parts.append(step(parts[-1]["next"]))
        assert [one["key"] for each in parts for one in each["keptExamples"]] == ["new"]


def test_one_confirmation_covers_further_bins_only_as_they_were(node):
    (ida, first), (joe, second) = with_space(node, "ida"), with_space(node, "joe")
    store(joe, second, "before", deleted=True)
    start = empty(ida, first).json["start"]
    store(joe, second, "after", deleted=True)
    assert empty(joe, second, after=start, history=True).json["kept"] == 1
    assert [len(versions(joe, second, key)) for key in ("before", "after")] == [0, 2]


def test_the_bin_says_when_each_file_goes(node):
    def rule(days, where, status="Enabled", **more):
        action = {"NoncurrentDays": days, **more}
        return {"Status": status, "Filter": where, "NoncurrentVersionExpiration": action}

    def days_left():
        rows, day = amy.ask("GET", f"/api/objects/{bucket}/bin")["entries"], 86_400_000
        return {
            row["key"].split()[1]: row["expires"] and row["expires"] / day - row["first"] // day - 1
            for row in rows
        }

    amy, bucket = with_space(node, "amy")
    store(amy, bucket, "a", "log", "trip/1", "trip/raw/2", deleted=True)
    store(amy, bucket, "large", body=bytes(100), deleted=True)
    assert days_left() == dict.fromkeys(["a", "log", "trip/", "large"], 30)
    rules = [
        rule(1, {}, "Disabled"),
        rule(2, {}, NewerNoncurrentVersions=1),
        rule(3, {"Prefix": "trip/raw/"}),
        rule(4, {"And": {"Prefix": "l", "ObjectSizeLessThan": 50}}),
        rule(5, {"ObjectSizeGreaterThan": 50}),
    ]
    node.asked(f"UpdateBucket?id={bucket}", {"lifecycleRules": rules})
    assert days_left() == {"a": None, "log": 4, "trip/": 3, "large": 5}


def test_it_needs_the_password_and_wrong_ones_are_limited_and_audited(node):
    _, bucket = with_space(node, "bob")
    bob, admin = Visitor(node, "127.0.0.9"), Visitor(node)
    bob.log_in("bob")
    store(bob, bucket, "a", deleted=True)
    statuses = [empty(bob, bucket, password).status for password in ["", *["wrong"] * 10, PASSWORD]]
    assert statuses == [403] * 10 + [429] * 2
    assert len(versions(bob, bucket, "a")) == 2
    admin.cookie = f"gl_s={node.log_in()}"
    entries = [each for each in admin.ask("GET", "/api/audit") if each["account"] == "bob"]
    own = [each for each in entries if each["action"].endswith("/bin/empty")]
    assert len(own) == 12 and {json.dumps(each["details"]) for each in own} == {
        '{"bucket": "bob-private"}'
    }


def test_other_bins_need_the_right_to_delete_permanently_everywhere_in_them(node):
    (cleo, own), dan = with_space(node, "cleo"), new_member(node, "dan")
    store(cleo, own, "a/1", deleted=True)

    def may(visitor, name, folder, access, is_permanent):
        grant = {"bucketId": own, "folder": folder, "permanentDelete": is_permanent}
        node.asked("AllowBucketAccount", {"name": name, "access": access, **grant})
        shown = visitor.ask("GET", "/v2/GetBucketInfo", id=own)["member"]["emptiesBin"]
        assert empty(visitor, own).status == (200 if shown else 403)
        return shown

    assert empty(dan, own).status == 403
    assert not may(dan, "dan", "a/", "write", True)
    assert not may(dan, "dan", "", "write", False)
    assert not may(cleo, "cleo", "", "read", True)
    deny = {"Effect": "Deny", "Action": "s3:DeleteObjectVersion"}
    policy = {"Statement": [deny | {"Resource": "arn:aws:s3:::cleo-private/a/*"}]}
    node.asked("UpdateAccount", {"name": "cleo", "policy": json.dumps(policy)})
    assert not may(cleo, "cleo", "", "write", False)
    assert len(versions(cleo, own, "a/1")) == 2
    assert may(dan, "dan", "", "write", True)
    assert versions(cleo, own, "a/1") == []


def test_a_locked_version_stays_deleted(node):
    eve, bucket = with_space(node, "eve")
    store(eve, bucket, "free", deleted=True)
    key = node.asked("CreateKey", {})
    rights = {"read": True, "write": True, "owner": True}
    grant = {"bucketId": bucket, "accessKeyId": key["accessKeyId"], "permissions": rights}
    node.asked("AllowBucketKey", grant)
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    with closing(boto_for(node, key)) as s3:
        lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
        s3.put_object_lock_configuration(Bucket="eve-private", ObjectLockConfiguration=lock)
    store(eve, bucket, "locked", deleted=True)
    done = empty(eve, bucket, history=True).json
    assert (done["versions"], done["kept"], done["keptExamples"][0]["key"]) == (1, 1, "locked")
    assert [each["marker"] for each in versions(eve, bucket, "locked")] == [True, False]


def test_a_bin_is_emptied_and_a_device_is_shut_out_on_a_full_disk(tmp_path):
    with small_disk(tmp_path / "disk", 192) as disk, ConsoleNode(disk).running() as box:
        box.claim()
        kid, bucket = with_space(box, "kid")
        phone, key = Visitor(box), kid.ask("POST", "/api/devices", {"name": "Phone"})
        phone.log_in("kid")
        store(kid, bucket, "video", body=os.urandom(8_000_000), deleted=True)
        fill_up(disk / "filler")
        upload = "PUT", f"/api/objects/{bucket}/content", os.urandom(2_000_000)
        until(lambda: kid.call(*upload, key="more").status != 200)
        assert kid.call("POST", "/api/devices", {"name": "Tablet"}).status != 200
        done = empty(kid, bucket)
        assert done.status == 200 and done.json["bytes"] == 8_000_000, done
        assert versions(kid, bucket, "video") == []
        kid.call("POST", "/api/devices/lost", {"accessKeyId": key["accessKeyId"]})
        assert (phone.status, box.asked("ListKeys")) == (401, [])
