"""A single node on simulated files and real threads, whose disks can hang or fail."""

import asyncio
import contextlib
import time

from garage_lite.core.disk import monitor
from garage_lite.core.health.disks import DiskRole
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.node import Platform, running_node
from garage_lite.system import SystemClock
from tests.disks.faulty_files import FaultyFiles
from tests.services.backup.world import CONFIG, CONFIG_FILE, LOG_FILE_BYTES, Running, SimHost
from tests.support.waiting import until_async


class JumpingClock(SystemClock):
    def __init__(self):
        self.ahead_us = 0

    def monotonic_us(self):
        return super().monotonic_us() + self.ahead_us


class HungNode(Running):
    def disk(self, role=DiskRole.METADATA, path=None):
        found = (each for each in self.node.disks if each.role is role)
        return next(each for each in found if path in (None, each.path))

    async def stall(self, faulty, seconds=monitor.STALL_SECONDS):
        """Wait until a call hangs on the disk, and let `seconds` pass."""
        await until_async(lambda: faulty.waiting)
        self.host.clock.ahead_us += int(seconds * 1e6)

    @contextlib.asynccontextmanager
    async def scheduling(self):
        task = asyncio.create_task(self.service.run_schedule())
        try:
            yield self.service
        finally:
            task.cancel()
            await asyncio.wait([task])


def faulty_host(monkeypatch):
    """Return a host whose waiters look at their disk often, because its clock jumps."""
    monkeypatch.setattr(monitor.Disk, "seconds_until_stalled", 0.005)
    monkeypatch.setattr("garage_lite.core.disk.waiting.WATCH_SECONDS", 0.005)
    host = SimHost()
    host.write(CONFIG_FILE, CONFIG.encode())
    host.files, host.clock = FaultyFiles(host.files), JumpingClock()
    return host


@contextlib.asynccontextmanager
async def hung_node(host):
    config = host.config()
    key = load_or_create_node_key(host.files, config.metadata_dir, host.entropy)
    platform = Platform(host.files, host.clock, host.entropy, pause=lambda _: time.sleep(0))
    async with running_node(config, key, platform, LOG_FILE_BYTES) as node:
        node.metadata._files._has_cache = True  # Simulated files miss at random.
        await node.layout.use_single_node(1 << 30)
        try:
            yield HungNode(host, node)
        finally:
            host.files.recover()
