"""Counts the files that a node has by itself, for an owner who may go on alone. It asks no peer."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import dataclass, field

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.lsm.loop_reads import RowScan, read_off_loop
from garage_lite.core.errors import DamagedRow
from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import ENCRYPTION_OVERHEAD, decode_page, decode_part_list
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import Table, after_prefix
from garage_lite.core.table.schema import View
from garage_lite.core.tasks import TimeSlice


@dataclass(slots=True)
class OwnFiles:
    listed: int = 0
    checked: int = 0
    """Fewer than `listed` if the time has run out."""
    lacking: int = 0
    """The checked files of which some content is not on this node."""
    newest_ms: int = 0
    """When the newest of the checked files was written."""
    buckets_elsewhere: list[Bucket] = field(default_factory=list)
    """The buckets whose list of files only other nodes have."""


async def count_own_files(
    store: BlockStore, layout: ClusterLayout, buckets: Iterable[Bucket], seconds: float
) -> OwnFiles:
    """Check the content of files for at most `seconds`. Raises StorageFailed."""
    rows, found, time_slice = store.tables.durable(), OwnFiles(), TimeSlice()
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    for bucket in buckets:
        counters = await read_off_loop(rows.get, rowkeys.counter_row(bucket.id))
        partition = rowkeys.partition_of_row(rowkeys.counter_row(bucket.id))
        if counters is not None:
            found.listed += Counters.decode(counters).objects
        elif not layout.lookup.holds(layout.node, partition):
            found.buckets_elsewhere.append(bucket)
        async for version in _current_files(rows, bucket.id):
            if loop.time() > deadline:
                break
            found.checked += 1
            if not await read_off_loop(_is_here, store, bucket.id, version):
                found.lacking += 1
            found.newest_ms = max(found.newest_ms, version.mtime_ms)
            await time_slice.wait()
    return found


async def _current_files(rows: View, bucket: BucketId) -> AsyncIterator[ObjectVersion]:
    start = rowkeys.in_bucket(Table.OBJECT, bucket)
    name, has_current, live = b"", False, LiveVersionFilter()
    async for keys, values in RowScan(rows.scan, start, after_prefix(start)):
        for key, value in zip(keys, values, strict=True):
            if rowkeys.object_prefix_of(key) != name:
                name, has_current, live = rowkeys.object_prefix_of(key), False, LiveVersionFilter()
            version = ObjectVersion.decode(rowkeys.timestamp_of(key), value)
            if not has_current and live.admit(version):
                has_current = True
                if version.has_data:
                    yield version


def _is_here(store: BlockStore, bucket: BucketId, version: ObjectVersion) -> bool:
    rows = store.tables.durable()
    overhead = ENCRYPTION_OVERHEAD if version.meta.encryption else 0
    present_bytes = 0
    try:
        if version.kind is VersionKind.INLINE:
            return not version.size or rows.get(rowkeys.inline_row(bucket, version.id)) is not None
        for data in _data_ids(rows, bucket, version):
            for _, page in rows.with_prefix(rowkeys.pages_prefix(bucket, data)):
                for block in decode_page(page) if page else ():
                    if not store.is_known_present(block.hash):
                        return False
                    present_bytes += block.size - overhead
    except DamagedRow:
        return False
    return present_bytes >= version.size


def _data_ids(rows: View, bucket: BucketId, version: ObjectVersion) -> Iterator[DataId]:
    if version.kind is VersionKind.BLOCKS:
        yield DataId(version.id)
        return
    prefix = rowkeys.part_lists_prefix(bucket, version.id, version.part_lists_name)
    for _, parts in rows.with_prefix(prefix):
        if parts:
            yield from (part.data for part in decode_part_list(parts))
