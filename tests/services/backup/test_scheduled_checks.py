"""A running node's daily check and verification, in virtual time."""

import asyncio
import contextlib
from collections import Counter

import pytest

from garage_lite.core.health.backups import INCOMPLETE, FailedRun, ScheduleOptions
from garage_lite.core.health.disks import DiskEvent, DiskState
from garage_lite.core.tasks import in_background
from garage_lite.core.text.message import with_code
from garage_lite.services.backup import due
from garage_lite.services.backup.api.remote import SourceServer
from garage_lite.services.backup.backends.folder import DAMAGE_FOUND
from garage_lite.services.backup.repository import keys, pack
from garage_lite.services.backup.repository.backend import DestinationUnreachable
from garage_lite.services.backup.schedule import runner
from tests.services.backup.repository.memory import Memory
from tests.services.backup.round_trip import first_block, simulated
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost, content
from tests.support.waiting import until_async

pytestmark = pytest.mark.tier("medium")

FRIEND, DAY, PACKS = "friend:paul", 86_400, 8
OPTIONS = ScheduleOptions(add=True, encrypt=True, passphrase="tibo ramu kosa luni doga fimo")


@pytest.fixture(autouse=True)
def small_packs(monkeypatch):
    monkeypatch.setattr(keys, "KDF_PASSES", 1)
    monkeypatch.setattr(keys, "KDF_KIB", 8)
    monkeypatch.setattr(pack, "_SMALLEST_STEP", 1 << 16)
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, BLOCK_BYTES)
    monkeypatch.setattr(due, "SAMPLE_BYTES_MIN", 1)


class Box(Memory):
    """A friend's box whose link is down after it has answered `reads_left` reads of packs."""

    address, is_offsite = FRIEND, True

    def __init__(self):
        super().__init__()
        self.pack_reads, self.reads_left, self.refusals = Counter(), None, 0

    async def read(self, name, offset, length):
        if name.startswith("packs/") and self.reads_left is not None:
            if not self.reads_left:
                self.refusals += 1
                raise DestinationUnreachable("The link is down.")
            self.reads_left -= 1
        self.pack_reads[name] += name.startswith("packs/")
        return await super().read(name, offset, length)

    @contextlib.asynccontextmanager
    async def connect(self):
        yield self


@contextlib.asynccontextmanager
async def serving(host, box=None):
    async with host.running() as node:
        node.service.connect_friend = lambda name: box.connect
        async with in_background(node.service.run_schedule()):
            yield node


async def settled(service):
    await asyncio.sleep(1)
    await until_async(lambda: not service.is_running, 600)
    return service.record.destinations[0]


async def first_backup(node, address=FRIEND):
    await node.put(a=content(1, PACKS))
    await node.service.set_schedule(address, DAY, False, OPTIONS)
    await until_async(lambda: node.service.record.find(address).verification, 600)
    return await settled(node.service)


@pytest.mark.parametrize("interruption", ["outage", "pause", "run", "restart"])
@simulated
async def test_a_verification_continues_after_an_interruption(interruption):
    host, box = SimHost(), Box()
    async with contextlib.AsyncExitStack() as stack:
        node = await stack.enter_async_context(serving(host, box))
        await first_backup(node)
        service, files = node.service, box.below("packs")
        box.reads_left = PACKS
        service.verify_now()
        await service.save_requests()
        await until_async(lambda: box.refusals, 60)
        progress = service.dispatcher.runner(FRIEND).progress
        assert 0 < progress.size < progress.total_size
        box.pack_reads.clear()
        if interruption == "pause":
            await service.set_paused(FRIEND, True)
            await until_async(lambda: not service.is_running, 60)
            await service.set_paused(FRIEND, False)
        elif interruption == "run":
            await node.put(b=content(2))
            service.run_now()
        elif interruption == "restart":
            await stack.aclose()
            service = (await stack.enter_async_context(serving(host, box))).service
            await asyncio.sleep(60)
        box.reads_left = None
        found = await settled(service)
        assert found.verification[1:] == (None, False) and found.failure is None
        assert found.full_check is None and found.check.ended_ms
        assert found.objects == 1 + (interruption == "run")
        data = [name for name in files if box.pack_reads[name]]
        assert files[-1] in data and len(data) < len(files) - 1


@simulated
async def test_healing_reads_one_pack_and_lists_nothing():
    box = Box()
    async with serving(SimHost(), box) as node:
        await first_backup(node)
        box.files = None
        box.pack_reads.clear()
        await node.node.storage.blocks.store.files.delete(first_block(content(1, PACKS)))
        node.node.workers.check_presence()
        await until_async(lambda: node.node.workers.losses.tracker.last_recovery, 300)
        assert await node.objects() == {"a": content(1, PACKS)} and box.pack_reads.total() == 1


@simulated
async def test_an_empty_note_starts_a_verification_after_the_run_and_not_before():
    host = SimHost()
    async with serving(host) as node:
        await node.put(a=content(1))
        await node.service.set_schedule(FOLDER, DAY)
        await settled(node.service)
        await host.damage(await anext(node.node.storage.blocks.store.referenced(None)))
        host.write(f"{FOLDER}/{DAMAGE_FOUND}", b"")
        node.service.run_now()
        found = await settled(node.service)
        assert found.generations == 2 and found.good_ms <= found.verification.at_ms
        assert "next backup repairs it" in found.failure.message
        node.service.run_now()
        assert (await settled(node.service)).failure is None
    assert not (await host.verify()).damage.count


@pytest.mark.parametrize("trouble", ["clock", "incomplete"])
@simulated
async def test_the_daily_check_goes_on(trouble, monkeypatch):
    for module in (due, runner):
        monkeypatch.setattr(module, "SAMPLE_SECONDS", 60)
    async with serving(SimHost(), Box()) as node:
        first = (await first_backup(node)).check
        assert 0 < first.checked < first.total and first.ended_ms is None
        if trouble == "clock":
            monkeypatch.setattr(node.node.workers.runner, "trusted_now_ms", lambda: None)
        else:
            failure = FailedRun(
                node.host.clock.now_ms(), with_code("One object is lost.", INCOMPLETE)
            )
            await node.service.note_fields(FRIEND, failure=failure)
        await asyncio.sleep(100)
        assert first.checked < node.service.record.find(FRIEND).check.checked < first.total


@simulated
async def test_a_whole_pass_without_an_error_ends_a_disks_failing_state(monkeypatch):
    monkeypatch.setattr(due, "SAMPLE_SECONDS", 30)
    monkeypatch.setattr(due, "pass_days", lambda address: 2)
    host = SimHost()
    async with serving(host) as node:
        await first_backup(node, FOLDER)
        disk, service = node.service.disks.of(FOLDER).disk, node.service
        await until_async(lambda: service.record.schedule.check, 60)
        disk.note(DiskEvent.READ_FAILED)
        for expected in (DiskState.FAILING, DiskState.WORKING):
            ended_ms = service.record.schedule.check.ended_ms
            await until_async(lambda: service.record.schedule.check.ended_ms != ended_ms, 300)  # noqa: B023
            await settled(service)
            assert disk.state is expected
        command = SourceServer(service, host.entropy)
        for events, expected in (([True], DiskState.FAILING), ([False, True], DiskState.WORKING)):
            disk.note(DiskEvent.READ_FAILED)
            for is_intact in events:
                await command.handle([None, "verification", FOLDER, is_intact])
            assert disk.state is expected
