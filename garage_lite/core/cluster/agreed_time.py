"""Decides whether a moment has passed, for Object Lock, without trusting a single clock.

A node does not count a forward step of its wall clock: its steady time advances no faster than its
monotonic clock has since the node started. That protects a single node until it is restarted. In a
cluster, the steady time of a majority of the nodes must have reached the moment as well. Every
doubt makes the time earlier, so that a retention ends late rather than early.

    time/steady: nil -> milliseconds
"""

from __future__ import annotations

import asyncio
from typing import Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS
from garage_lite.core.errors import GarageLiteError, QuorumNotReached
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Clock

STEADY: Final = "time/steady"


class AgreedTime:
    """This node's steady time, and the comparison with that of its peers."""

    def __init__(self, cluster: Cluster, layout: ClusterLayout, clock: Clock) -> None:
        self._cluster = cluster
        self._layout = layout
        self._clock = clock
        self._offset_us = clock.now_us() - clock.monotonic_us()
        cluster.endpoints.serve(STEADY, self._on_steady)

    def wall_ms(self) -> int:
        return self._clock.now_us() // 1000

    def steady_ms(self) -> int:
        """Return the wall clock time without its forward steps since the start."""
        return min(self.wall_ms(), self._elapsed_ms())

    def latest_ms(self) -> int:
        """Return the wall clock time without its backward steps, for the start of a retention."""
        return max(self.wall_ms(), self._elapsed_ms())

    def _elapsed_ms(self) -> int:
        return (self._offset_us + self._clock.monotonic_us()) // 1000

    async def has_passed(self, moment_ms: int) -> bool:
        """Return whether a majority in every active layout version has reached the moment.

        Raises QuorumNotReached if that depends on nodes that do not respond.
        """
        if self._layout.single_node:
            return self.steady_ms() >= moment_ms
        sets = [set(one.nodes) for one in self._layout.lookup.catalog_write_sets()]

        def is_majority(nodes: set[NodeId]) -> bool:
            return bool(sets) and all(2 * len(one & nodes) > len(one) for one in sets)

        possible: set[NodeId] = set().union(*sets)
        agreeing: set[NodeId] = set()
        tasks = [asyncio.create_task(self._ask(node)) for node in sorted(possible)]
        try:
            for response in asyncio.as_completed(tasks):
                node, time_ms = await response
                if time_ms is not None and time_ms >= moment_ms:
                    agreeing.add(node)
                elif time_ms is not None:
                    possible.remove(node)
                if is_majority(agreeing) or not is_majority(possible):
                    return is_majority(agreeing)
        finally:
            for task in tasks:
                task.cancel()
        raise QuorumNotReached("Too few nodes confirm that the version's retention has ended.")

    async def _ask(self, node: NodeId) -> tuple[NodeId, int | None]:
        """Return the node and its steady time, or None in place of a time that it did not give."""
        try:
            reply = await self._cluster.call(node, STEADY, None, timeout=DEADLINE_SECONDS)
        except GarageLiteError:
            return node, None
        return node, reply.payload if type(reply.payload) is int else None

    async def _on_steady(self, request: RpcRequest) -> int:
        return self.steady_ms()
