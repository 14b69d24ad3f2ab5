"""Writes the pinned nodes that have set-aside rows.

`rejoined` has three nodes. The first went on without the others, both groups changed files, and the
first then joined again. It has set the rows of its own group aside, and nobody has imported them.

`retiring` has a node that retires to a single successor, and that successor. The rows have moved
and the blocks have not, so the old node still has the rows that it set aside for its retirement.

`alone` has only such an old node. Its successor died, and its owner chose to go on alone.

The tests expect the files below in every release's archive, so do not change them.
"""

from pathlib import Path
from typing import Any

from tests.cluster.agreement import is_layout_stable
from tests.cluster.splits import remove_the_others, state
from tests.release.dataset import noise
from tests.release.nodes import TreeNode
from tests.release.small_cluster import BUCKET, SmallCluster, new_cluster

KEPT = {"kept/inline": noise("kept inline", 100), "kept/block": noise("kept block", 4000)}
"""Every archive began with these files."""

DELETED = {"deleted": noise("deleted", 4000)}
"""Both groups of `rejoined` had this file, and the larger one has deleted it."""
BY_CLUSTER = {"both": noise("both, by the cluster", 4000)}
"""The larger group has written this file."""
BY_FIRST = {"both": noise("both, by the first node", 4000), "added": noise("added", 100)}
"""The first node has written these files while it was alone."""
ENCRYPTED = {"encrypted": noise("encrypted", 4000)}
"""It has written this one with SSE-S3, so only it had the cluster key."""

_WITHOUT_RESYNC = """
import asyncio
from garage_lite.core.workers.block.resync import ResyncWorker
assert ResyncWorker.work
async def held(self):
    await asyncio.Event().wait()
ResyncWorker.work = held
"""
"""Keeps a node from fetching blocks and from handing them over."""


def _has_joined_again(node: TreeNode) -> bool:
    try:
        membership = node.asked("GetNodeMembership")
    except ConnectionError:  # It is restarting.
        return False
    return bool(membership["setAside"]) and not membership["isJoining"]


def _archived(small: SmallCluster, nodes: list[TreeNode]) -> tuple[list[str], dict[str, Any]]:
    """Kill the nodes, and record the name of the rows that the first has set aside."""
    (rows,) = (nodes[0].directory / "meta/set-aside").iterdir()
    small.cluster.stop()
    names, manifest = small.archived(nodes)
    return names, manifest | {"setAside": rows.name}


def write_rejoined(directory: Path) -> tuple[list[str], dict[str, Any]]:
    with new_cluster(directory, subnet=6) as small:
        cluster, (first, second, third) = small.cluster, small.nodes
        for node in small.nodes:
            node.configure(copies='"auto"')
        small.create(KEPT | DELETED)
        remove_the_others(cluster, first)
        small.put(first, BY_FIRST)
        small.put(first, ENCRYPTED, ServerSideEncryption="AES256")

        second.start()
        third.start()
        cluster.until(lambda: state(second) == "split")
        small.put(second, BY_CLUSTER)
        small.delete(second, DELETED)

        cluster.until(lambda: first.asked("GetNodeMembership")["hasRole"])
        first.cli("node", "join-again", "--yes")
        cluster.until(lambda: _has_joined_again(first))
        cluster.until_connected()
        cluster.settle()
        assert small.files(first) == KEPT | BY_CLUSTER
        return _archived(small, small.nodes)


def _retire_without_blocks(small: SmallCluster) -> None:
    """Give the first node's role to the second, and wait until the first has dropped its rows."""
    cluster, (old, successor) = small.cluster, small.nodes
    for node in small.nodes:
        node.configure(copies=1)
        node.preamble = _WITHOUT_RESYNC
    cluster.start(laid_out=1)
    with small.s3(old) as s3:
        s3.create_bucket(Bucket=BUCKET)
    small.put(old, KEPT)
    old.apply_layout(2, successor.role("attic"), without=[old])
    cluster.until(lambda: is_layout_stable(old) and is_layout_stable(successor))
    cluster.until(lambda: "Dropped the rows of partition" in old.log.read_text())
    assert state(old) == "retiring"


def write_retiring(directory: Path) -> tuple[list[str], dict[str, Any]]:
    with new_cluster(directory, subnet=7, count=2) as small:
        _retire_without_blocks(small)
        return _archived(small, small.nodes)


def write_alone(directory: Path) -> tuple[list[str], dict[str, Any]]:
    with new_cluster(directory, subnet=8, count=2) as small:
        old, successor = small.nodes
        _retire_without_blocks(small)
        successor.kill()
        small.cluster.until(lambda: state(old) == "stalled")
        old.cli("node", "go-on-alone", "--yes")
        assert state(old) == "alone" and small.files(old) == {}
        return _archived(small, [old])
