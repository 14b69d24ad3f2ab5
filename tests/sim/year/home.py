"""A box with a backup disk. All of it is real, except its disks, its clock and its RPC port."""

import asyncio
import contextlib
import contextvars
import random
import shutil
from functools import partial

from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.core.tasks import in_background
from garage_lite.core.wire.address import TcpAddress
from garage_lite.node import Platform, running_node
from garage_lite.services.backup.service import BackupService
from garage_lite.services.friends.service import Friends
from tests.services.backup.world import CONFIG_FILE, SimHost
from tests.sim.harness.loop import Process
from tests.sim.year.scale import BLOCK_BYTES
from tests.sim.year.wire import run_at
from tests.support.mass_changes import files_of
from tests.support.objects import Bytes

BUCKET = "photos"
LOG_FILE_BYTES = 1 << 20
NODE_PACK_BYTES = 16 * BLOCK_BYTES
CONFIG = f"""\
metadata_dir = "/node/meta"
data_dir = "/node/data"
replication_factor = 1
block_size = {BLOCK_BYTES}
rpc_bind_addr = "[::]:3901"
rpc_secret = "{"5" * 64}"

[s3_api]
s3_region = "garage"
"""


class Port:
    """What `Friends` uses of the mesh."""

    bound = None

    def __init__(self, wire, place):
        self.serve_other_networks = partial(wire.listen, place)
        self.published_addresses = lambda: (TcpAddress(place, 3901),)


class Home:
    def __init__(self, name, wire, seed):
        self.name, self._wire = name, wire
        self.random = random.Random(f"{name} {seed}")
        self.host = SimHost(seed=self.random.getrandbits(32))
        self.host.write(CONFIG_FILE, CONFIG.encode())
        self.node = self.backups = self.friends = None
        self._process = self._main = self._context = self._stopping = None

    async def start(self):
        self._process, self._stopping = Process(self.name), asyncio.Event()
        ready = asyncio.get_running_loop().create_future()
        self._main = asyncio.create_task(self._live(ready), context=self._process.context)
        await asyncio.wait([self._main, ready], return_when=asyncio.FIRST_COMPLETED)
        if self._main.done():
            self._main.result()

    async def _live(self, ready):
        run_at(self.name)
        host, config = self.host, self.host.config()
        key = load_or_create_node_key(host.files, config.metadata_dir, host.entropy)
        platform = Platform(host.files, host.clock, host.entropy)
        async with contextlib.AsyncExitStack() as stop:
            node = await stop.enter_async_context(
                running_node(config, key, platform, LOG_FILE_BYTES, NODE_PACK_BYTES)
            )
            await node.layout.use_single_node(1 << 30)
            if not node.catalog.buckets():
                await node.buckets.create(global_alias=BUCKET)
            backups = BackupService(host, node, self.name, config.metadata_dir)
            friends = Friends(node, Port(self._wire, self.name), "friends")
            stop.push_async_callback(friends.stop)
            backups.connect_friend = lambda name: partial(friends.connect, name)
            await stop.enter_async_context(in_background(backups.run_schedule()))
            self.node, self.backups, self.friends = node, backups, friends
            self._context = contextvars.copy_context()
            ready.set_result(None)
            await self._stopping.wait()

    def run(self, work):
        """Run a coroutine in the node's process."""
        return asyncio.create_task(work, context=self._context.copy())

    async def stop(self):
        self._stopping.set()
        await self._main
        self._wire.leave(self.name, silently=False)
        self.node = None

    def cut_power(self):
        self._process.kill()
        self._wire.leave(self.name, silently=True)
        old, self.node = self.host, None
        self.host = SimHost(old.files.crash(self.random), self.random.getrandbits(32))
        old.files.discard()
        # The dead process keeps its caches open and locked, so the next one gets copies.
        shutil.copytree(old.real_directory, self.host.real_directory, dirs_exist_ok=True)

    async def store(self, key, content):
        """None deletes the object."""
        files = files_of(self.node, BUCKET)
        if content is None:
            await self.run(files.delete([key.encode()]))
        else:
            await self.run(files.write(key.encode(), Bytes(content), ()))

    def rot(self, directory, content):
        """Flip a bit of the one file below `directory` that has these bytes."""
        files = self.host.files
        ((path, at),) = (
            (path, at)
            for path, inode in files.disk.paths(directory, files.disk.directory(directory)).items()
            if (at := inode.content.find(content)) >= 0
        )
        files.rot(path, at)
