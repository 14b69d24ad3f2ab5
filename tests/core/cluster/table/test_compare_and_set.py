"""`TableCoordinator.compare_and_set` behaves the same on one node and in a cluster."""

import asyncio

import pytest

from garage_lite.core.cluster.table.version_changes import AddVersion, RemoveVersion
from garage_lite.core.errors import PreconditionFailed
from garage_lite.core.model.objects import Supersedes, VersionKind, live_versions
from garage_lite.core.model.rowkeys import TIMESTAMP_BYTES
from tests.core.cluster.replicas import Replicas
from tests.core.cluster.rows import PREFIX, decoded, ident, version
from tests.sim.harness.loop import run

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
def test_exactly_one_of_several_creations_wins(nodes):
    async def main():
        async with Replicas(nodes) as w:
            racers = [w[n % nodes].compare_and_set(PREFIX, add_if_absent(n)) for n in range(6)]
            outcomes = await asyncio.gather(*racers, return_exceptions=True)
            (winner,) = [one for one in outcomes if not isinstance(one, PreconditionFailed)]
            assert await live_ids(w[0]) == [winner.id]

    run(main())


@on_one_and_on_three
def test_a_new_version_is_ordered_after_one_from_the_future(nodes):
    async def main():
        async with Replicas(nodes) as w:
            await w[0].write([kept(10**12)])
            function = AddVersion(decoded([kept(1)])[0], lambda alive, new: None)
            await w[0].compare_and_set(PREFIX, function)
            assert (await live_ids(w[0]))[0] == ident(1)

    run(main())


@on_one_and_on_three
def test_the_removal_of_an_old_version_can_depend_on_that_version(nodes):
    async def main():
        async with Replicas(nodes) as w:
            await w[0].write([kept(number) for number in range(1, 100)], new=False)
            oldest = [kept(1).key]
            with pytest.raises(PreconditionFailed):
                await w[0].compare_and_set(PREFIX, remove(1, allowed=False))
            assert ident(1) in await live_ids(w[0], oldest)
            assert (await w[0].compare_and_set(PREFIX, remove(1))).id == ident(1)
            assert ident(1) not in await live_ids(w[0], oldest)
            assert await w[0].compare_and_set(PREFIX, remove(200)) is None

    run(main())


def test_the_implementation_follows_a_node_that_joins_a_cluster():
    async def main():
        async with Replicas(2, 1, holding=1) as w:
            assert w[0].single_node
            first = await w[0].compare_and_set(PREFIX, add_if_absent(1))
            assert first.ballot is None
            await w.move_to(0, 1)
            assert not w[0].single_node
            function = AddVersion(decoded([kept(2)])[0], lambda alive, new: None)
            assert (await w[0].compare_and_set(PREFIX, function)).ballot is not None

    run(main())
