"""Changing what clients may change of a version: its registers (tags).

The version that was looked up is written once more with the register set, to a quorum, and nothing
else of it changes: neither its ETag nor its date. What happens to it meanwhile stands. A version
that is under a floor goes again where it comes late, one that was removed stays so, since a
removal beats what is joined into it; its tags go with it.

A replica that missed the version gets all of it, so its inline bytes go along.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.cluster.table.coordinator import Tables
from garage_lite.core.errors import OperationAborted
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import Kind, ObjectVersion, survivors
from garage_lite.core.model.rowkeys import inline_row, object_prefix, object_row
from garage_lite.core.store.objects.commit import Overtaken, decoded, find
from garage_lite.core.table.schema import Update
from garage_lite.core.table.version_history import rows_that_decide

_ATTEMPTS_MAX: Final = 16


async def set_register(
    tables: Tables, bucket: BucketId, key: bytes, version_id: str | None, name: str, value: Any
) -> ObjectVersion:
    """Set a register of the current version, or of the one asked for, to a document (None: as if
    never set); durable on return. Returns the version with it.

    Raises NoSuchKey, NoSuchVersion, as `find`; QuorumNotReached, DiskFull. OperationAborted where
    others keep replacing the version.
    """
    for _ in range(_ATTEMPTS_MAX):
        version = await find(tables, bucket, key, version_id)
        registers = version.registers.set(name, value, tables.stamp())
        changed = version._replace(registers=registers)
        rows = await _rows_of(tables, bucket, key, changed)
        if rows is None:
            continue  # removed since it was looked up
        guard = _Standing(tables, bucket, key, version) if tables.alone else None
        try:
            await tables.write(rows, guard, new=False)
        except Overtaken:
            continue
        return changed
    raise OperationAborted


async def _rows_of(
    tables: Tables, bucket: BucketId, key: bytes, version: ObjectVersion
) -> Sequence[Update] | None:
    rows = [Update(object_row(object_prefix(bucket, key), version.stamp), version.encode())]
    if version.kind is Kind.INLINE and not tables.alone:
        row = inline_row(bucket, version.id)
        content = await tables.get(row)
        if content is None:
            return None
        rows.append(Update(row, content))
    return rows


class _Standing:
    """Where this node is alone, rows of what was removed are soon forgotten: a version must still
    be there when it is written."""

    def __init__(
        self, tables: Tables, bucket: BucketId, key: bytes, version: ObjectVersion
    ) -> None:
        self._tables = tables
        self._prefix = object_prefix(bucket, key)
        self._stamp = version.stamp

    def __call__(self) -> None:
        """Raises Overtaken."""
        row = object_row(self._prefix, self._stamp)
        rows = rows_that_decide(self._tables.latest(), self._prefix, [row])
        if all(version.stamp != self._stamp for version in survivors(decoded(rows))):
            raise Overtaken
