"""Measure the cost of one /metrics response on a node that holds many objects.

    python -m tests.bench.metrics [--objects 1000000]

Writes the rows of single-block objects directly to the metadata store, then starts a server process
on it. The target is 20 ms with a million objects. The first request reads from each SSTable once.
CPU time is that of the server, averaged over several requests.
"""

from __future__ import annotations

import argparse
import asyncio
import tempfile
import time
import urllib.request
from pathlib import Path

from garage_lite.config import load
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.node import Platform, running_node
from garage_lite.system import SystemClock, SystemEntropy
from tests.bench.report import Processes
from tests.process import NodeProcess

ROWS_AT_ONCE = 2000
ANSWERS = 50


async def write_table_rows(node: NodeProcess, objects: int) -> None:
    config = load(str(node.config), GlobalFlags())
    world = Platform(LocalFiles(), SystemClock(), SystemEntropy())
    world.files.make_directory(config.metadata_dir)
    key = load_or_create_node_key(world.files, config.metadata_dir, world.entropy)
    async with running_node(config, key, world) as running:
        for first in range(0, objects, ROWS_AT_ONCE):
            rows: list[tuple[bytes, bytes | None]] = []
            for number in range(first, first + ROWS_AT_ONCE):
                name = (number * 2_654_435_761 % 2**32).to_bytes(4, "big")
                for table, size in ((Table.OBJECT, 120), (Table.PAGE, 80), (Table.BLOCK_REF, 20)):
                    rows.append((bytes((table, name[0])) + name * 16, bytes(size)))
            await running.metadata.room()
            await running.metadata.commit(rows)


def scrape(node: NodeProcess) -> int:
    """Fetch /metrics and return the size of the response in bytes."""
    with urllib.request.urlopen(f"http://127.0.0.1:{node.admin_port}/metrics") as answer:
        return len(answer.read())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=1_000_000)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        node = NodeProcess(Path(directory))
        asyncio.run(write_table_rows(node, options.objects))
        with node.running(lay_out=False, stop=False):
            assert node.process is not None
            server = Processes([node.process.pid])
            for name, answers in (("first", 1), ("later", ANSWERS)):
                cpu, begun = server.cpu_seconds(), time.monotonic()
                size = sum(scrape(node) for _ in range(answers)) // answers
                took = (time.monotonic() - begun) / answers
                spent = (server.cpu_seconds() - cpu) / answers
                print(f"{name}: {took * 1e3:.1f} ms, CPU {spent * 1e3:.1f} ms, {size} bytes")


if __name__ == "__main__":
    main()
