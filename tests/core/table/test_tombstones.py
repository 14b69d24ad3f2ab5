"""Tests of the tombstone queue: which entries are due, and which replica handles them."""

from __future__ import annotations

from garage_lite.core.ids import BucketId, DataId, NodeId, VersionId
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    Table,
    VersionTimestamp,
    local_row,
    object_prefix,
    object_row,
    page_row,
    pending_row,
)
from garage_lite.core.table.schema import Update
from garage_lite.core.table.tombstones import (
    RETRY_US,
    STAGGER_US,
    done,
    due_before,
    is_tombstone_row,
    postpone_for_retry,
    postpone_until_turn,
    row_of,
)

BUCKET = BucketId(b"b" * 32)
ROW = page_row(BUCKET, DataId(b"d" * 16), end=5)


def todo(due_us: int) -> bytes:
    return local_row(Table.TOMBSTONE, due_us.to_bytes(8, "big") + ROW)


def test_what_is_due_is_in_the_range() -> None:
    start, end = due_before(1000)
    assert start <= todo(0) < end
    assert start <= todo(1000) < end
    assert todo(1001) >= end
    assert row_of(todo(7)) == ROW


def test_the_first_owner_acts_at_once_and_each_next_one_later_but_once() -> None:
    assert postpone_until_turn(todo(5), b"\x01", 0) == []
    assert postpone_until_turn(todo(5), b"\x01", 2) == [
        done(todo(5)),
        Update(todo(5 + 2 * STAGGER_US), b"\x02"),
    ]
    assert postpone_until_turn(todo(5 + 2 * STAGGER_US), b"\x02", 2) == []
    assert postpone_for_retry(todo(5), 100) == [
        done(todo(5)),
        Update(todo(100 + RETRY_US), b"\x02"),
    ]


def test_only_what_says_removed_and_nothing_else_may_be_forgotten() -> None:
    stamp = VersionTimestamp(5, 0, VersionId(b"v" * 16))
    key = object_row(object_prefix(BUCKET, b"k"), stamp)
    made = ObjectVersion(stamp, VersionKind.INLINE, 0, size=1, supersedes=Supersedes.ALL)
    gone = ObjectVersion(
        stamp, VersionKind.INLINE, 0, size=1, supersedes=Supersedes.ALL, removed=True
    )
    assert not is_tombstone_row(key, made.encode())
    assert is_tombstone_row(key, gone.encode())
    assert is_tombstone_row(ROW, b"")
    assert not is_tombstone_row(ROW, b"page")
    writing = Pending(PendingState.WRITING, 9, NodeId(b"n" * 32), b"boot")
    pending = pending_row(BUCKET, DataId(b"d" * 16))
    assert not is_tombstone_row(pending, writing.encode())
    assert is_tombstone_row(pending, Pending.done(b"owner").encode())
