"""Measures how long a cluster stays under-replicated with the default settings.

A node loses its disk and recovers all of its data. Then a fourth node replaces it. Meanwhile a few
clients keep sending requests to the other two nodes.
"""

from __future__ import annotations

import argparse
import random
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from tests.bench.callers import Callers
from tests.bench.cluster_trouble import CALM_SECONDS, MIB, blocks_of, memory_of, tell
from tests.bench.slow_cluster import BUCKET, make_settled_bucket, slow_cluster
from tests.bench.wire import Request, drive, request
from tests.cluster.agreement import is_layout_stable
from tests.cluster.load import client_of
from tests.cluster.processes import ClusterNode
from tests.sigv4 import Client

OBJECTS = ((10_000, 1000), (1000, 30_000), (4, 8 * MIB))
"""(count, size) of inline objects, objects of one small block, and objects of large blocks."""
POLL_SECONDS = 2.0
SECONDS_MAX = 1800.0


def healing(asked: argparse.Namespace, directory: Path) -> None:
    with slow_cluster(directory, asked.delay_ms, asked.mbps, count=4) as cluster:
        make_settled_bucket(cluster)
        first, second, hurt, new = cluster.nodes
        for count, size in OBJECTS:
            _fill(client_of(first, cluster.key), count, size)
        wanted = blocks_of(first).keys()
        stored = sum(count * size for count, size in OBJECTS)
        print(f"{stored / 1e6:.0f} MB, which are {stored * 8e-6 / asked.mbps:.0f} s of one line")
        callers = Callers([client_of(n, cluster.key) for n in (first, second) * 4], BUCKET, 1.0)
        began = time.perf_counter()
        time.sleep(CALM_SECONDS)
        spans = [("normal", began, time.perf_counter())]

        hurt.kill()
        hurt.wipe()
        hurt.start()
        goals = {
            "rows are back": lambda: bool(blocks_of(hurt)) and _is_healthy(hurt),
            "blocks are back": lambda: wanted <= blocks_of(hurt).keys(),
        }
        spans.append(_timed("disk lost", goals))

        first.cli("layout", "assign", "-z", "zone2", "-c", "10G", "--replace", hurt.id(), new.id())
        first.cli("layout", "apply", "--version", "2")
        goals = {
            "rows have moved": lambda: is_layout_stable(first),
            "blocks have moved": lambda: wanted <= blocks_of(new).keys(),
            "the old node is empty": lambda: not blocks_of(hurt),
        }
        spans.append(_timed("node replaced", goals))
        tell(spans, callers.stop())
        print("peak MiB:", *(round(memory_of(n).memory_mib("VmHWM")) for n in cluster.nodes))


def _fill(client: Client, count: int, size: int) -> None:
    requests, source = [], random.Random(size)
    for number in range(count):
        path, body = f"/{BUCKET}/{size}/{number}", source.randbytes(size)
        head = request("PUT", path, client.signer.sign("PUT", path), body)
        requests.append(Request(head, body, ""))
    drive((client.connection.host, client.connection.port), min(100, 1 + count // 30), requests)


def _is_healthy(node: ClusterNode) -> bool:
    return bool(node.asked("GetClusterHealth")["status"] == "healthy")


def _timed(name: str, goals: Mapping[str, Callable[[], bool]]) -> tuple[str, float, float]:
    """Print when each goal is reached, and return the name, start and end of the whole span."""
    began, left = time.perf_counter(), dict(goals)
    while left:
        time.sleep(POLL_SECONDS)
        taken = time.perf_counter() - began
        assert taken < SECONDS_MAX, list(left)
        for goal in [goal for goal, is_reached in left.items() if is_reached()]:
            print(f"{name}: {goal} after {taken:.0f} s", flush=True)
            del left[goal]
    return name, began, time.perf_counter()
