"""Tests connecting a device, shutting out a lost one, and the warning about its folder."""

import re
from contextlib import closing
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError

from garage_lite.core.limits import ACCOUNT_KEYS_MAX
from tests.e2e.browser import PASSWORD
from tests.e2e.conftest import ConsoleNode
from tests.web.console.visitor import Visitor, boto_for, new_member, with_space

pytestmark = pytest.mark.tier("slow")


def logged_in(node, name=""):
    visitor = Visitor(node)
    assert (visitor.log_in(name) if name else visitor.log_in("", PASSWORD)).status == 303
    return visitor


def connect(visitor, name, **fields):
    return visitor.ask("POST", "/api/devices", {"name": name, **fields})


def place_of(key):
    (place,) = key["identityBuckets"]
    return f"{place['bucketName']}/{place['prefix']}"


def refused(call, **fields):
    with pytest.raises(ClientError) as error:
        call(**fields)
    return error.value.response["ResponseMetadata"]["HTTPStatusCode"] == 403


@pytest.fixture(scope="module")
def home(node):
    admin = logged_in(node)
    ids = {n: node.asked("CreateBucket", {"globalAlias": n})["id"] for n in ("plain", "family")}
    node.asked("SetBucketVersioning", {"bucketId": ids["family"], "enabled": True})
    files = f"/api/objects/{ids['family']}"
    admin.ask("PUT", f"{files}/content", b"x", key="Documents/payslip")
    return SimpleNamespace(admin=admin, files=files, **ids)


def test_the_owners_device_on_a_box_without_accounts_reaches_only_its_folder(home, node):
    assert node.asked("ListAccounts") == []
    assert home.admin.ask("GET", "/api/devices") == [["family/", True], ["plain/", False]]
    key = connect(home.admin, " Mum’s phone ")
    assert (place_of(key), key.get("account")) == ("family/Mum's phone/", None)
    assert "Mum's phone/" in home.admin.ask("GET", home.files)["folders"]
    with closing(boto_for(node, key)) as s3:
        own = {"Bucket": "family", "Key": "Mum's phone/a"}
        version = s3.put_object(**own, Body=b"a")["VersionId"]
        s3.delete_object(**own)
        assert refused(s3.delete_object, **own, VersionId=version)
        for call in (s3.get_object, s3.put_object, s3.delete_object):
            for bucket, name in (("family", "Documents/payslip"), ("plain", own["Key"])):
                assert refused(call, Bucket=bucket, Key=name)
        assert refused(s3.list_objects_v2, Bucket="family")
        assert refused(s3.create_bucket, Bucket="another")
        suspended = {"Status": "Suspended"}
        assert refused(s3.put_bucket_versioning, Bucket="family", VersioningConfiguration=suspended)
    entry = home.admin.ask("GET", "/api/audit")[0]
    assert entry["action"] == "POST /api/devices"
    assert entry["details"]["folder"] == "family/Mum's phone/"


def test_a_members_device_is_in_the_private_space_and_stops_with_the_account(home, node):
    zoe, _ = with_space(node, "zoe")
    node.asked("AllowBucketAccount", {"name": "zoe", "bucketId": home.family, "access": "write"})
    for key in (connect(home.admin, "Phone", account="zoe"), connect(zoe, "Tablet")):
        assert (place_of(key), key["account"]) == (f"zoe-private/{key['name']}/", "zoe")
    with closing(boto_for(node, key)) as s3:
        s3.put_object(Bucket="zoe-private", Key="Tablet/a")
        assert refused(s3.put_object, Bucket="zoe-private", Key="Phone/a")
        assert refused(s3.get_object, Bucket="family", Key="Documents/payslip")
        node.asked("UpdateAccount", {"name": "zoe", "disabled": True})
        assert refused(s3.get_object, Bucket="zoe-private", Key="Tablet/a")
    assert home.admin.call("POST", "/api/devices", {"name": "x", "account": "zoe"}).status == 403


def test_a_member_with_one_folder_connects_only_there_and_only_for_themselves(home, node):
    ben = new_member(node, "ben")
    assert ben.call("POST", "/api/devices", {"name": "Phone"}).status == 400
    home.admin.ask("PUT", f"{home.files}/content", b"x", key="a*/file")
    for folder, access in (("Ben/", "write"), ("Documents/", "read"), ("a*/", "write")):
        grant = {"bucketId": home.family, "folder": folder, "access": access}
        node.asked("AllowBucketAccount", {"name": "ben", **grant})
    assert ben.ask("GET", "/api/devices") == [["family/Ben/", True]]
    for place in ("family/", "family/Documents/", "family/a*/", "plain/", ["x"]):
        assert ben.call("POST", "/api/devices", {"name": "Phone", "place": place}).status == 400
    assert ben.call("POST", "/api/devices", {"name": "Phone", "account": "zoe"}).status == 403
    assert ben.call("GET", "/api/devices", account="zoe").status == 403
    assert ben.ask("GET", "/v2/ListKeysInfo") == []
    assert place_of(connect(ben, "Phone")) == "family/Ben/Phone/"


@pytest.mark.parametrize(
    "name",
    ["", "..", "a/b", "*", "a*", "a?", "${aws:username}", "a\nb", "a\ud800", "x" * 101, None],
)
def test_a_name_that_is_no_plain_folder_name_makes_no_key(home, node, name):
    before = node.asked("ListKeys")
    assert home.admin.call("POST", "/api/devices", {"name": name}).status == 400
    assert node.asked("ListKeys") == before


def test_a_folder_that_is_in_use_is_given_only_on_request(home):
    home.admin.ask("PUT", f"{home.files}/content", b"x", key="E\u0301cole/report")
    connect(home.admin, "Twin")
    for name, folder in (("Documents",) * 2, ("École", "E\u0301cole"), ("Twin",) * 2):
        answer = home.admin.call("POST", "/api/devices", {"name": name})
        assert answer.status == 400 and "in use" in answer.json["message"]
        key = connect(home.admin, name, reuse=True)
        assert place_of(key) == f"family/{folder}/"
        home.admin.ask("POST", "/v2/DeleteKey", id=key["accessKeyId"])


def test_a_folder_that_cannot_be_made_leaves_no_key(home, node):
    cleo, bucket = with_space(node, "cleo")
    node.asked(f"UpdateBucket?id={bucket}", {"quotas": {"maxSize": None, "maxObjects": 1}})
    cleo.ask("PUT", f"/api/objects/{bucket}/content", b"x", key="only")
    assert "quota" in cleo.call("POST", "/api/devices", {"name": "Phone"}).json["message"]
    assert cleo.ask("GET", "/v2/ListKeysInfo") == []


@pytest.mark.parametrize("who", ["herself", "administrator"])
def test_a_lost_device_loses_its_key_and_its_login_and_keeps_its_files(home, node, who):
    laptop, bucket = with_space(node, name := f"dora-{who}")
    phone, key, other = logged_in(node, name), connect(laptop, "Phone"), connect(laptop, "Tablet")
    lost, photo = (
        {"accessKeyId": key["accessKeyId"]},
        {"Bucket": f"{name}-private", "Key": "Phone/a"},
    )
    assert new_member(node, f"eve-{who}").call("POST", "/api/devices/lost", lost).status == 403
    with closing(boto_for(node, key)) as s3:
        s3.put_object(**photo)
        (laptop if who == "herself" else home.admin).ask("POST", "/api/devices/lost", lost)
        assert refused(s3.get_object, **photo)
    assert (phone.status, laptop.status) == (401, 200 if who == "herself" else 401)
    assert node.asked(f"GetAccountInfo?name={name}")["keys"] == [
        {"accessKeyId": other["accessKeyId"], "name": "Tablet"}
    ]
    assert home.admin.ask("POST", f"/api/objects/{bucket}/present", {"keys": ["Phone/a"]})


def test_the_owners_lost_device_stays_logged_out_after_a_restart(tmp_path):
    box = ConsoleNode(tmp_path)
    with box.running():
        box.claim()
        box.asked("CreateBucket", {"globalAlias": "family"})
        laptop, phone, ada = (
            logged_in(box),
            logged_in(box),
            new_member(box, "ada", administrator=True),
        )
        first, second = ({"accessKeyId": connect(laptop, n)["accessKeyId"]} for n in "12")
        assert connect(ada, "3")["account"] == "ada"
        laptop.ask("POST", "/api/devices/lost", first)
    with box.running(lay_out=False):
        assert (laptop.status, phone.status) == (200, 401)
        ada.ask("POST", "/api/devices/lost", second)
        assert (laptop.status, ada.status) == (401, 200)
        assert [key["name"] for key in box.asked("ListKeys")] == ["3"]
        assert ada.call("POST", "/api/devices/lost", second).status == 404


def test_a_preview_names_the_devices_whose_folders_would_go(home, node):
    finn, mia = new_member(node, "finn"), new_member(node, "mia")
    for name, folder in (("finn", "Kids/Finn/"), ("mia", "")):
        grant = {"bucketId": home.family, "folder": folder, "access": "write"}
        node.asked("AllowBucketAccount", {"name": name, **grant})
    key = connect(finn, "Camera")
    home.admin.ask("PUT", f"{home.files}/content", b"x", key="Kids/Finn/Camera/a")

    def named(kind, visitor=mia, **fields):
        fields |= {"kind": kind, "to": "Elsewhere/"}
        found = visitor.ask("POST", f"{home.files}/jobs/preview", fields)
        assert not found.get("mentions")
        return [each["name"] for each in found["devices"]]

    for kind in ("move", "delete"):
        for folder in ("Kids/", "Kids/Finn/", "Kids/Finn/Camera/"):
            assert (
                named(kind, keys=[folder]) == named(kind, home.admin, keys=[folder]) == ["Camera"]
            )
        assert named(kind, everything={"folder": "Kids/"}) == ["Camera"]
        assert named(kind, everything={"folder": "Kids/", "except": ["Kids/Finn/"]}) == []
        assert named(kind, keys=["Kids/Finn/Camera/a"]) == []
    assert named("move", home.admin, keys=["Kids/"], bucket=home.plain) == ["Camera"]
    assert named("copy", keys=["Kids/"]) == []
    finn.ask("POST", "/api/devices/lost", {"accessKeyId": key["accessKeyId"]})
    assert named("move", keys=["Kids/"]) == []


def connect_drive(visitor, name="Laptop", **fields):
    """Return the new key, with its address."""
    key = visitor.ask("POST", "/api/drives", {"name": name, **fields})
    return key | visitor.ask("GET", "/api/drives/address", key=key["accessKeyId"])


@pytest.mark.parametrize(
    ("name", "middle"),
    [("Élodie’s MacBook", "elodie-macbook"), ("Admin's PC", "pc"), ("Ноутбук", "drive")],
)
def test_a_drives_login_can_be_typed_and_no_folder_is_made(home, node, name, middle):
    before = home.admin.ask("GET", home.files)
    key = connect_drive(home.admin, name, accessKeyId="chosen", secretAccessKey="chosen-secret")
    assert re.fullmatch(f"admin-{middle}-[a-z2-9]{{2}}", key["accessKeyId"])
    assert re.fullmatch("[a-hjkmnp-z2-9]{20}", key["secretAccessKey"])
    assert (key["url"], key["reach"]) == (f"http://127.0.0.1:{node.admin_port}/dav/family/", "home")
    assert (key["withoutBin"], home.admin.ask("GET", home.files)) == ([], before)
    entry = home.admin.ask("GET", "/api/audit")[0]
    assert entry["details"]["folder"] == "family/" and key["secretAccessKey"] not in str(entry)


def test_a_members_drive_opens_all_their_folders_and_destroys_nothing(home, node):
    gus, _ = with_space(node, "gus")
    key = connect_drive(gus)
    assert key["url"].endswith("/dav/") and key["accessKeyId"].startswith("gus-laptop-")
    for bucket, folder, access in ((home.family, "Documents/", "read"), (home.plain, "", "owner")):
        grant = {"bucketId": bucket, "folder": folder, "access": access}
        node.asked("AllowBucketAccount", {"name": "gus", **grant})
    places = {"*/": False, "gus-private/": True, "family/Documents/": True, "plain/": False}
    assert gus.ask("GET", "/api/drives") == [list(each) for each in places.items()]
    assert gus.ask("GET", "/api/drives/address", key=key["accessKeyId"])["withoutBin"] == ["plain"]
    with closing(boto_for(node, key)) as s3:
        own, copy = ({"Bucket": "gus-private", "Key": name} for name in "ab")
        version = s3.put_object(**own, Tagging="a=b")["VersionId"]
        s3.copy_object(**copy, CopySource=own | {"VersionId": version})
        assert s3.get_object_tagging(**copy)["TagSet"] == [{"Key": "a", "Value": "b"}]
        s3.delete_object(**own)
        assert s3.list_objects_v2(Bucket="gus-private")["KeyCount"] == 1
        assert s3.head_object(Bucket="family", Key="Documents/payslip")["ContentLength"] == 1
        assert refused(s3.put_object, Bucket="family", Key="Documents/payslip")
        assert refused(s3.list_objects_v2, Bucket="family")
        assert refused(s3.delete_object, Bucket="plain", Key="a", VersionId=version)
        assert refused(s3.delete_bucket_lifecycle, Bucket="plain")
        assert refused(s3.delete_bucket, Bucket="plain")
        gus.ask("POST", "/api/devices/lost", {"accessKeyId": key["accessKeyId"]})
        assert refused(s3.get_object, **copy)


def test_a_drive_opens_only_a_place_of_its_owner(home, node):
    hal, boss = new_member(node, "hal"), new_member(node, "boss", administrator=True)
    assert hal.call("POST", "/api/drives", {"name": "PC"}).status == 400
    grant = {"bucketId": home.family, "folder": "Été #1/", "access": "write"}
    node.asked("AllowBucketAccount", {"name": "hal", **grant})
    key = connect_drive(home.admin, account="hal", place="family/Été #1/")
    assert key["account"] == "hal" and key["url"].endswith("/dav/family/%C3%89t%C3%A9%20%231/")
    for visitor, place in ((hal, "family/"), (hal, ["x"]), (home.admin, "*/")):
        assert visitor.call("POST", "/api/drives", {"name": "PC", "place": place}).status == 400
    assert hal.call("POST", "/api/drives", {"name": "PC", "account": "boss"}).status == 403
    assert hal.call("GET", "/api/drives", account="boss").status == 403
    assert place_of(other := connect_drive(boss)) == "family/"
    assert hal.call("GET", "/api/drives/address", key=other["accessKeyId"]).status == 403
    node.asked("UpdateAccount", {"name": "hal", "disabled": True})
    assert home.admin.ask("GET", "/api/drives/address", key=key["accessKeyId"])["withoutBin"] == []


def test_drives_of_one_name_get_different_ids_up_to_the_members_limit(node):
    """200 of the 961 short endings are all but certain to collide."""
    ivy, _ = with_space(node, "ivy")
    made = [ivy.ask("POST", "/api/drives", {"name": "PC"}) for _ in range(ACCOUNT_KEYS_MAX)]
    assert len({key["accessKeyId"] for key in made}) == ACCOUNT_KEYS_MAX
    assert "more keys" in ivy.call("POST", "/api/drives", {"name": "PC"}).json["message"]


def test_a_drive_has_an_away_address_only_if_the_console_has_one(tmp_path):
    box = ConsoleNode(tmp_path)
    with box.running():
        box.claim()
        box.asked("CreateBucket", {"globalAlias": "family"})
        box.asked("SetPublicEndpoint", {"url": "https://s3.example.org"})
        home = connect_drive(logged_in(box))
        assert (home["reach"], home["others"]) == ("home", [])
    with box.config.open("a") as config:
        config.write('\n[console]\npublic_url = "https://box.example.org"\n')
    with box.running(lay_out=False):
        key = connect_drive(logged_in(box))
        assert (key["url"], key["reach"]) == ("https://box.example.org/dav/family/", "anywhere")
        assert key["others"] == [{"url": home["url"], "reach": "home"}]
        member, _ = with_space(box, "zoe")
        at_home = {"url": f"http://127.0.0.1:{box.admin_port}/dav/zoe-private/", "reach": "home"}
        away = {"url": "https://box.example.org/dav/zoe-private/", "reach": "anywhere"}
        assert connect_drive(member)["apps"] == away | {"others": [at_home]}


def test_the_registry_file_is_public_and_sets_only_the_two_limits(node):
    lines = Visitor(node).call("GET", "/static/explorer-limits.reg").body.split(b"\r\n")
    assert [line for line in lines if line and not line.startswith(b";")] == [
        b"Windows Registry Editor Version 5.00",
        rb"[HKEY_LOCAL_MACHINE\SYSTEM\CurrentControlSet\Services\WebClient\Parameters]",
        b'"FileSizeLimitInBytes"=dword:ffffffff',
        b'"FileAttributesLimitInBytes"=dword:%08x' % 50_000_000,
    ]
