"""Tests that a write that changes nothing waits for the rows on which its result rests."""

import asyncio

import pytest

from tests.core.table.sample_versions import put, version
from tests.core.workers.block.block_node import Node
from tests.sim.harness.loop import run

SYNCED = put(version(1), b"synced")
UNSYNCED = put(version(2), b"unsynced")


def accept():
    pass


@pytest.mark.parametrize(
    ("changes", "guard", "waits"),
    [
        pytest.param([], accept, True, id="a guard may have read any row"),
        pytest.param(UNSYNCED, None, True, id="it repeats the unsynced write"),
        pytest.param(SYNCED, None, False, id="it repeats a durable write"),
    ],
)
def test_a_write_beside_one_that_is_not_durable_yet(changes, guard, waits):
    async def scenario():
        replica = (await Node.open()).replica
        await replica.apply(SYNCED, 1, guard=None, deletes_only=False)
        other_write = replica.store.commit(UNSYNCED)
        await replica.apply(changes, 1, guard, deletes_only=False)
        assert (replica.durable.get(UNSYNCED[0].key) is not None) == waits
        await other_write

    run(scenario())


def test_no_other_write_comes_between_a_guard_and_its_changes():
    async def scenario():
        replica = (await Node.open()).replica
        rows = put(version(3), b"contested")
        seen = []

        def guard():
            seen.append(replica.latest.get(rows[0].key))

        writes = [replica.apply(rows, 1, guard, deletes_only=False) for _ in range(2)]
        await asyncio.gather(replica.store.commit(UNSYNCED), *writes)
        assert seen == [None, rows[0].value]

    run(scenario())
