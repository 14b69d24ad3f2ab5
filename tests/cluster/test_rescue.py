"""The recovery guide's steps for rescuing the files of a removed node."""

import pytest
from botocore.exceptions import ClientError

from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import boto_client
from tests.cluster.processes import ProcessCluster
from tests.cluster.splits import CONTENT, files, troubles
from tests.release.nodes import TreeNode


@pytest.fixture
def cluster(tmp_path):
    cluster = ProcessCluster([TreeNode(tmp_path / f"node{number}") for number in range(3)])
    yield cluster
    cluster.stop()


def test_the_files_of_a_removed_node_are_rescued(cluster, tmp_path):
    """Only the two nodes that are given up have the file."""
    last, dead, removed = cluster.nodes
    cluster.start()
    client = boto_client(dead, cluster.key)
    client.create_bucket(Bucket="photos")
    cluster.settle()
    last.stop()
    client.put_object(Bucket="photos", Key="letter", Body=CONTENT)
    dead.kill()
    removed.kill()
    last.configure(copies=1)
    last.start()
    last.apply_layout(2, without=[dead, removed])
    last.cli("layout", "skip-dead-nodes", "--version", "2", "--allow-missing-data")
    cluster.until(lambda: is_layout_stable(last))

    last.cli("node", "remove", "--yes", removed.id())
    removed.start()
    cluster.until(lambda: troubles(removed) == ["node_banned"])
    with pytest.raises(ClientError, match="removed from the cluster"):
        files(cluster, removed)
    last.cli("node", "admit", removed.id())
    last.connect_to(removed)
    cluster.until(lambda: troubles(last) == troubles(removed) == ["node_outdated"])
    with pytest.raises(AssertionError, match=r"(?s)node membership.*export BUCKET"):
        removed.cli("troubles")
    with pytest.raises(ClientError, match="removed from the cluster"):
        files(cluster, removed)
    assert files(cluster, last) == {}

    removed.stop()
    removed.cli("export", "photos", str(tmp_path / "out"), "--all-versions")
    last.cli("bucket", "create", "rescued")
    last.cli("bucket", "allow", "rescued", "--read", "--key", cluster.key.access_key)
    last.cli("import", str(tmp_path / "out"), "--bucket", "rescued/photos")
    assert files(cluster, last, "rescued")["photos/letter"] == CONTENT

    removed.wipe()
    removed.start()
    cluster.until(lambda: removed.connections() == 1)
    cluster.until(lambda: troubles(last) == troubles(removed) == [])
    last.apply_layout(3, removed.role("zone2"))
    cluster.settle()
    assert files(cluster, removed, "rescued")["photos/letter"] == CONTENT
