"""The fast path of apply.py, which handles nearly all small writes and deletions. Pure.

A write qualifies if each of its versions has no blocks, was not decided by Paxos, and either is the
first version of its key or supersedes the only existing one. Versions then need not be decoded or
compared. tests/core/table/test_apply_fast.py checks that both paths give the same result.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.model.counters import add_to_encoded
from garage_lite.core.model.objects import Supersedes, VersionKind, decode_summary
from garage_lite.core.model.rowkeys import (
    BUCKET_ID,
    OBJECT_PREFIX,
    TABLE_AT,
    Table,
    counter_row,
    inline_row,
    timestamp_of,
    trailing_id_of,
)
from garage_lite.core.table.schema import FIRST_LOCAL_TABLE, Change, Update
from garage_lite.core.table.write_batch import WriteBatch

# Up to Python 3.11, looking up an enum member on its class costs as much as a function call.
_OBJECT: Final = Table.OBJECT
_MARKER: Final = VersionKind.DELETE_MARKER
_INLINE: Final = VersionKind.INLINE
_ALL: Final = Supersedes.ALL


def try_fast_path(batch: WriteBatch, changes: Sequence[Change]) -> bool:
    """Fill an empty batch with the rows for `changes`.

    Return False if the write does not qualify; the caller must then discard the batch's rows.
    Raises StorageFailed.
    """
    bucket = BucketId(changes[0].key[BUCKET_ID] if changes else b"")
    seen_prefixes: set[bytes] = set()
    inline_key = None
    objects = total_bytes = 0
    for change in changes:
        if not isinstance(change, Update):
            return False
        key, value = change
        batch.rows[key] = value
        if key == inline_key:
            inline_key = None
            continue
        # Writes carry the newest-timestamp row until it is durable.
        if key[TABLE_AT] >= FIRST_LOCAL_TABLE:
            batch.rows[key] = value or None
            continue
        prefix = key[OBJECT_PREFIX]
        if key[TABLE_AT] != _OBJECT or key[BUCKET_ID] != bucket or prefix in seen_prefixes:
            return False
        seen_prefixes.add(prefix)
        kind, size, floor = decode_summary(value)
        total_bytes += size
        if kind is _INLINE:
            objects += 1
            inline_key = inline_row(bucket, timestamp_of(key).id)
        elif kind is not _MARKER:
            return False
        elif floor is _ALL:
            batch.queue_tombstone(key)
        if existing := batch.view.with_prefix(prefix, 2):
            old_key, old_value = existing[0]
            kind, size, _ = decode_summary(old_value)
            is_older = old_key > key and not old_key.endswith(trailing_id_of(key))
            if len(existing) > 1 or kind is None or floor is not _ALL or not is_older:
                return False
            batch.drop_data(bucket, kind, old_key)
            batch.rows[old_key] = None
            objects -= kind is not _MARKER
            total_bytes -= size
    if objects or total_bytes:
        row = counter_row(bucket)
        batch.rows[row] = add_to_encoded(batch.view.get(row), (objects, total_bytes))
    return True
