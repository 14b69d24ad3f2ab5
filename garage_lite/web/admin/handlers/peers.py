"""Operations on peers: connect, invite, revoke an invitation, admit and remove.

ConnectClusterNodes comes from Garage; the others are specific to Garage Lite.
"""

from __future__ import annotations

from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import SHORT_ID_DIGITS, NodeId
from garage_lite.core.model.settings import CLUSTER
from garage_lite.core.net.mesh.admission import OpenInvitation
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.wire.address import parse_peer
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.layout import node_id
from garage_lite.web.admin.protocol.errors import bad_request, require_mesh
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.core.wire.discovery.reachability import ReachableAddresses
lazy from garage_lite.core.wire.pairing.invitation import encode, invitation_id, network_key
lazy from garage_lite.web.admin.api.cluster import (
    ClusterInvitation,
    ClusterInvitationId,
    ClusterNodeId,
    ConnectClusterNodesResponse,
    ConnectNodeResponse,
    InviteClusterNodeRequest,
    InviteClusterNodeResponse,
    ListClusterInvitationsResponse,
    RevokeClusterInvitationResponse,
)

PEERS_MAX: Final = 64
"""Maximum number of nodes in one ConnectClusterNodes request."""
INVITATION_SECONDS: Final = 24 * 3600
_NOT_AN_ID: Final = (
    "a node id must be 64 hexadecimal digits, or the first 16 of a present or former member"
)


@changes(ops.ConnectClusterNodes, body=Body.LIST, password=False, refresh=False)
async def connect_nodes(context: NodeContext, request: list[str]) -> ConnectClusterNodesResponse:
    """Connect to each `<id>@<address>` in turn, and return the success or error of each."""
    if len(request) > PEERS_MAX:
        raise bad_request(f"at most {PEERS_MAX} nodes can be connected at once")
    mesh = require_mesh(context)
    return [await _connect(mesh, text) for text in request]


async def _connect(mesh: Mesh, text: str) -> ConnectNodeResponse:
    try:
        peer = parse_peer(text)
        if peer.node != mesh.key.node:  # scripts send the same list of nodes to every node
            await mesh.connect_to(peer)
    except ValueError as error:
        return {"success": False, "error": str(error)}
    except GarageLiteError as error:
        return {"success": False, "error": error.message}
    return {"success": True, "error": None}


@changes(ops.InviteClusterNode, password=False, refresh=False)
async def invite_node(
    context: NodeContext, request: InviteClusterNodeRequest
) -> InviteClusterNodeResponse:
    """Create an invitation for one new node."""
    context.layout.refuse_if_removed()
    seconds = request.get("expiresInSecs")
    made = await require_mesh(context).invite(INVITATION_SECONDS if seconds is None else seconds)
    invitation = made.with_names(cluster_name(context), context.facts.hostname)
    return {
        "id": invitation_id(network_key(invitation.secret)),
        "joinString": encode(invitation),
        "addresses": [str(address) for address in invitation.addresses],
        "addressScope": ReachableAddresses.of(invitation.addresses).scope,
        "expiration": invitation.expires_s,
    }


def cluster_name(context: NodeContext) -> str:
    """Return the cluster's display name, or "" if it has none."""
    match context.catalog.setting(CLUSTER):
        case {"name": str() as name}:
            return name
    return ""


@reads(ops.ListClusterInvitations, refresh=False)
async def list_invitations(context: NodeContext, request: None) -> ListClusterInvitationsResponse:
    """List this node's valid invitations, ordered by expiration."""
    found = sorted(require_mesh(context).admission.invitations(), key=lambda each: each.expires_us)
    return [_invitation_json(each) for each in found]


@changes(ops.RevokeClusterInvitation, password=False, refresh=False)
async def revoke_invitation(
    context: NodeContext, request: ClusterInvitationId
) -> RevokeClusterInvitationResponse:
    """Revoke the invitation with the given id prefix, and return it."""
    prefix = request["id"]
    return _invitation_json(await require_mesh(context).admission.revoke(prefix.lower()))


def _invitation_json(invitation: OpenInvitation) -> ClusterInvitation:
    return {
        "id": invitation.id,
        "expiration": format_date(invitation.expires_us // 1000),
        "joinedBy": None if invitation.joined is None else invitation.joined.hex(),
    }


@changes(ops.AdmitClusterNode, password=False, refresh=False, audit_id="node")
async def admit_node(context: NodeContext, request: ClusterNodeId) -> None:
    """Admit a node by its public key, even if it was removed earlier."""
    node = _named_node(context, request["id"])
    await require_mesh(context).admission.admit(node)


@changes(ops.RemoveClusterNode, password=False, refresh=False, audit_id="node")
async def remove_node(context: NodeContext, request: ClusterNodeId) -> None:
    """Ban a node's key from the cluster until it is admitted again."""
    node = _named_node(context, request["id"])
    await require_mesh(context).admission.remove(node)


def _named_node(context: NodeContext, text: str) -> NodeId:
    """Return the node with this id, or the present or former member with this short id.

    No command lists the full id of an unreachable node once it has lost its role.
    """
    history = context.layout.history
    members = set(require_mesh(context).admission.members.entries)
    for version in (*history.retired, *history.active):
        members.update(version.roles)
    found = [node for node in members if node.hex()[:SHORT_ID_DIGITS] == text.lower()]
    return found[0] if len(found) == 1 else node_id(text, _NOT_AN_ID)
