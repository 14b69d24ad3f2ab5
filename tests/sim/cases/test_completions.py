"""Tests of a multipart completion that races with another one, a re-uploaded part, or an abort."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from garage_lite.core.errors import NoSuchUpload, Unavailable
from garage_lite.core.ids import VersionId
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.store.multipart.complete import CompleteResult
from garage_lite.node import Node
from tests.sim.cases.multipart import KEY, begun, complete, part
from tests.sim.cases.scripted import BUCKET, ROUND_TRIP, at, get, run_on
from tests.sim.harness.cluster import Cluster

FIRST, SECOND = b"1" * 2000, b"2" * 4000
MOMENTS = [ROUND_TRIP * part for part in (0.25, 0.75, 1.25, 1.5, 1.75, 2.25)]
"""Delays in seconds. At each one, different messages of a completion are in flight."""


async def abort(cluster: Cluster, by: int, upload: VersionId) -> None:
    async def work(node: Node) -> None:
        await node.uploads.abort(BUCKET.id, KEY, upload)

    await at(cluster, by, work)


def at_each_moment(test: Callable[[Cluster, float], Coroutine[Any, Any, None]]) -> None:
    for moment in MOMENTS:
        run_on(lambda cluster, moment=moment: test(cluster, moment))  # type: ignore[misc]


def test_of_two_completions_that_name_different_parts_one_stands_whole() -> None:
    """The coordinator of the first completion is isolated while that completion is in flight."""

    async def test(cluster: Cluster, moment: float) -> None:
        upload = await begun(cluster)
        one = await part(cluster, 0, upload, 1, FIRST)
        two = await part(cluster, 0, upload, 2, SECOND)
        first = asyncio.ensure_future(complete(cluster, 0, upload, one))
        await asyncio.sleep(moment)
        cluster.isolate([0])
        second = await complete(cluster, 1, upload, two)
        ended = await first
        cluster.network.heal()
        await asyncio.sleep(5)
        found = {await get(cluster, number) for number in range(3)}
        assert len(found) == 1 and found <= {FIRST, SECOND}
        done = {
            content
            for content, result in ((FIRST, ended), (SECOND, second))
            if isinstance(result, CompleteResult)
        }
        assert done <= found

    at_each_moment(test)


def test_of_two_completions_at_once_one_stands() -> None:
    async def test(cluster: Cluster, moment: float) -> None:
        upload = await begun(cluster)
        one = await part(cluster, 0, upload, 1, FIRST)
        two = await part(cluster, 0, upload, 2, SECOND)
        first = asyncio.ensure_future(complete(cluster, 0, upload, one))
        await asyncio.sleep(moment)
        second = await complete(cluster, 1, upload, two)
        results = [await first, second]
        assert sum(isinstance(one, CompleteResult) for one in results) == 1
        assert sum(isinstance(one, NoSuchUpload) for one in results) == 1
        won = FIRST if isinstance(results[0], CompleteResult) else SECOND
        assert {await get(cluster, number) for number in range(3)} == {won}

    at_each_moment(test)


@pytest.mark.parametrize("absent", [False, True])
def test_a_completion_that_nobody_finished_takes_no_part_that_was_replaced(absent: bool) -> None:
    """The completion's coordinator is isolated, and returns after the part that it names has been
    replaced and deleted."""

    async def test(cluster: Cluster, moment: float) -> None:
        upload = await begun(cluster)
        old = await part(cluster, 0, upload, 1, FIRST)
        first = asyncio.ensure_future(complete(cluster, 0, upload, old, absent=absent))
        await asyncio.sleep(moment)
        cluster.isolate([0])
        try:
            new = await part(cluster, 1, upload, 1, SECOND)
        except NoSuchUpload:
            new = None  # the completion won the race
        await first
        await asyncio.sleep(60)
        cluster.network.heal()
        await asyncio.sleep(60)
        if new is not None:
            await complete(cluster, 2, upload, new)
        assert {await get(cluster, number) for number in range(3)} in ({FIRST}, {SECOND})

    at_each_moment(test)


@pytest.mark.parametrize("absent", [False, True])
def test_an_abort_settles_a_completion_that_is_not_decided(absent: bool) -> None:
    async def test(cluster: Cluster, moment: float) -> None:
        upload = await begun(cluster)
        claim = await part(cluster, 0, upload, 1, FIRST)
        completing = asyncio.ensure_future(complete(cluster, 0, upload, claim, absent=absent))
        await asyncio.sleep(moment)
        try:
            await abort(cluster, 1, upload)
        except NoSuchUpload:
            assert isinstance(await completing, CompleteResult)
            assert {await get(cluster, number) for number in range(3)} == {FIRST}
        else:
            assert isinstance(await completing, NoSuchUpload)

    at_each_moment(test)


def test_a_completion_goes_by_the_versioning_of_now_whatever_its_node_knew() -> None:
    async def test(cluster: Cluster, moment: float) -> None:
        upload = await begun(cluster)
        claim = await part(cluster, 0, upload, 1, FIRST)
        completing = asyncio.ensure_future(complete(cluster, 0, upload, claim))
        await asyncio.sleep(moment)
        await at(
            cluster, 1, lambda node: node.buckets.set_versioning(BUCKET.id, Versioning.ENABLED)
        )
        result = await completing
        if isinstance(result, CompleteResult):
            assert {await get(cluster, number) for number in range(3)} == {FIRST}
        else:
            assert isinstance(result, Unavailable)
            again = await complete(cluster, 0, upload, claim)
            assert isinstance(again, CompleteResult)

    at_each_moment(test)


@pytest.mark.parametrize("by", [0, 1])
def test_a_part_sent_again_counts_although_its_node_s_clock_is_behind(by: int) -> None:
    async def test(cluster: Cluster) -> None:
        upload = await begun(cluster)
        cluster.nodes[2].clock.skew_us = 20_000_000
        await part(cluster, 2, upload, 1, FIRST)
        again = await part(cluster, by, upload, 1, SECOND)
        assert isinstance(await complete(cluster, 0, upload, again), CompleteResult)
        assert await get(cluster, 1) == SECOND

    run_on(test)
