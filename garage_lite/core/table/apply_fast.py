"""The fast path of apply.py, which handles nearly all small writes and deletions. Pure.

A write qualifies if each of its versions has no blocks, was not decided by Paxos, and either is the
first version of its key or supersedes the only existing one. Versions then need not be decoded or
compared. tests/core/table/test_plain_writes.py checks that both paths give the same result.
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

# Up to Python 3.11, looking up an enum member on its class costs as much as a function call.
_OBJECT: Final = Table.OBJECT
_MARKER: Final = Kind.DELETE_MARKER
_INLINE: Final = Kind.INLINE
_ALL: Final = Floor.ALL


def plan_plainly(plan: Plan, changes: Sequence[Change]) -> bool:
    """Fill an empty batch with the rows for `changes`.

    Return False if the write does not qualify; the caller must then discard the batch's rows.
    Raises StorageFailed.
    """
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
        # Writes carry the newest-timestamp row until it is durable.
        if key[0] >= FIRST_LOCAL_TABLE:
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
