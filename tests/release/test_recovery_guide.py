"""Runs the recovery guide's procedures for dead nodes, with the commands that the page shows.

The operator's node runs this tree. The others run the previous release, as during an upgrade.
"""

import re

import pytest

from tests.cluster.clients import boto_client
from tests.cluster.processes import ProcessCluster
from tests.release.nodes import ROOT, TreeNode
from tests.release.released_code import released_tree  # noqa: F401 - a fixture

OBJECTS = {f"object {size}": size.to_bytes(4, "big") * (size // 4) for size in (400, 4000, 40_000)}


def commands(heading, **values):
    """Return the commands with arguments in a section of the guide, with `values` filled in."""
    page = (ROOT / "garage_lite/web/manual/recovery.md").read_text()
    section = page.split(f"## {heading}\n")[1].split("\n## ")[0]
    found = re.findall(r"`((?:layout|node) [^`]*<[^`]*)`", section)
    return [re.sub(r"<(\w+)>", lambda name: values[name[1]], line).split() for line in found]


def offered(node):
    """Return the arguments of the skip command that `layout history` offers, if any."""
    shown = node.cli("layout", "history")
    line = re.search(r"`garage-lite (layout skip-dead-nodes [^`]*)`", shown)
    assert line is None or "if they connect again" in shown[: line.start()]
    return line and line[1].split()


def wait_for_reason(cluster, node, reason):
    """Wait until `node` reports that the layout change waits for a dead node for this reason."""

    def reasons():
        shown = node.asked("GetClusterStatus?details=true")["nodes"]
        return {each.get("layoutWaitsFor") for each in shown}

    cluster.until(lambda: reason in reasons())


def holds_all(cluster, node):
    client = boto_client(node, cluster.key)
    return all(
        client.get_object(Bucket="photos", Key=name)["Body"].read() == content
        for name, content in OBJECTS.items()
    )


@pytest.fixture
def cluster(released_tree, tmp_path):  # noqa: F811
    """Four nodes, of which the first three have a role and only the first runs this tree."""
    nodes = [TreeNode(tmp_path / f"node{number}") for number in range(4)]
    for node in nodes[1:]:
        node.tree = released_tree
    cluster = ProcessCluster(nodes)
    try:
        cluster.start(laid_out=3)
        client = boto_client(nodes[0], cluster.key)
        client.create_bucket(Bucket="photos")
        for name, content in OBJECTS.items():
            client.put_object(Bucket="photos", Key=name, Body=content)
        cluster.settle()  # In the end, a single replica must have everything.
        yield cluster
    finally:
        cluster.stop()


@pytest.mark.timeout(600)
def test_a_node_is_gone_for_good_and_then_most_nodes_are(cluster):
    first, second, dead, new = cluster.nodes
    values = {"new": new.id(), "dead": dead.id(), "zone": "zone2", "size": "10G", "N": "2"}
    dead.kill()
    assign, apply, skip, remove = commands("A node is gone for good", **values)
    first.cli(*assign)
    first.cli(*apply)
    wait_for_reason(cluster, first, "ack")
    assert offered(first) == skip
    assert first.cli(*skip) == f"Increased the ACK tracker for node {dead.id()[:16]}\n"
    cluster.settle()
    first.cli(*remove)
    assert holds_all(cluster, new)

    second.kill()
    new.kill()
    first.stop()
    first.configure(copies=1)
    first.start()
    heading = "Most of the nodes are gone for good"
    for node in (second, new):
        remove, apply, *skips, ban = commands(heading, dead=node.id(), N="3")
        first.cli(*remove)
    first.cli(*apply)
    for skip, reason in zip(skips, ("ack", "data"), strict=True):
        wait_for_reason(cluster, first, reason)
        assert offered(first) == skip
        assert first.id()[:16] not in first.cli(*skip)
    cluster.settle()
    first.cli(*ban)
    assert holds_all(cluster, first)


@pytest.mark.timeout(600)
def test_a_survivor_of_the_release_syncs_by_itself(cluster):
    """The node that runs this tree is new, and has none of the data."""
    first, survivor, dead, new = cluster.nodes
    new.stop()
    new.tree = ROOT
    new.configure(copies=2)
    new.start()
    cluster.until(lambda: new.connections() == 3)
    first.kill()
    dead.kill()
    cluster.until(lambda: new.connections() == 1)
    new.apply_layout(2, new.role("zone3"), without=[first, dead])
    wait_for_reason(cluster, new, "ack")
    assert survivor.id()[:16] not in new.cli(*offered(new), "--allow-missing-data")
    cluster.settle()
    assert holds_all(cluster, new)
