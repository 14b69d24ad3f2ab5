"""What each two of three nodes know together, after writes that reached some of the nodes.

Random trouble seldom leaves replicas in all the states that they can be in; this makes them so: a
write reaches one node, two of them or all, then each pair of nodes is asked while the third one is
away. Names of workloads in tests/sim/workloads/general.py.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, Final

import pytest

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.lsm.merge import live_rows
from garage_lite.core.workers.table.anti_entropy import AntiEntropyWorker
from tests.sim.harness.clients import Client
from tests.sim.harness.simulation import Run

RECONNECT_SECONDS: Final = 2.0
"""After a cut all are linked again."""
ROUNDS: Final = 4
SKEWS_US: Final = (0, 0, 20_000_000, -20_000_000, 600_000_000)
"""Of a node's clock."""
NODES: Final = (0, 1, 2)
PAGE_ROWS: Final = 3

Step = Callable[[Client], Awaitable[object]]
APPLY_TRIES: Final = 40


async def healed(run: Run) -> None:
    run.cluster.network.heal()
    await asyncio.sleep(RECONNECT_SECONDS)


async def roles_move(run: Run, told_by: Sequence[int], nodes: Sequence[int]) -> None:
    """`nodes` are the cluster from now on: one of `told_by` says so, again and again if it must,
    and then all can reach each other."""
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
    """One write, or two at once, of which some nodes never hear by this way."""
    chance = run.random
    writers = chance.sample(NODES, chance.choice((1, 1, 2)))
    away = chance.choice([node for node in NODES if node != writers[0]])
    match chance.randrange(8):
        case 0:
            run.cluster.isolate([writers[0]])
        case 1 | 2 | 3 | 4:
            run.cluster.isolate([away])
        case 5:  # hears all and says nothing
            run.cluster.network.cut(run.cluster.ids([away]), run.cluster.ids(NODES))
        case 6:  # no two are linked
            for node in NODES:
                run.cluster.isolate([node])
        case _:
            pass
    later = asyncio.create_task(cut_off(run)) if chance.random() < 0.3 else None
    await run.together(
        *(write(run.client(f"writer {chance.random():.6f}", node)) for node in writers)
    )
    if later is not None:
        await later
    if chance.random() < 0.3:
        await asyncio.sleep(chance.choice((1, 12)))
    await forgetting(run)


def cut_links(run: Run) -> None:
    """All of them, with what waits behind a cut."""
    for one in NODES:
        for other in NODES[:one]:
            run.cluster.network.drop(*run.cluster.ids((one, other)))


async def forgetting(run: Run) -> None:
    """The end of a cut: what waits behind it is lost."""
    cut_links(run)
    await asyncio.sleep(0.1)
    await healed(run)


async def one_away(run: Run, write: Step) -> None:
    """A write that one node never hears of by this way."""
    writer, away = run.random.sample(NODES, 2)
    run.cluster.isolate([away])
    await write(run.client(f"writer {run.random.random():.6f}", writer))
    await forgetting(run)


async def cut_off(run: Run) -> None:
    """One node from the others, in the middle of what they do."""
    await asyncio.sleep(run.random.choice((0.002, 0.004, 0.006, 0.01, 0.03)))
    run.cluster.isolate([run.random.choice(NODES)])


async def by_pairs(run: Run, ask: Step) -> None:
    """Of each two nodes one is asked, the third being away."""
    for away in run.random.sample(NODES, 3):
        run.cluster.isolate([away])
        node = run.random.choice([node for node in NODES if node != away])
        await ask(run.client(f"reader {node} without {away}", node))
        await healed(run)


@contextlib.contextmanager
def small_and_late() -> Iterator[None]:
    """Few rows a page, whatever a replica reads at once, and anti-entropy never comes in time."""

    def one_by_one(sources: Any) -> Iterator[Any]:
        for keys, values in live_rows(sources):
            yield from (([key], [value]) for key, value in zip(keys, values, strict=True))

    with pytest.MonkeyPatch.context() as patching:
        patching.setattr("garage_lite.core.disk.lsm.store.live_rows", one_by_one)
        patching.setattr("garage_lite.core.cluster.table.quorum_tables._PAGE_ROWS", PAGE_ROWS)
        patching.setattr(AntiEntropyWorker, "_plan", lambda self: None)
        yield


def wrong_clocks(run: Run) -> None:
    for node in run.cluster.nodes:
        node.clock.skew_us = run.random.choice(SKEWS_US)


async def one_object(run: Run) -> None:
    """Blind and conditional writes of one key; each pair reads it."""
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
    """Keys come and go; each pair lists them, in pages of few rows."""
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
    """At the moment of an answer the power of all goes; the disks are slow."""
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


# --- writers that die, layouts that move


async def writers_die(run: Run) -> None:
    """A writer ends in the middle, comes back and looks after what it left."""
    client = run.client("client")

    async def ask(reader: Client) -> None:
        await reader.get("key")

    for _ in range(ROUNDS):
        number = run.random.choice(NODES)
        node = run.cluster.nodes[number]
        writer = run.client(f"writer {number}", number)
        value = run.journal.value()
        while value % 6 < 3:  # one with blocks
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
    """Every role goes to another node and back, while a few keys are written and read."""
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
    """Of a node that some write has reached and another node may have missed, who must do without
    the third one at first."""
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
