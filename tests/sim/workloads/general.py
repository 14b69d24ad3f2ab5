"""The general workloads for a simulated cluster and their checks, listed by name in WORKLOADS."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from garage_lite.core.errors import GarageLiteError
from tests.sim.harness import faults, versions
from tests.sim.harness.checkers import (
    both_ended,
    not_linearizable,
    stale_reads,
    used_after_revocation,
    wrong_listings,
)
from tests.sim.harness.clients import Client
from tests.sim.harness.convergence import at_rest
from tests.sim.harness.history import Kind, Outcome
from tests.sim.harness.simulation import Run, Workload
from tests.sim.workloads import bucket_settings, pairs, races, tagging
from tests.sim.workloads.k2v import Items

PHASES_MAX: Final = 5
"""Round trips of the slowest operation, a write with blocks: the settings lease, the pending row,
the blocks, a replica's own settings lease, and the commit."""
PATIENCE_SECONDS: Final = 0.5
"""Total time allowed for waiting on the unresponsive node in those phases, excluding link
latency."""
K2V_ITEMS: Final = Items()
OPERATIONS: Final = 10
"""Number of operations per client in a run."""
CLIENTS: Final = 3


def linearizable(run: Run) -> Sequence[str]:
    return not_linearizable(run.journal.operations)


def regular(run: Run) -> Sequence[str]:
    return stale_reads(run.journal.operations)


def listed(run: Run) -> Sequence[str]:
    return wrong_listings(run.journal.operations)


async def pause(client: Client) -> None:
    """Pause between two operations, either not at all or for longer than a call takes."""
    await asyncio.sleep(client.random.choice((0, 0.01, 0.3)) * client.random.random())


async def each(
    run: Run, step: Callable[[Client], Awaitable[object]], count: int = OPERATIONS
) -> None:
    """Run CLIENTS concurrent clients that each call `step` `count` times."""

    async def work(client: Client) -> None:
        for _ in range(count):
            await step(client)
            await pause(client)

    await run.together(*(work(run.client(f"client {n}")) for n in range(CLIENTS)))


async def look(run: Run) -> None:
    """Read every key that was ever written, and list the bucket, through every serving node."""
    client = run.client("at rest")
    keys = sorted({op.key for op in run.journal.operations if op.key})
    for node in run.cluster.serving():
        for key in keys:
            await client.get(key, node)
        await client.listing(node)


# --- single objects


def keys_of(run: Run, count: int = 2) -> list[str]:
    return [f"key {number}" for number in range(count)]


async def registers(run: Run) -> None:
    keys = keys_of(run)

    async def step(client: Client) -> None:
        key = client.random.choice(keys)
        match client.random.randrange(6):
            case 0 | 1:
                await client.put(key)
            case 2:
                await client.delete(key)
            case _:
                await client.get(key)

    await each(run, step)


async def conditional(run: Run, plain: bool = False) -> None:
    """Run creations and swaps. With `plain`, mix in unconditional writes of the same keys."""
    keys = keys_of(run)

    async def step(client: Client) -> None:
        key = client.random.choice(keys)
        known = (await client.get(key)).found
        match client.random.randrange(6 if plain else 4):
            case 0 | 1:
                await (client.create(key) if known is None else client.swap(key, known))
            case 2:
                await (client.create(key) if known is None else client.delete_if(key, known))
            case 3:
                await client.create(key)
            case 4:
                await client.put(key)
            case _:
                await client.delete(key)

    await each(run, step, OPERATIONS // 2)


async def beside_plain(run: Run) -> None:
    await conditional(run, plain=True)


async def racers(run: Run) -> None:
    """Have many clients try to create the same keys concurrently."""
    names = [f"key {number}" for number in range(3)]

    async def race(client: Client) -> None:
        for name in names:
            await client.create(name)

    await run.together(*(race(run.client(f"racer {number}")) for number in range(6)))


# --- many keys


async def sets(run: Run) -> None:
    """Create and delete keys independently, while listing all pages of the bucket."""

    async def step(client: Client) -> None:
        mine = [op.key for op in run.journal.operations if op.client == client.name and op.key]
        match client.random.randrange(5):
            case 0 | 1:
                await client.put(f"{client.random.randrange(100):02}-{client.name}")
            case 2 if mine:
                await client.delete(client.random.choice(mine))
            case 3 if mine:
                await client.delete_many(sorted(set(mine))[:5])
            case _:
                await client.listing()

    await each(run, step)


async def copies(run: Run, by_parts: bool = False) -> None:
    """Copy objects while their sources are overwritten and deleted."""
    sources = keys_of(run)

    async def step(client: Client) -> None:
        source = client.random.choice(sources)
        match client.random.randrange(6):
            case 0 | 1:
                await client.put(source)
            case 2:
                await client.delete(source)
            case 3 | 4:
                copy = client.copy_by_parts if by_parts else client.copy
                await copy(source, f"copy {client.random.randrange(2)}")
            case _:
                await client.get(f"copy {client.random.randrange(2)}")

    await each(run, step)


async def part_copies(run: Run) -> None:
    await copies(run, by_parts=True)


async def copies_onto_self(run: Run) -> None:
    keys = keys_of(run)

    async def step(client: Client) -> None:
        key = client.random.choice(keys)
        match client.random.randrange(4):
            case 0:
                await client.put(key)
            case 1:
                await client.copy(key, key)
            case _:
                await client.get(key)

    await each(run, step)


async def deduplicated(run: Run) -> None:
    """Store a few contents under many keys, so that one key drops blocks that another still
    needs."""
    values = [run.journal.value() for _ in range(6)]
    values = [value for value in values if value % 6 >= 3]  # those stored in blocks

    async def step(client: Client) -> None:
        key = f"key {client.random.randrange(5)}"
        match client.random.randrange(5):
            case 0 | 1:
                await client.put(key, client.random.choice(values))
            case 2:
                await client.delete(key)
            case _:
                await client.get(key)

    await each(run, step)


# --- uploads


async def uploads(run: Run) -> None:
    """Race aborts against completions on different nodes."""
    completions: dict[str, Outcome] = {}
    aborts: dict[str, Outcome] = {}

    async def step(client: Client) -> None:
        key = client.random.choice(keys_of(run))
        value = run.journal.value()
        begun = await client.begin_upload(key, value)
        if begun is None:
            return
        upload, etag = begun

        async def complete() -> None:
            await pause(client)
            operation = await client.complete(key, upload, etag, value)
            completions[upload.hex()] = operation.outcome

        async def abort() -> None:
            await pause(client)
            aborts[upload.hex()] = await client.abort(key, upload)

        match client.random.randrange(4):
            case 0:
                await complete()
            case 1:
                await abort()
            case _:
                await run.together(complete(), abort())
        await client.get(key)

    await each(run, step, 4)
    run.wrong += both_ended(completions, aborts)


# --- workloads that inject their own faults


async def overwrite_without_quorum(run: Run) -> None:
    """Send an isolated node overwrites that cannot be acknowledged. The old value must survive."""
    keys = keys_of(run)
    first = run.client("first")
    for key in keys:
        await first.put(key)

    async def alone(client: Client) -> None:
        for _ in range(3):
            key = client.random.choice(keys)
            write = client.put(key) if client.random.random() < 0.7 else client.delete(key)
            with pairs.isolated_after_read(run, [0]):
                await write
            run.cluster.network.heal()
            await asyncio.sleep(client.random.choice((0, 1.0)))
            await client.get(key)

    async def others(client: Client) -> None:
        for _ in range(6):
            key = client.random.choice(keys)
            await (client.put(key) if client.random.random() < 0.3 else client.get(key))
            await asyncio.sleep(client.random.uniform(0, 8))

    await run.together(
        alone(run.client("alone", 0)), others(run.client("other 1", 1)), others(run.client("2", 2))
    )


async def one_silent(run: Run) -> None:
    """Run with one of three nodes frozen, isolated or dead from the start. No client uses it."""
    silent = run.random.randrange(len(run.cluster.nodes))
    match run.random.randrange(3):
        case 0:
            run.cluster.freeze(silent)
        case 1:
            run.cluster.isolate([silent])
        case _:
            run.cluster.nodes[silent].kill(power=run.random.random() < 0.5)
    others = [node.number for node in run.cluster.nodes if node.number != silent]
    keys = keys_of(run, 6)

    async def work(client: Client) -> None:
        for _ in range(OPERATIONS):
            key = client.random.choice(keys)
            match client.random.randrange(6):
                case 0 | 1:
                    await client.put(key)
                case 2:
                    await client.delete(key)
                case 3:
                    await client.listing()
                case _:
                    await client.get(key)

    await run.together(*(work(run.client(f"client {n}", n)) for n in others))


def prompt(run: Run) -> Sequence[str]:
    """Check that every operation succeeded within the time that its round trips need in this run.

    This shows that no operation waited for a deadline.
    """
    link_conditions = run.link_conditions
    round_trip = 2 * (
        link_conditions.delay + 3 * link_conditions.jitter
    )  # a body also waits for earlier ones
    most = PATIENCE_SECONDS + PHASES_MAX * round_trip
    slow = [op for op in run.journal.operations if op.end - op.begin > most]
    return [*none_failed(run), *(f"took too long: {op}" for op in slow)]


async def two_layouts(run: Run) -> None:
    """Apply two different layouts concurrently. Only one may become the next version.

    One operator's node may be isolated. Otherwise, if there are enough nodes, no current node stays
    in both layouts.
    """
    spare = len(run.cluster.nodes) - 1

    async def apply(by: int, chosen: list[int]) -> None:
        try:
            await run.cluster.change_layout(by, chosen)
        except GarageLiteError as error:
            run.seen.append(f"refused at {by}: {error}")

    numbers = list(range(spare))
    first, second = numbers[1:], numbers[:-1]
    if run.random.random() < 0.4:
        run.cluster.isolate([1])
    elif len(numbers) >= 4:
        first, second = numbers[2:], numbers[:2]
    await run.together(apply(0, [*first, spare]), apply(1, [*second, spare]))
    await asyncio.sleep(30)
    histories = [node.running.layout.history for node in run.cluster.up() if node.running]
    for one in histories:
        for other in histories:
            run.wrong += [f"version {number} has two contents" for number in one.forks(other)]


async def revocations(run: Run) -> None:
    """Grant and revoke the permissions of access keys while polling every node for them."""
    revoked: dict[str, float] = {}
    uses: list[tuple[str, float]] = []
    now = run.cluster.loop.time
    over = asyncio.Event()

    async def operate(client: Client, number: int) -> None:
        key = await client.make_key(f"key {number}")
        if key is None or await client.allow(key) is not Outcome.OK:
            return
        await asyncio.sleep(client.random.uniform(0, 3))
        if await client.revoke(key) is Outcome.OK:
            revoked[key] = now()
        await asyncio.sleep(client.random.uniform(0, 3))

    async def use(client: Client) -> None:
        while not over.is_set():
            begin = now()
            uses.extend((key, begin) for key in await client.usable_keys())
            await asyncio.sleep(client.random.uniform(0, 0.3))

    async def operators() -> None:
        await run.together(*(operate(run.client(f"operator {n}"), n) for n in range(3)))
        over.set()

    await run.together(operators(), *(use(run.client(f"user {n}", n)) for n in range(3)))
    run.wrong += used_after_revocation(revoked, uses)


def none_failed(run: Run) -> Sequence[str]:
    """Check that no operation failed, for a run without faults."""
    failed = [
        op
        for op in run.journal.operations
        if op.outcome is Outcome.UNKNOWN or (op.outcome is Outcome.FAILED and op.kind is Kind.GET)
    ]
    return [f"without any trouble: {op}" for op in failed]


WORKLOADS: Final[dict[str, Workload]] = {
    "calm": Workload(registers, (linearizable, none_failed), (), look, seeds=60),
    "registers": Workload(registers, (linearizable,), faults.ALL, look, seeds=120),
    "sets": Workload(sets, (listed, regular), faults.ALL, look, seeds=100),
    "copies": Workload(copies, (regular, listed), faults.ALL, look, seeds=60),
    "part copies": Workload(part_copies, (regular, listed), faults.ALL, look, seeds=20),
    "part copies at rest": Workload(part_copies, (regular,), faults.ALL, at_rest, seeds=4),
    "copies onto self": Workload(copies_onto_self, (regular,), faults.ALL, look, seeds=80),
    "deduplicated": Workload(deduplicated, (regular,), faults.ALL, look, seeds=80),
    "uploads": Workload(uploads, (regular, listed), faults.ALL, look, seeds=20),
    "overwrite without quorum": Workload(
        overwrite_without_quorum, (linearizable,), (), look, nodes=(3,), seeds=100
    ),
    "racers": Workload(racers, (linearizable,), faults.ALL, look, seeds=80),
    "conditional": Workload(conditional, (linearizable,), faults.ALL, look, seeds=130),
    "beside plain": Workload(beside_plain, (linearizable,), faults.ALL, look, seeds=130),
    "tags": Workload(tagging.drive, (linearizable,), faults.ALL, tagging.rest, seeds=100),
    "tags of lost disks": Workload(
        tagging.drive,
        (linearizable,),
        (*faults.ALL, *faults.LOSSES * 3),
        tagging.rest,
        nodes=(3,),
        seeds=50,
    ),
    "one silent": Workload(one_silent, (regular, prompt), (), nodes=(3,), seeds=140),
    "two layouts": Workload(two_layouts, (), (), spare=1, seeds=20),
    "revocations": Workload(revocations, (), (*faults.NETWORK, *faults.MACHINES), seeds=60),
    "revocations across layouts": Workload(
        revocations, (), (*faults.LAYOUTS * 3, *faults.NETWORK), spare=2, seeds=6
    ),
    "settings": Workload(
        bucket_settings.drive, (regular,), faults.ALL, bucket_settings.rest, seeds=30
    ),
    "mixed versions": Workload(versions.upgraded, (linearizable,), faults.ALL, look, seeds=30),
    "lost disks": Workload(
        registers, (linearizable,), (*faults.ALL, *faults.LOSSES * 3), look, nodes=(3,), seeds=80
    ),
    "layouts": Workload(
        registers, (linearizable,), (*faults.LAYOUTS * 3, *faults.ALL), look, spare=2, seeds=20
    ),
    "layouts of sets": Workload(
        sets, (listed, regular), (*faults.LAYOUTS * 3, *faults.NETWORK), look, spare=2, seeds=6
    ),
    "races across layouts": Workload(
        races.across_layouts, (races.one_winner,), (), races.look, nodes=(3,), spare=3, seeds=12
    ),
    "from one copy to three": Workload(
        registers,
        (regular,),
        (*faults.LAYOUTS * 3, *faults.NETWORK),
        look,
        copies=(1, 2),
        seeds=40,
    ),
    "pairs": Workload(
        pairs.one_object, (linearizable,), (), look, nodes=(3,), copies=(3,), seeds=60
    ),
    "listings in pairs": Workload(
        pairs.many_keys, (regular, listed), (), look, nodes=(3,), seeds=14
    ),
    "rotten disks": Workload(
        registers, (linearizable,), (*faults.NETWORK, *faults.ROT * 4), look, seeds=60
    ),
    "rotten blocks": Workload(deduplicated, (regular,), faults.ROT, look, seeds=40),
    "writers die": Workload(pairs.writers_die, (linearizable,), (), at_rest, nodes=(3,), seeds=10),
    "moves": Workload(pairs.moves, (linearizable,), (), look, nodes=(3,), spare=3, seeds=6),
    "a disk is lost": Workload(
        pairs.a_disk_is_lost, (linearizable,), (), look, nodes=(3,), seeds=20
    ),
    "power goes": Workload(pairs.power_goes, (linearizable,), (), nodes=(3,), seeds=14),
    "k2v": Workload(K2V_ITEMS.drive, (), faults.ALL, K2V_ITEMS.rest, seeds=60),
    "k2v and lost disks": Workload(
        K2V_ITEMS.drive, (), (*faults.ALL, *faults.LOSSES * 3), K2V_ITEMS.rest, (3,), seeds=30
    ),
    "k2v across layouts": Workload(
        K2V_ITEMS.drive,
        (),
        (*faults.LAYOUTS * 3, *faults.NETWORK),
        K2V_ITEMS.rest,
        spare=2,
        seeds=10,
    ),
    "uploads at rest": Workload(uploads, (regular, listed), faults.ALL, at_rest, seeds=6),
    "deduplicated at rest": Workload(deduplicated, (regular,), faults.ALL, at_rest, seeds=6),
    "deduplicated across layouts": Workload(
        deduplicated,
        (regular,),
        (*faults.LAYOUTS * 3, *faults.NETWORK),
        at_rest,
        spare=2,
        seeds=5,
    ),
    "copies across layouts": Workload(
        copies,
        (regular,),
        (*faults.LAYOUTS * 3, *faults.ALL),
        at_rest,
        nodes=(3,),
        copies=(2, 3),
        spare=1,
        calm=0,
        seeds=4,
    ),
    "sets at rest": Workload(sets, (regular, listed), faults.ALL, at_rest, seeds=8),
}
