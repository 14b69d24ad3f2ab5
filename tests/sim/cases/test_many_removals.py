"""Tests of deleting many versions by id in one request, as tools do to empty a bucket."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.cluster.table.paxos_acceptor import LEARN
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.objects.delete import DeleteKey, DeleteResult
from tests.sim.cases.bulk import stored
from tests.sim.cases.scripted import BUCKET, ROUND_TRIP, VERSIONED, at, put, run_on
from tests.sim.harness.cluster import Cluster
from tests.sim.workloads.pairs import small_and_late

BUCKETS = pytest.mark.parametrize("bucket", [BUCKET, VERSIONED], ids=["off", "versioned"])


async def deleted(cluster: Cluster, by: int, bucket: Bucket, keys: list[DeleteKey]) -> float:
    """Delete `keys` through node `by`, and return the number of round trips that it took."""
    begun = cluster.loop.time()
    results = await at(cluster, by, lambda node: node.objects.delete_many(bucket, keys))
    assert results == [DeleteResult(key.version_id) for key in keys]
    return round((cluster.loop.time() - begun) / ROUND_TRIP, 1)


async def left(cluster: Cluster, bucket: Bucket) -> list[bytes]:
    page = await at(cluster, 1, lambda node: node.listing.versions(bucket.id))
    return [entry.key for entry in page.entries]


@pytest.mark.tier("simulator")
@BUCKETS
def test_a_thousand_take_two_round_trips(bucket: Bucket) -> None:
    async def test(cluster: Cluster) -> None:
        kept, *keys = await stored(cluster, bucket, 1001)
        await asyncio.sleep(2)
        assert await deleted(cluster, 2, bucket, keys) == 2
        assert await left(cluster, bucket) == [kept.key]
        assert await deleted(cluster, 2, bucket, keys) == 1, "nothing is left to write"

    run_on(test)


@BUCKETS
@pytest.mark.parametrize(
    ("name", "value"),
    [
        pytest.param("table.version_history.TOP", 4, id="in one answer"),
        pytest.param("table.version_history.TOP", 1, id="long histories"),
        pytest.param("table.version_history.ROWS_RESPONSE_BYTES_MAX", 300, id="no room"),
    ],
)
def test_a_node_deletes_what_it_has_missed(
    bucket: Bucket, name: str, value: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test(cluster: Cluster) -> None:
        await cluster.nodes[2].stop()
        kept, *keys = await stored(cluster, bucket, 8)
        monkeypatch.setattr(f"garage_lite.core.{name}", value)
        await cluster.nodes[2].start()
        await asyncio.sleep(5)
        await deleted(cluster, 2, bucket, keys)
        assert await left(cluster, bucket) == [kept.key]

    with small_and_late():
        run_on(test)


@BUCKETS
def test_a_version_that_was_chosen_is_deleted_before_the_news_of_it_comes(bucket: Bucket) -> None:
    async def test(cluster: Cluster) -> None:
        keys = await stored(cluster, bucket, 2)
        writer = cluster.nodes[0].id
        news = cluster.network.hold(lambda _, name, call: name == LEARN and call.peer == writer)
        version = await put(cluster, 0, b"chosen", bucket=bucket)
        cluster.isolate([0])
        await deleted(cluster, 1, bucket, [*keys, DeleteKey(b"key", version.version_id)])
        cluster.network.heal()
        news.let_go()
        await asyncio.sleep(5)
        assert await left(cluster, bucket) == []

    run_on(test)
