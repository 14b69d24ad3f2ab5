"""Writes a backup folder of format 1 for a simulated node."""

import asyncio
import json
import zlib
from dataclasses import asdict

from blake3 import blake3

from garage_lite.services.backup.generations import reader_of
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY, checksum_line
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost


async def with_folder_of_format_1(old, new, **fields):
    """Return a stopped node that holds `new`, and has `old` in a folder of format 1.

    Each of the `old` objects must be inline, or fill exactly one block. `fields` replace those
    of the generation.
    """
    host, model = SimHost(), Location("/usb/model")
    async with host.running() as node:
        await node.put(**old)
        created = await node.back_up(path=model)
    async with open_repository(host, model) as repository:
        settings = await reader_of(repository, created.generation).settings()
    for path in host.contents(model.address):
        host.files.remove(path)

    def piece(directory, data):
        name, stored = blake3(data).hexdigest(), b"\0" + data
        path = f"{FOLDER}/{directory.format(name[:2])}/{name}"
        host.write(path, zlib.crc32(stored).to_bytes(4, "little") + stored)
        return name

    blocks = sorted(piece("blocks/{}", each) for each in old.values() if len(each) == BLOCK_BYTES)
    size = (BLOCK_BYTES + 5).to_bytes(4, "little")
    generation = {
        **asdict(created.generation),
        "settings": {**settings, "history": created.generation.history},
        "block_list": [piece("metadata", b"".join(bytes.fromhex(b) + size for b in blocks))],
        "metadata": {
            name: [piece("metadata", data)] if data else []
            for path, data in host.contents("/node/meta/metalog").items()
            if (name := path.rpartition("/")[2]).startswith(("log-", "segment-", "sequence-"))
            or name == "manifest"
        },
        **fields,
    }
    header = "garage-lite backup\nformat 1\nnode {}\nstore {}\n".format(*created.root.owner)
    body = json.dumps([generation]).encode() + b"\n"
    for name in (ROOT, ROOT_COPY):
        host.write(
            f"{FOLDER}/{name}", header.encode() + checksum_line(header.encode(), body) + body
        )
    async with host.running() as node:
        await node.put(**new)
        await asyncio.sleep(700)
    return host
