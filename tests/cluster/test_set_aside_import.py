"""Tests that the uploads of two groups come together by the import of set-aside rows."""

from tests.cluster.clients import boto_client
from tests.cluster.processes import process_cluster
from tests.cluster.splits import files, remove_the_others, state
from tests.release.dataset import noise


def set_aside(node):
    try:
        return node.asked("GetNodeMembership")["setAside"]
    except ConnectionError:  # It is restarting.
        return []


def write(client, key, content, **options):
    client.put_object(Bucket="photos", Key=key, Body=noise(content, 9000), **options)


def test_the_other_nodes_get_every_file_of_the_node_that_joins_again(tmp_path):
    """The import starts as soon as that node has restarted. Only it has the first cluster key."""
    with process_cluster(tmp_path) as cluster:
        a, b, c = cluster.nodes
        for node in cluster.nodes:
            node.configure(copies='"auto"')
        cluster.start()
        alone, others = boto_client(a, cluster.key), boto_client(b, cluster.key)
        alone.create_bucket(Bucket="photos")
        for key in ("kept", "deleted"):
            write(alone, key, key)
        cluster.settle()
        remove_the_others(cluster, a)
        write(alone, "both", "by a")
        write(alone, "encrypted", "secret", ServerSideEncryption="AES256")
        b.start()
        c.start()
        cluster.until(lambda: state(b) == "split")
        write(others, "both", "by b")
        others.delete_object(Bucket="photos", Key="deleted")

        cluster.until(lambda: a.asked("GetNodeMembership")["hasRole"])
        a.cli("node", "join-again", "--yes")
        (rows,) = cluster.until(lambda: set_aside(a))
        assert "2 objects copied" in a.cli("import", "--set-aside", rows["name"], timeout=120)
        cluster.settle()
        a.stop()
        expected = {"kept": "kept", "both": "by b", "both (2)": "by a", "encrypted": "secret"}
        assert files(cluster, b) == {k: noise(v, 9000) for k, v in expected.items()}
        encrypted = others.head_object(Bucket="photos", Key="encrypted")
        assert encrypted["ServerSideEncryption"] == "AES256"
