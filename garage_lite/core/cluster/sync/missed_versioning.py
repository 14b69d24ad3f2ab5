"""Keeps a node that has left the layout from handing over writes that remove protected versions.

Versioning can be enabled without a dead node once that node is no longer a replica. If the node
returns, it hands over its rows. They may include a failed write that replaces a null version, which
must not take effect any more (see core/store/catalog/versioning.py). If Object Lock was enabled,
the same holds for its failed removals of any version.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import BucketState
from garage_lite.core.model.object_lock.configuration import is_permanent
from garage_lite.core.model.objects import ObjectVersion, live_versions
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    bucket_of,
    enabling_row,
    in_bucket,
    object_prefix_of,
    object_row,
    partition_prefix,
    timestamp_of,
)
from garage_lite.core.table.version_history import decode_versions

_PAGE_ROWS: Final = 96
"""Rows examined at a time. Those that are dropped form one WAL record."""


async def drop_outdated_writes(tables: TableCoordinator, partition: int) -> None:
    """Drop this node's rows that would replace a null version, in the partition's buckets where
    versioning was enabled without this node. Raises Unavailable or StorageFailed."""
    start = partition_prefix(Table.BUCKET_STATE, partition)
    async for key, value in _rows(tables, start, after_prefix(start)):
        if key == enabling_row(bucket_of(key)):
            own = BucketState.decode(tables.durable().get(key) or BucketState().encode())
            if own.merge(BucketState.decode(value)) != own:
                if is_permanent(BucketState.decode(value).versioning):
                    await _drop_removals(tables, bucket_of(key))
                await _drop_in_bucket(tables, bucket_of(key))


async def _drop_removals(tables: TableCoordinator, bucket: BucketId) -> None:
    start, end = in_bucket(Table.OBJECT, bucket), after_prefix(in_bucket(Table.OBJECT, bucket))
    while page := _local_page(tables, start, end):
        await tables.rows.drop_equal(
            (key, value)
            for key, value in page
            if ObjectVersion.decode(timestamp_of(key), value).removed
        )
        start = page[-1][0] + b"\x00"


async def _drop_in_bucket(tables: TableCoordinator, bucket: BucketId) -> None:
    start, end = in_bucket(Table.OBJECT, bucket), after_prefix(in_bucket(Table.OBJECT, bucket))
    while page := _local_page(tables, start, end):
        first, last = object_prefix_of(page[0][0]), object_prefix_of(page[-1][0])
        own = {key: value for key, value in page if _is_null(key, value)}
        nulls: dict[bytes, list[tuple[bytes, bytes]]] = {object_prefix_of(key): [] for key in own}
        async for key, value in _rows(tables, first, after_prefix(last)):
            if object_prefix_of(key) in nulls and _is_null(key, value):
                nulls[object_prefix_of(key)].append((key, value))
        protected = {
            prefix: object_row(prefix, version.timestamp)
            for prefix, rows in nulls.items()
            for version in live_versions(decode_versions(rows))
            if not version.is_tombstone
        }
        # The protected row itself is dropped if it differs, because it may be marked as removed.
        await tables.rows.drop_equal(
            (key, value)
            for key, value in own.items()
            if key <= protected.get(object_prefix_of(key), b"")
            and (key, value) not in nulls[object_prefix_of(key)]
        )
        start = page[-1][0] + b"\x00"


def _local_page(tables: TableCoordinator, start: bytes, end: bytes) -> list[tuple[bytes, bytes]]:
    page: list[tuple[bytes, bytes]] = []
    for keys, values in tables.durable().scan(start, end):
        page += zip(keys, values, strict=True)
        if len(page) >= _PAGE_ROWS:
            break
    return page[:_PAGE_ROWS]


def _is_null(key: bytes, value: bytes) -> bool:
    return ObjectVersion.decode(timestamp_of(key), value).null


async def _rows(
    tables: TableCoordinator, start: bytes, end: bytes
) -> AsyncIterator[tuple[bytes, bytes]]:
    async for keys, values in tables.scan(start, end):
        for row in zip(keys, values, strict=True):
            yield row
