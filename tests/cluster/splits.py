"""Steps and questions that the tests of removed nodes share."""

from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import boto_client

CONTENT = bytes(range(256)) * 100


def files(cluster, node, bucket="photos"):
    client = boto_client(node, cluster.key)
    keys = [each["Key"] for each in client.list_objects_v2(Bucket=bucket).get("Contents", ())]
    return {key: client.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def troubles(node):
    return [each["kind"] for each in node.asked("ListClusterTroubles")["troubles"]]


def state(node):
    return node.asked("GetNodeMembership")["state"]


def remove_the_others(cluster, last):
    """Stop all other nodes, and go on without them. `last` must allow one copy."""
    others = [node for node in cluster.nodes if node is not last]
    for node in others:
        if node.process is not None:
            node.stop()
    last.apply_layout(2, without=others)
    last.asked("ClusterLayoutSkipDeadNodes", {"version": 2, "allowMissingData": True})
    cluster.until(lambda: is_layout_stable(last))
