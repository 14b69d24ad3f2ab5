"""Tests that each call to another node is counted once, by outcome."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import CallCounts, Endpoints, NoPeers, NotConnected
from garage_lite.core.net.rpc.session import CallTimedOut, LinkLost, RpcReply, RpcRequest
from garage_lite.core.wire.mux import PeerFailed
from tests.core.net.unchecked_cluster import unchecked_cluster

HERE, THERE = NodeId(bytes(32)), NodeId(b"\x5a" * 32)
LABELS = ("rows/read", "5a" * 8)


async def ending(error: BaseException | None) -> str:
    await asyncio.sleep(0)
    if error is not None:
        raise error
    return "answer"


async def test_calls_are_counted_by_their_end() -> None:
    counts = CallCounts()
    errors = [CallTimedOut(), PeerFailed("NoSuchBlock", "no", 404), LinkLost(), NotConnected("x")]
    assert await counts.counted("rows/read", THERE, ending(None)) == "answer"
    for error in (*errors, asyncio.CancelledError()):
        with pytest.raises(type(error)):
            await counts.counted("rows/read", THERE, ending(error))
    assert counts.durations.count(LABELS) == 6
    assert list(counts.timeouts.series()) == [(LABELS, 1)]
    assert list(counts.peer_errors.series()) == [(LABELS, 1)]
    assert list(counts.network_errors.series()) == [(LABELS, 2)]


async def test_only_calls_to_others_are_counted() -> None:
    endpoints = Endpoints()

    async def here(request: RpcRequest) -> RpcReply:
        return RpcReply(request.payload)

    endpoints.serve("rows/read", here)
    cluster = unchecked_cluster(HERE, endpoints, NoPeers())
    assert (await cluster.call(HERE, "rows/read", 1)).payload == 1
    with pytest.raises(NotConnected):
        await cluster.call(THERE, "rows/read", 1)
    assert cluster.counts.durations.count(LABELS) == cluster.counts.durations.total == 1
    assert cluster.counts.network_errors[LABELS] == 1
