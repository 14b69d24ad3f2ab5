"""Measure the memory and the restart time of a node with many packed blocks.

    python -m tests.bench.packs 20000 2000000

Each node is filled with objects of one block of 3,100 random bytes, through the block store and
without HTTP. Two million need 8 GB. A restart is timed from the start of the process to the end of
a GET, after a normal stop and after `kill -9` during uploads. The page cache is not dropped.
"""

from __future__ import annotations

import argparse
import hashlib
import random
import re
import tempfile
import time
from pathlib import Path

from blake3 import blake3

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.disk.pack.index import PackIndex
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.disk.replica import Replica
from garage_lite.core.model.block_lists import BlockEntry, BlockRef, encode_page
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    VersionTimestamp,
    block_ref_row,
    object_prefix,
    object_row,
    page_row,
)
from garage_lite.system import SystemClock, SystemEntropy
from tests.bench.filling import EPOCH_US, META, ScaleNode, apart, opened, scattered, version_id
from tests.bench.wire import drive
from tests.core.blocks_on_disk import put_batch

BLOCK_BYTES = 3100
BATCH = 400
READS = 20_000


def content(number):
    return blake3(version_id(number)).digest(length=BLOCK_BYTES)


def rows_of(bucket, number, block):
    stamp = VersionTimestamp(EPOCH_US + number, 0, version_id(number))
    version = ObjectVersion(
        stamp,
        VersionKind.BLOCKS,
        EPOCH_US // 1000 + number,
        BLOCK_BYTES,
        hashlib.md5(content(number)).digest(),
        null=True,
        supersedes=Supersedes.ALL,
        meta=META,
    )
    return [
        (object_row(object_prefix(bucket, scattered(number)), stamp), version.encode()),
        (
            page_row(bucket, stamp.id, end=BLOCK_BYTES),
            encode_page([BlockEntry(BLOCK_BYTES, block)]),
        ),
        (block_ref_row(block, stamp.id), BlockRef(bucket).encode()),
    ]


async def write_packed_objects(metalog, data, bucket, count):
    metadata, clock = await opened(metalog), SystemClock()
    replica = Replica(metadata)
    store = await PackedBlocks.open(
        Disks(LocalFiles(), clock),
        [DataDirectory(data)],
        NodeState(replica, clock),
        PackIndex(replica, clock),
        SystemEntropy(),
    )
    await store.enable_packs()
    for first in range(0, count, BATCH):
        numbers = range(first, min(first + BATCH, count))
        blocks = [(blake3(one).digest(), [one]) for one in map(content, numbers)]
        await put_batch(store, blocks, compress=False)
        pairs = zip(numbers, blocks, strict=True)
        await metadata.commit([row for n, (name, _) in pairs for row in rows_of(bucket, n, name)])
    await store.close()
    await metadata.flush()
    await metadata.close()


def memory_mib(node, name):
    status = Path(f"/proc/{node.process.process.pid}/status").read_text()
    return int(re.search(rf"{name}:\s+(\d+) kB", status)[1]) / 1024


def read(node, numbers):
    bench = node.bench()
    answers = drive(bench.address, 4, [bench.make("GET", scattered(n).decode()) for n in numbers])
    assert [answer.body_bytes for answer in answers] == [BLOCK_BYTES] * len(numbers)


def restart_seconds(node):
    began = time.perf_counter()
    node.process.start()
    read(node, [0])
    return time.perf_counter() - began


def measure(directory, count):
    node = ScaleNode(directory)
    node.process.stop()
    apart(write_packed_objects, node.metalog, str(directory / "data"), node.bucket, count)
    after_stop, after_kill = [], []
    for turn in range(3):
        after_stop.append(restart_seconds(node))
        bench = node.bench()
        drive(bench.address, 8, [bench.make_put(f"{turn}/{n}", 8192) for n in range(500)])
        node.process.kill()
        after_kill.append(restart_seconds(node))
        node.process.stop()
    node.process.start()
    started = memory_mib(node, "RssAnon")
    read(node, random.Random(1).choices(range(count), k=READS))
    print(
        f"{count} blocks: restart {min(after_stop):.2f} s, after a kill {min(after_kill):.2f} s;"
        f" RssAnon {started:.0f} MiB at the start and {memory_mib(node, 'RssAnon'):.0f} MiB after"
        f" {READS} random reads; peak RSS {memory_mib(node, 'VmHWM'):.0f} MiB",
        flush=True,
    )
    node.process.stop()


def main():
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("counts", type=int, nargs="+")
    parser.add_argument("--directory", type=Path, help="where to create the nodes")
    options = parser.parse_args()
    for count in options.counts:
        with tempfile.TemporaryDirectory(prefix="packs-", dir=options.directory) as directory:
            measure(Path(directory) / "node", count)


if __name__ == "__main__":
    main()
