"""Compare the repair of a lost data disk from a backup with the restore of that whole backup.

    python -m tests.bench.repair [--blocks 5000 50000] [--block-bytes 4096]

Each object is one block. The repair's CPU time is the node's, from `disk remove --gone` until the
job has ended, so it includes the search for the missing blocks.
"""

import argparse
import os
import shutil
import tempfile
from pathlib import Path

from tests.bench.backup import backup
from tests.bench.backup_rig import WAIT_SECONDS, cost_of, node_in, schedule, wait_until_quiet
from tests.bench.generated_backup import generate
from tests.bench.replace_disk import configure
from tests.bench.report import Processes
from tests.bench.syncs import SyncProbe
from tests.waiting import until


def ended_job(node):
    (answer,) = node.asked("GetDiskJobs?node=self")["success"].values()
    return next((job for job in answer["jobs"] if job["ended"]), None)


def measure(directory, blocks, block_bytes):
    folder, old, new = directory / "backup", directory / "node/data", directory / "new"
    with node_in(directory / "node") as node:
        generate(node, folder, blocks, block_bytes)
        for path in (old, directory / "node/meta"):
            shutil.rmtree(path)
        restore = cost_of(backup(node, "restore", folder))
        assert restore.failure is None, restore.failure
        configure(node, old, new)
        node.start()
        schedule(node, folder)
        node.stop()
        shutil.rmtree(old)
        probe = SyncProbe(directory, 0)
        os.environ.update(probe.environment)
        node.start()
        wait_until_quiet(node)
        server = Processes([node.process.pid])
        cpu, syncs = server.cpu_seconds(), probe.counts().syncs
        assert not node.asked("RemoveDisk?node=self", {"disk": str(old), "gone": True})["error"]
        job = until(lambda: ended_job(node), WAIT_SECONDS, pause=1, log=node.log_tail)
        wait_until_quiet(node)
        cpu, syncs = server.cpu_seconds() - cpu, probe.counts().syncs - syncs
        assert (job["healedBlocks"], job["lostBlocks"]) == (blocks, 0), job
        print(
            f"{blocks} blocks: restore {restore.cpu_seconds:.1f} CPU-s, repair {cpu:.1f} CPU-s"
            f" ({cpu / restore.cpu_seconds:.2f} times), {syncs / blocks:.3f} syncs a block,"
            f" peak {server.memory_mib('VmHWM'):.0f} MiB"
        )
        node.stop()
        for name in probe.environment:
            del os.environ[name]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--blocks", type=int, nargs="+", default=[5000, 50_000])
    parser.add_argument("--block-bytes", type=int, default=4096)
    options = parser.parse_args()
    for blocks in options.blocks:
        with tempfile.TemporaryDirectory() as directory:
            measure(Path(directory), blocks, options.block_bytes)


if __name__ == "__main__":
    main()
