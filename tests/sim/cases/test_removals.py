"""Tests of the conditional deletion of one version, on three nodes."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.errors import (
    GarageLiteError,
    NoSuchKey,
    NoSuchVersion,
    PreconditionFailed,
)
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.delete import DeleteResult
from garage_lite.core.store.objects.requests import WriteCondition
from tests.sim.cases.scripted import ROUND_TRIP, VERSIONED, at, put, run_on
from tests.sim.harness.cluster import Cluster

VERSIONS = 12
"""Enough versions that the oldest is not among those that a compare-and-set reads."""


async def filled(cluster: Cluster) -> list[ObjectVersion]:
    """Write VERSIONS versions of the key, and return them oldest first."""
    made = [
        await put(cluster, number % 3, b"%d" % number, None, VERSIONED)
        for number in range(VERSIONS)
    ]
    await asyncio.sleep(2)
    return made


async def remove(
    cluster: Cluster, by: int, version: ObjectVersion, if_match: str
) -> DeleteResult | GarageLiteError:
    condition = WriteCondition(if_match=if_match)
    try:
        return await at(
            cluster,
            by,
            lambda node: node.objects.delete(VERSIONED, b"key", version.version_id, condition),
        )
    except GarageLiteError as error:
        return error


async def is_there(cluster: Cluster, by: int, version: ObjectVersion) -> bool:
    try:
        await at(
            cluster, by, lambda node: node.objects.head(VERSIONED.id, b"key", version.version_id)
        )
    except NoSuchVersion:
        return False
    return True


@pytest.mark.tier("medium")
@pytest.mark.parametrize("place", [0, 5, VERSIONS - 1])
def test_a_version_goes_where_the_condition_holds_and_is_seen_to_be_gone_at_once(
    place: int,
) -> None:
    async def test(cluster: Cluster) -> None:
        made = await filled(cluster)
        current, gone = made[-1].etag_text, made[place]
        assert isinstance(await remove(cluster, 0, gone, "0" * 32), PreconditionFailed)
        assert await is_there(cluster, 1, gone)
        begun = cluster.loop.time()
        assert await remove(cluster, 0, gone, current) == DeleteResult(gone.version_id)
        assert round((cluster.loop.time() - begun) / ROUND_TRIP, 1) == 3.0
        cluster.isolate([0])  # the remaining nodes have not learned the outcome
        for number in (1, 2):
            assert not await is_there(cluster, number, gone)
            page = await at(cluster, number, lambda node: node.listing.versions(VERSIONED.id))
            assert len(page.entries) == VERSIONS - 1
        cluster.network.heal()
        await asyncio.sleep(5)
        assert not await is_there(cluster, 0, gone)
        assert isinstance(await remove(cluster, 2, gone, made[-2].etag_text), DeleteResult) is (
            place == VERSIONS - 1
        )
        await asyncio.sleep(5)
        for node in cluster.nodes:
            assert (
                node.running is not None and not node.running.tables.registers.undecided_registers()
            )

    run_on(test)


def test_a_condition_on_nothing_is_no_such_key() -> None:
    async def test(cluster: Cluster) -> None:
        (first,) = [await put(cluster, 0, b"1", None, VERSIONED)]
        await at(cluster, 1, lambda node: node.objects.delete(VERSIONED, b"key"))
        removed = await remove(cluster, 2, first, first.etag_text)
        assert isinstance(removed, (NoSuchKey, PreconditionFailed))
        assert await is_there(cluster, 0, first)

    run_on(test)


@pytest.mark.tier("medium")
def test_of_removals_and_a_write_on_one_condition_all_or_none_come_after_it() -> None:
    """The current version is replaced while older ones are deleted on condition that it is
    current."""

    async def test(cluster: Cluster) -> None:
        made = await filled(cluster)
        current = made[-1].etag_text
        swap = put(cluster, 1, b"new", WriteCondition(if_match=current), VERSIONED)
        ended = await asyncio.gather(
            *(remove(cluster, number % 3, made[number], current) for number in range(3)),
            swap,
            *(remove(cluster, number % 3, made[number], current) for number in range(3, 6)),
        )
        for number, end in zip((0, 1, 2, 3, 4, 5), [*ended[:3], *ended[4:]], strict=True):
            assert isinstance(end, (DeleteResult, PreconditionFailed))
            for by in range(3):
                assert await is_there(cluster, by, made[number]) != isinstance(end, DeleteResult)

    run_on(test)
