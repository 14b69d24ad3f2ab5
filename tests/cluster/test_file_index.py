"""The file index in a cluster of real nodes, some of which run the previous release."""

import re

import pytest

from tests.cluster.offline import claim
from tests.cluster.processes import ProcessCluster
from tests.release.nodes import ROOT, TreeNode, wait_until_healthy
from tests.release.released_code import released_tree  # noqa: F401 - a fixture

pytestmark = pytest.mark.timeout(600)


def problems(cluster):
    return [re.findall(r".* (?:WARN|ERROR).*", node.log.read_text()) for node in cluster.nodes]


def test_the_index_answers_during_an_upgrade(tmp_path, released_tree):  # noqa: F811
    def check(files):
        """Add and delete a file, and read every screen."""
        before, path = problems(cluster), f"/api/objects/{bucket}"
        for name in (files[-1], f"gone {len(files)}"):
            owner.ask("PUT", f"{path}/content", b"x", key=name)
        owner.ask("POST", f"{path}/delete", {"keys": [name]})
        cluster.settle()
        cluster.until(lambda: owner.ask("GET", f"{path}/size")["isWhole"])
        assert owner.ask("GET", f"{path}/size")["files"] == len(files)
        assert [each["key"] for each in owner.ask("GET", f"{path}/sorted")["entries"]] == files
        assert owner.ask("GET", f"{path}/bin")["found"] == len(files)
        assert problems(cluster) == before

    cluster = ProcessCluster([TreeNode(tmp_path / f"node{number}") for number in range(3)])
    first, second, third = cluster.nodes
    second.tree = third.tree = released_tree
    try:
        cluster.start()
        owner = claim(first)
        bucket = first.asked("CreateBucket", {"globalAlias": "family"})["id"]
        first.asked("SetBucketVersioning", {"bucketId": bucket, "enabled": True})
        check(["a"])
        second.stop()
        second.tree = ROOT
        second.start()
        wait_until_healthy(cluster)
        check(["a", "b"])
    finally:
        cluster.stop()
