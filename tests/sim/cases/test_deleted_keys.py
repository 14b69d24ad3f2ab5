"""Counts the rows read and the bytes sent by a listing behind many deleted keys."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

import pytest

from garage_lite.core.disk.lsm import store
from garage_lite.core.errors import BucketNotEmpty
from garage_lite.core.ids import VersionId
from garage_lite.core.lsm import merge
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    Table,
    VersionTimestamp,
    catalog_row,
    object_prefix,
    object_row,
)
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.table.schema import Update
from garage_lite.core.workers.table.anti_entropy import AntiEntropyWorker
from garage_lite.node import Node
from tests.sim.cases.scripted import BUCKET, ROUND_TRIP, at
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import SimLoop, collecting_afterwards
from tests.sim.harness.network import LinkConditions, SimNetwork
from tests.support.objects import put

DELETED = 6000


@dataclass
class Cost:
    rows: int = 0
    sent: int = 0


@pytest.fixture
def cost(monkeypatch: pytest.MonkeyPatch) -> Cost:
    """Count all nodes' scanned object rows and sent bytes. Only read repair spreads rows."""
    counted = Cost()
    whole_merge, carry = merge.merge, SimNetwork.carry

    def counting(sources: Any) -> Any:
        for keys, values in whole_merge(sources):
            counted.rows += len(keys) * (keys[0][0] == Table.OBJECT)
            yield keys, values

    def carrying(self: SimNetwork, link: Any, body: bytes) -> None:
        counted.sent += len(body)
        carry(self, link, body)

    monkeypatch.setattr(merge, "merge", counting)
    monkeypatch.setattr(store, "merge", counting)
    monkeypatch.setattr(SimNetwork, "carry", carrying)
    monkeypatch.setattr(AntiEntropyWorker, "_plan", lambda self: None)
    return counted


@collecting_afterwards()
def run_on(test: Callable[[Cluster], Awaitable[None]], nodes: int, gateways: int = 0) -> None:
    loop = SimLoop(1)

    async def main() -> None:
        link_conditions = LinkConditions(delay=ROUND_TRIP / 2, jitter=0)
        cluster = Cluster(loop, 1, nodes, nodes, spare=gateways, link_conditions=link_conditions)
        await cluster.start()
        rows = [Update(catalog_row(Table.BUCKET, BUCKET.id), BUCKET.encode())]
        await at(cluster, 0, lambda node: node.tables.write(rows))
        await asyncio.sleep(2)
        await test(cluster)
        for node in cluster.up():
            await node.stop()

    asyncio.set_event_loop(loop)
    try:
        loop.run_until_complete(main())
    finally:
        asyncio.set_event_loop(None)
        loop.close()


async def plant_tombstones(cluster: Cluster, holders: range) -> None:
    stamp = VersionTimestamp(1, 0, VersionId(bytes(16)))
    value = ObjectVersion(stamp, VersionKind.DELETE_MARKER, 0, supersedes=Supersedes.ALL).encode()
    keys = [object_row(object_prefix(BUCKET.id, b"q/%05d" % n), stamp) for n in range(DELETED)]
    for holder in holders:
        for first in range(0, DELETED, 400):
            rows = [(key, value) for key in keys[first : first + 400]]
            await at(cluster, holder, lambda node, rows=rows: node.metadata.commit(rows))


async def names(node: Node, **asked: Any) -> list[bytes]:
    page = await node.listing.objects(BUCKET.id, **asked)
    return [entry.key for entry in page.entries] + page.prefixes


async def version_names(node: Node) -> list[bytes]:
    return [entry.key for entry in (await node.listing.versions(BUCKET.id)).entries]


async def not_deletable(node: Node) -> list[bytes]:
    with pytest.raises(BucketNotEmpty):
        await node.buckets.delete(BUCKET.id)
    return []


LIVE = [b"q/02000x", b"q/z"]
LISTINGS = [
    (names, LIVE),
    (lambda node: names(node, limit=1), LIVE[:1]),
    (lambda node: names(node, delimiter=b"/"), [b"q/"]),
    (lambda node: names(node, prefix=b"q/", delimiter=b"/"), LIVE),
    (lambda node: names(node, after=b"q/02500"), LIVE[1:]),
    (version_names, LIVE),
    (not_deletable, []),
]


@pytest.mark.parametrize(("nodes", "by"), [(1, 0), (3, 1), (3, 3)], ids=["one", "three", "gateway"])
def test_a_repeated_listing_skips_the_deleted_keys(cost: Cost, nodes: int, by: int) -> None:
    async def test(cluster: Cluster) -> None:
        await plant_tombstones(cluster, range(nodes))
        for key in LIVE:
            await at(cluster, 0, put, BUCKET, key, b"x")
        for number, (listing, expected) in enumerate(LISTINGS):
            assert await at(cluster, by, listing) == expected
            for key in (b"q/0%d500x" % (number % 4), b"q/1%d" % number):
                await at(cluster, 0, put, BUCKET, key, b"x")
                await at(cluster, 0, lambda n, k=key: n.objects.delete_many(BUCKET, [DeleteKey(k)]))
            await asyncio.sleep(ROUND_TRIP)
            cost.rows = cost.sent = 0
            begun = cluster.loop.time()
            assert await at(cluster, by, listing) == expected
            assert cost.rows < DELETED // 3 and cost.sent < 8000, number
            assert cluster.loop.time() - begun < 1.5 * ROUND_TRIP, number

    run_on(test, nodes, gateways=int(by == 3))


def test_a_replica_that_missed_the_deletions_is_repaired_once(
    cost: Cost, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A repair must fit into the simulator's small WAL files.
    monkeypatch.setattr("garage_lite.core.cluster.table.quorum_tables._PAGE_ROWS", 300)

    async def test(cluster: Cluster) -> None:
        await plant_tombstones(cluster, range(2))
        await at(cluster, 0, put, BUCKET, b"q/z", b"x")
        await cluster.nodes[0].stop()
        cost.sent = 0
        assert await at(cluster, 2, names) == [b"q/z"]
        assert 50 * DELETED < cost.sent < 200 * DELETED
        await at(cluster, 2, names)
        cost.rows = cost.sent = 0
        assert await at(cluster, 2, names) == [b"q/z"]
        assert cost.rows < DELETED // 3 and cost.sent < 8000

    run_on(test, 3)
