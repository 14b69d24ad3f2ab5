"""Tests when an exchange counts as the handover of a shard, after which its rows may be dropped."""

from typing import NamedTuple

import pytest

from garage_lite.core.sync.digest import Shard
from garage_lite.core.table.specs import TableGroup
from tests.core.cluster.sync.sample_rows import version
from tests.core.cluster.syncing import Syncing, node_id
from tests.sim.harness.loop import run
from tests.support.waiting import until_async

SHARD = Shard(TableGroup.METADATA, 7)
ROWS = version("photo", 1, where=SHARD.partition)


class Outcome(NamedTuple):
    is_handed_over: bool
    is_complete: bool


async def until_confirmed(w):
    await until_async(lambda: all(one.recovering.confirmed for one in w.sync.values()), 60)


def change_comparisons(w, **fields):
    exchange = w.sync[0].exchange
    compare = exchange.compare

    async def changed(*arguments):
        return (await compare(*arguments))._replace(**fields)

    exchange.compare = changed


async def both_are_intact(w):
    pass


async def the_peer_has_no_digest_yet(w):
    change_comparisons(w, differing={}, unknown=[SHARD])


async def the_peer_has_lost_rows(w):
    change_comparisons(w, recovering={SHARD})


async def this_node_may_have_deleted_rows(w):
    await w.sync[0].recovering.begin("it was restored", stale=True)


@pytest.mark.parametrize(
    ("situation", "expected"),
    [
        (both_are_intact, Outcome(is_handed_over=True, is_complete=True)),
        (the_peer_has_no_digest_yet, Outcome(is_handed_over=False, is_complete=False)),
        (the_peer_has_lost_rows, Outcome(is_handed_over=True, is_complete=False)),
        (this_node_may_have_deleted_rows, Outcome(is_handed_over=False, is_complete=False)),
    ],
)
def test_a_shard_counts_as_handed_over_only_if_the_peer_has_its_rows(situation, expected):
    async def scenario():
        async with Syncing(3) as w:
            await until_confirmed(w)
            await w.plant(0, *ROWS)
            await situation(w)
            worker = w.workers[0]
            lookup = w.members[0].layout.lookup
            worker._pushes.begin(lookup.ack_floor)
            is_complete = await worker._sync(node_id(1), [SHARD])
            is_handed_over = SHARD not in worker._pushes.remaining(lookup, node_id(0))
            assert Outcome(is_handed_over, is_complete) == expected
            assert w.rows(1) == (dict(ROWS) if is_handed_over else {})
            is_asked_again = node_id(1) in worker._unreached
            assert is_asked_again == (situation is the_peer_has_no_digest_yet)

    run(scenario())


def test_equal_rows_prove_nothing_if_the_peer_has_lost_some():
    async def scenario():
        async with Syncing(3) as w:
            await until_confirmed(w)
            await the_peer_has_lost_rows(w)
            assert not await w.workers[0]._sync(node_id(1), [SHARD])

    run(scenario())


def test_a_recovering_node_gets_the_versions_that_its_paxos_recovery_chooses():
    async def scenario():
        async with Syncing(3) as w:

            async def choose_a_version(*_):
                await w.plant(1, *ROWS)

            await until_confirmed(w)
            await w.sync[0].recovering.begin("its disk is new", stale=False)
            w.sync[0].tables.registers.recover_from = choose_a_version
            await w.workers[0]._sync(node_id(1), [SHARD])
            assert w.rows(0) == dict(ROWS)

    run(scenario())


def test_a_write_during_an_exchange_is_sent_in_the_next_pass():
    async def scenario():
        async with Syncing(3) as w:
            exchange = w.sync[0].exchange
            sync_shard = exchange.sync_shard
            later = version("later", 2, where=SHARD.partition)

            async def sync_and_write(*arguments):
                await sync_shard(*arguments)
                await w.plant(0, *later)

            await until_confirmed(w)
            await w.plant(0, *ROWS)
            exchange.sync_shard = sync_and_write
            await w.workers[0]._sync(node_id(1), [SHARD])
            assert w.rows(1) == dict(ROWS + later)

    run(scenario())
