"""Sample object versions and the updates that store them."""

from __future__ import annotations

from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp
from garage_lite.core.table.schema import Change, Update

BUCKET = BucketId(bytes(range(32)))


def version_id(number: int) -> VersionId:
    return VersionId(number.to_bytes(16, "big"))


def version(
    number: int, kind: VersionKind = VersionKind.INLINE, floor: Supersedes = Supersedes.ALL
) -> ObjectVersion:
    size = 0 if kind is VersionKind.DELETE_MARKER else number
    return ObjectVersion(
        VersionTimestamp(number, 0, version_id(number)), kind, number, size, supersedes=floor
    )


def put(row: ObjectVersion, name: bytes = b"photo") -> list[Change]:
    changes: list[Change] = [
        Update(rowkeys.object_row(rowkeys.object_prefix(BUCKET, name), row.timestamp), row.encode())
    ]
    if row.kind is VersionKind.INLINE:
        changes.append(Update(rowkeys.inline_row(BUCKET, row.id), b"x" * row.size))
    return changes
