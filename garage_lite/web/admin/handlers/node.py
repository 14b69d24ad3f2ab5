"""Operations on one node: information, statistics, snapshots, compaction and repairs."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.specs import TABLE_NAMES
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import ENDED, Worker
from garage_lite.core.workers.snapshots import PRUNED_NAME_PATTERN, SNAPSHOTS_KEPT, snapshot_name
from garage_lite.core.workers.table.repair import (
    AliasRepair,
    BlockRefRepair,
    UploadRepair,
    VersionRepair,
)
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.addresses import public_s3_url
from garage_lite.web.admin.handlers.cluster import (
    as_garage_version,
    draining,
    partitions_json,
    storage_limit_json,
)
from garage_lite.web.admin.handlers.layout import align_columns, role_json
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.core.workers.block.rebalance import BlockRepairWorker, RebalanceWorker
lazy from garage_lite.core.workers.block.repair import BlockCountRepair, ClearResyncQueue
lazy from garage_lite.core.workers.runtime.repair import Repair, RepairWorker, quorums_intersect
lazy from garage_lite.web.admin.api.node import (
    ConnectionParameters,
    LocalCompactMetadataResponse,
    LocalGetNodeInfoResponse,
    LocalGetNodeStatisticsResponse,
    LocalLaunchRepairOperationRequest,
    LocalSetNodeStorageLimitRequest,
    LocalSetNodeStorageLimitResponse,
    NodeTableStats,
)

COMPACT_SECONDS: Final = 6 * 3600.0
"""Long enough to rewrite all metadata on a small board."""
SNAPSHOT_SECONDS: Final = 1800.0
"""Long enough for a full copy, which is needed if snapshots are stored on another disk."""
DB_ENGINE: Final = "metalog (Garage Lite's own log-structured store)"
_COUNT_SECONDS: Final = 3.0
"""How long a new storage limit waits for the first count, so that a small node reports its size."""


@reads(ops.GetNodeInfo, refresh=False)
async def get_node_info(context: NodeContext, request: None) -> LocalGetNodeInfoResponse:
    facts = context.facts
    role = context.layout.history.current.roles.get(facts.node)
    connection: ConnectionParameters = {"region": facts.region}
    if (s3_url := public_s3_url(context)) is not None:
        connection["s3Endpoint"] = s3_url
    if facts.s3_path_style is not None:
        connection["s3UsePathStyle"] = facts.s3_path_style
    if facts.k2v_endpoint is not None:
        connection["k2vEndpoint"] = facts.k2v_endpoint
    shown: LocalGetNodeInfoResponse = {
        "nodeId": facts.node.hex(),
        "hostname": facts.hostname,
        "garageVersion": as_garage_version(facts.version),
        "garageFeatures": list(facts.features),
        "rustVersion": f"none: Python {facts.python_version}",
        "dbEngine": DB_ENGINE,
        "connectionParameters": connection,
        "isUp": True,
        "draining": draining(context, facts.node),
        "hasBackups": bool((backups := context.services.backups) and backups.record.destinations),
    }
    if facts.rpc_address is not None:
        shown["addr"] = facts.rpc_address
    if role is not None:
        shown["role"] = role_json(role)
    return {**shown, **await partitions_json(context)}


@changes(ops.SetNodeStorageLimit, password=False, refresh=False)
async def set_storage_limit(
    context: NodeContext, request: LocalSetNodeStorageLimitRequest
) -> LocalSetNodeStorageLimitResponse:
    await context.blocks.files.space.set_limit(request.get("limit"))
    await context.blocks.files.space.wait_until_counted(_COUNT_SECONDS)
    return storage_limit_json(context)


@reads(ops.GetNodeStatistics, refresh=False)
async def get_node_statistics(
    context: NodeContext, request: None
) -> LocalGetNodeStatisticsResponse:
    """Return Garage's statistics fields. Those of Merkle trees and insert queues, which do not
    exist here, are zero."""
    status = context.metadata.status()
    counts = context.blocks.files.counts
    facts = context.facts
    lines = align_columns(
        [
            ["Node ID:", facts.node.hex()[:16]],
            ["Hostname:", facts.hostname],
            ["Garage version:", facts.version],
            ["Python version:", facts.python_version],
            ["Database engine:", DB_ENGINE],
        ]
    )
    sync_times = f"{status.sync_p50_us / 1000:.1f} ms, {status.sync_p99_us / 1000:.1f} ms"
    lines += ["", "Metadata store:"]
    lines += align_columns(
        [
            ["  rows (estimate):", str(status.rows)],
            ["  segments:", f"{status.sstables} ({format_size(status.sstable_bytes)})"],
            ["  log:", format_size(status.log_bytes)],
            ["  sync, median and 99th percentile:", sync_times],
            ["  records a sync:", f"{status.records_per_batch:.1f}"],
            *([["  FAILED:", status.failed]] if status.failed else []),
            *([["  trouble:", status.compaction_error]] if status.compaction_error else []),
            *([["  damaged:", text] for text in status.damage]),
        ]
    )
    lines += ["", "Block manager stats:"]
    lines += align_columns(
        [
            ["  resync queue length:", str(context.workers.resync.length)],
            ["  blocks with resync errors:", str(context.workers.resync.persistent_errors)],
            ["  blocks written since the start:", str(counts.written)],
            ["  blocks read since the start:", str(counts.read)],
            ["  corrupt blocks found since the start:", str(counts.corrupted)],
        ]
    )
    return {
        "freeform": "\n".join(lines) + "\n",
        "tableStats": _table_stats(status.rows_by_table),
        "blockManagerStats": {
            "rcEntries": status.rows_by_table.get(Table.BLOCK_REF, 0),
            "resyncQueueLen": context.workers.resync.length,
            "resyncErrors": context.workers.resync.persistent_errors,
        },
    }


def _table_stats(rows: Mapping[int, int]) -> list[NodeTableStats]:
    """Return the estimated row count of each table. The tombstone queue is shared by all tables."""
    counted = [(name, rows.get(table, 0), 0) for table, name in TABLE_NAMES.items()]
    tombstones = rows.get(Table.TOMBSTONE, 0)
    return [
        {
            "tableName": name,
            "items": items,
            "merkleItems": 0,
            "merkleQueueLen": 0,
            "insertQueueLen": 0,
            "gcQueueLen": queued,
        }
        for name, items, queued in (*counted, ("tombstone", tombstones, tombstones))
    ]


@changes(
    ops.CreateMetadataSnapshot,
    body=Body.NONE,
    password=False,
    refresh=False,
    peer_seconds=SNAPSHOT_SECONDS,
)
async def create_metadata_snapshot(context: NodeContext, request: None) -> None:
    if context.layout.history.storage_nodes() == (context.facts.node,):
        await context.workers.snapshot_hold.begin()
    await context.metadata.snapshot(snapshot_name(context.clock.now_us()))
    await context.workers.marks.advance()
    await context.metadata.prune_snapshots(SNAPSHOTS_KEPT, PRUNED_NAME_PATTERN)


@changes(
    ops.CompactMetadata, body=Body.NONE, password=False, refresh=False, peer_seconds=COMPACT_SECONDS
)
async def compact_metadata(context: NodeContext, request: None) -> LocalCompactMetadataResponse:
    report = await context.metadata.compact()
    return {
        "bytesBefore": report.bytes_before,
        "bytesAfter": report.bytes_after,
        "walBytes": report.wal_bytes,
        "snapshotBytes": report.snapshot_bytes,
    }


@changes(ops.LaunchRepairOperation, password=False, refresh=False)
async def launch_repair(context: NodeContext, request: LocalLaunchRepairOperationRequest) -> None:
    wanted = request["repairType"]
    if isinstance(wanted, dict):
        await context.workers.scrub.command(wanted["scrub"])
    else:
        _REPAIRS[wanted](context)


def _quorum_repair(make: Callable[[TableCoordinator], Repair]) -> Callable[[NodeContext], None]:
    """Return a launcher for a repair that deletes rows based on quorum reads."""

    def launch(context: NodeContext) -> None:
        if not quorums_intersect(context.layout.lookup):
            raise bad_request(
                "This repair deletes unreferenced data. It can't run before a layout is applied, "
                "or in the consistency modes degraded and dangerous, where a read may miss a "
                "write."
            )
        tables, in_doubt = context.storage.tables, context.workers.losses.tracker.is_any_in_doubt
        if in_doubt():
            raise bad_request(
                "This repair deletes unreferenced data. It can't run while metadata may be "
                "missing. See `garage-lite troubles`."
            )
        _launch(context, RepairWorker(make(tables), tables, context.storage.clock), in_doubt)

    return launch


def _launch(context: NodeContext, worker: Worker, paused_while: Callable[[], bool] = bool) -> None:
    """Start a worker. Raises AdminError if one of the same kind is running."""
    for status in context.workers.runner.status():
        if status.name == worker.name and status.state not in ENDED:
            raise bad_request(said(t"{worker.name} is already running."))
    context.workers.runner.add(worker, paused_while=paused_while)


_REPAIRS: Final[dict[str, Callable[[NodeContext], None]]] = {
    "tables": lambda here: here.workers.sync_tables(),
    "blocks": lambda here: _launch(here, BlockRepairWorker(here.blocks)),
    "versions": _quorum_repair(VersionRepair),
    "multipartUploads": _quorum_repair(UploadRepair),
    "blockRefs": _quorum_repair(BlockRefRepair),
    "blockRc": lambda here: _launch(here, BlockCountRepair(here.blocks, here.workers.resync)),
    "rebalance": lambda here: _launch(
        here, RebalanceWorker(here.blocks, here.workers.variables, here.workers.emptying)
    ),
    "aliases": _quorum_repair(AliasRepair),
    "clearResyncQueue": lambda here: _launch(
        here, ClearResyncQueue(here.blocks, here.workers.check_presence)
    ),
}
