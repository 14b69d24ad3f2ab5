"""Tests of a cluster whose nodes run two different software versions.

A node ignores the fields of a message that it does not know (core/wire/mux.py), and rejects a row
of a newer format with a clear error. Neither case loses data. A node with a different protocol
cannot connect at all (tests/core/net/mesh/test_mesh.py).
"""

from __future__ import annotations

import asyncio

import msgpack
import pytest

from garage_lite.core.cluster.block.service import PUT, PUT_MANY
from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT, LEARN, PREPARE
from garage_lite.core.cluster.table.service import READ, WRITE
from garage_lite.core.cluster.table.settings_lease import RENEW
from garage_lite.core.errors import GarageLiteError, PreconditionFailed
from garage_lite.core.model.rowkeys import object_prefix, object_row, timestamp_of
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.table.schema import Update
from garage_lite.core.workers.table.anti_entropy import ROUND_SECONDS
from garage_lite.node import Node
from tests.sim.cases.scripted import BUCKET, at, get, put, run_on
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.versions import saying_more
from tests.sim.workloads.pairs import RECONNECT_SECONDS

NEWER = 99
KEY = b"key"


def of_a_newer_format(row: bytes) -> bytes:
    packed: bytes = msgpack.packb([NEWER, *msgpack.unpackb(row)[1:], "more"])
    return packed


@pytest.mark.tier("medium")
def test_a_row_of_a_newer_format_is_refused_and_nothing_is_lost() -> None:
    """The row is written by one node and sent to another."""

    async def test(cluster: Cluster) -> None:
        version = await put(cluster, 0, b"old", None)
        prefix = object_prefix(BUCKET.id, KEY)
        key = object_row(prefix, version.timestamp)
        above = object_row(prefix, timestamp_of(key)._replace(clock=version.timestamp.clock + 1))

        async def write(node: Node) -> None:
            await node.tables.write([Update(above, of_a_newer_format(version.encode()))])

        for number in range(3):
            with pytest.raises(GarageLiteError, match=f"format {NEWER}"):
                await at(cluster, number, write)
            assert await get(cluster, number) == b"old"
        await put(cluster, 1, b"new", None)
        assert {await get(cluster, number) for number in range(3)} == {b"new"}

    run_on(test)


@pytest.mark.tier("slow")
@pytest.mark.parametrize("newer", [0, 1])
def test_a_node_that_sends_unknown_fields_is_understood(newer: int) -> None:
    async def test(cluster: Cluster) -> None:
        with saying_more({cluster.nodes[newer].id}) as called:
            await write_everywhere(cluster)
        assert {WRITE, READ, PREPARE, ACCEPT, LEARN, PUT, PUT_MANY, RENEW} <= called
        assert any(endpoint.startswith("sync/") for endpoint in called)

    async def write_everywhere(cluster: Cluster) -> None:
        for size in (10, 20_000, 1_100_000):
            for number in range(3):
                content = b"%d" % number * size
                await put(cluster, number, content, None)
                assert [await get(cluster, reader) for reader in range(3)] == [content] * 3
                with pytest.raises(PreconditionFailed):
                    await put(cluster, number, b"not wanted", WriteCondition(if_none_match="*"))
                await put(cluster, number, content, WriteCondition(if_match="*"))
        await asyncio.sleep(1.5 * ROUND_SECONDS)

    run_on(test)


def test_nodes_are_replaced_one_by_one_and_no_request_fails() -> None:
    """The nodes restart in turn, as in a rolling upgrade, while clients use the other two."""

    async def test(cluster: Cluster) -> None:
        last = b""
        for number in range(3):
            others = [other for other in range(3) if other != number]
            stopping = asyncio.create_task(cluster.nodes[number].stop())
            for turn in range(6):
                last = b"%d of %d" % (turn, number)
                await put(cluster, others[turn % 2], last, None)
                assert await get(cluster, others[1 - turn % 2]) == last
            await stopping
            await cluster.nodes[number].start()
            await asyncio.sleep(RECONNECT_SECONDS)
            assert await get(cluster, number) == last

    run_on(test)
