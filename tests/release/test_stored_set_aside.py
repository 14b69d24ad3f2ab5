"""The current code exports and imports the rows that a release set aside (see set_aside.py)."""

import pytest

from tests.cluster.splits import state
from tests.release.archives import manifest_of, releases_with
from tests.release.set_aside import BY_CLUSTER, BY_FIRST, DELETED, ENCRYPTED, KEPT
from tests.release.small_cluster import BUCKET, pinned_cluster, troubles
from tests.release.stored_data import start
from tests.services.export.folders import files

pytestmark = pytest.mark.tier("cluster")


def set_aside(node):
    return {rows["name"]: rows["path"] for rows in node.asked("GetNodeMembership")["setAside"]}


def exported(node, name, folder):
    node.cli("export", BUCKET, str(folder), "--metadata-dir", set_aside(node)[name], timeout=120)
    return files(folder)


@pytest.mark.parametrize("release", releases_with("rejoined"))
def test_the_files_of_a_node_that_joined_again_reach_the_others(release, tmp_path):
    name = manifest_of(release, "rejoined")["setAside"]
    with pinned_cluster(release, "rejoined", tmp_path) as small:
        cluster, (first, second, _) = small.cluster, small.nodes
        start(cluster)
        assert state(first) == "member" and list(set_aside(first)) == [name]
        cluster.until(lambda: "rows_set_aside" in troubles(first))
        assert small.files(first) == KEPT | BY_CLUSTER
        assert exported(first, name, tmp_path / "out") == KEPT | DELETED | BY_FIRST | ENCRYPTED

        first.cli("import", "--set-aside", name, timeout=120)
        cluster.settle()
        first.cli("node", "delete-set-aside", "--yes", name)
        assert not set_aside(first)
        first.stop()
        imported = {"added": BY_FIRST["added"], "both (2)": BY_FIRST["both"]} | ENCRYPTED
        assert small.files(second) == KEPT | BY_CLUSTER | imported


@pytest.mark.parametrize("release", releases_with("retiring"))
def test_a_retirement_hands_over_its_blocks_and_then_deletes_its_copy(release, tmp_path):
    name = manifest_of(release, "retiring")["setAside"]
    with pinned_cluster(release, "retiring", tmp_path) as small:
        old, successor = small.nodes
        copy = old.directory / "meta/set-aside" / name
        old.start()
        # The node still knows that these rows belong to its retirement, and not to its owner.
        assert copy.exists() and not set_aside(old)

        successor.start()
        small.cluster.until(lambda: state(old) == "retired" and not copy.exists(), 120)
        old.stop()
        assert small.files(successor) == KEPT


def check_recovery(small, name, folder):
    node = small.nodes[0]
    assert state(node) == "alone" and list(set_aside(node)) == [name]
    assert exported(node, name, folder) == KEPT
    node.cli("import", "--set-aside", name, timeout=120)
    node.cli("node", "delete-set-aside", "--yes", name)
    assert small.files(node) == KEPT


@pytest.mark.parametrize("release", releases_with("retiring"))
def test_a_retiring_node_gets_its_files_back_if_the_successor_is_gone(release, tmp_path):
    with pinned_cluster(release, "retiring", tmp_path) as small:
        old = small.nodes[0]
        old.start()
        small.cluster.until(lambda: state(old) == "stalled")
        old.cli("node", "go-on-alone", "--yes")
        check_recovery(small, manifest_of(release, "retiring")["setAside"], tmp_path / "out")


@pytest.mark.parametrize("release", releases_with("alone"))
def test_a_node_that_went_on_alone_gets_its_files_back(release, tmp_path):
    with pinned_cluster(release, "alone", tmp_path) as small:
        (node,) = small.nodes
        node.start()
        assert small.files(node) == {}
        check_recovery(small, manifest_of(release, "alone")["setAside"], tmp_path / "out")
