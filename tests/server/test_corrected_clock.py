"""The starts of a node whose clock was ahead, or is behind."""

import asyncio
import random
from contextlib import asynccontextmanager

import pytest

from garage_lite.core.errors import DiskFull
from garage_lite.core.net.mesh.clock_monitor import ClockMonitor
from garage_lite.core.net.mesh.local_node import MeshSettings
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.server.main import _monitored_clock
from tests.core.workers.folders.household import single_node
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock, run
from tests.support.objects import put

pytestmark = pytest.mark.tier("medium")
DAY_US = 86_400_000_000


class Box:
    """Its program was built 100 days ago."""

    def __init__(self):
        self.files, self.boots = SimFiles(), 0

    @asynccontextmanager
    async def started(self, days):
        self.boots += 1
        async with single_node(self.files, self.boots, skew_us=int(days * DAY_US)) as h:
            node, settings = h.node, MeshSettings(bytes(32), None)
            self.mesh = Mesh(settings, node.key, Endpoints(), h.clock, node.platform.entropy)
            self.clocks = ClockMonitor(self.mesh, h.clock, SimClock(-100 * DAY_US).now_us())
            async with _monitored_clock(node, self.clocks):
                yield h

    @property
    def warns(self):
        return "clock" in self.mesh.warnings.alarms

    async def pauses(self, days):
        """Start, write a file as soon as possible, and return whether that had to wait."""
        async with self.started(days) as h:
            is_paused = not self.clocks.is_sane()
            assert self.warns == is_paused
            await asyncio.sleep(63 * is_paused)
            assert self.clocks.is_sane()
            version = await put(h.node, h.bucket, b"a", b"%d" % self.boots)
            assert abs(version.mtime_ms - h.clock.now_ms()) < 1000
            assert await h.files() == {"a": str(self.boots)}
            await asyncio.sleep(3)
        return is_paused


@pytest.mark.parametrize(
    ("days", "pauses"),
    [
        pytest.param([3000, 0, 0, 30], "-P--", id="ahead once"),
        pytest.param([3000, 0, 2000, 0, 4000, 0, 0], "-P-P-P-", id="ahead again"),
        pytest.param([3000, 0, 30, 29], "-P-P", id="ahead, and later behind"),
        pytest.param([0, -50, 1, -49], "-P-P", id="no battery"),
        pytest.param([0, -200, -200, -50], "-PPP", id="never set"),
    ],
)
def test_only_a_clock_that_has_gone_back_pauses_writes(days, pauses):
    async def main():
        box = Box()
        return ["P" if await box.pauses(each) else "-" for each in days]

    assert "".join(run(main(), 1)) == pauses


def test_the_warning_ends_without_a_restart_and_an_idle_node_writes_nothing(monkeypatch):
    monkeypatch.setattr("garage_lite.core.net.mesh.clock_monitor.WARNING_US", 200_000_000)

    async def main():
        await (box := Box()).pauses(3000)
        async with box.started(0) as h:
            await asyncio.sleep(130)
            written_ms = h.node.state.active_ms
            assert box.warns
            await asyncio.sleep(130)
            assert not box.warns and h.node.state.active_ms == written_ms

    run(main(), 1)


def test_a_correction_of_a_running_node_survives_a_power_cut():
    async def main():
        async with (box := Box()).started(3000) as h:
            await h.put("a")
            h.clock.skew_us = 0
            await asyncio.sleep(3)
            box.files = box.files.crash(random.Random(1), 0.5, len(box.files.journal))
        assert not await box.pauses(0)

    run(main(), 1)


@pytest.mark.parametrize("hang_seconds", [0, 20])
def test_a_full_or_hung_disk_only_delays_the_record(monkeypatch, hang_seconds):
    async def refuse(*_, **__):
        await asyncio.sleep(hang_seconds)
        raise DiskFull

    async def main():
        await (box := Box()).pauses(3000)
        async with box.started(0) as h:
            with monkeypatch.context() as patched:
                patched.setattr(h.node.tables.replica, "apply", refuse)
                await asyncio.sleep(70)
                assert box.clocks.is_sane()
            await asyncio.sleep(30)
        assert not await box.pauses(0)

    run(main(), 1)
