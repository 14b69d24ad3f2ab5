"""Which blocks a node looks for after a start."""

import asyncio
import contextlib
import random

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.block.walk import WALK_STATE
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.health.disks import DiskEvent
from garage_lite.core.health.losses import LossKind
from garage_lite.core.workers.block import presence
from garage_lite.core.workers.block.presence import PresenceCheck
from garage_lite.core.workers.block.repair import ClearResyncQueue
from tests.core.blocks_on_disk import noise
from tests.core.workers.block.block_node import Node
from tests.services.backup.round_trip import first_block, simulated
from tests.services.backup.world import CONFIG, CONFIG_FILE, SimHost, content
from tests.support.waiting import until_async

pytestmark = pytest.mark.tier("medium")

OBJECTS = {f"p{number}": content(number, 1) for number in range(24)}
BLOCKS = [*map(first_block, OBJECTS.values())]
PACKS = "/node/data/packs"


@pytest.fixture
def visited(monkeypatch):
    """The blocks that the check has looked for since the last start. A batch takes a second."""
    blocks, check = [], PresenceCheck._check

    async def counted(self, batch):
        await asyncio.sleep(1)
        blocks.extend(batch)
        return await check(self, batch)

    async def opened(*arguments, open=PackedBlocks.open, **options):
        blocks.clear()
        return await open(*arguments, **options)

    monkeypatch.setattr(presence, "BATCH_BLOCKS", 4)
    monkeypatch.setattr(PresenceCheck, "_check", counted)
    monkeypatch.setattr(PackedBlocks, "open", opened)
    return blocks


@contextlib.asynccontextmanager
async def checked(host):
    """Run the node, from the time at which it has finished checking."""
    async with host.running() as running:
        running.node.workers.check_after_start()
        await until_async(lambda: not running.node.workers.is_checking(), 300)
        yield running


async def filled(config=CONFIG):
    host = SimHost()
    host.write(CONFIG_FILE, config.encode())
    async with checked(host) as running:
        await running.put(**OBJECTS)
    return host


async def check_until_half(host, visited):
    """Stop the node in the middle of a walk."""
    async with host.running() as running:
        running.node.workers.check_after_start()
        await until_async(lambda: len(visited) >= len(BLOCKS) // 2, 300)
    return set(visited)


def cut(host, block):
    """Make the pack end within a block, and return the blocks from that one on."""
    ((path, pack),) = host.contents(PACKS).items()
    host.write(path, pack[: pack.index(block) + 100])
    return {one for one in BLOCKS if pack.index(one) >= pack.index(block)}


def lost(running):
    return set(running.node.workers.store.marked_lost())


@simulated
async def test_no_block_is_visited_after_a_stop_or_a_power_cut(visited):
    host = await filled()
    async with checked(host) as running:
        assert not visited
        await running.put(new=content(100))
        crashed = SimHost(host.files.crash(random.Random(1)))
    async with checked(crashed) as running:
        await asyncio.sleep(60)
        assert not visited and await running.objects() == OBJECTS | {"new": content(100)}


@simulated
async def test_a_pack_that_compaction_has_cut_is_not_suspect(visited):
    host = await filled()
    async with checked(host) as running:
        for key in list(OBJECTS)[12:]:
            await running.delete(key)
        await until_async(
            lambda: sum(map(len, host.contents(PACKS).values())) < 110_000, 3600, pause=30
        )
    async with checked(host):
        assert not visited


@simulated
async def test_only_the_records_that_a_short_pack_lacks_are_visited(visited):
    host = await filled()
    gone = cut(host, BLOCKS[19])
    async with checked(host) as running:
        assert set(visited[:5]) == lost(running) == gone and len(gone) == 5


@simulated
async def test_a_disk_that_returns_to_a_running_node_is_compared_again(visited, caplog):
    host = await filled()
    async with checked(host) as running:
        await asyncio.sleep(60)  # Compaction replaces the pack, half of which is padding.
        (directory,) = running.node.workers.store.files.directories
        directory.disk.note_presence(False)
        gone = cut(host, BLOCKS[19])
        await until_async(lambda: running.node.losses.get(LossKind.MISSING_BLOCKS), 300)
        await until_async(lambda: not running.node.workers.is_checking(), 300)
        assert lost(running) == gone and "ERROR" not in caplog.text


@simulated
async def test_a_pack_that_was_not_synced_is_found_short_even_after_another_start(visited):
    host = await filled(f"data_fsync = false\n{CONFIG}")
    (older,) = host.contents(PACKS)
    async with host.running() as running:
        await running.put(new=content(100, 1))
        crashed = SimHost(host.files.copy())
    (newest,) = crashed.contents(PACKS).keys() - {older}
    crashed.write(newest, b"")
    async with crashed.running():
        pass  # This start seals the pack.
    async with checked(crashed) as running:
        assert lost(running) == {first_block(content(100, 1))}


@simulated
async def test_a_loss_is_followed_by_one_walk_and_ends_when_the_pack_is_back(visited):
    host = await filled()
    whole = host.contents(PACKS)
    gone = cut(host, BLOCKS[-1])
    async with checked(host) as running:
        await until_async(lambda: running.node.losses.get(LossKind.MISSING_BLOCKS), 300)
        await asyncio.sleep(60)
        assert set(visited) == set(BLOCKS)
    async with checked(host) as running:
        await asyncio.sleep(60)
        assert visited == [*gone] and running.node.losses.get(LossKind.MISSING_BLOCKS)
    for path, pack in whole.items():
        host.write(path, pack)
    async with checked(host) as running:
        await until_async(lambda: not running.node.losses.open, 300)


async def restore_backup(host):
    async with checked(host) as running:
        await running.back_up()
    other = host.new_machine()
    await other.restore()
    return other


async def restore_older_metadata(host):
    older = host.contents("/node/meta/metalog")
    async with checked(host) as running:
        await running.node.state.set("newer", b"1")
    for path in host.contents("/node/meta/metalog"):
        host.files.remove(path)
    for path, data in older.items():
        host.write(path, data)
    return host


async def add_disk(host):
    disks = '[{path = "/node/data", capacity = "1G"}, {path = "/more", capacity = "1G"}]'
    host.write(CONFIG_FILE, CONFIG.replace('"/node/data"', disks).encode())
    return host


@pytest.mark.parametrize("event", [restore_backup, restore_older_metadata, add_disk])
@simulated
async def test_a_walk_continues_after_a_restart_and_is_not_repeated(visited, event):
    host = await event(await filled())
    first = await check_until_half(host, visited)
    async with checked(host):
        assert first | set(visited) == set(BLOCKS) and not first.intersection(visited)
    async with checked(host):
        await asyncio.sleep(60)
        assert not visited


@simulated
async def test_the_same_snapshot_is_walked_each_time_it_is_put_back(visited):
    host = await restore_older_metadata(await filled())
    for _ in range(2):
        async with checked(host):
            assert set(visited) == set(BLOCKS)
        await restore_older_metadata(host)


@simulated
async def test_all_blocks_of_a_replaced_disk_are_found_missing(visited):
    host = await filled()
    for path in host.contents("/node/data"):
        host.files.remove(path)
    host.write(f"/node/data/{MARKER_NAME}", b"")
    async with checked(host) as running:
        assert lost(running) == set(visited) == set(BLOCKS)


@simulated
async def test_a_walk_follows_an_interrupted_clearing_of_the_queue(visited):
    host = await filled()
    async with checked(host) as running:
        store = running.node.workers.store
        await store.queue_resync(BLOCKS[0], 10**9)
        await ClearResyncQueue(store, lambda: None).work()
    async with checked(host):
        assert set(visited) == set(BLOCKS)


# --- without the other workers


async def check_as_stored(node, steps=100):
    check = PresenceCheck(node.store, node.queue)
    check.begin_as_stored()
    for _ in range(steps):
        if not check.is_done:
            await check.work()
    return check


@simulated
async def test_the_packs_of_an_unavailable_disk_are_compared_when_it_is_back():
    disks = {"/data": 1, "/more": 1}
    node = await Node.open(directories=disks, packs=True)
    blocks = [await node.put(noise(number, 40), number) for number in range(20)]
    await check_as_stored(node)
    paths = {node.position(block)[0] for block in blocks}
    await node.close()
    node = await Node.open(node.disk, disks, packs=True)
    away = node.store.files.directories[0]
    on_other = [block for block in blocks if node.store.files.directory_of(block) is not away]
    for path in paths:
        node.disk.remove(path)
    away.disk.note(DiskEvent.STALLED)
    check = await check_as_stored(node)
    assert not check.is_done and 0 < len(on_other) < len(blocks)
    assert [block for block in blocks if node.store.entry(block)] == on_other
    away.disk.note(DiskEvent.RESPONDED)
    while not check.is_done:
        await check.work()
    assert all(map(node.store.entry, blocks))


@pytest.mark.parametrize("was_checked", [True, False])
@simulated
async def test_single_files_are_missed_even_if_all_of_them_vanish(was_checked):
    node = await Node.open(packs=False)
    blocks = [await node.put(noise(number, 40), number) for number in range(5)]
    paths = [node.position(block)[0] for block in blocks]
    if was_checked:
        await node.close()
        node = await Node.open(node.disk, packs=True)
        await node.put(noise(9, 40), 9)
        for _ in range(2):
            assert (await check_as_stored(node)).checked == 6
    else:
        await node.state.set(WALK_STATE, None)  # as 0.1.0 (data format 1) leaves it
    await node.close()
    for path in paths:
        node.disk.remove(path)
    for depth in (1, 2):
        for folder in {path.rsplit("/", depth)[0] for path in paths}:
            node.disk.remove_directory(folder)
    node = await Node.open(node.disk, packs=True)
    assert node.store.files.is_fully_indexed
    assert (await check_as_stored(node)).missing == len(blocks)
