"""Several scheduled destinations, their secrets and their turns, in virtual time."""

import asyncio

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.backups import PassphraseRequired, ScheduleOptions
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.tasks import in_background
from garage_lite.core.text.message import code_of
from garage_lite.services.backup import due
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.retention import Retention
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import (
    DAY,
    FRIEND,
    GENERATED,
    HOUR,
    MINUTE,
    OTHER_WORDS,
    SECRETS,
    WORDS,
    Box,
    fast_key_derivation,  # noqa: F401
    run_all,
    serving,
)
from tests.services.backup.world import FOLDER, SimHost, content
from tests.support.objects import Bytes


@simulated
async def test_a_failing_destination_does_not_hold_up_the_others():
    host, box = SimHost(), Box()
    async with serving(host, box) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FRIEND, MINUTE, False, GENERATED)
        await service.set_schedule(FOLDER, MINUTE)
        await run_all(service)
        box.is_off = True
        await node.put(b=content(2))
        await asyncio.sleep(3 * MINUTE)
        friend, folder = service.record.destinations
        assert (friend.objects, friend.failure.message) == (1, "The box does not respond.")
        assert (folder.objects, folder.failure, folder.generations) == (2, None, 3)
        await service.set_schedule("/usb/new", DAY)
        assert [each.address for each in service.record.destinations] == [FRIEND, "/usb/new"]
        await service.clear_schedule(FRIEND)
        assert [each.address for each in service.record.destinations] == ["/usb/new"]


@simulated
async def test_a_slow_run_delays_no_other_and_then_finishes():
    host, box = SimHost(), Box()
    async with serving(host, box) as (node, service):
        await node.put(a=content(1))
        box.pack_seconds = 200
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await asyncio.sleep(10)
        await service.set_schedule(FOLDER, DAY)
        await asyncio.sleep(5)
        friend, folder = service.record.destinations
        assert folder.good_ms and (friend.good_ms, friend.failure) == (None, None)
        assert service.state_of(FRIEND) == "running"
        box.pack_seconds = 0
        await run_all(service, FRIEND)
        assert service.record.find(FRIEND).objects == 1


@simulated
async def test_a_sample_alerts_missing_data_and_a_lost_generation_only_once(monkeypatch):
    monkeypatch.setattr(due, "SAMPLE_SECONDS", 8 * MINUTE)
    host, box = SimHost(), Box()
    async with serving(host, box) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await run_all(service)
        for path in box.below("packs"):  # That includes both copies of the metadata.
            del box.stored[path]
        await asyncio.sleep(MINUTE)
        assert service.record.find(FRIEND).verification.is_sample
        assert "damaged" in service.observations()[0].error
        alerted = set()
        for _ in range(2):
            await run_all(service)
            assert service.observations()[0].error is None
            await asyncio.sleep(2 * MINUTE + 20)
            assert "can't be restored" in service.record.find(FRIEND).verification.error
            assert service.observations()[0].error is None
            alerted.add(service.observations()[0].damaged_ms)
        assert len(alerted) == 1 and None not in alerted


@simulated
async def test_a_destination_that_was_rolled_back_or_emptied_fails_until_it_is_forced():
    host, box = SimHost(), Box()
    async with serving(host, box) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await run_all(service)
        earlier = dict(box.stored)
        for stored, cause in ((earlier, "rolled back"), ({}, "is gone")):
            await run_all(service)
            box.stored = dict(stored)
            await run_all(service)
            assert cause in service.record.find(FRIEND).failure.message and box.stored == stored
            assert code_of(service.record.find(FRIEND).failure.message) == "backup.needs_force"
            with pytest.raises(InvalidArgument, match="--force") as refused:
                await service.set_schedule(FRIEND)
            assert code_of(refused.value.message) == "backup.needs_force"
            await service.set_schedule(FRIEND, force=True)
            await run_all(service)
            assert service.record.find(FRIEND).failure is None
        assert service.passphrase_of(FRIEND) == WORDS


@simulated
async def test_a_restore_of_the_first_backup_shows_that_its_passphrase_and_key_are_saved():
    host, box, new = SimHost(), Box(), SimHost()
    other = ScheduleOptions(add=True, encrypt=True, generated_passphrase=OTHER_WORDS)
    async with serving(host, box) as (node, service):
        await service.set_schedule(FOLDER, DAY, False, other)
        await run_all(service)
        await node.node.storage.keyring.wrap(bytes(32))
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await run_all(service, FRIEND)
    await new.restore(path=Location(FRIEND, passphrase=WORDS, connect=box.connect))
    async with new.running() as node:
        unconfirmed = {each.address: each.is_unconfirmed for each in node.service.observations()}
        assert unconfirmed == {FOLDER: True, FRIEND: False}
        (key,) = await node.node.storage.keyring.status()
        assert key.record.used and key.record.saved


@simulated
async def test_a_generated_passphrase_is_unconfirmed_until_it_is_typed_back():
    host = SimHost()
    host.files.make_directory("/usr")
    other = ScheduleOptions(encrypt=True, generated_passphrase=OTHER_WORDS)
    async with serving(host) as (node, service):
        with pytest.raises(InvalidArgument, match="must be able to write"):
            await service.set_schedule("/usr/backup", DAY, False, other)
        assert service.passphrase_of("/usr/backup") is None
        with pytest.raises(PassphraseRequired):
            await service.set_schedule(FOLDER, DAY, False, ScheduleOptions(encrypt=True))
        assert await service.set_schedule(FOLDER, DAY, False, GENERATED)
        await run_all(service)
        await service.clear_schedule()
    async with serving(host) as (node, service):
        assert not await service.set_schedule(FOLDER, DAY, False, other)
        with pytest.raises(InvalidArgument, match="not the passphrase"):
            await service.confirm_passphrase(FOLDER, OTHER_WORDS)
        assert service.observations()[0].is_unconfirmed
        await service.confirm_passphrase(FOLDER, WORDS.upper())
        assert not service.observations()[0].is_unconfirmed
        await service.clear_schedule()
        assert WORDS.encode() not in host.read(SECRETS)
        for options in (ScheduleOptions(), ScheduleOptions(passphrase=OTHER_WORDS)):
            with pytest.raises(PassphraseRequired):
                await service.set_schedule(FOLDER, DAY, False, options)
        assert not service.record.destinations
        await service.set_schedule(FOLDER, DAY, False, ScheduleOptions(passphrase=WORDS.title()))
        assert service.record.schedule.is_encrypted and not service.observations()[0].is_unconfirmed
    assert [path for path, data in host.contents().items() if WORDS.encode() in data] == [SECRETS]


@simulated
async def test_a_damaged_secrets_file_fails_the_run_until_the_passphrase_is_given():
    host, chosen = SimHost(), ScheduleOptions(encrypt=True, passphrase=" My own ")
    async with serving(host) as (_, service):
        await service.set_schedule(FOLDER, DAY, False, chosen)
        with pytest.raises(InvalidArgument, match="no generated passphrase"):
            await service.confirm_passphrase(FOLDER, " My own ")
    host.write(SECRETS, damaged := host.read(SECRETS)[:-5])
    async with serving(host) as (_, service):
        await run_all(service)
        assert "no longer has the passphrase" in service.record.schedule.failure.message
        await service.set_schedule(FOLDER, None, False, chosen)
        await run_all(service)
        assert service.record.schedule.failure is None
    assert host.read(f"{SECRETS}.damaged") == damaged


@simulated
async def test_bad_settings_change_nothing():
    host = SimHost()
    async with serving(host) as (_, service):
        await service.set_schedule(FOLDER, DAY)
        await run_all(service)
        record, files = service.record, host.contents("/usb")
        for address, options in (
            ("/usb/new", ScheduleOptions(retention={"last": 0})),
            ("/usb/new", ScheduleOptions(retention={"daily": 10**9})),
            ("/usb/new", ScheduleOptions(bandwidth="fast")),
            ("/usb/new", ScheduleOptions(credentials=("id", "secret"))),
            ("/usb/new", ScheduleOptions(encrypt=True, passphrase="")),
            ("/usb/new", ScheduleOptions(encrypt=True, generated_passphrase="weak")),
            ("ftp://server/bucket", GENERATED),
            (FOLDER, GENERATED),
        ):
            with pytest.raises(InvalidArgument):
                await service.set_schedule(address, DAY, False, options)
        assert (service.record, host.contents("/usb")) == (record, files)
        assert host.read(SECRETS) is None


@simulated
async def test_a_new_retention_is_stored_in_the_backup_and_keeps_the_other_settings():
    host = SimHost()
    async with serving(host) as (_, service):
        await service.set_schedule(FOLDER, 2 * DAY, False, ScheduleOptions(bandwidth="1 MB/s"))
        for _ in range(3):
            await run_all(service)
        assert service.record.schedule.generations == 3
        one = ScheduleOptions(retention={"last": 1, "daily": 0, "weekly": 0})
        await service.set_schedule(FOLDER, None, False, one)
        await service.set_schedule(FOLDER, None, False, ScheduleOptions(retention={"monthly": 0}))
        await asyncio.sleep(MINUTE)
        root, schedule = await host.root(), service.record.schedule
        assert root.retention == schedule.retention == (1, 0, 0, 0) and len(root.generations) == 1
        assert (schedule.interval_s, schedule.bandwidth) == (2 * DAY, "1M")
        assert not schedule.suggests_history and not schedule.is_retention_pending


@simulated
async def test_a_requested_run_that_a_restart_interrupts_starts_again():
    host, box = SimHost(), Box()
    async with serving(host, box) as (node, service):
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await run_all(service)
        await node.put(a=content(1))
        box.pack_seconds = HOUR
        service.run_now()
        await service.save_requests()
        await asyncio.sleep(MINUTE)
        assert service.state_of(FRIEND) == "running"
    box.pack_seconds = 0
    async with serving(host, box) as (node, service):
        assert service.is_running
        await asyncio.sleep(MINUTE)
        friend = service.record.find(FRIEND)
        assert friend.objects == 1 and not friend.is_requested and not service.is_running


@simulated
async def test_a_restored_node_continues_all_its_schedules():
    host, box = SimHost(), Box()
    async with serving(host, box) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await run_all(service)
        await service.set_schedule(FOLDER, DAY)
        await run_all(service)
        await run_all(service, FOLDER)  # The restored backup must be the newest one.
    other = host.new_machine()
    await other.restore()
    async with serving(other, box) as (node, service):
        await node.put(b=content(2))
        await run_all(service)
        assert [(e.objects, e.failure) for e in service.record.destinations] == [(2, None)] * 2


@simulated
async def test_the_status_follows_a_command_and_leaves_out_an_unfinished_write():
    class Stalled(Bytes):
        async def read(self, *arguments):
            return await super().read(*arguments) or await asyncio.Event().wait()

    async with serving(SimHost()) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FOLDER, DAY)
        await run_all(service)
        size = service.record.last_good.size
        request = PutRequest(await node.bucket(), b"cut", Stalled(content(2, blocks=100)))
        async with in_background(node.node.objects.put(request)):
            await asyncio.sleep(5)
            await node.back_up(retention=Retention(last=9))
        assert service.record.last_good.size < size + 1000
        await asyncio.sleep(MINUTE)
        assert (service.record.schedule.retention[0], service.record.schedule.generations) == (9, 2)
