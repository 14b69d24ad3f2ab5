"""A simulated node with several data directories, and the workers that a disk job needs."""

from __future__ import annotations

import asyncio

from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.workers.block.emptying.healing import Healers
from garage_lite.core.workers.block.emptying.service import EmptyingJobs
from garage_lite.core.workers.block.packs import PackWorker
from garage_lite.core.workers.block.resync import ResyncWorker
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.core.workers.runtime.runner import WorkerRunner
from tests.core.blocks_on_disk import named, noise
from tests.core.workers.block.block_node import Node
from tests.disks.faulty_files import FaultyFiles
from tests.sim.harness.files import SimFiles

CONTENTS = [noise(number, 9000) for number in range(12)]
OLD = {"/old": 1}
BOTH = {"/old": 1, "/new": 1}
_LOG_BYTES = 128 * 1024


class Box:
    """A running node. `old` and `new` are the faults of its two disks."""

    @classmethod
    async def open(cls, sim: SimFiles, directories=BOTH, **options) -> Box:
        box, files = cls(), FaultyFiles(sim)
        box.sim, box.old, box.new = sim, files.disk("/old"), files.disk("/new")
        files.journal, files.paths = sim.journal, sim.paths
        box.node = node = await Node.open(files, directories, log_file_bytes=_LOG_BYTES, **options)
        box.files, box.are_peers_up = node.store.files, True
        box.files.compaction.is_in_doubt = bool
        box.runner = WorkerRunner(node.clock, lambda: True)
        box.runner.add(ResyncWorker(node.queue, 1, node.variables))
        box.runner.add(PackWorker(node.store, box.files))
        box.examining = asyncio.create_task(box.files.disks.run())
        healers = Healers(node.queue, lambda: box.are_peers_up, lambda: True, _names)
        box.jobs = EmptyingJobs(healers, node.state, box.runner)
        box.jobs.resume()
        box.runner.start()
        return box

    async def close(self) -> SimFiles:
        await self.runner.stop()
        self.examining.cancel()
        await self.node.close()
        return self.sim

    def await_backup(self, is_pending):
        """Stand in for a repair whose backup can't be read."""
        repair = self.node.queue.repair
        repair.is_pending, repair.obstacle = is_pending, "The backup is not connected."

    def directory(self, path):
        return next(each for each in self.files.directories if each.path == path)

    async def start(self, path="/old", target=None, **options):
        target = target and self.directory(target)
        return await self.jobs.start(self.directory(path), target, **options)

    def status(self, path="/old"):
        return self.jobs.status(self.directory(path))

    async def finished(self, path="/old"):
        await eventually(lambda: self.status(path).phase is None, lambda: self.status(path))
        assert self.status(path).state is JobState.FINISHED, self.status(path)
        return self.status(path)

    async def waiting(self, words):
        """Check that the job still waits after some minutes, and says why."""
        await asyncio.sleep(90)
        await eventually(lambda: words in (self.status().error or ""), self.status)
        assert self.status().state is JobState.WAITING and not self.status().can_unplug

    def spoil(self, content):
        at = self.files.index.location(named(content))
        self.old.bad_bytes.add((f"/old/packs/{at.pack.hex()}.pack", at.start + 5000))

    async def check(self, contents=CONTENTS):
        assert [await self.files.get(named(each)) for each in contents] == list(contents)


async def _names(blocks):
    return [f"file {n}" for n, content in enumerate(CONTENTS) if named(content) in blocks]


async def eventually(condition, describe=str):
    for tries in range(300):
        if condition():
            return
        await asyncio.sleep(0.0001 * 1.05**tries)
    raise AssertionError(describe())


async def filled(**options) -> SimFiles:
    """Return a stopped node that has the contents in three packs in /old."""
    sim = SimFiles()
    for first in range(0, len(CONTENTS), 4):
        node = await Node.open(sim, OLD, log_file_bytes=_LOG_BYTES, **options)
        for number in range(first, first + 4):
            await node.put(CONTENTS[number], number)
        await node.close()
    return sim


def files_in(sim: SimFiles, directory: str) -> dict[str, bytes]:
    paths = [path for path in sim.paths() if path.startswith(f"{directory}/")]
    return {path: read_whole(sim, path, 10**7) for path in paths}
