"""Tests of reading the counters of many buckets at once."""

from __future__ import annotations

import pytest

from garage_lite.core.cluster import counters
from garage_lite.core.cluster.counters import read_many_counters
from garage_lite.core.cluster.table.service import READ, ReadOp
from garage_lite.core.errors import QuorumNotReached
from garage_lite.core.ids import BucketId
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.rowkeys import counter_row
from tests.core.cluster.replicas import Replicas
from tests.sim.harness.loop import run

BUCKETS = [BucketId(bytes([number * 4]) * 32) for number in range(60)]
EXPECTED = {bucket: Counters(bucket[0], 10 * bucket[0]) for bucket in BUCKETS}
"""The first bucket is empty, and has no row."""


async def plant_counters(w: Replicas) -> None:
    """Store each bucket's counters on a write quorum. The third replica lags."""
    for member in w.members:
        rows = {
            counter_row(bucket): EXPECTED[bucket].encode()
            for bucket in BUCKETS[1:]
            if member.number in w.holders(counter_row(bucket))[:2]
        }
        await member.store.commit(list(rows.items()))


async def round_trips(w: Replicas, by: int) -> float:
    with w.taken() as cost:
        assert await read_many_counters(w[by], BUCKETS) == EXPECTED
    # Every release serves these requests.
    assert {(call.endpoint, call.payload[1]) for call in cost.calls} == {(READ, ReadOp.GET)}
    return cost.round_trips


@pytest.mark.tier("medium")
def test_each_replica_gets_one_request_whatever_one_node_does(monkeypatch) -> None:
    async def scenario() -> None:
        async with Replicas(6, copies=3, holding=5) as w:
            await plant_counters(w)
            for by, peers in ((0, [1, 2, 3, 4]), (5, [0, 1, 2, 3, 4])):
                w.calls.clear()
                assert await round_trips(w, by) == 1
                assert sorted(call.target for call in w.calls) == peers
            monkeypatch.setattr(counters, "KEYS_PER_REQUEST", 7)
            w.cut(1)
            assert await round_trips(w, 0) == 1
            w.heal()
            w.freeze(1)
            assert await round_trips(w, 0) == 1
            w.thaw(1)
            w[1].rows.can_serve = lambda key: False
            assert [await round_trips(w, by) for by in (0, 1)] == [1, 1]
            w[1].rows.can_serve = lambda key: True
            await w.members[1].damage()
            assert [await round_trips(w, by) for by in (0, 1)] == [1, 1]

    run(scenario())


def test_unknown_counters_are_an_error_and_not_zero() -> None:
    async def scenario() -> None:
        async with Replicas(3) as w:
            await plant_counters(w)
            w[1].rows.can_serve = lambda key: key != counter_row(BUCKETS[1])
            w[2].rows.can_serve = lambda key: key != counter_row(BUCKETS[2])
            assert await round_trips(w, 0) <= 4  # Each shard still has a quorum.
            w.cut(2)
            with pytest.raises(QuorumNotReached):
                await read_many_counters(w[0], BUCKETS)
            w.cut(1)
            with pytest.raises(QuorumNotReached):
                await read_many_counters(w[0], BUCKETS)
            assert await read_many_counters(w[0], []) == {}

    run(scenario())


def test_a_layout_change_moves_the_read_when_the_rows_have_moved() -> None:
    async def scenario() -> None:
        async with Replicas(5, copies=3, holding=3) as w:
            await plant_counters(w)
            old = w.members[0].layout.history
            await w.move_to(2, 3, 4)
            assert [await round_trips(w, by) for by in (0, 4)] == [1, 1]
            for member in w.members[2:]:
                await member.store.commit([(counter_row(b), EXPECTED[b].encode()) for b in BUCKETS])
            await w.members[0].store.commit([(counter_row(BUCKETS[1]), Counters(99).encode())])
            await w.finish_moving()
            await w.forget_layout(0, old)
            assert await round_trips(w, 0) == 2

    run(scenario())
