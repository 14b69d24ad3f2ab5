"""Restoring the state of a time between two generations."""

import asyncio
import cProfile

import pytest

from garage_lite.core.health.backups import ScheduleOptions
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.store.restore_checks import RestorePoint
from garage_lite.core.workers.bucket_restore import RestoreJob
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.backup.files import restore as file_restore
from garage_lite.services.backup.files.browsing import list_past
from garage_lite.services.backup.files.job import NodeFileRestore
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.opening.connect import open_repository
from tests.core.store.versions.histories import Histories
from tests.services.backup.file_jobs import jobs_of
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import FRIEND, Box, run_all, serving
from tests.services.backup.world import FOLDER, SimHost
from tests.support.waiting import until_async

OPTIONS = ScheduleOptions(add=True, passphrase="correct horse battery staple")
medium = pytest.mark.tier("medium")


async def play(running, steps):
    """`a>b` renames, `-a` deletes, `!a` removes all old versions, and `a=text` writes. B makes a
    backup, and V turns versions on. Return the time of T."""
    node, to_ms = running.node, None
    await running.service.set_schedule(FOLDER)
    for step in steps.split():
        await asyncio.sleep(1)
        bucket = await running.bucket()
        if step == "T":
            to_ms = running.host.clock.now_ms()
        elif step == "B":
            await running.back_up()
        elif step == "V":
            await node.buckets.set_versioning(bucket.id, Versioning.ENABLED)
        elif ">" in step:
            await Histories(node.storage, bucket).rename(*step.encode().split(b">"), replace=True)
        elif step[0] == "-":
            await running.delete(step[1:])
        elif step[0] == "!":
            for each in (await node.listing.versions(bucket.id, prefix=step[1:].encode())).entries[
                1:
            ]:
                await node.objects.delete(bucket, each.key, each.version_id)
        else:
            await running.put(**{step[0]: step[2:].encode() * 4000})
    await asyncio.sleep(1)
    return to_ms


async def start(running, to_ms, prefix="", preview=False):
    jobs, bucket = await jobs_of(running), await running.bucket()
    request = FileRequest(FOLDER, to_ms, "photos", prefix, False, False, True, True)
    jobs.start(job := NodeFileRestore(running.service, jobs.services, bucket.id, request, preview))
    return job


async def files(running):
    return " ".join(f"{key}={data[:1].decode()}" for key, data in (await running.objects()).items())


@pytest.mark.parametrize(
    ("steps", "expected", "warning"),
    [
        ("V a=1 b=2 T a=x -b c=3 B !a !b", "a=1 b=2 c=3", ""),
        ("V a=1 b=2 B a=3 -b T -a B", "a=3", ""),
        *(
            pytest.param(*each, marks=medium)
            for each in [
                ("V a=1 B T -a !a B", "a=1", "moved"),
                ("V a=1 B a>b T -b B", "b=1", ""),
                ("V a=1 B T a>b B", "b=1", ""),
                ("V a=1 B T a>b b=x B", "a=1 b=x", ""),
                ("V a=1 b=2 B T a>b B", "b=1 b (2)=2", ""),
                ("V a=1 B T B a>b", "b=1", ""),
                ("V a=1 T B a>b b=x a=n", "a=n a (2)=1 b=x", ""),
                ("V a=1 b=2 c=3 B a=4 -b T -c", "a=4 c=3", "history"),
                ("a=1 B b=2 T a=x B -b V", "a=1 b=2", "history"),
                ("a=1 b=2 B T a>b B V", "b=1 b (2)=2", "history"),
                ("a=1 T a=x V B", "a=x", "history"),
            ]
        ),
    ],
)
@simulated
async def test_both_generations_count(steps, expected, warning):
    async with SimHost().running() as running:
        job = await start(running, await play(running, steps))
        await job.job.wait()
        assert (job.report.state, job.report.failed) == (JobState.FINISHED, 0), job.report.error
        assert await files(running) == expected
        assert [each.code for each in job.report.warnings] == warning.split()


@medium
@simulated
async def test_it_continues_after_a_restart_and_replaces_nothing_for_good(monkeypatch):
    host, paused = SimHost(), asyncio.Event()

    async def pause(self):
        if not paused.is_set():
            paused.set()
            await asyncio.Event().wait()

    monkeypatch.setattr(file_restore, "PREFETCH_OBJECTS", 1)
    monkeypatch.setattr(NodeFileRestore, "_save_skipped", pause)
    async with host.running() as running:
        await start(running, await play(running, "V a=1 b=2 c=3 d=4 T -a -b c=x d=x B"))
        await paused.wait()
    async with host.running() as running:
        await play(running, "c=n")
        await running.node.buckets.set_versioning((await running.bucket()).id, Versioning.SUSPENDED)
        jobs = await jobs_of(running)
        (report,) = jobs.of(None, NodeFileRestore.kind)
        jobs.start(job := NodeFileRestore.continuing(running.service, jobs.services, report))
        await job.job.wait()
        assert await files(running) == "a=1 b=2 c=n d=x"
        assert (report.tallies["kept"].examples, [key for key, _ in report.failures]) == (
            ["c"],
            ["d"],
        )


@medium
@simulated
async def test_a_damaged_generation_is_reported_and_the_other_one_is_used():
    async with (host := SimHost()).running() as running:
        await play(running, "V a=1 B")
        first = set(host.contents(f"{FOLDER}/packs"))
        to_ms = await play(running, "b=2 T -a -b B")
        for name in set(host.contents(f"{FOLDER}/packs")) - first:
            host.files.remove(name)
        job = await start(running, to_ms)
        await job.job.wait()
        assert job.report.state is JobState.FAILED and await files(running) == "a=1"


@simulated
async def test_a_preview_does_not_wait_for_an_unplugged_disk():
    async with (host := SimHost()).running() as running:
        to_ms = await play(running, "V a=1 T -a B")
        host.unplug()
        job = await start(running, to_ms, preview=True)
        await job.job.wait()
        assert [each.code for each in job.report.warnings] == ["unreachable"], job.report.error


class Counted(Box):
    received = 0

    async def read(self, name, offset, length):
        data = await super().read(name, offset, length)
        self.received += len(data or b"")
        return data


async def calls_of(jobs, job):
    """Count until the preview has the files of the folder itself."""
    with cProfile.Profile() as profile:
        jobs.start(job)
        await until_async(lambda: job.position.progress.phase != "folder", pause=0)
    await job.job.wait()
    assert job.report.tallies["restored"].count == 1000, job.report.error
    return sum(each.callcount for each in profile.getstats())


@pytest.mark.tier("slow")
@pytest.mark.timeout(900)
@simulated
async def test_a_folder_costs_the_same_in_a_bucket_ten_times_as_large():
    """It prints the Python calls of a preview, and the bytes that browsing a backup reads."""
    costs, link = [], Counted()
    async with serving(SimHost(), link) as (running, service):
        await play(running, "V")
        for first, total in ((0, 10_000), (10_000, 100_000)):
            for at in range(first, total, 100):
                names = (f"{n // 1000}/{n}" for n in range(at, at + 100))
                await asyncio.gather(*(running.put(**{name: b"x"}) for name in names))
            await service.set_schedule(FRIEND, options=OPTIONS)
            await run_all(service, FRIEND)
            to_ms, folder = await play(running, "T"), 5 + len(costs)
            for n in range(1000 * folder, 1000 * folder + 1000):
                await running.delete(f"{folder}/{n}")
            await run_all(service, FRIEND)
            jobs, bucket, link.received = await jobs_of(running), await running.bucket(), 0
            point = RestorePoint(b"%d/" % folder, to_ms, True, True)
            calls = await calls_of(jobs, RestoreJob(jobs.services, bucket, point, preview=True))
            async with (
                service.browsing(FRIEND) as location,
                open_repository(service.host, location, trust_cache=True) as repository,
            ):
                assert (await list_past(repository, to_ms, "photos", point.prefix, b"")).objects
            costs.append([calls, link.received])
    print(costs)  # noqa: T201
    assert all(large < 1.5 * small for small, large in zip(*costs, strict=True))
