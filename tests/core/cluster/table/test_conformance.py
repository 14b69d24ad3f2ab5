"""Both implementations of `Tables` keep its contracts: each case runs on one node and on three."""

import asyncio

import pytest

from garage_lite.core.cluster.table.version_changes import AddVersion, RemoveVersion
from garage_lite.core.errors import NoSuchBucket, PreconditionFailed
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import Supersedes, VersionKind, live_versions
from garage_lite.core.model.rowkeys import (
    TIMESTAMP_BYTES,
    Table,
    after_prefix,
    catalog_row,
    in_bucket,
    object_prefix,
    object_row,
    partition_of_row,
    pending_row,
)
from garage_lite.core.table.preconditions import Precondition, PreconditionKind, bucket_exists
from garage_lite.core.table.prefix_skip import Delimiter
from garage_lite.core.table.schema import Update
from tests.core.cluster.replicas import Replicas, node_id
from tests.core.cluster.rows import (
    BUCKET,
    PREFIX,
    decoded,
    ident,
    removed,
    simulated,
    small,
    version,
)

on_one_and_on_three = pytest.mark.parametrize("nodes", [1, 3])


def kept(number):
    """Return the row of a version that supersedes nothing."""
    return version(number, floor=Supersedes.NONE, kind=VersionKind.BLOCKS)


def add_if_absent(number):
    def check(alive, new):
        if alive:
            raise PreconditionFailed

    return AddVersion(decoded([kept(number)])[0], check)


def remove(number, *, allowed=True):
    def choose(alive, named):
        found = next((one for one in (*alive, *named) if one.id == ident(number)), None)
        if found is not None and not allowed:
            raise PreconditionFailed
        return found

    return RemoveVersion(bytes([number]) * TIMESTAMP_BYTES, [kept(number).key], choose)


async def live_ids(tables, named=()):
    return [one.id for one in live_versions(decoded(await tables.versions(PREFIX, named)))]


@on_one_and_on_three
@simulated
async def test_exactly_one_of_several_creations_wins(nodes):
    async with Replicas(nodes) as w:
        racers = [w[n % nodes].active.compare_and_set(PREFIX, add_if_absent(n)) for n in range(6)]
        outcomes = await asyncio.gather(*racers, return_exceptions=True)
        (winner,) = [one for one in outcomes if not isinstance(one, PreconditionFailed)]
        assert await live_ids(w[0]) == [winner.id]


@on_one_and_on_three
@simulated
async def test_a_new_version_is_ordered_after_one_from_the_future(nodes):
    async with Replicas(nodes) as w:
        await w[0].write([kept(10**12)])
        function = AddVersion(decoded([kept(1)])[0], lambda alive, new: None)
        await w[0].active.compare_and_set(PREFIX, function)
        assert (await live_ids(w[0]))[0] == ident(1)


@on_one_and_on_three
@simulated
async def test_the_removal_of_an_old_version_can_depend_on_that_version(nodes):
    async with Replicas(nodes) as w:
        await w[0].write([kept(number) for number in range(1, 100)], new=False)
        oldest = [kept(1).key]
        with pytest.raises(PreconditionFailed):
            await w[0].active.compare_and_set(PREFIX, remove(1, allowed=False))
        assert ident(1) in await live_ids(w[0], oldest)
        assert (await w[0].active.compare_and_set(PREFIX, remove(1))).id == ident(1)
        assert ident(1) not in await live_ids(w[0], oldest)
        assert await w[0].active.compare_and_set(PREFIX, remove(200)) is None


async def scanned(tables, prefix):
    batches = tables.scan(prefix, after_prefix(prefix))
    return [row async for batch in batches for row in zip(*batch, strict=True)]


@on_one_and_on_three
@simulated
async def test_every_read_returns_what_another_node_wrote(nodes):
    async with Replicas(nodes) as w:
        tables, (new, old) = w[nodes - 1], [kept(2), kept(1)]
        assert await tables.active.current_version(PREFIX) is None
        await w[0].write([old])
        assert (await tables.active.current_version(PREFIX)).id == ident(1)
        await w[0].write([new])
        assert (await tables.active.current_version(PREFIX)).id == ident(2)
        assert await tables.get(old.key) == await tables.active.get_latest(old.key) == old.value
        assert await tables.get(kept(3).key) is None
        assert await tables.with_prefix(PREFIX) == await scanned(tables, PREFIX) == [new, old]
        assert await tables.versions(PREFIX, [old.key]) == [new, old]
        assert await tables.active.scan_all_replicas(PREFIX, old.key, ()) == [new]
        found = await tables.active.lookup_versions(BUCKET, [], [new.key, old.key])
        assert found == {PREFIX: [new, old]}
        assert not tables.active.known_absent(old.key)
        start = in_bucket(Table.OBJECT, BUCKET)
        read = tables.listing_reader(10)
        runs = await read(start, after_prefix(start), Delimiter(0, b"", True), 10)
        assert [key for one in runs for key in one.keys] == [new.key, old.key]


@on_one_and_on_three
@simulated
async def test_an_optional_read_is_right_or_declined(nodes):
    async with Replicas(nodes) as w:
        await w[0].write([kept(1)])
        active = w[0].active
        assert await active.versions_if_local(PREFIX) in (None, [kept(1)])
        assert active.peek_versions(PREFIX) in (None, decoded([kept(1)]))
        task = active.read_ahead(lambda: w[0].get(kept(1).key))
        assert task is None or await task == kept(1).value
        assert await active.read_each(w[0].get, [kept(2).key, kept(1).key]) == [None, kept(1).value]


@on_one_and_on_three
@simulated
async def test_each_plain_write_is_ordered_after_the_previous_one(nodes):
    def rows(stamp):
        return [Update(object_row(PREFIX, stamp), kept(1).value)]

    async with Replicas(nodes) as w:
        for number in range(9, 0, -1):
            tables = w[number % nodes]
            if number % 2:
                await tables.active.write_small(PREFIX, ident(number), rows, ())
            else:
                above = await tables.clock_to_exceed(PREFIX)
                await tables.write(rows(tables.active.version_timestamp(above, ident(number))))
            assert (await w[0].active.current_version(PREFIX)).id == ident(number)


@on_one_and_on_three
@simulated
async def test_a_write_that_is_rejected_changes_nothing(nodes):
    def refuse():
        raise PreconditionFailed

    async with Replicas(nodes) as w:
        gone = Bucket(BUCKET, 0, deleted=True)
        await w[0].write([Update(catalog_row(Table.BUCKET, BUCKET), gone.encode())])
        await asyncio.sleep(1)
        checks = (bucket_exists(BUCKET),)
        with pytest.raises(PreconditionFailed):
            await w[0].write([kept(1)], refuse)
        for write in (
            lambda: w[0].write([kept(1)], checks=checks),
            lambda: w[0].active.write_small(PREFIX, ident(1), lambda stamp: [kept(1)], checks),
            lambda: w[0].active.write_local_first(lambda: [kept(1)], checks, False),
            lambda: w[0].active.compare_and_set(PREFIX, add_if_absent(1), checks),
        ):
            with pytest.raises(NoSuchBucket):
                await write()
        assert await w[0].active.scan_all_replicas(PREFIX, after_prefix(PREFIX), ()) == []


@on_one_and_on_three
@simulated
async def test_computed_rows_reach_a_quorum(nodes):
    async with Replicas(nodes) as w:
        await w[0].active.write_local_first(lambda: [kept(1)], (), False)
        assert sum(bool(one.holds(kept(1).key)) for one in w.members) > nodes / 2


@on_one_and_on_three
@simulated
async def test_a_rewrite_changes_a_version_but_does_not_bring_it_back(nodes):
    async with Replicas(nodes) as w:
        await w[0].write(small(1))
        (stored,) = decoded([version(1)])
        changed = stored._replace(attributes=stored.attributes.set("tags", {"a": "b"}, 1))
        assert await w[0].active.rewrite_version(PREFIX, changed)
        assert (await w[nodes - 1].active.current_version(PREFIX)).attributes == changed.attributes
        await w[0].write([removed(version(1))])
        await w[0].active.rewrite_version(PREFIX, changed)
        assert await live_ids(w[0]) == []


@on_one_and_on_three
@simulated
async def test_a_fence_is_stored_wherever_a_commit_could_be_half_applied(nodes):
    async with Replicas(nodes) as w:
        key = pending_row(BUCKET, ident(1))
        fence = Update(key, Pending(PendingState.FENCED, 1, node_id(0), b"boot").encode())
        await w[0].active.fence(fence, Precondition(PreconditionKind.NOT_DONE, key))
        assert await w[0].get(key) == (None if nodes == 1 else fence.value)


@on_one_and_on_three
@simulated
async def test_the_replicas_of_a_row_agree_on_who_they_are(nodes):
    async with Replicas(nodes) as w:
        everyone = {node_id(number) for number in range(nodes)}
        for number in range(nodes):
            active = w[number].active
            assert set(active.replicas(PREFIX)) == set(active.write_replicas(PREFIX)) == everyone
            assert active.stores(partition_of_row(PREFIX))
        assert sum(w[number].is_first_replica(PREFIX) for number in range(nodes)) == 1


@simulated
async def test_the_implementation_follows_a_node_that_joins_a_cluster_and_is_left_alone():
    async with Replicas(2, 1, holding=1) as w:

        async def is_decided_by_paxos(key):
            prefix = object_prefix(BUCKET, key)
            return bool((await w[0].active.compare_and_set(prefix, add_if_absent(1))).ballot)

        assert w[0].single_node and not await is_decided_by_paxos(b"alone")
        await w.move_to(0, 1)
        assert not w[0].single_node and await is_decided_by_paxos(b"joined")
        await w.finish_moving()
        await w.move_to(0)
        await w.finish_moving()
        assert w[0].single_node and not await is_decided_by_paxos(b"alone again")


@simulated
async def test_a_cached_version_is_not_used_after_the_node_has_joined_a_cluster():
    async with Replicas(2, 1, holding=1) as w:
        await w[0].write([kept(1)])
        assert (await w[0].active.current_version(PREFIX)).id == ident(1)
        await w.move_to(1)
        await w.finish_moving()
        await w[1].write([kept(2)])
        assert w.members[0].holds(kept(2).key) is None
        assert (await w[0].active.current_version(PREFIX)).id == ident(2)
