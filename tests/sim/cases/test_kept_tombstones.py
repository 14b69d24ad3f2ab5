"""Tests that a tombstone harms nothing if a replica keeps it after the others have dropped it."""

import asyncio

import pytest

from garage_lite.core.cluster.sync.tombstone_gc import FORGET, HOLD
from garage_lite.core.errors import ObjectLocked
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.rowkeys import Table
from tests.sim.cases.scripted import ABSENT
from tests.sim.harness.convergence import alike, raw_rows
from tests.sim.harness.loop import fast_forward
from tests.sim.workloads.absences import pass_days, play, tombstones
from tests.sim.workloads.layout_changes import losing
from tests.support.objects import get_or_none, put, put_multipart

OLD, NEW = b"old" * 3000, b"new" * 3000


def rows(node, table=Table.OBJECT):
    return raw_rows(node.running, bytes((table,)), bytes((table + 1,)))


async def delete(node, version_id=None):
    await node.objects.delete(await node.catalog.find("photos"), b"key", version_id)


async def interrupt_collection(run):
    """Let one replica miss the order to drop. Return a node with a link, and the cut-off one."""
    nodes, callers = run.cluster.nodes, []
    held = run.cluster.network.hold(
        lambda _, endpoint, request: (
            endpoint == FORGET
            and any(key[0] == Table.OBJECT for key, _ in request.payload[2])
            and not callers.append(request.peer)
        )
    )
    for node in nodes:
        node.clock.skew_us += 25 * 3_600_000_000
    await run.cluster.until(lambda: len(callers) == 2, 300)
    (away,) = (node for node in nodes if node.id == callers[0])
    run.cluster.block_incoming(away.number)
    held.let_go()
    await asyncio.sleep(1)
    run.cluster.isolate([away.number])
    await asyncio.sleep(30)
    assert [node for node in nodes if rows(node)] == [away]
    return nodes[away.number - 1], away


async def check_for_days(run):
    run.cluster.network.heal()
    await asyncio.sleep(5)
    for _ in range(4):
        for node in run.cluster.nodes:
            assert await node.run(get_or_none, "photos", "key") == NEW
        await pass_days(run, 1.2)
    await alike(run)
    for node in run.cluster.nodes:
        assert await node.run(get_or_none, "photos", "key") == NEW
        assert len(rows(node)) == 1 and not tombstones(node)


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.SUSPENDED])
@pytest.mark.parametrize("write", [put, put_multipart])
def test_a_conditional_write_survives(write, versioning):
    """With suspended versioning, the tombstone is a version with data, which fences concern."""

    async def drive(run):
        a, is_suspended = run.cluster.nodes[0], versioning is Versioning.SUSPENDED
        if is_suspended:
            await a.run(lambda node: node.buckets.set_versioning(run.bucket.id, versioning))
        await a.run(write, "photos", "key", OLD)
        await a.run(delete, "null" if is_suspended else None)
        await fast_forward(400)
        home, _ = await interrupt_collection(run)
        await home.run(put, "photos", "key", NEW, guard=ABSENT)
        await check_for_days(run)

    play(drive)


def test_a_locked_version_survives_and_stays_locked():
    async def drive(run):
        async def prepare(node):
            await put(node, "photos", "key", OLD)
            await node.buckets.set_versioning(run.bucket.id, Versioning.ENABLED)
            await node.buckets.set_object_lock(run.bucket.id, None)
            await delete(node, "null")

        async def write_locked(node):
            version_id = (await put(node, "photos", "key", NEW, guard=ABSENT)).version_id
            bucket = await node.catalog.find("photos")
            await node.objects.set_legal_hold(bucket, b"key", version_id, True)
            return version_id

        await run.cluster.nodes[0].run(prepare)
        await fast_forward(400)
        home, away = await interrupt_collection(run)
        version_id = await home.run(write_locked)
        await check_for_days(run)
        with pytest.raises(ObjectLocked):
            await away.run(delete, version_id)

    play(drive)


def test_no_tombstone_is_marked_while_a_replica_has_the_deleted_version():
    async def drive(run):
        a, _, c = run.cluster.nodes
        await a.run(put, "photos", "key", OLD)
        await alike(run)
        carriers = ("rows/write", "sync/digests", HOLD)
        with losing(
            run.cluster.network.hold(
                lambda node, endpoint, request: (
                    endpoint in carriers and c.id in (node, request.peer)
                )
            )
        ):
            await a.run(delete)
            for _ in range(3):
                await pass_days(run, 1.2)
            assert rows(c).keys().isdisjoint(rows(a))
        for node in run.cluster.nodes:
            assert await node.run(get_or_none, "photos", "key") is None

    play(drive)


def test_a_removal_that_was_not_checked_against_a_lock_is_never_marked():
    """A stored row may have such a removal. The mark would make it win over the lock."""

    async def drive(run):
        a, b, _ = run.cluster.nodes

        async def lock(node):
            await node.buckets.set_versioning(run.bucket.id, Versioning.ENABLED)
            await node.buckets.set_object_lock(run.bucket.id, None)
            await node.objects.set_legal_hold(
                await node.catalog.find("photos"), b"key", "null", True
            )

        removal = (await a.run(put, "photos", "key", NEW)).as_removed().encode()
        await a.run(lock)
        await alike(run)
        (key,) = rows(a)
        for endpoint in (HOLD, FORGET):
            sent = [1, [], [(key, removal)], True]
            reply = await a.run(lambda node, e=endpoint, s=sent: node.cluster.call(b.id, e, s))
            assert not reply.payload
        await check_for_days(run)

    play(drive)
