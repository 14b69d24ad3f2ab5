"""A node with the backup record of 0.1.0 keeps its schedule, whatever its disk does."""

import errno

import msgpack
import pytest

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import BackupSchedule
from garage_lite.core.ports import VolumeState
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.sources.source import stopped_node
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import FOLDER, SimHost, ignore, located

ROW = msgpack.packb([1, [FOLDER, 3600, 5, None, 0], None, None])
SCHEDULE = BackupSchedule(FOLDER, 3600, 5)


async def host_of_0_1_0():
    host = SimHost()
    async with host.running() as running:
        await running.put(a=b"content")
        await running.node.state.set("backups", ROW)
    return host


def stored_rows(running):
    return [running.node.state.get(name) for name in ("backups", "backup destinations")]


@simulated
async def test_the_record_is_stored_in_the_current_form_with_its_next_change():
    host = await host_of_0_1_0()
    async with host.running() as running:
        assert stored_rows(running) == [ROW, None]
        await running.service.set_paused(FOLDER, True)
        await running.node.state.set("backups", None)
    async with host.running() as running:
        assert running.service.record.schedule._replace(paused_ms=None) == SCHEDULE


@simulated
async def test_a_restore_brings_the_schedule_back_and_leaves_the_backup_as_it_is():
    host = await host_of_0_1_0()
    async with stopped_node(host, host.config(), "attic", "/node/meta") as source:
        await create(host, source, located(FOLDER), ignore)
    other = host.new_machine()
    await other.restore()
    assert other.contents("/usb") == host.contents("/usb")
    async with other.running() as running:
        assert running.service.record.destinations == (SCHEDULE,)


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EROFS])
@simulated
async def test_a_disk_that_takes_no_writes_loses_no_schedule(monkeypatch, error):
    host = await host_of_0_1_0()

    def refuse_writes(call, path):
        return error if call in ("write", "create") and path.startswith("/node/meta") else 0

    with monkeypatch.context() as patch:
        if error == errno.EROFS:
            volume = VolumeState(writable=False, is_read_only=True)
            patch.setattr(host.files, "volume", lambda path: volume)
        host.files.fail_if(refuse_writes)
        async with host.running() as running:
            assert await running.objects() == {"a": b"content"}
            with pytest.raises(GarageLiteError):
                await running.service.store(lambda record: record.without([FOLDER]))
            assert running.service.record.destinations == (SCHEDULE,)
        host.files.fail_if(None)
    async with host.running() as running:
        assert running.service.record.destinations == (SCHEDULE,)
