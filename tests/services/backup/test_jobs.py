"""Backup jobs beside each other: pauses, restores, commands and outages, in virtual time."""

import asyncio
import contextlib
from dataclasses import replace

import pytest

from garage_lite.core.errors import InvalidArgument, NotAllowedHere
from garage_lite.core.health.backups import BackupSchedule, ScheduleOptions
from garage_lite.core.health.events import _adds_news
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.limits import BACKUP_JOBS_MAX
from garage_lite.services.backup.api import remote
from garage_lite.services.backup.api.conditions import BACKUP_OVERDUE
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.errors import BackupInUse
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import DestinationUnreachable
from garage_lite.services.backup.schedule import priorities
from tests.services.backup.round_trip import first_block, simulated
from tests.services.backup.rpc import Client
from tests.services.backup.schedules import (
    DAY,
    FRIEND,
    GENERATED,
    MINUTE,
    WORDS,
    Box,
    fast_key_derivation,  # noqa: F401
    run_all,
    serving,
)
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost, content, ignore

ONE = {"last": 1, "daily": 0, "weekly": 0, "monthly": 0}


class Link(Box):
    """A friend's box whose packs wait while `is_open` is not set, or whose link is down."""

    is_down, connections = False, 0

    def __init__(self):
        super().__init__()
        self.is_open = asyncio.Event()
        self.is_open.set()

    async def write(self, name, buffers):
        if name.startswith("packs/"):
            await self.is_open.wait()
        self._check_link()
        await super().write(name, buffers)

    def _check_link(self):
        if self.is_down:
            raise DestinationUnreachable("The link is down.")

    @contextlib.asynccontextmanager
    async def connect(self):
        self.connections += 1
        self._check_link()
        yield self


async def start_slow_run(node, service, box):
    """Make one generation at the friend's, and begin a second that does not end."""
    await node.put(a=content(1))
    await service.set_schedule(FRIEND, DAY, False, GENERATED)
    await run_all(service)
    await node.put(b=content(2))
    box.is_open.clear()
    service.run_now(FRIEND)
    await service.save_requests()
    await asyncio.sleep(5)
    assert service.state_of(FRIEND) == "running"


async def assert_finishes(service, box, objects=2):
    box.is_open.set()
    await asyncio.sleep(MINUTE)
    friend = service.record.find(FRIEND)
    assert (friend.objects, friend.failure, service.state_of(FRIEND)) == (objects, None, "idle")


@simulated
async def test_a_pause_releases_the_snapshot_and_lasts_until_it_is_resumed():
    host, box = SimHost(), Link()
    async with serving(host, box) as (node, service):
        await start_slow_run(node, service, box)
        assert any("backup-snapshot" in path for path in host.files.paths())
        with pytest.raises(InvalidArgument):
            await service.set_paused(FOLDER, True)
        await service.set_paused(None, True)
        await asyncio.sleep(5)
        assert not any("backup-snapshot" in path for path in host.files.paths())
        assert not node.node.storage.blocks.store.leases.held(first_block(content(2)))
    async with serving(host, box) as (node, service):
        connections = box.connections
        await asyncio.sleep(MINUTE)
        assert (service.state_of(FRIEND), service.is_running) == ("paused", False)
        assert box.connections == connections
        assert service.observations()[0].overdue_because == "paused"
        for request in (service.run_now, service.verify_now):
            with pytest.raises(NotAllowedHere, match="backup resume"):
                request()
        await service.set_schedule(FOLDER, DAY)
        await run_all(service)
        assert service.record.find(FOLDER).objects == 2
        await service.set_paused(FRIEND, False)
        await assert_finishes(service, box)


@pytest.mark.tier("medium")
@simulated
async def test_browsing_works_beside_a_run_and_a_restore_interrupts_it():
    host, box = SimHost(), Link()
    async with serving(host, box) as (node, service):
        await start_slow_run(node, service, box)
        job = service.dispatcher.runner(FRIEND).job
        async with service.browsing(FRIEND) as location, open_repository(host, location) as found:
            assert await found.read_block(first_block(content(1))) is not None
        assert not job.is_canceled
        async with service.restoring(FRIEND):
            await asyncio.sleep(MINUTE)
            assert service.state_of(FRIEND) == "waiting"
        await assert_finishes(service, box)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("by_command", [False, True])
@simulated
async def test_nothing_is_pruned_under_a_reader(by_command):
    host, box = SimHost(), Link()
    async with serving(host, box) as (node, service):
        server = remote.SourceServer(service, host.entropy)

        async def back_up():
            if not by_command:
                return await run_all(service)
            location = await service.location(FRIEND)
            async with remote.running_node(Client(server.handle), FRIEND) as source:
                await create(host, source, remote.sparing_readers(location, source), ignore)

        await node.put(a=content(1))
        await service.set_schedule(FRIEND, DAY, False, replace(GENERATED, retention=ONE))
        await run_all(service)
        packs = set(box.below("packs"))
        await node.put(a=content(2))
        async with service.browsing(FRIEND) as location, open_repository(host, location) as found:
            await back_up()
            assert packs < set(box.below("packs"))
            assert await found.read_block(first_block(content(1))) is not None
        assert service.record.find(FRIEND).failure is None
        await back_up()
        assert packs - set(box.below("packs"))


@pytest.mark.tier("medium")
@simulated
async def test_hung_destinations_in_every_place_delay_another_only_briefly():
    host = SimHost()
    boxes = {str(number): Link() for number in range(BACKUP_JOBS_MAX)}
    async with serving(host) as (node, service):
        service.connect_friend = lambda name: boxes[name].connect
        await node.put(a=content(1))
        for name, box in boxes.items():
            box.is_open.clear()
            await service.set_schedule(f"friend:{name}", DAY, False, GENERATED)
        await service.set_schedule(FOLDER, DAY)
        await asyncio.sleep(priorities.STALL_SECONDS + 20)
        assert service.record.find(FOLDER).objects == 1
        for box in boxes.values():
            box.is_open.set()
        await asyncio.sleep(MINUTE)
        assert {(each.objects, each.failure) for each in service.record.destinations} == {(1, None)}


@pytest.mark.tier("medium")
@simulated
async def test_commands_run_beside_the_schedule_and_take_over_their_destination():
    host, box = SimHost(), Link()
    async with serving(host, box) as (node, service):
        await start_slow_run(node, service, box)
        assert (await node.back_up()).generation.is_complete
        assert service.state_of(FRIEND) == "running"
        async with service.source(FRIEND):
            assert service.state_of(FRIEND) == "waiting"
            assert (await node.back_up(path="/usb/other")).generation.is_complete
            with pytest.raises(BackupInUse):
                async with service.source(FRIEND):
                    pass
        await assert_finishes(service, box)


@pytest.mark.tier("medium")
@simulated
async def test_a_run_continues_soon_after_an_outage_and_a_restart():
    host, box = SimHost(), Link()
    async with serving(host, box) as (node, service):
        await start_slow_run(node, service, box)
        box.is_down = True
        box.is_open.set()
        await asyncio.sleep(5)
        failure, connections = service.record.find(FRIEND).failure, box.connections
        await asyncio.sleep(2 * MINUTE)
        assert failure.message == "The link is down." and box.connections == connections + 2
        assert service.record.find(FRIEND).failure == failure, "the retries have written nothing"
    box.is_down = False
    async with serving(host, box) as (node, service):
        await assert_finishes(service, box)
        assert not service.record.find(FRIEND).is_unfinished


@pytest.mark.tier("medium")
@simulated
async def test_a_locked_folder_postpones_the_run_without_an_alert(monkeypatch):
    def locked(path, *, to_write):
        raise BackupInUse(f"{path} is in use.")

    host = SimHost()
    async with serving(host) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FOLDER, DAY)
        await run_all(service)
        await node.put(b=content(2))
        with monkeypatch.context() as patch:
            patch.setattr(host, "lock_folder", locked)
            service.run_now()
            await asyncio.sleep(2 * MINUTE)
            assert (service.state_of(FOLDER), service.record.schedule.failure) == ("waiting", None)
        await asyncio.sleep(2 * MINUTE)
        assert service.record.schedule.objects == 2


def test_a_first_backup_is_overdue_only_while_it_makes_no_progress():
    now_ms = 9 * DAY * 1000
    first = BackupSchedule(FRIEND, DAY, 0, progressed_ms=now_ms - 3_600_000)
    assert not first.is_overdue(now_ms)
    assert first.is_overdue(now_ms + DAY * 1000)
    assert first._replace(paused_ms=now_ms).is_overdue(now_ms)
    assert first._replace(good_ms=0).is_overdue(now_ms)


@pytest.mark.tier("medium")
@simulated
async def test_setting_a_destination_that_hangs_does_not_block_another():
    class Hanging(Link):
        async def write(self, name, buffers):
            await self.is_open.wait()
            await super().write(name, buffers)

    host, box = SimHost(), Hanging()
    box.is_open.clear()
    async with serving(host, box) as (_, service):
        chosen = ScheduleOptions(add=True, passphrase=WORDS)
        hanging = asyncio.create_task(service.set_schedule(FRIEND, DAY, False, chosen))
        await asyncio.sleep(1)
        async with asyncio.timeout(5):
            await service.set_schedule(FOLDER, DAY)
            await service.clear_schedule(FOLDER)
        box.is_open.set()
        await hanging
        assert (service.addresses(), service.passphrase_of(FRIEND)) == ([FRIEND], WORDS)


@pytest.mark.tier("medium")
@simulated
async def test_a_long_first_backup_ends_the_alert_of_an_outage(monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, BLOCK_BYTES)
    host, box = SimHost(), Link()
    async with serving(host, box) as (node, service):
        await node.put(a=content(1, blocks=12))
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        box.is_down, box.pack_seconds = True, 30
        await asyncio.sleep(5)
        assert service.observations()[0].error == "The link is down."
        box.is_down = False
        await asyncio.sleep(3 * MINUTE)
        assert (service.state_of(FRIEND), service.observations()[0].error) == ("running", None)
        assert service.record.find(FRIEND).is_progressing(host.clock.now_ms())
        box.pack_seconds = 0
        await assert_finishes(service, box, objects=1)


@pytest.mark.tier("medium")
@simulated
async def test_the_blocks_are_copied_when_the_estimate_says(monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, BLOCK_BYTES)
    async with serving(SimHost()) as (node, service):
        await node.put(a=content(1, blocks=200))
        await service.set_schedule(FOLDER, DAY, False, ScheduleOptions(bandwidth="10K"))
        await asyncio.sleep(40)
        left_s = service.progress.seconds_left
        await asyncio.sleep(0.8 * left_s)
        assert service.progress.phase == "blocks"
        await asyncio.sleep(0.2 * left_s + 10)
        assert (await service.generations(FOLDER))["generations"][0]["isComplete"]


@pytest.mark.tier("medium")
@simulated
async def test_a_run_interrupts_a_verification_which_then_ends():
    class SlowReads(Link):
        async def read(self, name, offset, length):
            if name.startswith("packs/"):
                await self.is_open.wait()
            return await super().read(name, offset, length)

    host, box = SimHost(), SlowReads()
    async with serving(host, box) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await run_all(service)
        box.is_open.clear()
        service.verify_now()
        await node.put(b=content(2))
        await asyncio.sleep(5)
        assert service.state_of(FRIEND) == "verifying"
        service.run_now()
        await asyncio.sleep(5)
        assert service.state_of(FRIEND) == "running"
        await assert_finishes(service, box)
        assert service.record.find(FRIEND).verification[1:] == (None, False)


def test_the_overdue_alert_is_renewed_when_its_cause_is_no_longer_true():
    def overdue(**cause):
        return HealthCondition(BACKUP_OVERDUE, "n", {"path": FOLDER, **cause})

    paused, running = overdue(because="paused"), overdue(because="running")
    assert (paused.topic, paused.key) == ("backup_overdue_paused", overdue().key)
    assert _adds_news(paused, overdue()) and _adds_news(overdue(), running)
    assert not _adds_news(running, paused) and not _adds_news(paused, paused)
