"""Calls every declared operation and console route as a member."""

import base64
import io
import json
import re
import zipfile
from types import SimpleNamespace

import pytest

from garage_lite.core.store.bucket_settings import SETTINGS
from garage_lite.services.operations import OPERATIONS
from garage_lite.web.console.routes import MODULES
from tests.e2e.browser import PASSWORD
from tests.support.waiting import until
from tests.web.console.reserved import ADMIN_OPERATIONS, ADMIN_ROUTES, PUBLIC_ROUTES
from tests.web.console.visitor import PASSWORD as OWN_PASSWORD
from tests.web.console.visitor import Visitor, link_status, new_member

ROUTES = {f"{r.method}:{r.path}": r for module in MODULES for r in module.ROUTES}
PERSONAL = """
    GET:/api/session GET:/api/sessions DELETE:/api/sessions/{id} POST:/api/password
    GET:/api/second-factor POST:/api/second-factor DELETE:/api/second-factor
    GET:/api/endpoints GET:/api/endpoints/sites GET:/api/endpoints/applications
    POST:/api/objects/{bucket}/folders/find
    GET:/api/jobs GET:/api/jobs/{job} DELETE:/api/jobs/{job} POST:/api/jobs/{job}/cancel
    GET:/api/search GET:/api/links DELETE:/api/links/{link}
    GET:/api/devices POST:/api/devices POST:/api/devices/lost POST:/api/objects/{bucket}/bin/empty
    GET:/api/drives POST:/api/drives GET:/api/drives/address GET:/api/full-quotas
    GET:/api/mass-changes POST:/api/mass-changes/answer
"""
READS = """GET: GET:/sorted GET:/size GET:/content GET:/versions GET:/deleted GET:/bin GET:/zip
    POST:/zip POST:/zip/check POST:/present POST:/targets POST:/links"""
WRITES = """PUT:/content POST:/copy POST:/move POST:/delete POST:/uploads GET:/uploads/{upload}
    DELETE:/uploads/{upload} PUT:/uploads/{upload}/parts/{number} POST:/uploads/{upload}/complete
    POST:/versions/restore POST:/versions/delete POST:/deleted/restore
    POST:/jobs POST:/jobs/preview"""
ON_THUMBNAILS = " ".join(f"{m}:/api/objects/{{bucket}}/thumbnail" for m in ("GET", "POST", "PUT"))
"""objects/test_thumbnails.py checks who may use them."""
ON_FILES = {
    each.replace(":", ":/api/objects/{bucket}"): each for each in f"{READS} {WRITES}".split()
}
ON_BUCKETS = {
    "UpdateBucket": {"websiteAccess": {"enabled": False}},
    "AddBucketAlias": {"globalAlias": "second-name"},
    "RemoveBucketAlias": {"globalAlias": "second-name"},
    "SetBucketVersioning": {"enabled": True},
    "GetBucketVersionUsage": None,
    "EmptyBucket": {},
    "DeleteBucket": None,
}
ON_KEYS = {"GetKeyInfo": None, "GetKeyLastUse": None, "UpdateKey": {"name": "x"}, "DeleteKey": None}
ON_RESTORES = ["RestoreBucket", "ListBucketRestores", "CancelBucketRestore"]
"""test_going_back.py checks who may use them."""
OTHERS = "ListBuckets ListBucketsInfo GetBucketInfo CreateBucket ListKeysInfo CreateKey"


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


def test_every_operation_and_route_has_a_rule():
    ruled = [*ADMIN_OPERATIONS.split(), *OTHERS.split(), *ON_BUCKETS, *ON_KEYS, *ON_RESTORES]
    assert sorted(ruled) == sorted(OPERATIONS)
    levels = {
        "ADMIN": ADMIN_ROUTES,
        "PUBLIC": PUBLIC_ROUTES,
        "MEMBER": " ".join([PERSONAL, ON_THUMBNAILS, *ON_FILES]),
    }
    expected = {name: level for level, names in levels.items() for name in names.split()}
    assert {name: route.access.name for name, route in ROUTES.items()} == expected


def test_the_declarations_give_members_no_more():
    rules = {name: each.members for name, each in OPERATIONS.items() if each.members}
    assert rules.keys().isdisjoint(ADMIN_OPERATIONS.split())
    when_full = {name for name, rule in rules.items() if rule.when_full}
    removals = {"RemoveBucketAlias", "EmptyBucket", "DeleteBucket", "DeleteKey"}
    assert when_full == {*removals, *ON_RESTORES, "SetBucketVersioning"}
    changed = {each.json_name for each in SETTINGS if each.member_action}
    assert changed == {"websiteConfig", "websiteCacheSeconds", "corsRules", "lifecycleRules"}


def test_what_is_for_administrators_is_refused(home):
    calls = [(OPERATIONS[name].method, f"/v2/{name}") for name in ADMIN_OPERATIONS.split()]
    calls += [each.replace("{bucket}", home.family).split(":") for each in ADMIN_ROUTES.split()]
    for method, path in [
        *calls,
        ("GET", "/metrics"),
        ("GET", "/v1/status"),
        ("GET", "/v1/key?list"),
    ]:
        answer = home.ann.call(method, path)
        assert answer.status == 403 and b"account is not allowed" in answer.body, path


def on_file(visitor, name, bucket, folder):
    method, path = name.format(bucket=bucket, upload="0" * 32, number=1).split(":")
    key = f"{folder}file"
    body = {"key": key, "version": "null", "size": 1, "seconds": 60, "etags": ["x"]}
    body |= {"items": [{"from": key, "to": key + "2"}]}
    body |= {"kind": "move", "to": folder, "name": "file3"} if "/jobs" in path else {}
    body |= {} if path.endswith("restore") else {"keys": [key]}
    query = {"key": folder if "/zip" in path else key, "prefix": folder, "folder": folder}
    form = {"names": '["file"]'} if ROUTES[name].form else None
    answer = visitor.call(method, path, None if method == "GET" else body, form=form, **query)
    if path.endswith("/jobs") and answer.status == 200:
        visitor.ended(answer.json["job"])
    return answer.status


@pytest.mark.parametrize("name", ON_FILES)
def test_a_file_route_works_only_in_the_members_folders(home, name):
    home.admin.ask("PUT", f"{home.files}/content", b"x", key="ann/file")
    assert on_file(home.ann, name, home.hidden, "ann/") == 403
    assert on_file(home.ann, name, home.family, "anne/") == 403
    reads = ON_FILES[name] in READS.split()
    assert on_file(home.ann, name, home.family, "common/") == (200 if reads else 403)
    assert on_file(home.ann, name, home.family, "ann/") in ((200,) if reads else (200, 400, 404))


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
    for route, source in (("copy", "anne/"), ("move", "common/")):
        items = {"items": [{"from": source, "to": "ann/taken/"}]}
        assert ann.call("POST", f"{files}/{route}", items).status == 403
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
    assert cleo.ask("POST", f"{files}/move", {"items": [{"from": "a", "to": "b"}]})["files"] == 1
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


def test_a_bucket_operation_works_only_on_the_members_own(home):
    own = home.ann.ask("POST", "/v2/CreateBucket", {"globalAlias": "anns"})["id"]
    assert home.ann.call("POST", "/v2/UpdateBucket", {"quotas": {}}, id=own).status == 403
    for name, fields in ON_BUCKETS.items():
        operation = OPERATIONS[name]
        for bucket, status in ((home.hidden, 403), (home.family, 403), (own, 200)):
            body = fields if operation.query else fields | {"bucketId": bucket}
            answer = home.ann.call(
                operation.method,
                f"/v2/{name}",
                body,
                id=bucket,
                bucketId=bucket,
                password=OWN_PASSWORD,
            )
            assert answer.status == status, (name, answer)


def test_keys_links_and_sessions_are_only_the_members_own(home, node):
    ann, bob = home.ann, new_member(node, "bob")
    assert bob.call("POST", "/v2/CreateBucket", {"globalAlias": "bobs"}).status == 403
    for fields in ({"account": "ann"}, {"allow": {"createBucket": True}}):
        assert bob.call("POST", "/v2/CreateKey", fields).status == 403
    own, plain = (
        each.ask("POST", "/v2/CreateKey", {})["accessKeyId"] for each in (ann, home.admin)
    )
    link = ann.ask("POST", f"{home.files}/links", {"seconds": 600}, key="common/file")
    assert bob.ask("GET", "/v2/ListKeysInfo") == bob.ask("GET", "/api/links") == []
    assert bob.call("GET", "/api/endpoints/applications", key=own, path="family").status == 403
    assert bob.call("DELETE", f"/api/links/{link['id']}").status == 404
    assert bob.call("DELETE", f"/api/sessions/{ann.ask('GET', '/api/session')['id']}").status == 404
    assert len(bob.ask("GET", "/api/sessions")) == 1
    for name, body in ON_KEYS.items():
        for who, key, status in ((bob, own, 403), (ann, plain, 403), (ann, own, 200)):
            assert who.call(OPERATIONS[name].method, f"/v2/{name}", body, id=key).status == status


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
    copied = eve.ask("POST", f"{files}/copy", {"items": [{"from": "anne/", "to": "mine/"}]})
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
