"""The short way of apply.py for nearly all small writes and deletions. Pure.

A write is plain where each of its versions has no blocks, owes nothing to a ballot, and is the
first of its key or removes the only one there is. Then no versions need to be weighed against each
other, nor decoded. tests/core/table/test_plain_writes.py holds the two ways against each other.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core.ids import VERSION_ID_BYTES, BucketId
from garage_lite.core.model.counters import counted_on
from garage_lite.core.model.objects import Floor, Kind, plain_outline
from garage_lite.core.model.rowkeys import STAMP_BYTES, Table, counter_row, inline_row, stamp_of
from garage_lite.core.table.schema import FIRST_LOCAL_TABLE, Change, Update
from garage_lite.core.table.write_batch import Plan

# Up to Python 3.11 a member costs as much to look up in its class as a call.
_OBJECT: Final = Table.OBJECT
_MARKER: Final = Kind.DELETE_MARKER
_INLINE: Final = Kind.INLINE
_ALL: Final = Floor.ALL


def plan_plainly(plan: Plan, changes: Sequence[Change]) -> bool:
    """Fill an empty plan's rows; False: the write is not plain, and the rows are of no use. Raises
    StorageFailed."""
    bucket = BucketId(changes[0].key[2:34] if changes else b"")
    met: set[bytes] = set()
    its_bytes = None
    objects = total_bytes = 0
    for change in changes:
        if not isinstance(change, Update):
            return False
        key, value = change
        plan.rows[key] = value
        if key == its_bytes:
            its_bytes = None
            continue
        if key[0] >= FIRST_LOCAL_TABLE:  # the newest stamp rides along until it is durable
            plan.rows[key] = value or None
            continue
        prefix = key[:-STAMP_BYTES]
        if key[0] != _OBJECT or key[2:34] != bucket or prefix in met:
            return False
        met.add(prefix)
        kind, size, floor = plain_outline(value)
        total_bytes += size
        if kind is _INLINE:
            objects += 1
            its_bytes = inline_row(bucket, stamp_of(key).id)
        elif kind is not _MARKER:
            return False
        elif floor is _ALL:
            plan.forget_later(key)
        if there := plan.view.with_prefix(prefix, 2):
            old_key, old_value = there[0]
            kind, size, _ = plain_outline(old_value)
            is_older = old_key > key and old_key[-VERSION_ID_BYTES:] != key[-VERSION_ID_BYTES:]
            if len(there) > 1 or kind is None or floor is not _ALL or not is_older:
                return False
            plan.drop_data(bucket, kind, old_key)
            plan.rows[old_key] = None
            objects -= kind is not _MARKER
            total_bytes -= size
    if objects or total_bytes:
        row = counter_row(bucket)
        plan.rows[row] = counted_on(plan.view.get(row), (objects, total_bytes))
    return True
