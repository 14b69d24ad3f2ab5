"""Whether others can reach this node: it asks them to try.

    reach/dial: [address, ...] -> [[address, whether it led here, why not], ...], the host as seen

A node is dialled back only at the addresses that it names, by a handshake that proves its key, a
few at a time: nobody can make a peer knock at strangers' doors often.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

from garage_lite.core.errors import NodeError, TooBusy
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import Request
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.wire.address import Peer, TcpAddress
from garage_lite.core.wire.discovery.reachability import DialledBack, Tried
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.peer_book import ADDRESSES_MAX, read_address

DIAL_BACK: Final = "reach/dial"
DIAL_SECONDS: Final = 8.0
"""For one address; all are tried at once."""
DIALS_MAX: Final = 2
"""Peers helped at once."""
ASKED_MAX: Final = 3
"""Peers asked: those elsewhere tell most, and one may be in the same house."""


class Dialler(Protocol):
    """What of the mesh is needed."""

    async def reach(self, peer: Peer) -> None:
        """Do a handshake with exactly that node there, and hang up. Raises Unreachable."""
        ...

    def seen_at(self, node: NodeId) -> str | None:
        """The IP address from which a connected node calls, as far as it is seen."""
        ...


class DialBack:
    """Answers peers that want to know whether they can be reached."""

    def __init__(self, mesh: Dialler) -> None:
        self._mesh = mesh
        self._helped = 0

    async def answer(self, request: Request) -> Any:
        """Raises WireDamaged, TooBusy."""
        if not isinstance(request.payload, list) or len(request.payload) > ADDRESSES_MAX:
            raise WireDamaged("a list of addresses to try can't be read")
        addresses = [read_address(each) for each in request.payload]
        if self._helped >= DIALS_MAX:
            raise TooBusy
        self._helped += 1
        try:
            tried = await asyncio.gather(*(self._try(request.peer, each) for each in addresses))
        finally:
            self._helped -= 1
        return [tried, self._mesh.seen_at(request.peer)]

    async def _try(self, node: NodeId, address: TcpAddress) -> list[Any]:
        try:
            async with asyncio.timeout(DIAL_SECONDS):
                await self._mesh.reach(Peer(node, address))
        except TimeoutError:
            return [str(address), False, "no answer"]
        except Unreachable as error:
            return [str(address), False, error.message[:200]]
        return [str(address), True, ""]


async def ask_peers(
    cluster: Cluster, addresses: list[TcpAddress], round_trip: Callable[[NodeId], float]
) -> list[DialledBack]:
    """What peers found who tried these addresses; those who don't answer are left out. The far ones
    are asked first."""
    peers = sorted(cluster.peers.connected(), key=round_trip, reverse=True)[:ASKED_MAX]
    asked: list[Awaitable[DialledBack | None]] = [_ask(cluster, peer, addresses) for peer in peers]
    return [answer for answer in await asyncio.gather(*asked) if answer is not None]


async def _ask(cluster: Cluster, peer: NodeId, addresses: list[TcpAddress]) -> DialledBack | None:
    texts = [str(address) for address in addresses[:ADDRESSES_MAX]]
    try:
        reply = await cluster.call(peer, DIAL_BACK, texts, timeout=2 * DIAL_SECONDS)
    except NodeError:
        return None
    match reply.payload:
        case [list() as tried, str() | None as seen]:
            results = tuple(
                Tried(str(each[0])[:300], each[1] is True, str(each[2])[:200])
                for each in tried[:ADDRESSES_MAX]
                if isinstance(each, list) and len(each) == 3
            )
            return DialledBack(peer.hex(), results, seen)
    return None
