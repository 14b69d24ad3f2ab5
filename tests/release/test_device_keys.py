"""A device's key that 0.4.0 made finds its folder, while a cluster is updated node by node."""

import pytest
from botocore.exceptions import ClientError

from tests.cluster.clients import boto_client
from tests.cluster.processes import ProcessCluster
from tests.release.nodes import ROOT, TreeNode
from tests.release.released_code import shared_tree
from tests.support.process import Key
from tests.web.console.visitor import with_space

SPACE = {"Bucket": "kid-private"}


def status_of(call, **fields):
    with pytest.raises(ClientError) as error:
        call(**SPACE, **fields)
    return error.value.response["ResponseMetadata"]["HTTPStatusCode"]


def test_an_existing_key_works_through_the_first_updated_node(tmp_path, tmp_path_factory, request):
    cluster = ProcessCluster([TreeNode(tmp_path / f"node{number}") for number in range(3)])
    request.addfinalizer(cluster.stop)
    for node in cluster.nodes:
        node.tree = shared_tree("e1a6caac", tmp_path_factory)
    cluster.start()
    updated, old, _ = cluster.nodes
    updated.stop()
    kid, bucket = with_space(old, "kid")
    kid.ask("PUT", f"/api/objects/{bucket}/content", b"x", key="Diary/today")
    key = Key.of(kid.ask("POST", "/api/devices", {"name": "Phone"}))
    assert status_of(boto_client(old, key).head_object, Key="Phone") == 403

    updated.tree = ROOT
    updated.start()
    cluster.settle()
    s3 = boto_client(updated, key)
    assert [status_of(s3.head_object, Key=name) for name in ("Phone", "Diary")] == [404, 403]
    assert s3.list_objects_v2(**SPACE, Delimiter="/")["CommonPrefixes"] == [{"Prefix": "Phone/"}]

    # The older replicas need not know the condition on the size.
    for name in ("Phone/a", "Phone/b"):
        s3.put_object(**SPACE, Key=name, Body=bytes(5000), ServerSideEncryption="AES256")
    listed = s3.list_objects_v2(**SPACE, Prefix="Phone/", StartAfter="Phone/")["Contents"]
    entries = [
        {"Key": each["Key"], "ETag": each["ETag"], "Size": size}
        for each, size in zip(listed, (5000, 4999), strict=True)
    ]
    s3.delete_objects(**SPACE, Delete={"Objects": entries})
    left = boto_client(old, key).list_objects_v2(**SPACE, Prefix="Phone/")["Contents"]
    assert [each["Key"] for each in left] == ["Phone/", "Phone/b"]

    old.asked("UpdateAccount", {"name": "kid", "disabled": True})
    assert status_of(s3.list_objects_v2, Delimiter="/") == 403
