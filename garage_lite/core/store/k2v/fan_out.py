"""Sends one request to all replicas concurrently and collects the responses for the caller to
merge.

All replicas are queried, not just a quorum, because each knows best which dots it has assigned.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, TypeVar

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS, Round
from garage_lite.core.cluster.table.coordinator import Tables
from garage_lite.core.errors import GarageLiteError, QuorumNotReached, StaleLayout
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.quorum import Verdict

GRACE_SECONDS: Final = 0.1
"""How long to wait for the remaining replicas after a quorum has responded."""

T = TypeVar("T")


class Asking:
    """Fans out requests from one node. The node's own response is produced locally, without a
    message."""

    def __init__(self, tables: Tables, layout: ClusterLayout, cluster: Cluster) -> None:
        self._tables = tables
        self._layout = layout
        self._cluster = cluster

    async def ask(
        self,
        sets_of: Callable[[Lookup], Sequence[NodeSet | None]],
        question: Callable[[NodeId, int], Awaitable[T]],
        *,
        grace: float = 0.0,
    ) -> dict[NodeId, T]:
        """Return the responses of the nodes in the sets, with at least a quorum of each set.

        `request(node, layout version)` queries one node. Raises QuorumNotReached, and any error
        that the other nodes' responses cannot make up for.
        """
        for again in (True, False):
            lookup = self._layout.lookup
            asked = await self._round(_known(sets_of(lookup)), question, lookup, grace)
            if asked.verdict() is Verdict.DONE:
                break
            stale = asked.failed_with(StaleLayout)
            if not stale or not again:
                raise asked.error()
            await self._tables.catch_up(stale[0])
        return asked.answers

    async def _round(
        self,
        sets: Sequence[NodeSet],
        question: Callable[[NodeId, int], Awaitable[T]],
        lookup: Lookup,
        grace: float,
    ) -> Round:
        asked = Round(sets, lambda answer: True)
        version = lookup.versions[-1]
        nodes = dict.fromkeys(node for one in sets for node in one.nodes)
        tasks: dict[asyncio.Future[Any], NodeId] = {
            asyncio.ensure_future(question(node, version)): node for node in nodes
        }
        loop = asyncio.get_running_loop()
        until = loop.time() + DEADLINE_SECONDS
        waiting = set(tasks)
        try:
            while waiting and asked.verdict() is not Verdict.IMPOSSIBLE:
                if asked.verdict() is Verdict.DONE:
                    until = min(until, loop.time() + grace)
                done, waiting = await asyncio.wait(
                    waiting,
                    timeout=max(0.0, until - loop.time()),
                    return_when=asyncio.FIRST_COMPLETED,
                )
                if not done:
                    break
                for task in [task for task in tasks if task in done]:
                    _note(asked, tasks[task], task)
        finally:
            for task in waiting:
                task.cancel()
        return asked


def _known(sets: Sequence[NodeSet | None]) -> list[NodeSet]:
    """Return the distinct sets. Raises QuorumNotReached if no layout has been applied yet."""
    if not all(sets):
        raise QuorumNotReached("no cluster layout was applied yet")
    return [one for one in dict.fromkeys(sets) if one is not None]


def _note(asked: Round, node: NodeId, task: asyncio.Future[Any]) -> None:
    error = task.exception()
    if error is None:
        asked.answered(node, task.result())
    elif isinstance(error, GarageLiteError):
        asked.failed(node, error)
    else:
        raise error
