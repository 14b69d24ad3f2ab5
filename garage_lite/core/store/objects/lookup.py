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
    prefix = object_prefix(bucket, key)
    if version_id is None:
        version = await tables.active.current_version(prefix)
    else:
        version = live_version_by_id(
            await tables.versions(prefix, version_row_keys(prefix, version_id)), version_id
        )
        if version is None:
            raise NoSuchVersion
    if version is None or version.is_tombstone:
        raise NoSuchKey
    if not version.has_data:
        raise KeyIsDeleted(version.version_id, version.mtime_ms)
    return version
