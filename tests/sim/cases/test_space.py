"""Tests of the storage limit and of early deletion on simulated nodes."""

from __future__ import annotations

import asyncio
import itertools

import pytest

from garage_lite.core.cluster.block.read_leases import CLOSE
from garage_lite.core.errors import DiskFull, InvalidArgument, NoSuchKey, Unavailable
from garage_lite.core.limits import MIB
from tests.sim.cases.limited_space import (
    BLOCK,
    LIMIT,
    MINUTE,
    content,
    delete,
    fill_to_limit,
    get_numbered,
    limit,
    put_numbered,
    simulate,
)
from tests.sim.cases.scripted import ABSENT, BUCKET
from tests.sim.harness.blocks import block_bytes, stored_blocks, wasted_space
from tests.sim.harness.cluster import Cluster, SimNode
from tests.sim.harness.loop import fast_forward


def used(sim: SimNode) -> int:
    assert sim.running is not None
    return sim.running.space.used_bytes


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_limit_refuses_writes_until_objects_are_deleted(nodes: int) -> None:
    async def test(cluster: Cluster) -> None:
        first = cluster.nodes[0]
        for sim in cluster.nodes:
            await limit(sim)
        count, message = await fill_to_limit(first)
        assert "storage limit reached" in message
        assert "2.1 MB" in message
        assert "within a minute" in message
        assert count >= 6
        assert await get_numbered(cluster.nodes[-1], 0) == content(0, 4 * BLOCK)
        for number in range(count):
            await delete(first, number)
        await cluster.until(lambda: not any(map(block_bytes, cluster.nodes)), MINUTE)
        assert (await fill_to_limit(first, first=100))[0] - 100 >= count - 1

    simulate(test, nodes)


@pytest.mark.parametrize("has_holes", [True, False])
@pytest.mark.parametrize("size", [3500, 20_000])
def test_packs_shrink_to_their_live_data_after_deletes(size: int, has_holes: bool) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        sim.files.has_holes = has_holes
        numbers = range(4 * cluster.pack_bytes // (size + 4096))
        for number in numbers:
            await put_numbered(sim, number, size)
        for number in numbers:
            if number % 3:
                await delete(sim, number)
        await fast_forward(15 * MINUTE)
        assert sim.running is not None
        assert len(stored_blocks(sim)) == len(numbers[::3])
        assert not wasted_space(sim.running.metadata, sim.files, cluster.pack_bytes, padding=0)
        for number in numbers[::3]:
            assert await get_numbered(sim, number) == content(number, size)

    simulate(test, 1)


def test_concurrent_uploads_stay_within_the_limit() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await limit(sim)
        puts = (put_numbered(sim, number, BLOCK) for number in range(64))
        outcomes = await asyncio.gather(*puts, return_exceptions=True)
        assert {type(outcome) for outcome in outcomes} == {type(None), DiskFull}
        assert LIMIT // 2 < block_bytes(sim) <= LIMIT

    simulate(test, 1)


@pytest.mark.parametrize("nodes", [1, 3])
def test_inline_objects_and_conditional_writes_respect_the_limit(nodes: int) -> None:
    async def test(cluster: Cluster) -> None:
        first = cluster.nodes[0]
        for sim in cluster.nodes:
            await limit(sim)
        count, _ = await fill_to_limit(first)
        end, message = await fill_to_limit(first, 3000, count)
        assert "storage limit reached" in message
        # Padding differs between the nodes' packs, so the last node may still have some room.
        extra = itertools.count(1000)
        while any(used(sim) < LIMIT for sim in cluster.nodes):
            with pytest.raises(DiskFull):
                await put_numbered(first, next(extra), 3000)
        with pytest.raises(DiskFull):
            await put_numbered(first, end + 1, 3000, ABSENT)
        for sim in cluster.nodes:
            assert await get_numbered(sim, end - 1) == content(end - 1, 3000)
            with pytest.raises(NoSuchKey):
                await get_numbered(sim, end + 1)
        await delete(first, end - 1)
        for sim in cluster.nodes:
            await limit(sim, None)
        await put_numbered(first, end)

    simulate(test, nodes)


def test_one_node_of_three_at_its_limit_stops_no_write_and_catches_up_later() -> None:
    async def test(cluster: Cluster) -> None:
        full = cluster.nodes[0]
        await limit(full)
        for number in range(12):
            await put_numbered(full, number)
        await asyncio.sleep(2 * MINUTE)
        assert block_bytes(full) <= LIMIT
        assert await get_numbered(full, 11) == content(11, 4 * BLOCK)
        await limit(full, None)
        await cluster.until(lambda: len(stored_blocks(full)) == 48, 20 * MINUTE, pause=1)

    simulate(test)


def test_the_limit_and_the_count_survive_a_power_cut() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await put_numbered(sim, 0)
        await limit(sim)
        await put_numbered(sim, 1)
        await asyncio.sleep(5)
        await put_numbered(sim, 2)
        sim.kill(power=True)
        await sim.start()
        assert sim.running is not None
        assert sim.running.space.limit == LIMIT
        assert used(sim) >= 8 * BLOCK
        await cluster.until(sim.running.space.counted.is_set)
        assert 12 * BLOCK <= used(sim) <= 14 * BLOCK

    simulate(test, 1)


@pytest.mark.parametrize("size", [0, 500, 2**63])
def test_an_unusable_limit_changes_nothing(size: int) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        with pytest.raises(InvalidArgument, match=r"at least 2\.0 MB"):
            await limit(sim, size)
        assert sim.running is not None
        assert sim.running.space.limit is None

    simulate(test, 1)


def test_data_deleted_before_the_disk_filled_is_removed_without_a_refused_write() -> None:
    async def test(cluster: Cluster) -> None:
        await put_numbered(cluster.nodes[0], 0)
        await put_numbered(cluster.nodes[0], 0, 10)
        await asyncio.sleep(2 * MINUTE)
        assert all(map(stored_blocks, cluster.nodes))
        full = cluster.nodes[1]
        full.files.capacity = full.files.used_bytes() + MIB
        await cluster.until(lambda: not block_bytes(full), MINUTE)
        assert stored_blocks(cluster.nodes[0])

    simulate(test)


@pytest.mark.parametrize("down", [0, 1, 2])
def test_space_comes_back_while_a_node_is_down(down: int) -> None:
    async def test(cluster: Cluster) -> None:
        full = cluster.nodes[down - 1]
        await limit(full)
        await put_numbered(full, 0)
        await cluster.nodes[down].stop()
        await delete(full, 0)
        await cluster.until(lambda: not block_bytes(full), MINUTE)

    simulate(test)


def test_a_node_that_cannot_report_its_reads_keeps_the_usual_delay() -> None:
    async def test(cluster: Cluster) -> None:
        full, _, reader = cluster.nodes
        reader.fail_requests(CLOSE)
        await limit(full)
        await put_numbered(full, 0, 10 * BLOCK)
        reading = asyncio.create_task(get_numbered(reader, 0, pause=12))
        await asyncio.sleep(1)
        await delete(full, 0)
        assert await reading == content(0, 10 * BLOCK)
        assert len(stored_blocks(full)) == 10
        await cluster.until(lambda: not block_bytes(full), 5 * MINUTE, pause=1)

    simulate(test)


def test_a_read_that_starts_after_the_early_cascade_is_refused_before_its_first_byte() -> None:
    async def test(cluster: Cluster) -> None:
        full, _, late = cluster.nodes
        await limit(full)
        await put_numbered(full, 0)
        version = await late.run(lambda node: node.objects.head(BUCKET.id, b"0"))
        await delete(full, 0)
        await full.run(lambda node: node.storage.blocks.leases.close_to_readers([version.id]))
        with pytest.raises(Unavailable, match="just changed"):
            await late.run(lambda node: node.objects.read(BUCKET.id, version, 0, version.size))

    simulate(test)


def test_a_read_and_a_backup_keep_their_blocks_on_a_single_node() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        assert sim.running is not None
        await limit(sim)
        await put_numbered(sim, 0, 10 * BLOCK)
        reading = asyncio.create_task(get_numbered(sim, 0, pause=12))
        await asyncio.sleep(1)
        await delete(sim, 0)
        assert await reading == content(0, 10 * BLOCK)
        with sim.running.storage.blocks.store.leases.hold_all_blocks():
            await asyncio.sleep(2 * MINUTE)
            assert len(stored_blocks(sim)) == 10
            assert "Space will be freed shortly" in (await fill_to_limit(sim, first=1))[1]
            before = len(stored_blocks(sim))
        await cluster.until(lambda: len(stored_blocks(sim)) <= before - 10, MINUTE)

    simulate(test, 1)


def test_the_hold_of_a_snapshot_gives_way_at_the_limit() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await limit(sim)
        await put_numbered(sim, 0)
        of_deleted = set(stored_blocks(sim))
        await sim.run(lambda node: node.workers.snapshot_hold.begin())
        await delete(sim, 0)
        await asyncio.sleep(2 * MINUTE)
        assert set(stored_blocks(sim)) == of_deleted
        await fill_to_limit(sim, first=1)
        await cluster.until(lambda: not of_deleted & set(stored_blocks(sim)), MINUTE)

    simulate(test, 1)


def test_a_cluster_whose_clocks_were_ahead_frees_what_was_deleted_then() -> None:
    async def test(cluster: Cluster) -> None:
        await put_numbered(cluster.nodes[0], 0)
        for sim in cluster.nodes:
            sim.clock.skew_us += 10**14
        await delete(cluster.nodes[0], 0)
        await asyncio.sleep(2)
        for sim in cluster.nodes:
            sim.clock.skew_us -= 10**14
        await fast_forward(50 * MINUTE)
        assert all(map(block_bytes, cluster.nodes))
        await fast_forward(30 * MINUTE)
        assert not any(map(block_bytes, cluster.nodes))

    simulate(test, 3)


def test_no_space_is_promised_for_a_refused_block() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await limit(sim, LIMIT + 2 * BLOCK)
        count, _ = await fill_to_limit(sim, BLOCK)
        await asyncio.sleep(MINUTE)
        await limit(sim, used(sim) + BLOCK // 2)  # there is room for the rows, but not the block
        assert (await fill_to_limit(sim, BLOCK, count))[0] == count
        await asyncio.sleep(5)
        assert "will be freed shortly" not in (await fill_to_limit(sim, BLOCK, count))[1]

    simulate(test, 1)


@pytest.mark.parametrize("nodes", [1, 3])
def test_no_space_is_promised_once_a_refused_upload_is_rolled_back(nodes: int) -> None:
    async def test(cluster: Cluster) -> None:
        first = cluster.nodes[0]
        for sim in cluster.nodes:
            await limit(sim)
        with pytest.raises(DiskFull):
            await put_numbered(first, 0, 2 * LIMIT)
        assert first.running is not None and block_bytes(first)
        await cluster.until(lambda: not block_bytes(first), MINUTE)
        await asyncio.sleep(1)
        assert not first.running.space.is_freeing

    simulate(test, nodes)


@pytest.mark.parametrize("nodes", [1, 3])
def test_deleted_inline_objects_make_room(nodes: int) -> None:
    async def test(cluster: Cluster) -> None:
        first = cluster.nodes[0]
        for sim in cluster.nodes:
            await limit(sim)
        start, _ = await fill_to_limit(first, BLOCK)
        await delete(first, 0)
        await delete(first, 1)
        await asyncio.sleep(MINUTE)
        end, _ = await fill_to_limit(first, 3000, start)
        for number in range(start, end):
            await delete(first, number)
        await asyncio.sleep(MINUTE)
        assert (await fill_to_limit(first, 3000, end))[0] - end >= 0.7 * (end - start) > 20

    simulate(test, nodes)
