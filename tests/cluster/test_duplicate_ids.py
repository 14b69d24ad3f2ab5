"""Tests running a copy of a node next to the original, as with a backup or a stolen disk."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.cluster.load import BUCKET, client_of
from tests.cluster.processes import ClusterNode, ProcessCluster, process_cluster
from tests.support.sigv4 import Reply

SERVED = [200, 200, 200, 200, 204]
TOLD = "Two nodes have the same identity"
REQUESTS = (
    ("GET", "key", ""),
    ("HEAD", "key", ""),
    ("GET", "", "list-type=2"),
    ("PUT", "key", ""),
    ("DELETE", "other", ""),
)


def asked(cluster: ProcessCluster, node: ClusterNode) -> list[Reply]:
    client = client_of(node, cluster.key)
    replies = [client.call(method, BUCKET, key, query) for method, key, query in REQUESTS]
    client.close()
    return replies


def statuses(replies: list[Reply]) -> list[int]:
    return [reply.status for reply in replies]


def connected_nodes(node: ClusterNode) -> int:
    return node.asked("GetClusterHealth")["connectedNodes"]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("copies", [1, 3])
def test_a_duplicate_node_serves_nothing_while_the_original_runs(
    tmp_path: Path, copies: int
) -> None:
    """The duplicate serves nothing, even with one replica, where its own disk has all the data."""
    with process_cluster(tmp_path, count=4, copies=copies) as cluster:
        *there, twin = cluster.nodes
        whole = ProcessCluster(there)
        whole.start(laid_out=copies)
        copied = there[0]
        client = client_of(copied, whole.key)
        client.make_bucket(BUCKET)
        client.put(BUCKET, "key", b"x" * 5000)
        client.close()
        assert statuses(asked(whole, copied)) == SERVED
        whole.settle()
        with copied.files_at_rest() as directory:
            for name in ("meta", "data"):
                shutil.copytree(directory / name, twin.directory / name, dirs_exist_ok=True)
        twin.start()
        cluster.until(lambda: TOLD in twin.log.read_text())
        replies = asked(whole, twin)
        assert statuses(replies) == [503] * len(REQUESTS)
        assert b"the cluster has rejected this one" in replies[0].body
        assert TOLD in twin.cli("status")
        cluster.until(lambda: TOLD in copied.cli("status"))
        assert statuses(asked(whole, copied)) == SERVED
        copied.kill()
        twin.stop()
        twin.start()
        cluster.until(lambda: statuses(asked(whole, twin)) == SERVED)
        # Remove the node as if it had been stolen. No other machine can use its key afterwards.
        there[1].cli("node", "remove", "--yes", twin.id())
        for _ in range(2):
            cluster.until(lambda: "is not allowed to reconnect" in twin.log.read_text())
            cluster.until(lambda: [connected_nodes(node) for node in there[1:]] == [2, 2])
            twin.stop()
            twin.log.write_text("")
            twin.start()
        if copies == 3:
            assert statuses(asked(whole, there[1])) == SERVED
