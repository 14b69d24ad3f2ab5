"""Backup disks that hang, fail, fill up or are unplugged, beside one that works."""

import asyncio
import contextlib

import pytest

from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.monitor import Disk, Measurement
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.backups import ScheduleOptions
from garage_lite.core.health.disks import DiskEvent, DiskRole, DiskState
from garage_lite.system import SystemClock
from tests.disks.hung_node import faulty_host, hung_node
from tests.services.backup.world import FOLDER, content
from tests.support.waiting import until_async

OTHER = "/other/backup"
DAY = 86_400


@contextlib.asynccontextmanager
async def two_destinations(monkeypatch):
    host = faulty_host(monkeypatch)
    make_directory_durably(host.files, "/other")
    faulty = host.files.disk("/usb")
    async with hung_node(host) as box:
        await box.put(a=content(1))
        for address in (FOLDER, OTHER):
            await box.service.set_schedule(address, DAY, False, ScheduleOptions(add=True))
        async with box.scheduling():
            await run(box)
            await box.put(b=content(2))
            try:
                yield box, faulty
            finally:
                faulty.recover()


async def run(box, address=None):
    box.service.run_now(address)
    await until_async(lambda: not box.service.is_running)


def outcomes(box):
    return [(e.objects, e.failure and e.failure.message) for e in box.service.record.destinations]


def state(box):
    return box.disk(DiskRole.BACKUP, FOLDER).state


async def test_a_hung_disk_fails_only_its_own_backup(monkeypatch):
    async with two_destinations(monkeypatch) as (box, faulty):
        faulty.hang(cached_too=True)
        running = asyncio.create_task(run(box))
        await box.stall(faulty)
        await running
        message = "The disk of /usb/backup is not responding. Check its cable and its power supply."
        assert outcomes(box) == [(1, message), (2, None)]
        assert state(box) is DiskState.NOT_RESPONDING
        waiting = faulty.waiting
        await run(box, FOLDER)
        with pytest.raises(InvalidArgument, match="not responding"):
            await box.service.generations(FOLDER)
        assert faulty.waiting == waiting, "no further thread is spent on it"

        faulty.recover()
        await until_async(lambda: not box.disk(DiskRole.BACKUP, FOLDER).operations)
        await run(box, FOLDER)
        assert outcomes(box) == [(2, None), (2, None)]
        assert state(box) is DiskState.WORKING


@pytest.mark.tier("medium")
async def test_a_backup_that_hangs_while_it_writes_ends_with_its_schedule(monkeypatch):
    async with two_destinations(monkeypatch) as (box, faulty):
        runner = box.service.dispatcher.runner(FOLDER)
        report = runner._report

        def hang_at_snapshot(progress):
            faulty.hang()
            report(progress)

        monkeypatch.setattr(runner, "_report", hang_at_snapshot)
        box.service.run_now(FOLDER)
        await until_async(lambda: faulty.waiting)
        await box.service.clear_schedule(FOLDER)
        assert [d.path for d in box.node.disks if d.role is DiskRole.BACKUP] == [OTHER]
        await box.stall(faulty)
        await run(box)
        assert outcomes(box) == [(2, None)]
        with pytest.raises(InvalidArgument, match="not responding"):
            await box.service.set_schedule(FOLDER, DAY)


@pytest.mark.tier("medium")
async def test_a_lost_block_is_healed_from_the_other_destination(monkeypatch):
    async with two_destinations(monkeypatch) as (box, faulty):
        store = box.node.storage.blocks.store
        await run(box)
        block = await anext(store.referenced(None))
        faulty.hang()
        await store.files.delete(block)
        await store.queue_if_missing(block)
        await box.stall(faulty)
        await until_async(lambda: store.files.has(block))
        assert await box.objects() == {"a": content(1), "b": content(2)}


@pytest.mark.tier("medium")
@pytest.mark.parametrize(
    ("fault", "says", "during", "after"),
    [
        ("is_full", "is full", DiskState.FULL, DiskState.WORKING),
        ("is_read_only", "Read-only", DiskState.READ_ONLY, DiskState.WORKING),
        ("is_dead", "Input/output error", DiskState.FAILING, DiskState.FAILING),
        ("is_gone", "missing or empty", DiskState.MISSING, DiskState.WORKING),
    ],
)
async def test_a_fault_fails_one_backup_until_it_has_passed(
    monkeypatch, fault, says, during, after
):
    async with two_destinations(monkeypatch) as (box, faulty):
        setattr(faulty, fault, True)
        await run(box)
        (objects, message), other = outcomes(box)
        assert says in message
        assert (objects, other, state(box), faulty.stray_writes) == (1, (2, None), during, [])
        faulty.recover()
        await run(box, FOLDER)
        assert (outcomes(box)[0], state(box)) == ((2, None), after)


@pytest.mark.tier("medium")
async def test_a_bad_sector_marks_the_disk_until_a_verification_reads_everything(monkeypatch):
    async with two_destinations(monkeypatch) as (box, faulty):
        block = await anext(box.node.storage.blocks.store.referenced(None))
        await run(box)
        faulty.bad_bytes.add(await box.host._place_of(block))
        for expected in (DiskState.FAILING, DiskState.WORKING):
            box.service.verify_now(FOLDER)
            await until_async(lambda: not box.service.is_running)
            assert state(box) is expected
            faulty.bad_bytes.clear()
            await run(box, FOLDER)
        assert outcomes(box)[0] == (2, None)


@pytest.mark.tier("medium")
async def test_an_idle_or_unplugged_disk_is_left_alone(monkeypatch):
    async with two_destinations(monkeypatch) as (box, faulty):
        calls = faulty.device_calls
        for is_gone, expected in ((True, DiskState.MISSING), (False, DiskState.WORKING)):
            faulty.is_gone = is_gone
            await box.node.disks.examine()
            await box.service.dispatcher.runner(FOLDER).look_at_folder()
            assert (state(box), box.node.disks._faulty()) == (expected, [])
        assert (faulty.device_calls, outcomes(box)[0]) == (calls, (1, None))


@pytest.mark.tier("medium")
@pytest.mark.parametrize(
    ("fault", "during"), [("is_full", DiskState.FULL), ("is_read_only", DiskState.READ_ONLY)]
)
async def test_a_backup_is_repeated_once_its_disk_takes_writes(monkeypatch, fault, during):
    async with two_destinations(monkeypatch) as (box, faulty):
        setattr(faulty, fault, True)
        await run(box, FOLDER)
        calls = faulty.device_calls
        await box.service.dispatcher.runner(FOLDER).look_at_folder()
        free = box.disk(DiskRole.BACKUP, FOLDER).space.free
        assert (state(box), free == 0) == (during, fault == "is_full")
        assert (faulty.device_calls, box.service.is_running) == (calls, False)
        faulty.recover()
        box.service.dispatcher.wake()
        await until_async(lambda: outcomes(box)[0] == (2, None))
        assert state(box) is DiskState.WORKING


@pytest.mark.parametrize("event", [DiskEvent.OUT_OF_SPACE, DiskEvent.FOUND_READ_ONLY])
def test_a_refusal_that_no_measurement_shows_does_not_end_by_looking(tmp_path, event):
    disk = Disk(LocalFiles(), SystemClock(), DiskRole.BACKUP, str(tmp_path), "id")
    disk._measurement = lambda: Measurement(1 << 30, 1 << 31)
    disk.note(event)
    assert disk.look() and disk.look() and disk.state is not DiskState.WORKING


def test_a_disk_that_returns_and_hangs_is_not_called_missing(tmp_path):
    disk = Disk(LocalFiles(), SystemClock(), DiskRole.BACKUP, str(tmp_path / "gone"), "id")
    disk.space = Measurement(1, 2)
    assert not disk.look() and (disk.state, disk.space.total) == (DiskState.MISSING, 0)
    disk.note(DiskEvent.STALLED)
    assert disk.state is DiskState.NOT_RESPONDING
