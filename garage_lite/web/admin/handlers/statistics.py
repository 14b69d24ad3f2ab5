"""Reports how much the cluster stores and how much space is left."""

from __future__ import annotations

from collections.abc import Mapping
from functools import reduce
from typing import Final, NamedTuple

from garage_lite.context.node import NodeContext
from garage_lite.core.ids import PARTITIONS, NodeId
from garage_lite.core.layout.assign import Assignment
from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.model.counters import Counters
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.cluster import Disk, nodes_json
from garage_lite.web.admin.handlers.layout import align_columns
from garage_lite.web.admin.protocol.operation import reads
lazy from garage_lite.web.admin.api.cluster import (
    FreeSpaceResp,
    GetClusterStatisticsResponse,
    NodeReport,
    NodeResp,
)

_METADATA: Final = "metadataPartition"
_DATA: Final = "dataPartition"

Nodes = Mapping[NodeId, "NodeResp"]
"""The status of each node, as GetClusterStatus reports it."""


class _FreeSpace(NamedTuple):
    """The space left in the cluster, in bytes."""

    available: int
    known: bool
    """Whether the free space of every storage node is known. If not, the real value may be
    lower."""


# A count may lag by a moment, and the overview must not wait for nodes that hang.
@reads(ops.GetClusterStatistics, refresh=False)
async def get_statistics(context: NodeContext, request: None) -> GetClusterStatisticsResponse:
    totals = await stored_totals(context)
    nodes = await nodes_json(context)
    current = context.layout.history.current
    data = _free_space(current, current.data, nodes, _DATA)
    metadata = _free_space(current, current.metadata, nodes, _METADATA)
    return {
        "freeform": _freeform(context, nodes, totals, data, metadata),
        "dataAvail": data.available,
        "metadataAvail": metadata.available,
        "incompleteAvailInfo": not (data.known and metadata.known),
        "bucketCount": len(context.catalog.buckets()),
        "totalObjectCount": totals.objects,
        "totalObjectBytes": totals.total_bytes,
    }


async def stored_totals(context: NodeContext) -> Counters:
    """Return the summed counters of all buckets. Raises QuorumNotReached."""
    found = await context.buckets.counters_of([bucket.id for bucket in context.catalog.buckets()])
    return reduce(Counters.plus, found.values(), Counters())


async def free_data_bytes(context: NodeContext) -> int:
    current = context.layout.history.current
    return _free_space(current, current.data, await nodes_json(context), _DATA).available


def _free_space(
    current: LayoutVersion,
    held: Assignment | None,
    nodes: Nodes,
    which: Disk,
) -> _FreeSpace:
    """Estimate the free space from the node with the least free space per partition, since all
    partitions have the same size."""
    if held is None:
        return _FreeSpace(0, True)
    names = current.storage_nodes
    counts = [0] * len(names)
    for holders in held.replicas:
        for index in holders:
            counts[index] += 1
    spaces = [
        (nodes[name].get(which) if name in nodes else None, count)
        for name, count in zip(names, counts, strict=True)
    ]
    known = [space["available"] // count for space, count in spaces if space and count]
    complete = all(space or not count for space, count in spaces)
    return _FreeSpace(min(known, default=0) * PARTITIONS, complete)


def _freeform(
    context: NodeContext,
    nodes: Nodes,
    totals: Counters,
    data: _FreeSpace,
    metadata: _FreeSpace,
) -> str:
    counts = [
        ["Number of buckets:", str(len(context.catalog.buckets()))],
        ["Total number of objects:", str(totals.objects)],
        ["Total size of objects:", format_size(totals.total_bytes, binary=True)],
    ]
    complete = data.known and metadata.known
    less = "" if complete else "< "
    lines = [
        "Storage nodes:",
        *align_columns(_node_rows(context.layout.history.current, nodes)),
        "",
        *align_columns(counts),
        "",
        "Estimated available storage space cluster-wide (might be lower in practice):",
        f"  data: {less}{format_size(data.available, binary=True)}",
        f"  metadata: {less}{format_size(metadata.available, binary=True)}",
    ]
    if not complete:
        lines.append(
            "A precise estimate could not be given as information is missing for some storage"
            " nodes."
        )
    return "\n".join(lines) + "\n"


def _node_rows(current: LayoutVersion, nodes: Nodes) -> list[list[str]]:
    rows = [["  ID", "Hostname", "Zone", "Capacity", "Part.", "DataAvail", "MetaAvail"]]
    for node in current.storage_nodes:
        role = current.roles[node]
        shown: NodeReport = nodes.get(node) or {}
        rows.append(
            [
                f"  {node.hex()[:16]}",
                shown.get("hostname") or "?",
                role.zone,
                format_size(role.capacity or 0, binary=True),
                str(current.partitions_on(node)),
                _space_text(shown.get(_DATA)),
                _space_text(shown.get(_METADATA)),
            ]
        )
    return rows


def _space_text(space: FreeSpaceResp | None) -> str:
    if not space or not space["total"]:
        return "?"
    share = 100 * space["available"] / space["total"]
    available, total = (format_size(n, binary=True) for n in (space["available"], space["total"]))
    return f"{available}/{total} ({share:.1f}%)"
