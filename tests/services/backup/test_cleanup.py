"""A large backup with a cache is pruned only when that is due."""

import asyncio

import pytest

from garage_lite.services.backup import generations
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import prune_schedule
from garage_lite.services.backup.repository.caches import node_caches
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST
from tests.services.backup.packs import fewest_metadata_copies
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import FOLDER, SimHost, content


@pytest.mark.tier("medium")
@simulated
async def test_runs_mark_nothing_until_enough_is_unused(monkeypatch):
    monkeypatch.setattr(prune_schedule, "ALWAYS_BLOBS_MAX", 0)
    host, film = SimHost(), content(1, 20)
    async with host.running() as node:
        location = Location(FOLDER, cache=node_caches(host, node.node))
        await node.put(film=film, kept=content(2))
        first = (await node.back_up(path=location, retention=ONLY_THE_LAST)).generation
        with monkeypatch.context() as patch:
            patch.delattr(generations, "mark")
            assert (await node.back_up(path=location)).copied_blocks == 0
        await node.delete("film")
        await asyncio.sleep(1)
        await node.back_up(path=location)
        assert not any(film[:64] in each for each in host.contents(FOLDER).values())
        async with open_repository(host, location) as repository:
            cached = "SELECT 1 FROM metadata WHERE substr(name, 1, 32) = ?"
            for generation, rows in ((first, []), (repository.root.generations[0], [(1,)])):
                name = bytes.fromhex(generation.manifest[0])
                assert await repository.blobs.scratch.query(cached, name) == rows
        assert await fewest_metadata_copies(host, location) == 2
