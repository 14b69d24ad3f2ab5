"""A workload in which anti-entropy subdivides key ranges, as it otherwise does in large shards."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.sync import range_index, ranges
from garage_lite.core.sync.digest import ShardDigest
from tests.sim.harness.convergence import replicas_that_differ
from tests.sim.harness.simulation import Run
from tests.sim.workloads.general import sets


async def each_node_misses_writes(run: Run) -> None:
    """Cut off one node after the other while clients create and delete keys."""
    cluster = run.cluster
    with pytest.MonkeyPatch.context() as patching:
        patching.setattr(ShardDigest, "is_small", False)
        patching.setattr(range_index, "BITS_MIN", 1)
        patching.setattr(ranges, "SHORT_ROWS", 2)
        for node in cluster.nodes:
            await node.stop()
        await cluster.mend()
        await sets(run)
        for number in range(3):
            cluster.isolate([number])
            await asyncio.sleep(20)
            client = run.client(f"w{number}", (number + 1) % 3)
            for key in (f"-{9 - number}", f"{run.random.randrange(100):02}-", f"z{number}"):
                await client.put(key)
            await cluster.mend()
            await asyncio.sleep(30)
            run.wrong += replicas_that_differ(run)
