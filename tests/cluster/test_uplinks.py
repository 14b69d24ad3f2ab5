"""Tests real nodes in three homes, each of which has one slow uplink."""

from __future__ import annotations

import contextlib
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.cluster.load import BUCKET, ask, client_of
from tests.cluster.processes import ProcessCluster
from tests.cluster.uplinks import homes_with_uplinks
from tests.release.dataset import MIB, noise
from tests.release.nodes import ROOT, TreeNode, wait_until_healthy
from tests.release.released_code import released_tree  # noqa: F401 - a fixture

UPLINK_MBPS = 10
SIZES = (100, 8000, 200_000) * 3 + (2 * MIB + 1,)

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def homes():
    with homes_with_uplinks(3, UPLINK_MBPS) as found:
        yield found


@pytest.fixture
def cluster(homes, tmp_path):
    """A cluster with a node in each home. It has not been started."""
    nodes = [TreeNode(tmp_path / f"node{n}", machine=home.machine) for n, home in enumerate(homes)]
    for home, node in zip(homes, nodes, strict=True):
        home.serve_peers(node)
    cluster = ProcessCluster(nodes)
    yield cluster
    cluster.stop()


def call(cluster, node, method, bucket="", name="", query="", body=b""):
    with contextlib.closing(client_of(node, cluster.key, 120)) as client:
        reply = client.call(method, bucket, name, query, body)
    assert reply.status == 200, (method, bucket, name, reply, node.log_tail())
    return reply.body


def put_noise(cluster, name, size):
    call(cluster, cluster.nodes[0], "PUT", BUCKET, name, body=noise(name, size))


def admin_page(node, path):
    with contextlib.closing(node._admin_connection()) as connection:
        connection.request("GET", path, headers=node.admin_headers())
        reply = connection.getresponse()
        text = reply.read().decode()
    assert reply.status == 200, text
    return text


def backlog_bytes(node):
    pattern = r"(?m)^garage_lite_forward_backlog_bytes (\d+)$"
    return int(re.search(pattern, admin_page(node, "/metrics"))[1])


def troubles(node):
    command = [*node._command(), "troubles"]
    return subprocess.run(command, capture_output=True, text=True, timeout=60).stdout


def wait_for_all_copies(cluster):
    """Wait until each node has the blocks of the first. Unlike `settle`, this prompts nothing."""
    first, *others = cluster.nodes
    blocks = first.stored_blocks()
    for node in others:
        cluster.until(lambda node=node: blocks <= node.stored_blocks())


def start_forwarding(cluster):
    """Start the cluster, and let the first node measure its uplink."""
    cluster.start()
    assert ask(cluster.nodes[0], cluster.key, "PUT").status == 200
    put_noise(cluster, "first", MIB)
    wait_for_all_copies(cluster)


def cause_backlog(cluster, homes):
    """Leave the last node with blocks to fetch from the second, for about half a minute."""
    # If its responses were slow too, the first node might send to the last one directly.
    homes[1].limit_only_towards(homes[2], UPLINK_MBPS / 10)
    put_noise(cluster, "behind", 8 * MIB)  # Each replica is the source of one half.
    assert backlog_bytes(cluster.nodes[2]) > 0


def restart_follower(cluster, homes, tree):
    """Kill the last node while it lacks blocks, and start `tree` on its directory."""
    first, _, follower = cluster.nodes
    follower.kill()
    assert first.stored_blocks() - follower.stored_blocks()
    homes[1].limit(UPLINK_MBPS)
    follower.tree = tree
    follower.start()
    wait_for_all_copies(cluster)
    cluster.until(lambda: troubles(follower) == "Nothing is wrong.\n")
    assert call(cluster, follower, "GET", BUCKET, "behind") == noise("behind", 8 * MIB)


def test_bytes_leave_once_and_the_last_copy_follows_after_a_kill(cluster, homes):
    start_forwarding(cluster)
    before = homes[0].sent_bytes()
    put_noise(cluster, "once", 4 * MIB)
    wait_for_all_copies(cluster)
    assert 1 < (homes[0].sent_bytes() - before) / (4 * MIB) <= 1.2

    cause_backlog(cluster, homes)
    shown = troubles(cluster.nodes[0])
    assert "Living copies: at least 2 of 3. Reading works, writing works." in shown, shown
    assert re.search(r"yet to receive [1-9] MB of recent uploads", shown), shown
    for node in cluster.nodes:
        assert "fully operational" in admin_page(node, "/health")

    restart_follower(cluster, homes, ROOT)
    assert [backlog_bytes(node) for node in cluster.nodes] == [0, 0, 0]
    assert troubles(cluster.nodes[0]) == "Nothing is wrong.\n"


def test_the_previous_release_fetches_a_backlog(cluster, homes, released_tree):  # noqa: F811
    start_forwarding(cluster)
    cause_backlog(cluster, homes)
    restart_follower(cluster, homes, released_tree)
    assert cluster.nodes[2].running_tree() == released_tree


class Writes:
    """Objects of each size, written at the same time, in a new bucket for each round."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._buckets = {}

    def send(self, nodes):
        bucket = f"round{len(self._buckets)}"
        call(self._cluster, nodes[0], "PUT", bucket)
        writers = {f"{n}/{s}": node for n, node in enumerate(nodes) for s in range(len(SIZES))}
        sizes = self._buckets[bucket] = dict(zip(writers, SIZES * len(nodes), strict=True))

        def write_and_read(name):
            node, body = writers[name], noise(f"{bucket}/{name}", sizes[name])
            call(self._cluster, node, "PUT", bucket, name, body=body)
            other = nodes[nodes.index(node) - 1]
            assert call(self._cluster, other, "GET", bucket, name) == body, name

        with ThreadPoolExecutor(len(writers)) as pool:
            list(pool.map(write_and_read, writers))

    def check(self):
        """Wait for the replicas to agree, and check every listing through each node."""
        cluster = self._cluster
        wait_until_healthy(cluster)
        cluster.settle()
        first, *others = (node.stored_blocks() for node in cluster.nodes)
        assert others == [first, first]
        usage = {name: (len(each), sum(each.values())) for name, each in self._buckets.items()}
        for node in cluster.nodes:
            names = re.findall("<Name>([^<]+)<", call(cluster, node, "GET").decode())
            assert sorted(names) == sorted(self._buckets)
            for bucket, sizes in self._buckets.items():
                page = call(cluster, node, "GET", bucket, query="list-type=2").decode()
                found = re.findall("<Key>([^<]+)<.*?<Size>([0-9]+)<", page, re.DOTALL)
                assert {name: int(size) for name, size in found} == sizes
            cluster.until(lambda node=node: usage_of(node) == usage)


def usage_of(node):
    """Return the objects and the bytes of each bucket, as the Admin API reports them."""
    buckets = node.asked("ListBucketsInfo")
    return {each["globalAliases"][0]: (each["objects"], each["bytes"]) for each in buckets}


def test_a_mixed_cluster_works_on_slow_uplinks(cluster, released_tree):  # noqa: F811
    first, second, last = nodes = cluster.nodes
    second.tree = last.tree = released_tree
    cluster.start()
    writes = Writes(cluster)
    writes.send(nodes)
    writes.check()
    # A node misses writes. It catches up from an old and a new node, as an old node from two new
    # ones, and as the last one to be upgraded.
    for node, tree in ((second, ROOT), (last, released_tree), (last, ROOT)):
        node.stop()
        writes.send([other for other in nodes if other is not node])
        node.tree = tree
        node.start()
        wait_until_healthy(cluster)
        writes.send(nodes)
        writes.check()
        assert node.running_tree() == tree
