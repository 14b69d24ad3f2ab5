"""Every series that Garage 2.5 exposes at /metrics, with its type and labels.

The list comes from Garage's reference manual and sources. The test of our own /metrics reads it.
"""

from __future__ import annotations

from typing import Final

_PLAIN: Final[tuple[str, ...]] = ()
_ROLE = ("id", "role_capacity", "role_gateway", "role_zone")
_RPC = ("from", "rpc_endpoint", "to")

_LABELS_BY_API = {
    "api_s3": ("api_endpoint",),
    "api_k2v": ("api_endpoint",),
    "api_admin": ("api_endpoint",),
    "web": ("method",),
}
_TABLE = ("table_name",)

SERIES: Final[dict[str, tuple[str, tuple[str, ...]]]] = {
    "target_info": (
        "gauge",
        (
            "service_name",
            "telemetry_sdk_language",
            "telemetry_sdk_name",
            "telemetry_sdk_version",
        ),
    ),
    "garage_build_info": ("gauge", ("rustversion", "version")),
    "garage_replication_factor": ("gauge", _PLAIN),
    "garage_local_disk_avail": ("gauge", ("volume",)),
    "garage_local_disk_total": ("gauge", ("volume",)),
    **{
        f"cluster_{name}": ("gauge", _PLAIN)
        for name in (
            *("healthy", "available", "connected_nodes", "known_nodes", "storage_nodes"),
            *("storage_nodes_ok", "partitions", "partitions_quorum", "partitions_all_ok"),
        )
    },
    "cluster_layout_node_connected": ("gauge", _ROLE),
    "cluster_layout_node_disconnected_time": ("gauge", _ROLE),
    **{f"{api}_request_counter": ("counter", labels) for api, labels in _LABELS_BY_API.items()},
    **{
        f"{api}_error_counter": ("counter", (*labels, "status_code"))
        for api, labels in _LABELS_BY_API.items()
    },
    **{f"{api}_request_duration": ("histogram", labels) for api, labels in _LABELS_BY_API.items()},
    **{
        f"block_{name}": ("gauge", _PLAIN)
        for name in (
            *("compression_level", "rc_size", "resync_queue_length", "resync_errored_blocks"),
            "ram_buffer_free_kb",
        )
    },
    **{
        f"block_{name}": ("counter", _PLAIN)
        for name in (
            *("resync_counter", "resync_error_counter", "resync_recv_counter", "bytes_read"),
            *("bytes_written", "delete_counter", "corruption_counter", "read_semaphore_timeouts"),
        )
    },
    "block_resync_send_counter": ("counter", ("to",)),
    "block_resync_duration": ("histogram", _PLAIN),
    "block_read_duration": ("histogram", _PLAIN),
    "block_write_duration": ("histogram", _PLAIN),
    "rpc_request_counter": ("counter", _RPC),
    "rpc_timeout_counter": ("counter", _RPC),
    "rpc_netapp_error_counter": ("counter", _RPC),
    "rpc_garage_error_counter": ("counter", _RPC),
    "rpc_duration": ("histogram", _RPC),
    **{
        f"table_{name}": ("gauge", _TABLE)
        for name in (
            *("size", "merkle_tree_size", "merkle_updater_todo_queue_length"),
            *("insert_queue_length", "gc_todo_queue_length"),
        )
    },
    **{
        f"table_{name}": ("counter", _TABLE)
        for name in (
            *("get_request_counter", "put_request_counter"),
            *("internal_update_counter", "internal_delete_counter"),
        )
    },
    "table_get_request_duration": ("histogram", _TABLE),
    "table_put_request_duration": ("histogram", _TABLE),
    "table_sync_items_sent": ("counter", ("table_name", "to")),
    "table_sync_items_received": ("counter", ("from", "table_name")),
}

DASHBOARD: Final = (
    "api_s3_error_counter",
    "api_s3_request_counter",
    "block_bytes_read",
    "block_bytes_written",
    "block_resync_errored_blocks",
    "block_resync_queue_length",
    "rpc_request_counter",
    "table_gc_todo_queue_length",
    "table_merkle_updater_todo_queue_length",
    "web_error_counter",
    "web_request_counter",
)
"""The series used by the queries of Garage's Grafana dashboard for Prometheus."""
