"""A `Cluster` for tests that are not about its safety checks."""

from __future__ import annotations

from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import Cluster, Endpoints, Peers


def unchecked_cluster(node: NodeId, endpoints: Endpoints, peers: Peers) -> Cluster:
    """Return a cluster that always trusts the node's clock and id."""
    return Cluster(
        node, endpoints, peers, clock_is_sane=lambda: True, has_duplicate_id=lambda: False
    )
