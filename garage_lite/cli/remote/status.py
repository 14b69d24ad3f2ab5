"""The `status`, `health` and `stats` commands, which report the state of the cluster."""

from __future__ import annotations

import sys

from garage_lite.cli.remote.health import print_warnings, summary_lines, with_details
from garage_lite.cli.remote.layout import print_drained, print_staged_changes, tags
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.tables import Row, age, capacity, print_table, short_id
from garage_lite.cli.shell.terminal import print_warning, printable_lines
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.cluster import NodeAssignedRole, NodeResp
lazy from garage_lite.web.admin.api.health import ListClusterTroublesResponse

_COLUMNS: Row = (
    "ID",
    "Hostname",
    "Address",
    "Tags",
    "Zone",
    "Capacity",
    "DataAvail",
    "ResyncQueue",
    "Version",
)


_NO_ROLE = "NO ROLE ASSIGNED"
_SKEW_MSEC = 10_000
_SHOWN = frozenset({"no_layout", "node_off", "offline", "retiring", "clock_wrong"})
"""The kinds of problems and notices that `status` shows in its own way."""


async def status(context: Context, api: Api) -> None:
    cluster = await api.call(ops.GetClusterStatus({"details": True}))
    layout = await api.call(ops.GetClusterLayout({}))
    troubles = await _troubles(api)
    queues = troubles["resyncQueueLens"] if troubles else {}
    for node in cluster["nodes"]:
        # The node's own report is newer than what it last sent to its peers.
        if node["id"] in queues:
            node["resyncQueueLen"] = queues[node["id"]]
    context.json.show({"status": cluster, "layout": layout, "troubles": troubles})
    if context.json.is_wanted:
        return  # The result has the warnings too.
    staged = {c["id"] for c in layout["stagedRoleChanges"] if not c.get("remove")}
    _print_healthy_nodes(cluster["nodes"], staged)
    _print_failed_nodes(cluster["nodes"], staged)
    _print_node_warnings(cluster["nodes"])
    if troubles is not None:
        print_warnings(troubles)
        _print_troubles(troubles)
    print_drained(cluster)
    if print_staged_changes(layout):
        print("\nRun `garage-lite layout show` to check the proposed layout and apply it.\n")


def _print_healthy_nodes(nodes: list[NodeResp], staged: set[str]) -> None:
    print("==== HEALTHY NODES ====")
    print_table([_COLUMNS, *(_healthy(node, staged) for node in nodes if node["isUp"])])


def _has_failed(node: NodeResp, staged: set[str]) -> bool:
    """Return whether a node is down although it has a role, is to get one, or is draining."""
    if node["isUp"]:
        return False
    return bool(node.get("role")) or _without_role(node, staged) != _NO_ROLE


def _print_failed_nodes(nodes: list[NodeResp], staged: set[str]) -> None:
    failed = [node for node in nodes if _has_failed(node, staged)]
    if not failed:
        return
    print("\n==== FAILED NODES ====")
    head: Row = ("ID", "Hostname", "Tags", "Zone", "Capacity", "Last seen")
    print_table([head, *(_failed(node, staged) for node in failed)])
    if any(node.get("layoutWaitsFor") not in (None, "givingUp") for node in failed):
        print(
            "\n"
            "A layout change is waiting for nodes that are down. It goes on if they connect.\n"
            "If they are permanently gone, `garage-lite layout history` shows how to continue."
        )


def _print_node_warnings(nodes: list[NodeResp]) -> None:
    for line in _warnings(nodes):
        print_warning(line)
    for node in nodes:
        # This is common in new clusters, where scripts count the lines with ids on stdout.
        if node["isUp"] and node.get("catchingUp"):
            print(f"Node {short_id(node['id'])} is still receiving its copies.", file=sys.stderr)


async def _troubles(api: Api) -> ListClusterTroublesResponse | None:
    """Return the cluster's problems, or None if that fails. The list of nodes is still useful."""
    try:
        return await with_details(api, ops.ListClusterTroubles)
    except CommandFailed as error:
        print(f"The health check failed: {printable_lines(str(error))}", file=sys.stderr)
        return None


def _print_troubles(found: ListClusterTroublesResponse) -> None:
    """Print the problems that the tables do not show, to stderr because scripts parse stdout."""
    if lines := summary_lines(found, without=_SHOWN):
        sys.stdout.flush()
        print("", *lines, "For details, run `garage-lite troubles`.", sep="\n", file=sys.stderr)


def _warnings(nodes: list[NodeResp]) -> list[str]:
    """Return the connected node's alarms, and a warning for each node whose clock differs from its
    own."""
    lines = [alarm for node in nodes for alarm in node.get("alarms", ())]
    for node in nodes:
        skew = node.get("clockSkewMsec") or 0
        if abs(skew) > _SKEW_MSEC:
            where = "ahead of" if skew > 0 else "behind"
            lines.append(
                f"The clock of node {short_id(node['id'])} is"
                f" {abs(skew) / 1000:.0f} seconds {where}"
                " this node's."
            )
    return lines


def _healthy(node: NodeResp, staged: set[str]) -> Row:
    queue = node.get("resyncQueueLen")
    last = ("N/A" if queue is None else str(queue), node.get("garageVersion") or "?")
    address = node.get("addr") or "N/A"
    if node.get("relayed"):
        address += " (relayed)"
    start = (short_id(node["id"]), node.get("hostname") or "?", address)
    role = node.get("role")
    available = "" if role is None else _available(node, role)
    return (*start, *_role_cells(node, staged), available, *last)


def _failed(node: NodeResp, staged: set[str]) -> Row:
    seen = node.get("lastSeenSecsAgo")
    last_seen = "never seen" if seen is None else age(seen)
    start = (short_id(node["id"]), node.get("hostname") or "?")
    return (*start, *_role_cells(node, staged), last_seen)


def _role_cells(node: NodeResp, staged: set[str]) -> Row:
    role = node.get("role")
    if role is None:
        return "", "", _without_role(node, staged)
    return tags(role), role["zone"], capacity(role.get("capacity"))


def _without_role(node: NodeResp, staged: set[str]) -> str:
    if node["id"] in staged:
        return "pending..."
    if node.get("drained") is False:
        return "draining blocks.."
    return "draining metadata.." if node.get("draining") else _NO_ROLE


def _available(node: NodeResp, role: NodeAssignedRole) -> str:
    space = node.get("dataPartition")
    if role.get("capacity") is None:
        return "N/A"
    if not space or not space["total"]:
        return "?"
    percent = 100 * space["available"] / space["total"]
    return f"{format_size(space['available'], binary=True)} ({percent:.1f}%)"


async def health(context: Context, api: Api) -> None:
    """Print the cluster's health. Raises CommandFailed if the cluster is unavailable."""
    if context.values["quiet"] and context.json.is_wanted:
        raise CommandFailed("Please specify only --quiet or --json")
    found = await api.call(ops.GetClusterHealth())
    context.json.show(found)
    if not context.values["quiet"]:
        print_table(
            [
                ("Cluster health:", found["status"].upper()),
                ("Known nodes:", str(found["knownNodes"])),
                ("Connected nodes:", str(found["connectedNodes"])),
                ("Storage nodes:", str(found["storageNodes"])),
                ("Storage nodes up:", str(found["storageNodesUp"])),
                ("Partitions:", str(found["partitions"])),
                ("Partitions with quorum:", str(found["partitionsQuorum"])),
                ("Fully healthy partitions:", str(found["partitionsAllOk"])),
            ]
        )
        if found["status"] == "degraded" and found["storageNodesUp"] == found["storageNodes"]:
            sys.stdout.flush()
            print("For the cause, run `garage-lite troubles`.", file=sys.stderr)
    if found["status"] == "unavailable":
        raise CommandFailed("Cluster is currently unavailable")


async def stats(context: Context, api: Api) -> None:
    values = context.values
    nodes = await api.on_nodes(ops.GetNodeStatistics(), values["all_nodes"], node=values["node"])
    for node, found in nodes["success"].items():
        print(f"==== NODE [{short_id(node)}] ====\n{printable_lines(found['freeform'].rstrip())}\n")
    for node, message in nodes["error"].items():
        print(f"==== NODE [{short_id(node)}] ====\nError: {message}\n")
    cluster = await api.call(ops.GetClusterStatistics())
    context.json.show({"nodes": nodes, "cluster": cluster})
    print(f"==== CLUSTER STATISTICS ====\n{printable_lines(cluster['freeform'].rstrip())}\n")
