"""The snapshots of backups that run at once, and the blocks that they hold."""

import asyncio
import contextlib
import itertools

import pytest

from garage_lite.core.disk.lsm import store as lsm_store
from garage_lite.core.health.backups import BackupSchedule
from garage_lite.core.limits import BACKUP_BORROWED_BYTES
from garage_lite.core.tasks import cancel_and_wait, gather_or_cancel
from garage_lite.services.backup.api import remote
from garage_lite.services.backup.create import copying
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.sources.running import node_source
from garage_lite.services.backup.sources.snapshot import discard_snapshot
from garage_lite.services.backup.sources.source import AFTER_ALL_BLOCKS
from tests.services.backup.round_trip import OBJECTS, first_block, restored, simulated
from tests.services.backup.rpc import Client, serving
from tests.services.backup.world import (
    CONFIG,
    CONFIG_FILE,
    FOLDER,
    LOCATION,
    SimHost,
    content,
    ignore,
)
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import fast_forward

PAST_DELETION = 1500
"""Seconds after which the blocks of a deleted object are gone, unless they are held."""


def snapshots(host):
    return [name for name in host.files.names("/node/meta") if name.startswith("backup-snapshot")]


@contextlib.asynccontextmanager
async def source_of(running):
    async def note(change):
        """The node has no schedule."""

    async with node_source(running.host, running.node, "attic", "/node/meta", note) as source:
        yield source


@simulated
async def test_each_run_has_its_own_snapshot_and_those_of_a_crash_are_removed():
    host = SimHost()
    async with host.running() as running:
        await running.put(**OBJECTS)
        async with source_of(running) as first:
            async with source_of(running) as second:
                await gather_or_cancel(each.begin(FOLDER, None) for each in (first, second))
                used = snapshots(host)
                assert len(used) == 2
                for name in ("backup-snapshot", "backup-snapshot-0"):
                    host.write(f"/node/meta/{name}/manifest", b"left by a crash")
                discard_snapshot(host, "/node/meta")
                assert snapshots(host) == used
            assert len(snapshots(host)) == 1
            assert (await first.rows(b"\x01", b"\xff")).rows
        assert not snapshots(host)


def has(running, data):
    return running.node.storage.blocks.store.files.has(first_block(data))


async def short_of_space(running):
    """Let the node delete what it can, as it does within seconds after a refused write."""
    running.node.storage.blocks.store.files.space.disk_error("disk full")
    await asyncio.sleep(25)


class Stopped:
    """A run that stops before it reads its batch of blocks with this number."""

    def __init__(self, source, batch=0):
        self.reached, self.resume = asyncio.Event(), asyncio.Event()
        read, numbers = source.blocks, itertools.count()
        self.read = []

        async def blocks(wanted):
            if next(numbers) >= batch:
                self.reached.set()
                await self.resume.wait()
            self.read += wanted
            return await read(wanted)

        source.blocks = blocks


@contextlib.asynccontextmanager
async def stopped_run(running, source, batch=0):
    stop = Stopped(source, batch)
    stop.task = asyncio.create_task(create(running.host, source, LOCATION, ignore))
    try:
        await stop.reached.wait()
        yield stop
    finally:
        await cancel_and_wait(stop.task)


@pytest.mark.parametrize("over_rpc", [False, pytest.param(True, marks=pytest.mark.tier("medium"))])
@simulated
async def test_a_run_holds_only_the_blocks_that_it_has_to_copy(over_rpc):
    host = SimHost()
    async with serving(host) as (running, server):
        await running.put(saved=content(1))
        await running.back_up()
        await running.put(unsaved=content(2), earlier=content(3))
        await running.delete("earlier")
        opened = (
            remote.running_node(Client(server.handle), FOLDER) if over_rpc else source_of(running)
        )
        async with opened as source, stopped_run(running, source) as run:
            await running.put(later=content(4))
            for key in ("saved", "unsaved", "later"):
                await running.delete(key)
            await short_of_space(running)
            assert [seed for seed in (1, 2, 3, 4) if has(running, content(seed))] == [2]
            assert not running.node.storage.blocks.store.files.space.is_freeing
            run.resume.set()
            assert (await run.task).generation.is_complete
    assert await restored(host) == {"saved": content(1), "unsaved": content(2)}


@pytest.mark.tier("medium")
@simulated
async def test_held_blocks_are_not_queued_again_and_go_when_the_last_run_ends():
    async with SimHost().running() as running:
        store = running.node.storage.blocks.store
        await running.put(held=content(1))
        async with source_of(running) as first:
            async with source_of(running) as second:
                await gather_or_cancel(each.begin(FOLDER, None) for each in (first, second))
                await running.put(later=content(2))
                await gather_or_cancel(map(running.delete, ("held", "later")))
                await fast_forward(PAST_DELETION)
                assert not has(running, content(2))
                entry = store.entry(first_block(content(1)))
            await fast_forward(700)
            assert has(running, content(1)) and store.entry(first_block(content(1))) == entry
        await asyncio.sleep(15)
        assert not has(running, content(1))


@pytest.mark.tier("medium")
@simulated
async def test_blocks_that_were_held_at_a_crash_go_after_the_start():
    host = SimHost()
    async with host.running() as running, source_of(running) as source:
        await running.put(held=content(1))
        await source.begin(FOLDER, None)
        await running.delete("held")
        await fast_forward(PAST_DELETION)
        crashed = SimHost(SimFiles(host.files.disk.copy()), seed=1)
    async with crashed.running() as running:
        await fast_forward(PAST_DELETION)
        assert not has(running, content(1))


@pytest.mark.tier("medium")
@simulated
async def test_copied_blocks_are_released_and_the_others_survive_compaction(monkeypatch):
    monkeypatch.setattr(copying, "BATCH_BLOCKS", 1)
    monkeypatch.setattr(copying, "_RELEASE_BATCHES", 1)
    host, objects = SimHost(), {f"{seed}": content(seed, 1) for seed in range(16)}
    host.files.has_holes = False
    async with host.running() as running:
        files = running.node.storage.blocks.store.files
        await running.put(**objects)
        async with source_of(running) as source, stopped_run(running, source, 10) as run:
            await gather_or_cancel(map(running.delete, objects))
            await short_of_space(running)
            gone = [first_block(each) for each in objects.values() if not has(running, each)]
            assert len(gone) >= 6 and set(gone) <= set(run.read)
            assert files.compaction.moved_bytes
            with pytest.raises(BackupFailed, match="no longer has it"):
                await type(source).blocks(source, gone[:1])
            run.resume.set()
            assert (await run.task).generation.is_complete
    assert await restored(host) == objects


@pytest.mark.tier("medium")
@simulated
async def test_the_hold_of_meta_snapshot_outlasts_a_run():
    async with SimHost().running() as running:
        await running.put(a=content(1))
        await running.node.workers.snapshot_hold.begin()
        await running.back_up()
        await running.delete("a")
        await fast_forward(PAST_DELETION)
        assert has(running, content(1))


@pytest.mark.tier("medium")
@simulated
async def test_held_blocks_outlast_a_scrub_and_leave_a_disk_that_is_emptied():
    host = SimHost()
    disks = '[{path = "/node/data", capacity = "1G"}, {path = "/node/new", capacity = "1G"}]'
    async with host.running() as running:
        await running.put(**OBJECTS)
    host.write(CONFIG_FILE, CONFIG.replace('"/node/data"', disks).encode())
    async with host.running() as running:
        workers, old = running.node.workers, running.node.storage.blocks.store.files.directories[0]
        async with source_of(running) as source, stopped_run(running, source) as run:
            await gather_or_cancel(map(running.delete, OBJECTS))
            await workers.scrub.command("start")
            await fast_forward(PAST_DELETION)
            await workers.emptying.start(old)
            await asyncio.sleep(60)
            assert old.is_emptied
            host.files.reads = []
            run.resume.set()
            assert (await run.task).generation.is_complete
            places = {path.split("/")[2] for path, _, _ in host.files.reads}
            assert "new" in places and "data" not in places
    assert await restored(host, into="/restored") == OBJECTS


@simulated
async def test_a_run_that_starts_again_holds_again_and_still_finds_a_lost_block():
    kept, lost = first_block(content(1)), first_block(content(2))
    async with SimHost().running() as running, source_of(running) as source:
        store = running.node.storage.blocks.store
        await running.put(kept=content(1), lost=content(2))
        await store.files.delete(lost)
        await source.begin(FOLDER, None)
        await source.positions([kept, lost])
        await source.release(AFTER_ALL_BLOCKS)
        assert not await store.leases.is_held_by_backup(kept)
        await source.positions([kept, lost])
        assert await store.leases.is_held_by_backup(kept)
        assert await source.blocks([lost]) == [None]


@simulated
async def test_a_snapshot_keeps_few_rows_in_memory(monkeypatch):
    monkeypatch.setattr(lsm_store, "SNAPSHOT_LOG_ROW_BYTES", 0)
    async with SimHost().running() as running, source_of(running) as source:
        await running.put(**OBJECTS)
        await source.begin(FOLDER, None)
        assert not len(source._state[0].rows.memtable)


@simulated
async def test_an_open_backup_borrows_from_the_memory_for_requests():
    host = SimHost()
    async with host.running() as running:
        await running.back_up()
        budget = running.node.storage.budget
        whole = budget.total
        async with open_repository(host, running.service.location_of(BackupSchedule(FOLDER, 0, 0))):
            assert budget.total == whole - BACKUP_BORROWED_BYTES
        assert budget.total == budget.free == whole
