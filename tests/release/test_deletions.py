"""Tests the return of a removed node, and the collection of tombstones, beside older releases."""

import json
import time

import pytest
from botocore.exceptions import ClientError

from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import boto_client
from tests.cluster.processes import ProcessCluster
from tests.cluster.splits import CONTENT, files, remove_the_others, troubles
from tests.release.archives import RELEASES, releases_from
from tests.release.nodes import ROOT, TreeNode
from tests.release.released_code import released_tree, shared_tree  # noqa: F401 - a fixture

WITHOUT_HANDOVER_RECORD = [each for each in RELEASES if each not in releases_from("0.5.0")]
COLLECTS_AT_ONCE = """
from garage_lite.core.table import tombstones, write_batch
write_batch.TOMBSTONE_DELAY_MS = tombstones.STAGGER_US = tombstones.MARKED_WAIT_US = 1000
from garage_lite.core.workers.table import tombstone_gc
tombstone_gc.POLL_SECONDS = 0.2
"""


@pytest.fixture
def cluster(tmp_path):
    cluster = ProcessCluster([TreeNode(tmp_path / f"node{number}") for number in range(3)])
    yield cluster
    cluster.stop()


def test_older_replicas_mark_and_drop_a_tombstone(cluster, released_tree):  # noqa: F811
    first, *others = cluster.nodes
    first.preamble = COLLECTS_AT_ONCE
    for node in others:
        node.tree = released_tree
    cluster.start()
    client = boto_client(first, cluster.key)
    client.create_bucket(Bucket="photos")
    client.put_object(Bucket="photos", Key="key", Body=b"old")
    client.delete_object(Bucket="photos", Key="key")

    def has_collected():
        (workers,) = first.asked("ListWorkers?node=self", {})["success"].values()
        (worker,) = (each for each in workers if each["name"] == "Tombstone worker")
        return "1 since the start" in json.dumps(worker)

    cluster.until(has_collected)
    assert [files(cluster, node) for node in cluster.nodes] == [{}] * 3
    client.put_object(Bucket="photos", Key="key", Body=CONTENT, IfNoneMatch="*")
    cluster.settle()
    assert [files(cluster, node) for node in cluster.nodes] == [{"key": CONTENT}] * 3


@pytest.mark.parametrize("release", [None, "e1a6caac"])
def test_the_files_of_a_removed_node_are_rescued(cluster, release, tmp_path, tmp_path_factory):
    """Only the two nodes that are given up have the file. The steps are the recovery guide's."""
    last, dead, removed = cluster.nodes
    if release:
        removed.tree = shared_tree(release, tmp_path_factory)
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

    if not release:
        last.cli("node", "remove", "--yes", removed.id())
    removed.start()
    if not release:
        cluster.until(lambda: troubles(removed) == ["node_banned"])
        with pytest.raises(ClientError, match="removed from the cluster"):
            files(cluster, removed)
        last.cli("node", "admit", removed.id())
        last.connect_to(removed)
    else:
        cluster.until(lambda: "could erase its data" in last.log.read_text())
        removed.cli("repair", "--yes", "tables")
        assert removed.asked("GetClusterLayout")["version"] == 1
        removed.stop()
        removed.tree = ROOT
        removed.start()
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


@pytest.mark.parametrize("released_tree", WITHOUT_HANDOVER_RECORD, indirect=True)
def test_a_removed_node_keeps_its_data_until_it_is_updated(cluster, released_tree, tmp_path):  # noqa: F811
    """An older release erases its data when it learns that the other replicas have stayed."""
    first, second, removed = cluster.nodes
    removed.tree = released_tree
    cluster.start()
    client = boto_client(first, cluster.key)
    client.create_bucket(Bucket="photos")
    client.put_object(Bucket="photos", Key="letter", Body=CONTENT)
    cluster.settle()
    for node in cluster.nodes:
        node.stop()
    for node in (first, second):
        node.configure(copies=2)
        node.start()
    cluster.until(lambda: first.connections() == 1)
    first.apply_layout(2, without=[removed])
    first.cli("layout", "skip-dead-nodes", "--version", "2")
    cluster.until(lambda: is_layout_stable(first) and is_layout_stable(second))

    removed.start()
    cluster.until_connected()
    time.sleep(12)  # longer than a round of layout gossip
    assert removed.asked("GetClusterLayout")["version"] == 1
    assert first.log.read_text().count("could erase its data") == 1
    with pytest.raises(ClientError):
        files(cluster, removed)
    removed.stop()
    removed.tree = ROOT
    removed.start()
    cluster.until(lambda: "node_outdated" in troubles(removed))
    removed.stop()
    removed.cli("export", "photos", str(tmp_path / "out"))
    assert (tmp_path / "out" / "letter").read_bytes() == CONTENT


def test_a_majority_on_an_older_release_keeps_its_uploads(cluster, released_tree):  # noqa: F811
    """It is never sent the layout in which the updated node has gone on alone."""
    updated, *older = cluster.nodes
    for node in older:
        node.tree = released_tree
    cluster.start()
    boto_client(updated, cluster.key).create_bucket(Bucket="photos")
    cluster.settle()
    updated.stop()
    boto_client(older[0], cluster.key).put_object(Bucket="photos", Key="letter", Body=CONTENT)
    for node in older:
        node.stop()
    updated.configure(copies=1)
    updated.start()
    remove_the_others(cluster, updated)

    for node in older:
        node.start()
    cluster.until(lambda: updated.log.read_text().count("could erase its data") == 2)
    assert troubles(updated) == ["cluster_split"]
    for node in older:
        boto_client(node, cluster.key).put_object(Bucket="photos", Key="later", Body=CONTENT)
        assert files(cluster, node) == {"letter": CONTENT, "later": CONTENT}
        assert node.asked("GetClusterLayout")["version"] == 1
