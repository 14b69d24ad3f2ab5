"""A destination in memory, and sessions that read and write its blobs."""

import asyncio
import contextlib
import functools
import os
import random

from blake3 import blake3

from garage_lite.services.backup.host import threads
from garage_lite.services.backup.repository.backend import BackupFailed, DestinationFull
from garage_lite.services.backup.repository.blobs import BlobWriter, open_blobs, stored_form
from garage_lite.services.backup.repository.cache import open_cache
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.pack import Kind
from tests.sim.harness.loop import run

PLAIN, ENCRYPTED = Keys(), Keys(bytes(range(32)))


class Memory:
    address, is_offsite = "memory", False

    def __init__(self, keys=PLAIN, stored=()):
        self.keys, self.stored = keys, dict(stored)
        self.states = []
        """The files after each change."""
        self.caches = None
        self.is_full = False
        self.unreadable = set()
        """Files that yield zeros for now."""
        self.changes_left = None
        self.reads = self.written_bytes = 0

    async def read(self, name, offset, length):
        assert offset >= 0 and 0 < length <= 65 << 20
        self.reads += 1
        if name not in self.stored:
            return None
        data = self.stored[name][offset : offset + length]
        return bytes(len(data)) if name in self.unreadable else data

    async def write(self, name, buffers):
        await asyncio.sleep(0.01)
        if self.is_full:
            raise DestinationFull("full")
        self.stored[name] = b"".join(buffers)
        self.written_bytes += len(self.stored[name])
        self._changed()

    async def files(self, directory):
        files = sorted(self.stored.items())
        yield [(name, len(data)) for name, data in files if name.startswith(f"{directory}/")]

    async def remove(self, name):
        self.stored.pop(name, None)
        self._changed()

    def _changed(self):
        self.states.append(dict(self.stored))
        if self.changes_left is not None:
            self.changes_left -= 1
            if self.changes_left < 0:
                raise BackupFailed("the response was lost")

    def below(self, directory):
        return sorted(name for name in self.stored if name.startswith(f"{directory}/"))

    def flip(self, name, at):
        data = bytearray(self.stored[name])
        data[at] ^= 1
        self.stored[name] = bytes(data)

    def drop_index(self):
        for name in self.below("indexes"):
            del self.stored[name]

    @contextlib.asynccontextmanager
    async def session(self, trust_cache=False):
        options = {"to_write": not trust_cache, "trust_cache": trust_cache}
        async with (
            threads(2) as (in_thread, _),
            open_cache(self.caches, self.address, b"backup") as cache,
            open_blobs(self, self.keys, cache, in_thread, **options) as blobs,
            contextlib.aclosing(BlobWriter(blobs, os.urandom)) as writer,
        ):
            yield writer

    async def add_pack(self, *contents, kind=Kind.DATA):
        """Write and index one pack, even if its blobs exist. Return its path."""
        before = self.below("packs")
        async with self.session() as writer:
            for content in contents:
                await writer.add(kind, *stored_form(content))
            await writer.write_index()
        (path,) = set(self.below("packs")) - set(before)
        return path

    async def readable(self, contents):
        async with self.session() as writer:
            return [c for c in contents if (await writer.blobs.find(name_of(c))).content == c]


def noise(seed, size=1000):
    return random.Random(seed).randbytes(size)


def name_of(content):
    return blake3(content).digest()


def ignore(blobs, size):
    pass


def simulated(test):
    """Run a coroutine test in virtual time."""

    @functools.wraps(test)
    def wrapper(*arguments, **named):
        run(test(*arguments, **named))

    return wrapper
