"""Scenarios in which concurrent PUTs of one block share their messages, and some of them fail."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.cluster.block.service import PUT_MANY
from garage_lite.core.errors import DiskFull
from tests.core.blocks_on_disk import named
from tests.sim.harness.clients import Client, content_of
from tests.sim.harness.history import Operation, Outcome
from tests.sim.harness.simulation import Run
from tests.sim.workloads.directed import holding, of_size
from tests.sim.workloads.pairs import NODES, by_pairs, one_away, small_and_late

KEYS: Final = "abcd"


def one_block(run: Run) -> int:
    """Return a new value whose content is one block."""
    return of_size(run, 3)


async def _put_all(client: Client, values: Sequence[int]) -> list[Operation]:
    return await asyncio.gather(*map(client.put, KEYS, values, strict=True))


async def _read_without(run: Run, writer: int) -> None:
    """Cut the power of all nodes, and read every key before the writer is back."""
    run.cluster.cut_power(keep=0)
    others = [node for node in run.cluster.nodes if node.number != writer]
    for node in others:
        await node.start()
    await asyncio.sleep(5)
    for node in others:
        reads = await asyncio.gather(*map(run.client("reader", node.number).get, KEYS))
        if any(read.outcome is not Outcome.OK for read in reads):
            run.wrong.append("two of three nodes can't read an object")


def refuse_block(run: Run, number: int, value: int) -> None:
    """Make a node refuse the block of `value`, and every write that includes it, until it stops."""
    running: Any = run.cluster.nodes[number].running
    service, refused = running.storage.blocks.service, named(content_of(value))
    keep = service.keep_together

    async def refusing(puts: Sequence[tuple[bytes, StoredBlock]], *, verify: bool) -> None:
        if any(put[0] == refused for put in puts):
            raise DiskFull
        await keep(puts, verify=verify)

    service.keep_together = refusing


async def one_request_fails(run: Run) -> None:
    """Let both peers refuse one block of a batch. The other requests must succeed."""
    run.cluster.network.link_conditions.delay = run.random.choice((0.001, 0.1))
    writer, *others = run.random.sample(NODES, 3)
    values = [one_block(run) for _ in KEYS]
    refused = run.random.choice(values)
    for other in others:
        refuse_block(run, other, refused)
    for put in await _put_all(run.client("writer", writer), values):
        if (put.outcome is Outcome.OK) == (put.value == refused):
            run.wrong.append("a request had the outcome of another one in its batch")
    await _read_without(run, writer)


async def power_fails(run: Run) -> None:
    """Cut the power when a batch is acknowledged, or while its blocks or syncs are delayed."""
    run.cluster.network.link_conditions.delay = run.random.choice((0.001, 0.1))
    run.cluster.loop.job_seconds = run.random.choice((0.001, 0.05))
    writer, *others = run.random.sample(NODES, 3)
    late = holding(run, PUT_MANY, others[: run.random.randrange(3)])
    values = [one_block(run) for _ in KEYS]
    writing = asyncio.create_task(_put_all(run.client("writer", writer), values))
    await asyncio.wait([writing], timeout=run.random.choice((run.random.uniform(0, 0.4), 3, 3)))
    await _read_without(run, writer)
    late.let_go()
    await writing


async def slow_clocks_write_last(run: Run) -> None:
    """Overwrite several keys at once through nodes that have missed writes and whose clocks
    differ."""
    for node in run.cluster.nodes:
        node.clock.skew_us = run.random.randrange(600_000_000)

    async def write(client: Client) -> None:
        await _put_all(client, [one_block(run) for _ in KEYS])

    async def read(client: Client) -> None:
        await asyncio.gather(*map(client.get, KEYS))

    with small_and_late():
        for _ in range(3):
            await one_away(run, write)
        await by_pairs(run, read)
