"""Small reads and writes that begin together share quorum rounds, and keep their own outcomes."""

import asyncio

import pytest

from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS
from garage_lite.core.cluster.table.batching import BATCH_SIZE_MAX, BATCHES_MAX, Batcher
from garage_lite.core.cluster.table.service import READ, WRITE
from garage_lite.core.errors import DamagedRow, DiskFull, QuorumNotReached
from garage_lite.core.model.objects import Supersedes
from garage_lite.core.model.rowkeys import object_prefix, object_row
from garage_lite.core.table.schema import Update
from tests.core.cluster.replicas import ROUND_TRIP, Replicas
from tests.core.cluster.rows import BUCKET, ident, inline, simulated, version

KEYS = range(1, 9)
IDS = [ident(key) for key in KEYS]


def prefix(key):
    return object_prefix(BUCKET, b"%d" % key)


def rows(key, number, **options):
    return [version(number, key=b"%d" % key, **options), inline(number)]


def start_write(tables, key):
    def stamped(stamp):
        return [Update(object_row(prefix(key), stamp), version(key).value), inline(key)]

    return asyncio.create_task(tables.active.write_small(prefix(key), ident(key), stamped, ()))


def put_all(tables):
    return asyncio.gather(*[start_write(tables, key) for key in KEYS], return_exceptions=True)


async def current_id(tables, key):
    found = await tables.active.current_version(prefix(key))
    return found and found.id


def get_all(tables):
    return asyncio.gather(*[current_id(tables, key) for key in KEYS], return_exceptions=True)


async def plant(w, nodes, planted):
    for node in nodes:
        await w.members[node].plant(*planted)


async def plant_keys(w):
    await plant(w, range(3), [row for key in KEYS for row in rows(key, key)])


@simulated
async def test_they_cost_the_messages_and_the_record_of_one():
    async with Replicas(3) as w:
        _, records = w.members[1].store.position
        with w.taken() as cost:
            assert not any(await put_all(w[0]))
        assert [call.endpoint for call in cost.calls] == [READ, WRITE, WRITE]
        assert (cost.round_trips, w.members[1].store.position[1] - records) == (2, 1)
        with w.taken() as cost:
            assert await get_all(w[2]) == IDS
        assert (cost.round_trips, len(cost.calls)) == (1, 1)


@simulated
async def test_a_read_does_not_join_a_round_that_has_begun():
    async with Replicas(3) as w:
        await plant_keys(w)
        early = get_all(w[0])
        await asyncio.sleep(0.6 * ROUND_TRIP)
        await plant(w, (1, 2), rows(1, 20))
        assert not early.done()
        assert await get_all(w[0]) == [ident(20), *IDS[1:]]
        assert await early == IDS


@pytest.mark.parametrize("holder", [0, 1])
@simulated
async def test_only_the_key_that_differs_waits_for_its_repair(holder):
    async with Replicas(3) as w:
        await plant_keys(w)
        w.cut(2)
        await plant(w, [holder], newer := rows(1, 20))
        with w.taken() as slow:
            differs = asyncio.create_task(current_id(w[0], 1))
            with w.taken() as fast:
                assert await asyncio.create_task(current_id(w[0], 2)) == ident(2)
            assert await differs == ident(20)
        assert (fast.round_trips, slow.round_trips) == (1, 2)
        assert all(w.members[1 - holder].holds(row.key) for row in newer)


@pytest.mark.parametrize("holders", [(0, 1, 2), (1, 2)])
@simulated
async def test_a_key_with_many_versions_is_read_on_its_own(holders):
    async with Replicas(3) as w:
        for number in range(20, 30):
            await plant(w, holders, rows(1, number, floor=Supersedes.NONE))
        with w.taken() as cost:
            assert await get_all(w[0]) == [ident(29), *[None] * 7]
        assert cost.round_trips == 1 or 0 not in holders


@simulated
async def test_a_recovering_coordinator_does_not_count_its_own_rows():
    async with Replicas(3) as w:
        w.round_trips = {(0, 1): 0.1}
        await plant(w, [2], rows(1, 20))
        w[0].rows.can_serve = lambda key: False
        assert (await get_all(w[0]))[0] == ident(20)


@simulated
async def test_rows_that_were_read_under_an_outdated_layout_do_not_count():
    async with Replicas(4, copies=3, holding=3) as w:
        before = w.members[0].layout.history
        await w.move_to(1, 2, 3)
        await w.finish_moving()
        await w.forget_layout(0, before)
        w.round_trips = {(0, 1): 0.1}
        await plant(w, (2, 3), rows(1, 20))
        assert (await get_all(w[0]))[0] == ident(20)


@simulated
async def test_each_write_is_ordered_after_the_newest_version_of_its_key():
    async with Replicas(3) as w:
        await plant(w, (1, 2), rows(3, 10**15))
        await put_all(w[0])
        assert await get_all(w[1]) == IDS
        assert (await w[0].active.current_version(prefix(4))).timestamp.clock < 2 * 10**15


@pytest.mark.parametrize("node", [0, 1])
@pytest.mark.parametrize("operation", [get_all, put_all])
@simulated
async def test_a_damaged_key_fails_alone(node, operation):
    async with Replicas(3) as w:
        await plant_keys(w)
        w.cut(2)
        read = w.members[node].store.with_prefix

        def damaged(wanted, *arguments, **options):
            if wanted == prefix(1):
                raise DamagedRow
            return read(wanted, *arguments, **options)

        w.members[node].store.with_prefix = damaged
        first, *others = await operation(w[0])
        assert isinstance(first, QuorumNotReached)
        assert others == (IDS[1:] if operation is get_all else [None] * 7)


@simulated
async def test_writes_that_are_sent_again_keep_their_timestamps():
    async with Replicas(3) as w:
        for member in w.members[1:]:
            member.refuse(DiskFull())
        assert {type(outcome) for outcome in await put_all(w[0])} == {DiskFull}
        writes = [call for call in w.calls if call.endpoint == WRITE and call.target == 1]
        batch, *alone = [call.payload[1] for call in writes]
        assert sorted(row for sent in alone for row in sent) == sorted(batch)


@pytest.mark.parametrize("operation", [get_all, put_all])
@simulated
async def test_without_a_quorum_all_fail_within_one_deadline(operation):
    async with Replicas(3) as w:
        w.freeze(1)
        w.freeze(2)
        with w.taken() as cost:
            assert {type(outcome) for outcome in await operation(w[0])} == {QuorumNotReached}
        assert cost.seconds < DEADLINE_SECONDS + 1


@pytest.mark.parametrize("count", [1, len(KEYS)])
@simulated
async def test_a_write_that_is_cancelled_during_the_read_is_not_sent(count):
    async with Replicas(3) as w:
        puts = [start_write(w[0], key) for key in KEYS]
        await asyncio.sleep(ROUND_TRIP / 2)
        for task in puts[:count]:
            task.cancel()
        await asyncio.sleep(5 * ROUND_TRIP)
        assert await get_all(w[1]) == [None] * count + IDS[count:]


@simulated
async def test_the_size_and_the_number_of_batches_are_bounded():
    async def size(key, items):
        return len(items)

    batcher, most = Batcher(size), BATCHES_MAX * BATCH_SIZE_MAX
    sizes = await asyncio.gather(*[batcher.join("key", n) for n in range(most + 1)])
    assert (sizes.count(BATCH_SIZE_MAX), sizes.count(None)) == (most, 1)
