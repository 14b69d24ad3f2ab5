"""Measures the peak memory and CPU time of backup and restore with many small objects.

python -m tests.bench.backup DIRECTORY OBJECTS...
"""

import asyncio
import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

from garage_lite.config import load
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.node import Platform, running_node
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.store.world import Bytes
from tests.process import PROGRAM, NodeProcess

OBJECT_BYTES = 4000
"""Too large to be stored inline, so every object has a block."""


async def fill(node, numbers):
    config = load(str(node.config), GlobalFlags())
    platform = Platform(LocalFiles(), SystemClock(), SystemEntropy())
    key = load_or_create_node_key(platform.files, config.metadata_dir, platform.entropy)
    async with running_node(config, key, platform) as running:
        await running.layout.use_single_node(1 << 40)
        if not running.catalog.buckets():
            await running.buckets.create(global_alias="bench")
        bucket = running.catalog.resolve("bench")

        async def put_some():
            for number in numbers:
                body = Bytes(os.urandom(OBJECT_BYTES))
                await running.objects.put(PutRequest(bucket, b"%d" % number, body))

        await asyncio.gather(*(put_some() for _ in range(32)))


def anonymous_mib(process):
    found = re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())
    return int(found[1]) // 1024 if found else 0


def measure(name, node, *words):
    """Run a command, and sample its anonymous memory and the node's."""
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    before = os.times()
    with subprocess.Popen([*PROGRAM, "-c", node.config, "backup", *words], **quiet) as command:
        peaks = dict.fromkeys(filter(None, (command, node.process)), 0)
        while command.poll() is None:
            peaks = {process: max(peak, anonymous_mib(process)) for process, peak in peaks.items()}
            time.sleep(0.02)
    assert command.returncode == 0, name
    after = os.times()
    cpu = (
        after.children_user + after.children_system - before.children_user - before.children_system
    )
    in_node = f", node {peaks[node.process]} MiB" if node.process else ""
    print(f"  {name}: command {peaks[command]} MiB and {cpu:.1f} s of CPU{in_node}", flush=True)


def main(directory, counts):
    for name in ("node", "restored"):
        (directory / name).mkdir(parents=True)
    node, restored = NodeProcess(directory / "node"), NodeProcess(directory / "restored")
    node.config.write_text(f"data_fsync = false\n{node.config.read_text()}")
    folder, stored = directory / "backup", 0
    for count in counts:
        asyncio.run(fill(node, iter(range(stored, count))))
        stored = count
        node.start()
        try:
            print(f"{count} objects; the idle node has {anonymous_mib(node.process)} MiB")
            measure("first backup", node, "create", folder)
            measure("second backup", node, "create", folder)
            node.cli("backup", "schedule", str(folder))
            measure("scheduled backup", node, "run")
            node.cli("backup", "schedule", "--off")
            node.stop()
        finally:
            node.kill()
        measure("verify", node, "verify", folder)
        measure("restore", restored, "restore", folder)
        for path in (folder, restored.directory / "meta", restored.directory / "data"):
            shutil.rmtree(path)


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute(), [int(count) for count in sys.argv[2:]])
