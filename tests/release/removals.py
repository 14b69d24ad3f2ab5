"""Writes and unpacks the pinned clusters from which nodes were removed.

Both began with three nodes and three copies, and layout version 2 keeps only the first node.

`handover` stopped during that change. Reads have moved to version 2. The second node has handed
over its rows and still has them, and version 1 stays active for the handover of the third.

`outdated` has finished the change without the data of the two others, which were off. One of them
has since returned and found that it is outdated, so it still has layout version 1. The other is
not in the archive.

The tests expect the files below in every release's archive, so do not change them.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from tests.cluster.agreement import is_layout_stable
from tests.cluster.processes import ProcessCluster
from tests.release.dataset import noise
from tests.release.nodes import TreeNode
from tests.release.small_cluster import SmallCluster, new_cluster, pinned_cluster, troubles

KEPT = {"kept/inline": noise("kept inline", 100), "kept/block": noise("kept block", 4000)}
"""Every node has these files."""
MISSED = {"missed/inline": noise("missed inline", 100), "missed/block": noise("missed block", 4000)}
"""These were written while the first node of `outdated` was off, so it never got them."""
DELETED = {"deleted": noise("deleted", 4000), "replaced": noise("replaced, old", 4000)}
"""The first node of `outdated` has deleted or replaced these since the removal."""
WRITTEN = {"added": noise("added", 4000), "replaced": noise("replaced, new", 4000)}
"""It has written these since."""
SURVIVOR_FILES = KEPT | WRITTEN
OUTDATED_FILES = KEPT | MISSED | DELETED

WITHOUT_HANDOVER = """
from garage_lite.node import ClusterLayout
assert ClusterLayout.synced
async def synced(self, number):
    pass
ClusterLayout.synced = synced
"""
"""Keeps a node from recording and reporting that it has pushed its rows."""


def sync_trackers(node: TreeNode) -> dict[str, int]:
    """Return the layout version to which each node has pushed its rows, as far as `node` knows."""
    trackers = node.asked("GetClusterLayoutHistory")["updateTrackers"] or {}
    return {node_id: each["sync"] for node_id, each in trackers.items()}


def write_handover(directory: Path) -> tuple[list[str], dict[str, Any]]:
    with new_cluster(directory, subnet=3) as small:
        cluster, (staying, finished, awaited) = small.cluster, small.nodes
        awaited.preamble = WITHOUT_HANDOVER
        small.create(KEPT)
        staying.stop()
        staying.configure(copies=1)
        staying.start()
        cluster.until_connected()
        staying.apply_layout(2, without=[finished, awaited])
        expected = {staying.id(): 2, finished.id(): 2, awaited.id(): 1}
        cluster.until(lambda: all(sync_trackers(node) == expected for node in small.nodes))
        return small.archived(small.nodes)


def write_outdated(directory: Path) -> tuple[list[str], dict[str, Any]]:
    with new_cluster(directory, subnet=4) as small:
        cluster, (survivor, outdated, dead) = small.cluster, small.nodes
        small.create(KEPT | DELETED)
        survivor.stop()
        small.put(outdated, MISSED)
        outdated.stop()
        dead.stop()

        survivor.configure(copies=1)
        survivor.start()
        survivor.apply_layout(2, without=[outdated, dead])
        survivor.cli("layout", "skip-dead-nodes", "--version", "2", "--allow-missing-data")
        cluster.until(lambda: is_layout_stable(survivor))
        small.delete(survivor, DELETED.keys() - WRITTEN.keys())
        small.put(survivor, WRITTEN)

        outdated.start()
        cluster.until(lambda: troubles(survivor) == troubles(outdated) == ["node_outdated"])
        return small.archived([survivor, outdated])


class Removal(NamedTuple):
    """The archive `outdated`. Each node dials the other as soon as it starts."""

    small: SmallCluster
    survivor: TreeNode
    """It has layout version 2, one copy and SURVIVOR_FILES."""
    outdated: TreeNode
    """It has layout version 1, three copies and OUTDATED_FILES."""

    @property
    def cluster(self) -> ProcessCluster:
        return self.small.cluster


@contextlib.contextmanager
def pinned_removal(release: str, directory: Path) -> Iterator[Removal]:
    """Unpack a release's outdated node and the node that went on without it. Both are stopped."""
    with pinned_cluster(release, "outdated", directory) as small:
        yield Removal(small, *small.nodes)
