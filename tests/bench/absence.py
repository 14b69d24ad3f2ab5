"""Measures a listing of a folder in which many files were deleted while one of three nodes is away.

    python -m tests.bench.absence --deleted 10000 100000

The folder keeps 1,000 files, which sort after the deleted ones. The two running nodes are joined by
a link of 50 Mbps with a round trip of 200 ms. CPU time is that of both nodes together.
"""

from __future__ import annotations

import argparse
import base64
import hashlib
import statistics
import tempfile
import time
from functools import partial
from pathlib import Path

from tests.bench.catch_up import cpu_seconds, prepare
from tests.bench.filling import in_a_row
from tests.bench.slow_cluster import BUCKET, slow_cluster
from tests.cluster.load import client_of
from tests.cluster.processes import ProcessCluster, start_together
from tests.waiting import until

KEPT = 1000
BATCH = 1000
REST_SECONDS = 15


def page(cluster: ProcessCluster, first: int) -> tuple[float, float]:
    """List the folder's first page, and return the seconds and the CPU seconds that it took."""
    running, client = cluster.nodes[:2], client_of(cluster.nodes[0], cluster.key, 120)
    began, used = time.perf_counter(), sum(map(cpu_seconds, running))
    reply = client.call("GET", BUCKET, "", "delimiter=%2F&list-type=2&prefix=big%2F")
    took = time.perf_counter() - began, sum(map(cpu_seconds, running)) - used
    assert reply.status == 200 and reply.body.count(b"<Key>") == KEPT, reply
    assert reply.body.partition(b"<Key>")[2].startswith(in_a_row(first))
    return took


def delete(cluster: ProcessCluster, count: int) -> None:
    client = client_of(cluster.nodes[0], cluster.key, 120)
    for first in range(0, count, BATCH):
        numbers = range(first, min(first + BATCH, count))
        keys = b"".join(b"<Object><Key>%s</Key></Object>" % in_a_row(n) for n in numbers)
        body = b"<Delete><Quiet>true</Quiet>%s</Delete>" % keys
        checksum = base64.b64encode(hashlib.sha256(body).digest()).decode()
        reply = client.call(
            "POST", BUCKET, "", "delete=", body, {"x-amz-checksum-sha256": checksum}
        )
        assert reply.status == 200 and b"<Error>" not in reply.body, reply


def measure(cluster: ProcessCluster, deleted: int) -> None:
    def show(what: str, pages: list[tuple[float, float]]) -> None:
        seconds, cpu = map(statistics.median, zip(*pages, strict=True))
        print(f"{deleted} deleted, {what}: {seconds:.2f} s, {cpu:.2f} CPU-s", flush=True)

    *running, away = cluster.nodes
    away.stop()
    time.sleep(REST_SECONDS)
    show("before the deletions", [page(cluster, 0) for _ in range(5)])
    delete(cluster, deleted)
    for when in ("after the deletions", "after a restart"):
        time.sleep(REST_SECONDS)
        show(f"first page {when}", [page(cluster, deleted)])
        show("the same page again", [page(cluster, deleted) for _ in range(5)])
        for node in running:
            node.stop()
        start_together(running)
        until(lambda: running[0].connections() == 1, 60)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--deleted", type=int, nargs="+", default=[10_000, 100_000])
    for deleted in parser.parse_args().deleted:
        filled = partial(prepare, objects=deleted + KEPT, name=in_a_row)
        with (
            tempfile.TemporaryDirectory() as folder,
            slow_cluster(Path(folder), 100, 50, prepare=filled) as cluster,
        ):
            measure(cluster, deleted)


if __name__ == "__main__":
    main()
