"""The `layout` commands, which stage, preview and apply changes to the cluster layout."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import parsed, typed_size
from garage_lite.cli.shell.tables import Row, capacity, print_table, short_id
from garage_lite.core.text.normalize import printable
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.durability import zone_warning_text, zone_warnings_of
lazy from garage_lite.web.admin.api.cluster import (
    GetClusterStatusResponse,
    NodeAssignedRole,
    NodeResp,
)
lazy from garage_lite.web.admin.api.layout import (
    ClusterLayoutSkipDeadNodesRequest,
    GetClusterLayoutResponse,
    LayoutNodeRole,
    LayoutParameters,
    NodeRoleChangeRequest,
    NodeRoleChangeResponse,
    NodeUpdateTrackers,
    UpdateLayoutParameters,
    ZoneRedundancy,
)

_HINT = (
    "Use `garage-lite layout show` to view staged role changes,\n"
    "and `garage-lite layout apply` to enact staged changes."
)
_TRANSITION_STEPS: Final[tuple[tuple[Literal["ack", "sync", "syncAck"], str], ...]] = (
    ("ack", "to acknowledge"),
    ("sync", "to sync their data to"),
    ("syncAck", "to read from"),
)


def tags(role: NodeAssignedRole | NodeRoleChangeResponse) -> str:
    return f"[{','.join(role.get('tags') or [])}]"


async def show(context: Context, api: Api) -> None:
    layout = await api.call(ops.GetClusterLayout({}))
    print("==== CURRENT CLUSTER LAYOUT ====")
    _print_roles(
        layout,
        "No nodes currently have a role in the cluster.\n"
        "See `garage-lite status` to view available nodes.",
    )
    print(f"\nCurrent cluster layout version: {layout['version']}")
    if not print_staged_changes(layout):
        _warn_about_zones({role["id"]: role["zone"] for role in layout["roles"]})
        context.json.show({"layout": layout, "preview": None})
        return
    preview = await api.call(ops.PreviewClusterLayoutChanges({}))
    context.json.show({"layout": layout, "preview": preview})
    if "error" in preview:
        print(
            f"Error while trying to compute the assignment: {preview['error']}\n"
            "This new layout cannot yet be applied.\n"
            "You can also revert all proposed changes with: garage-lite layout revert"
        )
        return
    new = preview["newLayout"]
    print("\n==== NEW CLUSTER LAYOUT AFTER APPLYING CHANGES ====")
    _print_roles(new, "No nodes have a role in the new layout.")
    print()
    for line in preview["message"]:
        print(printable(line))
    print(f"To enact the staged role changes, type:\n\n{_apply_hint(new['version'])}")
    print("You can also revert all proposed changes with: garage-lite layout revert")


def _apply_hint(version: int) -> str:
    if sys.stdout.isatty():
        return f"    garage-lite layout apply --version {version}\n"
    # Scripts written for Garage look for exactly this line.
    return (
        f"    garage layout apply --version {version}\n\n(Type `garage-lite` in place of `garage`.)"
    )


class _RoleOptions(NamedTuple):
    """The options of `layout assign` that describe a role."""

    zone: str | None
    capacity: int | None
    is_gateway: bool
    tags: list[str]


async def assign(context: Context, api: Api) -> None:
    """Stage a role for each named node, and the removal of the nodes that they replace."""
    values = context.values
    if values["gateway"] and values["capacity"] is not None:
        raise CommandFailed("Please specify only -c or -g")
    options = _RoleOptions(
        zone=values["zone"],
        capacity=_size(values["capacity"]),
        is_gateway=values["gateway"],
        tags=values["tag"],
    )
    layout = await api.call(ops.GetClusterLayout({}))
    nodes = await _known_nodes(api, layout)
    changes: list[NodeRoleChangeRequest] = [
        {"id": match_node(nodes, pattern), "remove": True} for pattern in values["replace"]
    ]
    for pattern in values["node"]:
        node = match_node(nodes, pattern)
        changes.append(_new_role(node, _effective_role(layout, node), options))
    await api.call(ops.UpdateClusterLayout({"roles": changes}))
    print(f"Role changes are staged but not yet committed.\n{_HINT}")
    _warn_about_zones(_zones_after(layout, changes))


def _new_role(
    node: str, current: LayoutNodeRole | NodeRoleChangeResponse | None, options: _RoleOptions
) -> NodeRoleChangeRequest:
    """Return a node's new role. What the options leave out stays as in its current role.

    Raises CommandFailed if a node without a role gets no zone or no capacity.
    """
    zone = options.zone or None
    node_tags = options.tags or []
    if current is not None:
        zone = zone or current.get("zone")
        node_tags = node_tags or current.get("tags") or []
    if zone is None:
        raise CommandFailed("Please specify a zone with the -z flag")

    if options.is_gateway:
        size = None
    elif options.capacity is not None:
        size = options.capacity
    elif current is not None:
        size = current.get("capacity")
    else:
        raise CommandFailed(
            "Please specify a capacity with the -c flag, or set node explicitly as gateway with -g"
        )
    return {"id": node, "zone": zone, "capacity": size, "tags": node_tags}


def _zones_after(
    layout: GetClusterLayoutResponse, changes: list[NodeRoleChangeRequest]
) -> dict[str, str]:
    """Return each node's zone once the staged changes and these are applied."""
    zones: dict[str, str | None] = {role["id"]: role["zone"] for role in layout["roles"]}
    zones |= {change["id"]: change.get("zone") for change in layout["stagedRoleChanges"]}
    zones |= {change["id"]: change.get("zone") for change in changes}
    return {node: zone for node, zone in zones.items() if zone is not None}  # A removal has none.


def _warn_about_zones(zones: dict[str, str]) -> None:
    """Warn on stderr if the zones, given by node id, spell one place in several ways."""
    sys.stdout.flush()
    for warning in zone_warnings_of(zones):
        print(f"\nWARNING: {printable(zone_warning_text(warning))}", file=sys.stderr)


def _size(text: str | None) -> int | None:
    if text is None:
        return None
    size = parsed(typed_size, text, "-c: ")
    if size == 0:
        raise CommandFailed(
            "-c: the capacity must not be 0; use -g for a gateway, which stores no data"
        )
    return size


async def remove(context: Context, api: Api) -> None:
    layout = await api.call(ops.GetClusterLayout({}))
    node = match_node(await _known_nodes(api, layout), context.values["node"])
    await api.call(ops.UpdateClusterLayout({"roles": [{"id": node, "remove": True}]}))
    print(f"Role removal is staged but not yet committed.\n{_HINT}")


async def configure(context: Context, api: Api) -> None:
    text = context.values["redundancy"]
    if text is None:
        raise CommandFailed("Please specify an action for `garage-lite layout config`")
    if text in ("none", "max", "maximum"):
        redundancy: ZoneRedundancy = "maximum"
    elif text.isascii() and text.isdigit():
        redundancy = {"atLeast": int(text)}
    else:
        raise CommandFailed("zone redundancy must be 'none'/'max' or an integer")
    parameters: UpdateLayoutParameters = {"zoneRedundancy": redundancy}
    await api.call(ops.UpdateClusterLayout({"roles": [], "parameters": parameters}))
    print(f"The zone redundancy parameter has been set to '{_redundancy(parameters)}'.")


async def apply(context: Context, api: Api) -> None:
    text = context.values["version"]
    if text is None:
        raise CommandFailed(
            "Please pass the new layout version number to ensure that you are writing the"
            " correct version of the cluster layout.\nTo know the correct value of the new"
            " layout version, invoke `garage-lite layout show` and review the proposed changes."
        )
    if not (text.isascii() and text.isdigit()):
        raise CommandFailed(f"--version: expected a number, got {text!r}")
    result = await api.call(ops.ApplyClusterLayout({"version": int(text)}))
    context.json.show(result)
    for line in result["message"]:
        print(printable(line))
    print("New cluster layout with updated role assignment has been applied in cluster.")
    print("Data will now be moved around between nodes accordingly.")


async def revert(context: Context, api: Api) -> None:
    context.require_yes("Please add the --yes flag to run the layout revert operation")
    await api.call(ops.RevertClusterLayout())
    print("All proposed role changes in cluster layout have been canceled.")


async def history(context: Context, api: Api) -> None:
    found = await api.call(ops.GetClusterLayoutHistory())
    print("==== LAYOUT HISTORY ====")
    rows: list[Row] = [("Version", "Status", "Storage nodes", "Gateway nodes")]
    for version in found["versions"]:
        counts = str(version["storageNodes"]), str(version["gatewayNodes"])
        rows.append((f"#{version['version']}", version["status"].capitalize(), *counts))
    print_table(rows)
    print()
    status = await api.call(ops.GetClusterStatus({"details": True}))
    context.json.show({"history": found, "status": status})
    if not (trackers := found.get("updateTrackers")):
        print(
            "Your cluster is currently in a stable state with a single live layout version.\n"
            "No metadata migration is in progress. Note that the migration of data blocks is not"
            " tracked,\nso you might want to keep old nodes online until their data directories"
            " become empty."
        )
        if behind := [node for node in status["nodes"] if node.get("catchingUp")]:
            print(f"\nThese nodes are still receiving their copies: {_ids(behind)}")
        print_drained(status)
        return
    _print_trackers(trackers)
    up = {node["id"] for node in status["nodes"] if node["isUp"]}
    print(f"\n{_describe_transition(trackers, found['currentVersion'], up)}")
    print(f"\n{_advice(status, found['currentVersion'])}")


def _print_trackers(trackers: dict[str, NodeUpdateTrackers]) -> None:
    print("==== UPDATE TRACKERS ====")
    print(
        "Several layout versions are currently live in the cluster, and data is being migrated.\n"
        "This is the internal data that Garage stores to know which nodes have what data.\n"
    )
    rows: list[Row] = [("Node", "Ack", "Sync", "Sync_ack")]
    for node, t in sorted(trackers.items()):
        rows.append((short_id(node), f"#{t['ack']}", f"#{t['sync']}", f"#{t['syncAck']}"))
    print_table(rows)


def _advice(status: GetClusterStatusResponse, version: int) -> str:
    """Return what the operator can do about the nodes that are down and block the layout change."""
    blocking = [node for node in status["nodes"] if node.get("layoutWaitsFor")]
    if not blocking:
        if any(node.get("role") and not node["isUp"] for node in status["nodes"]):
            return "There is no node to skip. Switch on the nodes that have a role, if you can."
        return (
            "All nodes that have a role are up. The change finishes by itself, unless"
            " `garage-lite troubles` names an obstacle."
        )
    reasons = {node["layoutWaitsFor"] for node in blocking}
    if reasons == {"givingUp"}:
        return _giving_up(blocking)
    command = f"garage-lite layout skip-dead-nodes --version {version}"
    lines = [
        f"The change is waiting for nodes that are down: {_ids(blocking)}",
        "It continues by itself if they connect again.",
    ]
    if "ack" in reasons:
        lines.append(f"If they are permanently gone, continue without them: `{command}`")
    elif "data" in reasons:
        lines += [
            "They may have the only copy of recent writes. With more nodes than copies, they "
            "may also have the only copy of old files, or of a bucket's whole list of files.",
            "If they are permanently gone, accept that loss:",
            f"`{command} --allow-missing-data`",
        ]
    if with_role := [node for node in blocking if node.get("role")]:
        lines += [
            f"These still have a role in version #{version}: {_ids(with_role)}",
            "The change can't finish until they are back, or you remove or replace them in a new "
            "layout version.",
        ]
    return "\n".join(lines)


def _giving_up(nodes: list[NodeResp]) -> str:
    return (
        "The data that only these nodes have is given up as soon as the running nodes have synced"
        f" theirs: {_ids(nodes)}\nKeep this node running. The change finishes by itself."
    )


def _ids(nodes: list[NodeResp]) -> str:
    return ", ".join(short_id(node["id"]) for node in nodes)


def _describe_transition(trackers: dict[str, NodeUpdateTrackers], newest: int, up: set[str]) -> str:
    """Describe the current step of the layout transition and the nodes that it is waiting for."""
    for name, step in _TRANSITION_STEPS:
        behind = sorted(node for node, reached in trackers.items() if reached[name] < newest)
        if behind:
            named = (short_id(node) + ("" if node in up else " (not connected)") for node in behind)
            return f"Waiting for these nodes {step} version #{newest}: {', '.join(named)}"
    return f"All nodes are done with version #{newest}."


def print_drained(status: GetClusterStatusResponse) -> None:
    """Print which of the nodes removed from the layout can be turned off and which still hold
    blocks."""
    for drained, heading in (
        (False, "These nodes no longer have a role, but still hold blocks to transfer"),
        (True, "These nodes have transferred all their data and can be turned off"),
    ):
        named = [short_id(node["id"]) for node in status["nodes"] if node.get("drained") is drained]
        if named:
            print(f"\n{heading}: {', '.join(named)}")


async def skip_dead_nodes(context: Context, api: Api) -> None:
    text, allow = context.values["version"], context.values["allow_missing_data"]
    if not (text.isascii() and text.isdigit()):
        raise CommandFailed(f"--version: expected a number, got {text!r}")
    body: ClusterLayoutSkipDeadNodesRequest = {"version": int(text), "allowMissingData": allow}
    updated = await api.call(ops.ClusterLayoutSkipDeadNodes(body))
    for node in updated["ackUpdated"]:
        print(f"Increased the ACK tracker for node {short_id(node)}")
    for node in updated["syncUpdated"]:
        print(f"Increased the SYNC tracker for node {short_id(node)}")
    status = await api.call(ops.GetClusterStatus({"details": True}))
    pending = [node for node in status["nodes"] if node.get("layoutWaitsFor") == "givingUp"]
    if allow and pending:
        print(_giving_up(pending))
    elif not (updated["ackUpdated"] or updated["syncUpdated"]):
        raise CommandFailed(
            "Nothing was done: this command affects only nodes that are down and were not skipped"
            f" before.\n{_advice(status, status['layoutVersion'])}"
        )
    context.json.show({"skipped": updated, "status": status})


def print_staged_changes(layout: GetClusterLayoutResponse) -> bool:
    """Print the staged changes and return whether there are any."""
    changes, parameters = layout["stagedRoleChanges"], layout.get("stagedParameters")
    if not changes and not parameters:
        return False
    print("\n==== STAGED ROLE CHANGES ====")
    if changes:
        rows: list[Row] = [("ID", "Tags", "Zone", "Capacity")]
        for change in changes:
            if change.get("remove"):
                rows.append((short_id(change["id"]), "REMOVED"))
            else:
                size = capacity(change.get("capacity"))
                rows.append((short_id(change["id"]), tags(change), change["zone"], size))
        print_table(rows)
        print()
    if parameters:
        print(f"Zone redundancy: {_redundancy(parameters)}")
    return True


def _print_roles(layout: GetClusterLayoutResponse, empty: str) -> None:
    rows: list[Row] = [("ID", "Tags", "Zone", "Capacity", "Usable capacity")]
    for role in layout["roles"]:
        row: Row = (short_id(role["id"]), tags(role), role["zone"], capacity(role.get("capacity")))
        usable = role.get("usableCapacity")
        if (size := role.get("capacity")) and usable is not None:
            percent = 100 * usable / size
            row = (*row, f"{format_size(usable, binary=True)} ({percent:.1f}%)")
        rows.append(row)
    if len(rows) == 1:
        print(empty)
        return
    print_table(rows)
    print(f"\nZone redundancy: {_redundancy(layout['parameters'])}")
    data_copies = layout["parameters"].get("dataReplicationFactor")
    if data_copies is not None:
        print(f"Data replication factor: {data_copies}")


def _redundancy(parameters: LayoutParameters | UpdateLayoutParameters) -> str:
    redundancy = parameters["zoneRedundancy"]
    return str(redundancy["atLeast"]) if isinstance(redundancy, dict) else str(redundancy)


async def _known_nodes(api: Api, layout: GetClusterLayoutResponse) -> list[str]:
    status = await api.call(ops.GetClusterStatus({}))
    return [node["id"] for node in status["nodes"]] + [role["id"] for role in layout["roles"]]


def match_node(nodes: Iterable[str], pattern: str) -> str:
    """Return the node whose id starts with `pattern`. Raises CommandFailed unless exactly one
    matches."""
    found = {node for node in nodes if node.startswith(pattern.lower())}
    if len(found) != 1:
        named = ": " + ", ".join(short_id(node) for node in sorted(found)) if found else ""
        raise CommandFailed(f"{len(found)} nodes match '{pattern}'{named}")
    return found.pop()


def _effective_role(
    layout: GetClusterLayoutResponse, node: str
) -> LayoutNodeRole | NodeRoleChangeResponse | None:
    """Return a node's role, taking staged changes into account."""
    for change in layout["stagedRoleChanges"]:
        if change["id"] == node:
            return None if change.get("remove") else change
    return next((role for role in layout["roles"] if role["id"] == node), None)
