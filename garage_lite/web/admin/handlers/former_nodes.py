"""Finds the nodes that were switched off before they had handed over their blocks.

A layout change ends when the rows have moved, which can be days before the blocks have. The layout
history says which nodes used to store blocks, and the member list which of them are banned. Neither
says that such a node is *settled*: it has reported that it is empty, or the owner has declared it
gone. Each node stores that, and tells its peers, so that it needs no quorum and reaches new nodes.

    stored row = [1, [[node, last layout version in which it stored], ...]]
    fact       = [[node, version], ...]
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from typing import Any, Final, NamedTuple

from garage_lite.context.node import NodeContext
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.disk.lsm.loop_reads import retries_slow_reads
from garage_lite.core.errors import NodeError, StorageFailed
from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.wire.members import MemberStatus
from garage_lite.core.workers.block.presence import unfetched_blocks
from garage_lite.web.admin.handlers.cluster import reported_status

log = logging.getLogger(__name__)

FACT: Final = "settled nodes"
SHARE_SECONDS: Final = 5.0
_SHARED_MAX: Final = 16
"""A peer closes the link if all facts together are too large."""
_NAME_CHARS_MAX: Final = 64
_ROW: Final = "settled former nodes"
_TAG: Final = 1


class _Former(NamedTuple):
    """A node that stores nothing in the newest layout version."""

    node: NodeId
    version: int
    """The last version in which it stored. If it gets a role again, it has to settle again."""


class Awaited(NamedTuple):
    """The blocks that no running node has supplied, and the former nodes that may have them."""

    blocks: int
    holders: tuple[NodeId, ...]


NONE_AWAITED: Final = Awaited(0, ())


async def awaited_blocks(context: NodeContext) -> Awaited:
    """Return what this node waits for from former nodes that are down.

    One failed fetch is enough here, since it has asked every running node. Until further attempts
    had failed, the owner would be told to wait while the files can't be read.
    """
    holders = await _absent_holders(context)
    if not holders:
        return NONE_AWAITED
    try:
        blocks = await retries_slow_reads(unfetched_blocks)(context.workers.resync)
    except StorageFailed as error:  # Damaged metadata has its own condition.
        log.debug("the awaited blocks can't be counted: %s", error.message)
        return NONE_AWAITED
    return Awaited(blocks, tuple(holders)) if blocks else NONE_AWAITED


async def _absent_holders(context: NodeContext) -> list[NodeId]:
    """Return the former storage nodes that are down, and may still have blocks."""
    layout = context.layout
    running = context.up.union(layout.forked_peers, layout.outdated_peers)
    absent = {each for each in _former(context) if each.node not in running}
    if not absent:
        return []
    absent -= await _stored(context) | _reported(context)
    return sorted(each.node for each in absent if not _is_banned(context, each.node))


def former_name(context: NodeContext, node: NodeId) -> str:
    """Return the name in a node's last role, or else its host name, with the start of its id."""
    history = context.layout.history
    roles = [each.roles[node] for each in (*history.retired, *history.active) if node in each.roles]
    # A tag with a colon is no name, and the host name is forgotten at a restart.
    names = [tag for role in roles[-1:] for tag in role.tags if ":" not in tag]
    name = names[0] if names else reported_status(context, node).get("hostname")
    short_id = node.hex()[:16]
    return f"{name[:_NAME_CHARS_MAX]} ({short_id})" if name and isinstance(name, str) else short_id


async def settle(context: NodeContext, gone: Collection[NodeId] = ()) -> set[_Former]:
    """Store which nodes are settled, now including those that are `gone`, and return them.

    Raises NodeError.
    """
    former = _former(context)
    if not former:
        return set()
    stored = await _stored(context)
    declared = {each for each in former if each.node in gone}
    settled = former & (stored | declared | _reported(context))
    if not settled <= stored:
        await _state(context).set(_ROW, encode(_TAG, sorted(settled)))
    return settled


async def share_settled_nodes(mesh: Mesh, context: NodeContext) -> None:
    """Until cancelled, store what the peers report, and tell them what this node knows."""
    settled: set[_Former] = set()
    mesh.publish_fact(FACT, lambda: [list(each) for each in sorted(settled)[:_SHARED_MAX]])
    while True:
        try:
            settled = await settle(context)
        except NodeError as error:  # A failing or full disk has its own condition.
            log.debug("the settled nodes are stored later: %s", error.message)
        await asyncio.sleep(SHARE_SECONDS)


def _former(context: NodeContext) -> set[_Former]:
    history = context.layout.history
    versions = (*history.retired, *history.active)
    last = {node: version.number for version in versions for node in version.storage_nodes}
    storing = history.current.storage_nodes
    return {_Former(node, number) for node, number in last.items() if node not in storing}


def _reported(context: NodeContext) -> set[_Former]:
    """Return the nodes whose last report says that they are empty, or that a peer calls settled."""
    if context.mesh is None:
        return set()
    # A report from before its role has ended says nothing about what the node has stored since.
    storing = context.layout.history.storage_nodes()
    found = {
        each
        for each in _former(context)
        if each.node not in storing and reported_status(context, each.node).get("empty") is True
    }
    for peer in context.up:
        found |= _read_pairs(context.mesh.facts_of(peer).get(FACT))
    return found


def _is_banned(context: NodeContext, node: NodeId) -> bool:
    mesh = context.mesh
    return mesh is not None and mesh.admission.members.status(node) is MemberStatus.REMOVED


def _state(context: NodeContext) -> NodeState:
    return NodeState(context.blocks.replica, context.clock)


@retries_slow_reads
async def _stored(context: NodeContext) -> set[_Former]:
    """Without a readable row, a node is asked for once too often, which loses nothing."""
    try:
        row = _state(context).get(_ROW)
        return set() if row is None else _decode(row)
    except StorageFailed as error:
        log.debug("the settled nodes can't be read: %s", error.message)
        return set()


@row_decoder
def _decode(row: bytes) -> set[_Former]:
    return _read_pairs(decode(row, _TAG))


def _read_pairs(value: Any) -> set[_Former]:
    """Return the valid entries of a list that a peer has sent."""
    found = set()
    for each in value if isinstance(value, list | tuple) else ():
        match each:
            case [bytes(node), int(version)]:
                found.add(_Former(NodeId(node), version))
    return found
