"""Nodes in this process, each with its RPC port on loopback and its friends."""

import contextlib
from dataclasses import replace

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.limits import MIB
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.core.net.rpc.peers import Cluster, Endpoints
from garage_lite.node import Platform, running_node
from garage_lite.server.main import mesh_settings
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.pack import Kind, path_of
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.repository.root import (
    ROOT,
    ROOT_COPY,
    Generation,
    Owner,
    Root,
    Summary,
    encode_root,
)
from garage_lite.services.friends import codes, recovery
from garage_lite.services.friends.service import Friends
from garage_lite.system import SystemClock, SystemEntropy
from tests.support.node_settings import settings
from tests.support.process import free_ports

ENTROPY = SystemEntropy()
SPACE = 40 * MIB
PASSPHRASE = "eight words"


class ShiftedClock(SystemClock):
    ahead_us = 0

    def now_us(self):
        return super().now_us() + self.ahead_us

    def now_ms(self):
        return self.now_us() // 1000


class Box:
    """A box that is not `is_reachable` does not listen, as if it were behind NAT."""

    def __init__(self, directory, *, is_reachable=True):
        self.directory, self.is_reachable = directory, is_reachable
        (self.port,), self.clock = free_ports(1), ShiftedClock()
        self._stack = contextlib.AsyncExitStack()

    async def start(self):
        address, files = f"127.0.0.1:{self.port}", LocalFiles()
        more = {"rpc_bind_addr": address, "metadata_fsync": False, "data_fsync": False}
        config = from_table(settings(self.directory, **more), None, GlobalFlags())
        self.directory.mkdir(exist_ok=True)
        key = load_or_create_node_key(files, config.metadata_dir, ENTROPY)
        options, endpoints = mesh_settings(config), Endpoints()
        options = options if self.is_reachable else replace(options, bound=None)
        self.mesh = Mesh(options, key, endpoints, self.clock, ENTROPY)
        platform = Platform(
            files,
            self.clock,
            ENTROPY,
            cluster=Cluster(
                key.node, endpoints, self.mesh, clock_is_sane=lambda: True, has_duplicate_id=bool
            ),
        )
        self.node = await self._stack.enter_async_context(
            running_node(config, key, platform, log_file_bytes=MIB)
        )
        await self.node.layout.use_single_node(10**10)
        self.friends = await Friends(self.node, self.mesh, "friends").load()
        self._stack.push_async_callback(self.friends.stop)
        return self

    async def stop(self):
        await self._stack.aclose()

    async def invite(self, name="guest", space=SPACE):
        return await self.friends.invite(name, space, 3600, "Attic.example")

    def last_copy(self, kind, name="guest"):
        return self.friends.copies.last(self.friends.named(name).friend, kind)

    def backend(self, name="host"):
        return self.friends.named(name).backend


def pack_name(number):
    return path_of(Kind.DATA, bytes([number]) * 32)


def root_file(keys, *made_ms):
    generations = tuple(Generation(Summary(ms, "box", "1", 0, 0, 0, 0), [], 0, 0) for ms in made_ms)
    return encode_root(
        Root("id", 1, Owner("a", "b"), Retention(), generations), keys, ENTROPY.token
    )


def new_keys(passphrase=PASSPHRASE):
    return Keys.new(passphrase, ENTROPY.token)


async def write_root(backend, content):
    for name in (ROOT_COPY, ROOT):
        await backend.write(name, [content])


async def listed(backend, directory="packs"):
    return [each async for batch in backend.files(directory) for each in batch]


async def wipe(code):
    """Do what a thief can with the guest's credentials."""
    async with recovery.connected(codes.decode_recovery(code), ENTROPY) as backend:
        files = await listed(backend, "")
        for name, _ in files:
            await backend.write(name, [b"junk"])
            await backend.remove(name)
        assert len(files) > 3 and not await listed(backend, "")
