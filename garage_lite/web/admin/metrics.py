"""GET /metrics: Garage's series with Garage's names and labels, then the `garage_lite_*` series.

All values are counted where they occur or are already known, so a scrape scans nothing and does not
access a disk. Series for parts of Garage that do not exist here (Merkle trees, insert queues) are
reported as zero, so that dashboards and alerts written for Garage work unchanged. Counters start at
zero when the process starts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from garage_lite.context.node import NodeContext
from garage_lite.core.cluster.block.flow_control import ByteSemaphore
from garage_lite.core.cluster.sync.losses import reportable
from garage_lite.core.disk.lsm.options import MetadataStatus
from garage_lite.core.health.backups import BackupRecord
from garage_lite.core.health.disks import DiskState
from garage_lite.core.health.losses import LossKind
from garage_lite.core.ids import NodeId
from garage_lite.core.metrics import Counter, Histogram, RequestMetrics
from garage_lite.core.model.notifications.rules import TARGETS
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.table.specs import TABLE_NAMES
from garage_lite.web.admin.handlers.cluster import health
from garage_lite.web.admin.handlers.disks import as_shown
lazy from garage_lite.core.store.objects.website_cache import WebsiteCache
lazy from garage_lite.web.admin.prometheus import Exposition, Sample

_LISTENERS: Final = {
    "api_s3": "API calls to the various S3 API endpoints",
    "api_k2v": "API calls to the various K2V API endpoints",
    "api_admin": "API calls to the various Admin API endpoints",
    "web": "requests to the web endpoint",
}
_VOLUMES: Final = {"data": "dataPartition", "metadata": "metadataPartition"}


@dataclass(frozen=True, slots=True)
class MetricSources:
    """Sources of metrics that are not in NodeContext."""

    replication_factor: int
    compression_level: int | None
    peer_status: Callable[[], Mapping[str, Any]] = dict
    """Returns the status that this node sends to its peers (handlers/cluster.py), including its
    disk space."""
    listeners: dict[str, RequestMetrics] = field(default_factory=dict)
    """Request counters of the open listeners, keyed like `_LISTENERS`."""
    loop_lag: Histogram = field(default_factory=Histogram)
    memory_bytes: Callable[[], int] = lambda: 0
    dropped_spans: Counter = field(default_factory=lambda: Counter("why"))
    website_cache: Callable[[], WebsiteCache | None] = lambda: None


def metrics_text(context: NodeContext, sources: MetricSources) -> str:
    """Render all metrics in the Prometheus text format."""
    page = Exposition()
    _system(page, context, sources)
    _cluster(page, context)
    for prefix, what in _LISTENERS.items():
        if prefix in sources.listeners:
            page.requests(prefix, what, sources.listeners[prefix])
    _blocks(page, context, sources)
    _rpc(page, context)
    _tables(page, context)
    _garage_lite_metrics(page, context, sources)
    _notifications(page, context)
    _website_cache(page, sources.website_cache())
    return page.text


def _system(page: Exposition, context: NodeContext, sources: MetricSources) -> None:
    facts, info = context.facts, sources.peer_status()
    sdk = {
        "service_name": "garage",
        "telemetry_sdk_language": "python",
        "telemetry_sdk_name": "garage-lite",
        "telemetry_sdk_version": facts.version,
    }
    page.gauges("target_info", "Target metadata", [(sdk, 1)])
    build = {"rustversion": f"none: Python {facts.python_version}", "version": facts.version}
    page.gauges("garage_build_info", "Garage build info", [(build, 1)])
    factor = sources.replication_factor
    page.gauge("garage_replication_factor", "Garage replication factor setting", factor)
    spaces = {name: info[key] for name, key in _VOLUMES.items() if key in info}
    for name, key in (("avail", "available"), ("total", "total")):
        samples = [({"volume": volume}, space[key]) for volume, space in spaces.items()]
        page.gauges(f"garage_local_disk_{name}", f"Garage {key} disk space on each node", samples)


def _cluster(page: Exposition, context: NodeContext) -> None:
    found = health(context)
    for name, info, value in (
        ("healthy", "Whether all storage nodes are connected", found.status == "healthy"),
        (
            "available",
            "Whether all requests can be served, even if some storage nodes are disconnected",
            found.status != "unavailable",
        ),
        ("known_nodes", "Number of nodes already seen once in the cluster", found.known_nodes),
        ("connected_nodes", "Number of nodes currently connected", found.connected_nodes),
        (
            "storage_nodes",
            "Number of storage nodes declared in the current layout",
            found.storage_nodes,
        ),
        (
            "storage_nodes_ok",
            "Number of storage nodes currently connected",
            found.storage_nodes_up,
        ),
        ("partitions", "Number of partitions in the layout", found.partitions),
        (
            "partitions_quorum",
            "Number of partitions for which we have a quorum of connected nodes",
            found.partitions_quorum,
        ),
        (
            "partitions_all_ok",
            "Number of partitions for which all storage nodes are connected",
            found.partitions_all_ok,
        ),
    ):
        page.gauge(f"cluster_{name}", info, int(value))
    up = context.up
    nodes = [(node, _role_labels(context, node)) for node in context.layout.history.nodes()]
    page.gauges(
        "cluster_layout_node_connected",
        "Connection status for nodes in the cluster layout",
        [(labels, int(node in up)) for node, labels in nodes],
    )
    page.gauges(
        "cluster_layout_node_disconnected_time",
        "Time (in seconds) since last connection to nodes in the cluster layout",
        [(labels, ago) for node, labels in nodes if (ago := _seen_ago(context, node)) is not None],
    )


def _role_labels(context: NodeContext, node: NodeId) -> Mapping[str, str]:
    labels = {"id": node.hex()[:16]}
    role = context.layout.history.current.roles.get(node)
    if role is not None:
        labels["role_zone"] = role.zone
        if role.capacity is not None:
            labels["role_capacity"] = str(role.capacity)
        labels["role_gateway"] = str(int(role.capacity is None))
    return labels


def _seen_ago(context: NodeContext, node: NodeId) -> int | None:
    """Return the seconds since the node was last connected, or None if it has not been connected
    since this node started."""
    if node in context.up:
        return 0
    peers = () if context.mesh is None else context.mesh.peers()
    seen = next((peer.seen_seconds_ago for peer in peers if peer.node == node), None)
    return None if seen is None else int(seen)


def _blocks(page: Exposition, context: NodeContext, sources: MetricSources) -> None:
    files, resync, budget = context.blocks.files, context.workers.resync, context.storage.budget
    rows = context.metadata.status().rows_by_table
    for name, info, value in (
        (
            "compression_level",
            "Garage compression level for node",
            sources.compression_level or 0,
        ),
        (
            "rc_size",
            "Number of references to blocks that this node keeps (estimate)",
            rows.get(Table.BLOCK_REF, 0),
        ),
        (
            "resync_queue_length",
            "Number of block hashes queued for local check and possible resync",
            resync.length,
        ),
        (
            "resync_errored_blocks",
            "Number of block hashes whose last resync resulted in an error",
            resync.persistent_errors,
        ),
        (
            "ram_buffer_free_kb",
            "Available RAM in KiB to use for buffering data blocks",
            budget.free // 1024,
        ),
    ):
        page.gauge(f"block_{name}", info, value)
    page.calls("block_resync_counter", "Number of calls to resync_block", resync.durations)
    for name, info, value in (
        (
            "resync_error_counter",
            "Number of calls to resync_block that returned an error",
            resync.failed,
        ),
        (
            "resync_recv_counter",
            "Number of blocks received from other nodes in resync operations",
            resync.received,
        ),
        ("bytes_read", "Number of bytes read from disk", files.context.io.read_bytes),
        ("bytes_written", "Number of bytes written to disk", files.counts.stored_bytes),
        ("delete_counter", "Number of blocks deleted", files.counts.deleted),
        (
            "corruption_counter",
            "Data corruptions detected on block reads",
            files.counts.corrupted,
        ),
        (
            "read_semaphore_timeouts",
            "Number of block reads that failed due to semaphore acquire timeout (reads wait here)",
            0,
        ),
    ):
        page.number(f"block_{name}", info, value)
    page.counter(
        "block_resync_send_counter",
        "Number of blocks sent to another node in resync operations",
        context.storage.blocks.handoff.sent,
    )
    page.histogram("block_resync_duration", "Duration of resync_block operations", resync.durations)
    reads, writes = files.context.read_times, files.context.write_times
    page.histogram("block_read_duration", "Duration of block read operations", reads)
    page.histogram("block_write_duration", "Duration of block write operations", writes)


def _rpc(page: Exposition, context: NodeContext) -> None:
    counts = context.cluster.counts
    here = {"from": context.facts.node.hex()[:16]}
    page.calls("rpc_request_counter", "Number of RPC requests emitted", counts.durations, here)
    page.counter("rpc_timeout_counter", "Number of RPC timeouts", counts.timeouts, here)
    page.counter(
        "rpc_netapp_error_counter",
        "Number of communication errors (generally due to disconnected nodes)",
        counts.network_errors,
        here,
    )
    page.counter(
        "rpc_garage_error_counter",
        "Number of RPC requests that the other node answered with an error",
        counts.peer_errors,
        here,
    )
    page.histogram("rpc_duration", "Duration of RPC calls", counts.durations, here)


def _tables(page: Exposition, context: NodeContext) -> None:
    counts = context.storage.tables.rows.counts
    rows = context.metadata.status().rows_by_table
    page.gauges("table_size", "Number of items in table (estimate)", _by_table(rows))
    for name, info in (
        ("merkle_tree_size", "Number of nodes in table's Merkle tree (there is none)"),
        ("merkle_updater_todo_queue_length", "Merkle tree updater TODO queue length"),
        ("insert_queue_length", "Table insert queue length"),
    ):
        page.gauges(f"table_{name}", info, _by_table({}))
    # The tombstone and cascade queues are ordered by time and shared by all tables.
    queued = {"tombstone": Table.TOMBSTONE, "cascade": Table.CASCADE}
    page.gauges(
        "table_gc_todo_queue_length",
        "Table garbage collector TODO queue length (estimate)",
        [({"table_name": name}, rows.get(table, 0)) for name, table in queued.items()],
    )
    for name, info, times in (
        ("get", "get/get_range requests internally made on each table", counts.gets),
        ("put", "insert/insert_many requests internally made on each table", counts.puts),
    ):
        page.calls(f"table_{name}_request_counter", f"Number of {info}", times)
        page.histogram(f"table_{name}_request_duration", f"Duration of {info}, in seconds", times)
    for name, info, counter in (
        (
            "internal_update_counter",
            "Number of value updates where the value actually changes",
            counts.updates,
        ),
        (
            "internal_delete_counter",
            "Number of value deletions (due to GC or repartitioning)",
            counts.removals,
        ),
        (
            "sync_items_sent",
            "Number of data items sent to other nodes during resync procedures",
            counts.sent,
        ),
        (
            "sync_items_received",
            "Number of data items received from other nodes during resync procedures",
            counts.received,
        ),
    ):
        page.counter(f"table_{name}", info, counter)


def _by_table(rows: Mapping[int, int]) -> Iterator[Sample]:
    for table, name in TABLE_NAMES.items():
        yield {"table_name": name}, rows.get(table, 0)


def _garage_lite_metrics(page: Exposition, context: NodeContext, sources: MetricSources) -> None:
    """Add the metrics that are specific to Garage Lite. Units are seconds and bytes."""
    metadata, status = context.metadata, context.metadata.status()
    commits = metadata.commits
    name, info = ("garage_lite_log_commit_duration", ("Commit latency of the metadata log"))
    page.histogram(name, info, commits.times)
    for name, info, value in (
        ("log_records", "Records made durable in the metadata log", commits.records),
        ("compacted_bytes", "Bytes written to segments", status.compacted_bytes),
    ):
        page.number(f"garage_lite_{name}", info, value)
    page.counter(
        "garage_lite_ballot_steps",
        "Paxos ballot steps; a pause means that another ballot was in progress",
        context.storage.tables.registers.steps,
    )
    mesh = context.mesh
    refused = {
        "handshake": mesh.warnings.refused_links if mesh else 0,
        "admission": mesh.admission.refused if mesh else 0,
    }
    page.samples(
        "garage_lite_refused_connections",
        "Rejected RPC connections, by reason",
        "counter",
        [({"at": at}, count) for at, count in refused.items()],
    )
    for name, info, value in (
        ("segments", "Live segments of the metadata store", status.sstables),
        ("segment_bytes", "Total size of the live segments", status.sstable_bytes),
        ("memtable_bytes", "Memory used by the memtables", status.memtable_bytes),
        ("log_bytes", "Size of the metadata log's files", status.log_bytes),
        ("merging_rows", "Rows being compacted", status.merging_rows),
        (
            "metadata_failed",
            "Whether the metadata store refuses writes until the next start",
            int(bool(status.failed)),
        ),
        (
            "forward_backlog_bytes",
            "Bytes of recent uploads that this node has yet to fetch from another replica",
            sum(context.workers.resync.forwarded.values()),
        ),
        ("memory_bytes", "Anonymous memory of this process", sources.memory_bytes()),
    ):
        page.gauge(f"garage_lite_{name}", info, value)
    _parity(page, status)
    _losses(page, context)
    _disks(page, context)
    _backups(page, context)
    _mirrors(page, context)
    _system_updates(page, context)
    _budgets(page, context)
    page.gauges(
        "garage_lite_clock_skew_seconds",
        "How far the clock of each connected node is ahead of this node's",
        [
            ({"id": peer.node.hex()[:16]}, peer.skew_us / 1_000_000)
            for peer in (mesh.peers() if mesh else ())
            if peer.skew_us is not None
        ],
    )
    name, info = "garage_lite_dropped_spans", "Trace spans that were dropped"
    page.counter(name, info, sources.dropped_spans)
    name, info = "garage_lite_event_loop_lag", "How long a request waits for the event loop"
    page.histogram(name, info, sources.loop_lag)


def _parity(page: Exposition, status: MetadataStatus) -> None:
    info = "Damaged metadata files that were repaired"
    page.number("garage_lite_metadata_repairs", info, status.repairs)
    info = "Size of the live segments' parity"
    page.gauge("garage_lite_parity_bytes", info, status.parity_bytes)
    info = "Live segments without parity"
    page.gauge("garage_lite_segments_without_parity", info, status.sstables_without_parity)


def _losses(page: Exposition, context: NodeContext) -> None:
    losses = {loss.kind for loss in reportable(context.workers.losses.tracker.record.open)}
    page.gauges(
        "garage_lite_unaccepted_loss",
        "Whether this node has a loss of this kind that its owner has not accepted",
        [({"kind": kind.value}, int(kind in losses)) for kind in LossKind],
    )


def _disks(page: Exposition, context: NodeContext) -> None:
    groups = [({"path": group[0].path}, group) for group in context.disks.grouped()]
    shown = [as_shown(context, each) for each in context.disks.statuses()]
    page.gauges(
        "garage_lite_disk_state",
        "Whether the disk is in this state",
        [
            ({"path": disk.path, "state": state.value}, int(disk.health.state is state))
            for disk in shown
            for state in DiskState
        ],
    )
    page.gauges(
        "garage_lite_disk_oldest_operation_seconds",
        "How long the oldest unfinished operation on the disk has waited",
        [(labels, max(d.oldest_operation_seconds for d in group)) for labels, group in groups],
    )
    page.samples(
        "garage_lite_disk_errors",
        "I/O errors of the disk",
        "counter",
        [(labels, sum(disk.error_count for disk in group)) for labels, group in groups],
    )


def _budgets(page: Exposition, context: NodeContext) -> None:
    service = context.storage.blocks.service
    shares: dict[str, MemoryBudget | ByteSemaphore] = {
        "bodies": context.storage.budget,
        "blocks_in": service.incoming,
        "blocks_out": service.outgoing,
        "blocks_background": service.background,
    }
    for name, info, used in (
        ("budget_used_bytes", "Memory in use, by budget", True),
        ("budget_total_bytes", "Size of each memory budget", False),
    ):
        samples = [
            ({"share": share}, of.total - of.free if used else of.total)
            for share, of in shares.items()
        ]
        page.gauges(f"garage_lite_{name}", info, samples)


def _backups(page: Exposition, context: NodeContext) -> None:
    record = BackupRecord() if context.services.backups is None else context.services.backups.record
    now_ms, good = context.clock.now_ms(), record.last_good
    times: list[Sample] = []
    failing: list[Sample] = []
    for each in record.destinations:
        labels = {"destination": each.address}
        times.append((labels, (each.good_ms or 0) // 1000))
        failing.append((labels, int(each.failure is not None or record.is_overdue(each, now_ms))))
    page.gauge(
        "garage_lite_backup_last_success_timestamp_seconds",
        "Time of the last complete backup, or 0 if there is none",
        good.made_ms // 1000 if good else 0,
    )
    page.gauge(
        "garage_lite_backup_failing",
        "Whether a scheduled backup failed or is overdue",
        int(any(value for _, value in failing)),
    )
    lacking = record.in_no_backup()
    page.gauge(
        "garage_lite_backup_left_out_buckets",
        "Number of buckets that are left out of all of this node's backups",
        sum(each.id in lacking for each in context.catalog.buckets()) if lacking else 0,
    )
    page.gauges(
        "garage_lite_backup_destination_last_success_timestamp_seconds",
        "Time of the last complete backup in each scheduled destination, or 0",
        times,
    )
    page.gauges(
        "garage_lite_backup_destination_failing",
        "Whether the backup in each scheduled destination failed or is overdue",
        failing,
    )


def _system_updates(page: Exposition, context: NodeContext) -> None:
    system = context.services.system_updates
    problems = system.problems() if system else {}
    page.samples(
        "garage_lite_system_problem",
        "Whether a flashed box has a problem with its system updates, by kind",
        "gauge",
        [({"kind": kind.name}, int(detail is not None)) for kind, detail in problems.items()],
    )


def _mirrors(page: Exposition, context: NodeContext) -> None:
    service = context.services.mirrors
    mirrors = service and service.loaded
    figures = mirrors.figures(context.clock.now_ms()) if mirrors else {}
    behind = ["*"] if service and service.error else dict(mirrors.behind() if mirrors else ())

    def add(name: str, info: str, values: Mapping[str, int]) -> None:
        samples = [({"mirror": each}, values[each]) for each in sorted(values)]
        page.samples(f"garage_lite_{name}", f"{info}, by mirror", "gauge", samples)

    flags = {name: int(name in behind) for name in (*figures, *behind)}
    good, lags, failed = ({name: each[at] for name, each in figures.items()} for at in range(3))
    add("mirror_behind", "Whether the mirror is behind", flags)
    add("mirror_last_success_timestamp_seconds", "Start of the last complete run, or 0", good)
    add("mirror_lag_seconds", "Age of the copy on the other server", lags)
    add("mirror_failed_runs", "Failed runs since the last complete one", failed)


def _notifications(page: Exposition, context: NodeContext) -> None:
    events = context.storage.events
    queues, dropped = events.summary()
    targets = context.catalog.setting(TARGETS) or {}

    def add(name: str, info: str, kind: str, values: Mapping[str, int]) -> None:
        samples = [({"target": each}, values.get(each, 0)) for each in sorted(targets)]
        page.samples(f"garage_lite_{name}", f"{info}, by target", kind, samples)

    lengths = {each.target: each.length for each in queues}
    lags = {each.target: each.lag_seconds for each in queues}
    add("notifications_queued", "Events waiting for delivery", "gauge", lengths)
    add("notifications_lag_seconds", "Age of the oldest queued event", "gauge", lags)
    add("notifications_delivered", "Events delivered", "counter", events.delivered)
    add("notifications_failed", "Failed delivery attempts", "counter", events.failed)
    name, info = "garage_lite_notifications_dropped", "Events that this node has dropped"
    page.number(name, info, dropped)


def _website_cache(page: Exposition, cache: WebsiteCache | None) -> None:
    lookups, revalidations = (cache.lookups, cache.revalidations) if cache else ({}, {})
    for name, info, counts in (
        (
            "web_cache_lookups",
            "Lookups of keys for websites, by result: hit, miss, uncacheable",
            lookups,
        ),
        (
            "web_cache_revalidations",
            "Background reads of cached keys, by result: ok, failed",
            revalidations,
        ),
    ):
        samples = [({"result": each}, n) for each, n in counts.items()]
        page.samples(f"garage_lite_{name}", info, "counter", samples)
    name, info = "garage_lite_web_cache_bytes", "Memory of the cached lookups"
    page.gauge(name, info, cache.size_bytes if cache else 0)
