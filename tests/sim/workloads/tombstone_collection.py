"""Interrupts a tombstone collection at one of its messages, and then reuses the deleted names."""

from __future__ import annotations

import asyncio
from collections import Counter

from garage_lite.core.cluster.sync.tombstone_gc import FORGET, HOLD
from garage_lite.core.model.rowkeys import Table, in_bucket
from garage_lite.core.table.write_batch import TOMBSTONE_DELAY_MS
from tests.sim.harness.loop import fast_forward, suspend
from tests.sim.workloads.layout_changes import losing
from tests.sim.workloads.owner import Owner, wait_days

ROUNDS = (3, 2, 3, 1)
"""The round to interrupt, which the seeds take in turn. The last round is always interrupted."""


class _HeldRound:
    """Holds one round of the messages that collect a bucket's tombstones, for each receiver."""

    def __init__(self, cluster, bucket, number):
        self._prefix = in_bucket(Table.OBJECT, bucket)
        self._number = number
        self._received = Counter()
        self.collector = None
        self.holds = {
            node: cluster.network.hold(
                lambda to, *call, n=node: to == n.id and self._stops(to, *call)
            )
            for node in cluster.nodes
        }

    def _stops(self, receiver, endpoint, request):
        if endpoint not in (HOLD, FORGET):
            return False
        if not any(key.startswith(self._prefix) for key, _ in request.payload[2]):
            return False
        self.collector = request.peer
        self._received[receiver] += 1
        return endpoint == FORGET or self._received[receiver] >= self._number

    def receivers(self):
        return [node for node, hold in self.holds.items() if hold.met.is_set()]


async def _interrupt(run, bucket):
    """Cut a replica off, so that requests or responses are lost, and return it."""
    chance, cluster = run.random, run.cluster
    number = ROUNDS[cluster.seed % len(ROUNDS)]
    held = _HeldRound(cluster, bucket, number)
    with losing(*held.holds.values()):
        await suspend(TOMBSTONE_DELAY_MS / 1000)  # It is only the first replica's turn.
        await cluster.until(lambda: len(held.receivers()) >= cluster.copies - 1)
    collector = next(node for node in cluster.nodes if node.id == held.collector)
    away = collector if chance.random() < 0.7 else chance.choice(held.receivers())
    cluster.isolate([away.number])
    run.seen.append(f"node {away.number} is cut off in round {number} of node {collector.number}")
    for node in held.receivers():
        if away not in (collector, node) or chance.random() < 0.75:
            run.seen.append(f"the request reaches node {node.number}")
            held.holds[node].let_go()
    await asyncio.sleep(1)
    return away


async def a_collection_is_interrupted(run):
    chance, cluster = run.random, run.cluster
    owner = await Owner.begin(run)
    await owner.work(cluster.nodes)
    await owner.plain.put(cluster.nodes[0], "report")
    await owner.plain.delete(cluster.nodes[0], "report")
    await asyncio.sleep(5)
    away = await _interrupt(run, owner.plain.id)
    if chance.random() < 0.3:
        away.kill(power=True)
    await fast_forward(60)
    others = [node for node in cluster.nodes if node is not away]
    await owner.reuse_deleted_names(others)
    await owner.change_files(others)
    await cluster.mend()
    await asyncio.sleep(15)
    await owner.check()
    await wait_days(1.2)
    await owner.check()
