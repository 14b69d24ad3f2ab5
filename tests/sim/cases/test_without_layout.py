"""Tests that a new or wiped node that receives rows before it knows the layout does not act as
their only replica.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from garage_lite.core.cluster.layout.gossip import ENDPOINT
from garage_lite.core.cluster.table.service import WriteFlags
from garage_lite.core.ids import DataId, VersionId
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import VersionTimestamp, object_prefix, object_row, pending_row
from garage_lite.core.table.schema import Update
from tests.sim.cases.scripted import BUCKET, at, get, put, run_on
from tests.sim.harness.cluster import Cluster

CONTENT = bytes(range(250)) * 40


def row_of(version: ObjectVersion) -> Update:
    return Update(object_row(object_prefix(BUCKET.id, b"key"), version.timestamp), version.encode())


def data_of(version: ObjectVersion, state: PendingState) -> Update:
    pending = replace(Pending.done(b""), state=state)
    return Update(pending_row(BUCKET.id, DataId(version.id)), pending.encode())


@pytest.mark.parametrize("sent", ["a fence that others refused", "an overwrite that failed"])
def test_it_decides_nothing_by_what_it_alone_was_sent(sent: str) -> None:
    async def test(cluster: Cluster) -> None:
        stored = await put(cluster, 0, CONTENT, None)
        rows = [data_of(stored, PendingState.FENCED)]
        await cluster.nodes[2].stop()
        if "overwrite" in sent:
            stamp = VersionTimestamp(stored.timestamp.clock + 1, 0, VersionId(bytes(16)))
            failed = stored._replace(timestamp=stamp, quorum_confirmed=False)
            given_up = [data_of(failed, PendingState.REMOVED)]
            await at(cluster, 0, lambda node: node.tables.write(given_up))
            rows = [row_of(stored), row_of(failed)]
        cluster.empty(2)
        layout = cluster.network.hold(lambda _, called, __: called == ENDPOINT or "sync/" in called)
        await cluster.nodes[2].start()
        await at(cluster, 2, lambda node: node.tables.rows.write(rows, (), WriteFlags.MERGE))
        await asyncio.sleep(60)
        running = cluster.nodes[2].running
        assert running is not None and not running.layout.ready
        held = [Update(key, running.metadata.get(key) or b"") for key, _ in rows]
        layout.let_go()
        await asyncio.sleep(120)
        assert [await get(cluster, number) for number in range(3)] == [CONTENT] * 3
        assert held == rows

    run_on(test)
