"""The repair of a single node from its backups."""

import asyncio
import contextlib
import errno

import pytest

from garage_lite.core.disk.pack import batches
from garage_lite.core.errors import StorageFailed
from garage_lite.core.health.backups import ScheduleOptions
from garage_lite.core.health.conditions import BLOCKS_MISSING, Observations, conditions
from garage_lite.core.health.losses import Loss, LossKind, RepairStatus
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.text.message import code_of, value_of, with_code
from garage_lite.core.workers.block import lost_blocks, presence, resync
from garage_lite.core.workers.block.presence import is_needed
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.files.job import NodeFileRestore
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.left_out import BucketChanges
from garage_lite.services.backup.sources.source import stopped_node
from tests.services.backup.file_jobs import jobs_of
from tests.services.backup.machine import BUCKET, command
from tests.services.backup.packs import damage
from tests.services.backup.round_trip import OBJECTS, first_block, simulated
from tests.services.backup.schedules import (
    DAY,
    FRIEND,
    GENERATED,
    Box,
    fast_key_derivation,  # noqa: F401
    run_all,
    serving,
)
from tests.services.backup.varied_data import doctor, write_varied
from tests.services.backup.world import FOLDER, LOCATION, SimHost, content, ignore
from tests.support.objects import get, put
from tests.support.waiting import until, until_async

MISSING = LossKind.MISSING_BLOCKS


@contextlib.asynccontextmanager
async def backed_up(host, box=None, **options):
    async with serving(host, box) as (running, service):
        await running.put(**OBJECTS)
        await service.set_schedule(FOLDER, 300 * DAY, options=ScheduleOptions(**options))
        await run_all(service)
        yield running


def remove_packs(host):
    for path in host.contents("/node/data/packs"):
        host.files.remove(path)


async def lose(running, data, how="missing"):
    """Lose the first block of some content, and let a read notice it."""
    node, host = running.node, running.host
    if how == "missing":
        await node.storage.blocks.store.files.delete(first_block(data))
    else:
        packs = host.contents("/node/data/packs")
        (path,) = [path for path, file in packs.items() if data[:64] in file]
        host.files.rot(path, host.read(path).index(data[:64]))
    with pytest.raises(StorageFailed):
        await running.node.storage.blocks.get(first_block(data))


async def repaired(running):
    """Wait for the end of the repair, and check that no loss is recorded before."""
    status = running.node.workers.resync.repair
    await until_async(lambda: status.is_pending, 60, pause=0.01)

    def has_ended():
        assert not (status.is_pending and running.node.losses.get(MISSING))
        return not status.is_pending

    await until_async(has_ended, 400, pause=0.1)


async def waiting(running):
    """Return the status of a repair that still has an obstacle after some minutes."""
    await asyncio.sleep(200)
    status = running.node.workers.resync.repair
    await until_async(lambda: status.obstacle, 60)
    assert status.is_pending and not running.node.losses.open
    return status


@pytest.mark.parametrize("how", ["missing", "corrupt"])
@simulated
async def test_a_lost_block_comes_back_without_ever_being_called_lost(how):
    host = SimHost()
    async with backed_up(host) as running:
        node = running.node
        await lose(running, OBJECTS["a"], how)
        await repaired(running)
        assert await running.objects() == OBJECTS
        assert value_of(node.workers.losses.tracker.last_recovery[1], "address") == FOLDER
        assert not list(node.workers.store.marked_lost()) and not node.workers.resync.failed
        assert (await running.back_up()).generation.is_complete
        assert not node.workers.runner.running_jobs()
    assert doctor(host).sound


@simulated
async def test_blocks_that_no_backup_has_hide_no_others(monkeypatch, caplog):
    for module in (resync, lost_blocks):
        monkeypatch.setattr(module, "LISTED_MAX", 8)
    monkeypatch.setattr(batches, "BATCH_BLOCKS", 50)  # The simulated node's WAL files are small.
    monkeypatch.setattr(presence, "MARKS_PER_BATCH", 50)
    host, photos = SimHost(), {f"p{number}": content(number + 10) for number in range(150)}
    async with backed_up(host) as running:
        await running.put(**photos)
        await run_all(running.service)
        await running.put(new=content(3, 100))
    remove_packs(host)
    async with serving(host) as (running, _):
        syncs = []
        host.files.fail_if(lambda call, path: syncs.append(path) if call == "sync" else 0)
        running.node.workers.check_presence()
        await repaired(running)
        assert len([path for path in syncs if "/packs/" in path]) <= 8
        for key, data in photos.items():
            assert first_block(data).hex() not in caplog.text
            assert await get(running.node, "photos", key) == data
        await until_async(lambda: running.node.losses.get(MISSING), 120)
        assert running.node.losses.get(MISSING).objects == ("photos/new",)


@simulated
async def test_destinations_that_are_off_or_damaged_are_passed_over():
    host, box = SimHost(), Box()
    async with backed_up(host, box) as running:
        for address in ("/usb/second", FRIEND):
            options = GENERATED if address == FRIEND else ScheduleOptions(add=True)
            await running.service.set_schedule(address, 300 * DAY, options=options)
        await run_all(running.service)
        damage(host, OBJECTS["a"])
        box.is_off = True
        await lose(running, OBJECTS["a"])
        await repaired(running)
        host.unplug()
        box.is_off = False
        await lose(running, OBJECTS["b"])
        await repaired(running)
        assert await running.objects() == OBJECTS


@pytest.mark.parametrize("way_out", ["connected", "turned off"])
@simulated
async def test_nothing_is_lost_while_a_backup_has_not_answered(way_out):
    host = SimHost()
    async with backed_up(host) as running:
        host.unplug()
        await lose(running, OBJECTS["a"])
        await waiting(running)
    async with serving(host) as (running, service):
        status = await waiting(running)
        assert (status.done, status.total, code_of(status.obstacle)) == (0, 1, "repair.unreadable")
        if way_out == "connected":
            host.plug_in()
            await repaired(running)
            assert await running.objects() == OBJECTS
        else:
            await service.clear_schedule(FOLDER)
            await until_async(lambda: running.node.losses.get(MISSING), 120)
            assert running.node.losses.get(MISSING).objects == ("photos/a",)


@simulated
async def test_a_full_disk_is_named_and_only_delays_the_repair():
    host = SimHost()
    async with backed_up(host) as running:
        host.files.fail_if(
            lambda call, path: errno.ENOSPC * (call == "write" and "/node/data/" in path)
        )
        await lose(running, OBJECTS["a"])
        status = await waiting(running)
        assert code_of(status.obstacle) == "repair.not_stored" and "full" in status.obstacle
        host.files.fail_if(None)
        await repaired(running)
        assert await running.objects() == OBJECTS


@simulated
async def test_a_block_that_the_disk_does_not_keep_is_not_called_restored(monkeypatch):
    host, bad = SimHost(), OBJECTS["a"][:64]
    async with backed_up(host):
        pass
    remove_packs(host)
    uncache = host.files.uncache

    def lose_when_uncached(path, *where):
        if "/node/data/packs/" in path and bad in host.read(path):
            host.files.rot(path, host.read(path).index(bad))
        uncache(path, *where)

    async with serving(host) as (running, _):
        monkeypatch.setattr(host.files, "uncache", lose_when_uncached)
        running.node.workers.check_presence()
        status = await waiting(running)
        assert "is faulty" in status.obstacle and status.done == status.total - 1
        assert await get(running.node, "photos", "b") == OBJECTS["b"]
        monkeypatch.undo()
        await repaired(running)
        assert await running.objects() == OBJECTS


@simulated
async def test_a_run_during_a_repair_advises_no_deletion_and_is_repeated_after_it():
    host, box = SimHost(), Box()
    async with backed_up(host, box) as running:
        service = running.service
        await running.put(new=content(3))
        await service.set_schedule(FRIEND, 300 * DAY, options=GENERATED)
        await run_all(service)
        await running.put(newer=content(4))
        await run_all(service, FRIEND)
        box.is_off = True
        await lose(running, content(4))
        await waiting(running)
        await run_all(service, FOLDER)
        message = service.scheduled(FOLDER).failure.message
        assert "still being restored from a backup: 1" in message and "delete" not in message
        box.is_off = False
        await repaired(running)
        await until_async(lambda: service.scheduled(FOLDER).failure is None, 180)


@simulated
async def test_a_lost_block_is_looked_up_ever_more_rarely_and_stays_lost_after_a_restart():
    host, opened = SimHost(), []
    async with backed_up(host) as running:
        await running.put(new=content(3))
        await lose(running, content(3))
        await repaired(running)
        host.files.fail_if(lambda call, path: opened.append(path) if call == "open" else 0)
        attempts = 0
        for _ in range(16):
            opened.clear()
            await asyncio.sleep(60)
            attempts += any(path.startswith(FOLDER) for path in opened)
        assert attempts == 4
        await lose(running, OBJECTS["b"])
        await asyncio.sleep(10)
        assert await get(running.node, "photos", "b") == OBJECTS["b"]
        assert running.node.losses.get(MISSING).objects == ("photos/new",)
    host.unplug()
    async with serving(host) as (running, _):
        for _ in range(300):
            await asyncio.sleep(0.4)
            assert running.node.losses.get(MISSING) and not running.node.workers.resync.repair


@simulated
async def test_a_backup_that_is_scheduled_after_the_loss_ends_it():
    host = SimHost()
    async with serving(host) as (running, service):
        await running.put(**OBJECTS)
        await running.back_up()
        await lose(running, OBJECTS["a"])
        await until_async(lambda: running.node.losses.get(MISSING), 120)
        await service.set_schedule(FOLDER, DAY)
        await until_async(lambda: not running.node.losses.open, 120)
        await asyncio.sleep(10)
        assert await running.objects() == OBJECTS


@pytest.mark.parametrize("by", ["runs", "a new policy"])
@simulated
async def test_retention_keeps_the_generation_that_a_repair_needs(by):
    host, only_last = SimHost(), {"last": 1, "daily": 0, "weekly": 0, "monthly": 0}
    async with backed_up(host, retention=only_last if by == "runs" else {}) as running:
        service, first = running.service, (await host.root()).generations[0].summary.made_ms
        host.files.fail_if(
            lambda call, path: errno.ENOSPC * (call == "write" and "/node/data/" in path)
        )
        await lose(running, OBJECTS["a"])
        await waiting(running)
        options = ScheduleOptions(leave_out=("photos",), retention=only_last)
        await service.set_schedule(FOLDER, options=options)
        for _ in range(3):
            await run_all(service)
        times = [each.summary.made_ms for each in (await host.root()).generations]
        assert len(times) == 2 and times[1] == first
        host.files.fail_if(None)
        await repaired(running)
        assert await running.objects() == OBJECTS
        await run_all(service)
        assert len((await host.root()).generations) == 1


@simulated
async def test_a_backup_of_the_stopped_node_keeps_that_generation_too():
    host, only_last = SimHost(), {"last": 1, "daily": 0, "weekly": 0, "monthly": 0}
    async with backed_up(host, retention=only_last) as running:
        host.unplug()
        await lose(running, OBJECTS["a"])
        await waiting(running)
    host.plug_in()
    async with stopped_node(host, host.config(), "attic", "/node/meta") as source:
        await create(host, source, LOCATION, ignore, buckets=BucketChanges(["photos"]))
    assert len((await host.root()).generations) == 2
    async with serving(host) as (running, _):
        await repaired(running)
        assert await running.objects() == OBJECTS


@simulated
async def test_old_versions_parts_and_encrypted_objects_come_back_as_they_were():
    host = SimHost()
    async with serving(host) as (running, service):
        await write_varied(running.node)
        await service.set_schedule(FOLDER, 300 * DAY)
        await run_all(service)
        blocks = [block async for block in running.node.workers.store.referenced()]
        stored = [block for block in blocks if is_needed(running.node.workers.store, block)]
    remove_packs(host)
    async with serving(host) as (running, _):
        running.node.workers.check_presence()
        await repaired(running)
        assert len(stored) > 10 and running.node.workers.resync.repair.restored == len(stored)
        assert all([await running.node.workers.store.is_readable(block) for block in stored])
    assert doctor(host).sound


def test_while_blocks_are_restored_nobody_is_offered_to_accept_their_loss():

    def shown(repair):
        loss = Loss(MISSING, 1, ("3 blocks",), ("photos/a",), 1, True, 3)
        seen = Observations("me", 600, (), losses=(loss,), missing_blocks=3, repair=repair)
        (found,) = conditions(seen)
        assert found.kind is BLOCKS_MISSING
        return found, [action.name for action in found.actions(None)]

    running, actions = shown(RepairStatus(True, 2, 5))
    assert (running.topic, actions) == ("blocks_restoring", ["await_repair"])
    assert (running.detail["done"], running.detail["total"]) == (2, 5)
    waits, actions = shown(RepairStatus(True, 2, 5, "The disk is full."))
    assert (waits.topic, actions) == ("blocks_restoring_waits", ["help_repair"])
    full = with_code("The disk is full.", "repair.not_stored")
    assert shown(RepairStatus(True, 2, 5, full))[1] == ["disk_for_repair"]
    lost, actions = shown(RepairStatus())
    assert lost.topic == "blocks_missing" and "accept_missing" in actions
    is_news = BLOCKS_MISSING.is_news
    assert is_news(waits.detail, running.detail) and is_news(lost.detail, running.detail)
    assert not is_news(running.detail, waits.detail) and not is_news(waits.detail, waits.detail)


async def restore_files(running, *, overwrite=False):
    jobs, bucket = await jobs_of(running), await running.bucket()
    request = FileRequest(FOLDER, None, "photos", "", False, overwrite)
    report = jobs.start(NodeFileRestore(running.service, jobs.services, bucket.id, request))
    await until_async(lambda: report.state is not JobState.RUNNING, 600)
    assert report.state is JobState.FINISHED, report.error
    return report


@pytest.mark.parametrize("overwrite", [False, True])
@simulated
async def test_a_file_restore_gives_unreadable_files_their_blocks_and_keeps_their_versions(
    overwrite,
):
    host = SimHost()
    async with backed_up(host) as running:
        node, bucket = running.node, await running.bucket()
        await node.buckets.set_versioning(bucket.id, Versioning.ENABLED)
        before = await node.objects.head(bucket.id, b"a")
        remove_packs(host)
        report = await restore_files(running, overwrite=overwrite)
        assert (report.tallies["restored"].count, report.unchanged, report.failed) == (3, 1, 0)
        assert await running.objects() == OBJECTS
        assert await node.objects.head(bucket.id, b"a") == before
        assert (await restore_files(running)).unchanged == len(OBJECTS)


@simulated
async def test_a_file_restore_that_overwrites_finds_damage_that_nothing_has_met_yet():
    host = SimHost()
    async with backed_up(host) as running:
        damage(host, OBJECTS["a"], "/node/data")
        report = await restore_files(running, overwrite=True)
        assert (report.tallies["restored"].examples, report.unchanged) == (["a"], 3)
        assert await running.objects() == OBJECTS


@simulated
async def test_a_file_restore_writes_a_file_again_whose_blocks_are_not_those_of_the_backup():
    host = SimHost()
    async with backed_up(host) as running:
        node, bucket = running.node, await running.bucket()
        await put(node, bucket, "a", OBJECTS["a"], sse_s3=True)
        await running.put(b=content(9))
        remove_packs(host)
        report = await restore_files(running)
        assert await get(node, bucket, "a") == OBJECTS["a"]
        assert [(key, "--overwrite" in why) for key, why in report.failures] == [("b", True)]
        assert not (await restore_files(running, overwrite=True)).failed
        assert await running.objects() == OBJECTS


@pytest.mark.tier("slow")
def test_a_running_node_repairs_itself_and_says_what_it_waits_for(machine):
    folder, data = machine.usb / "backup", content(1, 100)
    machine.call("PUT", "cat.jpeg", data)
    machine.asked("SetBackupSchedule", {"folder": str(folder), "intervalSeconds": 3600})
    until(lambda: (now := machine.asked("GetBackupStatus"))["lastGood"] and not now["isRunning"])
    machine.stop()
    (pack,) = machine.directory.rglob("*.pack")
    pack.unlink()
    folder.rename(machine.usb / "away")
    machine.start()
    until(lambda: "It has to wait" in command("-c", machine.config, "troubles").stdout, 90)
    troubles = command("-c", machine.config, "troubles").stdout
    assert "restoring missing data from a backup: 0 of 1 blocks" in troubles
    assert f"The backup in {folder} can't be read" in troubles and "accept" not in troubles
    assert "There is no loss to accept" in machine.cli("loss", "accept", "--yes")
    (machine.usb / "away").rename(folder)
    with contextlib.closing(machine.client()) as client:
        until(lambda: client.call("GET", BUCKET, "cat.jpeg").body == data, 90)
    until(lambda: f"recovered lost data from the backup in {folder}" in machine.cli("events"), 90)
