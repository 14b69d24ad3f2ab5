"""Tests that an upload's final write is pipelined behind its blocks, but never stored before
them.
"""

from __future__ import annotations

import asyncio
import random

import pytest

from garage_lite.core.cluster.block.pipelined_commit import (
    KEYS_MAX,
    NEAR_SECONDS,
    OFFER,
    WAITING_MAX,
)
from garage_lite.core.cluster.block.service import PUT_MANY
from garage_lite.core.errors import DiskFull, Unavailable
from garage_lite.core.ids import BlockHash, DataId
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.rowkeys import Table, block_ref_row, local_row, object_prefix
from garage_lite.core.table.schema import Update
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.node import Node
from tests.sim.cases.scripted import BUCKET, ROUND_TRIP, at, get, put, run_on
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import fast_forward
from tests.sim.harness.network import Hold

CONTENT = random.Random(1).randbytes(200_000)
LINE_SECONDS = 0.15
"""Time that CONTENT takes to cross a link."""
REFERENCE = block_ref_row(BlockHash(bytes(32)), DataId(bytes(16)))


def running(cluster: Cluster) -> list[Node]:
    return [node.running for node in cluster.nodes if node.running is not None]


def versions_held(cluster: Cluster) -> list[int]:
    prefix = object_prefix(BUCKET.id, b"key")
    return [len(node.tables.latest().with_prefix(prefix)) for node in running(cluster)]


def blocks_held_up(cluster: Cluster, *to: int) -> Hold:
    nodes = cluster.ids(to)
    return cluster.network.hold(lambda node, called, _: called == PUT_MANY and node in nodes)


@pytest.mark.parametrize(
    ("refusing", "seconds"),
    [((), 2 * ROUND_TRIP), ((1,), 2 * ROUND_TRIP), ((1, 2), 2 * ROUND_TRIP + LINE_SECONDS)],
)
def test_the_time_of_a_block_on_the_line_is_saved_if_a_peer_takes_the_offer(
    refusing: tuple[int, ...], seconds: float
) -> None:
    async def test(cluster: Cluster) -> None:
        cluster.network.link_conditions.bytes_per_second = len(CONTENT) / LINE_SECONDS
        for number in refusing:
            cluster.nodes[number].fail_requests(OFFER)
        begun = cluster.loop.time()
        await put(cluster, 0, CONTENT, None)
        assert cluster.loop.time() - begun == pytest.approx(seconds, abs=0.02)
        await asyncio.sleep(ROUND_TRIP)
        assert versions_held(cluster) == [1, 1, 1]
        assert await get(cluster, 2) == CONTENT

    run_on(test)


def test_a_peer_takes_the_version_as_soon_as_it_has_the_block_and_no_sooner() -> None:
    async def test(cluster: Cluster) -> None:
        one, other = blocks_held_up(cluster, 1), blocks_held_up(cluster, 2)
        writing = asyncio.ensure_future(put(cluster, 0, CONTENT, None))
        await asyncio.sleep(3)
        assert versions_held(cluster) == [0, 0, 0]
        one.let_go()
        await asyncio.sleep(ROUND_TRIP / 4)
        assert versions_held(cluster) == [0, 1, 0]
        await asyncio.wait_for(writing, ROUND_TRIP / 2)
        await asyncio.sleep(ROUND_TRIP)
        assert versions_held(cluster) == [1, 1, 1]
        other.let_go()

    run_on(test)


def test_a_writer_without_the_block_offers_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    async def full(*arguments: object, verify: bool) -> None:
        raise DiskFull

    async def test(cluster: Cluster) -> None:
        monkeypatch.setattr(running(cluster)[0].storage.blocks.service, "keep_together", full)
        late = blocks_held_up(cluster, 2)
        writing = asyncio.ensure_future(put(cluster, 0, CONTENT, None))
        await asyncio.sleep(3)
        assert versions_held(cluster) == [0, 0, 0]
        late.let_go()
        await writing
        assert await get(cluster, 0) == CONTENT

    run_on(test)


def test_what_was_read_stays_although_its_writer_never_heard_of_its_block() -> None:
    async def test(cluster: Cluster) -> None:
        await put(cluster, 0, b"old", None)
        late = blocks_held_up(cluster, 1, 2)
        writing = asyncio.ensure_future(put(cluster, 0, CONTENT, None))
        await asyncio.sleep(1)
        cluster.isolate([0])
        late.let_go()
        await asyncio.sleep(1)
        assert await get(cluster, 1) == CONTENT
        with pytest.raises(Unavailable):
            await writing
        cluster.network.heal()
        await asyncio.sleep(120)
        assert [await get(cluster, number) for number in range(3)] == [CONTENT] * 3

    run_on(test)


def test_a_near_peer_that_is_busy_does_not_count_as_distant() -> None:
    async def test(cluster: Cluster) -> None:
        def is_distant(round_trip: float) -> bool:
            cluster.network.link_conditions.delay = round_trip / 2
            offers = running(cluster)[0].storage.blocks.pipelined_commit
            return offers.is_distant(cluster.nodes[1].id)

        assert list(map(is_distant, (0.03, 0.001, 0.03, 0.2))) == [True, False, False, True]
        await fast_forward(NEAR_SECONDS + 1)
        assert is_distant(0.03)

    run_on(test)


async def refusal_of(cluster: Cluster, keys: object) -> str:
    payload = [1, [], 0, [], keys]
    to = cluster.nodes[1].id
    with pytest.raises(PeerFailed) as refused:
        await at(cluster, 0, lambda node: node.cluster.call(to, OFFER, payload, timeout=100))
    return str(refused.value)


def test_offers_that_wait_are_bounded_in_number_and_time() -> None:
    async def test(cluster: Cluster) -> None:
        for _ in range(2):
            offers = [refusal_of(cluster, [REFERENCE]) for _ in range(WAITING_MAX + 3)]
            said = await asyncio.gather(*offers)
            assert sum("too many" in words for words in said) == 3
            assert sum("did not arrive" in words for words in said) == WAITING_MAX

    run_on(test)


def test_a_reference_does_not_stand_for_its_block() -> None:
    async def test(cluster: Cluster) -> None:
        row = Update(REFERENCE, BlockRef(BUCKET.id).encode())
        await at(cluster, 1, lambda node: node.tables.write([row]))
        assert "without its block" in await refusal_of(cluster, [REFERENCE])

    run_on(test)


def test_what_is_no_offer_is_refused() -> None:
    async def test(cluster: Cluster) -> None:
        own = local_row(Table.NODE, b"newest stamp")
        for keys in (None, [], [1], [b""], [own], [REFERENCE] * (KEYS_MAX + 1)):
            assert "a peer" in await refusal_of(cluster, keys)

    run_on(test)
