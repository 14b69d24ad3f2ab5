"""Real nodes, each on a small disk of its own."""

from __future__ import annotations

import contextlib

from tests.cluster.processes import ProcessCluster
from tests.durability.small_disk import small_disk
from tests.release.nodes import ROOT, TreeNode

DISK_MIB = 76


@contextlib.contextmanager
def nodes_on_small_disks(tmp_path, count, tree=ROOT, mib=DISK_MIB):
    with contextlib.ExitStack() as stack:
        nodes = []
        for number in range(count):
            node = TreeNode(stack.enter_context(small_disk(tmp_path / f"disk{number}", mib)), count)
            node.log, node.tree = tmp_path / f"log{number}", tree
            stack.callback(node.kill)
            nodes.append(node)
        cluster = ProcessCluster(nodes)
        cluster.start()
        yield cluster
