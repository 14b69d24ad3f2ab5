"""Tests anti-entropy for K2V items, and garbage collection of their tombstones."""

from __future__ import annotations

import asyncio

from garage_lite.core.model.k2v import Counts, Item
from garage_lite.core.model.rowkeys import k2v_counter_row, k2v_prefix
from garage_lite.core.table.schema import Update
from garage_lite.core.table.tombstones import STAGGER_US
from garage_lite.core.table.write_batch import TOMBSTONE_DELAY_MS
from tests.core.cluster.rows import simulated
from tests.core.cluster.syncing import Syncing
from tests.core.store.k2v.nodes import BUCKET, PK

PREFIX = k2v_prefix(BUCKET, PK)
LATER_MS = 3 * STAGGER_US // 1000
FIRST = Item().with_write(1, 5, b"value", {})
DELETED = FIRST.with_write(2, 6, None, FIRST.context)


def counted(w: Syncing, node: int) -> Counts | None:
    row = w.members[node].holds(k2v_counter_row(PREFIX))
    return None if row is None else Counts.decode(row)


async def plant(w: Syncing, node: int, name: bytes, item: Item) -> None:
    await w.members[node].plant(Update(PREFIX + name, item.encode()))


@simulated
async def test_replicas_tell_each_other_what_they_have_missed() -> None:
    async with Syncing(3) as w:
        await asyncio.sleep(1)
        beside = Item().with_write(2, 7, b"beside", {})
        await plant(w, 0, b"a", FIRST)
        await plant(w, 1, b"a", beside)
        await w.rounds()
        for node in range(3):
            row = w.members[node].holds(PREFIX + b"a")
            assert row == FIRST.merge(beside).encode()
            assert counted(w, node) == Counts(1, 1, 2, 11)


@simulated
async def test_a_deleted_item_is_forgotten_by_all_when_its_day_has_passed() -> None:
    async with Syncing(3) as w:
        await asyncio.sleep(1)
        for node in range(3):
            await plant(w, node, b"a", FIRST)
            await plant(w, node, b"b", FIRST)
        for node in (0, 2):
            await plant(w, node, b"a", DELETED)
        await w.sweep()
        assert w.members[0].holds(PREFIX + b"a") == DELETED.encode()
        w.pass_time(TOMBSTONE_DELAY_MS + LATER_MS)
        await w.sweep()
        w.pass_time(LATER_MS)
        await w.sweep()
        for node in range(3):
            assert w.members[node].holds(PREFIX + b"a") is None
            assert w.members[node].holds(PREFIX + b"b") == FIRST.encode()
            assert counted(w, node) == Counts(1, 0, 1, 5)


@simulated
async def test_a_write_to_a_deleted_item_keeps_it() -> None:
    async with Syncing(3) as w:
        await asyncio.sleep(1)
        for node in range(3):
            await plant(w, node, b"a", DELETED)
        await plant(w, 1, b"a", Item().with_write(1, 9, b"new", {}))
        w.pass_time(TOMBSTONE_DELAY_MS + LATER_MS)
        await w.sweep()
        w.pass_time(LATER_MS)
        await w.sweep()
        row = w.members[1].holds(PREFIX + b"a")
        assert row is not None and Item.decode(row).values() == [b"new", None]
