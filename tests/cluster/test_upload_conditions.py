"""The conditions of the console's uploads, in each consistency mode and during an upgrade."""

import http.client
from contextlib import closing
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest

from tests.cluster.offline import claim
from tests.cluster.processes import ProcessCluster
from tests.release.archives import PREVIOUS_RELEASE
from tests.release.nodes import TreeNode
from tests.release.released_code import shared_tree
from tests.web.console.visitor import new_member

pytestmark = pytest.mark.timeout(600)
CAFE, MAC_CAFE = "caf\u00e9", "cafe\u0301"


@pytest.fixture(scope="module", params=["consistent", "degraded", PREVIOUS_RELEASE])
def home(request, tmp_path_factory):
    """Three nodes. The parameter is their mode, or the release of all but the first."""
    cluster = ProcessCluster([TreeNode(tmp_path_factory.mktemp("node")) for _ in range(3)])
    first = cluster.nodes[0]
    for node in cluster.nodes:
        if request.param in ("consistent", "degraded"):
            node.extra_settings = f'consistency_mode = "{request.param}"\n'
            node.configure()
        elif node is not first:
            node.tree = shared_tree(request.param, tmp_path_factory)
    try:
        cluster.start()
        bucket = first.asked("CreateBucket", {"globalAlias": "family"})["id"]
        at = f"/api/objects/{bucket}"
        yield SimpleNamespace(node=first, owner=claim(first), bucket=bucket, at=at)
    finally:
        cluster.stop()


def target(home, key):
    return home.owner.ask("POST", f"{home.at}/targets", {"keys": [key]})[0]


def sent(home, key, content, **query):
    return home.owner.call("PUT", f"{home.at}/content", content, key=key, **query).status


def content_of(home, key):
    return home.owner.call("GET", f"{home.at}/content", key=key).body


def test_a_file_is_replaced_only_as_the_request_says(home):
    assert sent(home, CAFE, b"first", replaces="", token="one") == 200
    token = target(home, MAC_CAFE)["token"]
    assert token == "one" and target(home, MAC_CAFE)["key"] == CAFE
    for key, replaces in ((CAFE, ""), (CAFE, "other"), (MAC_CAFE, ""), (MAC_CAFE, token)):
        assert sent(home, key, bytes(8 << 20), replaces=replaces) == 412
    assert content_of(home, CAFE) == b"first"
    assert sent(home, CAFE, bytes(5000), replaces=token, token="two") == 200
    assert sent(home, CAFE, b"late", replaces=token) == 412
    assert sent(home, CAFE, b"from an older page") == 200
    assert content_of(home, CAFE) == b"from an older page"


def test_a_completion_has_the_same_condition_and_can_be_repeated(home):
    def completion(content):
        query = {"key": "film", "replaces": ""}
        begun = home.owner.ask("POST", f"{home.at}/uploads", {"size": 1}, **query)
        path = f"{home.at}/uploads/{begun['id']}"
        body = {"etags": [home.owner.ask("PUT", f"{path}/parts/1", content, **query)["etag"]]}
        return lambda: home.owner.call("POST", f"{path}/complete", body | {"size": 1}, **query)

    first, second = completion(b"1"), completion(b"2")
    assert [each().status for each in (first, second, first)] == [200, 412, 200]
    assert content_of(home, "film") == b"1"


def test_the_longest_names_can_be_looked_up(home):
    key = "\u1ec7" * 341
    assert target(home, key) == {"key": key, "token": None}
    assert sent(home, key, b"1", replaces="") == 200


def test_a_member_and_a_link_upload_to_one_folder(home):
    ann = new_member(home.node, "ann")
    grant = {"bucketId": home.bucket, "folder": "people/ann/", "access": "write"}
    home.node.asked("AllowBucketAccount", {"name": "ann", **grant})
    keys = ["people/ann/new/a", "people/ann/b"]
    found = ann.ask("POST", f"{home.at}/targets", {"keys": keys})
    assert found == [{"key": key, "token": None} for key in keys]
    ann.ask("PUT", f"{home.at}/content", b"1", key=keys[0], replaces="")
    options = {"seconds": 900, "kind": "upload", "limitBytes": 3}
    link = urlsplit(ann.ask("POST", f"{home.at}/links", options, key="people/ann/")["url"]).path
    for token, status in (("one", 200), ("one", 208), ("two", 413)):
        with closing(http.client.HTTPConnection("127.0.0.1", home.node.s3_port)) as connection:
            connection.request("PUT", f"{link}?name=c&token={token}", b"123")
            assert connection.getresponse().status == status
    assert len(ann.ask("GET", home.at, prefix="people/ann/")["objects"]) == 1
