"""Compare emptying a data directory with `cp` and a final sync.

    python -m tests.bench.replace_disk [--gigabytes 4] [--object-kib 4096] [--old DIR] [--new DIR]

DIR is a directory on each of two disks. Both copies start with none of the data in the page cache.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from garage_lite.core.disk.fs.files import LocalFiles
from tests.bench.report import Processes
from tests.process import NodeProcess
from tests.stored_blocks import pack_bytes, pack_files
from tests.waiting import until

WORK_SECONDS_MAX = 24 * 3600


def configure(node: NodeProcess, *directories: Path) -> None:
    listed = ", ".join(f'{{path = "{each}", capacity = "1T"}}' for each in directories)
    text = re.sub(r"(?m)^data_dir = .*$", f"data_dir = [{listed}]", node.config.read_text())
    node.config.write_text(text)


def store_random_objects(node: NodeProcess, size: int, object_bytes: int) -> None:
    node.lay_out()
    key = node.create_key("bench")
    with node.s3_client(key) as client:
        client.make_bucket("bench")
        for number in range(size // object_bytes):
            body = os.urandom(object_bytes)
            client.put("bench", str(number), body)


def uncache(directory: Path) -> None:
    for path in pack_files(directory):
        LocalFiles().uncache(str(path))


def time_cp(old: Path, copy: Path) -> float:
    uncache(old)
    begun = time.monotonic()
    subprocess.run(["cp", "-r", "--reflink=never", old, copy], check=True)
    subprocess.run(["sync", "-f", copy], check=True)
    seconds = time.monotonic() - begun
    shutil.rmtree(copy)
    subprocess.run(["sync", "-f", copy.parent], check=True)
    return seconds


def time_job(node: NodeProcess, old: Path) -> float:
    def ended() -> dict[str, object] | None:
        (answer,) = node.asked("GetDiskJobs?node=self")["success"].values()
        return next((job for job in answer["jobs"] if not job["phase"]), None)

    uncache(old)
    begun = time.monotonic()
    assert not node.asked("RemoveDisk?node=self", {"disk": str(old)})["error"]
    job = until(ended, WORK_SECONDS_MAX, pause=0.05, log=node.log_tail)
    assert job["state"] == "finished" and not job["unreadableBlocks"], job
    return time.monotonic() - begun


def run(node: NodeProcess, old: Path, new: Path, size: int, object_bytes: int) -> None:
    configure(node, old)
    node.start()
    store_random_objects(node, size, object_bytes)
    node.stop()
    megabytes, cp_seconds = pack_bytes(old) / 1e6, time_cp(old, new)
    configure(node, old, new)
    node.start()
    seconds = time_job(node, old)
    assert node.process is not None
    peak = Processes([node.process.pid]).memory_mib("VmHWM")
    print(f"cp and sync: {megabytes / cp_seconds:.0f} MB/s")
    print(f"disk remove: {megabytes / seconds:.0f} MB/s, {cp_seconds / seconds:.0%} of that")
    print(f"peak memory: {peak:.0f} MiB")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--gigabytes", type=float, default=4)
    parser.add_argument("--object-kib", type=int, default=4096)
    parser.add_argument("--old", default="/var/tmp")
    parser.add_argument("--new", default="/var/tmp")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        home, old, new = (
            Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))
            for parent in ("/var/tmp", options.old, options.new)
        )
        node = NodeProcess(home)
        stack.callback(node.kill)
        size = int(options.gigabytes * 1e9)
        run(node, old / "data", new / "data", size, options.object_kib * 1024)


if __name__ == "__main__":
    main()
