"""Tests that polls are woken by new writes on any node, and by nothing else."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable

import pytest

from garage_lite.core.errors import Unavailable
from garage_lite.core.limits import K2V_CHANGES_MAX, K2V_POLLS_MAX
from garage_lite.core.model.k2v import SeenMarker
from garage_lite.core.store.k2v import subscriptions
from garage_lite.core.store.k2v.polls import NEWS, RangePollResult
from garage_lite.core.store.k2v.ranges import K2vRange
from garage_lite.core.store.k2v.service import Insert
from garage_lite.core.store.k2v.subscriptions import CHANGES
from tests.core.cluster.rows import simulated
from tests.core.store.k2v.nodes import BUCKET, PK, K2vNodes

NODES = pytest.mark.parametrize("nodes", [1, 3])


async def within[T](seconds: float, work: Awaitable[T]) -> T:
    async with asyncio.timeout(seconds):
        return await work


async def poll_range(
    w: K2vNodes,
    node: int,
    marker: SeenMarker | None,
    seconds: float = 300,
    wanted: K2vRange | None = None,
) -> RangePollResult | None:
    return await w.k2v[node].poll_range(BUCKET, PK, wanted or K2vRange(), marker, seconds)


@NODES
@simulated
async def test_a_poll_ends_with_the_write_it_waits_for(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        await w.put(0, b"a", b"one")
        seen = (await w.get(0, b"a")).context
        polls = [
            asyncio.ensure_future(w.k2v[node].poll(BUCKET, PK, b"a", seen, 300))
            for node in range(nodes)
        ]
        await asyncio.sleep(20)
        await w.put(0, b"other", b"of the same partition key")
        await asyncio.sleep(20)
        assert not any(poll.done() for poll in polls)
        await w.put(-1, b"a", b"two", seen)
        for item in await within(1, asyncio.gather(*polls)):
            assert item is not None and item.values() == [b"two"]


@NODES
@simulated
async def test_a_poll_of_nothing_waits_for_the_first_write(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        poll = asyncio.ensure_future(w.k2v[0].poll(BUCKET, PK, b"a", {}, 300))
        await asyncio.sleep(100)
        await w.put(-1, b"a", b"first")
        item = await within(1, poll)
        assert item is not None and item.values() == [b"first"]
        assert await within(1, w.k2v[0].poll(BUCKET, PK, b"a", {}, 300)) is not None


@NODES
@simulated
async def test_time_runs_out(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        loop = asyncio.get_running_loop()
        begun = loop.time()
        assert await w.k2v[0].poll(BUCKET, PK, b"a", {}, 30) is None
        assert 30 <= loop.time() - begun < 31
        seen = await poll_range(w, 0, None)
        assert seen is not None and seen.items == {}
        assert await poll_range(w, 0, seen.marker, 30) is None


@simulated
async def test_a_node_that_holds_nothing_is_woken_too() -> None:
    async with K2vNodes(4, copies=3, holding=3) as w:
        await w.put(0, b"a", b"one")
        seen = (await w.get(3, b"a")).context
        poll = asyncio.ensure_future(w.k2v[3].poll(BUCKET, PK, b"a", seen, 300))
        ranged = asyncio.ensure_future(poll_range(w, 3, SeenMarker(items={b"a": seen})))
        await asyncio.sleep(100)
        await w.put(1, b"a", b"two", seen)
        item, found = await within(1, asyncio.gather(poll, ranged))
        assert item is not None and item.values() == [b"two"]
        assert found is not None and list(found.items) == [b"a"]


@simulated
async def test_a_node_that_was_away_hears_of_what_it_has_missed() -> None:
    async with K2vNodes(3) as w:
        poll = asyncio.ensure_future(w.k2v[0].poll(BUCKET, PK, b"a", {}, 300))
        await asyncio.sleep(5)
        w.cut(0)
        await w.put(1, b"a", b"missed")
        await asyncio.sleep(20)
        assert not poll.done()
        w.heal()
        item = await within(subscriptions.CALL_SECONDS + subscriptions.MARGIN_SECONDS, poll)
        assert item is not None and item.values() == [b"missed"]


@simulated
async def test_waiting_costs_one_call_a_minute_and_owner() -> None:
    async with K2vNodes(3) as w:
        polls = [
            asyncio.ensure_future(w.k2v[0].poll(BUCKET, PK, b"%d" % n, {}, 600)) for n in range(99)
        ]
        await asyncio.sleep(10)
        with w.taken() as cost:
            await asyncio.sleep(300)
        assert {call.endpoint for call in cost.calls} == {CHANGES}
        assert len(cost.calls) <= 12
        for poll in polls:
            poll.cancel()
        await asyncio.gather(*polls, return_exceptions=True)
        await asyncio.sleep(1)
        with w.taken() as cost:
            await asyncio.sleep(300)
        assert not cost.calls, "nobody waits any more"


@simulated
async def test_no_more_wait_than_there_is_room_for() -> None:
    async with K2vNodes(1) as w:
        polls = [
            asyncio.ensure_future(w.k2v[0].poll(BUCKET, PK, b"a", {}, 600))
            for _ in range(K2V_POLLS_MAX)
        ]
        await asyncio.sleep(1)
        with pytest.raises(Unavailable, match="Too many requests are polling"):
            await w.k2v[0].poll(BUCKET, PK, b"a", {}, 600)
        w.k2v[0].end_polls()
        assert set(await within(1, asyncio.gather(*polls))) == {None}


@simulated
async def test_more_changes_than_a_node_remembers() -> None:
    async with K2vNodes(3) as w:
        poll = asyncio.ensure_future(w.k2v[0].poll(BUCKET, PK, b"a", {}, 300))
        await asyncio.sleep(5)
        w.cut(0)
        await w.put(1, b"a", b"missed")
        many = [Insert(b"pk", b"%d" % n, b"v") for n in range(K2V_CHANGES_MAX + 10)]
        await w.k2v[1].insert(BUCKET, many)
        await asyncio.sleep(2)
        w.heal()
        assert await within(100, poll) is not None


# --- ranges


@NODES
@simulated
async def test_a_range_is_told_once_and_then_only_what_is_new(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        for number in range(30):
            await w.put(number % nodes, b"%02d" % number, b"v")
        first = await poll_range(w, -1, None)
        assert first is not None and list(first.items) == [b"%02d" % n for n in range(30)]
        assert not first.marker.items, "all owners have answered for themselves"
        poll = asyncio.ensure_future(poll_range(w, 0, first.marker))
        await asyncio.sleep(20)
        assert not poll.done()
        item = await w.get(0, b"07")
        await w.put(-1, b"07", None, item.context)
        second = await within(2, poll)
        assert second is not None and [i.values() for i in second.items.values()] == [[None]]
        assert await poll_range(w, -1, second.marker, 5) is None
        again = await within(2, poll_range(w, -1, first.marker))
        assert again is not None and list(again.items) == [b"07"]


@NODES
@simulated
async def test_only_the_range_counts(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        whole = await poll_range(w, 0, None)
        assert whole is not None
        part = K2vRange(prefix=b"b", start=b"b2", end=b"b4")
        poll = asyncio.ensure_future(poll_range(w, 0, whole.marker, wanted=part))
        for name in (b"a", b"b", b"b1", b"b4", b"c"):
            await w.put(0, name, b"v")
        await asyncio.sleep(5)
        assert not poll.done()
        await w.put(0, b"b3", b"v")
        found = await within(2, poll)
        assert found is not None and list(found.items) == [b"b3"]


@simulated
async def test_what_a_silent_owner_stamped_is_told_once() -> None:
    async with K2vNodes(3) as w:
        for number in range(9):
            await w.put(number % 3, b"%d" % number, b"v")
        w.cut(2)
        first = await poll_range(w, 0, None)
        assert first is not None and len(first.items) == 9
        assert sorted(first.marker.items) == [b"2", b"5", b"8"], "it could not say so itself"
        assert await poll_range(w, 1, first.marker, 5) is None
        w.heal()
        await w.put(2, b"2", b"beside")
        second = await within(2, poll_range(w, 0, first.marker))
        assert second is not None and list(second.items) == [b"2"]
        assert not second.marker.items
        assert await poll_range(w, 1, second.marker, 5) is None


@simulated
async def test_what_was_told_is_at_a_quorum() -> None:
    async with K2vNodes(3) as w:
        w.cut(1, 2)
        with pytest.raises(Unavailable):
            await w.put(0, b"a", b"lonely")
        w.heal()
        told = await poll_range(w, 0, None)
        assert told is not None and list(told.items) == [b"a"]
        w.cut(0)
        assert await w.values(1, b"a") == [b"lonely"]


@simulated
async def test_a_range_in_several_messages() -> None:
    async with K2vNodes(3) as w:
        value = bytes(2000)
        many = [Insert(PK, b"%04d" % n, value) for n in range(700)]
        await w.k2v[0].insert(BUCKET, many)
        with w.taken() as cost:
            told = await poll_range(w, 1, None)
        assert told is not None and len(told.items) == 700 and not told.marker.items
        assert sum(call.endpoint == NEWS for call in cost.calls) > 4
        assert len(told.marker.text) < 200
