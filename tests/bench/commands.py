"""Measure how long CLI commands take, from process start to exit.

    python -m tests.bench.commands [--times 9]
    TESTED_PROGRAM=dist/garage-lite-0.4.0-amd64 python -m tests.bench.commands

Reports the median CPU and wall time of several runs, against a node with a few buckets. The targets
are 100 ms for --help (700 ms for the self-extracting single-file build) and 300 ms for any command
that contacts a node. On a busy machine, run it under `chrt -f 10`. The first line of output is the
startup time of Python itself.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.process import PROGRAM, NodeProcess

LINES = (
    "--help",
    "bucket create --help",
    "completions bash",
    "node id -q",
    "status",
    "health",
    "bucket list",
    "bucket info photos",
    "key list",
    "worker list",
    "json-api GetClusterStatus",
)


def measured(command: list[str], times: int) -> tuple[float, float]:
    """Return the median CPU time and wall time of `command`, in seconds."""
    cpu, wall = [], []
    for _ in range(times):
        before, start = os.times(), time.perf_counter()
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
        after = os.times()
        wall.append(time.perf_counter() - start)
        cpu.append(sum(after[2:4]) - sum(before[2:4]))
    return statistics.median(cpu), statistics.median(wall)


def report(name: str, command: list[str], times: int) -> None:
    cpu, wall = measured(command, times)
    print(f"{name:<28}{cpu * 1000:6.0f} ms CPU {wall * 1000:6.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--times", type=int, default=9)
    times = parser.parse_args().times
    with tempfile.TemporaryDirectory() as directory:
        node = NodeProcess(Path(directory))
        node.start()
        try:
            node.lay_out()
            for bucket in ("photos", "films", "texts"):
                node.cli("bucket", "create", bucket)
            report("(python)", [sys.executable, "-c", "pass"], times)
            program = [*PROGRAM, "-c", str(node.config)]
            for line in LINES:
                report(line, [*program, *line.split()], times)
        finally:
            node.stop()


if __name__ == "__main__":
    main()
