"""Tests whether this node is reachable by asking peers to dial it back.

    reach/dial: [address, ...] -> [[address, reached, reason], ...], the caller's observed host

A peer dials only the addresses that the caller lists, and the handshake verifies the caller's key.
Only a few requests run at once, so a caller cannot make a peer open many connections to third
parties.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

from garage_lite.core.errors import NodeError, TooBusy
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.text.message import shortened
from garage_lite.core.wire.address import Peer, TcpAddress
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.peer_book import ADDRESSES_MAX, read_address
lazy from garage_lite.core.wire.discovery.reachability import DialAttempt, DialBackResult

DIAL_BACK: Final = "reach/dial"
DIAL_SECONDS: Final = 8.0
"""Timeout per address. All addresses are tried concurrently."""
DIALS_MAX: Final = 2
"""Maximum number of dial-back requests served concurrently."""
PEERS_QUERIED_MAX: Final = 3
"""Number of peers to query. Distant peers are the most informative, and one peer may be on the same
LAN."""


class Dialler(Protocol):
    """The part of the mesh that dial-back needs."""

    async def reach(self, peer: Peer) -> None:
        """Complete a handshake with exactly this node at this address, then disconnect. Raises
        Unreachable."""
        ...

    def seen_at(self, node: NodeId) -> str | None:
        """Return the remote IP address of a connected node, if known."""
        ...


class DialBack:
    """The service that dials peers back when they test their reachability."""

    def __init__(self, dialler: Dialler) -> None:
        self._dialler = dialler
        self._in_flight = 0

    async def handle(self, request: RpcRequest) -> Any:
        """Dial the caller at each address and return the results. Raises WireDamaged, TooBusy."""
        if not isinstance(request.payload, list) or len(request.payload) > ADDRESSES_MAX:
            raise WireDamaged("a list of addresses to try can't be read")
        addresses = [read_address(each) for each in request.payload]
        if self._in_flight >= DIALS_MAX:
            raise TooBusy
        self._in_flight += 1
        try:
            tried = await asyncio.gather(*(self._try(request.peer, each) for each in addresses))
        finally:
            self._in_flight -= 1
        return [tried, self._dialler.seen_at(request.peer)]

    async def _try(self, node: NodeId, address: TcpAddress) -> list[Any]:
        try:
            async with asyncio.timeout(DIAL_SECONDS):
                await self._dialler.reach(Peer(node, address))
        except TimeoutError:
            return [str(address), False, "no answer"]
        except Unreachable as error:
            return [str(address), False, shortened(error.message, 200)]
        return [str(address), True, ""]


async def request_dial_backs(
    cluster: Cluster, addresses: list[TcpAddress], round_trip: Callable[[NodeId], float]
) -> list[DialBackResult]:
    """Ask peers to dial these addresses, and return the results of those that respond.

    The most distant peers are preferred.
    """
    peers = sorted(cluster.peers.connected(), key=round_trip, reverse=True)[:PEERS_QUERIED_MAX]
    requests: list[Awaitable[DialBackResult | None]] = [
        _request_dial_back(cluster, peer, addresses) for peer in peers
    ]
    return [answer for answer in await asyncio.gather(*requests) if answer is not None]


async def _request_dial_back(
    cluster: Cluster, peer: NodeId, addresses: list[TcpAddress]
) -> DialBackResult | None:
    texts = [str(address) for address in addresses[:ADDRESSES_MAX]]
    try:
        reply = await cluster.call(peer, DIAL_BACK, texts, timeout=2 * DIAL_SECONDS)
    except NodeError:
        return None
    match reply.payload:
        case [list() as tried, str() | None as seen]:
            results = tuple(
                DialAttempt(str(each[0])[:300], each[1] is True, str(each[2])[:200])
                for each in tried[:ADDRESSES_MAX]
                if isinstance(each, list) and len(each) == 3
            )
            return DialBackResult(peer.hex(), results, seen)
    return None
