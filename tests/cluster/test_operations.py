"""Tests the manual's cluster administration procedures on real processes.

After a procedure, the nodes must move the data by themselves, so the tests do not call `settle`.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from tests.cluster.admin_api import is_recovering
from tests.cluster.agreement import is_layout_stable
from tests.cluster.load import BUCKET, client_of
from tests.cluster.processes import ClusterNode, ProcessCluster, process_cluster, start_together
from tests.services.export.folders import contents

OBJECTS = {
    f"object {number}": bytes([number]) * (200 if number % 2 else 1_500_000) for number in range(12)
}
MIB = 1 << 20
BLOCKS = sum(-(-len(content) // MIB) for content in OBJECTS.values() if len(content) > 4000)
MOVED_SECONDS = 120

three_nodes = pytest.mark.parametrize("cluster", [3], indirect=True)


@pytest.fixture
def cluster(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[ProcessCluster]:
    """Provide four nodes by default. The first three have a role, and each holds every block."""
    with process_cluster(tmp_path, count=getattr(request, "param", 4)) as made:
        made.start(laid_out=3)
        store_objects(made)
        made.settle()
        assert [blocks_on(node) for node in made.nodes[:3]] == [BLOCKS] * 3
        yield made


def store_objects(cluster: ProcessCluster) -> None:
    client = client_of(cluster.nodes[0], cluster.key)
    client.make_bucket(BUCKET)
    for name, content in OBJECTS.items():
        client.put(BUCKET, name, content)
    client.close()


def check_objects(cluster: ProcessCluster, node: ClusterNode) -> None:
    client = client_of(node, cluster.key)
    for name, content in OBJECTS.items():
        reply = client.call("GET", BUCKET, name)
        assert (reply.status, reply.body == content) == (200, True), (node.host, name, reply.status)
    client.close()


def may_be_asked(cluster: ProcessCluster, node: ClusterNode) -> bool:
    """Return whether `node` serves reads. Until it reaches its peers, it may only fail with 503."""
    client = client_of(node, cluster.key)
    status = client.call("GET", BUCKET, "object 0").status
    client.close()
    assert status in (200, 503), status
    return status == 200


def wait_until_recovered(cluster, node):
    cluster.until(lambda: node.connections() == len(cluster.nodes) - 1, MOVED_SECONDS)
    cluster.until(lambda: not is_recovering(node), MOVED_SECONDS)
    assert "recovering" not in worker(node, "Table sync worker")


def is_drained(node: ClusterNode, seen_by: ClusterNode) -> bool:
    shown = seen_by.asked("GetClusterStatus?details=true")["nodes"]
    return any(one.get("drained") for one in shown if one["id"] == node.id())


def health(node: ClusterNode) -> str:
    return node.asked("GetClusterHealth")["status"]


def blocks_on(node: ClusterNode) -> int:
    return len(node.stored_blocks())


def worker(node: ClusterNode, name: str) -> str:
    """Return the output of `worker info` for the named worker."""
    listed = node.cli("worker", "list").splitlines()
    (line,) = (line for line in listed if name in line)
    return node.cli("worker", "info", line.split()[0])


def test_a_node_without_a_role_exports_while_a_replica_is_down(cluster, tmp_path):
    cluster.nodes[1].kill()
    gateway = cluster.nodes[3]
    output = gateway.cli("export", BUCKET, str(tmp_path / "new" / "export"))
    assert "through the running node" in output and blocks_on(gateway) == 0
    assert contents(tmp_path / "new" / "export") == OBJECTS


@pytest.mark.timeout(600)
def test_a_node_is_drained_and_turned_off(cluster: ProcessCluster) -> None:
    first, _, leaving, coming = cluster.nodes
    first.cli("layout", "assign", "-z", "zone2", "-c", "10G", coming.id())
    first.cli("layout", "remove", leaving.id())
    first.cli("layout", "apply", "--version", "2")
    cluster.until(lambda: is_layout_stable(first), MOVED_SECONDS)
    cluster.until(lambda: is_drained(leaving, seen_by=first), MOVED_SECONDS)
    assert f"can be turned off: {leaving.id()[:16]}" in first.cli("layout", "history")
    cluster.until(lambda: blocks_on(leaving) == 0, MOVED_SECONDS)
    leaving.stop()
    cluster.until(lambda: blocks_on(coming) == BLOCKS, MOVED_SECONDS)
    for node in (first, coming):
        check_objects(cluster, node)


@pytest.mark.timeout(600)
def test_a_dead_node_is_replaced(cluster: ProcessCluster) -> None:
    first, _, dead, spare = cluster.nodes
    dead.kill()
    cluster.until(lambda: first.connections() == 2)
    first.cli(
        "layout", "assign", spare.id(), "--replace", dead.id()[:8], "-z", "zone2", "-c", "10G"
    )
    first.cli("layout", "apply", "--version", "2")
    waits = first.cli("layout", "history")
    assert "Waiting for these nodes to acknowledge version #2: " in waits
    first.cli("layout", "skip-dead-nodes", "--version", "2")
    cluster.until(lambda: is_layout_stable(first), MOVED_SECONDS)
    cluster.until(lambda: blocks_on(spare) == BLOCKS, MOVED_SECONDS)
    cluster.nodes[1].kill()
    cluster.nodes[1].start()
    check_objects(cluster, spare)


@pytest.mark.timeout(600)
@three_nodes
def test_a_disk_is_replaced(cluster: ProcessCluster) -> None:
    _, hurt, _ = cluster.nodes
    hurt.stop()
    shutil.rmtree(hurt.directory / "data")
    with pytest.raises(AssertionError, match="If the disk was replaced by an empty one"):
        hurt.start()
    hurt.kill()
    (hurt.directory / "data").mkdir()
    (hurt.directory / "data" / MARKER_NAME).touch()
    hurt.start()
    cluster.until(lambda: blocks_on(hurt) == BLOCKS, MOVED_SECONDS)
    check_objects(cluster, hurt)


@pytest.mark.timeout(600)
@three_nodes
def test_metadata_are_lost_and_the_blocks_are_not(cluster: ProcessCluster) -> None:
    """The node key was kept, so the node recovers its metadata from its peers."""
    first, hurt, _ = cluster.nodes
    hurt.stop()
    for path in (hurt.directory / "meta").iterdir():
        if not path.name.startswith("node_key"):
            shutil.rmtree(path) if path.is_dir() else path.unlink()
    with pytest.raises(AssertionError, match="holds no metadata"):
        hurt.start()
    hurt.kill()
    (hurt.directory / "data" / MARKER_NAME).write_bytes(b"")
    hurt.start()
    cluster.until(lambda: may_be_asked(cluster, hurt))
    check_objects(cluster, hurt)
    wait_until_recovered(cluster, hurt)
    first.kill()
    check_objects(cluster, hurt)
    assert blocks_on(hurt) == BLOCKS


@pytest.mark.timeout(600)
@three_nodes
def test_a_node_comes_back_from_nothing_but_its_key(cluster: ProcessCluster) -> None:
    first, hurt, _ = cluster.nodes
    hurt.stop()
    hurt.wipe()
    hurt.start()
    wait_until_recovered(cluster, hurt)
    hurt.cli("repair", "--yes", "blocks")
    cluster.until(lambda: blocks_on(hurt) == BLOCKS, MOVED_SECONDS)
    first.kill()
    check_objects(cluster, hurt)


@pytest.mark.timeout(600)
def test_blocks_have_fewer_copies_than_metadata(tmp_path: Path) -> None:
    with process_cluster(tmp_path) as made:
        for node in made.nodes:
            text = node.config.read_text()
            more = "data_replication_factor = 2\nrpc_bind_addr"
            node.config.write_text(text.replace("rpc_bind_addr", more, 1))
        made.start()
        first, second, third = made.nodes
        assert "Data replication factor: 2" in first.cli("layout", "show")
        store_objects(made)
        made.settle()
        assert sum(blocks_on(node) for node in made.nodes) == 2 * BLOCKS
        for node in made.nodes:
            check_objects(made, node)
        third.kill()
        for node in (first, second):
            check_objects(made, node)


@pytest.mark.timeout(600)
def test_one_node_becomes_three(tmp_path: Path) -> None:
    """Every step uses the CLI, as in the manual."""
    with process_cluster(tmp_path, copies=1) as made:
        first, *others = made.nodes
        first.start()
        assert first.cli("node", "id", "-q").startswith(f"{first.id()}@")
        first.cli("layout", "assign", "-z", "zone0", "-c", "10G", first.id())
        first.cli("layout", "apply", "--version", "1")
        made.key = first.create_key("load")
        store_objects(made)
        first.stop()
        for node in made.nodes:
            node.configure(copies=3)
        start_together(made.nodes)
        for node in others:
            first.cli("node", "connect", node.cli("node", "id", "-q").strip())
        made.until_connected()
        for number, node in enumerate(others, 1):
            first.cli("layout", "assign", "-z", f"zone{number}", "-c", "10G", node.id())
        assert "replicated 3 times on at least 3 distinct zones" in first.cli("layout", "show")
        first.cli("layout", "apply", "--version", "2")
        made.until(lambda: all(map(is_layout_stable, made.nodes)), MOVED_SECONDS)
        assert blocks_on(first) == BLOCKS
        made.until(lambda: all(blocks_on(node) == BLOCKS for node in others), MOVED_SECONDS)
        first.kill()
        for node in others:
            check_objects(made, node)


@pytest.mark.timeout(600)
def test_operations_reach_all_nodes(cluster: ProcessCluster) -> None:
    first, *_, last = cluster.nodes
    for _ in range(2):
        told = first.cli("meta", "snapshot", "--all")
        for node in cluster.nodes:
            assert f"{node.id()[:16]}  Snapshot created" in told
    first.cli("worker", "set", "-a", "scrub-tranquility", "11")
    assert "scrub-tranquility" in first.cli("worker", "get", "-a")
    assert re.search(r"scrub-tranquility +11", last.cli("worker", "get", "scrub-tranquility"))
    for kind in ("tables", "blocks", "versions", "mpu", "block-refs", "block-rc", "aliases"):
        assert first.cli("repair", "-a", "--yes", kind).count("Repair launched") == 4
    listed = first.cli("worker", "list", "--node", last.id()[:8])
    assert "version repair worker" in listed
    assert first.cli("stats", "-a").count("==== NODE [") == 4
    cluster.until(lambda: health(first) == "healthy")
    assert "Cluster health:            HEALTHY" in first.cli("health")
    frozen = cluster.nodes[2]
    frozen.freeze()
    answered = first.cli("worker", "get", "-a", "scrub-tranquility", timeout=120)
    assert answered.count(" 11\n") == 3 and frozen.id()[:16] not in answered
    frozen.thaw()
    frozen.kill()
    cluster.until(lambda: first.connections() == 2 and health(first) == "degraded")
    shown = first.cli("health")
    assert "DEGRADED" in shown
    assert re.search(r"Partitions with quorum: +256", shown)
    assert re.search(r"Fully healthy partitions: +0", shown)
