"""Runs real clients against three real nodes while one node suffers a series of faults.

Afterwards, every acknowledged write is verified through every node. Set CLUSTER_SECONDS to make
each fault last longer.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import BotoClient, Client, RcloneClient
from tests.cluster.load import BUCKET, Values, Worker, ask, read_all
from tests.cluster.machines import require_namespaces
from tests.cluster.processes import ClusterNode, ProcessCluster, process_cluster
from tests.durability.small_disk import fill_up, free_bytes, small_disk
from tests.sim.harness.checkers import not_linearizable
from tests.sim.harness.history import Outcome

pytestmark = pytest.mark.clients

TROUBLE_SECONDS = float(os.environ.get("CLUSTER_SECONDS", "2.5"))
SETTLED_SECONDS = 120
DISK_MIB = 256
KEYS = [f"key {number}" for number in range(8)]


class Load:
    """A mix of clients. Only `anywhere`, which also uses the faulty nodes, may see failures."""

    def __init__(self, cluster: ProcessCluster, sound: Sequence[ClusterNode], tree: Path) -> None:
        key = cluster.key
        self._cluster = cluster
        self.boto = BotoClient("boto", sound, key, BUCKET)
        self.anywhere = BotoClient("anywhere", cluster.nodes[:3], key, BUCKET)
        self.rclone = RcloneClient("rclone", sound[-1], key, BUCKET, tree)
        self._clients: list[Client] = [self.boto, self.anywhere, self.rclone]
        values = Values()
        self._workers = [Worker(f"history {n}", sound, key, values, KEYS) for n in range(2)]
        for worker in self._workers:
            worker.pause_seconds = 0.2
        for thread in (*self._clients, *self._workers):
            thread.start()

    def has_done_enough(self) -> bool:
        """Return whether `check` has enough to verify, or a client has failed."""
        if self.boto.failures or not all(client.is_alive() for client in self._clients):
            return True
        return self.rclone.rounds > 1 and len(self.boto.there) > 7

    def end(self) -> None:
        for worker in self._workers:
            worker.stopping.set()
        with contextlib.ExitStack() as stack:
            for client in self._clients:
                stack.callback(client.end)
        self.operations = [operation for worker in self._workers for operation in worker.end()]

    def check(self, nodes: Sequence[ClusterNode]) -> None:
        assert self.boto.failures == []
        assert self.rclone.rounds > 1
        assert len(self.boto.there) > 5
        unanswered = [op for op in self.operations if op.outcome is Outcome.UNKNOWN]
        assert unanswered == []
        for node in nodes:
            for boto in (self.boto, self.anywhere):
                boto.check(node, self._cluster.key)
            self.rclone.check(node)
            self.operations += read_all(node, self._cluster.key, KEYS)
        wrong = not_linearizable(self.operations)
        assert not wrong, wrong[0]


@contextlib.contextmanager
def load(cluster: ProcessCluster, sound: Sequence[ClusterNode], directory: Path) -> Iterator[Load]:
    """Run the clients for the duration of the context."""
    assert ask(cluster.nodes[0], cluster.key, "PUT").status == 200
    working = Load(cluster, sound, directory)
    try:
        time.sleep(TROUBLE_SECONDS / 2)
        yield working
        time.sleep(TROUBLE_SECONDS / 2)
        cluster.until(working.has_done_enough)
    finally:
        working.end()


def kill_and_start(node: ClusterNode) -> None:
    for _ in range(2):
        node.kill()
        time.sleep(TROUBLE_SECONDS)
        node.start()


def cut_and_heal(node: ClusterNode) -> None:
    node.machine.cut()
    time.sleep(2 * TROUBLE_SECONDS)
    node.machine.heal()


def fill_and_free(node: ClusterNode) -> None:
    ballast = node.directory / "data" / "ballast"
    fill_up(ballast)
    time.sleep(TROUBLE_SECONDS)
    fill_up(ballast)
    assert free_bytes(ballast.parent) == 0
    ballast.unlink()


def replace(cluster: ProcessCluster, dead: ClusterNode, spare: ClusterNode) -> None:
    """Kill `dead` permanently and replace it with the empty node `spare`."""
    first = cluster.nodes[0]
    dead.kill()
    spare.start()
    first.connect_to(spare)
    first.apply_layout(2, spare.role("zone2"), without=[dead])
    cluster.until(lambda: not is_up(dead, seen_by=first))
    first.asked("ClusterLayoutSkipDeadNodes", {"version": 2, "allowMissingData": False})
    cluster.until(lambda: is_layout_stable(first), SETTLED_SECONDS)


def is_up(node, seen_by):
    shown = seen_by.asked("GetClusterStatus")["nodes"]
    return any(one["isUp"] for one in shown if one["id"] == node.id())


def is_catching_up(node):
    return any(one["catchingUp"] for one in node.asked("GetClusterStatus?details=true")["nodes"])


@pytest.mark.timeout(600)
def test_a_node_is_killed_cut_filled_up_and_replaced(tmp_path: Path) -> None:
    require_namespaces()
    with process_cluster(tmp_path, count=4) as cluster:
        first, second, third, spare = cluster.nodes
        with small_disk(third.directory / "data", DISK_MIB):
            three = ProcessCluster(cluster.nodes[:3])
            three.start()
            cluster.key = three.key
            (tmp_path / "tree").mkdir()
            with load(cluster, [first, second], tmp_path / "tree") as working:
                kill_and_start(third)
                cut_and_heal(third)
                fill_and_free(third)
                replace(cluster, third, spare)
            working.check([first, second, spare])
            cluster.until(lambda: not any(map(is_catching_up, (first, spare))), SETTLED_SECONDS)
            second.kill()
            working.check([first, spare])


@pytest.mark.timeout(600)
def test_two_of_three_accept_no_connection(tmp_path: Path) -> None:
    """The two relay through the third. While it is down, requests fail but no data is lost."""
    require_namespaces()
    with process_cluster(tmp_path, deaf=(1, 2)) as cluster:
        cluster.start()
        relaying, second, third = cluster.nodes
        (tmp_path / "tree").mkdir()
        with load(cluster, [relaying, second], tmp_path / "tree") as working:
            for node, other in ((second, third), (third, second)):
                shown = node.cli("status")
                assert "relayed" in next(
                    line for line in shown.splitlines() if other.id()[:16] in line
                )
            kill_and_start(third)
            cluster.until(lambda: second.connections() == 2)
            cut_and_heal(third)
        cluster.until_connected()
        relaying.kill()
        cluster.until(lambda: ask(second, cluster.key, "HEAD").status == 503)
        relaying.start()
        cluster.until_connected()
        working.check(cluster.nodes)
