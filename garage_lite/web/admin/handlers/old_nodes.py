"""Reports the nodes that this one refuses because their version is too old."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.health.conditions import NODE_OFF
from garage_lite.core.health.kinds import ConditionKind, Details, HealthCondition, finds
from garage_lite.core.health.remedies import RemedyAction, Situation
from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.peer_warnings import OldPeer
from garage_lite.core.wire.hello import PREVIOUS_VERSION
from garage_lite.web.admin.handlers.health_probes import display_name


def _remedy(too_old: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    if too_old.detail.get("isNew"):  # It may still be in its wizard, which installs no update.
        yield RemedyAction("update_new_node")
    else:
        yield RemedyAction("update_old_node")
        yield RemedyAction("remove_old_node", page="nodes")


NODE_TOO_OLD: Final = ConditionKind(
    "node_too_old",
    _remedy,
    covers=lambda detail, other: other.kind is NODE_OFF and other.node == detail.get("subject"),
    is_shared=True,
    is_private=True,
)


def too_old_ids(context: NodeContext) -> set[str]:
    """Return the hex ids of those nodes. They run, so nobody should be told to turn them on."""
    return {node.hex() for node in _refused(context)}


def _refused(context: NodeContext) -> dict[NodeId, OldPeer]:
    return context.mesh.warnings.too_old() if context.mesh is not None else {}


@finds(NODE_TOO_OLD)
def _too_old(context: NodeContext, is_reported: bool) -> Details:
    for node, peer in sorted(_refused(context).items()):
        name, history = display_name(context, node) or peer.hostname, context.layout.history
        yield {
            "subject": node.hex(),
            "others": f"{name} ({node.hex()[:16]})" if name else node.hex()[:16],
            "version": PREVIOUS_VERSION,
            "isNew": node not in {*history.nodes(), *history.former_nodes()},
        }
