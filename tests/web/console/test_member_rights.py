"""Tests what members find in listings, searches and archives. tests/rights/ has their rights."""

import base64
import io
import json
import re
import zipfile
from types import SimpleNamespace

import pytest

from tests.e2e.browser import PASSWORD
from tests.support.waiting import until
from tests.web.console.folder_jobs import job_fields, run_job
from tests.web.console.visitor import Visitor, link_status, new_member


@pytest.fixture(scope="module")
def home(node):
    """Ann can write in family/ann/, and read family/common/."""
    admin, ann = Visitor(node), new_member(node, "ann", createBucket=True, quota=10**6)
    admin.log_in("", PASSWORD)
    ids = {n: node.asked("CreateBucket", {"globalAlias": n})["id"] for n in ("family", "hidden")}
    for folder, access in (("/ann", "write"), ("common/", "read")):
        grant = {"bucketId": ids["family"], "folder": folder, "access": access}
        node.asked("AllowBucketAccount", {"name": "ann", **grant})
    for bucket in ids.values():
        for folder in ("ann", "anne", "common"):
            admin.ask("PUT", f"/api/objects/{bucket}/content", b"x", key=f"{folder}/file")
    return SimpleNamespace(admin=admin, ann=ann, files=f"/api/objects/{ids['family']}", **ids)


def test_a_search_of_all_buckets_covers_only_the_members_folders(home):
    found = home.ann.ask("GET", "/api/search", search="FILE")
    assert found["next"] is None and list(found["buckets"]) == [home.family]
    keys = {each["key"] for each in found["buckets"][home.family]["entries"]}
    assert "common/file" in keys and {key.split("/")[0] for key in keys} <= {"ann", "common"}
    later = {"search": "file", "from": max(home.family, home.hidden)}
    assert min(home.admin.ask("GET", "/api/search", **later)["buckets"]) == later["from"]
    for query in ({"search": " "}, {"search": "file", "from": "x"}):
        assert home.ann.call("GET", "/api/search", **query).status == 400


def test_the_top_of_a_bucket_shows_only_the_members_folders(home):
    ann, files = home.ann, home.files
    assert ann.ask("GET", files)["folders"] == ["ann/", "common/"]
    assert [e["key"] for e in ann.ask("GET", f"{files}/sorted")["entries"]] == ["ann/", "common/"]
    found = ann.ask("GET", f"{files}/sorted", search="file")["entries"]
    assert {each["key"].partition("/")[0] for each in found} == {"ann", "common"}
    assert ann.call("GET", f"{files}/zip").status == 403
    for kind, key in (("folder", ""), ("upload", "common/")):
        body = {"kind": kind, "seconds": 60, "limitBytes": int(kind == "upload")}
        assert ann.call("POST", f"{files}/links", body, key=key).status == 403
    for kind, source in (("copy", "anne/"), ("move", "common/")):
        job = job_fields(kind, source, "ann/taken/")
        assert ann.call("POST", f"{files}/jobs", job).status == 403
    assert ann.call("POST", f"{files}/delete", {"folder": "common/"}).status == 403
    for operation in ("ListBuckets", "ListBucketsInfo"):
        (shown,) = ann.ask("GET", f"/v2/{operation}")
        assert shown["globalAliases"] == ["family"] and "bytes" not in shown
    assert ann.call("GET", "/v2/GetBucketInfo", id=home.hidden).status == 403


def test_a_typed_name_finds_only_the_members_folders(home):
    body = {"paths": ["family/ann ", "anne", "anne "], "typed": True}
    found = home.ann.ask("POST", f"{home.files}/folders/find", body)["folders"]
    assert [tuple(each.values()) for each in found] == [("ann/", True), *[("anne/", False)] * 2]
    assert home.ann.call("POST", f"/api/objects/{home.hidden}/folders/find", body).status == 403


def test_a_limited_writer_renames_and_restores_but_deletes_no_version(home, node):
    space = {"globalAlias": "cleos", "permanentDelete": False}
    cleo = new_member(node, "cleo", createBucket=True, quota=100, space=space)
    (bucket,) = cleo.ask("GET", "/v2/ListBuckets")
    assert not bucket["member"]["folders"][0]["deleteVersions"]
    files = f"/api/objects/{bucket['id']}"
    cleo.ask("PUT", f"{files}/content", b"x", key="a")
    assert run_job(cleo, files, "move", "a", "b")["files"] == 1
    cleo.ask("POST", f"{files}/delete", {"keys": ["b"]})
    last = cleo.ask("GET", f"{files}/versions", key="b")["versions"][-1]
    version = {"key": "b", "version": last["version"]}
    assert cleo.call("POST", f"{files}/versions/delete", version).status == 403
    for name, fields in (("EmptyBucket", {}), ("SetBucketVersioning", {"enabled": False})):
        assert cleo.call("POST", f"/v2/{name}", {"bucketId": bucket["id"], **fields}).status == 403
    assert cleo.ask("POST", f"{files}/deleted/restore", version) == {"restored": True}
    own = cleo.ask("POST", "/v2/CreateBucket", {"globalAlias": "cleos-own"})
    assert own["versioning"] == "Enabled" and len(own["lifecycleRules"]) == 1
    assert own["lifecycleRules"][0]["AbortIncompleteMultipartUpload"] == {"DaysAfterInitiation": 7}
    key = cleo.ask("POST", "/v2/CreateKey", {"permanentDelete": False})
    assert "s3:DeleteObjectVersion" in key["policy"] and len(key["identityBuckets"]) == 2


def test_a_deny_holds_in_archives_copies_and_links(home, node):
    rules = [
        {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::hidden/*"},
        {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::*/anne/f*"},
    ]
    eve = new_member(node, "eve", policy=json.dumps({"Statement": rules[:1]}))
    files = f"/api/objects/{home.hidden}"
    link = eve.ask("POST", f"{files}/links", {"seconds": 600}, key="anne/file")
    assert link_status(node, link) == 200
    node.asked("UpdateAccount", {"name": "eve", "policy": json.dumps({"Statement": rules})})
    assert link_status(node, link) == 404 and eve.ask("GET", "/api/links")[0]["suspended"]
    assert not eve.ask("GET", "/api/session")["createsBuckets"]
    with zipfile.ZipFile(io.BytesIO(eve.call("GET", f"{files}/zip").body)) as archive:
        *names, report = archive.namelist()
        assert names == ["hidden/ann/file", "hidden/common/file"]
        assert b"anne/file" in archive.read(report)
    copied = run_job(eve, files, "copy", "anne/", "mine/")
    assert copied["files"] == 0 and len(copied["problems"]) == 1
    assert re.search(r"eve +\(whole bucket\)", node.cli("bucket", "info", "hidden"))


def test_a_search_and_the_bin_hide_what_a_member_may_not_list(node, home):
    made = node.asked("CreateBucket", {"globalAlias": "searched"})["id"]
    node.asked("SetBucketVersioning", {"bucketId": made, "enabled": True})
    deny = {"Effect": "Deny", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::searched"}
    deny["Condition"] = {"StringLike": {"s3:prefix": "b/secret/*"}}
    sam = new_member(node, "sam", policy=json.dumps({"Statement": [deny]}))
    for folder in ("b/", "d/e/"):
        grant = {"name": "sam", "bucketId": made, "folder": folder, "access": "read"}
        node.asked("AllowBucketAccount", grant)
    at, keys = f"/api/objects/{made}", ["a/x", "b/secret/x", "b/x", "d/e/x", "d/x"]
    for key in keys:
        home.admin.ask("PUT", f"{at}/content", b"x", key=key)
    found = sam.ask("GET", f"{at}/sorted", search="X")
    assert ([each["key"] for each in found["entries"]], found["read"]) == (["b/x", "d/e/x"], 2)
    assert b"secret" not in sam.call("GET", f"{at}/zip", key="b/").body
    everything = json.dumps({"folder": "", "search": "x", "except": ["d/e/x"]})
    archive = sam.call("POST", f"{at}/zip", form={"everything": everything}).body
    assert zipfile.ZipFile(io.BytesIO(archive)).namelist() == ["searched/b/x"]
    home.admin.ask("POST", f"{at}/delete", {"keys": keys})
    assert [each["key"] for each in sam.ask("GET", f"{at}/deleted")["objects"]] == ["b/x", "d/e/x"]
    rows = sam.ask("GET", f"{at}/bin")["entries"]
    assert sorted(each["key"].split()[1] for each in rows) == ["b/x", "d/e/x"]
    for folder in ("a/", "b/secret/"):
        assert sam.call("GET", f"{at}/bin", folder=folder).status == 403
    for bad in ({"deletion": "job-1"}, {"from": "x"}, {"afterRank": "g"}, {"folder": "b"}):
        assert sam.call("GET", f"{at}/bin", **bad).status == 400


def test_no_malformed_position_or_search_costs_the_file_index(node, home):
    def status(route, **query):
        return home.admin.call("GET", f"{home.files}/{route}", **query).status

    until(lambda: home.admin.ask("GET", f"{home.files}/size")["isWhole"])
    refused = [{"from": each} for each in ("x", ".A", ".!!!!", ".é", "....")]
    for route in ("sorted", "bin"):
        for query in (*refused, {"afterRank": "0"}, {"afterRank": "é"}):
            assert status(route, **query) == 400, (route, query)
        for rank in ("00", "01", "ff" * 900):
            assert status(route, afterRank=rank, afterName="\0") == 200
        for words in ("\0", " ", "/", "\u0301", b"\xff", "\ufdfa" * 300):
            assert status(route, search=words) == 200
    for position in (b"\0", b"\1\0", b"\1\xff\0", b"\2ann/\xff", b"\3", b"\xff" * 3000):
        token = "." + base64.urlsafe_b64encode(position).decode()
        for words in ("", "n"):
            assert status("sorted", search=words, **{"from": token}) == 200
    assert status("bin", deletion=f"job-{'9' * 18}-{'9' * 18}", **{"from": ".6600."}) == 200
    assert status("size", **{"from": "x"}) == 400
    assert "will be built again" not in node.log.read_text()
