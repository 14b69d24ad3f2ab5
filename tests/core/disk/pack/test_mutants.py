"""Mutation tests: the crash tests must notice when one rule of the pack store is removed."""

from __future__ import annotations

import errno
from functools import partial

import pytest

from garage_lite.core.block.pack_index import PackState
from garage_lite.core.disk.block.blocking_io import BlockIo
from garage_lite.core.disk.pack import compaction, scan
from garage_lite.core.disk.pack.appender import OpenPack, PackAppender
from garage_lite.core.disk.pack.blocking_io import PackIo
from garage_lite.core.disk.pack.index import PackIndex
from garage_lite.core.disk.pack.rescan import PackRescan
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.ports import OpenMode
from tests.core.disk.pack import crash_world as world
from tests.core.disk.pack.crash_world import check_errors, check_kills, check_power_cuts
from tests.sim.harness.files import SimFile, SimFiles
from tests.sim.harness.loop import run
from tests.sim.mutants.patches import around, pass_over, setting


def no_sync_of_packs(*modes):
    def wrap(original):
        return lambda file: (
            None if file._path.endswith(".pack") and file._mode in modes else original(file)
        )

    return around(SimFile, "sync", wrap)


def with_folder_unsynced(original):
    def sync_name(appender, pack):
        appender._with_folder.add(pack.directory.id)
        original(appender, pack)

    return sync_name


def ignoring_errors(original):
    def sync(file):
        try:
            original(file)
        except OSError:
            if not file._path.endswith(".pack"):
                raise

    return sync


def punching_first(original):
    async def delete(store, block):
        if (at := store.index.location(block)) is not None:
            await store._punch(at)
        await original(store, block)

    return delete


def always_listed(original):
    return lambda index, key: b"listed" if key[0] == Table.PACK_RECORD else original(index, key)


def truncating_first(original):
    async def move(packs, directory, records):
        first = records[0][0].location
        packs.io.truncate(first.pack, first.offset)
        await original(packs, directory, records)

    return move


def removing_once_read(original):
    def read_stored(io, copy):
        stored = original(io, copy)
        if copy.location is None:
            io.files.remove(copy.path)
        return stored

    return read_stored


def power_cuts(workload):
    return partial(check_power_cuts, workload)


MUTANTS = {
    "a record is indexed before it is synced": (
        no_sync_of_packs(OpenMode.CREATE, OpenMode.UPDATE),
        power_cuts(world.appends),
    ),
    "the name of a pack is not synced": (
        setting(PackAppender, "_sync_name", pass_over),
        power_cuts(world.appends),
    ),
    "the name of the pack folder is not synced": (
        around(PackAppender, "_sync_name", with_folder_unsynced),
        power_cuts(world.appends),
    ),
    "a failed sync is ignored": (
        around(SimFile, "sync", ignoring_errors),
        partial(check_errors, world.appends, errno.EIO, only=("sync",)),
    ),
    "the state advances past unresolved records": (
        setting(OpenPack, "state", lambda pack, indexing=(): PackState(pack.synced)),
        power_cuts(world.appends),
    ),
    "a hole is punched before the removal is durable": (
        around(PackedBlocks, "delete", punching_first),
        power_cuts(world.deletes),
    ),
    "holes are not synced before the request is removed": (
        setting(PackIo, "sync", pass_over),
        power_cuts(world.deletes),
    ),
    "a deleted block is moved": (
        around(PackIndex, "latest", always_listed),
        power_cuts(world.deletes_during_a_move),
    ),
    "a pack is cut before the move is durable": (
        around(compaction, "move_records", truncating_first),
        power_cuts(world.compaction_on_a_full_disk),
    ),
    "a file is removed before its record is durable": (
        around(BlockIo, "read_stored", removing_once_read),
        power_cuts(world.conversion),
    ),
    "the rescan does not sync": (
        no_sync_of_packs(OpenMode.READ),
        partial(check_kills, world.appends),
    ),
    "the rescan trusts the cache after a failed sync": (
        setting(SimFiles, "uncache", pass_over),
        partial(check_errors, world.appends, errno.EIO, forever=True, only=("sync", "truncate")),
    ),
    "the rescan does not verify": (setting(scan, "content", pass_over), power_cuts(world.appends)),
    "a pack is compacted during a rescan": (
        setting(PackRescan, "protects", lambda *_: False),
        world.check_compaction_during_a_rescan,
    ),
}


@pytest.mark.parametrize("name", MUTANTS)
def test_a_mutant_is_caught(name, monkeypatch):
    patch, check = MUTANTS[name]
    patch(monkeypatch)
    with pytest.raises((AssertionError, BlockCorrupt)):
        run(check())
