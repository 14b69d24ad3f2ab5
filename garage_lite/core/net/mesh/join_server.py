"""The inviting side of a join: serves a preview of the cluster, then admits the invited node.

mesh/look: nil -> {now_us, nodes, facts}                  does not consume the invitation
mesh/join: nil -> {rpc_secret, rpc_admission, peers}      admits the node
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Any

from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.admission import Admission
from garage_lite.core.net.rpc.transport import Link
from garage_lite.core.ports import Clock
from garage_lite.core.wire.address import Peer, TcpAddress
from garage_lite.core.wire.hello import Facts
from garage_lite.core.wire.peer_book import PeerBook

log = logging.getLogger("garage_lite.core.cluster.reception")


@dataclass(frozen=True, slots=True)
class JoinServer:
    """The handlers of the join endpoints."""

    me: NodeId
    network_key: bytes = field(repr=False)
    admission: Admission
    book: PeerBook
    clock: Clock
    connected: Callable[[], Collection[NodeId]]
    own_addresses: Callable[[str | None], tuple[TcpAddress, ...]]
    facts: Callable[[], Facts]

    async def preview(self, link: Link) -> Any:
        """Check that the invited node may join, and return a preview of the cluster.

        Raises NotAdmitted, Removed.
        """
        self.admission.check_invited(link.network_key, link.peer)
        return {
            "now_us": self.clock.now_us(),
            "nodes": len(self.connected()) + 1,
            "facts": self.facts(),
        }

    async def join(self, link: Link) -> Any:
        """Admit the invited node and return its cluster configuration. Raises NotAdmitted,
        Removed."""
        await self.admission.redeem(link.network_key, link.peer)
        log.info("Node %s joined by an invitation", link.peer.hex()[:16])
        own = [Peer(self.me, address) for address in self.own_addresses(link.local_host)]
        others = [
            Peer(node, place)
            for node in self.connected()
            for place in self.book.addresses(node)[:1]
        ]
        return {
            "rpc_secret": self.network_key.hex(),
            "rpc_admission": self.admission.mode.value,
            "peers": [str(peer) for peer in own + others],
        }
