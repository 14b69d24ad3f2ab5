"""Accepts links on one address.

Who has not finished the handshake is a stranger: at most STRANGERS_MAX may try at once (the one
that tries longest goes first), and LINKS_MAX links may be open. When they are, the oldest of who
holds the secret and has not greeted as a node makes room: a removed node could open them all.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Final

from garage_lite.core.net.rpc.identity import NodeKey
from garage_lite.core.net.rpc.sockets import LISTEN_BACKLOG, listening_socket
from garage_lite.core.net.rpc.transport import CONNECT_SECONDS, Link, LinkUser, Unreachable
from garage_lite.core.ports import Entropy
from garage_lite.core.wire.address import Address, TcpAddress, UnixAddress
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.handshake import SEED_BYTES, Handshake, HandshakeFailed

log = logging.getLogger("garage_lite.core.cluster.listener")

STRANGERS_MAX: Final = 64
"""Connections that have not proved who they are; each costs a few KiB."""
LINKS_MAX: Final = 256


class Listener:
    """One for each address."""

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
        """`others`: network keys that are good now, besides; `on_refused` is shown each
        connection that did not get through the handshake, or sent what none sends after it."""
        self._key = key
        self._network_key = network_key
        self._entropy = entropy
        self._user = user
        self._others = others
        self._on_refused = on_refused
        self._strangers: dict[Link, None] = {}
        self._links: dict[Link, None] = {}
        self._server: asyncio.Server | None = None
        self.refused = 0
        """Connections that did not get through the handshake, or came when all places were
        taken."""

    async def listen(self, address: Address) -> Address:
        """Start accepting; the address with the port that was chosen for port 0. StartupError."""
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
        """A link for a connection that is being made from outside."""
        handshake = Handshake(
            self._network_key,
            self._key.secret,
            self._entropy.token(SEED_BYTES),
            None,
            self._others(),
        )
        link = Link(handshake, self._user)
        if len(self._strangers) >= STRANGERS_MAX:
            self._drop(next(iter(self._strangers)))
        elif len(self._links) >= LINKS_MAX:
            self._drop(next((each for each in self._links if not each.is_greeted), link))
        self._strangers[link] = None
        link.on_up = self._up
        link.closed.add_done_callback(lambda _: self._gone(link))
        return link

    def _drop(self, link: Link) -> None:
        """Once it is known to its transport."""
        self._strangers.pop(link, None)
        self._links.pop(link, None)
        asyncio.get_running_loop().call_soon(link.abort, HandshakeFailed("no place left"))

    def _up(self, link: Link) -> None:
        self._strangers.pop(link, None)
        if len(self._links) >= LINKS_MAX:
            link.abort(WireDamaged("no place left"))
            return
        self._links[link] = None

    def _gone(self, link: Link) -> None:
        self._strangers.pop(link, None)
        if link in self._links:
            del self._links[link]
            if link.is_greeted or not isinstance(link.error, WireDamaged):
                return
        self.refused += 1
        log.debug("a connection was refused: %s", link.error or "it was closed too early")
        if self._on_refused is not None:
            self._on_refused(link)

    async def close(self) -> None:
        """Stop accepting; say goodbye to all; return when every link is gone."""
        if self._server is not None:
            self._server.close()
        links = [*self._links, *self._strangers]
        for link in links:
            link.close()
        if links:
            await asyncio.wait([link.closed for link in links], timeout=CONNECT_SECONDS)
        for link in links:
            link.abort(Unreachable("the node is shutting down"))
