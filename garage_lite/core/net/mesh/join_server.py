"""The inviting side of a join: serves a preview of the cluster, then admits the invited node.

mesh/look: wire version -> {now_us, nodes, facts}         does not consume the invitation
mesh/join: nil -> {rpc_secret, rpc_admission, peers}      admits the node
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any

from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.admission import Admission
from garage_lite.core.net.mesh.local_node import LocalNode
from garage_lite.core.net.rpc.transport import Link
from garage_lite.core.wire.address import Peer
from garage_lite.core.wire.peer_book import PeerBook

log = logging.getLogger(__name__)


@dataclass(slots=True)
class JoinServer:
    """The handlers of the join endpoints."""

    local: LocalNode
    admission: Admission
    book: PeerBook
    connected: Callable[[], Collection[NodeId]]
    zones: Callable[[], list[str]] = list
    """Returns the zone names of the layout, which an invited node offers to its user."""

    async def preview(self, link: Link) -> Any:
        """Check that the invited node may join, and return a preview of the cluster.

        Raises NotAdmitted, Removed.
        """
        self.admission.check_invited(link.network_key, link.peer)
        return {
            "now_us": self.local.clock.now_us(),
            "nodes": len(self.connected()) + 1,
            "zones": self.zones(),
            "facts": self.local.current_facts(),
        }

    async def join(self, link: Link) -> Any:
        """Admit the invited node and return its cluster configuration. Raises NotAdmitted,
        Removed."""
        await self.admission.redeem(link.network_key, link.peer)
        log.info("Node %s joined with an invitation", link.peer.hex()[:16])
        me = self.local.key.node
        own = [Peer(me, address) for address in self.local.own_addresses(link.local_host)]
        others = [
            Peer(node, place)
            for node in self.connected()
            for place in self.book.addresses(node)[:1]
        ]
        return {
            "rpc_secret": self.local.settings.network_key.hex(),
            "rpc_admission": self.admission.mode.value,
            "peers": [str(peer) for peer in own + others],
        }
