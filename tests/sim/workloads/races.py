"""A workload of competing writes, of which only one may win, while the set of acceptors changes.

Clients conditionally create, swap and delete objects, and buckets claim and release global aliases.
Meanwhile roles move, possibly to entirely different nodes, and some nodes learn of that late.
"""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.errors import (
    BucketAlreadyExists,
    NoSuchBucket,
    PreconditionFailed,
)
from garage_lite.core.ids import BUCKET_ID_BYTES, BucketId
from garage_lite.core.model.buckets import Bucket
from garage_lite.node import Node
from tests.sim.harness.checkers import not_linearizable, stale_reads
from tests.sim.harness.clients import Client
from tests.sim.harness.cluster import SimNode
from tests.sim.harness.history import Kind, Operation
from tests.sim.harness.simulation import Run
from tests.sim.workloads.directed import change
from tests.sim.workloads.pairs import roles_move

CLIENTS: Final = 3
KEYS: Final = ("key 0", "key 1")
NAMES: Final = ("name-0", "name-1")
CHANGES: Final = 2
"""Number of layout changes in a run."""


class Founder(Client):
    """A client that creates buckets. Each name is a register whose value identifies its bucket."""

    async def found(self, name: str) -> None:
        value = self.journal.value()

        async def create(node: Node) -> None:
            verbs: Any = copy.copy(node.buckets)
            verbs._new_bucket = lambda _: Bucket(_id_of(value), node.storage.clock.now_ms())
            try:
                await verbs.create(global_alias=name)
            except BucketAlreadyExists as error:
                raise PreconditionFailed from error

        await self._write(Kind.CREATE, name, value, create)

    async def delete_bucket(self, name: str, expected: int) -> None:
        async def delete(node: Node) -> None:
            try:
                await node.buckets.delete(_id_of(expected))
            except NoSuchBucket as error:
                raise PreconditionFailed from error

        await self._write(Kind.SWAP, name, None, delete, expected)

    async def look_up(self, name: str, at: SimNode | None = None) -> Operation:
        operation = self._begin(Kind.GET, name)

        async def find(node: Node) -> int | None:
            await node.catalog.ensure_fresh()
            try:
                return int.from_bytes((await node.catalog.find(name)).id)
            except NoSuchBucket:
                return None

        operation.found = await self._run(operation, find, at)
        return operation


def _id_of(value: int) -> BucketId:
    return BucketId(value.to_bytes(BUCKET_ID_BYTES))


async def across_layouts(run: Run) -> None:
    over = asyncio.Event()

    async def work(client: Founder) -> None:
        while not over.is_set():
            if client.random.random() < 0.7:
                await _on_condition(client, client.random.choice(KEYS))
            else:
                await _by_name(client, client.random.choice(NAMES))
            await asyncio.sleep(client.random.choice((0.02, 0.5, 3)))

    async def operate() -> None:
        for _ in range(CHANGES):
            await _change(run)
        over.set()

    clients = [Founder(f"client {n}", run.cluster, run.bucket, run.journal) for n in range(CLIENTS)]
    await run.together(operate(), *map(work, clients))


async def _on_condition(client: Founder, key: str) -> None:
    known = (await client.get(key)).found
    if known is None or client.random.random() < 0.3:
        await client.create(key)
    elif client.random.random() < 0.3:
        await client.delete_if(key, known)
    else:
        await client.swap(key, known)


async def _by_name(client: Founder, name: str) -> None:
    known = (await client.look_up(name)).found
    asked = [op.expected for op in client.journal.operations if op.key == name]
    if known is None or known in asked:  # two deletions of one bucket may both succeed
        await client.found(name)
    else:
        await client.delete_bucket(name, known)


async def _change(run: Run) -> None:
    """Apply a layout of random nodes, any number of which had a role before.

    The node that applies it may be isolated from the others at that moment. A majority that is
    removed without its vote would go on as a group of its own, so it is cut off only afterwards.
    """
    nodes = range(len(run.cluster.nodes))
    chosen = run.random.sample(nodes, run.random.choice((3, 3, 4)))
    await asyncio.sleep(run.random.uniform(0, 2))
    if run.random.random() < 0.5:
        isolated = run.random.choice((chosen, chosen[:1], [run.random.choice(nodes)]))
        if _removes_majority(run, chosen):
            await change(run, chosen)
        run.cluster.isolate(isolated)
    await roles_move(run, chosen, chosen)


def _removes_majority(run: Run, chosen: Sequence[int]) -> bool:
    kept = set(run.cluster.ids(chosen))
    layouts = [node.running.layout.history.current for node in run.cluster.up()]
    return any(2 * len(one.roles.keys() - kept) > len(one.roles) for one in layouts)


async def look(run: Run) -> None:
    """Read every object and look up every bucket name through every node at the end of the run."""
    client = Founder("at rest", run.cluster, run.bucket, run.journal)
    for node in run.cluster.nodes:
        for key in KEYS:
            await client.get(key, node)
        for name in NAMES:
            await client.look_up(name, node)


def one_winner(run: Run) -> Sequence[str]:
    """Check that objects and writes of bucket names are linearizable.

    Lookups of names only need to be regular, because a lookup may miss a name while it is being
    claimed.
    """
    operations = run.journal.operations
    names = [op for op in operations if op.key in NAMES]
    writes = [op for op in names if op.kind is not Kind.GET]
    others = [op for op in operations if op.key not in NAMES]
    return [*not_linearizable(others), *not_linearizable(writes), *stale_reads(names)]
