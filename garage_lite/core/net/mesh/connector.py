"""Opens outgoing links: dials each known node when the peer book says that it is due.

A node is dialled at all its addresses, and through a relay if none of them works.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from garage_lite.core.errors import NodeError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.admission import Admission, NotAdmitted, Removed
from garage_lite.core.net.mesh.hello_exchange import HelloExchange
from garage_lite.core.net.mesh.link_table import LinkTable
from garage_lite.core.net.mesh.local_node import LocalNode
from garage_lite.core.net.mesh.peer_warnings import PeerWarnings
from garage_lite.core.net.mesh.relay import Relays
from garage_lite.core.net.rpc.dialer import dial_first, resolve_address
from garage_lite.core.net.rpc.session import (
    Session,
)
from garage_lite.core.net.rpc.transport import Link, Unreachable, connect
from garage_lite.core.tasks import wait_for_event
from garage_lite.core.wire.address import Address, Peer, TcpAddress
from garage_lite.core.wire.handshake import SEED_BYTES, Handshake
from garage_lite.core.wire.interfaces import WILDCARDS
from garage_lite.core.wire.peer_book import PeerBook

DIALS_MAX: Final = 16
"""Maximum number of nodes dialled concurrently."""


class Connector:
    """The dialling side of the mesh."""

    def __init__(
        self,
        local: LocalNode,
        admission: Admission,
        book: PeerBook,
        links: LinkTable,
        relays: Relays,
        hellos: HelloExchange,
        warnings: PeerWarnings,
        session: Callable[[Link], Session],
        wake: asyncio.Event,
    ) -> None:
        """Create the connector.

        `session` creates the session of an outgoing link. `wake` is set when the dial schedule in
        `book` may have changed.
        """
        self._local = local
        self._admission = admission
        self._book = book
        self._links = links
        self._relays = relays
        self._hellos = hellos
        self._warnings = warnings
        self._session = session
        self._wake = wake
        self._dials = asyncio.Semaphore(DIALS_MAX)

    async def run(self, spawn: Callable[[Coroutine[Any, Any, None]], object]) -> None:
        """Dial the nodes that are due until cancelled. `spawn` runs each dial as a task."""
        while True:
            now_ms = self._local.monotonic_ms()
            for node in self._book.due(now_ms):
                if not self._admission.admits(node):
                    self._book.forget(node)
                    continue
                self._book.dialing(node)
                spawn(self._dial(node))
            due_ms = self._book.next_due_ms()
            seconds = None if due_ms is None else max(due_ms - self._local.monotonic_ms(), 1) / 1000
            self._wake.clear()
            await wait_for_event(self._wake, seconds)

    async def connect(self, peer: Peer) -> None:
        """Connect to a node at this address now. Raises Unreachable and the errors of
        `HelloExchange.send`."""
        link = await self._open(peer.node, peer.address)
        await self._hellos.send(peer.node, link, peer.address)

    async def reach(self, peer: Peer) -> None:
        """Complete a handshake with exactly this node at this address, then disconnect. Raises
        Unreachable."""
        (await self._open(peer.node, peer.address)).close()

    def seen_at(self, node: NodeId) -> str | None:
        """Return the remote IP address of the link to a node, as seen by this node."""
        best = self._links.best(node)
        return None if best is None else best.link.remote_host

    async def _dial(self, node: NodeId) -> None:
        places = self._book.addresses(node)
        try:
            async with self._dials:
                await self._dial_at(node, places)
        except (NodeError, Removed, NotAdmitted) as error:
            tried = places if isinstance(error, Unreachable) else None
            fraction = int.from_bytes(self._local.entropy.token(2), "big") / 65536
            self._book.failed(node, tried, self._local.monotonic_ms(), fraction)
            self._warnings.dial_failed(node, error)
            if self._has_left_for_good(node):
                self._book.forget(node)
        self._wake.set()

    def _has_left_for_good(self, node: NodeId) -> bool:
        """Return whether a node has banned this one, and has no role in the layout in which this
        one has. Further dials would make it report a split that is over."""
        layout = self._book.layout_nodes()
        is_elsewhere = self._local.key.node in layout and node not in layout
        return is_elsewhere and node in self._warnings.banned_by

    async def _dial_at(self, node: NodeId, places: list[Address]) -> None:
        """Connect to a node directly, or else through a relay.

        If no direct link is possible, raises Unreachable with the reason, even when relaying
        succeeds. Also raises the errors of `HelloExchange.send`.
        """
        try:
            address, link = await dial_first(places, partial(self._open, node))
        except Unreachable:
            if self._links.best(node) is None:
                with contextlib.suppress(Unreachable):
                    await self._dial_via_relay(node)
            raise
        await self._hellos.send(node, link, address)
        self._book.reached(node, address)

    async def _dial_via_relay(self, node: NodeId) -> None:
        """Connect to a node through a relay. Raises Unreachable and the errors of
        `HelloExchange.send`."""

        def handshake() -> Handshake:
            seed = self._local.entropy.token(SEED_BYTES)
            return Handshake(self._local.settings.network_key, self._local.key.secret, seed, node)

        link = await self._relays.reach(node, handshake, self._session)
        await self._hellos.send(node, link, None)

    async def _open(self, node: NodeId, address: Address) -> Link:
        """Open a link on which no hello has been sent yet. Raises Unreachable."""
        bound = self._local.bound
        bind_host = None
        if self._local.settings.bind_outgoing and isinstance(bound, TcpAddress):
            bind_host = None if bound.host in WILDCARDS else bound.host

        async def dial(place: Address) -> Link:
            key, secret = self._local.key, self._local.settings.network_key
            peer = Peer(node, place)
            return await connect(peer, key, secret, self._local.entropy, self._session, bind_host)

        return (await dial_first(await resolve_address(address), dial))[1]
