"""Tests on one and several nodes that acknowledged writes are read and concurrent ones are kept."""

from __future__ import annotations

import asyncio

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from garage_lite.core.errors import (
    EntityTooLarge,
    InvalidArgument,
    InvalidToken,
    KeyTooLong,
    NoSuchBucket,
    QuorumNotReached,
    Unavailable,
)
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import (
    K2V_KEY_BYTES_MAX,
    K2V_VALUE_BYTES_MAX,
)
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.k2v import Counts
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.store.k2v.ranges import K2vRange, ResponseBudget, ResponseReservation
from garage_lite.core.store.k2v.service import Insert, ItemFilter
from garage_lite.core.table.schema import Update
from tests.core.cluster.rows import simulated
from tests.core.lone_buckets import lone_buckets
from tests.core.store.k2v.nodes import BUCKET, PK, K2vNodes

NODES = pytest.mark.parametrize("nodes", [1, 3])


@NODES
@simulated
async def test_a_value_is_overwritten_by_a_client_that_has_read_it(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        await w.put(0, b"a", b"one")
        read = await w.get(-1, b"a")
        assert read.values() == [b"one"]
        await w.put(-1, b"a", b"two", read.context)
        assert await w.values(0, b"a") == [b"two"]


@NODES
@simulated
async def test_what_nobody_has_read_stays_beside(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        await asyncio.gather(w.put(0, b"a", b"one"), w.put(-1, b"a", b"two"))
        assert await w.values(0, b"a") == [b"one", b"two"]
        await w.put(0, b"a", None, {})
        assert await w.values(-1, b"a") == [None, b"one", b"two"]
        item = await w.get(0, b"a")
        await w.put(-1, b"a", b"all", item.context)
        assert await w.values(0, b"a") == [b"all"]


@NODES
@simulated
async def test_writes_of_one_batch_are_in_order(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        batch = [Insert(b"pk%d" % (n % 7), b"%03d" % (n % 40), b"%d" % n) for n in range(600)]
        await w.k2v[0].insert(BUCKET, batch)
        index = await w.index(-1)
        assert sum(counts.values for counts in index.values()) == 600
        assert list(index) == [b"pk%d" % n for n in range(7)]
        item = await w.get(-1, b"000", b"pk0")
        assert item.values() == [b"0", b"280", b"560"]


@NODES
@simulated
async def test_limits(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        big = bytes(K2V_VALUE_BYTES_MAX)
        await w.put(0, b"big", big)
        with pytest.raises(EntityTooLarge):
            await w.put(0, b"more", big + b"x")
        with pytest.raises(EntityTooLarge):
            await w.put(0, b"big", b"beside it there is no room")
        item = await w.get(0, b"big")
        await w.put(0, b"big", big[1:], item.context)
        with pytest.raises(KeyTooLong):
            await w.put(0, bytes(K2V_KEY_BYTES_MAX + 1), b"")
        with pytest.raises(KeyTooLong):
            await w.get(0, b"", bytes(K2V_KEY_BYTES_MAX + 1))
        with pytest.raises(InvalidToken):
            await w.put(0, b"a", b"", {7: 1 << 62})
        longest = bytes(K2V_KEY_BYTES_MAX)
        await w.put(0, longest, b"v", pk=longest)
        assert await w.values(-1, longest, longest) == [b"v"]
        with pytest.raises(InvalidArgument, match="limit"):
            await w.k2v[0].items(BUCKET, PK, K2vRange(), ItemFilter(), ResponseReservation(10_000))


@simulated
async def test_nothing_is_written_to_a_bucket_that_is_gone() -> None:
    for nodes in (1, 3):
        async with K2vNodes(nodes) as w:
            row = Update(
                catalog_row(Table.BUCKET, BUCKET), Bucket(BUCKET, 1, deleted=True).encode()
            )
            await w[0].write([row])
            for node in range(nodes):
                with pytest.raises(NoSuchBucket):
                    await w.put(node, b"a", b"v")


@NODES
@simulated
async def test_a_bucket_with_items_is_not_empty(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        buckets = lone_buckets(
            w[0], w.members[0].clock, w.members[0].entropy, holds_items=w.k2v[0].holds_any
        )
        assert not await w.k2v[0].holds_any(BUCKET)
        await w.put(0, b"a", b"v")
        assert await w.k2v[-1].holds_any(BUCKET)
        assert not await w.k2v[-1].holds_any(BucketId(bytes(32)))
        with pytest.raises(Exception, match="K2V items"):
            await buckets.delete(BUCKET)
        assert await w.k2v[0].delete(BUCKET, PK, K2vRange()) == 1
        assert not await w.k2v[0].holds_any(BUCKET)


def test_big_answers_share_their_room() -> None:
    rooms = ResponseBudget(10)
    with rooms.reserve() as one, rooms.reserve() as other:
        one.take(6)
        with pytest.raises(Unavailable):
            other.take(5)
        one.take(-2)
        other.take(5)
    with rooms.reserve() as later:
        later.take(10)
    with pytest.raises(InvalidArgument):
        ResponseReservation(3).take(4)


# --- assigning timestamps, which a replica must never reuse


@simulated
async def test_a_node_that_holds_nothing_asks_an_owner() -> None:
    async with K2vNodes(4, copies=3, holding=3) as w:
        await w.put(3, b"a", b"one")
        item = await w.get(3, b"a")
        w.cut(0)
        await w.put(3, b"a", b"two", item.context)
        w.heal()
        w.freeze(1)
        await w.put(3, b"a", b"beside")
        assert await w.values(3, b"a") == [b"beside", b"two"]
        with pytest.raises(EntityTooLarge):
            await w.put(3, b"a", bytes(K2V_VALUE_BYTES_MAX))
        w.cut(0, 2)
        with pytest.raises(QuorumNotReached):
            await w.put(3, b"a", b"nobody")


@simulated
async def test_stamps_go_on_after_a_restart() -> None:
    async with K2vNodes(3) as w:
        await w.put(0, b"a", b"one")
        w.members[0].clock.skew_us = -(10**9)  # the clock also moves backwards
        await w.restart(0)
        await w.put(0, b"a", b"two")
        (writes,) = w.held(0, b"a").writes.values()
        assert [one.value for one in writes.kept] == [b"one", b"two"]


@simulated
async def test_a_node_that_lost_its_rows_stamps_under_another_id() -> None:
    async with K2vNodes(3) as w:
        await w.put(0, b"a", b"one")
        w.members[0].clock.skew_us = -(10**9)
        await w.restart(0, empty=True)
        await w.put(0, b"a", b"two")
        item = await w.get(1, b"a")
        assert len(item.writes) == 2 and sorted(map(repr, item.values())) == ["b'one'", "b'two'"]
        await w.recovering[0].begin("the test says so", stale=False)
        await w.put(0, b"a", b"three")
        assert len((await w.get(1, b"a")).writes) == 3
        await w.put(0, b"a", b"four")
        assert len((await w.get(1, b"a")).writes) == 3


@simulated
async def test_a_made_up_token_costs_nobody_a_later_write() -> None:
    async with K2vNodes(3) as w:
        await w.put(0, b"a", b"one")
        ((identity, time),) = (await w.get(0, b"a")).context.items()
        await w.put(1, b"a", b"two", {identity: time + 10**12})
        await w.put(0, b"a", b"three")
        await w.put(2, b"a", b"four", {identity: time})
        assert await w.values(1, b"a") == [b"four", b"three", b"two"]


@simulated
async def test_what_one_replica_knows_alone_is_read_for_good_or_not_at_all() -> None:
    async with K2vNodes(3) as w:
        w.cut(1, 2)
        with pytest.raises(QuorumNotReached):
            await w.put(0, b"a", b"lonely")
        w.heal()
        if await w.values(0, b"a") == [b"lonely"]:
            w.cut(0)
            assert await w.values(1, b"a") == [b"lonely"]


# --- ranges


@NODES
@simulated
async def test_pages_forwards_and_backwards(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        names = [b"a", b"b1", b"b2", b"b\xc3\xa9", b"c"]
        await w.k2v[0].insert(BUCKET, [Insert(PK, name, b"v") for name in names])
        assert await w.names(-1) == names
        assert await w.names(-1, K2vRange(reverse=True)) == names[::-1]
        assert await w.names(-1, K2vRange(prefix=b"b")) == names[1:4]
        assert await w.names(-1, K2vRange(prefix=b"b", reverse=True)) == names[3:0:-1]
        assert await w.names(-1, K2vRange(start=b"b2", end=b"c")) == names[2:4]
        assert await w.names(-1, K2vRange(start=b"b2", end=b"a", reverse=True)) == [b"b2", b"b1"]
        assert await w.names(-1, K2vRange(start=b"c", end=b"a")) == []
        page = await w.k2v[0].items(
            BUCKET, PK, K2vRange(limit=2), ItemFilter(), ResponseReservation()
        )
        assert [name for name, _ in page.entries] == names[:2] and page.next_start == b"b2"
        page = await w.k2v[0].items(
            BUCKET, PK, K2vRange(limit=4, reverse=True), ItemFilter(), ResponseReservation()
        )
        assert [name for name, _ in page.entries] == names[:0:-1] and page.next_start == b"a"
        page = await w.k2v[0].items(
            BUCKET, PK, K2vRange(limit=5), ItemFilter(), ResponseReservation()
        )
        assert page.next_start is None
        with pytest.raises(InvalidArgument):
            await w.names(0, K2vRange(prefix=b"b", start=b"c"))


@NODES
@simulated
async def test_kinds_of_items(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        await w.put(0, b"plain", b"v")
        for value in (b"v1", b"v2"):
            await w.put(0, b"torn", value)
        await w.put(0, b"gone", b"v")
        await w.put(0, b"gone", None, (await w.get(0, b"gone")).context)
        assert await w.names(-1) == [b"plain", b"torn"]
        assert await w.names(-1, kind=ItemFilter(conflicts_only=True)) == [b"torn"]
        assert await w.names(-1, kind=ItemFilter(tombstones=True)) == [b"gone", b"plain", b"torn"]
        assert await w.index(0) == {PK: Counts(entries=2, conflicts=1, values=3, total_bytes=5)}
        assert await w.k2v[0].delete(BUCKET, PK, K2vRange(prefix=b"t")) == 1
        assert await w.k2v[0].delete(BUCKET, PK, K2vRange()) == 1
        assert await w.names(-1, kind=ItemFilter(tombstones=True)) == [b"gone", b"plain", b"torn"]
        assert await w.index(0) == {}


@NODES
@simulated
async def test_the_index_has_pages_too(nodes: int) -> None:
    async with K2vNodes(nodes) as w:
        names = sorted([b"", b"\x00", b"\x00\x01", b"a", b"a\x00", b"a\x00b", b"ab", b"b"])
        await w.k2v[0].insert(BUCKET, [Insert(name, b"sk", b"v") for name in names])
        assert list(await w.index(-1)) == names
        assert list(await w.index(-1, K2vRange(reverse=True))) == names[::-1]
        assert list(await w.index(-1, K2vRange(prefix=b"a"))) == names[3:7]
        assert list(await w.index(-1, K2vRange(prefix=b"a", reverse=True))) == names[6:2:-1]
        assert list(await w.index(-1, K2vRange(start=b"a\x00", end=b"b"))) == names[4:7]
        backwards = K2vRange(start=b"a\x00", end=b"\x00", reverse=True)
        assert list(await w.index(-1, backwards)) == [b"a\x00", b"a", b"\x00\x01"]
        page = await w.k2v[0].index(BUCKET, K2vRange(limit=3), ResponseReservation())
        assert len(page.entries) == 3 and page.next_start == names[3]


@pytest.mark.tier("medium")
@settings(max_examples=25)
@given(
    st.lists(st.text("ab\0é", max_size=3), max_size=12, unique=True),
    st.none() | st.text("ab\0é", max_size=2),
    st.none() | st.text("ab\0é", max_size=3),
    st.none() | st.text("ab\0é", max_size=3),
    st.none() | st.integers(0, 4),
    st.booleans(),
)
def test_ranges_are_what_a_sorted_list_says(
    texts: list[str],
    prefix: str | None,
    start: str | None,
    end: str | None,
    limit: int | None,
    reverse: bool,
) -> None:
    names = sorted(text.encode() for text in texts)

    def raw(text: str | None) -> bytes | None:
        return None if text is None else text.encode()

    if start is not None:
        start = (prefix or "") + start
    wanted = K2vRange(raw(prefix), raw(start), raw(end), limit, reverse)

    def inside(name: bytes) -> bool:
        first, last = raw(start), raw(end)
        if not name.startswith(raw(prefix) or b""):
            return False
        if reverse:
            return (first is None or name <= first) and (last is None or name > last)
        return (first is None or name >= first) and (last is None or name < last)

    expected = sorted(filter(inside, names), reverse=reverse)

    @simulated
    async def main() -> None:
        async with K2vNodes(1) as w:
            await w.k2v[0].insert(BUCKET, [Insert(PK, name, b"v") for name in names])
            await w.k2v[0].insert(BUCKET, [Insert(name, b"sk", b"v") for name in names])
            page = await w.k2v[0].items(BUCKET, PK, wanted, ItemFilter(), ResponseReservation())
            found = [name for name, _ in page.entries]
            assert found == (expected if limit is None else expected[:limit])
            left = [] if limit is None else expected[limit:]
            assert page.next_start == (left[0] if left else None)
            index = await w.index(0, K2vRange(raw(prefix), raw(start), raw(end), None, reverse))
            index.pop(PK, None)
            assert list(index) == expected

    main()
