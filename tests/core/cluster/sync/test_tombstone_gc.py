"""Tests that tombstones are collected once all replicas have them, and deleted rows stay
deleted.
"""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.tombstones import RETRY_US, STAGGER_US
from garage_lite.core.table.write_batch import TOMBSTONE_DELAY_MS
from tests.core.cluster.sync.sample_rows import bucket_in, deletion, reference, version
from tests.core.cluster.syncing import Syncing, node_id
from tests.sim.harness.loop import run

DAY_MS = 86_400_000
LATER_MS = 3 * STAGGER_US // 1000


def queued(w: Syncing, node: int) -> int:
    start, end = bytes((Table.TOMBSTONE,)), bytes((Table.TOMBSTONE + 1,))
    return sum(len(keys) for keys, _ in w.members[node].store.scan(start, end))


async def write_and_delete(w: Syncing) -> None:
    await asyncio.sleep(1)
    await w[0].write(version("k", 1))
    await w[0].write([reference(5)])
    await w[0].write(deletion("k", 2))
    await w[0].write([reference(5, deleted=True)])
    await asyncio.sleep(1)


def test_i26_i29_tombstones_are_forgotten_by_all_when_their_day_has_passed() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            await write_and_delete(w)
            await w.sweep()
            assert len(w.rows(0)) == 2 and not w.differing()
            w.pass_time(TOMBSTONE_DELAY_MS + LATER_MS)
            await w.sweep()
            w.pass_time(LATER_MS)
            await w.sweep()
            assert [w.rows(node) for node in range(3)] == [{}, {}, {}]
            assert [queued(w, node) for node in range(3)] == [0, 0, 0]

    run(main())


def test_i26_a_replica_that_missed_the_deletion_holds_it_before_it_is_forgotten() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            await asyncio.sleep(1)
            for node in range(3):
                await w.members[node].replica.apply(
                    version("k", 1), w.members[0].now_ms(), None, False
                )
            for node in (0, 1):
                await w.members[node].replica.apply(
                    deletion("k", 2), w.members[0].now_ms(), None, False
                )
            w.pass_time(TOMBSTONE_DELAY_MS + LATER_MS)
            await w.sweep()
            w.pass_time(LATER_MS)
            await w.sweep()
            assert [w.rows(node) for node in range(3)] == [{}, {}, {}]

    run(main())


def test_i26_an_owner_that_is_away_for_a_while_is_waited_for() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            await write_and_delete(w)
            w.cut(2)
            w.pass_time(TOMBSTONE_DELAY_MS + LATER_MS)
            await w.sweep(0, 1)
            w.pass_time(6 * DAY_MS)
            await w.sweep(0, 1)
            assert len(w.rows(0)) == len(w.rows(1)) == 2
            w.heal()
            await asyncio.sleep(3)
            w.pass_time(RETRY_US // 1000 + LATER_MS)
            await w.sweep()
            assert [w.rows(node) for node in range(3)] == [{}, {}, {}]
            assert w.sync[2].recovering.reason is None

    run(main())


@pytest.mark.tier("medium")
def test_i27_an_owner_that_was_cut_off_for_a_year_is_only_behind() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            await write_and_delete(w)
            await w[0].write(version("later", 3))
            await w.rounds(seconds=30)
            w.cut(2)
            await asyncio.sleep(20)
            await w[0].write(deletion("later", 4))
            await asyncio.sleep(1)
            before = [w.rows(node) for node in range(3)]
            for _ in range(2):
                w.pass_time(183 * DAY_MS)
                await w.sweep()
            assert [w.rows(node) for node in range(3)] == before
            w.heal()
            await asyncio.sleep(3)
            assert [w.sync[node].recovering.round for node in range(3)] == [0, 0, 0]
            await w.sweep()
            assert [w.rows(node) for node in range(3)] == [{}, {}, {}]

    run(main())


def test_waiting_for_an_owner_writes_nothing() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            await write_and_delete(w)
            w.cut(2)
            w.pass_time(30 * DAY_MS)
            await w.sweep(0, 1)
            before = [member.store.position for member in w.members[:2]]
            for _ in range(3):
                w.pass_time(DAY_MS)
                await w.sweep(0, 1)
            assert [member.store.position for member in w.members[:2]] == before
            assert queued(w, 0) == queued(w, 1) == 2

    run(main())


@pytest.mark.tier("medium")
def test_an_absent_node_holds_back_only_its_own_partitions() -> None:
    async def main() -> None:
        async with Syncing(4, copies=3) as w:
            await asyncio.sleep(1)
            w.cut(3)
            lookup = w.members[0].layout.lookup
            own, other = (
                next(n for n in range(256) if lookup.holds(node_id(3), bucket_in(n)[0]) is holds)
                for holds in (True, False)
            )
            for number in range(150):
                await w[0].write(deletion(f"k{number}", 2, where=own))
            await w[0].write(deletion("k", 2, where=other))
            for _ in range(2):
                w.pass_time(TOMBSTONE_DELAY_MS + LATER_MS)
                await w.sweep(0, 1, 2)
            left = {key for node in range(3) for key in w.rows(node)}
            assert len(left) == 150 and {key[1] for key in left} == {own}

    run(main())
