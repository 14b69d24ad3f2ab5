"""Finds the version that a request names. Readers see only durable rows."""

from __future__ import annotations

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import KeyIsDeleted, NoSuchKey, NoSuchVersion
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.core.table.version_history import live_version_by_id, version_row_keys


async def find(
    tables: TableCoordinator, bucket: BucketId, key: bytes, version_id: str | None = None
) -> ObjectVersion:
    """Return the current version, or the one with the given id.

    Raises NoSuchKey (KeyIsDeleted for a delete marker) or NoSuchVersion.
    """
    if version_id is None:
        version = await tables.active.current_version(object_prefix(bucket, key))
    else:
        version = await find_by_id(tables, bucket, key, version_id)
    if version is None or version.is_tombstone:
        raise NoSuchKey
    if not version.has_data:
        raise KeyIsDeleted(version.version_id, version.mtime_ms)
    return version


async def find_by_id(
    tables: TableCoordinator, bucket: BucketId, key: bytes, version_id: str
) -> ObjectVersion:
    """Return the version or delete marker that has this id. Raises NoSuchVersion."""
    prefix = object_prefix(bucket, key)
    rows = await tables.versions(prefix, version_row_keys(prefix, version_id))
    version = live_version_by_id(rows, version_id)
    if version is None:
        raise NoSuchVersion
    return version
