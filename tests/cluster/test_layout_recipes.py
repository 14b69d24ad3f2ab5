"""Garage's recipes for the layout, with one node on each earlier release in turn."""

import pytest

from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import boto_client
from tests.cluster.processes import ProcessCluster
from tests.cluster.splits import CONTENT, files
from tests.release.archives import RELEASES
from tests.release.nodes import ROOT, TreeNode
from tests.release.released_code import shared_tree

WITHOUT_JOINING_AGAIN = ["1225d80", "ee5fa55e", "cd694862", "b6d50217", "e1a6caac", "036da13a"]


class Recipe:
    """Four nodes with three copies. Each step is checked through every node that has a role."""

    def __init__(self, cluster):
        self.cluster, self.first, self.version = cluster, cluster.nodes[0], 1
        self.client = boto_client(self.first, cluster.key)
        self.client.create_bucket(Bucket="photos")
        self.files = {}
        for key in ("kept", "deleted"):
            self.upload(key)
        cluster.settle()

    def upload(self, key, content=CONTENT):
        self.files[key] = key.encode() + content
        self.client.put_object(Bucket="photos", Key=key, Body=self.files[key])

    def delete(self):
        self.client.delete_object(Bucket="photos", Key="deleted")
        del self.files["deleted"]

    def apply(self, *roles, without=()):
        self.first.apply_layout(self.version + 1, *roles, without=without)
        self.version += 1

    def skip_dead(self):
        request = {"version": self.version, "allowMissingData": False}
        self.first.asked("ClusterLayoutSkipDeadNodes", request)

    def check(self, *nodes):
        def has_ended(node):
            has_version = node.asked("GetClusterLayout")["version"] == self.version
            return has_version and is_layout_stable(node)

        self.cluster.until(lambda: all(map(answers(has_ended), nodes)))
        self.upload(f"after {self.version}")
        for node in nodes:
            assert files(self.cluster, node) == self.files


def answers(question):
    """A node that joins again closes its ports for a moment."""

    def ask(node):
        try:
            return question(node)
        except OSError:
            return False

    return ask


@pytest.fixture
def start(tmp_path, tmp_path_factory):
    cluster = ProcessCluster([TreeNode(tmp_path / f"node{number}") for number in range(4)])

    def start(release, older):
        if release:
            cluster.nodes[older].tree = shared_tree(release, tmp_path_factory)
        cluster.start()
        return Recipe(cluster), cluster.nodes

    yield start
    cluster.stop()


def once_accepted(cluster, step):
    """Repeat a role for an older node, which drops its rows shortly after its handover."""

    def attempt():
        try:
            step()
        except AssertionError as error:
            assert "Update it" in str(error)
            return False
        return True

    cluster.until(attempt, 30)


@pytest.mark.parametrize("release", [None, *RELEASES])
def test_a_dead_node_is_removed_and_added_again_beside_an_older_member(start, release):
    recipe, (a, b, c, d) = start(release, older=1)
    d.stop()
    recipe.apply(without=[d])
    recipe.skip_dead()
    recipe.check(a, b, c)
    recipe.delete()
    d.start()
    recipe.apply(d.role("zone3"))
    recipe.check(a, b, c, d)
    c.stop()
    recipe.upload("without one node")


@pytest.mark.parametrize("release", [None, *RELEASES])
def test_an_older_node_is_retired_added_again_made_a_gateway_and_replaces_another(start, release):
    recipe, (a, b, c, d) = start(release, older=3)
    recipe.apply(without=[d])
    recipe.check(a, b, c, d)
    recipe.delete()
    once_accepted(recipe.cluster, lambda: recipe.apply(d.role("zone3")))
    recipe.check(a, b, c, d)
    recipe.apply(d.role("zone3") | {"capacity": None})
    recipe.check(a, b, c, d)
    c.stop()
    recipe.apply(d.role("zone2"), without=[c])
    recipe.skip_dead()
    recipe.check(a, b, d)


@pytest.mark.parametrize("release", WITHOUT_JOINING_AGAIN)
def test_an_older_node_that_missed_its_handover_gets_its_role_once_it_is_updated(start, release):
    recipe, (a, b, c, d) = start(release, older=3)
    for number in range(12):  # A node without any row may get a role, and each lacks a quarter.
        recipe.upload(f"block {number}", CONTENT * 4)
    recipe.cluster.settle()
    d.stop()
    recipe.apply(without=[d])
    recipe.skip_dead()
    recipe.check(a, b, c)
    recipe.delete()
    d.start()
    recipe.cluster.until(lambda: "node_outdated" in str(a.asked("ListClusterTroubles")))
    with pytest.raises(AssertionError, match="Update it"):
        recipe.apply(d.role("zone3"))
    d.stop()
    d.tree = ROOT
    d.start()
    once_accepted(recipe.cluster, lambda: recipe.apply(d.role("zone3")))
    recipe.check(a, b, c, d)
