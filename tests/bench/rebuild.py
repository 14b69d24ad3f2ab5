"""Measures the rebuild of a lost node of three, by the manual's steps and with default settings.

    python -m tests.bench.rebuild --count 100000

The links become slow after the objects are written. A few clients keep sending requests to the two
intact nodes. Both of these send, so the result can exceed one link.
"""

from __future__ import annotations

import argparse
import random
import shutil
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from garage_lite.core.block.markers import MARKER_NAME
from tests.bench.callers import Callers
from tests.bench.cluster_trouble import CALM_SECONDS, blocks_of, memory_of, tell
from tests.bench.slow_cluster import BUCKET, make_settled_bucket, slow_cluster
from tests.bench.wire import Request, drive, request
from tests.cluster.agreement import is_layout_stable
from tests.cluster.load import client_of
from tests.cluster.processes import ClusterNode, ProcessCluster, start_together
from tests.waiting import until

SECONDS_MAX = 7200.0
POLL_SECONDS = 2.0


def lose_data_disk(cluster: ProcessCluster) -> ClusterNode:
    node = cluster.nodes[2]
    node.kill()
    data = node.directory / "data"
    shutil.rmtree(data)
    data.mkdir()
    (data / MARKER_NAME).touch()
    node.start()
    return node


def lose_both_disks(cluster: ProcessCluster) -> ClusterNode:
    node = cluster.nodes[2]
    node.kill()
    node.wipe()
    node.start()
    return node


def replace_node(cluster: ProcessCluster) -> ClusterNode:
    first, _, dead, new = cluster.nodes
    dead.kill()
    first.cli("layout", "assign", new.id(), "--replace", dead.id(), "-z", "zone2", "-c", "10G")
    first.cli("layout", "apply", "--version", "3")
    first.cli("layout", "skip-dead-nodes", "--version", "3")
    return new


LOSSES = {"data-disk": lose_data_disk, "both-disks": lose_both_disks, "node": replace_node}


def store_and_grow(cluster: ProcessCluster, count: int, size: int) -> None:
    """Write the objects to a single node, which is quickest, and then grow to three."""
    first = cluster.nodes[0]
    for node in cluster.nodes:
        node.configure(copies='"auto"')
    alone = ProcessCluster([first])
    alone.start()
    make_settled_bucket(alone)
    cluster.key = alone.key
    client, source = client_of(first, cluster.key), random.Random(1)

    def requests() -> Iterator[Request]:
        for number in range(count):
            path, body = f"/{BUCKET}/photos/{number}", source.randbytes(size)
            yield Request(request("PUT", path, client.signer.sign("PUT", path), body), body, "")

    drive((client.connection.host, client.connection.port), 24, requests())
    start_together(cluster.nodes[1:])
    cluster.connect()
    first.apply_layout(2, *(cluster.nodes[n].role(f"zone{n}") for n in (1, 2)))
    for node in cluster.nodes[1:3]:
        until(
            lambda node=node: (
                len(blocks_of(node)) >= count and has_rows(node) and is_layout_stable(node)
            ),
            SECONDS_MAX,
            pause=POLL_SECONDS,
        )


def has_rows(node: ClusterNode) -> bool:
    """Return whether the node has ended a round of anti-entropy and any recovery."""
    (workers,) = node.asked("ListWorkers?node=self", {})["success"].values()
    (sync,) = (worker for worker in workers if worker["name"] == "Table sync worker")
    return sync["state"] == "idle" and not any("recovering" in each for each in sync["freeform"])


def measure(cluster: ProcessCluster, loss: str, link_seconds: float) -> tuple[str, float, float]:
    wanted = blocks_of(cluster.nodes[0]).keys()
    began = time.perf_counter()
    node = LOSSES[loss](cluster)
    watched = [memory_of(each) for each in (*cluster.nodes[:2], node)]
    before = [each.cpu_seconds() for each in watched]
    left = {
        "1 % of the blocks": lambda held: len(held) >= len(wanted) / 100,
        "all rows": lambda held: held and has_rows(node),
        "all blocks": lambda held: wanted <= held,
    }
    while left:
        time.sleep(POLL_SECONDS)
        held, taken = blocks_of(node).keys(), time.perf_counter() - began
        assert taken < SECONDS_MAX, list(left)
        for goal in [goal for goal, is_reached in left.items() if is_reached(held)]:
            print(f"{loss}: {goal} after {taken:.0f} s", flush=True)
            del left[goal]
    peaks = [round(each.memory_mib("VmHWM")) for each in watched]
    used = [round(each.cpu_seconds() - was) for each, was in zip(watched, before, strict=True)]
    print(f"{loss}: CPU seconds of the two senders and the receiver:", *used)
    print(f"{loss}: {link_seconds / taken:.0%} of one link; peak MiB:", *peaks, flush=True)
    return loss, began, time.perf_counter()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=100_000)
    parser.add_argument("--size", type=int, default=30_000, help="more than 3 KiB")
    parser.add_argument("--delay-ms", type=float, default=100, help="one way")
    parser.add_argument("--mbps", type=float, default=50)
    parser.add_argument("--lose", nargs="+", choices=LOSSES, default=list(LOSSES))
    asked = parser.parse_args()
    link_seconds = asked.count * asked.size * 8e-6 / asked.mbps
    began = time.perf_counter()
    with (
        tempfile.TemporaryDirectory() as directory,
        slow_cluster(
            Path(directory),
            asked.delay_ms,
            asked.mbps,
            count=4,
            prepare=lambda cluster: store_and_grow(cluster, asked.count, asked.size),
        ) as cluster,
    ):
        print(f"loaded in {time.perf_counter() - began:.0f} s; one link needs {link_seconds:.0f} s")
        callers = Callers([client_of(n, cluster.key) for n in cluster.nodes[:2] * 2], BUCKET, 2.0)
        began = time.perf_counter()
        time.sleep(CALM_SECONDS)
        spans = [("normal", began, time.perf_counter())]
        spans += [measure(cluster, loss, link_seconds) for loss in LOSSES if loss in asked.lose]
        tell(spans, callers.stop())


if __name__ == "__main__":
    main()
