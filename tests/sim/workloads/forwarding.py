"""Workloads in which blocks go to one replica, from which the others fetch them.

The writer is the last node, which is no replica if the workload has a spare one.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import itertools
import math
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from typing import Any, Final

import pytest

from garage_lite.core.block import forwarding
from garage_lite.core.cluster.block.service import EXPECT, FETCH, GET, PUT
from garage_lite.core.ids import BlockHash
from garage_lite.core.net.rpc.session import RpcReply, RpcRequest
from garage_lite.core.table.write_batch import CASCADE_DELAY_MS
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.clients import Client, content_of
from tests.sim.harness.cluster import SimNode
from tests.sim.harness.convergence import alike, without_blocks
from tests.sim.harness.forwarding import Forwarded, scaled_down, synced_copies
from tests.sim.harness.history import Outcome
from tests.sim.harness.network import Hold
from tests.sim.harness.simulation import Run
from tests.sim.workloads.aborts import big
from tests.sim.workloads.general import each, look

SCALE: Final = 256
"""A block of 4 KiB stands for one of 1 MiB."""
QUORUM: Final = 2
ARRIVAL_SECONDS: Final = 20.0
BEFORE, DURING, AFTER = "before", "during", "after"
STEPS: Final = (
    *itertools.product((PUT, GET), (BEFORE, DURING, AFTER)),
    (EXPECT, BEFORE),
    (EXPECT, AFTER),
    (FETCH, BEFORE),
    (FETCH, AFTER),
)
"""The calls at which a node dies: the source serves the first two, and a follower the others."""


@contextlib.contextmanager
def slow_uplinks() -> Iterator[Forwarded]:
    """Have every transfer count as slow, whatever the network of the run."""
    with scaled_down(SCALE) as seen, pytest.MonkeyPatch.context() as patching:
        patching.setattr(forwarding, "SLOW_DELAY_SECONDS", -math.inf)
        patching.setattr(forwarding, "NEAR_SLOW_DELAY_SECONDS", -math.inf)
        patching.setattr(forwarding, "FAST_RATE", math.inf)
        yield seen


async def put_durably(run: Run, client: Client, key: str, value: int | None = None) -> None:
    """Write an object of several blocks, and check the disks at its acknowledgement."""
    value = big(run) if value is None else value
    if (await client.put(key, value)).outcome is Outcome.OK:
        copies = synced_copies(run.cluster, content_of(value))
        if copies < QUORUM:
            run.wrong.append(f"{key} was acknowledged with a block on {copies} disks")


async def _writer(run: Run, seen: Forwarded) -> Client:
    """Return a client whose node has measured its peers."""
    client = run.client("writer", run.cluster.nodes[-1].number)
    await put_durably(run, client, "first")
    await asyncio.sleep(2)
    seen.routes.clear()
    return client


def _block_of(endpoint: str, request: RpcRequest) -> BlockHash:
    return request.payload[1 if endpoint in (PUT, EXPECT) else 0]


def _stop_at(
    node: SimNode, step: tuple[str, str], seen: Forwarded, reached: asyncio.Future[SimNode]
) -> None:
    """Make the first call about a forwarded block that reaches `step` on any node stay there."""
    endpoint, moment = step
    assert node.running is not None
    handlers = node.running.cluster.endpoints.handlers
    handler = handlers[endpoint]

    async def stay() -> None:
        if not reached.done():
            reached.set_result(node)
            await asyncio.Event().wait()

    async def interrupted(stream: AsyncIterator[Any]) -> AsyncIterator[Any]:
        async for piece in stream:
            yield piece
            if moment == DURING:
                await stay()
        await stay()

    async def handle(request: RpcRequest) -> Any:
        route = seen.routes.get(_block_of(endpoint, request))
        if route is None or (endpoint in (PUT, GET) and route.source != node.id):
            return await handler(request)
        if moment == BEFORE:
            await stay()
        elif step == (PUT, DURING):
            return await handler(replace(request, stream=interrupted(request.stream)))
        response = await handler(request)
        if endpoint == GET:
            return RpcReply(response.payload, interrupted(response.stream))
        await stay()
        return response

    handlers[endpoint] = handle


async def a_replica_dies(run: Run) -> None:
    """Kill the source or a follower. The seeds take each step in turn, with and without power."""
    turn, power = divmod(run.cluster.seed, 2)
    step = STEPS[turn % len(STEPS)]
    with slow_uplinks() as seen:
        client = await _writer(run, seen)
        reached: asyncio.Future[SimNode] = run.cluster.loop.create_future()
        for node in run.cluster.nodes:
            _stop_at(node, step, seen, reached)
        writing = asyncio.create_task(put_durably(run, client, "key"))
        victim = await asyncio.wait_for(reached, 10)
        run.seen.append(f"node {victim.number} dies at {step}")
        await asyncio.sleep(run.random.choice((0, 0.3)))
        victim.kill(power=bool(power), keep=0)
        await writing
        await client.get("key")
        await victim.start()


def _holding_fetches(run: Run, seen: Forwarded) -> Hold:
    def stops(_: object, endpoint: str, request: RpcRequest) -> bool:
        route = seen.routes.get(_block_of(GET, request)) if endpoint == GET else None
        return route is not None and request.peer in route.followers

    return run.cluster.network.hold(stops)


async def a_follower_restarts(run: Run) -> None:
    """Cut the power of all nodes while blocks are in a backlog. They must follow at once."""
    with slow_uplinks() as seen:
        client = await _writer(run, seen)
        late = _holding_fetches(run, seen)
        await put_durably(run, client, "key")
        await asyncio.wait_for(late.met.wait(), 10)
        run.cluster.cut_power(keep=0)
        late.let_go()
        seen.fetched.clear()
        await run.cluster.mend()
        await asyncio.sleep(ARRIVAL_SECONDS)
        run.wrong += await without_blocks(run)
        if not seen.fetched:
            run.wrong.append("the backlog was forgotten")


async def the_writer_fails_to_sync(run: Run) -> None:
    """Fail the writer's own copy after it has left the follower to fetch the block."""
    with slow_uplinks() as seen:
        client = await _writer(run, seen)
        late = _holding_fetches(run, seen)
        run.cluster.nodes[-1].files.fail_if(
            lambda call, path: errno.ENOSPC * (call == "sync" and path.endswith(".pack"))
        )
        writing = asyncio.create_task(put_durably(run, client, "key"))
        await asyncio.wait_for(late.met.wait(), 10)
        await asyncio.wait([writing], timeout=run.random.choice((3, 25)))
        late.let_go()
        await writing


async def a_deletion_overtakes(run: Run) -> None:
    """Delete an object while a follower is fetching its blocks."""

    def is_referenced(node: SimNode) -> bool:
        assert node.running is not None
        return any(node.running.workers.store.local_state(block).live for block in seen.routes)

    with slow_uplinks() as seen:
        client = await _writer(run, seen)
        late = _holding_fetches(run, seen)
        await put_durably(run, client, "key")
        await asyncio.wait_for(late.met.wait(), 10)
        await client.delete("key")
        for node in run.cluster.nodes:
            node.clock.skew_us += (CASCADE_DELAY_MS + 60_000) * 1000
        await run.cluster.until(lambda: not any(map(is_referenced, run.cluster.nodes)), 25, pause=1)
        before = [set(stored_blocks(node)) for node in run.cluster.nodes]
        seen.fetched.clear()
        late.let_go()
        await asyncio.sleep(3)
        if not seen.fetched:
            run.wrong.append("no fetch was in flight")
        if [set(stored_blocks(node)) for node in run.cluster.nodes] != before:
            run.wrong.append("a follower has stored a block without a reference")


async def among_faults(run: Run) -> None:
    """Write, read and delete objects, some with the same content, until blocks were forwarded."""
    shared, numbers = big(run), itertools.count()
    keys: list[str] = []

    async def step(client: Client) -> None:
        match client.random.randrange(6):
            case 0 if keys:
                await client.delete(client.random.choice(keys))
            case 1 if keys:
                await client.get(client.random.choice(keys))
            case choice:
                key = f"key {next(numbers)}"
                await put_durably(run, client, key, shared if choice == 2 else None)
                keys.append(key)

    with slow_uplinks() as seen:
        for _ in range(10):
            await each(run, step, 4)
            if len(seen.fetched) >= 3:
                return
            await asyncio.sleep(5)
    run.wrong.append("hardly any block was forwarded")


async def all_copies_arrive(run: Run) -> None:
    if not run.wrong:  # Otherwise it would wait for long, and in vain.
        await look(run)
        await alike(run)
