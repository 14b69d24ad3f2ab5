"""Measure what the parity of SSTables costs in CPU time and space.

    python -m tests.bench.parity

Writes rows like those of small objects through flushes and compactions. The CPU time spent on
parity is counted inside the same run, because two runs differ by more than that. Also times a
lookup of an absent key with a Bloom filter in memory and with one in its file.
"""

from __future__ import annotations

import asyncio
import random
import tempfile
import time
import timeit
from collections.abc import Generator
from pathlib import Path

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.compactor import Compactor
from garage_lite.core.disk.lsm.sstable_files import SSTableFile
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.system import SystemClock, SystemEntropy

ROWS, BATCH = 400_000, 100
spent = {"parity": 0.0, "background": 0.0}


def count_cpu_time() -> None:
    add_parity, run_slice = SSTableFile.add_parity, Compactor._slice

    def timed_parity(self: SSTableFile) -> Generator[None, None, None]:
        begun = time.thread_time()
        list(add_parity(self))
        spent["parity"] += time.thread_time() - begun
        yield

    def timed_slice(self, steps):
        begun = time.thread_time()
        try:
            return run_slice(self, steps)
        finally:
            spent["background"] += time.thread_time() - begun

    SSTableFile.add_parity, Compactor._slice = timed_parity, timed_slice


async def measure(directory: str) -> None:
    store = await MetadataStore.open(LocalFiles(), directory, SystemClock(), SystemEntropy())
    chance = random.Random(1)
    for _ in range(ROWS // BATCH):
        await store.room()
        await store.commit(
            [(b"\1" + chance.randbytes(48), chance.randbytes(60) * 2) for _ in range(BATCH)]
        )
    await store.flush()
    status = store.status()
    await store.close()
    share = spent["parity"] / (spent["background"] - spent["parity"])
    print(f"flushes and compactions of {status.compacted_bytes / 1e6:.0f} MB:")
    print(f"  {spent['background'] - spent['parity']:.2f} s of CPU time without parity")
    print(f"  {spent['parity']:.2f} s more for parity ({share:.1%})")
    print(f"space: {status.parity_bytes / status.sstable_bytes:.1%} of the SSTables")


def time_filters(directory: str) -> None:
    number = int(min(Path(directory).glob("segment-*")).name[-16:], 16)
    for name, room in (("in memory", 1 << 30), ("read and checked", 0)):
        sstable = SSTableFile(LocalFiles(), directory, number, filter_room=room)
        runs = timeit.repeat("words[5]", globals={"words": sstable.words}, number=100_000)
        print(f"a word of a filter {name}: {min(runs) * 10:.2f} us")
        sstable.close()


if __name__ == "__main__":
    count_cpu_time()
    with tempfile.TemporaryDirectory() as scratch:
        asyncio.run(measure(scratch))
        time_filters(scratch)
