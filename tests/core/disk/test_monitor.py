"""Tests that a disk's state follows its calls, recovers by itself, and survives a restart."""

import asyncio
import gc
import weakref
from contextlib import suppress

import pytest

from garage_lite.core.disk.monitor import Disks
from garage_lite.core.disk.monitored_files import MonitoredFiles
from garage_lite.core.health.disks import DiskEvent, DiskRole, DiskState
from garage_lite.core.ports import OpenMode
from tests.core.blocks_on_disk import MemoryState
from tests.disks.faulty_files import FaultyFiles
from tests.sim.harness.files import SimFiles
from tests.support.waiting import until_async


class Clock:
    seconds = 0

    def now_ms(self):
        return 1

    def monotonic_us(self):
        return self.seconds * 1_000_000


class World:
    def __init__(self):
        self.faulty, self.clock, self.state = FaultyFiles(SimFiles()), Clock(), MemoryState()
        self.device = self.faulty.disk("/data")
        self.faulty.make_directory("/data")
        self.faulty.make_directory("/data2")
        self.start()

    def start(self):
        self.disks = Disks(self.faulty, self.clock)
        self.disks.load(self.state)
        self.disk = self.disks.add(DiskRole.DATA, "/data", "id")
        self.disk.probe_path = "/data/probe"
        self.files = MonitoredFiles(self.disks)

    def write(self, path="/data/file"):
        with suppress(OSError):
            self.files.open(path, OpenMode.CREATE).write_at(0, [b"x"])


@pytest.fixture
async def world():
    world = World()
    yield world
    world.faulty.recover()
    await world.disks.close()


@pytest.mark.parametrize(
    ("fault", "during", "afterwards"),
    [
        ("is_dead", DiskState.FAILED, DiskState.FAILING),
        ("is_read_only", DiskState.READ_ONLY, DiskState.WORKING),
        ("is_full", DiskState.FULL, DiskState.WORKING),
    ],
)
async def test_a_fault_survives_a_restart_until_a_write_succeeds(world, fault, during, afterwards):
    setattr(world.device, fault, True)
    world.write()
    await world.disks.close()
    world.start()
    assert world.disk.state is during
    await world.disk.examine(60)
    assert world.disk.state is during
    world.device.recover()
    await world.disk.examine(60)
    assert world.disk.state is afterwards and not world.faulty.exists("/data/probe")


@pytest.mark.parametrize(("seconds", "state"), [(20, "working"), (30, "not_responding")])
async def test_a_disk_may_take_twenty_seconds_to_spin_up(world, seconds, state):
    world.device.hang()
    writing = asyncio.create_task(asyncio.to_thread(world.write))
    await until_async(lambda: world.device.waiting)
    world.clock.seconds = seconds
    await world.disk.examine(0.01)
    assert world.disk.is_slow and world.disk.state.value == state
    world.device.recover()
    await writing
    for _ in range(2):  # the first may join the examination that began during the hang
        await world.disk.examine(60)
    assert world.disk.state is DiskState.WORKING


@pytest.mark.parametrize("event", [DiskEvent.SMART_PASSED, DiskEvent.READ_FAILED])
async def test_examining_a_disk_that_works_does_not_wake_it(world, event):
    world.disk.note(event)
    before = world.device.device_calls
    await world.disk.examine(60)
    assert world.disk.space.total and world.device.device_calls == before


async def test_an_error_in_another_directory_says_nothing_about_the_disk(world):
    world.faulty.disk("/data2").is_dead = True
    world.write("/data2/file")
    assert world.disk.state is DiskState.WORKING


async def test_the_finalizer_of_a_file_keeps_no_disk_in_memory():
    world = World()
    close = world.files.open("/data/file", OpenMode.CREATE).close
    disk = weakref.ref(world.disk)
    del world
    gc.collect()
    assert disk() is None
    close()
