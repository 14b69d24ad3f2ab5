"""Measures client latency while a node is unresponsive, and memory use during a rebalance."""

from __future__ import annotations

import argparse
import contextlib
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from tests.bench.callers import ECHO, Callers, Request
from tests.bench.report import Processes
from tests.bench.slow_cluster import BUCKET, make_settled_bucket, slow_cluster
from tests.cluster.agreement import is_layout_stable
from tests.cluster.load import client_of
from tests.cluster.processes import ClusterNode, ProcessCluster
from tests.sigv4 import Reply
from tests.stored_blocks import pack_files, records_in

MIB = 2**20
CALLERS = 40
CALM_SECONDS = 10.0
TROUBLE_SECONDS = 12.0
HEALING_SECONDS = 12.0
"""Time allowed for a node that was unresponsive to reconnect and catch up."""
COPIES = 3
DATA_BYTES = 512 * MIB
SMALL_OBJECTS = 4000
LOADERS = 4
LOAD_BYTES = 3 * MIB
MOVED_SECONDS = 600.0
_SCANNED: dict[Path, tuple[int, int, dict[bytes, int]]] = {}
"""By pack: its allocated sectors, the end of its last record, and the sizes of its blocks."""


# --- unresponsive node


def frozen(asked: argparse.Namespace, directory: Path) -> None:
    with slow_cluster(directory, asked.delay_ms, asked.mbps) as cluster:
        make_settled_bucket(cluster)
        pause = asked.pause_ms / 1000
        nodes = [cluster.nodes[number % 2] for number in range(CALLERS)]
        callers = Callers([client_of(node, cluster.key) for node in nodes], BUCKET, pause)
        time.sleep(5)
        began = time.perf_counter()
        time.sleep(CALM_SECONDS)
        spans = [("normal", began, time.perf_counter())]
        harmed = []
        for name, harm, heal in troubles(cluster.nodes[2]):
            began = time.perf_counter()
            harmed.append(began)
            harm()
            time.sleep(TROUBLE_SECONDS)
            spans.append((f"{name}, first second", began, began + 1))
            spans.append((name, began + 1, time.perf_counter()))
            heal()
            began = time.perf_counter()
            time.sleep(HEALING_SECONDS)
            spans.append((f"{name}, healing", began, time.perf_counter()))
        tell(spans, [caught(request, harmed) for request in callers.stop()])


def caught(request: Request, harmed: Sequence[float]) -> Request:
    """Assign a request that was in flight when a fault began to that fault's first second.

    If it counted as normal, it would inflate the baseline and make all later requests look fast.
    """
    met = [at for at in harmed if request.began < at < request.began + request.seconds]
    return replace(request, began=met[0]) if met else request


def troubles(
    node: ClusterNode,
) -> list[tuple[str, Callable[[], None], Callable[[], None]]]:
    found = [("frozen", node.freeze, node.thaw)]
    if node.machine.can_be_cut:
        found.append(("cut", node.machine.cut, node.machine.heal))
    return [*found, ("killed", node.kill, node.start)]


def tell(spans: Sequence[tuple[str, float, float]], requests: Sequence[Request]) -> None:
    normal: dict[str, float] = {}
    for name, begin, end in spans:
        for method in ("PUT", "GET", ECHO):
            within = [r for r in requests if r.method == method and begin <= r.began < end]
            times = sorted(request.seconds * 1000 for request in within)
            if not times:
                continue
            p50, p99 = times[len(times) // 2], times[int(len(times) * 0.99)]
            normal.setdefault(method, p99)
            print(
                f"{name:<22} {method} {len(times):5} requests  p50 {p50:6.1f}  p99 {p99:6.1f}"
                f" ({p99 / normal[method]:.2f} x normal)  max {times[-1]:6.1f} ms"
            )
    print(f"{ECHO}: what this machine alone takes; where that is as long, it was not the cluster")
    print("not answered with 200:", sum(request.status != 200 for request in requests))


# --- rebalance


class Loader(threading.Thread):
    """A thread that continuously puts and gets objects of a few blocks."""

    def __init__(self, cluster: ProcessCluster, number: int) -> None:
        super().__init__(daemon=True)
        self._client = client_of(cluster.nodes[number % 3], cluster.key, 120)
        self._name = f"loader/{number}"
        self._random = random.Random(number)
        self.done = threading.Event()
        self.failed: list[Reply] = []
        self.bytes = 0

    def run(self) -> None:
        number = 0
        while not self.done.is_set():
            body = self._random.randbytes(LOAD_BYTES)
            name = f"{self._name}/{number % 20}"
            for method, sent in (("PUT", body), ("GET", b"")):
                reply = self._client.call(method, BUCKET, name, body=sent)
                if reply.status != 200 or (method == "GET" and reply.body != body):
                    self.failed.append(reply)
                self.bytes += LOAD_BYTES
            number += 1


def rebalance(asked: argparse.Namespace, directory: Path) -> None:
    with slow_cluster(directory, asked.delay_ms, asked.mbps, count=4) as cluster:
        make_settled_bucket(cluster)
        store_large_and_small(cluster)
        wanted = set(blocks_of(cluster.nodes[0]))
        memory = {node: memory_of(node) for node in cluster.nodes}
        for processes in memory.values():
            processes.forget_peak()
        loaders = [Loader(cluster, number) for number in range(LOADERS)]
        for loader in loaders:
            loader.start()
        first, *_, new = cluster.nodes
        began = time.perf_counter()
        first.cli("layout", "assign", "-z", "zone3", "-c", "10G", new.id())
        first.cli("layout", "apply", "--version", "2")
        cluster.until(lambda: is_moved(cluster, wanted), MOVED_SECONDS)
        took = time.perf_counter() - began
        for loader in loaders:
            loader.done.set()
        for loader in loaders:
            loader.join()
        moved = sum(blocks_of(new).values())
        served = sum(loader.bytes for loader in loaders)
        print(
            f"moved {moved / 1e6:.0f} MB to the new node in {took:.1f} s, while clients sent and"
            f" got {served / 1e6:.0f} MB; refused: {sum(len(each.failed) for each in loaders)}"
        )
        for number, processes in enumerate(memory.values()):
            print(
                f"node {number}: peak {processes.memory_mib('VmHWM'):.0f} MiB, now"
                f" {processes.memory_mib('VmRSS'):.0f}, of it anonymous"
                f" {processes.memory_mib('RssAnon'):.0f}"
            )


def store_large_and_small(cluster: ProcessCluster) -> None:
    client, source = client_of(cluster.nodes[0], cluster.key, 120), random.Random(4)
    for number in range(DATA_BYTES // (8 * MIB)):
        client.put(BUCKET, f"there/{number}", source.randbytes(8 * MIB))

    def put_small(first: int) -> None:
        client = client_of(cluster.nodes[0], cluster.key, 120)
        for number in range(first, SMALL_OBJECTS, CALLERS):
            client.put(BUCKET, f"small/{number}", b"x" * 1000)

    with ThreadPoolExecutor(CALLERS) as threads:  # each PUT takes a round trip
        list(threads.map(put_small, range(CALLERS)))


def memory_of(node: ClusterNode) -> Processes:
    assert node.process is not None
    return Processes([node.process.pid])


def is_moved(cluster: ProcessCluster, wanted: set[str]) -> bool:
    """Return whether each of the `wanted` blocks is on exactly three nodes after the move."""
    time.sleep(1)
    if not is_layout_stable(cluster.nodes[0]):
        return False
    held = [wanted & blocks_of(node).keys() for node in cluster.nodes]
    copies = Counter(name for names in held for name in names)
    share = len(wanted) * COPIES / len(held)
    return len(held[-1]) > share * 0.8 and all(copies[name] == COPIES for name in wanted)


def blocks_of(node: ClusterNode) -> dict[bytes, int]:
    """Return the stored sizes of the node's blocks, by hash.

    So that polling adds little load, a pack is read from its start again only if it has shrunk.
    """
    found = {}
    for path in pack_files(node.directory / "data"):
        with contextlib.suppress(FileNotFoundError):
            allocated = path.stat().st_blocks
            before, end, sizes = _SCANNED.get(path, (0, 0, {}))
            if allocated < before:
                end, sizes = 0, {}
            for block, copy in records_in(path, end):
                sizes[block], end = copy.length, copy.start + copy.length
            _SCANNED[path] = allocated, end, sizes
            found |= sizes
    return found
