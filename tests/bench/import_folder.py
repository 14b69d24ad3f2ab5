"""Compare the CPU time of `import FOLDER` with that of `rclone copy` for the same files.

    python -m tests.bench.import_folder [--files 250,2500] [--bytes 2000000] [--rounds 3]

The files are random, and all in one folder. Each copy goes to a new node, and the two ways take
turns. "Client" is rclone, or the command with its reader. The figures are medians.
"""

from __future__ import annotations

import argparse
import ctypes
import os
import re
import subprocess
import tempfile
from pathlib import Path
from statistics import median

from tests.process import REGION, NodeProcess, client_environment

PR_SET_CHILD_SUBREAPER = 36


def cpu_seconds(node: NodeProcess) -> tuple[float, float]:
    fields = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK"), sum(os.times()[2:4])


def measure(way: str, source: str, count: int) -> tuple[float, float, float]:
    """Return the CPU-seconds of the node and of the client, and the node's peak MiB."""
    with tempfile.TemporaryDirectory() as top, NodeProcess(Path(top)).running() as node:
        key = node.create_key("bench")
        node.cli("bucket", "create", "files")
        node.cli("bucket", "allow", "files", "--key", "bench", "--read", "--write")
        before = cpu_seconds(node)
        if way == "import":
            node.cli("import", source, "--bucket", "files", timeout=7200)
            os.wait()  # for the reader, which this process has inherited
        else:
            remote = f":s3,provider=Other,env_auth,region={REGION},endpoint='{node.endpoint}':files"
            environment = client_environment(Path(top), node.endpoint, key)
            subprocess.run(["rclone", "-q", "copy", source, remote], env=environment, check=True)
        after = cpu_seconds(node)
        assert node.asked("GetBucketInfo?globalAlias=files")["objects"] == count
        peak = re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())
        return after[0] - before[0], after[1] - before[1], int(peak[1]) / 1024


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", default="250,2500")
    parser.add_argument("--bytes", type=int, default=2_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--ways", default="rclone,import")
    options = parser.parse_args()
    assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    for count in map(int, options.files.split(",")):
        with tempfile.TemporaryDirectory() as source:
            for number in range(count):
                Path(source, f"IMG_{number:07}.jpg").write_bytes(os.urandom(options.bytes))
            found = {way: [] for way in options.ways.split(",")}
            for way in list(found) * options.rounds:
                found[way].append(measure(way, source, count))
        for way, runs in found.items():
            node, client, peak = map(median, zip(*runs, strict=True))
            print(f"{count} by {way}: node {node:.2f} CPU-s, {peak:.0f} MiB; client {client:.2f}")


if __name__ == "__main__":
    main()
