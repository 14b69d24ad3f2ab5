"""The established links by node, and the status of each known node as shown to administrators.

Two nodes that dial each other simultaneously have two links for a while. Both ends choose the same
one to carry calls (`preferred`), and the spare is closed once no call is in flight on it. Changes,
including lost links, are reported to the peer book. The module must not know how links are
established.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Coroutine, Iterable
from dataclasses import dataclass
from typing import Any, Final

from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.link import MeshLink
from garage_lite.core.net.rpc.rate_limit import UplinkLimiter
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.wire.address import Address
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.hello import Facts
from garage_lite.core.wire.peer_book import PEERS_MAX, PeerBook, preferred_link

log = logging.getLogger(__name__)

SPARE_SECONDS: Final = 5.0
"""Delay before a second link to the same node is closed, and the interval between checks that it is
idle."""
GOODBYE_SECONDS: Final = 1.0


class LinkTable:
    """This node's established links, by peer."""

    def __init__(
        self,
        book: PeerBook,
        clock: Clock,
        entropy: Entropy,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        ping_seconds: float,
        lost: Callable[[], None],
    ) -> None:
        """Create the table.

        `spawn` runs a coroutine for as long as the mesh runs. `lost()` is called when the last link
        to a node is lost.
        """
        self._book = book
        self._clock = clock
        self._entropy = entropy
        self._spawn = spawn
        self._ping_seconds = ping_seconds
        self._lost = lost
        self.uplink = UplinkLimiter()
        """Rate limiter shared by all links. Relayed traffic is counted on the link to the relay."""
        self._links: dict[NodeId, list[MeshLink]] = {}
        self._best: dict[NodeId, MeshLink] = {}
        self._last_facts: dict[NodeId, Facts] = {}
        """Last facts of the nodes that are no longer connected."""

    def best(self, node: NodeId) -> MeshLink | None:
        """Return the link that carries calls to the node, or None."""
        return self._best.get(node)

    def facts(self, node: NodeId) -> Facts:
        """Return the facts that the node last reported; empty if it was never connected."""
        best = self._best.get(node)
        return self._last_facts.get(node, {}) if best is None else best.facts

    def connected(self) -> Collection[NodeId]:
        return self._best.keys()

    def direct(self) -> list[NodeId]:
        """Return the nodes that are connected without a relay, nearest first."""
        now_us = self._clock.monotonic_us()
        links = [mesh_link for mesh_link in self._best.values() if not mesh_link.name.relayed]
        links.sort(key=lambda mesh_link: mesh_link.heartbeat.round_trip_us(now_us))
        return [mesh_link.node for mesh_link in links]

    def best_links(self) -> Iterable[MeshLink]:
        return list(self._best.values())

    def links_to(self, node: NodeId) -> list[MeshLink]:
        """Return all links to the node."""
        return list(self._links.get(node, ()))

    def add(self, mesh_link: MeshLink) -> bool:
        """Add a link, and return whether the node was disconnected before.

        Raises Unreachable if the link is already closed.
        """
        node = mesh_link.node
        if mesh_link.link.closed.done():
            raise Unreachable("the connection was lost during the handshake")
        if not mesh_link.name.relayed:
            mesh_link.session.uplink = self.uplink
        is_new = node not in self._best
        self._links.setdefault(node, []).append(mesh_link)
        self._choose(node)
        mesh_link.link.closed.add_done_callback(lambda _: self.drop(mesh_link))
        self._spawn(mesh_link.keep_alive(self._ping_seconds))
        if is_new:
            where = "through another node" if mesh_link.name.relayed else f"at {mesh_link.address}"
            log.info("Connected to node %s %s", node.hex()[:16], where)
        else:
            self._spawn(self._close_spares(node))
        return is_new

    def drop(self, mesh_link: MeshLink) -> None:
        """Remove a link that has closed."""
        node = mesh_link.node
        links = self._links.get(node, [])
        if mesh_link not in links:
            return
        links.remove(mesh_link)
        if links:
            self._choose(node)
            return
        del self._links[node], self._best[node]
        self._last_facts.pop(node, None)
        self._last_facts[node] = mesh_link.facts
        if len(self._last_facts) > PEERS_MAX:
            del self._last_facts[next(iter(self._last_facts))]
        fraction = int.from_bytes(self._entropy.token(2), "big") / 65536
        self._book.lost(node, self._clock.monotonic_ms(), fraction)
        error = mesh_link.link.error
        level = logging.WARNING if isinstance(error, WireDamaged) else logging.INFO
        host = mesh_link.link.remote_host
        where = f"at {host}" if host else "through another node"
        log.log(level, "Lost node %s %s: %s", node.hex()[:16], where, error or "it closed the link")
        self._lost()

    def disconnect(self, node: NodeId, error: Exception) -> None:
        """Abort all links to the node."""
        for mesh_link in self.links_to(node):
            mesh_link.link.abort(error)
            self.drop(mesh_link)

    async def close(self) -> None:
        """Close all links gracefully."""
        links = [mesh_link.link for links in self._links.values() for mesh_link in links]
        for link in links:
            link.close()
        if links:
            await asyncio.wait([link.closed for link in links], timeout=GOODBYE_SECONDS)
        for link in links:
            link.abort(Unreachable("this node is shutting down"))

    def _choose(self, node: NodeId) -> None:
        links = {mesh_link.name: mesh_link for mesh_link in self._links[node]}
        self._best[node] = links[preferred_link(list(links))]
        addresses = {address for mesh_link in links.values() for address in mesh_link.addresses}
        relayed = self._best[node].name.relayed
        self._book.linked(node, () if relayed else addresses, self._clock.monotonic_ms(), relayed)

    async def _close_spares(self, node: NodeId) -> None:
        while len(self._links.get(node, ())) > 1:
            await asyncio.sleep(SPARE_SECONDS)
            for spare in self.links_to(node):
                if spare is not self._best[node] and spare.session.is_idle:
                    spare.link.close()


@dataclass(frozen=True, slots=True)
class PeerView:
    """The status of a known node."""

    node: NodeId
    address: Address | None
    is_up: bool
    seen_seconds_ago: float | None
    round_trip: float | None
    """Round-trip time in seconds, or None if unknown."""
    skew_us: int | None
    """How far the node's clock is ahead of this node's, or None if unknown."""
    relayed: bool
    facts: Facts
    """The facts that the node last reported."""


def view_of(node: NodeId, book: PeerBook, links: LinkTable, now_us: int) -> PeerView:
    """Return the status of a node in the peer book at the monotonic time `now_us`."""
    best, known = links.best(node), book.nodes[node]
    facts, places = links.facts(node), book.addresses(node)
    if best is None:
        seen_ms = None if known.seen_ms == known.assumed_seen_ms else known.seen_ms
        ago = None if seen_ms is None else (now_us // 1000 - seen_ms) / 1000
        address = places[0] if places else None
        return PeerView(node, address, False, ago, None, None, False, facts)
    round_trip_us = best.heartbeat.round_trip_us(now_us)
    return PeerView(
        node=node,
        address=best.address,
        is_up=True,
        seen_seconds_ago=0,
        round_trip=round_trip_us / 1_000_000 if round_trip_us < float("inf") else None,
        skew_us=best.heartbeat.skew_us,
        relayed=best.name.relayed,
        facts=facts,
    )
