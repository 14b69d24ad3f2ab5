"""Goes on without the nodes that are offline: says what that would lose, and does it in one step.

All offline nodes are treated together, because a layout change can't end while one of them keeps
its role. A node that serves in another group counts as offline. A removal that was interrupted
can be requested again.

A removal gives up the copies on those nodes. The owner must therefore name exactly the nodes that
are offline, and accept at least the risk that exists at that moment. It is refused if some files
have no copy on a running node.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from garage_lite.context.node import NodeContext
from garage_lite.core.cluster.layout.state import TARGET_REPLICATION_FACTOR
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.conditions import CLUSTER_KEY_MISSING
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.groups import last_role
from garage_lite.core.layout.history import Obstacle
from garage_lite.core.layout.lost_nodes import Verdict, verdict
from garage_lite.core.layout.roles import NodeRole
from garage_lite.core.text.message import coded
from garage_lite.web.admin.handlers.cluster import group_up, is_catching_up, quorum_nodes
from garage_lite.web.admin.handlers.former_nodes import settle
from garage_lite.web.admin.handlers.health_probes import cut_off_nodes, display_name
from garage_lite.web.admin.handlers.health_reports import backlog_bytes, cluster_state
from garage_lite.web.admin.handlers.layout import node_id
from garage_lite.web.admin.protocol.errors import bad_request
lazy from garage_lite.web.admin.api.health import (
    IncompleteReason,
    LocalGetNodeHealthResponse,
    NamedNode,
    PreviewLostNodeRemovalResponse,
    RemoveLostNodesRequest,
)


class _Assessment(NamedTuple):
    lost: set[NodeId]
    incomplete: dict[NodeId, IncompleteReason]
    verdict: Verdict

    def is_confirmed_by(self, named: set[NodeId], accepted: str) -> bool:
        """Return whether the owner has named exactly the lost nodes, and accepted this risk."""
        severities = {each.value: each.severity for each in Verdict}
        is_accepted = accepted in severities and severities[accepted] >= self.verdict.severity
        return bool(named) and named == self.lost and is_accepted


def _offline(context: NodeContext) -> set[NodeId]:
    return set(context.layout.history.nodes()) - group_up(context)


def _copies_without(context: NodeContext, lost: set[NodeId]) -> int:
    """Return the number of copies that the other nodes can keep, or 0 if they are too few."""
    current = context.layout.history.current
    left = len(set(current.storage_nodes) - lost)
    if context.layout.grows:
        return min(left, current.parameters.data_replication_factor or TARGET_REPLICATION_FACTOR)
    if left < max(current.copies, current.data_copies):
        return 0
    return min(current.copies, current.data_copies)


def _replacements(context: NodeContext, lost: set[NodeId]) -> set[NodeId]:
    """Return the running nodes without a role that can take the place of a lost one.

    Somebody has chosen to retire a node that is still handing over. It is therefore offered only
    if the other nodes are too few.
    """
    history = context.layout.history
    running = group_up(context) - context.layout.outdated_peers
    spares = running - set(history.nodes())
    if _copies_without(context, lost) > 0:
        return spares
    retiring = running.intersection(history.storage_nodes()) - history.current.roles.keys()
    return spares | retiring


def _reports_all_copies(report: LocalGetNodeHealthResponse | None) -> bool:
    """Return whether a node has reported that it has nothing left to fetch or to check."""
    if report is None or backlog_bytes(report):
        return False
    return not any(report.get(work) for work in ("fetching", "gaining", "checking", "comparing"))


def _why_incomplete(
    report: LocalGetNodeHealthResponse | None,
    problems: Sequence[HealthCondition],
    *,
    is_caught_up: bool,
) -> IncompleteReason | None:
    """Return why a running node may lack some of its copies, or None if it surely has them all.

    `report` and `problems` are that node's. Only "copying" ends by itself, so it comes last.
    """
    # Without the cluster key, the node can't read its copies of encrypted objects.
    is_damaged = any(each.may_lack_data or each.kind is CLUSTER_KEY_MISSING for each in problems)
    if is_caught_up and _reports_all_copies(report) and not is_damaged:
        return None
    if any(each.is_full for each in problems):
        return "full"
    if report is not None and report.get("awaitsAbsentNodes"):
        return "needs_lost"
    if is_damaged or any(each.is_fault for each in problems):
        return "faulty"
    return "copying"


async def _assess(context: NodeContext) -> _Assessment:
    """Ask the running nodes for their state, and judge the risk of giving up the others."""
    state = await cluster_state(context, ask_peers=True)
    history = context.layout.history
    lost = _offline(context)
    in_quorums = quorum_nodes(context)
    incomplete: dict[NodeId, IncompleteReason] = {}
    for node in sorted(set(history.storage_nodes()) - lost):
        reason = _why_incomplete(
            state.reports.get(node.hex()),
            [problem for problem, _ in state.problems if problem.node == node.hex()],
            is_caught_up=node in in_quorums and not is_catching_up(context, node),
        )
        if reason is not None:
            incomplete[node] = reason
    risk = verdict(history, context.layout.mode, lost, set(incomplete))
    return _Assessment(lost, incomplete, risk)


async def preview(context: NodeContext) -> PreviewLostNodeRemovalResponse:
    found = await _assess(context)
    current = context.layout.history.current
    has_lost_role = bool(found.lost & current.roles.keys())

    def name(node: NodeId) -> str:
        return display_name(context, node) or node.hex()[:8]

    def named(nodes: set[NodeId]) -> list[NamedNode]:
        return [{"id": node.hex(), "name": name(node)} for node in sorted(nodes)]

    return {
        "verdict": found.verdict.value,
        "nodes": named(found.lost),
        "mayBeOn": named(cut_off_nodes(context)),
        "incomplete": [
            {"id": node.hex(), "name": name(node), "reason": reason}
            for node, reason in found.incomplete.items()
        ],
        "replacements": named(_replacements(context, found.lost) if has_lost_role else set()),
        "copies": min(current.copies, current.data_copies),
        "copiesAfter": _copies_without(context, found.lost),
    }


async def remove(context: NodeContext, request: RemoveLostNodesRequest) -> None:
    lost = {node_id(each, "Invalid node identifier") for each in request["nodes"]}
    spare = request.get("replacement")
    replacement = None if spare is None else node_id(spare, "Invalid node identifier")
    found = await _assess(context)
    if found.verdict is Verdict.NO_COPY:
        raise bad_request(
            coded("gone.no_copy", "Nothing was done: some files have no copy on a running node.")
        )
    can_replace = replacement is None or replacement in _replacements(context, lost)
    if not (can_replace and found.is_confirmed_by(lost, request["verdict"])):
        raise bad_request(
            coded(
                "gone.changed",
                "Nothing was done: the request does not match the current state of the nodes."
                " Check it again.",
            )
        )
    others = set(context.layout.history.nodes()) - {context.layout.node}
    if context.layout.is_removed and lost == others and replacement is None:
        return await context.membership.go_on_alone()  # That is what the request asks for.
    await _change_roles(context, lost, replacement)
    await _stop_waiting(context, lost)
    # The dialog announces this ban. A node that may have the only copy of a block stays admitted.
    if found.verdict is Verdict.SAFE and context.mesh is not None:
        for node in sorted(lost - context.up):
            await context.mesh.admission.remove(node)
    await settle(context, gone=lost)


async def _change_roles(context: NodeContext, lost: set[NodeId], spare: NodeId | None) -> None:
    layout, history = context.layout, context.layout.history
    roles = {node: role for node, role in history.current.roles.items() if node in lost}
    if not roles:
        return
    changes: dict[NodeId, NodeRole | None] = dict.fromkeys(roles)
    if spare is not None and spare in history.storage_nodes():
        changes[spare] = last_role(history, spare)  # It is retiring, and gets its role back.
    elif spare is not None:
        largest = max(roles.values(), key=lambda role: role.capacity or 0)
        # A tag without a colon is the lost node's name.
        changes[spare] = replace(largest, tags=tuple(tag for tag in largest.tags if ":" in tag))
    redundancy = history.staging.staged_parameters.zone_redundancy
    if (
        history.staged_roles().keys() - changes.keys()
        or redundancy != history.current.parameters.zone_redundancy
    ):
        raise bad_request(
            coded(
                "gone.staged",
                "Nothing was done: other changes are staged. Apply or discard them on the Nodes"
                " page first.",
            )
        )
    await layout.stage(changes)
    try:
        await layout.apply(history.current.number + 1)
    except GarageLiteError:
        await layout.revert()
        raise


async def _stop_waiting(context: NodeContext, lost: set[NodeId]) -> None:
    """Skip the lost nodes, and give up their copies only if the change can't end otherwise."""
    worker = context.workers.dead_nodes
    for obstacle in (Obstacle.ACK, Obstacle.DATA):
        if not _offline(context) <= lost:
            raise bad_request(
                coded(
                    "gone.interrupted",
                    "The removal is not finished, because another node went offline. Turn that"
                    " node on, and try again.",
                )
            )
        if obstacle in worker.obstacles().values():
            number = context.layout.history.current.number
            await worker.skip(number, allow_missing_data=obstacle is Obstacle.DATA)
