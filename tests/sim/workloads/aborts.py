"""Scenarios in which data or an upload is aborted while it is being committed to an object, or is
removed while it is still needed.

As in tests/sim/workloads/directed.py, each fault is timed to exercise one rule of the protocol.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Final

import pytest

from garage_lite.core.cluster.block.service import PUT
from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT
from garage_lite.core.cluster.table.service import WRITE
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import partition_of
from garage_lite.core.model.rowkeys import Table
from garage_lite.node import Node
from tests.sim.harness.blocks import rot, stored_blocks
from tests.sim.harness.checkers import both_ended
from tests.sim.harness.clients import Client
from tests.sim.harness.convergence import at_rest
from tests.sim.harness.history import Outcome
from tests.sim.harness.loop import fast_forward
from tests.sim.harness.simulation import Run
from tests.sim.workloads.directed import ask, holding, met, of_size, outsider, small
from tests.sim.workloads.pairs import NODES, by_pairs, cut_links, forgetting, healed, small_and_late
from tests.support.objects import put

LEASE_MS: Final = 3000
LONG_BYTES: Final = 20 * 4096
"""Size of an object with more blocks than a reader prefetches."""


def big(run: Run) -> int:
    """Return a new value whose content is stored in blocks."""
    return of_size(run, 5)


@contextlib.contextmanager
def short_lease() -> Iterator[None]:
    """Shorten the lease on pending data to seconds, and check for abandoned writes every second."""
    with pytest.MonkeyPatch.context() as patching:
        patching.setattr("garage_lite.core.store.objects.writer.PENDING_LEASE_MS", LEASE_MS)
        patching.setattr("garage_lite.core.store.objects.writer._RENEW_MS", LEASE_MS // 2)
        patching.setattr("garage_lite.core.workers.table.abandoned_writes.CHECK_SECONDS", 1.0)
        yield


def leader_of(run: Run) -> int:
    """Return the node that cleans up abandoned writes in the bucket."""
    running = run.cluster.nodes[0].running
    assert running is not None
    holders = running.layout.lookup.read_set(partition_of(run.bucket.id))
    assert holders is not None
    return next(node.number for node in run.cluster.nodes if node.id == holders.nodes[0])


async def restarted(run: Run) -> None:
    """Restart all nodes with synchronized clocks, so that their workers start afresh."""
    for node in run.cluster.nodes:
        await node.stop()
        node.clock.skew_us = 0
    for node in run.cluster.nodes:
        await node.start()
    await asyncio.sleep(2)


async def a_commit_comes_late(run: Run) -> None:
    """Abort pending data while the write that commits it is in flight to all other nodes."""
    with short_lease():
        await restarted(run)
        leader = leader_of(run)
        writer = run.random.choice([node for node in NODES if node != leader])
        others = [node for node in NODES if node != writer]
        late = holding(run, WRITE, others, [writer], Table.OBJECT)
        writing = asyncio.create_task(run.client("writer", writer).put("key", big(run)))
        await met(late)
        await asyncio.sleep(run.random.uniform(6, 8))
        late.let_go()
        await writing
        await by_pairs(run, ask)


async def blocks_come_late(run: Run) -> None:
    """Delay an object's blocks on high-latency links until after its commit is offered.

    The blocks may never arrive, because the writer is isolated. The other two nodes must still be
    able to read the key.
    """
    run.cluster.network.link_conditions.delay = 0.1
    writer, *others = run.random.sample(NODES, 3)
    client = run.client("writer", writer)
    await client.put("key", small(run))
    late = [holding(run, PUT, [other], [writer]) for other in others]
    writing = asyncio.create_task(client.put("key", of_size(run, run.random.choice((3, 4, 4)))))
    await asyncio.sleep(run.random.uniform(0.2, 2))
    run.cluster.isolate([writer])
    for hold in late[: run.random.randrange(3)]:
        hold.let_go()
    await asyncio.sleep(1)
    for other in others:
        if (await run.client("reader", other).get("key")).outcome is not Outcome.OK:
            run.wrong.append("two of three nodes can't read an object")
    await writing
    await forgetting(run)
    for hold in late:
        hold.let_go()
    await by_pairs(run, ask)


async def a_commit_is_missed(run: Run) -> None:
    """Keep a commit from reaching the node that cleans up data with an expired lease."""
    with short_lease():
        await restarted(run)
        leader = leader_of(run)
        writer = run.random.choice([node for node in NODES if node != leader])
        missed = holding(run, WRITE, [leader], [writer], Table.OBJECT)
        with small_and_late():
            await run.client("writer", writer).put("key", big(run))
            await asyncio.sleep(run.random.uniform(6, 8))
            missed.let_go()
            await asyncio.sleep(2)
            await by_pairs(run, ask)


async def overwrites_are_given_up(run: Run) -> None:
    """Abort two concurrent overwrites, and check that the previous version survives.

    Each overwrite has reached only its own node when all nodes are briefly disconnected from each
    other.
    """
    with short_lease():
        await restarted(run)
        leader = leader_of(run)
        await run.client("first", leader).put("key", small(run))
        await asyncio.sleep(1)
        writers = [node for node in NODES if node != leader]
        late = [
            holding(run, WRITE, [node for node in NODES if node != writer], [writer], Table.OBJECT)
            for writer in writers
        ]
        with small_and_late():
            writing = [
                asyncio.create_task(run.client(f"writer {writer}", writer).put("key", big(run)))
                for writer in writers
            ]
            for hold in late:
                await met(hold)
            for node in NODES:
                run.cluster.isolate([node])
            cut_links(run)
            await asyncio.sleep(run.random.uniform(5, 8))
            await healed(run)
            await asyncio.sleep(run.random.uniform(6, 8))
            for hold in late:
                hold.let_go()
            await asyncio.gather(*writing)
            await by_pairs(run, ask)


async def a_writer_is_gone(run: Run) -> None:
    """Kill a writer in the middle of a write, and keep it down until its lease has expired."""
    with short_lease():
        await restarted(run)
        writer = run.random.choice(NODES)
        writing = asyncio.create_task(run.client("writer", writer).put("key", big(run)))
        await asyncio.sleep(run.random.uniform(0.004, 0.008))
        run.cluster.nodes[writer].kill(power=True, keep=0.0)
        await writing
        await asyncio.sleep(30)
        await run.cluster.nodes[writer].start()
        await asyncio.sleep(30)
        await by_pairs(run, ask)


async def an_abort_overtakes(run: Run) -> None:
    """Abort an upload while its completion is in flight to all other nodes."""
    writer, other, _ = run.random.sample(NODES, 3)
    client, value = run.client("writer", writer), big(run)
    begun = await client.begin_upload("key", value)
    assert begun is not None
    late = holding(run, ACCEPT, [node for node in NODES if node != writer], [writer])
    completing = asyncio.create_task(client.complete("key", *begun, value))
    await met(late)
    aborted = await run.client("other", other).abort("key", begun[0])
    await asyncio.sleep(run.random.uniform(0, 2))
    late.let_go()
    completed = await completing
    run.wrong += both_ended({"it": completed.outcome}, {"it": aborted})
    await by_pairs(run, ask)


async def an_abort_comes_late(run: Run) -> None:
    """Complete an upload on the other nodes while an abort that found it open is in flight to
    them."""
    aborter, other, _ = run.random.sample(NODES, 3)
    client, value = run.client("other", other), big(run)
    begun = await client.begin_upload("key", value)
    assert begun is not None
    late = holding(run, WRITE, [node for node in NODES if node != aborter], [aborter], Table.UPLOAD)
    aborting = asyncio.create_task(run.client("aborter", aborter).abort("key", begun[0]))
    await met(late)
    completed = await client.complete("key", *begun, value)
    late.let_go()
    aborted = await aborting
    run.wrong += both_ended({"it": completed.outcome}, {"it": aborted})
    await by_pairs(run, ask)


async def an_old_write_comes_back(run: Run) -> None:
    """Deliver an old write to a replica long after the key was overwritten and deleted."""
    writer, late_at, other = run.random.sample(NODES, 3)
    client = run.client("writer", writer)
    await client.put("key", small(run))
    late = holding(run, WRITE, [late_at], [writer], Table.OBJECT)
    await client.put("key", small(run))
    await run.client("other", other).delete("key")
    await asyncio.sleep(run.random.uniform(900, 1200))
    late.let_go()
    await asyncio.sleep(0.1)
    await by_pairs(run, ask)


async def a_reader_is_slow(run: Run) -> None:
    """Overwrite an object while a slow reader is still reading it from other nodes."""
    reader = outsider(run)
    content = run.random.randbytes(LONG_BYTES)

    async def write(node: Node) -> None:
        await put(node, run.bucket, b"key", content)

    async def slowly(node: Node) -> bytes:
        version = await node.objects.head(run.bucket.id, b"key")
        stream = await node.objects.read(run.bucket.id, version, 0, version.size)
        pieces = []
        async for piece in stream:
            pieces.append(piece)
            await asyncio.sleep(run.random.uniform(2, 6))
        return b"".join(pieces)

    async def read() -> None:
        try:
            if await run.cluster.nodes[reader].run(slowly) != content:
                run.wrong.append("the slow reader was given something else")
        except GarageLiteError as error:
            run.wrong.append(f"the slow reader was given up: {error!r}")

    async def overwrite(client: Client) -> None:
        await asyncio.sleep(1)
        await client.put("key", small(run))

    await run.cluster.nodes[0].run(write)
    await run.together(overwrite(run.client("writer", 0)), read())


async def a_copy_needs_blocks(run: Run) -> None:
    """Copy an object whose blocks one of the two reachable replicas lacks, then corrupt the other
    replica's blocks."""
    lacks, copier, away = run.random.sample(NODES, 3)
    with small_and_late():
        run.cluster.isolate([lacks])
        await run.client("writer", copier).put("source", big(run))
        await forgetting(run)
        run.cluster.isolate([away])
        copied = await run.client("copier", copier).copy("source", "copy")
        if copied.outcome is not Outcome.OK:
            run.wrong.append(f"without a need: {copied}")
        for extent in stored_blocks(run.cluster.nodes[copier]).values():
            rot(run.cluster.nodes[copier], extent, run.random)
        read = await run.client("reader", run.random.choice((lacks, copier))).get("copy")
        if read.outcome is not Outcome.OK:
            run.wrong.append(f"an acknowledged copy can't be read: {read}")
    await healed(run)


async def a_replica_misses_an_upload(run: Run) -> None:
    """Cut a replica off during an upload, so that only anti-entropy tells it of the blocks."""
    away, writer, _ = run.random.sample(NODES, 3)
    await asyncio.sleep(60)  # The check for missing blocks after the start has ended by then.
    run.cluster.isolate([away])
    await run.client("writer", writer).put("key", big(run))
    await fast_forward(600)
    await healed(run)


async def rest(run: Run) -> None:
    """Check that no garbage remains on the disks, and read the key again."""
    await at_rest(run)
    await by_pairs(run, ask)
