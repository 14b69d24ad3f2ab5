"""The metadata repairs: `repair versions`, `mpu`, `block-refs` and `aliases`.

    versions      block-list pages and part lists that no version, part or upload uses
    mpu           parts of an upload that no longer exists
    block-refs    block references that no block-list page of their data contains
    aliases       inconsistent bucket aliases (see core/store/catalog/alias_check.py)

The first three find orphaned rows. Deleting them is still the job of the cascade: a repair only
finds what a cascade missed and starts a new one. The scan covers this node's own rows, in slices
that fit in memory. A quorum read then confirms that the owner is gone, in one pass for all suspects
of a bucket.

Alias rows are stored on every node. One change consists of several rows, so an inconsistency is
repaired only if it persists.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping, Sequence
from itertools import groupby
from typing import Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.ids import BlockHash, BucketId, DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import (
    BlockRef,
    Pending,
    PendingState,
    decode_page,
    decode_part_list,
)
from garage_lite.core.model.objects import ObjectVersion, may_have_thumbnail
from garage_lite.core.model.rowkeys import CascadeKind, Table, after_prefix, in_bucket, timestamp_of
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.store.catalog.alias_check import find_alias_inconsistencies
from garage_lite.core.table.schema import Change, Update
from garage_lite.core.workers.table.cascade import CONFIRMED
lazy from garage_lite.core.workers.runtime.repair import yield_to_loop

SLICE_IDS: Final = 50_000
"""Maximum ids in memory, at about 100 bytes each. Each slice costs one scan of its bucket."""
BATCH_REFS: Final = 4_096
"""References checked together, so that an object's block-list pages are read once for many
references."""
_ALIVE: Final = (UploadState.OPEN, UploadState.FENCED)
_PENDING_STATES: Final = (PendingState.WRITING, PendingState.FENCED)

Rows = AsyncIterator[tuple[bytes, bytes]]
Scan = Callable[[bytes, bytes], Rows]


class _PerBucketScan:
    """Scans the ids that the row keys of a table start with, bucket by bucket."""

    def __init__(self, tables: TableCoordinator) -> None:
        self._tables = tables
        self.scanned = 0

    async def _slices(self, table: Table) -> AsyncIterator[tuple[BucketId, set[bytes]]]:
        """Yield, per bucket, up to SLICE_IDS ids at a time for which this node has a live row."""
        bucket, ids = BucketId(b""), set[bytes]()
        async for key, value in self._scan_local(bytes((table,)), bytes((table + 1,))):
            if rowkeys.bucket_of(key) != bucket or len(ids) >= SLICE_IDS:
                if ids:
                    yield bucket, ids
                bucket, ids = rowkeys.bucket_of(key), set()
            if value and rowkeys.data_id_of(key) not in ids:
                ids.add(rowkeys.data_id_of(key))
                self.scanned += 1
        if ids:
            yield bucket, ids

    def _queued(self, suspect: bytes) -> bool:
        """Return whether this node already has a cascade for the suspect."""
        return self._tables.durable().get(suspect) is not None

    async def _scan_local(self, start: bytes, end: bytes) -> Rows:
        """Yield this node's own rows in the range."""
        async for keys, values in RowScan(self._tables.durable().scan, start, end):
            for key, value in zip(keys, values, strict=True):
                yield key, value
            await yield_to_loop()

    async def _scan_quorum(self, start: bytes, end: bytes) -> Rows:
        """Yield the rows in the range from a quorum read."""
        async for keys, values in self._tables.scan(start, end):
            for key, value in zip(keys, values, strict=True):
                yield key, value


class VersionRepair(_PerBucketScan):
    name = "version repair worker"

    async def find(self) -> AsyncIterator[Sequence[bytes]]:
        for table, kind in ((Table.PAGE, CascadeKind.DATA), (Table.PART_LIST, CascadeKind.PARTS)):
            async for bucket, ids in self._slices(table):
                left = await _without_owner(self._scan_local, bucket, kind, ids)
                found = (rowkeys.cascade_row(bucket, one, kind) for one in sorted(left))
                yield [suspect for suspect in found if not self._queued(suspect)]

    async def fixes(self, suspects: Sequence[bytes]) -> Mapping[bytes, Sequence[Change]]:
        found: dict[bytes, list[Change]] = {}
        for (bucket, kind), group in _by_bucket_and_kind(suspects):
            ids = {
                removed
                for removed in group
                if not await self._is_being_written(bucket, kind, removed)
            }
            for one in await _without_owner(self._scan_quorum, bucket, kind, ids):
                cascade = rowkeys.cascade_row(bucket, one, kind)
                found[cascade] = [Update(cascade, CONFIRMED)]
        return found

    async def _is_being_written(self, bucket: BucketId, kind: bytes, removed: bytes) -> bool:
        """Return whether the data may still be being written.

        This must be checked before looking for the owner, because the pending state ends in the
        same record that creates the owner.
        """
        if kind != CascadeKind.DATA:
            return False
        return await _is_pending(self._tables, bucket, DataId(removed))


class UploadRepair(_PerBucketScan):
    name = "multipart_upload repair worker"

    async def find(self) -> AsyncIterator[Sequence[bytes]]:
        async for bucket, ids in self._slices(Table.PART):
            left = ids - set(await _uploads(self._scan_local, bucket, ids, alive=True))
            found = (_parts_of(bucket, upload) for upload in sorted(left))
            yield [suspect for suspect in found if not self._queued(suspect)]

    async def fixes(self, suspects: Sequence[bytes]) -> Mapping[bytes, Sequence[Change]]:
        """Return a cascade for each suspect whose upload is no longer open.

        An upload that has ended is given as the cause. The cascade then makes sure that it knows
        all parts that the upload's version uses.
        """
        found: dict[bytes, list[Change]] = {}
        for (bucket, _), ids in _by_bucket_and_kind(suspects):
            alive = await _uploads(self._scan_quorum, bucket, ids, alive=True)
            ended = await _uploads(self._scan_quorum, bucket, ids, alive=False)
            for upload in ids - set(alive):
                cascade = _parts_of(bucket, upload)
                found[cascade] = [Update(cascade, ended.get(upload, CONFIRMED))]
        return found


class BlockRefRepair:
    name = "block_ref repair worker"

    def __init__(self, tables: TableCoordinator) -> None:
        self._tables = tables
        self.scanned = 0

    async def find(self) -> AsyncIterator[Sequence[bytes]]:
        start, end = bytes((Table.BLOCK_REF,)), bytes((Table.BLOCK_REF + 1,))
        batch: list[tuple[bytes, BucketId]] = []
        async for keys, values in RowScan(self._tables.durable().scan, start, end):
            for key, value in zip(keys, values, strict=True):
                reference = BlockRef.decode(value)
                if not reference.deleted:
                    batch.append((key, reference.bucket))
            await yield_to_loop()
            if len(batch) >= BATCH_REFS:
                yield await self._without_page(batch)
                batch = []
        yield await self._without_page(batch)

    async def fixes(self, suspects: Sequence[bytes]) -> Mapping[bytes, Sequence[Change]]:
        left: list[tuple[bytes, BucketId]] = []
        for key in suspects:
            row = self._tables.durable().get(key)
            reference = None if row is None else BlockRef.decode(row)
            if reference is None or reference.deleted:
                continue
            if not await _is_pending(self._tables, reference.bucket, _data_of(key)):
                left.append((key, reference.bucket))
        lost = set(await self._without_page(left))
        return {
            key: [Update(key, BlockRef(bucket, deleted=True).encode())]
            for key, bucket in left
            if key in lost
        }

    async def _without_page(self, references: list[tuple[bytes, BucketId]]) -> list[bytes]:
        """Return the references that appear in no block-list page, either locally or on a
        quorum."""
        self.scanned += len(references)
        lost: list[bytes] = []

        def owner(one: tuple[bytes, BucketId]) -> tuple[BucketId, DataId]:
            return one[1], _data_of(one[0])

        for (bucket, data), group in groupby(sorted(references, key=owner), owner):
            wanted = {rowkeys.block_of(key): key for key, _ in group}
            prefix = rowkeys.pages_prefix(bucket, data)
            _discard_listed(
                wanted, (page for _, page in self._tables.durable().with_prefix(prefix))
            )
            if wanted:
                _discard_listed(
                    wanted, (page for _, page in await self._tables.with_prefix(prefix))
                )
            lost += wanted.values()
            await yield_to_loop()
        return lost


def _discard_listed(wanted: dict[BlockHash, bytes], pages: Iterable[bytes]) -> None:
    for page in pages:
        for entry in decode_page(page) if page else ():
            wanted.pop(entry.hash, None)


def _data_of(reference: bytes) -> DataId:
    return rowkeys.data_id_of(reference)


def _parts_of(bucket: BucketId, upload: bytes) -> bytes:
    return rowkeys.cascade_row(bucket, upload, CascadeKind.COMPLETED)


def _by_bucket_and_kind(
    cascades: Sequence[bytes],
) -> list[tuple[tuple[BucketId, bytes], set[bytes]]]:
    """Group the ids that the cascades would delete by bucket and cascade kind."""
    found: dict[tuple[BucketId, bytes], set[bytes]] = {}
    for cascade in cascades:
        bucket, removed, kind = rowkeys.cascade_of(cascade)
        found.setdefault((bucket, kind), set()).add(removed)
    return list(found.items())


async def _is_pending(tables: TableCoordinator, bucket: BucketId, data: DataId) -> bool:
    row = await tables.get(rowkeys.pending_row(bucket, data))
    return row is not None and Pending.decode(row).state in _PENDING_STATES


async def _without_owner(scan: Scan, bucket: BucketId, kind: bytes, ids: set[bytes]) -> set[bytes]:
    """Return the `ids` that nothing in the bucket uses. They are data ids, or version ids for
    PARTS."""
    left = set(ids)
    if not left:
        return left
    async for key, value in _bucket_rows(scan, Table.OBJECT, bucket):
        stamp = timestamp_of(key)
        if stamp.id in left or may_have_thumbnail(value):
            version = ObjectVersion.decode(stamp, value)
            left.difference_update(() if version.removed else version.owned_ids)
    if kind == CascadeKind.PARTS:
        return left - set(await _uploads(scan, bucket, left, alive=True))
    async for _, value in _bucket_rows(scan, Table.PART_LIST, bucket):
        if value:
            left.difference_update(part.data for part in decode_part_list(value))
    async for _, value in _bucket_rows(scan, Table.PART, bucket):
        if value:
            left.discard(UploadPart.decode(value).data)
    return left


async def _uploads(
    scan: Scan, bucket: BucketId, ids: set[bytes], *, alive: bool
) -> dict[bytes, bytes]:
    """Return the row keys, by id, of the uploads in `ids` that are alive or, if `alive` is false,
    have ended."""
    found: dict[bytes, bytes] = {}
    async for key, value in _bucket_rows(scan, Table.UPLOAD, bucket):
        upload = rowkeys.upload_id_of(key)
        if upload in ids and (Upload.decode(value).state in _ALIVE) == alive:
            found[upload] = key
    return found


async def _bucket_rows(scan: Scan, table: Table, bucket: BucketId) -> Rows:
    prefix = in_bucket(table, bucket)
    async for key, value in scan(prefix, after_prefix(prefix)):
        yield key, value


class AliasRepair:
    name = "bucket_alias repair worker"

    def __init__(self, tables: TableCoordinator) -> None:
        self._tables = tables
        self.scanned = 0

    async def find(self) -> AsyncIterator[Collection[bytes]]:
        faults = find_alias_inconsistencies(self._tables.durable(), self._tables.next_timestamp())
        self.scanned = len(faults)
        yield list(faults)

    async def fixes(self, suspects: Sequence[bytes]) -> Mapping[bytes, Sequence[Change]]:
        faults = find_alias_inconsistencies(self._tables.latest(), self._tables.next_timestamp())
        return {suspect: [faults[suspect]] for suspect in suspects if suspect in faults}
