"""Rules for garbage-collecting tombstones. Pure.

A tombstone may be dropped once every replica in every active layout version stores it. No older row
is then left for it to suppress, and none can arrive later, because the tombstone is older than any
message in flight. All replicas are first sent the tombstone, and then instructed to drop exactly
that value.

A replica can miss that instruction. The others then know no row of the key, and stamp a conditional
write below the tombstone (`successor_of` in cas.py). A tombstone that supersedes other versions is
therefore first marked as aborted on all replicas, so that it supersedes nothing. It is dropped in a
later pass, when no copy without the mark is in flight any more.

A replica is waited for however long it is away. Only a layout change ends that.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    Table,
    due_us_of,
    local_row,
    queued_item_of,
    table_of,
    timestamp_of,
)
from garage_lite.core.table.schema import Update
from garage_lite.core.table.specs import SPECS

STAGGER_US: Final = 3_600_000_000
"""Delay between the replicas of a partition. The first collects a tombstone at once and each
further one this much later, when there is usually nothing left to do."""
RETRY_US: Final = 600_000_000
MARKED_WAIT_US: Final = 45_000_000
"""Delay between marking and dropping. It exceeds the timeout of every call that carries rows."""
_FIRST: Final = b"\x01"
_AGAIN: Final = b"\x02"
_MARKED: Final = b"\x03"


def is_tombstone_row(key: bytes, value: bytes) -> bool:
    """Return whether the row only records a removal."""
    spec = SPECS.get(table_of(key))
    if spec is None:
        return False
    if spec.is_tombstone is None or spec.decode is None:
        return spec.empty_is_removed and not value
    return spec.is_tombstone(spec.decode(key, value))


def marked_aborted(key: bytes, value: bytes) -> bytes | None:
    """Return a tombstone's value with the mark, or None if it is of a kind that needs none."""
    if table_of(key) != Table.OBJECT:
        return None
    version = ObjectVersion.decode(timestamp_of(key), value)
    return version._replace(removed=True, aborted=True).encode() if version.supersedes else None


def may_drop(key: bytes, value: bytes, state: bytes) -> bool:
    """Return whether a tombstone needs no marking first. `state` is its queue entry's value."""
    return marked_aborted(key, value) in (None, value if state == _MARKED else None)


def due_before(now_us: int) -> tuple[bytes, bytes]:
    """Return the key range of the queue entries that are due."""
    start = bytes((Table.TOMBSTONE,))
    return start, local_row(Table.TOMBSTONE, (now_us + 1).to_bytes(8, "big"))


def row_of(todo: bytes) -> bytes:
    """Return the key of the tombstone that a queue entry refers to."""
    return queued_item_of(todo)


def postpone_until_turn(todo: bytes, value: bytes, turn: int) -> list[Update]:
    """Return the updates that postpone a queue entry until this node's turn, or none if it is due.

    `turn` is this node's position among the replicas.
    """
    if value != _FIRST or turn == 0:
        return []
    return _postpone(todo, due_us_of(todo) + turn * STAGGER_US)


def postpone_for_retry(todo: bytes, now_us: int) -> list[Update]:
    """Return the updates that postpone a queue entry by RETRY_US."""
    return _postpone(todo, now_us + RETRY_US)


def postpone_marked(todo: bytes, now_us: int) -> list[Update]:
    """Return the updates that queue a tombstone again, after all replicas have marked it."""
    return _postpone(todo, now_us + MARKED_WAIT_US, _MARKED)


def queue_entry(key: bytes, due_us: int) -> Update:
    """Return the entry that queues the tombstone in row `key`."""
    return Update(local_row(Table.TOMBSTONE, due_us.to_bytes(8, "big") + key), _FIRST)


def done(todo: bytes) -> Update:
    return Update(todo, b"")


def _postpone(todo: bytes, due_us: int, state: bytes = _AGAIN) -> list[Update]:
    later = local_row(Table.TOMBSTONE, due_us.to_bytes(8, "big") + row_of(todo))
    return [done(todo), Update(later, state)]
