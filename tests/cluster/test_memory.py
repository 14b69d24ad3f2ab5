"""Tests that real nodes stay within their memory budget while blocks move over a fast network."""

from __future__ import annotations

import contextlib
import re
import shutil
from pathlib import Path

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.limits import MEMORY_BYTES, MIB
from tests.cluster.load import BUCKET, Values, Worker, ask, client_of
from tests.cluster.processes import ClusterNode, process_cluster
from tests.durability.large_objects import content
from tests.support.process import NODE_ENVIRONMENT

OBJECTS = {20_000: 500, 200_000: 200, 5_500_000: 22}
"""The number of objects by size. Together they are larger than the budget."""
TOTAL_BYTES = sum(size * count for size, count in OBJECTS.items())


def peak_bytes(node: ClusterNode) -> int:
    assert node.process is not None
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    found = re.search(r"VmHWM:\s+(\d+) kB", status)
    assert found is not None
    return int(found[1]) * 1024


@pytest.mark.timeout(900)
def test_a_node_refills_and_is_replaced_under_load(tmp_path, monkeypatch):
    monkeypatch.delitem(NODE_ENVIRONMENT, "SSL_CERT_FILE")  # the authorities take memory
    assert TOTAL_BYTES > 1.25 * MEMORY_BYTES
    with process_cluster(tmp_path, count=4) as cluster:
        cluster.start(laid_out=3)
        first, _, old, new = cluster.nodes
        assert ask(first, cluster.key, "PUT").status == 200
        with contextlib.closing(client_of(first, cluster.key)) as client:
            for size, count in OBJECTS.items():
                for name in (f"{size}/{number}" for number in range(count)):
                    client.put(BUCKET, name, content(name, size))
        old.stop()
        shutil.rmtree(old.directory / "data")
        (old.directory / "data").mkdir()
        (old.directory / "data" / MARKER_NAME).touch()
        old.start()
        cluster.until(lambda: old.pack_bytes() >= TOTAL_BYTES / 2, 300)

        load = Worker("client", cluster.nodes[:3], cluster.key, Values(), ["a", "b", "c"])
        load.pause_seconds = 0.1
        load.start()
        try:
            first.apply_layout(2, new.role("zone2"), without=[old])
            cluster.until(lambda: new.pack_bytes() >= TOTAL_BYTES, 300)
        finally:
            load.stopping.set()
            load.end()
        cluster.until(lambda: old.pack_bytes() < TOTAL_BYTES / 2, 300)
        peaks = [peak_bytes(node) for node in cluster.nodes]
        print("peak MiB by node:", [peak // MIB for peak in peaks])  # noqa: T201
        assert max(peaks) <= MEMORY_BYTES
