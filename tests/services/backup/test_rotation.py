"""Backup disks that take turns, in virtual time."""

import asyncio

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.backups import BackupRecord, GoodBackup, ScheduleOptions
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import BackupFailed
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import (
    DAY,
    MINUTE,
    fast_key_derivation,  # noqa: F401
    run_all,
    serving,
)
from tests.services.backup.world import FOLDER, SimHost, content

SECOND = "/usb/second"
DAY_MS = 1000 * DAY


def alerts(service):
    return [(bool(each.error), each.is_overdue) for each in service.observations()]


def test_a_rotated_disk_is_overdue_only_if_all_are_or_it_stays_away():
    record = BackupRecord()
    for address in ("/a", "/b", "/c"):
        record = record.scheduled(address, DAY, 0).changed(address, is_rotated=address != "/c")

    def overdue(good_day, day):
        now = record.succeeded(GoodBackup(good_day * DAY_MS, "/a", 1, 1))
        return [now.is_overdue(each, day * DAY_MS) for each in now.destinations]

    assert overdue(30, 31) == [False, False, True]
    assert overdue(30, 32) == [True, True, True]
    assert overdue(36, 36) == [False, True, True]
    record = record.changed("/a", disks=(("one", 36 * DAY_MS), ("two", 0)))
    assert overdue(36, 36)[0]


@pytest.mark.tier("medium")
@simulated
async def test_two_mount_points_alert_only_until_they_are_rotated():
    host = SimHost()
    async with serving(host) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FOLDER, MINUTE)
        await run_all(service)
        host.files.rename(FOLDER, "/usb/away")
        await service.set_schedule(SECOND, 5 * MINUTE, False, ScheduleOptions(add=True))
        await asyncio.sleep(12 * MINUTE)
        assert alerts(service) == [(True, True), (False, False)]
        with pytest.raises(InvalidArgument, match="No backups into"):
            await service.set_schedule(SECOND, None, False, ScheduleOptions(rotated_with="/x"))
        await service.set_schedule(SECOND, None, False, ScheduleOptions(rotated_with=FOLDER))
        await run_all(service)
        assert alerts(service) == [(False, False)] * 2
        await node.put(b=content(2))
    host.files.rename(SECOND, "/usb/away too")
    async with serving(host) as (node, service):
        await asyncio.sleep(16 * MINUTE)
        assert alerts(service) == [(False, True)] * 2
        host.files.rename("/usb/away", FOLDER)
        await asyncio.sleep(30)
        assert (alerts(service), service.record.schedule.objects) == ([(False, False)] * 2, 2)


@pytest.mark.tier("medium")
@simulated
async def test_two_disks_at_one_mount_point_keep_their_own_state():
    host, first, second = SimHost(), "a first passphrase", "a second passphrase"

    def swap():
        for old, new in ((FOLDER, "/usb/hand"), ("/usb/away", FOLDER), ("/usb/hand", "/usb/away")):
            host.files.rename(old, new)

    def rotated(passphrase):
        return ScheduleOptions(encrypt=True, passphrase=passphrase, is_rotated=True)

    host.files.make_directory("/usb/away")
    async with serving(host) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FOLDER, DAY, False, rotated(first))
        await run_all(service)
        earlier = host.contents(FOLDER)
        await run_all(service)
        service.verify_now()
        await asyncio.sleep(30)
        swap()
        await service.set_schedule(FOLDER, None, False, rotated(second))
        await asyncio.sleep(30)
        schedule = service.record.schedule
        assert (schedule.generations, schedule.verification, len(schedule.disks)) == (1, None, 2)
        await node.put(b=content(2))
        swap()
        await asyncio.sleep(30)
        schedule = service.record.schedule
        assert (schedule.generations, schedule.objects, schedule.failure) == (3, 2, None)
        assert service.passphrase_of(FOLDER) == first
        swap()
        await asyncio.sleep(30)
        for path, data in earlier.items():
            host.write(path.replace(FOLDER, "/usb/away"), data)
    swap()
    async with host.running() as node:
        with pytest.raises(BackupFailed, match="rolled back"):
            await node.back_up(path=Location(FOLDER, first, encrypt=True))
