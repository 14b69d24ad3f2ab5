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
            await until_async(lambda: all(one.recovering.confirmed for one in w.sync.values()), 60)
            await w.plant(0, *ROWS)
            await situation(w)
            worker = w.workers[0]
            lookup = w.members[0].layout.lookup
            worker._pushes.begin(lookup.ack_floor)
            is_complete = await worker._sync(node_id(1), [SHARD])
            is_handed_over = SHARD not in worker._pushes.remaining(lookup, node_id(0))
            assert Outcome(is_handed_over, is_complete) == expected
            assert w.rows(1) == (dict(ROWS) if is_handed_over else {})

    run(scenario())
