"""Scenarios in which nodes retire or die, or uploads fail, during a layout change.

As in tests/sim/workloads/directed.py, most faults are timed to exercise one rule of the protocol.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno

import pytest

from garage_lite.core.cluster.block.shared_sender import SharedSender
from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT, LEARN
from garage_lite.core.cluster.table.service import WRITE
from garage_lite.core.layout.trackers import Tracker
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.rowkeys import Table, block_of
from garage_lite.core.workers.block.resync import failed_entries
from tests.sim.harness import faults
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.convergence import alike, at_rest, left_over, raw_rows, unsettled_layouts
from tests.sim.harness.exports import set_aside_folders
from tests.sim.harness.history import Outcome
from tests.sim.harness.stored_versions import stored_parts
from tests.sim.workloads.directed import SYNC, change, holding, of_size, small
from tests.sim.workloads.owner import Owner, members
from tests.sim.workloads.pairs import NODES

NEW = (3, 4, 5)
SETTLE_SECONDS = 600


@contextlib.contextmanager
def losing(*holds):
    """Never deliver the calls that `holds` stop while the context is open."""
    yield
    for hold in holds:
        hold.stops = lambda *_: False


async def skip(run, by, *, allow):
    """Run `layout skip-dead-nodes` for the newest version on node `by`."""

    async def command(node):
        number = node.layout.history.current.number
        return await node.workers.dead_nodes.skip(number, allow_missing_data=allow)

    operator = run.cluster.nodes[by]
    await run.cluster.until(lambda: len(operator.running.layout.history.active) > 1)
    return await operator.run(command)


async def settled(run):
    await run.cluster.until(lambda: not unsettled_layouts(run), SETTLE_SECONDS)


async def drained(run, node):
    await run.cluster.until(lambda: node.running.workers.drain.empty, SETTLE_SECONDS)


async def acknowledged(run):
    """Wait until every running node knows that all nodes have acknowledged the newest version."""

    def holds():
        layouts = [node.running.layout for node in run.cluster.up()]
        return all(one.lookup.ack_floor == one.history.current.number > 1 for one in layouts)

    await run.cluster.until(holds)


def keep_apart(run, removed):
    """Let the removed boxes reach every box but each other, until one has joined again.

    Together they could be a majority, which serves its own files. dead_ends.py covers that.
    """
    by_id = {node.id: node for node in removed}

    def is_apart(node):
        return node in by_id and not set_aside_folders(by_id[node].files)

    run.cluster.network.refuses = lambda one, other: is_apart(one) and is_apart(other)


def with_owner(drive):
    """Let the owner work before and after a scenario, and then switch the removed nodes on."""

    async def extended(run):
        owner = await Owner.begin(run)
        await drive(run)
        await owner.work_for_days(members(run))
        keep_apart(run, [node for node in run.cluster.nodes if not node.is_up])
        await run.cluster.mend()
        await asyncio.sleep(25)
        await owner.check()

    return extended


# --- running nodes


async def a_box_retires(run):
    """Replace a running box while the owner works. It must end up empty, even if it is slow, and
    may then take a role again."""
    chance, cluster = run.random, run.cluster
    owner = await Owner.begin(run)
    everyone = range(len(cluster.nodes))
    old = chance.choice(cluster.nodes[:-1])
    slow = holding(run, SYNC, everyone, [old.number])
    cluster.loop.call_later(chance.choice((0, 5, 40)), slow.let_go)
    await change(run, [number for number in everyone if number != old.number])
    await owner.work(cluster.nodes)
    await settled(run)
    await drained(run, old)
    await owner.work_for_days(members(run))
    if left := {part for bucket in owner.buckets for part in stored_parts(old, bucket.id)}:
        run.wrong.append(f"node {old.number} has retired, and still stores {sorted(left)}")
    if chance.random() < 0.5:
        await old.stop()
        await old.start()
        await change(run, everyone)
        await settled(run)
    await owner.check()


async def a_single_box_grows(run):
    """A box deletes without tombstones while it is alone. Then two join it, and it may be alone
    again before they join once more. Nothing may be lost, come back or be left over."""
    chance, cluster = run.random, run.cluster
    first = cluster.nodes[0]
    await cluster.reconfigure("auto")
    await asyncio.sleep(15)
    owner = await Owner.begin(run)
    for chosen in chance.choice(([[0, 1, 2]], [[0, 1], [0, 1, 2]], [[0, 1, 2], [0], [0, 1, 2]])):
        await owner.work(members(run))
        if chance.random() < 0.3:
            first.kill(power=True)
            await first.start()
            await asyncio.sleep(15)
        with owner.allowing_failures():
            await run.together(owner.change_files([first]), cluster.change_layout(0, chosen))
        await settled(run)
        await asyncio.sleep(chance.choice((10, 120)))
        await owner.check()
    await _delete_set_aside_rows(run)
    await owner.work_for_days(members(run))
    await owner.check()
    await at_rest(run)


async def _delete_set_aside_rows(run):
    """A box that gets a role before its retirement has ended keeps its files for its owner."""
    for node in run.cluster.nodes:
        for name in node.running.membership.awaiting_owner():
            await node.run(lambda running, name=name: running.membership.delete_set_aside(name))


async def versions_across_layouts(run):
    """Change files during random layout changes and faults, and settings before and after."""
    cluster = run.cluster
    owner = await Owner.begin(run)
    await owner.change_settings(members(run))
    troubles = (*faults.LAYOUTS * 3, *faults.NETWORK, *faults.MACHINES)
    injector = faults.FaultInjector(cluster, run.random, troubles)

    async def work():
        for _ in range(3):
            await asyncio.sleep(run.random.uniform(0, 4))
            await owner.change_files(cluster.up() or cluster.nodes)
        injector.enough = True

    with owner.allowing_failures():
        await run.together(work(), injector.work())
    run.seen += injector.made
    await cluster.mend()
    await alike(run)
    await owner.work_for_days(members(run))
    await owner.check()


# --- dead nodes


async def one_acceptor_survives(run):
    """Acknowledge a conditional write that two nodes have accepted and only one has learned.

    That node and the third one die, and the operator moves everything to new nodes.
    """
    writer, survivor, third = run.random.sample(NODES, 3)
    with losing(holding(run, LEARN, [survivor, third]), holding(run, ACCEPT, [third])):
        created = await run.client("writer", writer).create("key")
        assert created.outcome is Outcome.OK
        await asyncio.sleep(0.5)
        for number in (writer, third):
            run.cluster.nodes[number].kill(power=False)
    await change(run, NEW)
    await skip(run, run.random.choice((survivor, *NEW)), allow=True)
    await settled(run)
    await drained(run, run.cluster.nodes[survivor])
    run.cluster.nodes[survivor].kill(power=False)
    for number in NEW:
        await run.client(f"at {number}", number).get("key")
    await run.client("second", NEW[0]).create("key")


async def a_survivor_is_slow(run):
    """Give up two of three nodes while the third cannot push its rows yet."""
    survivor, *dead = run.random.sample(NODES, 3)
    for key in ("a", "b", "c"):
        await run.client("old", survivor).put(key, small(run))
    for number in dead:
        run.cluster.nodes[number].kill(power=False)
    late = holding(run, SYNC, range(6))
    await change(run, NEW)
    operator = run.random.choice((survivor, *NEW))
    await skip(run, operator, allow=True)
    if run.random.random() < 0.5:
        await run.cluster.nodes[operator].stop()
        await run.cluster.nodes[operator].start()
    for key in ("a", "b", "c"):
        await asyncio.sleep(5)
        await run.client("early", run.random.choice(NEW)).get(key)
    for node in run.cluster.up():
        history = node.running.layout.history
        if history.trackers.get(Tracker.SYNC, run.cluster.nodes[survivor].id, history.floor) > 1:
            run.wrong.append(f"node {node.number} counts the survivor as synced")
    late.let_go()
    await settled(run)
    for key in ("a", "b", "c"):
        if (read := await run.client("new", NEW[0]).get(key)).outcome is not Outcome.OK:
            run.wrong.append(f"can't be read after the change: {read}")


# --- refused uploads


async def refused_upload(run):
    """Upload one block through the last node, whose pending row and page reach no replica."""
    everyone = range(len(run.cluster.nodes))
    with (
        losing(holding(run, WRITE, everyone, [everyone[-1]])),
        pytest.MonkeyPatch.context() as patching,
    ):
        # As on a slow uplink, the rows are sent apart from the block.
        patching.setattr(SharedSender, "_spares_uplink", lambda *_: True)
        put = await run.client("writer", everyone[-1]).put("key", of_size(run, 3))
        assert put.outcome is not Outcome.OK


async def an_upload_is_refused(run):
    """Let the new replicas refuse a block while the old ones still take references."""
    late = holding(run, SYNC, range(7))
    await change(run, NEW)
    await acknowledged(run)
    for number in NEW:
        run.cluster.nodes[number].files.fail_if(
            lambda call, path: errno.ENOSPC if call == "write" and "/data/" in path else 0
        )
    await refused_upload(run)
    for number in NEW:
        run.cluster.nodes[number].files.fail_if(None)
    late.let_go()
    await settled(run)
    await asyncio.sleep(120)
    for node in run.cluster.up():
        for block, _ in await node.run(lambda running: failed_entries(running.workers.store)):
            run.wrong.append(f"node {node.number} reports block {block.hex()} as missing")
    stored = {name for node in run.cluster.up() for name in stored_blocks(node)}
    table = bytes((Table.BLOCK_REF,)), bytes((Table.BLOCK_REF + 1,))
    for node in run.cluster.up():
        for key, value in raw_rows(node.running, *table).items():
            if not BlockRef.decode(value).deleted and block_of(key).hex() not in stored:
                run.wrong.append(f"node {node.number} references a block that no node has")


async def the_first_replicas_retire(run):
    """Retire the nodes that stored the block of a refused upload, and turn them off when they say
    so. The new replicas must know that its reference is still to be checked."""
    await refused_upload(run)
    await change(run, (4, 5, 6))
    await settled(run)
    for node in run.cluster.nodes[:4]:
        await drained(run, node)
        await node.stop()
    rows = {}
    for node in run.cluster.up():
        for table in (Table.BLOCK_REF, Table.PENDING, Table.REF_CHECK):
            rows |= raw_rows(node.running, bytes((table,)), bytes((table + 1,)))
    run.wrong += left_over(rows, run.cluster.nodes[0].clock.now_ms())
