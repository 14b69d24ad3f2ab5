"""A simulated cluster in which data disks hang. The deadlines are the real ones."""

import asyncio

import pytest

from garage_lite.core.block.resync import BlockStatus
from garage_lite.core.errors import DiskUnavailable, Unavailable
from garage_lite.core.health.disks import STALL_SECONDS
from tests.core.blocks_on_disk import noise
from tests.core.cluster.block.block_cluster import block_cluster
from tests.sim.harness.loop import run

pytestmark = pytest.mark.tier("medium")

CONTENT = noise(1, 300_000)
"""Too large to be read from the page cache on the event loop."""


def hang(w, number, seconds=1000):
    """Let a call begin on a node's data disk, which holds up its threads for `seconds`."""
    node = w.node(number)
    files = node.storage.blocks.store.files
    (directory,) = files.directories
    jobs, operations = files.context.jobs_of(directory), directory.disk.operations
    for pool in (jobs.readers, jobs.writers):
        w.loop.busy(pool, seconds)
    operations[0] = node.platform.clock.monotonic_us()
    w.loop.call_later(seconds, operations.pop, 0)


async def stored(w):
    block = await w.put(0, CONTENT, 1)
    await w.quiet()
    return block


async def seconds_to_read(w, by, block, *, for_backup=False):
    begun = w.loop.time()
    if for_backup:
        found = await w.cluster.nodes[by].run(lambda node: node.storage.blocks.get_stored(block))
        assert b"".join(found.buffers) == CONTENT
    else:
        assert await w.get(by, block) == CONTENT
    return w.loop.time() - begun


@pytest.mark.parametrize("for_backup", [False, True])
def test_a_slow_read_is_hedged_within_two_seconds(for_backup):
    async def scenario():
        async with block_cluster() as w:
            block = await stored(w)
            hang(w, 0)
            assert 1 <= await seconds_to_read(w, 0, block, for_backup=for_backup) < 2
            assert await seconds_to_read(w, 0, block, for_backup=for_backup) < 0.2
            await asyncio.sleep(STALL_SECONDS)
            assert await seconds_to_read(w, 0, block, for_backup=for_backup) < 0.2
            store = w.node(0).storage.blocks.store
            assert store.entry(block) is None and not store.is_marked_lost(block)
            status = await w.cluster.nodes[0].run(lambda _: store.status(block))
            assert status is BlockStatus.UNKNOWN, "no peer may delete its copy because of this one"

    run(scenario())


@pytest.mark.parametrize("other", [1, 2])
def test_a_peer_with_a_slow_disk_is_passed_over(other):
    async def scenario():
        async with block_cluster() as w:
            block = await stored(w)
            hang(w, 0)
            hang(w, other)
            assert await seconds_to_read(w, 0, block, for_backup=True) < 2

    run(scenario())


@pytest.mark.parametrize("seconds", [(20, 20, 20), (5, 1000, 1000), (1000, 20, 1000)])
def test_the_first_disk_that_answers_serves_the_read(seconds):
    async def scenario():
        async with block_cluster() as w:
            block = await stored(w)
            for number, each in enumerate(seconds):
                hang(w, number, each)
            assert await seconds_to_read(w, 0, block) < min(seconds) + 1

    run(scenario())


@pytest.mark.parametrize("peers_run", [True, False])
def test_a_read_that_no_disk_can_serve_ends_as_unavailable(peers_run):
    async def scenario():
        async with block_cluster() as w:
            block = await stored(w)
            for number in (1, 2):
                if peers_run:
                    hang(w, number)
                else:
                    await w.cluster.nodes[number].stop()
            hang(w, 0)
            begun = w.loop.time()
            with pytest.raises(DiskUnavailable):
                await w.get(0, block)
            with pytest.raises(Unavailable):
                await w.get(0, block)
            assert w.loop.time() - begun < STALL_SECONDS + 2

    run(scenario())


def test_uploads_through_a_node_do_not_wait_for_its_hung_disk():
    async def scenario():
        async with block_cluster() as w:
            hang(w, 0, 60)
            stragglers, begun = w.node(0).storage.blocks.sender.stragglers, w.loop.time()
            stragglers.total = 2 * len(CONTENT)
            blocks = [await w.put(0, noise(seed, len(CONTENT)), seed) for seed in range(6)]
            assert w.loop.time() - begun < 3 and stragglers.held <= stragglers.total
            await w.cluster.until(lambda: all(w.has(0, block) for block in blocks), 600)

    run(scenario())
