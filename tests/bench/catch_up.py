"""Measures what three real nodes spend when one of them has missed some writes.

    python -m tests.bench.catch_up --objects 10000 100000

The third node is stopped during the writes, so its CPU time includes its start and one pass over
its rows. Bytes are counted on the nodes' network interfaces, which needs root, and include the
headers of TCP and IP, the new connections and a round of anti-entropy on each node.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from garage_lite.core.ids import BucketId
from tests.bench.cluster_trouble import memory_of
from tests.bench.filling import apart, scattered, write_object_rows
from tests.bench.rebuild import has_rows
from tests.bench.slow_cluster import BUCKET, make_settled_bucket
from tests.cluster.load import client_of
from tests.cluster.machines import can_make_namespaces
from tests.cluster.processes import ClusterNode, ProcessCluster, process_cluster, start_together
from tests.waiting import until

SECONDS_MAX = 600.0
QUIET_SECONDS = 3.0
QUIET_BYTES = 16_000
"""Heartbeats and leases, about 4 KB a second, stay below this in QUIET_SECONDS."""


def sent_bytes(cluster: ProcessCluster) -> int:
    """Return the bytes that all nodes have sent."""
    counters = (
        f"/sys/class/net/{node.machine.cable}/statistics/rx_bytes" for node in cluster.nodes
    )
    return sum(int(Path(path).read_text()) for path in counters)


def cpu_seconds(node: ClusterNode) -> float:
    return memory_of(node).cpu_seconds()


def rows_exchanged(node: ClusterNode) -> int:
    (workers,) = node.asked("ListWorkers?node=self", {})["success"].values()
    (sync,) = (worker for worker in workers if worker["name"] == "Table sync worker")
    return int(sync["freeform"][0].split()[0].replace(",", ""))


def until_quiet(cluster: ProcessCluster) -> int:
    """Wait until the nodes neither send nor compute, and return the bytes sent before that.

    Asking them would add to the traffic.
    """
    while True:
        sent, used = sent_bytes(cluster), sum(map(cpu_seconds, cluster.nodes))
        time.sleep(QUIET_SECONDS)
        is_idle = sum(map(cpu_seconds, cluster.nodes)) - used < 0.1
        if is_idle and sent_bytes(cluster) - sent < QUIET_BYTES:
            return sent


def prepare(
    cluster: ProcessCluster, objects: int, name: Callable[[int], bytes] = scattered
) -> None:
    cluster.start()
    make_settled_bucket(cluster)
    found = cluster.nodes[0].asked(f"GetBucketInfo?globalAlias={BUCKET}")
    bucket = BucketId(bytes.fromhex(found["id"]))
    for node in cluster.nodes:
        node.stop()
    stores = [str(node.directory / "meta" / "metalog") for node in cluster.nodes]
    with ThreadPoolExecutor(len(stores)) as pool:
        list(pool.map(lambda store: apart(write_object_rows, store, bucket, objects, name), stores))
    start_together(cluster.nodes)
    cluster.until_connected()
    cluster.settle(SECONDS_MAX)


def measure(cluster: ProcessCluster, objects: int, missed: int) -> str:
    first, second, behind = cluster.nodes
    behind.stop()
    client = client_of(first, cluster.key)
    for number in range(objects, objects + missed):
        client.put(BUCKET, scattered(number).decode(), b"x")
    time.sleep(QUIET_SECONDS)
    sent, used = sent_bytes(cluster), [cpu_seconds(first), cpu_seconds(second), 0]
    behind.start()
    until(lambda: behind.connections() == 2, SECONDS_MAX, pause=1)
    sent = until_quiet(cluster) - sent
    used = [cpu_seconds(node) - before for node, before in zip(cluster.nodes, used, strict=True)]
    assert all(map(has_rows, cluster.nodes))
    moved = sum(map(rows_exchanged, cluster.nodes))
    assert moved >= missed, moved
    seconds = ", ".join(f"{each:.2f}" for each in used)
    return f"{sent / 1e6:.2f} MB, {moved} rows exchanged; CPU seconds of each node: {seconds}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, nargs="+", default=[10_000, 100_000])
    parser.add_argument("--missed", type=int, default=100)
    asked = parser.parse_args()
    if not can_make_namespaces():
        parser.error("it needs network namespaces, and therefore root")
    for objects in asked.objects:
        with tempfile.TemporaryDirectory() as folder, process_cluster(Path(folder)) as cluster:
            prepare(cluster, objects)
            print(f"{objects} objects: {measure(cluster, objects, asked.missed)}", flush=True)


if __name__ == "__main__":
    main()
