"""Workloads that read from each pair of three nodes after writes that reached only some nodes.

Random faults rarely put replicas into all of their possible states, so these workloads do it
deliberately. A write reaches one, two or all nodes. Each pair of nodes is then read while the third
is unreachable. The workloads are registered by name in tests/sim/workloads/general.py.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, Final

import pytest

from garage_lite.core.cluster.table.quorum_tables import QuorumTables
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.lsm.merge import live_rows
from garage_lite.core.store.objects.one_block_cluster import ClusterPuts
from garage_lite.core.workers.table.anti_entropy import AntiEntropyWorker
from tests.sim.harness.clients import Client
from tests.sim.harness.simulation import Run

RECONNECT_SECONDS: Final = 2.0
"""Time for all nodes to reconnect after a partition heals."""
ROUNDS: Final = 4
SKEWS_US: Final = (0, 0, 20_000_000, -20_000_000, 600_000_000)
"""Possible skews of a node's clock."""
NODES: Final = (0, 1, 2)
PAGE_ROWS: Final = 3

Step = Callable[[Client], Awaitable[object]]
APPLY_TRIES: Final = 40


async def healed(run: Run) -> None:
    run.cluster.network.heal()
    await asyncio.sleep(RECONNECT_SECONDS)


async def roles_move(run: Run, told_by: Sequence[int], nodes: Sequence[int]) -> None:
    """Apply a layout of `nodes` on one of `told_by`, retrying as needed, then heal the network."""
    for _ in range(APPLY_TRIES):
        try:
            await run.cluster.change_layout(run.random.choice(told_by), nodes)
            break
        except GarageLiteError:
            await asyncio.sleep(0.5)
    await asyncio.sleep(run.random.choice((1, 6)))
    await healed(run)
    await asyncio.sleep(run.random.choice((2, 12)))


async def partly(run: Run, write: Step) -> None:
    """Run one write, or two concurrently, whose messages may never reach some of the nodes."""
    chance = run.random
    writers = chance.sample(NODES, chance.choice((1, 1, 2)))
    away = chance.choice([node for node in NODES if node != writers[0]])
    stranded: Sequence[int] = ()
    match chance.randrange(10):
        case 0:
            run.cluster.isolate([writers[0]])
        case 8:
            stranded = writers[:1]
        case 9:
            stranded = NODES
        case 1 | 2 | 3 | 4:
            run.cluster.isolate([away])
        case 5:  # one node receives but cannot send
            run.cluster.network.cut(run.cluster.ids([away]), run.cluster.ids(NODES))
        case 6:  # all nodes are isolated
            for node in NODES:
                run.cluster.isolate([node])
        case _:
            pass
    later = asyncio.create_task(cut_off(run)) if chance.random() < 0.3 else None
    with isolated_after_read(run, stranded):
        await run.together(
            *(write(run.client(f"writer {chance.random():.6f}", node)) for node in writers)
        )
    if later is not None:
        await later
    if chance.random() < 0.3:
        await asyncio.sleep(chance.choice((1, 12)))
    await forgetting(run)


@contextlib.contextmanager
def after_timestamp_read(act: Callable[[], Awaitable[object]]) -> Iterator[None]:
    """Run `act` between the two phases of every plain write."""
    read, send = QuorumTables.newest_clocks, ClusterPuts._newest_clock

    async def read_then_act(self: QuorumTables, prefixes: list[bytes]) -> dict[bytes, int]:
        clocks = await read(self, prefixes)
        await act()
        return clocks

    async def send_then_act(self: ClusterPuts, request: Any) -> int:
        clock = await send(self, request)
        if request.reads_clock and request.stored.result() is not None:
            await act()
        return clock

    with pytest.MonkeyPatch.context() as patching:
        patching.setattr(QuorumTables, "newest_clocks", read_then_act)
        patching.setattr(ClusterPuts, "_newest_clock", send_then_act)
        yield


def isolated_after_read(run: Run, nodes: Sequence[int]) -> contextlib.AbstractContextManager[None]:
    """Isolate each of `nodes` once a write has read the newest timestamp.

    The write then reaches only its own node. If that were isolated earlier, it would reach none.
    """

    async def isolate() -> None:
        for node in nodes:
            run.cluster.isolate([node])

    return after_timestamp_read(isolate)


def cut_links(run: Run) -> None:
    """Break all connections, which discards the data that a partition has blocked."""
    for one in NODES:
        for other in NODES[:one]:
            run.cluster.network.drop(*run.cluster.ids((one, other)))


async def forgetting(run: Run) -> None:
    """Heal a partition, discarding the data that it has blocked."""
    cut_links(run)
    await asyncio.sleep(0.1)
    await healed(run)


async def one_away(run: Run, write: Step) -> None:
    """Run a write whose messages never reach one node."""
    writer, away = run.random.sample(NODES, 2)
    run.cluster.isolate([away])
    await write(run.client(f"writer {run.random.random():.6f}", writer))
    await forgetting(run)


async def cut_off(run: Run) -> None:
    """Isolate one node after a short delay, in the middle of an operation."""
    await asyncio.sleep(run.random.choice((0.002, 0.004, 0.006, 0.01, 0.03)))
    run.cluster.isolate([run.random.choice(NODES)])


async def by_pairs(run: Run, ask: Step) -> None:
    """Isolate each node in turn, and run `ask` through one of the other two."""
    for away in run.random.sample(NODES, 3):
        run.cluster.isolate([away])
        node = run.random.choice([node for node in NODES if node != away])
        await ask(run.client(f"reader {node} without {away}", node))
        await healed(run)


@contextlib.contextmanager
def small_and_late() -> Iterator[None]:
    """Use small pages, make replicas read one row at a time, and disable anti-entropy."""

    def one_by_one(sources: Any) -> Iterator[Any]:
        for keys, values in live_rows(sources):
            yield from (([key], [value]) for key, value in zip(keys, values, strict=True))

    with pytest.MonkeyPatch.context() as patching:
        patching.setattr("garage_lite.core.disk.lsm.store.live_rows", one_by_one)
        patching.setattr("garage_lite.core.cluster.table.quorum_tables._PAGE_ROWS", PAGE_ROWS)
        patching.setattr("garage_lite.core.table.listing.summary.KEYS_PER_SEGMENT", PAGE_ROWS)
        patching.setattr("garage_lite.core.table.listing.chunks.DEAD_ROWS_MIN", 1)
        patching.setattr(AntiEntropyWorker, "_plan", lambda self: None)
        yield


def wrong_clocks(run: Run) -> None:
    for node in run.cluster.nodes:
        node.clock.skew_us = run.random.choice(SKEWS_US)


async def one_object(run: Run) -> None:
    """Make unconditional and conditional writes to one key, and read it from each pair."""
    wrong_clocks(run)
    known: list[int | None] = [None]

    async def write(client: Client) -> None:
        expected = known[0]
        match run.random.randrange(6):
            case 0 | 1:
                await client.put("key")
            case 2:
                await client.delete("key")
            case _ if expected is None:
                await client.create("key")
            case 5:
                await client.delete_if("key", expected)
            case _:
                await client.swap("key", expected)

    async def ask(client: Client) -> None:
        known[0] = (await client.get("key")).found

    with small_and_late():
        for _ in range(ROUNDS):
            for _ in range(run.random.choice((1, 1, 2))):
                await partly(run, write)
            await by_pairs(run, ask)


async def many_keys(run: Run) -> None:
    """Create and delete keys, and list them from each pair in small pages."""
    wrong_clocks(run)
    new = [f"{number:02}" for number in range(100)]
    run.random.shuffle(new)
    old: list[str] = []

    async def write(client: Client) -> None:
        if old and run.random.random() < 0.4:
            await client.delete_many(sorted(run.random.sample(old, min(len(old), 6))))
            return
        some = [new.pop() for _ in range(6)]
        old.extend(some)
        await asyncio.gather(*(client.put(name) for name in some))

    async def ask(client: Client) -> None:
        await client.listing()

    with small_and_late():
        for _ in range(2):
            for _ in range(3):
                await one_away(run, write)
            await by_pairs(run, ask)


async def power_goes(run: Run) -> None:
    """Cut the power of all nodes as soon as a write is acknowledged, with slow disks."""
    run.cluster.loop.job_seconds = 0.1
    client = run.client("client")
    for _ in range(5):
        key = run.random.choice(("a", "b"))
        if run.random.random() < 0.7:
            await client.put(key)
        else:
            await client.delete(key)
        run.cluster.cut_power(0.0)
        for node in run.cluster.nodes:
            await node.start()
        await asyncio.sleep(RECONNECT_SECONDS)
        for number in NODES:
            await run.client(f"reader {number}", number).get(key)


# --- crashing writers and layout changes


async def writers_die(run: Run) -> None:
    """Kill a writer in the middle of a write, then restart it so that it cleans up."""
    client = run.client("client")

    async def ask(reader: Client) -> None:
        await reader.get("key")

    for _ in range(ROUNDS):
        number = run.random.choice(NODES)
        node = run.cluster.nodes[number]
        writer = run.client(f"writer {number}", number)
        value = run.journal.value()
        while value % 6 < 3:  # find one that is stored in blocks
            value = run.journal.value()
        write = asyncio.create_task(write_in_parts(writer, value, run.random.random() < 0.5))
        await asyncio.sleep(run.random.uniform(0, 0.06))
        if run.random.random() < 0.5:
            run.cluster.isolate([run.random.choice(NODES)])
            await asyncio.sleep(run.random.uniform(0, 0.02))
        node.kill(power=run.random.random() < 0.5, keep=1.0)
        await write
        await healed(run)
        await by_pairs(run, ask)
        await node.start()
        await asyncio.sleep(20)
        await by_pairs(run, ask)
    await client.get("key")


async def write_in_parts(client: Client, value: int, upload: bool) -> None:
    if not upload:
        await client.put("key", value)
        return
    begun = await client.begin_upload("key", value)
    if begun is not None:
        await client.complete("key", begun[0], begun[1], value)


async def moves(run: Run) -> None:
    """Move every role to another node and back, while clients write and read a few keys."""
    over = asyncio.Event()
    sides = ((0, 1, 2), (3, 4, 5))

    async def work(client: Client) -> None:
        while not over.is_set():
            key = client.random.choice(("a", "b", "c"))
            await (client.put(key) if client.random.random() < 0.4 else client.get(key))
            await asyncio.sleep(client.random.choice((0.02, 0.5, 3)))

    async def operate() -> None:
        for turn in (1, 0):
            await asyncio.sleep(run.random.uniform(0, 2))
            apart = run.random.choice(NODES + sides[1])
            if run.random.random() < 0.5:
                run.cluster.isolate([apart])
            await roles_move(run, sides[1 - turn], sides[turn])
        over.set()

    await run.together(operate(), *(work(run.client(f"client {n}")) for n in range(2)))
    await asyncio.sleep(10)


async def a_disk_is_lost(run: Run) -> None:
    """Wipe the disk of a node that has a write which a second node may have missed.

    At first, these two nodes must serve requests without the third.
    """
    wrong_clocks(run)

    async def write(client: Client) -> None:
        await (client.put("key") if client.random.random() < 0.8 else client.delete("key"))

    async def ask(client: Client) -> None:
        await client.get("key")

    with small_and_late():
        for _ in range(2):
            await partly(run, write)
    lost, missed, knows = run.random.sample(NODES, 3)
    node = run.cluster.nodes[lost]
    run.cluster.isolate([missed])
    with small_and_late():
        await write(run.client("last", knows))
    node.kill(power=True)
    run.cluster.empty(lost)
    run.cluster.network.heal()
    run.cluster.isolate([knows])
    await node.start()
    for _ in range(4):
        client = run.client(f"client {run.random.random():.4f}", run.random.choice((lost, missed)))
        await (ask(client) if run.random.random() < 0.7 else write(client))
        await asyncio.sleep(run.random.choice((0, 1, 8)))
    await healed(run)
    await asyncio.sleep(20)
    await by_pairs(run, ask)
