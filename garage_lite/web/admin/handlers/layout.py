"""Operations on the cluster layout, and the text report of a layout computation in Garage's
format.
"""

from __future__ import annotations

import logging

from garage_lite.context.node import NodeContext
from garage_lite.core.cluster.layout.state import ZoneRedundancy
from garage_lite.core.errors import NotAllowedHere
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.layout.trackers import Tracker
from garage_lite.core.text.message import said, with_code
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.durability import (
    durability_json,
    zone_warning_text,
    zone_warnings,
    zone_warnings_of,
)
from garage_lite.web.admin.protocol.errors import Malformed, bad_request
from garage_lite.web.admin.protocol.fields import parse_id
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.core.layout.statistics import Statistics, ZoneStatistics
lazy from garage_lite.web.admin.api.cluster import NodeAssignedRole
lazy from garage_lite.web.admin.api.common import GetClusterLayoutParameters
lazy from garage_lite.web.admin.api.layout import (
    ApplyClusterLayoutRequest,
    ApplyClusterLayoutResponse,
    ClusterLayoutSkipDeadNodesRequest,
    ClusterLayoutSkipDeadNodesResponse,
    ClusterLayoutVersion,
    ComputationStat,
    GetClusterLayoutHistoryResponse,
    GetClusterLayoutResponse,
    LayoutNodeRole,
    LayoutParameters,
    NodeRoleChangeRequest,
    NodeRoleChangeResponse,
    NodeUpdateTrackers,
    PreviewClusterLayoutChangesParameters,
    PreviewClusterLayoutChangesResponse,
    RevertClusterLayoutResponse,
    UpdateClusterLayoutRequest,
    UpdateClusterLayoutResponse,
    UpdateLayoutParameters,
)

log = logging.getLogger(__name__)


def message_lines(found: Statistics, metadata_copies: int) -> list[str]:
    """Return the `message` of PreviewClusterLayoutChanges and ApplyClusterLayout."""
    size = _size(found.partition_size)
    if found.previous_partition_size is not None:
        size += f" ({_size(found.previous_partition_size)} in previous layout)"
    lines = [
        "==== COMPUTATION OF A NEW PARTITION ASSIGNATION ====",
        "",
        f"Partitions are replicated {found.replication_factor} times on at least"
        f" {found.effective_zone_redundancy} distinct zones.",
        *(
            [f"These are the blocks; metadata is replicated {metadata_copies} times."]
            if metadata_copies != found.replication_factor
            else []
        ),
        "",
        f"Optimal partition size:                     {size}",
    ]
    if found.low_partition_size:
        lines.append(
            "WARNING: The partition size is low (< 100), make sure the capacities of your nodes"
            " are correct and are of at least a few MB"
        )
    lines += [
        f"Usable capacity / total cluster capacity:   {_size(found.usable_capacity)} /"
        f" {_size(found.total_capacity)}"
        f" ({_percent(found.usable_capacity, found.total_capacity)} %)",
        f"Effective capacity (replication factor {found.replication_factor}):"
        f"  {_size(found.effective_capacity)}",
    ]
    if found.low_usable_capacity:
        lines += [
            "",
            "If the percentage is too low, it might be that the cluster topology and redundancy"
            " constraints are forcing the use of nodes/zones with small storage capacities.",
            "You might want to move storage capacity between zones or relax the redundancy"
            " constraint.",
            "See the detailed statistics below and look for saturated nodes/zones.",
        ]
    lines.append("")
    if found.total_moved_partitions is not None:
        lines += [
            f"A total of {found.total_moved_partitions} new copies of partitions need to be"
            " transferred.",
            "",
        ]
    return [*lines, *align_columns([row for zone in found.zones for row in _zone_rows(zone)])]


def _zone_rows(zone: ZoneStatistics) -> list[list[str]]:
    rows = [[zone.name, "Tags", "Partitions", "Capacity", "Usable capacity"]]
    rows += [
        [
            f"  {node.id.hex()[:16]}",
            f"[{','.join(node.tags)}]",
            f"{node.stored_partitions} ({node.new_partitions} new)",
            _size(node.total_capacity),
            f"{_size(node.usable_capacity)}"
            f" ({_percent(node.usable_capacity, node.total_capacity)}%)",
        ]
        for node in zone.nodes
    ]
    usable = _percent(zone.usable_capacity, zone.total_capacity)
    total = [
        "  TOTAL",
        "",
        f"{zone.total_replicated_partitions} ({zone.unique_partitions} unique)",
        _size(zone.total_capacity),
        f"{_size(zone.usable_capacity)} ({usable}%)",
    ]
    return [*rows, total, [""]]


def align_columns(rows: list[list[str]]) -> list[str]:
    """Format rows as lines with aligned columns, separated by two spaces."""
    widths = [0] * max(map(len, rows), default=0)
    for row in rows:
        for column, cell in enumerate(row):
            widths[column] = max(widths[column], len(cell))
    return [
        "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=False)).rstrip()
        for row in rows
    ]


def _size(size: int) -> str:
    return format_size(size, binary=True)


def _percent(part: int, whole: int) -> str:
    return f"{100 * part / whole if whole else 0:.1f}"


@reads(ops.GetClusterLayout, refresh=False)
async def get_layout(
    context: NodeContext, request: GetClusterLayoutParameters
) -> GetClusterLayoutResponse:
    """Return the layout. Only with `details` does it have fields that Garage does not."""
    return _with_details(context, context.layout.history, request.get("details", False))


def _with_details(
    context: NodeContext, history: LayoutHistory, details: bool
) -> GetClusterLayoutResponse:
    shown = layout_json(history)
    if details:
        shown["durability"] = durability_json(context, history.current)
        shown["zoneWarnings"] = zone_warnings(history.current)
    return shown


def _computation_report(history: LayoutHistory, found: Statistics) -> list[str]:
    warnings = [f"WARNING: {zone_warning_text(each)}" for each in zone_warnings(history.current)]
    return [*message_lines(found, history.current.copies), *warnings]


@reads(ops.GetClusterLayoutHistory, refresh=False)
async def get_layout_history(
    context: NodeContext, request: None
) -> GetClusterLayoutHistoryResponse:
    history = context.layout.history
    versions: list[ClusterLayoutVersion] = []
    for version in (*reversed(history.active), *reversed(history.retired)):
        status = "Draining" if version.number >= history.floor else "Historical"
        versions.append(
            {
                "version": version.number,
                "status": "Current" if version is history.current else status,
                "storageNodes": len(version.storage_nodes),
                "gatewayNodes": len(version.gateway_nodes),
            }
        )
    trackers: dict[str, NodeUpdateTrackers] | None = None
    if len(history.active) > 1:
        trackers = {
            node.hex(): {
                "ack": history.trackers.get(Tracker.ACK, node, history.floor),
                "sync": history.trackers.get(Tracker.SYNC, node, history.floor),
                "syncAck": history.trackers.get(Tracker.SYNC_ACK, node, history.floor),
            }
            for node in history.nodes()
        }
    return {
        "currentVersion": history.current.number,
        "minAck": history.ack_floor(),
        "versions": versions,
        "updateTrackers": trackers,
    }


@changes(ops.UpdateClusterLayout, password=False, refresh=False)
async def update_layout(
    context: NodeContext, request: UpdateClusterLayoutRequest
) -> UpdateClusterLayoutResponse:
    changes = dict(_role_change(change) for change in request.get("roles") or [])
    parameters = request.get("parameters")
    redundancy = None if parameters is None else _zone_redundancy(parameters)
    await context.layout.stage(changes, redundancy)
    history = context.layout.history
    roles = history.staging.applied_to(history.current.roles)
    for warning in zone_warnings_of({node.hex(): role.zone for node, role in roles.items()}):
        log.warning("%s", zone_warning_text(warning))
    return layout_json(context.layout.history)


@reads(ops.PreviewClusterLayoutChanges, post=Body.NONE, refresh=False)
async def preview_layout(
    context: NodeContext, request: PreviewClusterLayoutChangesParameters
) -> PreviewClusterLayoutChangesResponse:
    try:
        history, found = await context.layout.preview()
    except NotAllowedHere as error:
        return {"error": error.message}
    return {
        "message": _computation_report(history, found),
        "statistics": statistics_json(found),
        "newLayout": _with_details(context, history, request.get("details", False)),
    }


@changes(ops.ApplyClusterLayout, password=True, refresh=False)
async def apply_layout(
    context: NodeContext, request: ApplyClusterLayoutRequest
) -> ApplyClusterLayoutResponse:
    found = await context.layout.apply(request["version"])
    history = context.layout.history
    return {
        "message": [*_computation_report(history, found), *_blocked_roles(context)],
        "statistics": statistics_json(found),
        "layout": layout_json(history),
    }


def _blocked_roles(context: NodeContext) -> list[str]:
    """Return a line for each node that the layout change waits for, although it can't connect."""
    banned = frozenset() if context.mesh is None else context.mesh.admission.members.banned()
    return [
        f"Node {node.hex()[:16]} has a role, but is blocked. The change waits until you run"
        f" `garage-lite node admit {node.hex()}`."
        for node in sorted(context.layout.history.current.roles.keys() & banned)
    ]


@changes(ops.ClusterLayoutSkipDeadNodes, password=True, refresh=False)
async def skip_dead_nodes(
    context: NodeContext, request: ClusterLayoutSkipDeadNodesRequest
) -> ClusterLayoutSkipDeadNodesResponse:
    version, allow = request["version"], bool(request.get("allowMissingData"))
    skipped = await context.workers.dead_nodes.skip(version, allow_missing_data=allow)
    return {
        "ackUpdated": [node.hex() for node in skipped.ack],
        "syncUpdated": [node.hex() for node in skipped.sync],
    }


@changes(ops.RevertClusterLayout, body=Body.NONE, password=False, refresh=False)
async def revert_layout(context: NodeContext, request: None) -> RevertClusterLayoutResponse:
    await context.layout.revert()
    return layout_json(context.layout.history)


def layout_json(history: LayoutHistory) -> GetClusterLayoutResponse:
    """Return the current layout and the staged changes."""
    current = history.current
    size = current.data.partition_size if current.data else 0
    roles: list[LayoutNodeRole] = []
    for node in (*current.storage_nodes, *current.gateway_nodes):
        role = current.roles[node]
        stored = current.partitions_on(node)
        roles.append(
            {
                "id": node.hex(),
                **role_json(role),
                "storedPartitions": stored,
                "usableCapacity": stored * size,
            }
        )
    staged = history.staging.staged_parameters
    unchanged = staged.zone_redundancy == current.parameters.zone_redundancy
    return {
        "version": current.number,
        "roles": sorted(roles, key=lambda entry: entry["id"]),
        "parameters": _parameters_json(current.parameters),
        "partitionSize": size,
        "stagedRoleChanges": [
            _staged_json(node, role) for node, role in history.staged_roles().items()
        ],
        "stagedParameters": None if unchanged else _parameters_json(staged),
    }


def _staged_json(node: NodeId, role: NodeRole | None) -> NodeRoleChangeResponse:
    if role is None:
        return {"id": node.hex(), "remove": True}
    return {"id": node.hex(), "zone": role.zone, "tags": list(role.tags), "capacity": role.capacity}


def role_json(role: NodeRole) -> NodeAssignedRole:
    return {"zone": role.zone, "tags": list(role.tags), "capacity": role.capacity}


def statistics_json(found: Statistics) -> ComputationStat:
    return {
        "replicationFactor": found.replication_factor,
        "effectiveZoneRedundancy": found.effective_zone_redundancy,
        "partitionSize": found.partition_size,
        "previousPartitionSize": found.previous_partition_size,
        "lowPartitionSize": found.low_partition_size,
        "usableCapacity": found.usable_capacity,
        "totalCapacity": found.total_capacity,
        "effectiveCapacity": found.effective_capacity,
        "lowUsableCapacity": found.low_usable_capacity,
        "totalMovedPartitions": found.total_moved_partitions,
        "zones": [
            {
                "name": zone.name,
                "nodes": [
                    {
                        "id": node.id.hex(),
                        "tags": list(node.tags),
                        "storedPartitions": node.stored_partitions,
                        "newPartitions": node.new_partitions,
                        "totalCapacity": node.total_capacity,
                        "usableCapacity": node.usable_capacity,
                    }
                    for node in zone.nodes
                ],
                "totalReplicatedPartitions": zone.total_replicated_partitions,
                "uniquePartitions": zone.unique_partitions,
                "totalCapacity": zone.total_capacity,
                "usableCapacity": zone.usable_capacity,
            }
            for zone in found.zones
        ],
    }


def _parameters_json(parameters: Parameters) -> LayoutParameters:
    """Return Garage's layout parameters, plus the replication factor of blocks if it is set
    separately."""
    at_least = parameters.zone_redundancy
    shown: LayoutParameters = {
        "zoneRedundancy": "maximum" if at_least is None else {"atLeast": at_least}
    }
    if parameters.data_replication_factor is not None:
        shown["dataReplicationFactor"] = parameters.data_replication_factor
    return shown


def _zone_redundancy(parameters: UpdateLayoutParameters) -> ZoneRedundancy:
    value = parameters["zoneRedundancy"]
    return ZoneRedundancy(value["atLeast"] if isinstance(value, dict) else None)


def _role_change(change: NodeRoleChangeRequest) -> tuple[NodeId, NodeRole | None]:
    node = node_id(change["id"], "Invalid node identifier")
    if "remove" in change:
        if others := sorted(change.keys() - {"id", "remove"}):
            text = said(t"a role change has unknown fields: {', '.join(others)}")
            raise Malformed(with_code(text, "request.unknown_fields"))
        if not change["remove"]:
            raise bad_request("Invalid layout change")
        return node, None
    if (zone := change.get("zone")) is None:
        raise Malformed("a role change is missing the field `zone`")
    return node, NodeRole(zone, change.get("capacity"), tuple(change.get("tags") or ()))


def node_id(text: str, refusal: str) -> NodeId:
    """Parse a full node id. A prefix is not accepted, because it could match any key."""
    return NodeId(parse_id(text, NODE_ID_BYTES, refusal))
