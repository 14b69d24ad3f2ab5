"""Finds the objects and uploads that use a block, starting from its block references.

A reference names the bucket and the data id but not the object key, so finding the key takes a scan
of the bucket's rows. This is meant for an operator who inspects a few blocks.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from typing import NamedTuple

from garage_lite.core.block.refcount import Reference
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.ids import BucketId, DataId, VersionId
from garage_lite.core.model.block_lists import decode_part_list
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    in_bucket,
    object_name_of,
    timestamp_of,
    upload_id_of,
    upload_name_of,
    version_id_of,
)
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState


class ObjectUser(NamedTuple):
    """An object version that contains the data."""

    key: bytes
    version: ObjectVersion


class UploadUser(NamedTuple):
    """A multipart upload that has the data as one of its parts."""

    key: bytes
    upload: VersionId
    open: bool


class BlockUser(NamedTuple):
    """A block reference and the object or upload that uses it, or None if none was found."""

    reference: Reference
    user: ObjectUser | UploadUser | None


async def users_of(tables: TableCoordinator, references: Iterable[Reference]) -> list[BlockUser]:
    """Return the user of each reference, in the order given. Errors from reading rows propagate."""
    wanted = list(references)
    found: dict[tuple[BucketId, bytes], ObjectUser | UploadUser] = {}
    for bucket in dict.fromkeys(reference.bucket for reference in wanted):
        data = {reference.data for reference in wanted if reference.bucket == bucket}
        for name, user in (await _users_in(tables, bucket, data)).items():
            found[bucket, name] = user
    return [BlockUser(one, found.get((one.bucket, one.data))) for one in wanted]


async def _users_in(
    tables: TableCoordinator, bucket: BucketId, data: set[DataId]
) -> dict[DataId, ObjectUser | UploadUser]:
    found: dict[DataId, ObjectUser | UploadUser] = {}
    uploads: dict[VersionId, DataId] = {}
    async for key, value in _rows(tables, Table.PART, bucket):
        part = UploadPart.decode(value) if value else None
        if part is not None and part.data in data:
            uploads[version_id_of(key)] = part.data
    async for key, value in _rows(tables, Table.UPLOAD, bucket):
        upload = upload_id_of(key)
        if upload in uploads:
            is_open = Upload.decode(value).state <= UploadState.FENCED
            found[uploads[upload]] = UploadUser(upload_name_of(key), upload, is_open)
    versions: dict[VersionId, set[DataId]] = {VersionId(one): {one} for one in data}
    async for key, value in _rows(tables, Table.PART_LIST, bucket):
        named = {part.data for part in decode_part_list(value)} & data if value else set()
        if named:
            versions.setdefault(version_id_of(key), set()).update(named)
    async for key, value in _rows(tables, Table.OBJECT, bucket):
        stamp = timestamp_of(key)
        if stamp.id in versions:
            version = ObjectVersion.decode(stamp, value)
            if version.kind in (VersionKind.BLOCKS, VersionKind.MULTIPART) and not version.removed:
                user = ObjectUser(object_name_of(key), version)
                found.update(dict.fromkeys(versions[stamp.id], user))
    return found


async def _rows(
    tables: TableCoordinator, table: Table, bucket: BucketId
) -> AsyncIterator[tuple[bytes, bytes]]:
    prefix = in_bucket(table, bucket)
    async for keys, values in tables.scan(prefix, after_prefix(prefix)):
        for row in zip(keys, values, strict=True):
            yield row
        await asyncio.sleep(0)
