"""Spreads the layout history among the nodes by gossip.

After each local change, and every ROUND_SECONDS, the node sends a 32-byte digest of its history to
each connected peer. If the digests differ, both sides merge the other's history. Histories are
CRDTs, so reordered, lost and repeated messages do no harm. Each round also acknowledges the
versions that this node's writes no longer hold back. This module must not interpret the layout.

    layout/exchange: [digest, history | nil] -> history | nil      nil: identical, or not needed yet
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import Final

from blake3 import blake3

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.errors import (
    GarageLiteError,
    InvalidArgument,
    LayoutFork,
    NodeOutdated,
    StaleLayout,
)
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.wire.send_queue import URGENT

log = logging.getLogger(__name__)

ENDPOINT: Final = "layout/exchange"
ROUND_SECONDS: Final = 10.0
CALL_SECONDS: Final = 5.0
DEBOUNCE_SECONDS: Final = 0.02
"""Delay after a change, so that a burst of changes is sent in one round."""


class LayoutGossip:
    """The gossip loop. Start it once links can be established, and stop it before they are
    closed."""

    def __init__(self, layout: ClusterLayout, cluster: Cluster) -> None:
        self._layout = layout
        self._cluster = cluster
        self._changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._encoding: tuple[LayoutHistory, bytes] | None = None
        self._withheld_from: set[NodeId] = set()
        cluster.endpoints.serve(ENDPOINT, self._on_exchange)
        layout.on_change(self._changed.set)
        layout.on_release(self._changed.set)
        cluster.peers.on_connected(self._on_connected)

    def start(self) -> None:
        self._task = asyncio.create_task(self._run())

    async def stop(self) -> None:
        await cancel_and_wait(self._task)

    def _on_connected(self, node: NodeId, level: int) -> None:
        self._layout.compared_peers.discard(node)
        self._changed.set()

    async def exchange_with(self, node: NodeId) -> None:
        """Exchange histories with `node`, so that both have the merge on return.

        Raises RPC errors and StorageFailed.
        """
        self._layout.refuse_if_removed()
        try:
            if (reply := await self._call(node, [_digest(self._encoded()), None])) is not None:
                # The peer is still sent this history, and rejects it too.
                with contextlib.suppress(LayoutFork):
                    await self._merge_from(node, reply)
                self._refuse_if_withheld(node, reply)
                merged = self._encoded()
                await self._call(node, [_digest(merged), None if merged == reply else merged])
        except PeerFailed as error:
            if error.code == LayoutFork.__name__:
                self._note_fork(node, error.message)
            elif error.code == NodeOutdated.__name__:
                self._layout.outdated_peers.add(node)
                self._layout.forked_peers.pop(node, None)
                self._layout.compared_peers.discard(node)
            raise
        if reply is None or node not in self._layout.forked_peers:
            self._agree_with(node)

    def _refuse_if_withheld(self, node: NodeId, theirs: bytes) -> None:
        if self._layout.withholds_from(node, LayoutHistory.decode(theirs)):
            text = (
                f"Node {node.hex()[:16]} was removed, and is not sent the new layout, because its"
                " version could erase its data. Update it."
            )
            if node not in self._withheld_from:
                self._withheld_from.add(node)
                log.warning("%s", text)
            raise StaleLayout(text)

    def _agree_with(self, node: NodeId) -> None:
        self._layout.forked_peers.pop(node, None)
        self._layout.outdated_peers.discard(node)
        self._layout.compared_peers.add(node)

    def _encoded(self) -> bytes:
        """Return the encoded history. It is cached, because every exchange needs it."""
        history = self._layout.history
        if self._encoding is None or self._encoding[0] is not history:
            self._encoding = history, history.encode()
        return self._encoding[1]

    async def _call(self, node: NodeId, payload: list[bytes | None]) -> bytes | None:
        response = await self._cluster.call(
            node, ENDPOINT, payload, timeout=CALL_SECONDS, priority=URGENT
        )
        if response.payload is not None and not isinstance(response.payload, bytes):
            raise InvalidArgument("a peer sent a malformed layout")
        return response.payload

    async def _on_exchange(self, request: RpcRequest) -> bytes | None:
        self._layout.refuse_if_removed()
        match request.payload:
            case [bytes() as digest, None, *_]:
                mine = self._encoded()
                if _digest(mine) != digest:
                    # Such a peer gets the history only from `exchange_with`, which sees its own.
                    return None if self._layout.is_older_former_node(request.peer) else mine
                self._agree_with(request.peer)
                return None
            case [bytes(), bytes() as theirs, *_]:
                await self._merge_from(request.peer, theirs)
                if LayoutHistory.decode(theirs).floor >= self._layout.history.floor:
                    self._agree_with(request.peer)
                return None
        raise InvalidArgument("expected a digest and a layout")

    async def _merge_from(self, node: NodeId, theirs: bytes) -> None:
        """Merge a peer's history. Raises LayoutFork or StorageFailed.

        A peer with a different layout under the same number is marked as forked until its history
        agrees.
        """
        try:
            await self._layout.merge(LayoutHistory.decode(theirs))
        except LayoutFork as fork:
            self._note_fork(node, fork.message)
            raise

    def _note_fork(self, node: NodeId, message: str) -> None:
        if node not in (forked := self._layout.forked_peers):
            if message not in forked.values():
                log.error("%s Detected when contacting node %s.", message, node.hex()[:16])
            forked[node] = message
        self._layout.compared_peers.discard(node)

    async def _run(self) -> None:
        while not self._layout.handover.is_outdated:
            self._changed.clear()
            await self._round()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ROUND_SECONDS):
                    await self._changed.wait()
                await asyncio.sleep(DEBOUNCE_SECONDS)

    async def _round(self) -> None:
        try:
            if self._layout.may_advance:
                await self._layout.advance()
        except GarageLiteError as error:
            log.warning("the layout can't be acknowledged: %s", error)
        peers = sorted(self._cluster.peers.connected())
        for gone in self._layout.forked_peers.keys() - set(peers):
            del self._layout.forked_peers[gone]
        self._withheld_from.intersection_update(peers)
        self._layout.outdated_peers.intersection_update(peers)
        self._layout.compared_peers.intersection_update(peers)
        await asyncio.gather(*(self._try_exchange(node) for node in peers))

    async def _try_exchange(self, node: NodeId) -> None:
        try:
            await self.exchange_with(node)
        except GarageLiteError as error:
            log.debug("no layout from node %s: %s", node.hex()[:16], error)


def _digest(encoded: bytes) -> bytes:
    return blake3(encoded).digest()
