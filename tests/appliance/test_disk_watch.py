"""How an appliance follows the disks that its node needs."""

import asyncio
import threading

import pytest

from garage_lite.appliance import disk_watch
from garage_lite.appliance.disk_watch import DISK_GONE_STATUS, DiskWatch
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import DataDirError
from garage_lite.node import METALOG
from tests.disks.faulty_files import FaultyFiles


class Machine:
    def __init__(self, root):
        self.files, self.events = FaultyFiles(LocalFiles()), []
        self.meta, self.data, self.added = (self.files.disk(root / n) for n in ("m", "d", "a"))
        for name, content in (("m", METALOG), ("d", MARKER_NAME), ("a", MARKER_NAME)):
            (root / name / content).mkdir(parents=True)
        self.watch = DiskWatch(self.files, self.resume, may_exit=True)

    async def resume(self):
        self.watch.stop_waiting()
        self.events.append("started")

    async def checked(self):
        await self.watch.check()
        return self.events


@pytest.fixture
async def machine(tmp_path, monkeypatch):
    machine = Machine(tmp_path)
    monkeypatch.setattr(disk_watch, "exit_now", machine.events.append)
    yield machine
    machine.files.recover()


async def test_only_the_loss_of_the_metadata_disk_ends_the_process(machine):
    await machine.watch.watch(machine.meta.path)
    machine.data.is_gone = machine.meta.is_dead = True
    machine.added.hang(cached_too=True)
    assert await machine.checked() == []
    machine.meta.is_gone = True
    assert await machine.checked() == [DISK_GONE_STATUS]


async def test_the_node_starts_when_any_absent_data_disk_appears(machine):
    machine.data.is_gone = machine.added.is_gone = True
    await machine.watch.await_absent([machine.data.path, machine.added.path])
    assert await machine.checked() == []
    machine.added.recover()
    assert await machine.checked() == await machine.checked() == ["started"]


async def test_a_hung_metadata_disk_fails_the_start_and_takes_one_thread(machine, monkeypatch):
    monkeypatch.setattr(disk_watch, "STALL_SECONDS", 0.01)
    machine.meta.hang(cached_too=True)
    before = set(threading.enumerate())
    for _ in range(3):
        with pytest.raises(DataDirError, match="is not responding"):
            await machine.watch.require_disk(machine.meta.path)
    checking = asyncio.create_task(machine.checked())
    assert len(set(threading.enumerate()) - before) == 1
    machine.meta.recover()
    assert await checking == ["started"]
