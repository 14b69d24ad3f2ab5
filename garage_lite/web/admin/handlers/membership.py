"""Operations on the membership of the node that receives them. They work without a quorum.

The states and the choices are in core/layout/membership.py.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import NodeError
from garage_lite.core.health.kinds import ConditionKind, Details, HealthCondition, finds
from garage_lite.core.health.remedies import AdminCall, RemedyAction, Situation
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.membership import Membership, MembershipEvent, choices
from garage_lite.core.net.rpc.session import JSON_API
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.store.notifications import bucket_name
from garage_lite.core.text.message import coded, shortened
from garage_lite.core.wire.address import Peer
from garage_lite.core.workers.retirement import MARK
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.health_probes import display_name
from garage_lite.web.admin.protocol.errors import bad_request, require_mesh
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.core.net.mesh.join_client import preview_cluster, redeem_invitation
lazy from garage_lite.core.wire.pairing.invitation import Invitation, decode
lazy from garage_lite.core.workers.membership.own_files import count_own_files
lazy from garage_lite.web.admin.api.membership import (
    DeleteSetAsideRowsRequest,
    GetNodeMembershipResponse,
    JoinClusterAgainRequest,
    LocalGiveUpRetirementCopyResponse,
    PreviewGoingOnAloneResponse,
)

log = logging.getLogger(__name__)

COUNT_SECONDS: Final = 3.0
PEER_SECONDS: Final = 3.0

ROWS_SET_ASIDE: Final = ConditionKind("rows_set_aside", "review_set_aside", "nodes/membership")


@finds(ROWS_SET_ASIDE)
def _set_aside(context: NodeContext, is_reported: bool) -> Details:
    for name in context.membership.awaiting_owner():
        yield {"subject": name, "path": context.membership.set_aside.path(name)}


def _waiting_remedy(waiting: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    yield RemedyAction("await_handover")
    call = AdminCall("GiveUpRetirementCopy", {"node": waiting.node})
    yield RemedyAction("give_up_copy", (call,), is_final=True)


@finds(ConditionKind("retirement_waits", _waiting_remedy))
def _retirement_waits(context: NodeContext, is_reported: bool) -> Details:
    if (wait := context.membership.retirement.wait) is not None:
        yield {"reason": shortened(wait.reason, 300)}


@changes(ops.GiveUpRetirementCopy, body=Body.NONE, password=True, refresh=False)
async def give_up_copy(context: NodeContext, request: None) -> LocalGiveUpRetirementCopyResponse:
    await context.membership.retirement.give_up()
    return {}


@reads(ops.GetNodeMembership, refresh=False)
async def get_membership(context: NodeContext, request: None) -> GetNodeMembershipResponse:
    membership = context.membership
    state, rows = membership.state, membership.set_aside
    return {
        "state": state.value,
        "choices": [choice.value for choice in choices(state)],
        "otherGroup": [
            {"id": node.hex(), "name": display_name(context, node) or node.hex()[:8]}
            for node in sorted(membership.other_group())
        ],
        "hasRole": membership.history_with_role() is not None,
        "isJoining": membership.is_joining,
        "error": membership.failure,
        "setAside": [
            {"name": name, "path": rows.path(name), "date": _date_of(name)}
            for name in membership.awaiting_owner()
        ],
    }


def _date_of(name: str) -> str | None:
    try:
        made = datetime.strptime(name.partition(MARK)[0], "%Y-%m-%dT%H-%M-%S.%fZ")
    except ValueError:
        return None
    return format_date(int(made.replace(tzinfo=UTC).timestamp() * 1000))


@reads(ops.PreviewGoingOnAlone, refresh=False)
async def preview_going_on_alone(
    context: NodeContext, request: None
) -> PreviewGoingOnAloneResponse:
    workers, buckets = context.workers, list(context.catalog.buckets())
    found = await count_own_files(context.blocks, context.layout, buckets, COUNT_SECONDS)
    # A replica queues each block that it lacks, so the files that were not checked are complete.
    has_all = workers.copy_check.stores_all() and not (workers.resync.length or found.lacking)
    as_of_ms = max(workers.copy_check.complete_ms, found.newest_ms)
    if context.membership.state is Membership.RETIRED and context.layout.compared_peers:
        as_of_ms = context.clock.now_ms()  # It still follows the cluster's rights.
    kept = context.membership.retirement.name
    return {
        "asOf": format_date(as_of_ms) if as_of_ms else None,
        "files": max(found.listed, found.checked),
        "filesChecked": max(found.listed, found.checked) if has_all else found.checked,
        "filesLacking": found.lacking,
        "bucketsLacking": sorted(map(bucket_name, found.buckets_elsewhere)),
        "setAsideOn": None if kept is None else _date_of(kept),
        "clusterFiles": await _files_of_the_others(context),
    }


async def _files_of_the_others(context: NodeContext) -> int | None:
    """Ask one node of the other group, or of the cluster that a retired node has left."""
    others = context.membership.other_group() or set(context.layout.history.current.roles)
    peer = min(others.intersection(context.cluster.peers.connected()), default=None)
    if peer is None:
        return None
    try:
        call = [ops.GetClusterStatistics.name, {}]
        reply = await context.cluster.call(peer, JSON_API, call, timeout=PEER_SECONDS)
    except NodeError as error:
        log.debug("node %s did not count its files: %s", peer.hex()[:16], error)
        return None
    match reply.payload:
        case {"totalObjectCount": int(count)}:
            return count
    return None


@changes(ops.GoOnAlone, body=Body.NONE, password=True, refresh=False)
async def go_on_alone(context: NodeContext, request: None) -> None:
    await context.membership.go_on_alone()


@changes(ops.JoinClusterAgain, password=True, refresh=False)
async def join_again(context: NodeContext, request: JoinClusterAgainRequest) -> None:
    membership = context.membership
    membership.require(MembershipEvent.JOIN_AGAIN)
    if text := (request.get("invitation") or "").strip():
        await membership.join_through(partial(_redeem, context, decode(text)))
    elif (history := membership.history_with_role()) is not None:
        await membership.join(history)
    else:
        text = (
            "Nothing was done: no connected node has offered this one a role. Ask the owner of a"
            " node in the cluster for an invitation."
        )
        raise bad_request(coded("membership.needs_invitation", text))


async def _redeem(context: NodeContext, invitation: Invitation) -> LayoutHistory:
    """Connect to the inviting node, whatever either has banned, and return its history."""
    mesh = require_mesh(context)
    inviter = await _check_inviter(context, invitation)
    await redeem_invitation(invitation, mesh.key, context.storage.entropy)
    before = mesh.admission.members
    # The bans would refuse the connection, and the inviter adopts those of nodes without a role.
    await mesh.admission.forget_bans(before.banned())
    try:
        await mesh.connect_to(inviter)
        return await context.membership.history_of(inviter.node)
    except Exception:
        await mesh.admission.merge(before)
        raise


async def _check_inviter(context: NodeContext, invitation: Invitation) -> Peer:
    """Return the inviting node, if it is in another group of this node's former cluster.

    This does not use the invitation up. Raises AdminError, or JoinFailed.
    """
    mesh = require_mesh(context)
    is_in_group = context.membership.state is Membership.SPLIT
    if invitation.inviter == mesh.key.node or (
        is_in_group and invitation.inviter in context.layout.compared_peers
    ):
        text = "Nothing was done: this invitation is from this node's own group."
        raise bad_request(coded("membership.own_invitation", text))
    preview = await preview_cluster(invitation, mesh.key, context.clock, context.storage.entropy)
    inviter = Peer(invitation.inviter, preview.address)
    try:
        await mesh.connector.reach(inviter)
    except Unreachable as error:  # It has just answered to the invitation's secret.
        text = (
            "Nothing was done: this invitation is from a cluster with another secret. To join that"
            " one, set this node up again."
        )
        raise bad_request(coded("membership.other_cluster", text)) from error
    return inviter


@changes(ops.DeleteSetAsideRows, password=True, refresh=False)
async def delete_set_aside(context: NodeContext, request: DeleteSetAsideRowsRequest) -> None:
    await context.membership.delete_set_aside(request["name"])
