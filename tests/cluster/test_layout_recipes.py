"""Garage's recipes for the layout, with and without a node of the previous release."""

import pytest

from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import boto_client
from tests.cluster.processes import ProcessCluster
from tests.cluster.splits import CONTENT, files
from tests.release.archives import PREVIOUS_RELEASE
from tests.release.nodes import TreeNode
from tests.release.released_code import shared_tree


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


@pytest.mark.parametrize("release", [None, PREVIOUS_RELEASE])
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


@pytest.mark.parametrize("release", [None, PREVIOUS_RELEASE])
def test_an_older_node_is_retired_added_again_made_a_gateway_and_replaces_another(start, release):
    recipe, (a, b, c, d) = start(release, older=3)
    recipe.apply(without=[d])
    recipe.check(a, b, c, d)
    recipe.delete()
    recipe.apply(d.role("zone3"))
    recipe.check(a, b, c, d)
    recipe.apply(d.role("zone3") | {"capacity": None})
    recipe.check(a, b, c, d)
    c.stop()
    recipe.apply(d.role("zone2"), without=[c])
    recipe.skip_dead()
    recipe.check(a, b, d)
