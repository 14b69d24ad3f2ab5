"""Renames many short histories in one WAL record, on a single node.

The record removes all versions of each old name, after `rename_survey.py` has made every check. It
also holds their copies, with their pages and block references, so no content is lost and no block
is without a reference at any time. It replaces nothing, because the new names have no versions. It
is written only if none of the keys has changed since it was read.

`rename.py` moves step by step whatever this module declines.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.batching import Batcher
from garage_lite.core.cluster.table.version_changes import Versions, removal_of
from garage_lite.core.errors import (
    BucketClosing,
    CallerError,
    ContentGone,
    DamagedRow,
    DiskFull,
    PreconditionFailed,
)
from garage_lite.core.ids import VERSION_ID_BYTES, BucketId, DataId
from garage_lite.core.limits import MIB
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import (
    ENCRYPTION_OVERHEAD,
    PAGE_BLOCKS,
    BlockEntry,
    decode_page,
)
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.notifications.rules import rules_of
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.objects import (
    THUMBNAIL,
    ObjectVersion,
    Supersedes,
    VersionKind,
    thumbnail_data_id,
    thumbnail_of,
)
from garage_lite.core.store.copy import shared_encryption
from garage_lite.core.store.objects.reader import pages_of
from garage_lite.core.store.objects.writer import Storage, block_rows
from garage_lite.core.store.versions import rename_plan as plan
from garage_lite.core.store.versions.rename_plan import RenameRequest
from garage_lite.core.store.versions.rename_survey import Snapshot
from garage_lite.core.table import version_history
from garage_lite.core.table.cas import successor_of
from garage_lite.core.table.preconditions import Checks, bucket_exists, versioning_known
from garage_lite.core.table.schema import Update, bounded_parts, is_large_batch, row_bytes

_CONTENT_BYTES_MAX: Final = 32 * MIB
"""Maximum size of all versions of a key, which bounds their block references."""
_RENAMES_MAX: Final = 64
_DERIVED_FACTOR: Final = 4
"""With long keys, the derived rows make a record up to this many times as large."""
_DECLINED: Final = (CallerError, BucketClosing, ContentGone, DamagedRow, DiskFull)
"""Errors after which nothing has been written."""


class _Planned(NamedTuple):
    """One rename: what it has read, and the rows that it is to write."""

    source: Snapshot
    target: Snapshot
    rows: list[Update]

    def record_bytes(self) -> int:
        return _DERIVED_FACTOR * sum(map(row_bytes, self.rows))


class RenameBatches:
    """Collects concurrent renames, and writes them together."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._tables = storage.tables
        self._batcher = Batcher(self._write_batch, _RENAMES_MAX, self._preload)

    def accepts(self, bucket: Bucket, source: Snapshot, target: Snapshot) -> bool:
        """Return whether one local record can do this rename: a short history gets a free name."""
        if not self._tables.single_node or self._tables.replica.is_low:
            return False
        if may_hold_locks(bucket):
            return False  # Each removal needs a compare-and-set that checks the lock.
        if rules_of(bucket):
            return False  # The notification of the copy must be stored before the removal.
        if max(len(source.rows), len(target.rows)) >= version_history.TOP:
            return False  # The snapshots may lack older rows.
        if target.current is not None:
            return False
        if any(version.kind is VersionKind.MULTIPART for version in source.alive):
            return False
        return sum(version.size for version in source.alive) <= _CONTENT_BYTES_MAX

    async def rename(
        self, request: RenameRequest, source: Snapshot, target: Snapshot
    ) -> ObjectVersion | None:
        """Return the newest copy once it is durable, or None if nothing was changed."""
        bucket = request.bucket
        versions = [version for version in source.alive if not version.is_tombstone]
        rows = [removal_of(source.prefix, version) for version in versions]
        copies: list[ObjectVersion] = []
        try:
            for version in versions:
                copy = self._next_copy(request, version, target, copies)
                copy = await self._add_content(bucket.id, version, copy, rows)
                copies.append(copy)
                row_key = rowkeys.object_row(target.prefix, copy.timestamp)
                rows.append(Update(row_key, copy.encode()))
        except _DECLINED:
            return None
        if is_large_batch(rows):
            return None
        checks = (bucket_exists(bucket.id), versioning_known(bucket))
        moved = await self._batcher.join(checks, _Planned(source, target, rows))
        if moved is None or source.prefix not in moved:
            return None
        return copies[0]

    def _next_copy(
        self,
        request: RenameRequest,
        version: ObjectVersion,
        target: Snapshot,
        newer_copies: Versions,
    ) -> ObjectVersion:
        """Return the row of a version's copy.

        The first copy goes above all rows of the new name, and each other one below the previous.
        """
        token = self._storage.entropy.token(plan.TOKEN_BYTES)
        if newer_copies:
            stamp = plan.below(newer_copies[-1].timestamp, token)
            supersedes = Supersedes.NONE
        else:
            stamp = successor_of([row.timestamp for row in target.versions], plan.first_id(token))
            supersedes = plan.superseded_by(request.bucket, version, target.alive)
        return plan.copy_of(
            version,
            stamp,
            supersedes,
            request,
            now_ms=self._storage.clock.now_ms(),
            clock_value=self._tables.next_timestamp(),
            is_replaced=any(copy.has_data for copy in newer_copies),
        )

    async def _add_content(
        self, bucket: BucketId, version: ObjectVersion, copy: ObjectVersion, rows: list[Update]
    ) -> ObjectVersion:
        """Add the rows of a copy's content and thumbnail, and return the copy that refers to them.

        Raises ContentGone unless they can be shared as they are.
        """
        thumbnail = thumbnail_of(version.attributes)
        if version.meta.encryption is not None:
            encryption = await shared_encryption(self._storage, bucket, version)
            if encryption is None or thumbnail is not None:
                raise ContentGone
            copy = copy._replace(meta=copy.meta._replace(encryption=encryption))
        if version.kind is VersionKind.INLINE:
            content = await self._tables.get(rowkeys.inline_row(bucket, version.id))
            if content is None:
                raise ContentGone
            rows.append(Update(rowkeys.inline_row(bucket, copy.id), content))
        elif version.size:
            overhead = ENCRYPTION_OVERHEAD if version.meta.encryption else 0
            rows += await self._shared(bucket, version.id, copy.id, version.size, overhead)
        if thumbnail is None:
            return copy
        data = thumbnail_data_id(self._storage.entropy.token(VERSION_ID_BYTES))
        rows += await self._shared(bucket, thumbnail.data, data, thumbnail.size, overhead=0)
        fields = list(thumbnail._replace(data=data))
        attributes = copy.attributes.set(THUMBNAIL, fields, self._tables.next_timestamp())
        return copy._replace(attributes=attributes)

    async def _shared(
        self, bucket: BucketId, origin: bytes, data: bytes, size: int, overhead: int
    ) -> list[Update]:
        """Return the page and the references with which data id `data` shares `origin`'s blocks.

        `overhead` is what encryption adds to each block. Raises ContentGone unless the blocks add
        up to `size` and fit on one page.
        """

        def is_whole(blocks: Sequence[BlockEntry]) -> bool:
            return sum(block.size - overhead for block in blocks) == size

        # The last page usually lists all blocks. It is tried first, as a scan reads every SSTable.
        last_page = await self._tables.get(rowkeys.page_row(bucket, DataId(origin), end=size))
        blocks = decode_page(last_page) if last_page else []
        if not is_whole(blocks):
            pages = pages_of(self._storage, bucket, DataId(origin))
            blocks = [block async for _, page in pages for block in page]
        if len(blocks) > PAGE_BLOCKS or not is_whole(blocks):
            raise ContentGone
        return block_rows(bucket, DataId(data), blocks, size)

    async def _preload(self, batch: list[_Planned]) -> None:
        await self._tables.replica.preload_references(row for each in batch for row in each.rows)

    async def _write_batch(self, checks: Checks, batch: list[_Planned]) -> set[bytes]:
        """Write renames in records of bounded size. Return the source prefixes of those written."""
        moved: set[bytes] = set()
        for part in bounded_parts(batch, _Planned.record_bytes):
            with suppress(*_DECLINED):
                await self._write(checks, part)
                moved.update(each.source.prefix for each in part)
        return moved

    async def _write(self, checks: Checks, renames: Sequence[_Planned]) -> None:
        """Write renames in one record.

        Raises PreconditionFailed if one of their keys has changed since it was read, or if the node
        has joined a cluster, where its own rows can't show that.
        """

        def check_unchanged() -> None:
            latest = self._tables.latest()
            if not self._tables.single_node:
                raise PreconditionFailed
            for planned in renames:
                for snapshot in (planned.source, planned.target):
                    if latest.with_prefix(snapshot.prefix, version_history.TOP) != snapshot.rows:
                        raise PreconditionFailed

        rows = sorted(row for each in renames for row in each.rows)
        await self._tables.write(rows, check_unchanged, checks=checks)
