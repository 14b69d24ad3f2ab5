"""Measure repeated website requests to one of three nodes that are joined by slow links.

    python -m tests.bench.site_cluster [--delay-ms 100] [--seconds 25]

The delay is one way. Each path is measured without a cache time, and then with one of 10 seconds
for longer than that. The first request of each path is not counted. The target is under 10 ms.
"""

from __future__ import annotations

import argparse
import http.client
import os
import statistics
import tempfile
import time
from contextlib import closing
from pathlib import Path

from tests.bench.site import BROWSER
from tests.bench.slow_cluster import BUCKET, make_settled_bucket, slow_cluster
from tests.cluster.load import client_of
from tests.cluster.processes import ClusterNode
from tests.process import free_ports

SIZES = {"index.html": 10_000, "docs/index.html": 1000, "app.js": 300_000, "404.html": 1000}
STATUSES = {"/": 200, "/docs/": 200, "/app.js": 200, "/docs": 302, "/missing": 404}
PAUSE_SECONDS = 0.1


def visit_ms(connection: http.client.HTTPConnection, path: str) -> float:
    begun = time.perf_counter()
    connection.request("GET", path, headers={"Host": BUCKET, **BROWSER})
    answer = connection.getresponse()
    answer.read()
    assert answer.status == STATUSES[path], (path, answer.status)
    return (time.perf_counter() - begun) * 1000


def measure(address: str, seconds: float) -> None:
    times: dict[str, list[float]] = {path: [] for path in STATUSES}
    with closing(http.client.HTTPConnection(address, timeout=30)) as connection:
        for path in times:
            visit_ms(connection, path)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for path, each in times.items():
                each.append(visit_ms(connection, path))
            time.sleep(PAUSE_SECONDS)
    for path, each in times.items():
        median = statistics.median(each)
        print(f"  {path:9} {len(each):4} requests, median {median:6.1f} ms, max {max(each):6.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("--delay-ms", type=float, default=100)
    parser.add_argument("--seconds", type=float, default=25)
    options = parser.parse_args()
    addresses = []

    def configure(node: ClusterNode) -> None:
        addresses.append(f"{node.machine.host}:{free_ports(1)[0]}")
        with node.config.open("a") as config:
            config.write(f'\n[s3_web]\nbind_addr = "{addresses[-1]}"\n')

    with (
        tempfile.TemporaryDirectory() as directory,
        slow_cluster(Path(directory), options.delay_ms, 50, configure=configure) as cluster,
    ):
        make_settled_bucket(cluster)
        first = cluster.nodes[0]
        with closing(client_of(first, cluster.key)) as client:
            for key, size in SIZES.items():
                client.put(BUCKET, key, os.urandom(size))
        first.cli("bucket", "website", "--allow", "--error-document", "404.html", BUCKET)
        print("without a cache time")
        measure(addresses[-1], options.seconds / 5)
        first.cli("bucket", "website", "--cache-seconds", "10", BUCKET)
        print("with a cache time of 10 s")
        measure(addresses[-1], options.seconds)


if __name__ == "__main__":
    main()
