"""Tests for bugs that are typical of this kind of store, each run on three complete nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from dataclasses import replace
from typing import Any, Final

import pytest

from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS
from garage_lite.core.cluster.table.paxos_registers import DECIDE_SECONDS
from garage_lite.core.errors import GarageLiteError, NoSuchKey, QuorumNotReached
from garage_lite.core.store.copy import CopyRequest, CopySource
from tests.sim.cases.scripted import ABSENT, BUCKET, at, get, put, run_on
from tests.sim.harness.cluster import Cluster

SKEW_US: Final = 20 * 60 * 1_000_000
"""Skew of each of two clocks, as far apart as they can be while both are still trusted."""
DAY_US: Final = 86_400_000_000
SIZES: Final = {"inline": 100, "blocks": 10_000}
KEY: Final = b"key"


async def seen(cluster: Cluster) -> list[bytes | None]:
    """Return the object's content as read through each node, or None where it is not found."""
    answers: list[bytes | None] = []
    for number in range(3):
        try:
            answers.append(await get(cluster, number))
        except NoSuchKey:
            answers.append(None)
    return answers


@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("last", ["put", "copy", "delete"])
def test_i38_what_comes_last_wins_over_a_clock_that_is_ahead(last: str, size: str) -> None:
    async def test(cluster: Cluster) -> None:
        cluster.nodes[0].clock.skew_us = SKEW_US
        cluster.nodes[1].clock.skew_us = -SKEW_US
        cluster.isolate([1])  # so it has not seen the timestamp that it must exceed
        first = await put(cluster, 0, b"1" * SIZES[size], None)
        cluster.network.heal()
        match last:
            case "put":
                await put(cluster, 1, b"2" * SIZES[size], None)
                assert await seen(cluster) == [b"2" * SIZES[size]] * 3
            case "copy":
                headers = (("content-type", "text/changed"),)
                copy = CopyRequest(CopySource(BUCKET.id, KEY, authorize=None), BUCKET, KEY, headers)
                await at(cluster, 1, lambda node: node.copies.copy_object(copy))
                for number in range(3):
                    copied = await at(cluster, number, lambda n: n.objects.head(BUCKET.id, KEY))
                    assert copied.timestamp > first.timestamp and copied.meta.headers == headers
                assert await seen(cluster) == [b"1" * SIZES[size]] * 3
            case _:
                await at(cluster, 1, lambda node: node.objects.delete(BUCKET, KEY))
                assert await seen(cluster) == [None] * 3
                page = await at(cluster, 2, lambda node: node.listing.objects(BUCKET.id))
                assert not page.entries

    run_on(test)


@pytest.mark.parametrize("wrong", [(0,), (0, 1, 2)], ids=["one", "all"])
def test_clocks_that_were_a_day_ahead_for_a_moment_stop_nobody(wrong: tuple[int, ...]) -> None:
    async def test(cluster: Cluster) -> None:
        for number in wrong:
            cluster.nodes[number].clock.skew_us = DAY_US
            await put(cluster, number, b"0", None)
        for number in wrong:
            cluster.nodes[number].clock.skew_us = 0
        for size in SIZES.values():
            for number in range(3):
                await put(cluster, number, b"%d" % number * size, None)
                assert await seen(cluster) == [b"%d" % number * size] * 3
        for number in range(3):
            await at(cluster, number, lambda node: node.objects.delete(BUCKET, KEY))
            assert await seen(cluster) == [None] * 3
            await put(cluster, number, b"first", ABSENT)

    run_on(test)


def test_nothing_hangs_while_two_of_three_nodes_do() -> None:
    """The links stay up but the nodes do not respond, so each request must end at its deadline."""

    async def test(cluster: Cluster) -> None:
        cluster.network.link_conditions = replace(cluster.network.link_conditions, patience=1e6)
        await put(cluster, 0, b"0", None)
        for number in (1, 2):
            cluster.freeze(number)

        async def seconds(work: Coroutine[Any, Any, Any]) -> float:
            start = cluster.loop.time()
            with pytest.raises(QuorumNotReached, match="of the 2 required nodes responded"):
                await work
            return cluster.loop.time() - start

        asked = (
            put(cluster, 0, b"1", None),
            put(cluster, 0, b"1" * 3_000_000, None),
            at(cluster, 0, lambda node: node.objects.head(BUCKET.id, KEY)),
            at(cluster, 0, lambda node: node.listing.objects(BUCKET.id)),
            at(cluster, 0, lambda node: node.objects.delete(BUCKET, KEY)),
        )
        spent = [await seconds(work) for work in asked]
        assert max(spent) <= 2 * DEADLINE_SECONDS + 1, "a phase for blocks, a phase for rows"
        assert await seconds(put(cluster, 0, b"1")) <= DECIDE_SECONDS + DEADLINE_SECONDS

    run_on(test)


@pytest.mark.parametrize("size", SIZES)
def test_i37_a_failed_overwrite_leaves_what_was_there(size: str) -> None:
    """The coordinator is isolated when the write fails, whatever state its own copy is left in."""

    async def test(cluster: Cluster) -> None:
        old, new = b"o" * SIZES[size], b"n" * SIZES[size]
        await put(cluster, 1, old, None)
        for delay in (0.0, 0.05, 0.15, 0.25):
            writing = asyncio.ensure_future(put(cluster, 0, new, None))
            await asyncio.sleep(delay)
            cluster.isolate([0])
            try:
                await writing
            except GarageLiteError:
                assert await get(cluster, 1) in (old, new)
            cluster.network.heal()
            await asyncio.sleep(5)  # wait until the nodes have reconnected
            answers = await seen(cluster)
            assert answers[0] in (old, new) and len(set(answers)) == 1
            await put(cluster, 1, old, None)

    run_on(test)


def test_i41_a_deleted_key_is_listed_by_no_two_nodes_of_three() -> None:
    """One node misses the deletion, but every quorum that includes it still sees the tombstone."""

    async def test(cluster: Cluster) -> None:
        await put(cluster, 0, b"1", None)
        await asyncio.sleep(2)
        cluster.isolate([2])
        await at(cluster, 0, lambda node: node.objects.delete(BUCKET, KEY))
        for away in (0, 1):
            cluster.network.heal()
            cluster.isolate([away])
            asked = 1 - away
            for number in (asked, 2):
                page = await at(cluster, number, lambda node: node.listing.objects(BUCKET.id))
                assert not page.entries

    run_on(test)


def test_i15_one_silent_node_makes_nobody_wait() -> None:
    """Each operation runs while a node that would be queried first is frozen."""

    async def test(cluster: Cluster) -> None:
        await put(cluster, 0, b"x" * SIZES["blocks"], None)
        for silent in (1, 2):
            cluster.freeze(silent)
            begun = cluster.loop.time()
            assert await get(cluster, 0) == b"x" * SIZES["blocks"]
            await put(cluster, 0, b"x" * SIZES["blocks"], None)
            await at(cluster, 0, lambda node: node.listing.objects(BUCKET.id))
            assert cluster.loop.time() - begun < 4
            cluster.thaw()
            await asyncio.sleep(15)

    run_on(test)
