"""A single node that replaces its lost blocks with those in its backups."""

import asyncio
import contextlib
import errno

import pytest

from garage_lite.core.errors import StorageFailed
from garage_lite.core.health.losses import LossKind
from garage_lite.core.text.coded import value_of
from garage_lite.core.workers.block.resync import failed_entries
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.restore.healing import PAUSE_US_MAX, PAUSE_US_MIN, Healer, pause_us
from tests.services.backup.machine import BUCKET
from tests.services.backup.packs import damage
from tests.services.backup.round_trip import OBJECTS, backed_up, first_block, simulated
from tests.services.backup.varied_data import doctor
from tests.services.backup.world import FOLDER, content
from tests.waiting import until, until_async

BACKUP = Location(FOLDER)


async def lose(running, data, how="missing"):
    """Lose the first block of some content, and wait until the node has recorded that."""
    node, host = running.node, running.host
    if how == "missing":
        await node.storage.blocks.store.files.delete(first_block(data))
    else:
        (path,) = [path for path, file in host.contents("/node/data").items() if data[:64] in file]
        host.files.rot(path, host.read(path).index(data[:64]))
    with pytest.raises(StorageFailed):
        await running.objects()
    node.workers.check_presence()
    await until_async(lambda: first_block(data) in node.workers.resync.not_found, 120)
    await until_async(lambda: node.losses.get(LossKind.MISSING_BLOCKS), 120)


@pytest.mark.parametrize("how", ["missing", "corrupt"])
@simulated
async def test_a_lost_block_comes_back_and_the_loss_ends(how):
    host = await backed_up()
    async with host.running() as running:
        node = running.node
        await lose(running, OBJECTS["a"], how)
        assert await Healer(host, node).step([BACKUP]) == 1
        assert await running.objects() == OBJECTS
        await until_async(lambda: not node.losses.open, 60)
        assert value_of(node.workers.losses.tracker.last_recovery[1], "address") == FOLDER
        assert await failed_entries(node.workers.store) == []
        assert (await running.back_up()).generation.is_complete
    assert doctor(host).sound


@simulated
async def test_destinations_that_are_gone_or_damaged_are_passed_over():
    host = await backed_up()
    async with host.running() as running:
        await running.back_up(path="/usb/second")
        damage(host, OBJECTS["a"])
        await lose(running, OBJECTS["a"])
        locations = [Location("/usb/gone"), BACKUP, Location("/usb/second")]
        assert await Healer(host, running.node).step(locations) == 1
        assert await running.objects() == OBJECTS


@pytest.mark.tier("medium")
@simulated
async def test_a_block_that_no_backup_has_is_tried_ever_more_rarely():
    host = await backed_up()
    async with host.running() as running:
        await running.put(new=content(3))
        await lose(running, content(3))
        healer, opened, attempts = Healer(host, running.node), [], 0
        host.files.fail_if(lambda call, path: opened.append(path) if call == "open" else 0)
        for _ in range(15):
            opened.clear()
            assert await healer.step([BACKUP]) == 0
            attempts += any(path.startswith(FOLDER) for path in opened)
            await asyncio.sleep(61)
        assert attempts == 4
        await lose(running, OBJECTS["b"])
        assert await healer.step([BACKUP]) == 1
        await asyncio.sleep(10)
        assert running.node.losses.get(LossKind.MISSING_BLOCKS).objects == ("photos/new",)


@pytest.mark.tier("medium")
@simulated
async def test_a_full_disk_only_delays_the_healing():
    host = await backed_up()
    async with host.running() as running:
        await lose(running, OBJECTS["a"])
        healer = Healer(host, running.node)
        host.files.fail_if(
            lambda call, path: errno.ENOSPC * (call == "write" and "/node/data/" in path)
        )
        assert await healer.step([BACKUP]) == 0
        host.files.fail_if(None)
        await asyncio.sleep(pause_us(1) / 1e6)
        assert await healer.step([BACKUP]) == 1


def test_the_pause_is_bounded():
    assert (pause_us(0), pause_us(10**6)) == (PAUSE_US_MIN, PAUSE_US_MAX)


@pytest.mark.tier("slow")
def test_a_running_node_heals_itself_and_records_an_event(machine):
    folder, data = str(machine.usb / "backup"), content(1, 100)
    machine.call("PUT", "cat.jpeg", data)
    machine.asked("SetBackupSchedule", {"folder": folder, "intervalSeconds": 3600})
    until(lambda: (now := machine.asked("GetBackupStatus"))["lastGood"] and not now["isRunning"])
    machine.stop()
    (pack,) = machine.directory.rglob("*.pack")
    pack.write_bytes(pack.read_bytes().replace(data[:64], bytes(64)))
    machine.start()
    with contextlib.closing(machine.client()) as client:
        until(lambda: client.call("GET", BUCKET, "cat.jpeg").body == data, 90)
    until(lambda: f"recovered lost data from the backup in {folder}" in machine.cli("events"), 90)
