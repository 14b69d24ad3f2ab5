"""Walks that follow a loss of metadata. Each yields after every short step.

    restore_references   adds the references that the block lists imply and this node lacks
    unreadable_objects   finds the listed objects whose content or block list is gone
    unreferenced_blocks  finds the blocks that nothing refers to

Rows that can't be read are skipped. Nothing is deleted on their evidence either, because reading
them raises DamagedRow. The walks raise StorageFailed, DiskFull and Unavailable.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import suppress
from typing import Final

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.errors import DamagedRow
from garage_lite.core.ids import PARTITIONS, BlockHash, BucketId, DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import (
    ENCRYPTION_OVERHEAD,
    BlockRef,
    decode_page,
    decode_part_list,
)
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import Table, after_prefix, partition_prefix
from garage_lite.core.store.notifications import bucket_name
from garage_lite.core.table.schema import Update, View
lazy from garage_lite.core.workers.block.rebalance import walk

BATCH: Final = 64


def object_name(rows: View, bucket: BucketId, key: bytes) -> str:
    """Return "bucket/key" as the owner knows it."""
    name = bucket.hex()[:16]
    with suppress(DamagedRow):
        if row := rows.get(rowkeys.catalog_row(Table.BUCKET, bucket)):
            name = bucket_name(Bucket.decode(bucket, row))
    return f"{name}/{key.decode('utf-8', 'backslashreplace')}"


async def restore_references(store: BlockStore) -> AsyncIterator[int]:
    """Yield the number of references that each step has restored.

    The block lists are read from a quorum, since they may be on other nodes than their blocks.
    """
    tables = store.tables
    for partition in range(PARTITIONS):
        start = partition_prefix(Table.PAGE, partition)
        with suppress(DamagedRow):
            async for keys, pages in tables.scan(start, after_prefix(start)):
                for key, page in zip(keys, pages, strict=True):
                    rows = list(_missing_references(store, key, page))
                    if rows:  # A reference that a cascade deletes meanwhile stays deleted.
                        await tables.write(rows, deletes_only=True)
                    yield len(rows)


def _missing_references(store: BlockStore, key: bytes, page: bytes) -> Iterator[Update]:
    for block in dict.fromkeys(entry.hash for entry in decode_page(page)) if page else ():
        row = rowkeys.block_ref_row(block, rowkeys.data_id_of(key))
        with suppress(DamagedRow):
            if store.owns(block) and store.tables.latest().get(row) is None:
                yield Update(row, BlockRef(rowkeys.bucket_of(key)).encode())


async def unreadable_objects(
    tables: TableCoordinator, prefixes: Iterable[bytes] | None = None
) -> AsyncIterator[bytes | None]:
    """Yield the prefix of each of this node's objects that has a version that lacks rows, and None
    for the other versions. `prefixes` limits the walk to these objects."""
    rows = tables.durable()
    if prefixes is None:
        prefixes = (partition_prefix(Table.OBJECT, each) for each in range(PARTITIONS))
    for start in prefixes:
        prefix, reported, newer = b"", b"", LiveVersionFilter()
        with suppress(DamagedRow):
            async for keys, values in RowScan(rows.scan, start, after_prefix(start)):
                for key, value in zip(keys, values, strict=True):
                    if rowkeys.object_prefix_of(key) != prefix:
                        prefix, newer = rowkeys.object_prefix_of(key), LiveVersionFilter()
                    bucket = rowkeys.bucket_of(key)
                    version = ObjectVersion.decode(rowkeys.timestamp_of(key), value)
                    is_lost = newer.admit(version) and not _is_whole(rows, bucket, version)
                    # It may have been deleted since the batch was read.
                    if is_lost and prefix != reported and rows.get(key) == value:
                        yield (reported := prefix)
                    else:
                        yield None


def _is_whole(rows: View, bucket: BucketId, version: ObjectVersion) -> bool:
    overhead = ENCRYPTION_OVERHEAD if version.meta.encryption else 0

    def listed_bytes(data: DataId) -> int:
        start = rowkeys.pages_prefix(bucket, data)
        pages = (page for _, some in rows.scan(start, after_prefix(start)) for page in some if page)
        return sum(entry.size - overhead for page in pages for entry in decode_page(page))

    try:
        if version.kind is VersionKind.INLINE:
            return rows.get(rowkeys.inline_row(bucket, version.id)) is not None
        if version.kind is VersionKind.BLOCKS:
            return listed_bytes(DataId(version.id)) >= version.size
        if version.kind is VersionKind.MULTIPART:
            prefix = rowkeys.part_lists_prefix(bucket, version.id, version.part_lists_name)
            lists = (decode_part_list(value) for _, value in rows.with_prefix(prefix) if value)
            return sum(listed_bytes(part.data) for each in lists for part in each) >= version.size
    except DamagedRow:
        return False
    return True


async def unreferenced_blocks(store: BlockStore) -> AsyncIterator[list[BlockHash]]:
    """Yield the stored blocks without a reference that are not about to be deleted anyway."""
    found: list[BlockHash] = []
    examined = 0
    async for copy in walk(store):
        block, examined = copy.name.block, examined + 1
        with suppress(DamagedRow):
            state, entry = store.local_state(block), store.entry(block)
            is_deleted = state.complete and entry is not None and entry.unreferenced_since_us
            if state.owner and state.present and not (state.live or is_deleted):
                found.append(block)
        if not examined % BATCH:
            yield found
            found = []
    yield found
