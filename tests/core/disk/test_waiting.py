"""`Disk.run`, `Disk.wait` and the block store's jobs give up on a hung disk in one way."""

import asyncio
import threading
from functools import partial
from types import SimpleNamespace

import pytest

from garage_lite.core.disk.block.jobs import DiskJobs
from garage_lite.core.disk.monitor import Disk
from garage_lite.core.errors import DiskNotResponding, DiskUnavailable
from garage_lite.core.executor import ThreadPool
from garage_lite.core.health.disks import STALL_SECONDS, DiskRole, DiskState
from garage_lite.core.workers.high_water import _DataMark
from garage_lite.server import restarts
from tests.sim.harness.files import SimFiles
from tests.support.waiting import until_async


class HangingDisk:
    """`hang` blocks its thread until `answers` is set."""

    def __init__(self):
        self.now_us, self.answers = 0, threading.Event()
        clock = SimpleNamespace(now_ms=lambda: 1, monotonic_us=lambda: self.now_us)
        self.disk = Disk(SimFiles(), clock, DiskRole.DATA, "/data", "id")
        self.hang, self.pool = self.answers.wait, ThreadPool(2, "test")
        self.jobs = DiskJobs(self.disk, self.pool, self.pool)

    def run_job(self, function):
        return self.jobs.run(self.pool, partial(self.disk.call, function), "it failed")

    async def stall(self, threads=1):
        await until_async(lambda: len(self.disk.operations) == threads)
        self.now_us += int(STALL_SECONDS * 1e6)


@pytest.fixture
def hanging(monkeypatch):
    monkeypatch.setattr("garage_lite.core.disk.waiting.WATCH_SECONDS", 0.001)
    hanging = HangingDisk()
    yield hanging
    hanging.answers.set()
    hanging.disk.close()
    hanging.pool.shutdown()


@pytest.mark.parametrize("error", [DiskNotResponding, DiskUnavailable])
async def test_a_stall_ends_every_wait_and_drops_the_queue(hanging, error):
    run, ran = hanging.disk.run if error is DiskNotResponding else hanging.run_job, []
    functions = (hanging.hang, hanging.hang, partial(ran.append, "queued"))
    calls = asyncio.gather(*map(run, functions), return_exceptions=True)
    await hanging.stall(threads=2)
    assert [type(each) for each in await calls] == [error] * 3
    assert hanging.disk.state is DiskState.NOT_RESPONDING
    hanging.disk.operations.clear()  # The disk answers, but the abandoned calls go on.
    with pytest.raises(error):
        await run(partial(ran.append, "refused"))
    assert await hanging.disk.wait(asyncio.ensure_future(asyncio.sleep(0.01, "other"))) == "other"
    hanging.answers.set()
    await until_async(lambda: hanging.disk.state is DiskState.WORKING)
    await run(partial(ran.append, "accepted"))
    assert ran == ["accepted"]


async def test_a_cancelled_caller_waits_only_for_a_job_of_the_block_store(hanging):
    call, job = (
        asyncio.create_task(run(hanging.hang)) for run in (hanging.disk.run, hanging.run_job)
    )
    await until_async(lambda: len(hanging.disk.operations) == 2)
    call.cancel()
    job.cancel()
    await asyncio.wait([call, job], timeout=0.02)
    assert call.cancelled() and not job.done()
    await hanging.stall(threads=2)
    await asyncio.wait([job])
    assert job.cancelled()


async def test_a_mark_skips_a_disk_that_hangs(hanging):
    mark = _DataMark(SimpleNamespace(is_available=True, disk=hanging.disk))
    mark._write = lambda *_, **__: hanging.hang()
    writing = asyncio.create_task(mark.write(SimpleNamespace(has_stopped=False), sync=True))
    await hanging.stall()
    assert await writing is None and not hanging.answers.is_set()


async def test_the_wait_for_a_writable_disk_outlasts_a_hang(hanging, monkeypatch):
    monkeypatch.setattr(restarts, "RECHECK_SECONDS", 0.001)
    monkeypatch.setattr(restarts, "is_read_only", lambda *_: False)
    hanging.disk.is_present, node = (
        hanging.hang,
        SimpleNamespace(platform=SimpleNamespace(files=None)),
    )
    waiting = asyncio.create_task(restarts._until_writable(node, hanging.disk, 1))
    await hanging.stall()
    await until_async(lambda: hanging.disk._runs._abandoned)
    assert not (await asyncio.wait([waiting], timeout=0.01))[0]
    hanging.answers.set()
    await waiting
