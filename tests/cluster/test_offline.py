"""Tests that the console of a real node without a quorum shows its own copy, and nothing else."""

import http.client
import io
import json
import os
import time
import zipfile
from contextlib import closing

import pytest

from tests.cluster.offline import claim, wait_for_complete_copy
from tests.cluster.processes import process_cluster
from tests.support.process import Key
from tests.web.console.visitor import Visitor, link_status, new_member

pytestmark = pytest.mark.timeout(600)

BIG = os.urandom(2_500_000)


@pytest.fixture(autouse=True)
def on_loopback(monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)


def refusal(answer):
    assert answer.status == 503, answer
    return answer.json.get("cause")


def console_get(visitor, path, **more):
    headers = {"Cookie": visitor.cookie, "X-Garage-Lite": "1", **more}
    with closing(http.client.HTTPConnection("127.0.0.1", visitor.node.admin_port)) as link:
        link.request("GET", path, headers=headers)
        reply = link.getresponse()
        return reply, json.load(reply)


def through_a_proxy(visitor, path):
    reply, body = console_get(visitor, path, **{"X-Forwarded-For": "192.168.1.9"})
    return reply.status, body.get("cause")


def banner(visitor):
    return json.loads(
        console_get(visitor, "/api/session")[0].getheader("X-Garage-Lite-Offline", "null")
    )


def check_reading(visitor, bucket):
    path = f"/api/objects/{bucket}"
    (listed,) = (each for each in visitor.ask("GET", "/v2/ListBucketsInfo") if each["id"] == bucket)
    assert listed["objects"] == visitor.ask("GET", "/v2/GetBucketInfo", id=bucket)["objects"] == 2
    assert visitor.ask("GET", "/v2/GetBucketVersionUsage", bucketId=bucket)["oldVersions"] == 2
    places = visitor.ask("GET", "/api/places", bucket=bucket)["places"]
    assert bucket in [each["id"] for each in places]
    assert len(visitor.ask("GET", path, prefix="a/")["objects"]) == 2
    assert visitor.ask("GET", "/api/search", search="big")["buckets"][bucket]["total"] == 1
    assert b"a/big" in visitor.call("GET", f"{path}/sorted", folder="a/", sort="size").body
    assert visitor.ask("GET", f"{path}/size", folder="a/")["files"] == 2
    assert b"gone" in visitor.call("GET", f"{path}/bin").body
    assert visitor.call("GET", f"{path}/content", key="a/big").body == BIG
    old = visitor.ask("GET", f"{path}/versions", key="a/note")["versions"][1]["version"]
    assert visitor.call("GET", f"{path}/content", key="a/note", version=old).body == b"first"
    visitor.ask("POST", f"{path}/zip/check", {"names": ["big"]}, key="a/")
    with zipfile.ZipFile(io.BytesIO(visitor.call("GET", f"{path}/zip", key="a/").body)) as archive:
        found = {name: archive.read(name) for name in archive.namelist()}
    assert found == {"a/big": BIG, "a/note": b"second"}


def check_changes_are_refused(visitor, bucket):
    path = f"/api/objects/{bucket}"
    answers = [
        visitor.call("PUT", f"{path}/content", b"new", key="new"),
        visitor.call("PUT", f"{path}/thumbnail", b"image", key="a/big"),
        visitor.call("POST", f"{path}/delete", {"keys": ["a/big"]}),
        visitor.call("POST", f"{path}/jobs", {"kind": "delete", "keys": ["a/"]}),
        visitor.call("POST", f"{path}/links", {"seconds": 900}, key="a/big"),
        visitor.call("POST", "/v2/CreateBucket", {"globalAlias": "new"}),
        visitor.call("POST", "/v2/CreateKey", {}),
    ]
    assert set(map(refusal, answers)) == {"offline_read_only"}


def test_a_home_reads_its_files_while_the_others_are_silent(tmp_path):
    with process_cluster(tmp_path) as cluster:
        cluster.start()
        home, *others = cluster.nodes
        owner, ann = claim(home), new_member(home, "ann", createBucket=True, quota=10**8)
        boss = new_member(home, "boss", administrator=True)
        code, *_ = boss.add_factor().json["recoveryCodes"]
        home.asked("SetNewBucketEncryption", {"enabled": True})
        private = owner.ask("POST", "/v2/CreateBucket", {"globalAlias": "private"})["id"]
        bucket = ann.ask("POST", "/v2/CreateBucket", {"globalAlias": "photos"})["id"]
        assert owner.ask("GET", "/v2/GetBucketInfo", id=bucket)["encryption"]
        path, key = f"/api/objects/{bucket}", ann.ask("POST", "/v2/CreateKey", {})
        files = [("a/big", BIG), ("a/note", b"first"), ("a/note", b"second"), ("gone", b"x")]
        for name, content in files:
            ann.ask("PUT", f"{path}/content", content, key=name)
        ann.ask("POST", f"{path}/delete", {"keys": ["gone"]})
        link = ann.ask("POST", f"{path}/links", {"seconds": 900}, key="a/note")
        cluster.until(lambda: ann.ask("GET", f"{path}/size")["isWhole"])  # It has an index.
        written_ms = wait_for_complete_copy(cluster, home)
        assert banner(owner) is None

        for node in others:
            node.freeze()
        cut_ms = time.time() * 1000
        cluster.until(lambda: home.connections() == 0)
        assert banner(owner) == {"obstacle": "offline_off", "since": None}
        assert owner.call("GET", path).status == ann.status == 503
        setting = {"variable": "offline-reading", "value": "1"}
        owner.ask("POST", "/v2/SetWorkerVariable", setting, node="self")
        since_ms = banner(ann)["since"]
        assert written_ms <= since_ms <= cut_ms

        home.kill()
        home.start()
        ann, boss = Visitor(home), Visitor(home)
        assert ann.log_in("ann", "wrong").status == 403
        assert ann.log_in("ann").status == boss.log_in("boss", code=code).status == 303
        assert 0 < banner(ann)["since"] <= since_ms
        assert ann.ask("GET", "/api/session")["inCluster"]
        for visitor in (ann, boss, owner):
            begun = time.monotonic()
            check_reading(visitor, bucket)
            check_changes_are_refused(visitor, bucket)
            assert time.monotonic() - begun < 10, "a request has waited for a quorum"
            assert through_a_proxy(visitor, path) == (503, "offline_remote")
        assert ann.call("GET", f"/api/objects/{private}").status == 403
        assert [each["id"] for each in ann.ask("GET", "/v2/ListBucketsInfo")] == [bucket]
        # An account may have been revoked, so it gets no secret and can't administer the box.
        assert refusal(ann.call("GET", "/v2/GetKeyInfo", id=key["accessKeyId"]))
        assert refusal(boss.call("POST", "/v2/SetWorkerVariable", setting, node="self"))
        assert owner.ask("GET", "/v2/GetClusterHealth")["status"] == "unavailable"

        with home.s3_client(Key.of(key)) as client:
            assert client.call("GET", "photos", "a/note").status == link_status(home, link) == 503
        with pytest.raises(AssertionError, match="ServiceUnavailable"):
            home.asked("ListBucketsInfo")

        for node in others:
            node.thaw()
        cluster.until(lambda: banner(owner) is None)
        cluster.until(lambda: ann.call("PUT", f"{path}/content", b"3", key="a/note").status == 200)
        assert ann.call("GET", f"{path}/content", key="a/note").body == b"3"


def test_a_box_without_a_full_copy_says_so(tmp_path):
    with process_cluster(tmp_path, count=4) as cluster:
        cluster.start()
        home, *others = cluster.nodes
        owner, ann = claim(home), new_member(home, "ann")
        bucket = owner.ask("POST", "/v2/CreateBucket", {"globalAlias": "photos"})["id"]
        home.cli("worker", "set", "offline-reading", "1")
        for node in others:
            node.kill()
        cluster.until(lambda: home.connections() == 0)
        assert refusal(owner.call("GET", f"/api/objects/{bucket}")) == "offline_partial"
        assert b"show the files by itself" in ann.log_in("ann").body
