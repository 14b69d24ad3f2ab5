"""Steps that the tests of handovers and of membership share."""

import asyncio

from garage_lite.core.errors import StorageFailed
from garage_lite.core.model.rowkeys import Table
from tests.sim.cases.scripted import ABSENT
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.convergence import raw_rows
from tests.sim.harness.loop import fast_forward
from tests.sim.harness.simulation import Workload, simulate
from tests.sim.workloads.absences import pass_days, tombstones
from tests.sim.workloads.directed import change, holding
from tests.sim.workloads.layout_changes import acknowledged, losing, skip
from tests.support.objects import get_or_none, put

OLD, NEW = b"old" * 3000, b"new" * 3000
FILES = {"kept": OLD, "deleted": None, "replaced": NEW}
"""What the cluster holds after `store` and `go_on`."""
MANY = {f"file {n}": bytes([n]) * 9000 for n in range(12)}


def play(drive, copies=3, mode="consistent"):
    """Run a case on as many nodes as there are copies, and a spare one."""
    simulate(Workload(drive, (), (), nodes=(copies,), copies=(copies,), spare=1, modes=(mode,)), 1)


def objects(node):
    return raw_rows(node.running, bytes((Table.OBJECT,)), bytes((Table.OBJECT + 1,)))


def history(node):
    return node.running.layout.history


def slowed(run, number):
    """Hold back every comparison with one node."""
    everyone = range(len(run.cluster.nodes))
    to, by = (
        holding(run, "sync/digests", [number]),
        holding(run, "sync/digests", everyone, [number]),
    )
    return losing(to, by)


async def store(run):
    for key in FILES:
        await run.cluster.nodes[0].run(put, run.bucket, key, OLD)
    await asyncio.sleep(5)


async def store_many_and_withhold_half(run):
    """Store MANY on node 0. Return their blocks, and the set of those that node 1 refuses."""
    old, new = run.cluster.nodes[:2]
    for key, content in MANY.items():
        await old.run(put, run.bucket, key, content)
    blocks = sorted(stored_blocks(old))
    withheld = set(blocks[len(blocks) // 2 :])
    begin_write = new.running.workers.store.files.begin_write

    def begin_selective_write():
        write = begin_write()
        add_stored = write.add_stored

        async def add(given, **options):
            if any(block.hex() in withheld for block, _ in given):
                raise StorageFailed("the test withholds this block")
            return await add_stored(given, **options)

        write.add_stored = add
        return write

    new.running.workers.store.files.begin_write = begin_selective_write
    return set(blocks), withheld


async def go_on(run):
    """Delete two files, and use one name again when their tombstones are gone."""
    a = run.cluster.nodes[0]
    for key in (b"deleted", b"replaced"):
        await a.run(lambda node, key=key: node.objects.delete(run.bucket, key))
    for _ in range(4):
        await pass_days(run, 1.2)
    assert not tombstones(a)
    await a.run(put, run.bucket, "replaced", NEW, guard=ABSENT)


async def check(run, *numbers):
    for number in numbers:
        node = run.cluster.nodes[number]
        assert {key: await node.run(get_or_none, run.bucket, key) for key in FILES} == FILES


async def replace_offline_node(run):
    await asyncio.sleep(30)
    await change(run, (0, 1, 3))
    await skip(run, 0, allow=False)
    await run.cluster.until(lambda: history(run.cluster.nodes[0]).floor == 2)


async def membership(operator, number):
    found = await operator.ask(number, "GetNodeMembership")
    return found["state"], len(found["setAside"])


async def troubles(operator, number):
    found = await operator.ask(number, "ListClusterTroubles")
    return [(one["kind"], [each["name"] for each in one["actions"]]) for one in found["troubles"]]


async def remove_and_go_on(run, way, then=None):
    """Remove node 2 without its handover, and return the rows and blocks that it had."""
    c = run.cluster.nodes[2]
    await store(run)
    kept = objects(c), set(stored_blocks(c))
    if way == "off during the change":
        with slowed(run, 2):
            await change(run, (0, 1, 3))
            await acknowledged(run)
            c.kill(power=True)
        await fast_forward(330)
    else:
        c.kill(power=True) if way == "off" else run.cluster.isolate([2])
        await replace_offline_node(run)
    if then is not None:
        await then()
    await go_on(run)
    return kept
