"""The current code takes over the spaces, device keys and host names that a release's program made.

The archives don't have these, so each test first runs the release.
"""

from contextlib import closing

import pytest
from botocore.exceptions import ClientError

from tests.cluster.clients import boto_client
from tests.cluster.processes import ProcessCluster, start_together
from tests.release.nodes import ROOT, TreeNode, request, wait_until_healthy
from tests.release.released_code import shared_tree
from tests.support.process import Key
from tests.web.console.visitor import PASSWORD, Visitor, new_member, publish, with_space

SPACE = {"Bucket": "kid-private"}
HOST = "blog.web.localhost"


def test_the_bin_of_a_private_space_of_0_3_0_is_emptied(tmp_path, tmp_path_factory):
    node = TreeNode(tmp_path / "node", copies=1)
    node.tree = shared_tree("b6d50217", tmp_path_factory)
    with node.running():
        kid, bucket = with_space(node, "kid", quota=10_000)
        files = f"/api/objects/{bucket}"
        kid.ask("PUT", f"{files}/content", bytes(6000), key="video")
        kid.ask("POST", f"{files}/delete", {"keys": ["video"]})
        assert kid.call("PUT", f"{files}/content", bytes(6000), key="homework").status == 403
    node.tree = ROOT
    with node.running(lay_out=False):
        assert kid.ask("POST", f"{files}/bin/empty", {"password": PASSWORD})["bytes"] == 6000
        kid.ask("PUT", f"{files}/content", bytes(6000), key="homework")


def status_of(call, **fields):
    with pytest.raises(ClientError) as error:
        call(**SPACE, **fields)
    return error.value.response["ResponseMetadata"]["HTTPStatusCode"]


def test_a_device_key_of_0_4_0_finds_its_folder_and_no_other(tmp_path, tmp_path_factory):
    node = TreeNode(tmp_path / "node", copies=1)
    node.tree = shared_tree("e1a6caac", tmp_path_factory)
    with node.running():
        kid, bucket = with_space(node, "kid")
        kid.ask("PUT", f"/api/objects/{bucket}/content", b"x", key="Diary/today")
        key = Key.of(kid.ask("POST", "/api/devices", {"name": "Phone"}))
        with closing(boto_client(node, key)) as s3:
            assert status_of(s3.head_object, Key="Phone") == 403
    node.tree = ROOT
    with node.running(lay_out=False), closing(boto_client(node, key)) as s3:
        assert [status_of(s3.head_object, Key=name) for name in ("Phone", "Diary")] == [404, 403]
        top = s3.list_objects_v2(**SPACE, Delimiter="/")
        assert top["CommonPrefixes"] == [{"Prefix": "Phone/"}]
        for name in ("Phone/a", "Phone/b"):
            s3.put_object(**SPACE, Key=name, Body=bytes(5000), ServerSideEncryption="AES256")
        s3.delete_objects(**SPACE, Delete={"Objects": [{"Key": "Phone/a"}]})
        left = s3.list_objects_v2(**SPACE, Prefix="Phone/")["Contents"]
        assert [each["Key"] for each in left] == ["Phone/", "Phone/b"]

        node.asked("UpdateAccount", {"name": "kid", "disabled": True})
        assert status_of(s3.list_objects_v2, Delimiter="/") == 403


@pytest.mark.tier("cluster")
def test_two_websites_of_0_2_0_claim_one_host(tmp_path, tmp_path_factory, request):
    """Only one node has the root domain, so the release serves another website on each."""
    nodes = plain, rooted = [TreeNode(tmp_path / f"node{number}", copies=2) for number in range(2)]
    for node in nodes:
        node.tree = shared_tree("cd694862", tmp_path_factory)
    with rooted.config.open("a") as config:
        config.write('root_domain = ".web.localhost"\n')
    cluster = ProcessCluster(nodes)
    request.addfinalizer(cluster.stop)
    cluster.start()
    owner = new_member(plain, "owner", administrator=True)
    ann = new_member(plain, "ann", createBucket=True, quota=10**6)
    publish(owner, "blog")
    taken = publish(ann, HOST)
    elsewhere = Visitor(rooted)
    assert elsewhere.log_in("ann").status == 303
    assert (home_page(plain), home_page(rooted)) == (HOST, "blog")

    for node in nodes:
        node.stop()
        node.tree = ROOT
    start_together(nodes)
    wait_until_healthy(cluster)
    assert {each.status for each in (owner, ann, elsewhere)} == {200}
    cluster.until(lambda: home_page(plain) == home_page(rooted) == "blog")
    (conflict,) = owner.ask("GET", "/v2/GetBucketInfo", id=taken)["websiteConflicts"]
    assert conflict["heldBy"] == "blog"
    publish(owner, "shop")
    refusal = ann.call("POST", "/v2/CreateBucket", {"globalAlias": "shop.web.localhost"})
    assert refusal.json["messageCode"] == "host.taken"

    ann.add_factor()
    assert (ann.status, elsewhere.status) == (200, 401), "a second factor ends older sessions too"


def home_page(node):
    return request(node.web_port, "GET", "/", {"Host": HOST}).body.decode()
