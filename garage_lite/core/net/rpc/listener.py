"""Accepts incoming links on one address.

At most HANDSHAKES_MAX connections may be in the handshake at once; beyond that, the oldest is
dropped. At most LINKS_MAX links may be open. At that limit, the oldest link that holds the secret
but has not completed the mesh hello is dropped, because a removed node could otherwise occupy every
slot.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol

from garage_lite.core.net.rpc.identity import NodeKey
from garage_lite.core.net.rpc.sockets import LISTEN_BACKLOG, listening_socket, stop_listening
from garage_lite.core.net.rpc.transport import CONNECT_SECONDS, Link, LinkUser, Unreachable
from garage_lite.core.ports import Entropy
from garage_lite.core.wire.address import Address, TcpAddress, UnixAddress
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.handshake import SEED_BYTES, Handshake

log = logging.getLogger(__name__)

HANDSHAKES_MAX: Final = 64
"""Maximum number of unauthenticated connections. Each costs a few KiB."""
LINKS_MAX: Final = 256


class OtherNetworks(Protocol):
    """Serves links that share the port, but have nothing to do with the cluster."""

    def identities(self) -> Mapping[bytes, bytes]:
        """Return the secret key with which to answer each network key."""
        ...

    def session(self, link: Link) -> LinkUser: ...


class Listener:
    """An RPC listener on one address."""

    def __init__(
        self,
        key: NodeKey,
        network_key: bytes,
        entropy: Entropy,
        user: Callable[[Link], LinkUser],
        *,
        others: Callable[[], Sequence[bytes]] = tuple,
        on_refused: Callable[[Link], None] | None = None,
    ) -> None:
        """Create a listener.

        `others` returns additional network keys that are currently valid. `on_refused` is called
        for each connection that failed the handshake or sent invalid data after it.
        """
        self._key = key
        self._network_key = network_key
        self._entropy = entropy
        self._user = user
        self._others = others
        self._on_refused = on_refused
        self._handshaking: dict[Link, None] = {}
        self._links: dict[Link, None] = {}
        self._server: asyncio.Server | None = None
        self.other_networks: OtherNetworks | None = None
        self.refused = 0
        """Number of connections that failed the handshake or arrived when all slots were taken."""

    async def listen(self, address: Address) -> Address:
        """Start accepting, and return the address with the actual port if it was 0. Raises
        StartupError."""
        loop = asyncio.get_running_loop()
        sock = listening_socket(address)
        if isinstance(address, UnixAddress):
            self._server = await loop.create_unix_server(
                self.accept, sock=sock, backlog=LISTEN_BACKLOG
            )
            return address
        self._server = await loop.create_server(self.accept, sock=sock, backlog=LISTEN_BACKLOG)
        return TcpAddress(address.host, sock.getsockname()[1])

    def accept(self) -> Link:
        """Create the link for an incoming connection."""
        networks = self.other_networks
        identities = {} if networks is None else networks.identities()

        def user(link: Link) -> LinkUser:
            if networks is not None and link.network_key in identities:
                return networks.session(link)
            return self._user(link)

        handshake = Handshake(
            self._network_key,
            self._key.secret,
            self._entropy.token(SEED_BYTES),
            None,
            [*self._others(), *identities],
            identities,
        )
        link = Link(handshake, user)
        if len(self._handshaking) >= HANDSHAKES_MAX:
            self._drop(next(iter(self._handshaking)))
        elif len(self._links) >= LINKS_MAX:
            self._drop(next((each for each in self._links if not each.is_mesh_peer), link))
        self._handshaking[link] = None
        link.on_up = self._on_up
        link.closed.add_done_callback(lambda _: self._on_closed(link))
        return link

    def _drop(self, link: Link) -> None:
        """Abort a link on the next loop iteration, when it has been attached to its transport."""
        self._handshaking.pop(link, None)
        self._links.pop(link, None)
        asyncio.get_running_loop().call_soon(link.abort, WireDamaged("too many connections"))

    def _on_up(self, link: Link) -> None:
        self._handshaking.pop(link, None)
        if len(self._links) >= LINKS_MAX:
            link.abort(WireDamaged("too many connections"))
            return
        self._links[link] = None

    def _on_closed(self, link: Link) -> None:
        self._handshaking.pop(link, None)
        if link in self._links:
            del self._links[link]
            if link.is_mesh_peer or not isinstance(link.error, WireDamaged):
                return
        self.refused += 1
        log.debug("a connection was refused: %s", link.error or "it was closed too early")
        if self._on_refused is not None:
            self._on_refused(link)

    async def close(self) -> None:
        """Stop accepting, close all links gracefully, and return when they are closed."""
        if self._server is not None:
            await stop_listening(self._server)
        links = [*self._links, *self._handshaking]
        for link in links:
            link.close()
        if links:
            await asyncio.wait([link.closed for link in links], timeout=CONNECT_SECONDS)
        for link in links:
            link.abort(Unreachable("the node is shutting down"))
