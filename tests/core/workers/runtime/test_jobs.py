"""Long jobs in virtual time: outcomes, cancellation, restarts, schedules and lazy loading."""

import asyncio
import errno
from functools import partial

import pytest

from garage_lite.core.errors import NodeStopping, StorageFailed
from garage_lite.core.ports import OpenMode
from garage_lite.core.schedule import Schedule
from garage_lite.core.workers.runtime.job import SAVE_SECONDS, Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.core.workers.runtime.runner import WorkerRunner, WorkerState
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS, Scheduler
from tests.core.cluster.rows import simulated
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock

HOUR = 3600


class Disk(SimFiles):
    is_full = False

    def rename(self, *arguments):
        if self.is_full:
            raise OSError(errno.ENOSPC, "No space left on device")
        super().rename(*arguments)


class Counting:
    """A service whose hourly job counts to 60, one step a second, and resumes after a restart."""

    def __init__(self, disk=None):
        self.disk, self.clock, self.is_sane = disk or Disk(), SimClock(), True
        self.runner = WorkerRunner(self.clock, lambda: self.is_sane)
        self.files = JobFiles(self.disk, "/jobs")
        self.record = {"count": 0, "last": None}
        self.scheduler = Scheduler(self.runner, self.next_job)
        self.error, self.starts, self.outcomes = None, [], []

    async def load(self):
        self.record = (await self.files.load()).get("counting") or self.record
        self.scheduler.start()
        return self

    async def next_job(self, now_ms):
        last = self.record["last"]
        if now_ms is None or (last and Schedule(HOUR).due_ms(now_ms, *last) > now_ms):
            return POLL_SECONDS
        return self.job()

    def job(self, **options):
        def progress():
            return str(self.record["count"])

        finish = partial(self.finish, self.clock.now_ms())
        return Job("Counting", self.work, finish, progress=progress, save=self.save, **options)

    async def work(self):
        self.starts.append(round(asyncio.get_running_loop().time()))
        if self.error:
            raise self.error
        while self.record["count"] < 60:
            await asyncio.sleep(1)
            self.record["count"] += 1

    async def finish(self, started_ms, state, error):
        self.outcomes.append((state, error))
        failures = (self.record["last"] or [0])[-1] + 1 if error else 0
        self.record = {"count": 0, "last": [started_ms, self.clock.now_ms(), failures]}
        await self.save()

    async def save(self):
        await self.files.save("counting", self.record)


def pauses(starts):
    """Return the minutes between starts. The scheduler may be one poll late."""
    return [(later - earlier) // 60 for earlier, later in zip(starts, starts[1:], strict=False)]


@simulated
async def test_a_job_is_listed_as_a_worker_only_while_it_runs():
    service = await Counting().load()
    await asyncio.sleep(20.5)
    (line,) = service.runner.status()
    assert (line.name, line.state, line.progress.progress) == ("Counting", WorkerState.BUSY, "20")
    await asyncio.sleep(60)
    assert service.outcomes == [(JobState.FINISHED, None)] and service.runner.status() == []
    await service.runner.start_job(service.job(stays_listed=True)).wait()
    assert [line.state for line in service.runner.status()] == [WorkerState.DONE]
    await service.scheduler.stop()


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (StorageFailed("The disk failed."), "The disk failed."),
        (OSError("It is gone."), "It is gone."),
        (KeyError("secret"), "An internal error occurred (KeyError). See the node's log."),
    ],
)
@simulated
async def test_an_error_ends_a_job(error, text):
    service = Counting()
    service.error = error
    await service.runner.start_job(service.job(expected=(OSError,))).wait()
    assert service.outcomes == [(JobState.FAILED, text)]


@pytest.mark.parametrize("seconds", [None, 5])
@simulated
async def test_a_job_can_be_canceled_before_or_after_it_begins(seconds):
    service = Counting()
    job = service.runner.start_job(service.job())
    if seconds:
        await asyncio.sleep(seconds)
    job.cancel()
    await job.wait()
    assert service.outcomes == [(JobState.CANCELED, None)]
    assert len(service.starts) == bool(seconds) and service.runner.status() == []


@simulated
async def test_neither_the_cleanup_nor_the_outcome_is_cut_short():
    done = []

    async def work():
        try:
            await asyncio.sleep(HOUR)
        finally:
            await asyncio.sleep(2)
            done.append("cleanup")

    async def finish(state, _):
        await asyncio.sleep(2)
        done.append(state)

    job = Counting().runner.start_job(Job("Slow", work, finish))
    for stop in (job.cancel, job.cancel, job.interrupt, job.cancel, job.interrupt):
        await asyncio.sleep(0.9)
        stop()
    await job.wait()
    assert done == ["cleanup", JobState.CANCELED]


@pytest.mark.parametrize("node_stops", [False, True])
@simulated
async def test_a_cooperative_job_is_canceled_only_where_it_checks(node_stops):
    service, steps = Counting(), []

    async def work():
        while True:
            await asyncio.sleep(10)
            steps.append("whole")
            job.check_canceled()

    job = Job("Careful", work, partial(service.finish, 0), is_cooperative=True)
    service.runner.start_job(job)
    await asyncio.sleep(1)
    job.cancel()
    await (service.runner.stop() if node_stops else job.wait())
    expected = ([], []) if node_stops else (["whole"], [(JobState.CANCELED, None)])
    assert (steps, service.outcomes) == expected


@simulated
async def test_a_restart_resumes_the_job_and_keeps_the_schedule():
    first = await Counting().load()
    await asyncio.sleep(25.5)
    assert (await first.files.read("counting"))["count"] >= 25 - SAVE_SECONDS, "for a crash"
    await first.runner.stop()
    assert asyncio.get_running_loop().time() < 26 and first.outcomes == []
    await first.runner.start_job(first.job()).wait()
    await asyncio.sleep(60)
    assert len(first.starts) == 1, "nothing starts on a node that is stopping"

    second = await Counting(first.disk).load()
    assert second.record["count"] == 25
    await asyncio.sleep(36)
    assert second.outcomes == [(JobState.FINISHED, None)]
    await second.scheduler.stop()

    third = await Counting(first.disk).load()
    await asyncio.sleep(HOUR)
    assert pauses(second.starts + third.starts) == [60]
    await third.scheduler.stop()


@simulated
async def test_failed_runs_are_repeated_with_backoff():
    service = Counting()
    service.error = StorageFailed()
    await service.load()
    await asyncio.sleep(3.5 * HOUR)
    assert pauses(service.starts) == [1, 2, 4, 8, 16, 32, 60, 60]
    await service.scheduler.stop()


@simulated
async def test_a_schedule_waits_for_a_sane_clock_and_copes_with_one_that_is_set_back():
    service = Counting()
    service.is_sane, service.clock.skew_us = False, 1000 * HOUR * 10**6
    await service.load()
    await asyncio.sleep(2 * HOUR)
    assert service.starts == []
    service.is_sane = True
    await asyncio.sleep(120)
    assert len(service.starts) == 1
    service.clock.skew_us = 0
    await asyncio.sleep(HOUR + 60)
    assert pauses(service.starts[1:]) == [60]
    await service.scheduler.stop()


@simulated
async def test_a_full_disk_stops_neither_a_job_nor_its_schedule():
    service = await Counting().load()
    await asyncio.sleep(15)
    service.disk.is_full = True
    await asyncio.sleep(HOUR + 120)
    assert service.outcomes == [(JobState.FINISHED, None)] * 2
    assert (await service.files.load())["counting"]["last"] is None, "the old record is whole"
    await service.scheduler.stop()


@simulated
async def test_a_damaged_record_is_reported_and_replaced(caplog):
    service = Counting()
    await service.save()
    service.disk.remove("/jobs/counting.json")
    service.disk.open("/jobs/counting.json", OpenMode.CREATE).write_at(0, [b'{"count\xff'])
    with pytest.raises(ValueError, match="decode"):
        await service.files.read("counting")
    await service.load()
    assert "/jobs/counting.json is damaged" in caplog.text
    await asyncio.sleep(61)
    assert (await service.files.read("counting"))["last"] is not None
    await service.scheduler.stop()


@simulated
async def test_a_scheduler_outlives_an_error_and_can_be_woken():
    asked = []

    async def next_job(_):
        asked.append(round(asyncio.get_running_loop().time()))
        if len(asked) == 1:
            raise OSError("The disk is gone.")
        return HOUR

    scheduler = Scheduler(Counting().runner, next_job)
    scheduler.start()
    await asyncio.sleep(POLL_SECONDS + 2)
    scheduler.wake()
    await asyncio.sleep(1)
    await scheduler.stop()
    assert asked == [0, POLL_SECONDS, POLL_SECONDS + 2]


@simulated
async def test_a_service_is_loaded_once_and_only_when_it_is_needed():
    loads, stopped = [], []

    async def load():
        loads.append(None)
        await asyncio.sleep(1)
        return "service"

    async def stop(service):
        stopped.append(service)

    lazy, unused = Lazy(load), Lazy(load)
    async with lazy.running(stop), unused.running(stop):
        assert await lazy.existing() is None and not loads
        assert await asyncio.gather(lazy.get(), lazy.get()) == ["service"] * 2
        assert await lazy.existing() == "service"
    with pytest.raises(NodeStopping):
        await unused.get()
    assert len(loads) == 1 and stopped == ["service"]


@simulated
async def test_a_service_that_cannot_load_lets_the_node_start_and_is_tried_again():
    errors = [StorageFailed("Unreadable.")]

    async def load():
        if errors:
            raise errors.pop()
        return Counting()

    lazy = Lazy(load, has_state=lambda: True)
    async with lazy.running(lambda service: service.scheduler.stop()):
        assert (lazy.loaded, lazy.error) == (None, "Unreadable.")
        assert await lazy.existing() is not None and lazy.error is None
