"""Tests of which replicas must respond before a register counts as settled."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from garage_lite.core.cluster.table.paxos_acceptor import PREPARE
from garage_lite.core.net.rpc.session import RpcRequest
from tests.core.cluster.replicas import ROUND_TRIP, Replicas, node_id
from tests.core.cluster.table.registers import PREFIX, current, leave_undecided, run_on


def slow_to_promise(w: Replicas, number: int) -> None:
    """Delay a node's promises as a slow disk would, so that the others form a quorum first."""
    handlers = w.members[number].endpoints.handlers
    prepare = handlers[PREPARE]

    async def slowly(request: RpcRequest) -> Any:
        await asyncio.sleep(5 * ROUND_TRIP)
        return await prepare(request)

    handlers[PREPARE] = slowly


def test_a_reader_hears_the_replica_that_told_it_of_something_undecided() -> None:
    async def test(w: Replicas) -> None:
        await leave_undecided(w, 7, 2)
        slow_to_promise(w, 2)
        w.round_trips[0, 2] = ROUND_TRIP / 2  # so that node 2 is queried instead of node 1
        assert await current(w, 0) == 7

    run_on(test)


def test_a_replica_settles_what_it_alone_has_accepted_however_slow_it_is(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def test(w: Replicas) -> None:
        await leave_undecided(w, 7, 2)
        service = w[2].registers._service
        prepare = service.prepare

        async def slowly(*arguments: Any) -> Any:
            await asyncio.sleep(5 * ROUND_TRIP)
            return await prepare(*arguments)

        monkeypatch.setattr(service, "prepare", slowly)
        await w[2].registers.settle(PREFIX)
        await asyncio.sleep(1)
        assert w[2].registers.undecided_registers() == set()
        assert await current(w, 0) == 7

    run_on(test)


@pytest.mark.parametrize("lost", ["frozen", "cut"])
def test_a_replica_that_is_gone_since_is_not_waited_for_long(lost: str) -> None:
    async def test(w: Replicas) -> None:
        await leave_undecided(w, 7, 2)
        w.freeze(2) if lost == "frozen" else w.cut(2)
        begun = asyncio.get_running_loop().time()
        await w[0].registers.settle(PREFIX, [node_id(2)])
        assert asyncio.get_running_loop().time() - begun < 15
        assert await current(w, 0) is None

    run_on(test)
