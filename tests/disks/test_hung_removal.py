"""Emptying a disk that hangs, with real threads."""

import pytest

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.block.format import StoredBlock
from garage_lite.core.disk import monitor
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.pack.move import PackMover
from garage_lite.core.disk.pack.writes import PackWrite
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.node import Platform, running_node
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.blocks_on_disk import named, noise
from tests.disks.faulty_files import FaultyFiles
from tests.support.node_settings import settings
from tests.support.waiting import until_async

CONTENT = noise(1, 9000)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("hung", ["old", "new"])
async def test_the_job_says_why_it_waits_and_can_be_canceled(tmp_path, monkeypatch, hung):
    files, copy = FaultyFiles(LocalFiles()), PackMover.copy
    faults = files.disk(tmp_path / hung)

    async def hanging_copy(*arguments):
        monkeypatch.setattr(PackMover, "copy", copy)
        faults.hang()
        return await copy(*arguments)

    monkeypatch.setattr(PackMover, "copy", hanging_copy)
    listed = [{"path": f"{tmp_path}/{name}", "capacity": "1G"} for name in ("old", "new")]
    config = from_table(settings(tmp_path, data_dir=listed), None, GlobalFlags())
    files.make_directory(config.metadata_dir)
    platform = Platform(files, SystemClock(), SystemEntropy())
    async with running_node(config, key_from_seed(b"k" * 32), platform, 256 * KIB) as node:
        store, jobs = node.storage.blocks.store.files, node.workers.emptying
        new, old = sorted(store.directories, key=lambda each: each.path)
        with PackWrite(store.packs) as write:
            await write.copy(old, [(named(CONTENT), StoredBlock(False, [CONTENT]))])
            await store.index.write(write.rows())
        try:
            await jobs.start(old, new)
            await until_async(lambda: faults.waiting)
            disk = (old if hung == "old" else new).disk
            for thread in disk.operations:
                disk.operations[thread] -= int(monitor.STALL_SECONDS * 1e6)
            assert jobs.status(old).state is JobState.WAITING
            assert jobs.status(old).error == f"The disk of {tmp_path}/{hung} is not responding."
            await jobs.cancel(old)
        finally:
            faults.recover()
        await until_async(lambda: not faults.waiting and not disk.operations)
        await jobs.start(old, new)
        await until_async(lambda: jobs.status(old).state is JobState.FINISHED)
        assert await store.get(named(CONTENT)) == CONTENT
