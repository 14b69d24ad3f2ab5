"""Sends one request to all replicas concurrently and collects the responses for the caller to
merge.

All replicas are queried, not just a quorum, because each knows best which dots it has assigned.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS, QuorumRound
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import GarageLiteError, QuorumNotReached, StaleLayout
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.quorum import QuorumResult

GRACE_SECONDS: Final = 0.1
"""How long to wait for the remaining replicas after a quorum has responded."""


class FanOut:
    """Fans out requests from one node. The node's own response is produced locally, without a
    message."""

    def __init__(self, tables: TableCoordinator, layout: ClusterLayout, cluster: Cluster) -> None:
        self._tables = tables
        self._layout = layout
        self._cluster = cluster

    async def query[T](
        self,
        sets_of: Callable[[Lookup], Sequence[NodeSet | None]],
        request: Callable[[NodeId, int], Awaitable[T]],
        *,
        grace: float = 0.0,
    ) -> dict[NodeId, T]:
        """Return the responses of the nodes in the sets, with at least a quorum of each set.

        `request(node, layout version)` queries one node. Raises QuorumNotReached, and any error
        that the other nodes' responses cannot make up for.
        """
        if self._tables.single_node:
            here = self._cluster.node
            return {here: await request(here, self._layout.history.current.number)}
        for again in (True, False):
            lookup = self._layout.lookup
            quorum_round = await self._round(
                _distinct_sets(sets_of(lookup)), request, lookup, grace
            )
            if quorum_round.verdict() is QuorumResult.DONE:
                break
            stale = quorum_round.failed_with(StaleLayout)
            if not stale or not again:
                raise quorum_round.error()
            await self._tables.pull_layout(stale[0])
        return quorum_round.responses

    async def _round[T](
        self,
        sets: Sequence[NodeSet],
        request: Callable[[NodeId, int], Awaitable[T]],
        lookup: Lookup,
        grace: float,
    ) -> QuorumRound:
        quorum_round = QuorumRound(sets, lambda response: True)
        version = lookup.versions[-1]
        nodes = dict.fromkeys(node for one in sets for node in one.nodes)
        tasks: dict[asyncio.Future[Any], NodeId] = {
            asyncio.ensure_future(request(node, version)): node for node in nodes
        }
        loop = asyncio.get_running_loop()
        until = loop.time() + DEADLINE_SECONDS
        waiting = set(tasks)
        try:
            while waiting and quorum_round.verdict() is not QuorumResult.IMPOSSIBLE:
                if quorum_round.verdict() is QuorumResult.DONE:
                    until = min(until, loop.time() + grace)
                done, waiting = await asyncio.wait(
                    waiting,
                    timeout=max(0.0, until - loop.time()),
                    return_when=asyncio.FIRST_COMPLETED,
                )
                if not done:
                    break
                for task in [task for task in tasks if task in done]:
                    _record_result(quorum_round, tasks[task], task)
        finally:
            for task in waiting:
                task.cancel()
        return quorum_round


def _distinct_sets(sets: Sequence[NodeSet | None]) -> list[NodeSet]:
    """Return the distinct sets. Raises QuorumNotReached if no layout has been applied yet."""
    if not all(sets):
        raise QuorumNotReached("no cluster layout has been applied yet")
    return [one for one in dict.fromkeys(sets) if one is not None]


def _record_result(quorum_round: QuorumRound, node: NodeId, task: asyncio.Future[Any]) -> None:
    error = task.exception()
    if error is None:
        quorum_round.add_response(node, task.result())
    elif isinstance(error, GarageLiteError):
        quorum_round.add_failure(node, error)
    else:
        raise error
