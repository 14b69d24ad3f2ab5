"""Renames many short histories in one WAL record, on a single node.

The record has the copies, their pages and references, and the removal of their origins. Nothing is
in between, so no pending row is needed, and no block is without a reference at any time. The record
is written only if no key has changed since it was read.

`rename.py` has made all checks. It moves step by step whatever this module declines.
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
from garage_lite.core.model.block_lists import ENCRYPTION_OVERHEAD, PAGE_BLOCKS, decode_page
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


class Snapshot(NamedTuple):
    """The rows of a key that `Tables.versions` returned."""

    prefix: bytes
    rows: list[tuple[bytes, bytes]]
    versions: Versions
    alive: list[ObjectVersion]


class _Planned(NamedTuple):
    source: Snapshot
    target: Snapshot
    rows: list[Update]


class RenameBatches:
    def __init__(self, storage: Storage) -> None:
        self._storage, self._tables = storage, storage.tables
        self._batcher = Batcher(self._write_batch, _RENAMES_MAX, self._preload)

    def accepts(self, bucket: Bucket, source: Snapshot, target: Snapshot) -> bool:
        """Return whether a history is short, and has a new name that no other history has."""
        return (
            self._tables.single_node
            and not (self._tables.replica.is_low or may_hold_locks(bucket))
            and not rules_of(bucket)  # The event of the copy must be stored before the removal.
            and max(len(source.rows), len(target.rows)) < version_history.TOP
            and plan.visible(target.alive) is None
            and all(version.kind is not VersionKind.MULTIPART for version in source.alive)
            and sum(version.size for version in source.alive) <= _CONTENT_BYTES_MAX
        )

    async def rename(
        self, request: RenameRequest, source: Snapshot, target: Snapshot
    ) -> ObjectVersion | None:
        """Return the newest copy once it is durable, or None if nothing was changed."""
        bucket, tables = request.bucket, self._tables
        versions = [one for one in source.alive if not one.is_tombstone]
        rows, copies = [removal_of(source.prefix, one) for one in versions], list[ObjectVersion]()
        try:
            for version in versions:
                token = self._storage.entropy.token(plan.TOKEN_BYTES)
                if copies:
                    stamp, supersedes = plan.below(copies[-1].timestamp, token), Supersedes.NONE
                else:
                    newest = (one.timestamp for one in target.versions[:1])
                    stamp = successor_of(newest, plan.first_id(token))
                    supersedes = plan.superseded_by(bucket, version, target.alive)
                now = self._storage.clock.now_ms(), tables.next_timestamp()
                is_replaced = any(each.has_data for each in copies)
                copy = plan.copy_of(
                    version, stamp, supersedes, request, *now, is_replaced=is_replaced
                )
                copies.append(copy := await self._add_content(bucket.id, version, copy, rows))
                rows.append(Update(rowkeys.object_row(target.prefix, stamp), copy.encode()))
        except _DECLINED:
            return None
        if is_large_batch(rows):
            return None
        checks = bucket_exists(bucket.id), versioning_known(bucket)
        written = await self._batcher.join(checks, _Planned(source, target, rows))
        return copies[0] if written and source.prefix in written else None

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
        rows += await self._shared(bucket, thumbnail.data, data, thumbnail.size, 0)
        value, now_us = list(thumbnail._replace(data=data)), self._tables.next_timestamp()
        return copy._replace(attributes=copy.attributes.set(THUMBNAIL, value, now_us))

    async def _shared(
        self, bucket: BucketId, origin: bytes, data: bytes, size: int, overhead: int
    ) -> list[Update]:
        """Return the page and the references with which one data id shares another's blocks."""
        last = await self._tables.get(rowkeys.page_row(bucket, DataId(origin), end=size))
        page = decode_page(last) if last else []
        if sum(block.size - overhead for block in page) != size:  # A scan reads every SSTable.
            pages = pages_of(self._storage, bucket, DataId(origin))
            page = [block async for _, blocks in pages for block in blocks]
        if len(page) > PAGE_BLOCKS or sum(block.size - overhead for block in page) != size:
            raise ContentGone
        return block_rows(bucket, DataId(data), page, size)

    async def _preload(self, batch: list[_Planned]) -> None:
        await self._tables.replica.preload_references(row for each in batch for row in each.rows)

    async def _write_batch(self, checks: Checks, batch: list[_Planned]) -> set[bytes]:
        """Return the object prefixes of the old names that were moved."""
        written: set[bytes] = set()
        for part in bounded_parts(batch, lambda e: _DERIVED_FACTOR * sum(map(row_bytes, e.rows))):
            with suppress(*_DECLINED):
                await self._write(checks, part)
                written.update(each.source.prefix for each in part)
        return written

    async def _write(self, checks: Checks, renames: Sequence[_Planned]) -> None:
        def check_unchanged() -> None:
            latest = self._tables.latest()
            read = (one for each in renames for one in (each.source, each.target))
            if not self._tables.single_node or any(
                latest.with_prefix(one.prefix, version_history.TOP) != one.rows for one in read
            ):
                raise PreconditionFailed

        rows = sorted(row for each in renames for row in each.rows)
        await self._tables.write(rows, check_unchanged, checks=checks)
