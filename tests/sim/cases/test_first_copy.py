"""Tests that the files of a single box leave its home about once when two boxes join it, and that
each new box knows how long its copy will take."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

import pytest

from garage_lite.core.cluster.block import bulk
from garage_lite.core.limits import MIB
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.workers.block import resync
from garage_lite.core.workers.runtime.variables import RESYNC_BANDWIDTH
from garage_lite.node import Node
from tests.sim.cases.bulk import put_many, queue_of
from tests.sim.cases.scripted import BUCKET, at, run_on
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.cluster import Cluster
from tests.support.objects import Bytes, put

UPLINK = 5e6 / 8
PHOTOS = [50_000] * 400
"""A test needs over ten times the size of its files in memory, so they are small."""
PACK_BYTES = 64 * MIB
FIRST, SECOND, THIRD = range(3)


class Cost(NamedTuple):
    sent: float
    """The bytes that have left the first box, per byte of its files."""
    took: float
    """The time from the first block to the last, as a multiple of what one copy needs."""


class FirstCopy:
    """A box with files of the given sizes, and two without a role. All have the same uplink."""

    def __init__(self, cluster: Cluster, sizes: Sequence[int], uplink: float = UPLINK) -> None:
        self.cluster, self.sizes, self.uplink = cluster, sizes, uplink
        self.blocks = sum(-(-size // MIB) for size in sizes)
        self.seconds = sum(sizes) / uplink
        self._sent_before, self._begun = 0, 0.0

    async def begin(self, *joining: int) -> None:
        async def upload(node: Node) -> None:
            for number, size in enumerate(self.sizes):
                body = Bytes(random.Random(number).randbytes(size), chunk=MIB)
                await put(node, BUCKET, b"%d" % number, body)

        cluster, network = self.cluster, self.cluster.network
        await at(cluster, FIRST, upload)
        network.uplinks = {node.id: self.uplink for node in cluster.nodes} | network.uplinks
        self._sent_before = network.uplink_bytes[cluster.nodes[FIRST].id]
        cluster.nodes[FIRST].files.reads = []
        await cluster.change_layout(FIRST, [FIRST, *joining])
        await cluster.until(lambda: any(queue_of(node).received for node in cluster.up()), 600)
        self._begun = cluster.loop.time()

    async def until_received(self, number: int, share: float) -> None:
        queue = queue_of(self.cluster.nodes[number])
        await self._until(lambda: queue.received >= share * self.blocks)

    async def end(self, *complete: int) -> Cost:
        nodes = [self.cluster.nodes[number] for number in complete]
        await self._until(
            lambda: all(queue_of(node).received and not queue_of(node).length for node in nodes)
        )
        assert all(len(stored_blocks(node)) == self.blocks for node in nodes)
        sent = self.cluster.network.uplink_bytes[self.cluster.nodes[FIRST].id] - self._sent_before
        return Cost(sent / sum(self.sizes), (self.cluster.loop.time() - self._begun) / self.seconds)

    async def _until(self, holds: Callable[[], bool]) -> None:
        await self.cluster.until(holds, 600 + 4 * self.seconds, pause=self.seconds / 200)


def run(test: Callable[[Cluster], Awaitable[None]], spare: int = 2) -> None:
    async def growing(cluster: Cluster) -> None:
        cluster.pack_bytes = PACK_BYTES
        await cluster.reconfigure("auto")
        await asyncio.sleep(15)
        await test(cluster)

    run_on(growing, nodes=1, spare=spare, copies=1, round_trip=0.03)


def in_order_share(cluster: Cluster) -> float:
    """Return the share of the first box's reads of packs that continue one of the last few."""
    reads = [read for read in cluster.nodes[FIRST].files.reads if read[0].endswith(".pack")]
    return sum(
        any(path == one and 0 <= offset - start - size < 8192 for one, start, size in before)
        for number, (path, offset, _) in enumerate(reads)
        for before in [reads[max(number - 8, 0) : number]]
    ) / len(reads)


@pytest.mark.parametrize(
    "sizes",
    [[100_000] * 200, [20_000] * 2000, [10 * MIB] * 3],
    ids=["200 files", "2,000 files", "large files"],
)
def test_boxes_that_join_together_share_one_copy(sizes: list[int]) -> None:
    async def test(cluster: Cluster) -> None:
        copy = FirstCopy(cluster, sizes)
        await copy.begin(SECOND, THIRD)
        cost = await copy.end(SECOND, THIRD)
        assert cost.sent < 1.2 and cost.took < 1.3
        assert in_order_share(cluster) > 0.8

    run(test)


@pytest.mark.parametrize(
    ("lead", "sent_max", "took_max"), [(0.01, 1.2, 1.3), (0.3, 1.2, 1.3), (1, 1.6, 1.65)]
)
def test_a_box_that_joins_later_gets_from_the_other_what_that_has(lead, sent_max, took_max) -> None:
    """Once the first box has sent everything, its uplink is free and halves the remaining time."""

    async def test(cluster: Cluster) -> None:
        copy = FirstCopy(cluster, PHOTOS, UPLINK / 10)
        await copy.begin(SECOND)
        await copy.until_received(SECOND, lead)
        await cluster.change_layout(FIRST, [FIRST, SECOND, THIRD])
        cost = await copy.end(SECOND, THIRD)
        assert cost.sent < sent_max and cost.took < took_max

    run(test)


@pytest.mark.parametrize("number", [FIRST, THIRD])
def test_a_restart_does_not_end_the_sharing(number: int, monkeypatch) -> None:
    async def test(cluster: Cluster) -> None:
        copy = FirstCopy(cluster, PHOTOS, UPLINK / 10)
        await copy.begin(SECOND, THIRD)
        await copy.until_received(THIRD, 0.3)
        cluster.nodes[number].kill(power=True)
        await asyncio.sleep(20)
        await cluster.nodes[number].start()
        cost = await copy.end(SECOND, THIRD)
        assert cost.sent < 1.2 and cost.took < 1.3

    monkeypatch.setattr(resync, "AHEAD_BLOCKS", 8)  # so many are fetched one by one in between
    run(test)


def test_three_boxes_that_each_get_a_part_of_the_files_share_most_of_them() -> None:
    async def test(cluster: Cluster) -> None:
        copy = FirstCopy(cluster, [50_000] * 600)
        await copy.begin(1, 2, 3)
        joined = cluster.nodes[1:]
        await cluster.until(lambda: not any(queue_of(one).length for one in joined), 600, pause=1)
        assert sum(len(stored_blocks(one)) for one in joined) > 2.1 * copy.blocks
        assert cluster.network.uplink_bytes[cluster.nodes[FIRST].id] < 1.4 * sum(copy.sizes)

    run(test, spare=3)


def test_the_parts_of_an_abandoned_copy_are_given_out_again() -> None:
    async def test(cluster: Cluster) -> None:
        async def first_part(number: int) -> list:
            first, wanted = cluster.nodes[FIRST].id, [b"", 1]
            reply = await at(
                cluster, number, lambda n: n.cluster.call(first, bulk.LIST_PART, wanted)
            )
            return reply.payload[0]

        await at(cluster, FIRST, lambda node: put_many(node, 5, 10_000))
        part = await first_part(SECOND)
        assert len(part) == 1 and await first_part(THIRD) != part
        await asyncio.sleep(11)
        assert await first_part(THIRD) == part

    with pytest.MonkeyPatch.context() as patching:
        patching.setattr(bulk, "PARTS_KEPT_US", 10_000_000)
        run(test)


async def is_off(cluster: Cluster) -> None:
    cluster.nodes[THIRD].kill(power=True)


async def hangs(cluster: Cluster) -> None:
    cluster.freeze(THIRD)


async def is_full(cluster: Cluster) -> None:
    files = cluster.nodes[THIRD].files
    files.capacity = files.used_bytes()


async def is_throttled(cluster: Cluster) -> None:
    await at(cluster, THIRD, lambda node: node.workers.variables.set(RESYNC_BANDWIDTH, "1K"))


async def has_a_slow_uplink(cluster: Cluster) -> None:
    cluster.network.uplinks[cluster.nodes[THIRD].id] = UPLINK / 50


async def is_cut_off_from_the_other(cluster: Cluster) -> None:
    cluster.network.isolate(cluster.ids([SECOND]), cluster.ids([THIRD]))


@pytest.mark.parametrize(
    ("trouble", "most"),
    [
        (is_off, 1.25),
        (hangs, 1.25),
        (is_full, 1.25),
        (is_throttled, 1.25),
        (has_a_slow_uplink, 2.1),
        (is_cut_off_from_the_other, 2.1),
    ],
)
def test_a_box_in_trouble_does_not_hold_up_the_other(trouble, most: float) -> None:
    async def test(cluster: Cluster) -> None:
        copy = FirstCopy(cluster, PHOTOS)
        await copy.begin(SECOND, THIRD)
        await copy.until_received(THIRD, 0.1)
        await trouble(cluster)
        assert max(await copy.end(SECOND)) < most

    run(test)


def test_nothing_is_exchanged_through_a_relay() -> None:
    async def test(cluster: Cluster) -> None:
        cluster.network.relayed.add(frozenset(cluster.ids([SECOND, THIRD])))
        copy = FirstCopy(cluster, PHOTOS)
        await copy.begin(SECOND, THIRD)
        assert max(await copy.end(SECOND, THIRD)) < 2.1
        sent = cluster.network.uplink_bytes
        assert all(sent[node] < 0.05 * sum(PHOTOS) for node in cluster.ids([SECOND, THIRD]))

    run(test)


@pytest.mark.parametrize(
    "sizes",
    [[20_000] * 300 + [MIB] * 50, [MIB] * 50 + [20_000] * 300],
    ids=["small first", "large first"],
)
def test_the_expected_end_is_true_from_early_on(sizes: list[int]) -> None:
    async def test(cluster: Cluster) -> None:
        copy = FirstCopy(cluster, sizes, UPLINK / 10)
        await copy.begin(SECOND, THIRD)
        queue, ends = queue_of(cluster.nodes[THIRD]), []
        await asyncio.sleep(copy.seconds / 7)
        while queue.length:
            if queue.seconds_left:
                ends.append(cluster.loop.time() + queue.seconds_left)
            await asyncio.sleep(copy.seconds / 20)
        errors = [(end - cluster.loop.time()) / copy.seconds for end in ends]
        assert len(errors) > 15 and max(map(abs, errors)) < 0.3

    run(test)


@pytest.mark.parametrize("trouble", ["the source is off", "the box is full"])
def test_no_end_is_expected_while_nothing_can_be_copied(trouble: str) -> None:
    async def test(cluster: Cluster) -> None:
        copy = FirstCopy(cluster, PHOTOS)
        await copy.begin(SECOND, THIRD)
        await copy.until_received(THIRD, 0.1)
        queue = queue_of(cluster.nodes[THIRD])
        assert queue.seconds_left
        if trouble == "the box is full":
            await is_full(cluster)
        else:
            cluster.nodes[FIRST].kill(power=True)
        await asyncio.sleep(20)
        for _ in range(400):
            assert queue.length and queue.seconds_left is None
            await asyncio.sleep(0.5)

    run(test)


def test_the_first_box_does_not_look_up_each_block_that_it_sends() -> None:
    async def test(cluster: Cluster) -> None:
        copy = FirstCopy(cluster, PHOTOS)
        store, lookups = cluster.nodes[FIRST].running.metadata, []
        get = store.get
        store.get = lambda key, **how: lookups.append(key[0]) or get(key, **how)
        await copy.begin(SECOND)
        assert Table.BLOCK_LOCATION in lookups
        lookups.clear()
        await copy.end(SECOND)
        assert lookups.count(Table.BLOCK_LOCATION) < len(PHOTOS) / 2

    run(test, spare=1)
