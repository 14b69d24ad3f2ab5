"""Files on a drive: the clients' ways of saving, bodies, names, dates and listings."""

import io
import json
import socket
import subprocess
import sys
import zipfile
from contextlib import closing

import pytest

from tests.e2e.client import Client
from tests.support.waiting import until
from tests.web.console.dav.client import ENCRYPTED, EXPLORER, FINDER, Space, basic, date_body
from tests.web.console.dav.habits import AGENTS, DATE, explorer, finder, office, replay
from tests.web.s3.auth.policies import deny

CAFE, MAC_CAFE = "caf\u00e9", "cafe\u0301"


@pytest.fixture(scope="module")
def console(node):
    return Client(node)


def test_a_node_imports_no_drive_until_one_is_used():
    code = "import sys, garage_lite.server.listeners, garage_lite.web.console.routes"
    modules = subprocess.check_output([sys.executable, "-c", f"{code}; print(*sys.modules)"])
    assert b"console.app" in modules
    assert b"console.dav" not in modules and b"files.tree" not in modules


@pytest.mark.parametrize("is_encrypted", [False, True])
@pytest.mark.parametrize("habit", AGENTS)
def test_the_history_stays_with_the_document(space, console, habit, is_encrypted):
    if is_encrypted:
        space.s3("put_bucket_encryption", ServerSideEncryptionConfiguration=ENCRYPTED)
    saves, dav = [b"first", b"second" * 9000, b"third"], space.drive(AGENTS[habit])
    dav.ok("PUT", "a, b.doc", saves[0])
    for content in saves[1:]:
        replay(dav, habit, "a, b.doc", content)
    assert space.history("a, b.doc") == saves and dav.ok("GET", "a, b.doc").body == b"third"
    assert dav.names() == ["._a, b.doc"] * (habit is finder) + ["a, b.doc"]
    assert ("ServerSideEncryption" in space.s3("head_object", Key="a, b.doc")) == is_encrypted
    deleted = console.ask("GET", f"/api/objects/{space.id}/deleted")["objects"]
    assert "a, b.doc" not in [each["key"] for each in deleted]


def test_a_deletion_goes_to_the_bin_and_leaves_the_folder(space, console):
    space.store("one/file", "two/deep/file")
    space.dav.ok("DELETE", "one/file")
    space.dav.ok("DELETE", "two/deep")
    assert space.keys() == space.dav.names() == ["one/", "two/"]
    deleted = console.ask("GET", f"/api/objects/{space.id}/deleted")["objects"]
    assert [each["key"] for each in deleted] == ["one/file", "two/deep/file"]


def test_a_folder_that_is_deleted_file_by_file_is_one_row_of_the_bin(space, console):
    space.store("trip/a/1", "trip/a/2", "trip/b/1")
    for path in ("trip/a/1", "trip/a/2", "trip/a", "trip/b/1", "trip/b", "trip"):
        space.dav.ok("DELETE", path)
    rows = console.ask("GET", f"/api/objects/{space.id}/bin")["entries"]
    assert [each["files"] for each in rows] == [3] and not space.keys()


def test_a_save_by_rename_keeps_the_media_type(space):
    space.dav.ok("PUT", "page.html", b"old")
    replay(space.drive(AGENTS[office]), office, "page.html", b"new")
    assert space.s3("head_object", Key="page.html")["ContentType"].startswith("text/html")


def test_explorers_date_reaches_every_reader_and_every_copy(space, console, tmp_path):
    dav, at = space.drive(EXPLORER), f"/api/objects/{space.id}"
    dav.ok("MKCOL", "old")
    replay(dav, explorer, "old/a", b"content")
    version = space.s3("head_object", Key="old/a")["VersionId"]
    dav.ok("COPY", "old/a", to="old/b")
    space.s3("copy_object", Key="old/c", CopySource=f"{space.name}/old/a")
    replay(dav, explorer, "old/d", b"content")
    dav.ok("PUT", "old/e", b"by rclone", X_OC_Mtime="1000000000")
    dav.ok("PUT", "old/a", b"later")
    console.ask("POST", f"{at}/versions/restore", {"key": "old/a", "version": version})
    dav.ok("MOVE", "old", to="new")
    space.node.cli("export", space.name, str(tmp_path))
    listed = dav.properties("new")
    for key in (f"new/{name}" for name in "abcde"):
        assert listed[key]["getlastmodified"] == DATE == dav.properties(key)[key]["getlastmodified"]
        assert float(space.s3("head_object", Key=key)["Metadata"]["mtime"]) == 10**9
        assert next(tmp_path.rglob(key)).stat().st_mtime == 10**9
    files = [each for each in console.ask("GET", at, prefix="new/")["objects"] if each["size"]]
    assert [each["modified"] for each in files] == [10**12] * 5
    archive = zipfile.ZipFile(io.BytesIO(console.call("GET", f"{at}/zip", key="new/").body))
    assert {each.date_time[0] for each in archive.infolist() if each.file_size} == {2001}


def test_an_unreadable_date_changes_nothing(space):
    space.dav.ok("PUT", "a", b"", X_OC_Mtime="1000000000")
    body = space.dav.ok("PROPPATCH", "a", date_body("yesterday")).body
    assert b" 409 " in body and b" 200 " not in body
    assert space.dav.properties("a")["a"]["getlastmodified"] == DATE


@pytest.mark.parametrize("size", [0, 10, 3_000_000])
def test_a_short_body_stores_nothing(without_bin, size):
    dav, data = without_bin.drive(FINDER), bytes(size)
    dav.ok("PUT", "file", b"whole")
    for body in ([data], data):
        assert dav.status("PUT", "file", body, X_Expected_Entity_Length=size + 1) == 400
    assert dav.status("PUT", "file", [data, b"more"], X_Expected_Entity_Length=size) == 400
    head = f"PUT {dav.url('file')} HTTP/1.1\r\nHost: a\r\nAuthorization: {basic(*dav.login)}\r\n"
    for start in (
        f"Content-Length: {size + 1}\r\n",
        f"Transfer-Encoding: chunked\r\n\r\n{size:x}1",
    ):
        with socket.create_connection(("127.0.0.1", dav.node.admin_port)) as connection:
            connection.sendall(f"{head}{start}\r\n".encode() + data)
    until(lambda: dav.node.log.read_text().count(f"PUT {dav.url('file')} ") == 6)
    assert dav.ok("GET", "file").body == b"whole"


def test_bad_requests_change_nothing(space):
    space.store("in/file")
    dav, login = space.dav, basic(*space.dav.login)
    for status, method, path, body, headers in [
        (400, "PUT", "in/file", b"x", {"Content_Range": "bytes 0-0/7"}),
        (400, "PUT", "in/file", b"x", {"Content_Encoding": "gzip"}),
        (400, "PUT", "in/file", b"x", {"Content_MD5": "A" * 22 + "=="}),
        (400, "PUT", "in/file", b"x", {"If": "(<unclosed"}),
        (413, "PUT", "in/file", b"x", {"X_Expected_Entity_Length": 10**18}),
        (412, "PUT", "in/file", b"x", {"If_Unmodified_Since": DATE}),
        (412, "PUT", "in/new", b"x", {"If_Match": "*"}),
        (405, "PUT", "in", b"x", {}),
        (409, "PUT", "missing/file", b"x", {}),
        (409, "MKCOL", "in/file/folder", None, {}),
        (414, "PUT", "x" * 1025, b"x", {}),
        (414, "MKCOL", "x" * 1024, None, {}),
        (403, "DELETE", "", None, {}),
        (400, "DELETE", "in", None, {"Depth": "0"}),
        (403, "MOVE", "in", None, {"to": "in/inside"}),
        (403, "MOVE", "in/file", None, {"to": "in"}),
        (403, "MOVE", "in/file", None, {"to": "in/file"}),
        (404, "MOVE", "missing", None, {"to": "in"}),
        (412, "MOVE", "in/file", None, {"to": "new", "If_Match": '"other"'}),
        (400, "MOVE", "in/file", None, {"Destination": "/elsewhere"}),
        (400, "PROPFIND", "", '<!DOCTYPE a [<!ENTITY b "c">]><propfind xmlns="DAV:"/>', {}),
        (413, "PROPFIND", "", " " * 100_000, {}),
        (405, "POST", "in/file", b"x", {}),
    ]:
        assert dav.status(method, path, body, **headers) == status, (method, path, headers)
    for path in ("in/../in", "in/%2E", "in%2Ffile", "in/#part", "%FF", "%00"):
        assert dav.send("DELETE", dav.url("") + path, Authorization=login).status == 400
    assert space.keys() == ["in/file"] and space.history("in/file") == [b"in/file"]


def test_a_name_is_found_in_either_unicode_form(space):
    space.store(f"{CAFE}/{MAC_CAFE}/{CAFE}")
    dav, folder = space.drive(FINDER), f"{MAC_CAFE}/{MAC_CAFE}"
    assert dav.status("PUT", f"{folder}/{MAC_CAFE}", b"new") == 204
    assert dav.status("PUT", f"{folder}/{MAC_CAFE}2", b"new") == 201
    assert dav.status("MKCOL", MAC_CAFE) == 405
    assert space.keys() == [f"{CAFE}/{MAC_CAFE}/{CAFE}{end}" for end in ("", "2")]
    assert dav.names(folder) == [f"{folder}/{CAFE}", f"{folder}/{CAFE}2"]
    assert dav.ok("GET", f"{folder}/{MAC_CAFE}2").body == b"new"
    assert space.dav.status("MOVE", folder, to=f"{CAFE}/{CAFE}") == 201
    assert space.keys()[0] == f"{CAFE}/{CAFE}/{CAFE}"


def test_a_listing_has_only_what_a_path_can_name(space):
    odd = "<&>\"'%41 #?+\x01"
    space.store("a", "a/file", "a//file", "a/../file", "/file", odd)
    assert space.dav.names() == [odd, "a/"] and space.dav.ok("GET", odd).body == odd.encode()
    assert space.dav.names("", "infinity") == [odd, "a/", "a/file"]
    assert b"%3C" in space.dav.ok("PROPFIND").body  # GNOME needs upper case.


def test_a_folder_that_may_not_be_listed_is_neither_empty_nor_missing(space):
    space.store("secret/file")
    statement = deny("*", "s3:ListBucket", StringLike={"s3:prefix": "secret/*"})
    statement["Resource"] = f"arn:aws:s3:::{space.name}"
    space.s3("put_bucket_policy", Policy=json.dumps({"Statement": [statement]}))
    reader, writer = (space.drive(key=space.new_key(each)) for each in ("read", "write"))
    assert reader.names() == ["secret/"] and reader.status("PROPFIND", "secret", Depth="1") == 403
    writer.ok("PUT", "new", b"x")
    assert {writer.status("PROPFIND", each, Depth="1") for each in ("", "new", "none")} == {403}


def test_a_browser_runs_no_file(space):
    space.dav.ok("PUT", "page.html", b"<script>")
    headers = space.dav.ok("GET", "page.html").headers
    assert headers["Content-Type"] == "application/octet-stream"
    assert "attachment" in headers["Content-Disposition"]
    assert "sandbox" in headers["Content-Security-Policy"]
    assert space.s3("head_object", Key="page.html")["ContentType"].startswith("text/html")


def test_the_quota_is_enforced_and_told_to_all_but_finder(space):
    space.node.cli("bucket", "set-quotas", space.name, "--max-size", "100000")
    space.dav.ok("PUT", "file", bytes(60_000))
    dav, names = space.drive(FINDER), ("quota-available-bytes", "quota-used-bytes")
    assert [*space.dav.properties("", "0", *names)[""].values()] == ["40000", "60000"]
    assert dav.properties("", "0", *names) == {"": {}}
    assert dav.status("PUT", "more", bytes(60_000)) == dav.status("COPY", "file", to="b") == 507
    assert space.keys() == ["file"]


def test_object_lock_keeps_every_version(node):
    with closing(Space(node, ObjectLockEnabledForBucket=True)) as space:
        space.store("in/held", "other/file", "doc")
        space.s3("put_object_legal_hold", Key="in/held", LegalHold={"Status": "ON"})
        replay(space.drive(AGENTS[office]), office, "doc", b"saved")
        dav = space.drive(FINDER)
        assert dav.status("MOVE", "in/held", to="b") == dav.status("MOVE", "in", to="other") == 403
        assert space.keys() == ["doc", "in/held", "other/file"]
        dav.ok("PUT", "in/held", b"new")
        dav.ok("DELETE", "in")
        assert space.history("in/held") == [b"in/held", b"new"]


@pytest.mark.tier("slow")
def test_a_file_can_exceed_the_limit_of_an_s3_put(without_bin):
    dav, block = without_bin.drive(FINDER), bytes(1 << 20)
    size = 5121 * len(block) + 3
    dav.ok("PUT", "film", [block] * 5121 + [b"end"], X_Expected_Entity_Length=size)
    dav.ok("MOVE", "film", to="moved")
    assert dav.ok("GET", "moved", Range=f"bytes={size - 4}-").body == b"\0end"
