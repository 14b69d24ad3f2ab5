"""Tests what the console learns about a device's last use and its first file."""

from contextlib import closing
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError

from tests.e2e.browser import PASSWORD
from tests.web.console.visitor import Visitor, boto_for, with_space

pytestmark = pytest.mark.tier("medium")


@pytest.fixture(scope="module")
def home(node):
    admin = Visitor(node)
    admin.log_in("", PASSWORD)
    ids = {
        name: node.asked("CreateBucket", {"globalAlias": name, "withBin": has_bin})["id"]
        for name, has_bin in (("family", True), ("plain", False))
    }

    def connect(name, place="family/", **fields):
        return admin.ask("POST", "/api/devices", {"name": name, "place": place, **fields})

    def upload(bucket, key):
        admin.ask("PUT", f"/api/objects/{ids[bucket]}/content", b"x", key=key)

    def step(key, user=admin):
        return user.ask("GET", "/api/devices/progress", key=key["accessKeyId"])["step"]

    return SimpleNamespace(admin=admin, connect=connect, upload=upload, step=step)


@pytest.mark.parametrize("bucket", ["family", "plain"])
def test_only_a_stored_file_counts_as_the_first(home, node, bucket):
    home.upload(bucket, "Phone/from the old phone.jpg")
    key = home.connect("Phone", f"{bucket}/", reuse=True)
    assert home.step(key) == "waiting"
    with closing(boto_for(node, key)) as s3:
        with pytest.raises(ClientError):
            s3.put_object(Bucket=bucket, Key="Elsewhere/refused.jpg")
        s3.put_object(Bucket=bucket, Key="Phone/Camera/")
        assert home.step(key) == "connected"
        s3.delete_object(Bucket=bucket, Key="Phone/from the old phone.jpg")
        assert home.step(key) == "connected"
        s3.put_object(Bucket=bucket, Key="Phone/Camera/a.jpg", Body=b"a")
    assert home.step(key) == "sent"


def test_a_file_that_someone_else_has_added_is_not_the_devices(home, node):
    key = home.connect("Tablet")
    with closing(boto_for(node, key)) as s3:
        s3.list_objects_v2(Bucket="family", Prefix="Tablet/")
    home.upload("family", "Tablet/from the browser.jpg")
    assert home.step(key) == "connected"


def test_an_encrypted_file_of_a_members_drive_counts(home, node):
    zoe, _ = with_space(node, "zoe")
    key = zoe.ask("POST", "/api/drives", {"name": "Laptop"})
    assert home.step(key, zoe) == "waiting"
    with closing(boto_for(node, key)) as s3:
        s3.put_object(Bucket="zoe-private", Key="a.odt", ServerSideEncryption="AES256")
    assert home.step(key, zoe) == "sent"


def test_the_list_says_when_each_device_was_used_and_whose_access_has_ended(home, node):
    with_space(node, "ben")
    used, start = home.connect("1 used"), datetime.now(UTC) - timedelta(seconds=1)
    home.connect("2 unused")
    home.connect("3 disabled", "ben-private/", account="ben")
    node.asked("UpdateAccount", {"name": "ben", "disabled": True})
    node.asked("CreateKey", {"name": "4 expired", "expiration": "2020-01-01T00:00:00Z"})
    with closing(boto_for(node, used)) as s3:
        s3.put_object(Bucket="family", Key="1 used/a")
    first, *others = home.admin.ask("GET", "/api/devices/activity")["devices"][:4]
    assert start <= datetime.fromisoformat(first["lastUse"]) <= datetime.now(UTC)
    assert (first["name"], first["hasEnded"]) == ("1 used", False)
    assert [(d["name"], d["account"], d["lastUse"], d["hasEnded"]) for d in others] == [
        ("2 unused", None, None, False),
        ("3 disabled", "ben", None, True),
        ("4 expired", None, None, True),
    ]


def test_the_list_has_twenty_devices_and_counts_all(home, node):
    for number in range(21):
        node.asked("CreateKey", {"name": f"key {number}"})
    listed = home.admin.ask("GET", "/api/devices/activity")
    assert (len(listed["devices"]), listed["total"]) == (20, len(node.asked("ListKeys")))
