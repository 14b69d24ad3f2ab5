"""A node's file restore as a long job, and what restoring small files receives."""

import asyncio
import contextlib
import json
from types import SimpleNamespace

import pytest

from garage_lite.cli.local.backup_schedule import _state_rows
from garage_lite.core.health.backups import ScheduleOptions
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.backup.api import operations
from garage_lite.services.backup.files import browsing
from garage_lite.services.backup.files import restore as file_restore
from garage_lite.services.backup.files.export_source import backup_source
from garage_lite.services.backup.files.job import NodeFileRestore
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import pack, tables
from garage_lite.services.backup.repository.backend import BackupFailed, DestinationUnreachable
from garage_lite.services.backup.service import PendingListings
from garage_lite.services.export.exporter import Exporter
from garage_lite.services.export.folder import open_folder
from tests.services.backup.file_jobs import jobs_of, start
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import (
    FRIEND,
    Box,
    fast_key_derivation,  # noqa: F401
    run_all,
    serving,
)
from tests.services.backup.varied_data import doctor, objects_in
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost, content
from tests.support.objects import Bytes, put
from tests.support.waiting import until_async

PHOTOS = {f"{number:02}": content(number, 1) for number in range(12)}
OPTIONS = ScheduleOptions(add=True, passphrase="correct horse battery staple")


class Link(Box):
    """It counts what is read, and refuses packs after `writes_left`."""

    is_down, writes_left = False, float("inf")
    received = requests = 0

    async def read(self, name, offset, length):
        if self.is_down:
            raise DestinationUnreachable("The link is down.")
        data = await super().read(name, offset, length)
        self.received, self.requests = self.received + len(data or b""), self.requests + 1
        return data

    async def write(self, name, buffers):
        self.writes_left -= name.startswith("packs/")
        if self.writes_left < 0:
            raise BackupFailed("The link is down.")
        await super().write(name, buffers)


async def back_up(running, objects, address=FRIEND):
    await running.put(**objects)
    await running.service.set_schedule(address, options=OPTIONS)
    await run_all(running.service)
    return await running.node.buckets.create(global_alias="copy")


def after_four_objects(monkeypatch, action):
    restore_batch = NodeFileRestore._restore_batch

    async def then_act(self, *arguments):
        await restore_batch(self, *arguments)
        if self.report.examined == 4:
            action()

    monkeypatch.setattr(file_restore, "PREFETCH_OBJECTS", 4)
    monkeypatch.setattr(NodeFileRestore, "_restore_batch", then_act)


@contextlib.asynccontextmanager
async def interrupted_restore(host, link, monkeypatch, **options):
    """Yield a node and its restore, which has done a part and is waiting for the link."""
    after_four_objects(monkeypatch, lambda: setattr(link, "is_down", True))
    async with serving(host, link) as (running, _):
        target = await back_up(running, PHOTOS)
        job = await start(running, target, **options)
        await until_async(lambda: job.waiting_for)
        assert (job.waiting_for, job.report.examined) == ("The link is down.", 4)
        assert job.amounts[3:5] == (4 * BLOCK_BYTES, 12 * BLOCK_BYTES)
        yield running, job


@simulated
async def test_a_restore_continues_after_a_restart_with_the_generation_it_began_with(monkeypatch):
    host, link = SimHost(), Link()
    async with interrupted_restore(host, link, monkeypatch):
        pass
    link.is_down = False
    async with serving(host, link) as (running, service):
        await running.put(**{"11": b"newer"})
        await run_all(service)
        link.is_down, jobs = True, await jobs_of(running)
        (report,) = jobs.of(None, NodeFileRestore.kind)
        assert report.can_continue
        job = NodeFileRestore.continuing(service, jobs.services, report)
        jobs.start(job)
        await until_async(lambda: job.waiting_for)
        link.is_down = False
        await job.job.wait()
        assert report.state is JobState.FINISHED, report.error
        assert (report.examined, report.tallies["restored"].count, report.unchanged) == (12, 12, 0)
        assert await objects_in(running.node, "copy") == PHOTOS
        assert not (await jobs_of(running)).of(None, job.kind)[0].can_continue


@pytest.mark.parametrize("is_from_0_4", [False, True])
@simulated
async def test_a_restore_keeps_what_was_written_or_deleted_later(monkeypatch, is_from_0_4):
    host, link = SimHost(), Link()
    async with interrupted_restore(host, link, monkeypatch, overwrite=True) as (running, job):
        await asyncio.sleep(1)
        node = running.node
        await put(node, await node.catalog.find("copy"), "10", Bytes(b"later work"))
        await node.buckets.set_versioning(job.bucket, Versioning.ENABLED)
        await node.objects.delete(await node.catalog.find("copy"), b"11")
    link.is_down = False
    async with serving(host, link) as (running, service):
        if is_from_0_4:
            ((path, content),) = host.contents("/node/meta/bucket-jobs").items()
            stored = json.loads(content)
            del stored["request"]["position"]["confirmed"]
            host.write(path, json.dumps(stored).encode())
        jobs = await jobs_of(running)
        (report,) = jobs.of(None, NodeFileRestore.kind)
        jobs.start(job := NodeFileRestore.continuing(service, jobs.services, report))
        await job.job.wait()
        expected = dict(list(PHOTOS.items())[:10]) | {"10": b"later work"}
        assert await objects_in(running.node, "copy") == expected
        assert sorted(report.tallies["kept"].examples) == ["10", "11"]
        assert [each.code for each in report.warnings] == ["later"]
        await (await start(running, job.bucket, prefix="1", overwrite=True)).job.wait()
        assert await objects_in(running.node, "copy") == PHOTOS


@pytest.mark.tier("medium")
@simulated
async def test_a_paused_restore_receives_nothing_until_it_is_resumed(monkeypatch):
    host, link = SimHost(), Link()
    async with interrupted_restore(host, link, monkeypatch) as (running, job):
        await running.service.set_paused(None, True)
        await asyncio.sleep(20)
        link.is_down, link.requests, before = (
            False,
            0,
            host.contents("/node/meta/bucket-jobs"),
        )
        await asyncio.sleep(60)
        assert (
            job.is_paused
            and not link.requests
            and host.contents("/node/meta/bucket-jobs") == before
        )
        await running.service.set_paused(None, False)
        await job.job.wait()
        assert await objects_in(running.node, "copy") == PHOTOS

        await running.service.set_paused(None, True)
        later = await start(running, job.bucket)
        await later.job.wait()
        assert later.report.unchanged == len(PHOTOS)


@pytest.mark.tier("medium")
@simulated
async def test_the_status_has_a_paused_restore_after_a_restart(monkeypatch):
    host, link = SimHost(), Link()
    async with interrupted_restore(host, link, monkeypatch) as (running, _):
        await running.service.set_paused(None, True)
    async with serving(host, link) as (running, service):
        jobs = await jobs_of(running)
        (report,) = jobs.of(None, NodeFileRestore.kind)
        jobs.start(NodeFileRestore.continuing(service, jobs.services, report))
        context = SimpleNamespace(
            services=SimpleNamespace(backups=service),
            bucket_jobs=SimpleNamespace(loaded=jobs),
        )
        state = dict.fromkeys(("lastGood", "lastError", "progress", "isOverdue"))
        destination = {"state": "idle", "pausedAt": None, "waiting": None}
        rows = dict(_state_rows(state, destination | operations._restore(context, FRIEND), None))
        assert rows["File restore:"].startswith("Paused: 33% (")
        assert operations._restore(context, FOLDER)["restoreProgress"] is None


@pytest.mark.tier("slow")
@pytest.mark.parametrize("is_removed", [False, True])
@simulated
async def test_a_waiting_restore_ends_with_a_cancel_or_its_destination(is_removed, monkeypatch):
    async with interrupted_restore(SimHost(), Link(), monkeypatch) as (running, job):
        if is_removed:
            await running.service.clear_schedule(FRIEND)
        else:
            job.job.cancel()
        async with asyncio.timeout(2):
            await job.job.wait()
        assert job.report.state is (JobState.FAILED if is_removed else JobState.CANCELED)


@pytest.mark.tier("medium")
@simulated
async def test_a_restore_waits_for_a_disk_only_once_it_has_begun(monkeypatch):
    host = SimHost()
    after_four_objects(monkeypatch, host.unplug)
    async with serving(host) as (running, _):
        target = await back_up(running, PHOTOS, FOLDER)
        job = await start(running, target, FOLDER)
        await until_async(lambda: "mounted" in job.waiting_for)
        other = await start(running, (await running.bucket()).id, FOLDER)
        await other.job.wait()
        assert "mounted" in other.report.error
        host.plug_in()
        await job.job.wait()
        assert not job.report.failed and await objects_in(running.node, "copy") == PHOTOS


@pytest.mark.tier("slow")
@simulated
async def test_small_files_are_received_together_and_only_their_rows_are_read(
    monkeypatch, tmp_path
):
    monkeypatch.setattr(tables, "CHUNK_BYTES", 1000)
    files = {f"{number // 100}/{number}": content(number)[:2000] for number in range(200)}
    host, link = SimHost(), Link()
    async with serving(host, link) as (running, service):
        target = await back_up(running, files)
        link.received = link.requests = 0
        job = await start(running, target, prefix="1/")
        await job.job.wait()
        assert len(await objects_in(running.node, "copy")) == 100
        assert link.received < 500_000 and link.requests < 10
        read, read_chunk = [], tables.read_chunk
        monkeypatch.setattr(
            "garage_lite.services.backup.readers.salvage.read_chunk",
            lambda blobs, chunk: read.append(chunk) or read_chunk(blobs, chunk),
        )
        await (await start(running, target, prefix="0/77")).job.wait()
        assert len(read) <= 5  # buckets, aliases, one or two of objects, and inline data
        async with (
            open_repository(host, await service.location(FRIEND), trust_cache=True) as backup,
            backup_source(backup, backup.root.generations[0], "photos", ClusterKeys()) as source,
        ):
            for expected in (range(400_000, 600_000), range(1)):
                link.received = 0
                with open_folder(str(tmp_path), source.bucket.id) as folder:
                    exporter = Exporter(source, folder, bool, prefetch=source.prefetch)
                    await exporter.run({"type": "bucket", "id": source.bucket.id.hex()})
                assert exporter.totals.exported == 200 and link.received in expected


@pytest.mark.tier("medium")
@simulated
async def test_an_unfinished_first_backup_gives_what_it_has_sent(monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, 3 * BLOCK_BYTES)
    host, link = SimHost(), Link()
    objects = {f"{number:02}": content(number, 2) for number in range(12)}
    async with serving(host, link) as (running, service):
        await running.node.buckets.set_versioning((await running.bucket()).id, Versioning.ENABLED)
        await running.put(**{"11": b"older"})
        link.writes_left = 5
        target = await back_up(running, objects)
        job = await start(running, target)
        await job.job.wait()
        sent, report = await objects_in(running.node, "copy"), job.report
        assert sent and sent.items() < objects.items() and "11" not in sent
        unsent = objects.keys() - sent.keys()
        assert report.failed == report.tallies["notSent"].count == len(unsent)
        assert not report.failures and "has not finished" in report.warnings[0].message
        lines = host.read(job.position.names_file).decode().splitlines()
        assert sorted(lines) == [
            f"{key}: the first backup had not sent it yet" for key in sorted(unsent)
        ]
        async with open_repository(host, await service.location(FRIEND)) as backup:
            page = await browsing.list_folder(backup, backup.root.generations[0], "photos", b"")
        assert {key.decode() for key in page.not_sent} == unsent
    other = SimHost(seed=1)
    location = Location(FRIEND, OPTIONS.passphrase, connect=link.connect)
    done = await other.restore(path=location, partial=True, is_trial=True)
    assert done.lacking[:2] == [
        f"Left out, because the first backup had not sent them yet: {len(unsent)} objects.",
        "Restored, but they may be older versions, or deleted since: 1 object.",
    ]
    assert doctor(other).reported == [] and await other.objects() == sent | {"11": b"older"}


@simulated
async def test_a_slow_listing_goes_on_after_its_request():
    listings, started = PendingListings(), []

    async def work():
        started.append(True)
        await asyncio.sleep(100)
        return {"buckets": []}

    assert await listings.result("request", work, 3) is None
    await asyncio.sleep(99)
    assert await listings.result("request", work, 3) == {"buckets": []} and len(started) == 1
    assert await listings.result("request", work, 3) is None
    await listings.stop()
