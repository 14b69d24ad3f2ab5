"""A workload that sets and removes tags while their objects are replaced and deleted.

The journal treats an object's tags as a separate register. Whatever happens to the object, reads
must return an acknowledged tag until a later write replaces it.
"""

from __future__ import annotations

import asyncio
from typing import Final

from tests.sim.harness.clients import Client
from tests.sim.harness.simulation import Run

KEYS: Final = ("key 0", "key 1")
CLIENTS: Final = 3
OPERATIONS: Final = 10
"""Number of operations per client in a run."""


async def drive(run: Run) -> None:
    first = run.client("first")
    for key in KEYS:
        await first.put_tagged(key)
    await run.together(*(_work(run.client(f"client {number}")) for number in range(CLIENTS)))


async def _work(client: Client) -> None:
    for _ in range(OPERATIONS):
        key = client.random.choice(KEYS)
        match client.random.randrange(8):
            case 0:
                await client.put_tagged(key)
            case 1 if client.random.random() < 0.5:
                await client.delete_tagged(key)
            case 2 | 3:
                await client.tag(key, client.journal.value())
            case 4:
                await client.tag(key, None)
            case 5:
                await client.get(key)
            case _:
                await client.head(key)
        await asyncio.sleep(client.random.choice((0, 0.01, 0.3)) * client.random.random())


async def rest(run: Run) -> None:
    """Read every object and its tags through every node at the end of the run."""
    client = run.client("at rest")
    for node in run.cluster.nodes:
        for key in KEYS:
            await client.head(key, node)
            await client.get(key, node)
