"""A backup reads the node's metadata in order, and verifies it once."""

import asyncio
import random
from collections import Counter

import pytest

from garage_lite.core.disk.lsm.sstable_files import SSTableFile
from garage_lite.services.backup.api import remote
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.sources.source import stopped_node
from tests.core.disk.lsm.decoded_pages import decoded_pages
from tests.services.backup.round_trip import OBJECTS, first_block, restored, simulated
from tests.services.backup.rpc import Client, serving
from tests.services.backup.world import (
    BLOCK_BYTES,
    FOLDER,
    LOCATION,
    SimHost,
    content,
    ignore,
)

BLOCKS = 1000


@pytest.mark.tier("medium")
@pytest.mark.parametrize("how", ["scheduled", "command", "stopped"])
@simulated
async def test_a_first_backup_decodes_under_half_a_page_for_a_block(how, monkeypatch):
    host, pages = SimHost(), decoded_pages(monkeypatch)
    async with serving(host) as (running, server):
        await running.put(film=random.Random(1).randbytes(BLOCKS * BLOCK_BYTES))
        await running.node.metadata.flush()
        await asyncio.sleep(60)
        pages.clear()
        if how == "scheduled":
            created = await running.back_up()
        elif how == "command":
            async with remote.running_node(Client(server.handle), FOLDER) as source:
                created = await create(host, source, LOCATION, ignore)
    if how == "stopped":
        async with stopped_node(host, host.config(), "attic", "/node/meta") as source:
            created = await create(host, source, LOCATION, ignore)
    assert created.generation.is_complete and created.copied_blocks == BLOCKS
    assert 0 < len(pages) < BLOCKS / 2


@simulated
async def test_a_block_that_moves_after_its_location_was_read_ahead_is_found():
    host = SimHost()
    async with host.running() as running:
        await running.put(first=content(1), second=content(2))
        files, block = running.node.storage.blocks.store.files, first_block(content(2))
        async with running.service.source(LOCATION.address) as source:
            await source.begin(FOLDER, None)
            await source.blocks([first_block(content(1))])
            at, stored = files.index.location(block), await files.get_stored(block)
            host.files.rot(files.packs.io.path_of(at.pack), at.start)
            await files.put_stored(block, stored, verify=True)
            (found,) = await source.blocks([block])
        assert await files.expand(block, found) == content(2)[:BLOCK_BYTES]
        assert files.counts.corrupted == 0


@simulated
async def test_a_backup_verifies_each_metadata_file_once_and_repairs_it(monkeypatch):
    host, checks, check = SimHost(), Counter(), SSTableFile.check
    async with host.running() as running:
        await running.put(**OBJECTS)
        await running.node.metadata.flush()
        await asyncio.sleep(60)
        paths = [path for path in host.files.paths() if "/segment-" in path]
        monkeypatch.setattr(SSTableFile, "check", lambda f: checks.update([f.number]) or check(f))
        await running.back_up()
        assert list(checks.values()) == [1] * len(paths) != []
        host.files.rot(paths[0], 100)
        assert (await running.back_up()).generation.is_complete
        assert running.node.metadata.status().repairs == 1
    assert await restored(host) == OBJECTS
