"""A workload in which operators on different nodes change one bucket's settings concurrently.

The journal treats each setting as a separate register, so a change to one must not undo a change to
another.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

from garage_lite.node import Node
from tests.sim.harness.clients import Client
from tests.sim.harness.cluster import SimNode
from tests.sim.harness.history import Kind, Operation
from tests.sim.harness.simulation import Run

SETTINGS: Final = ("website", "cors", "lifecycle", "quotas")
OPERATORS: Final = 3
STEPS: Final = 8


class Operator(Client):
    async def configure(self, names: list[str]) -> None:
        """Change several settings in one operation, as the Admin API's UpdateBucket does."""
        value = self.journal.value()
        operations = [self._begin(Kind.PUT, name, value) for name in names]

        async def change(node: Node) -> None:
            documents: dict[str, Any] = {name: {"rules": [], "value": value} for name in names}
            await node.buckets.configure(self.bucket.id, documents)

        whole = Operation(self.name, Kind.PUT, "", self._now())
        await self._run(whole, change)
        for operation in operations:
            operation.end, operation.outcome = whole.end, whole.outcome
            operation.note = whole.note

    async def look(self, at: SimNode | None = None) -> None:
        operations = [self._begin(Kind.GET, name) for name in SETTINGS]

        async def read(node: Node) -> list[int | None]:
            await node.catalog.ensure_fresh()
            bucket = node.catalog.bucket_by_id(self.bucket.id)
            documents = [getattr(bucket, name).value for name in SETTINGS]
            return [None if document is None else document["value"] for document in documents]

        whole = self._aside("look")
        found = await self._run(whole, read, at)
        for operation, value in zip(operations, found or [None] * len(SETTINGS), strict=True):
            operation.end, operation.outcome, operation.found = whole.end, whole.outcome, value


async def drive(run: Run) -> None:
    async def work(operator: Operator) -> None:
        for _ in range(STEPS):
            if operator.random.random() < 0.5:
                count = operator.random.choice((1, 1, 2))
                await operator.configure(operator.random.sample(SETTINGS, count))
            else:
                await operator.look()
            await asyncio.sleep(operator.random.choice((0, 0.01, 0.3)) * operator.random.random())

    await run.together(*(work(_operator(run, f"operator {n}")) for n in range(OPERATORS)))


async def rest(run: Run) -> None:
    """Read the settings through every node at the end of the run."""
    for node in run.cluster.nodes:
        await _operator(run, "at rest").look(node)


def _operator(run: Run, name: str) -> Operator:
    return Operator(name, run.cluster, run.bucket, run.journal)
