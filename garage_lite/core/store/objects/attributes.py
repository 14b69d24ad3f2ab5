"""Updates the mutable attributes of a version, such as its tags.

The version is read, and then written back to a quorum with the attribute set. Nothing else changes,
including its ETag and modification time.

Concurrent changes to the version still take effect. A superseded version is dropped again by any
replica that receives it late. A deleted version stays deleted, because deletion wins the merge, and
its tags are deleted with it.

A replica that missed the version receives all of it, so the write includes the inline data.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import OperationAborted
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import ObjectVersion, VersionKind, live_versions
from garage_lite.core.model.rowkeys import inline_row, object_prefix, object_row
from garage_lite.core.store.objects.commit import WriteConflict, decode_versions, find
from garage_lite.core.table.schema import Update
from garage_lite.core.table.version_history import rows_that_decide

_ATTEMPTS_MAX: Final = 16


async def set_attribute(
    tables: TableCoordinator,
    bucket: BucketId,
    key: bytes,
    version_id: str | None,
    name: str,
    value: Any,
) -> ObjectVersion:
    """Set an attribute of the current or the given version, and return the updated version.

    `value` is a document, or None to unset the attribute. The change is durable on return.

    Raises NoSuchKey and NoSuchVersion like `find`, QuorumNotReached, DiskFull, or OperationAborted
    if concurrent writes keep replacing the version.
    """
    for _ in range(_ATTEMPTS_MAX):
        version = await find(tables, bucket, key, version_id)
        attributes = version.attributes.set(name, value, tables.next_timestamp())
        changed = version._replace(attributes=attributes)
        rows = await _rows_of(tables, bucket, key, changed)
        if rows is None:
            continue  # deleted since the lookup
        guard = _StillLiveGuard(tables, bucket, key, version) if tables.single_node else None
        try:
            await tables.write(rows, guard, new=False)
        except WriteConflict:
            continue
        return changed
    raise OperationAborted


async def _rows_of(
    tables: TableCoordinator, bucket: BucketId, key: bytes, version: ObjectVersion
) -> Sequence[Update] | None:
    rows = [Update(object_row(object_prefix(bucket, key), version.timestamp), version.encode())]
    if version.kind is VersionKind.INLINE and not tables.single_node:
        row = inline_row(bucket, version.id)
        content = await tables.get(row)
        if content is None:
            return None
        rows.append(Update(row, content))
    return rows


class _StillLiveGuard:
    """Write guard which checks that the version is still live.

    A single node drops tombstones quickly, so the version must still exist when it is written back.
    """

    def __init__(
        self, tables: TableCoordinator, bucket: BucketId, key: bytes, version: ObjectVersion
    ) -> None:
        self._tables = tables
        self._prefix = object_prefix(bucket, key)
        self._stamp = version.timestamp

    def __call__(self) -> None:
        """Raise WriteConflict if the version is no longer live."""
        row = object_row(self._prefix, self._stamp)
        rows = rows_that_decide(self._tables.latest(), self._prefix, [row])
        if all(
            version.timestamp != self._stamp for version in live_versions(decode_versions(rows))
        ):
            raise WriteConflict
