"""Ties a node's metadata to its key, because the layout and the peers know its rows by that id."""

from __future__ import annotations

import logging

from garage_lite.core.cluster.layout.state import ROW as LAYOUT_ROW
from garage_lite.core.cluster.table.node_state import NodeState, state_row
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import DataDirError
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.takeover import is_alone, taken_over
from garage_lite.core.net.rpc.identity import NodeKey
from garage_lite.core.ports import Clock
from garage_lite.core.table.schema import Update

log = logging.getLogger(__name__)


def foreign_metadata(directory: str, owner: bytes, node: bytes) -> DataDirError:
    """Return the error for the metadata of a cluster member beside another node's key."""
    return DataDirError(
        f"{directory} holds the metadata of node {owner.hex()[:16]}, but the node_key there is "
        f"that of {node.hex()[:16]}: restore the node_key that belongs to this metadata. If it is "
        "lost, move metadata_dir away, keep it, and start with an empty one"
    )


async def claim_metadata(
    replica: Replica, state: NodeState, key: NodeKey, directory: str, clock: Clock
) -> None:
    """Record this node as the owner of the metadata.

    The metadata of a single node is taken over, because a snapshot does not include the key. That
    of a cluster member raises DataDirError: its peers know those rows under the other id.
    """
    owner = state.get("owner")
    if owner is None:
        await state.set("owner", key.node)
    elif owner != key.node:
        row, old, now_us = replica.durable.get(LAYOUT_ROW), NodeId(owner), clock.now_us()
        history = LayoutHistory.decode(row) if row else None
        if history is None or not is_alone(history, old):
            raise foreign_metadata(directory, owner, key.node)
        layout = taken_over(history, old, key.node, now_us).encode()
        rows = [Update(LAYOUT_ROW, layout), Update(state_row("owner"), key.node)]
        await replica.apply(rows, now_us // 1000, None, deletes_only=True)
        log.warning(
            "Took over the metadata of the single node %s, whose node_key is not here."
            " The node's id is now %s.",
            owner.hex()[:16],
            key.node.hex()[:16],
        )
