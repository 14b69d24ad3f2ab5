"""Damages the packs of an unencrypted backup, and keeps an off-site backup in memory."""

import contextlib
from collections import Counter
from dataclasses import replace

from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository.second_copies import need_twice
from tests.services.backup.world import FOLDER


def pack_with(host, data, folder=FOLDER):
    """Return the path of the pack that holds the start of incompressible data."""
    (path,) = [path for path, file in host.contents(f"{folder}/packs").items() if data[:64] in file]
    return path


def damage(host, data, folder=FOLDER):
    path = pack_with(host, data, folder)
    host.files.rot(path, host.read(path).index(data[:64]))


async def commit_once(repository, writer, root):
    """Replaces `commit_generations`, to write a backup as version 0.2.0 did."""
    await writer.write_index()
    await repository.commit(root)


async def fewest_metadata_copies(host, location):
    """Return the number of intact copies that every metadata blob has at least."""
    async with open_repository(host, replace(location, cache=None)) as repository:
        blobs = repository.blobs
        await blobs.check(lambda *_: None, everything=True)
        await need_twice(blobs, repository.root.generations)
        copies = "SELECT count(*) FROM blobs WHERE blobs.blob = needed_twice.blob"
        return (await blobs.scratch.query(f"SELECT min(({copies})) FROM needed_twice"))[0][0]


class Offsite:
    address, is_offsite = "friend:ann", True

    def __init__(self):
        self.content, self.read_bytes = {}, Counter()

    def connect(self):
        return contextlib.nullcontext(self)

    def largest_files(self):
        return sorted(self.content, key=lambda name: -len(self.content[name]))

    async def read(self, name, offset, length):
        if name not in self.content:
            return None
        data = bytes(self.content[name][offset : offset + length])
        self.read_bytes[name] += len(data)
        return data

    async def write(self, name, buffers):
        self.content[name] = b"".join(buffers)

    async def files(self, directory):
        yield [(n, len(data)) for n, data in self.content.items() if n.startswith(f"{directory}/")]

    async def remove(self, name):
        self.content.pop(name, None)
