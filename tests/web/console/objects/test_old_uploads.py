"""Tests the route that aborts old unfinished uploads, and their count, on a real node."""

import json
import os
from contextlib import closing

import pytest

from tests.durability.small_disk import fill_up, small_disk
from tests.e2e.browser import PASSWORD as OWNER_PASSWORD
from tests.support.waiting import until
from tests.web.console.old_uploads import BackdatingNode
from tests.web.console.visitor import PASSWORD, Visitor, boto_for, with_space

pytestmark = pytest.mark.tier("slow")


def abort(visitor, bucket, password=PASSWORD):
    done = visitor.ask("POST", f"/api/objects/{bucket}/old-uploads/abort", {"password": password})
    assert done["next"] is None
    return done["oldUploads"], done["oldUploadBytes"]


def test_a_member_has_room_again_under_a_full_quota_and_on_a_full_disk(tmp_path):
    with small_disk(tmp_path / "disk", 192) as disk, BackdatingNode(disk).running() as box:
        box.claim()
        kid, bucket = with_space(box, "kid", quota=10**6)
        files = f"/api/objects/{bucket}"
        kid.ask("PUT", f"{files}/content", b"x", key="deleted")
        kid.ask("POST", f"{files}/delete", {"keys": ["deleted"]})
        with closing(boto_for(box, kid.ask("POST", "/v2/CreateKey", {}))) as s3:
            box.leave_upload(s3, "kid-private", "video", 900_000)
            box.leave_upload(s3, "kid-private", "running", 1000, is_old=False)
        upload = "PUT", f"{files}/content", os.urandom(200_000)
        assert kid.call(*upload, key="homework").status == 403
        fill_up(disk / "filler")
        until(lambda: kid.call("POST", "/api/devices", {"name": "Tablet"}).status != 200)

        shown = kid.ask("GET", "/v2/GetBucketInfo", id=bucket)
        assert shown["unfinishedMultipartUploadBytes"] == 901_000
        counted = kid.ask("GET", "/v2/GetBucketUploadUsage", bucketId=bucket)
        assert counted == {"oldUploads": 1, "oldUploadBytes": 900_000, "next": None}
        assert abort(kid, bucket) == (1, 900_000)
        assert kid.ask("GET", "/v2/GetBucketVersionUsage", bucketId=bucket)["deletedFiles"] == 1
        assert kid.ask("GET", "/v2/GetBucketInfo", id=bucket)["unfinishedMultipartUploads"] == 1
        (disk / "filler").unlink()
        until(lambda: kid.call(*upload, key="homework").status == 200, 120)


def test_a_vault_shows_and_loses_only_its_old_uploads(tmp_path):
    with BackdatingNode(tmp_path).running() as box:
        owner = Visitor(box)
        owner.cookie = f"gl_s={box.claim()}"
        vault = box.asked("CreateVault", {"globalAlias": "safe", "mode": "COMPLIANCE", "days": 9})
        box.cli("bucket", "expire-uploads", "safe", "--off")
        with closing(boto_for(box, vault["key"])) as s3:
            s3.put_object(Bucket="safe", Key="pack", Body=b"locked")
            box.leave_upload(s3, "safe", "pack", 3000)
            box.leave_upload(s3, "safe", "next", 50, is_old=False)
            assert "idle for 7 days: 1 (3.0 kB)" in " ".join(
                box.cli("bucket", "info", "safe").split()
            )
            shown = json.loads(box.cli("bucket", "info", "safe", "--json"))
            assert (shown["oldUploads"], shown["oldUploadBytes"]) == (1, 3000)

            emptying = f"/api/objects/{shown['id']}/bin/empty"
            fields = {"password": OWNER_PASSWORD, "history": True}
            assert owner.ask("POST", emptying, fields)["uploads"] == 0
            assert abort(owner, shown["id"], OWNER_PASSWORD) == (1, 3000)
            assert s3.get_object(Bucket="safe", Key="pack")["Body"].read() == b"locked"
        assert "idle" not in box.cli("bucket", "info", "safe")
