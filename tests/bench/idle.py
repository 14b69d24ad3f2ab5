"""Measure the CPU use of an idle node.

    python -m tests.bench.idle [--seconds 60] [--nodes 3]

Reports the CPU time of each process over an idle minute as a share of one core, with the S3,
website and admin ports open. The target is at most 0.5 %, both for a single node and in a cluster.
"""

from __future__ import annotations

import argparse
import os
import tempfile
import time
from pathlib import Path

from tests.cluster.processes import process_cluster
from tests.process import NodeProcess

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
SETTLE_SECONDS = 20
"""Time allowed for startup work to finish."""


def cpu_seconds(pid: int) -> float:
    """Return user plus system CPU time (fields 14 and 15 in proc(5))."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND


def switches(pid: int) -> int:
    """Return how often the main thread has slept, which is the number of event loop wake-ups."""
    text = Path(f"/proc/{pid}/status").read_text()
    return int(text.partition("voluntary_ctxt_switches:")[2].split()[0])


def watch(nodes: list[NodeProcess], seconds: float) -> None:
    time.sleep(SETTLE_SECONDS)
    pids = [node.process.pid for node in nodes if node.process is not None]
    before = [(cpu_seconds(pid), switches(pid)) for pid in pids]
    time.sleep(seconds)
    for pid, (cpu, woken) in zip(pids, before, strict=True):
        share = (cpu_seconds(pid) - cpu) / seconds
        rate = (switches(pid) - woken) / seconds
        print(f"{share:7.2%} of a core, {rate:5.1f} wake-ups a second")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--nodes", type=int, default=1)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        if options.nodes > 1:
            with process_cluster(Path(directory), options.nodes) as cluster:
                cluster.start()
                watch(list(cluster.nodes), options.seconds)
            return
        node = NodeProcess(Path(directory))
        node.start()
        try:
            node.lay_out()
            watch([node], options.seconds)
        finally:
            node.stop()


if __name__ == "__main__":
    main()
