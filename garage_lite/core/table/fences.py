"""Fences, which stop aborted data or uploads from being committed. Pure.

An abort has two steps, and the fence is the first. A replica that has the fence rejects the
matching commit, whether it comes from a writer or from read repair. A replica that has the commit
rejects the fence. At most one of the two can therefore reach a quorum, and a reader that finds the
other on a few replicas can determine that it never will.

The second step marks the data as removed. It has the same precondition as the fence, because a
replica may have lost its disk in between, and the commit may then have won (see `_break_tie` in
core/cluster/table/paxos_registers.py).
"""

from __future__ import annotations

from collections.abc import Callable

from garage_lite.core.errors import Fenced, GivenUp
from garage_lite.core.ids import DataId
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.objects import ObjectVersion, VersionKind, is_without_blocks
from garage_lite.core.model.rowkeys import (
    Table,
    bucket_of,
    object_name_of,
    pending_row,
    table_of,
    timestamp_of,
    upload_row,
)
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.table.preconditions import is_undecided
from garage_lite.core.table.schema import Change, Update, View

Get = Callable[[bytes], bytes | None]


def fence_against(row: Update, get: Get) -> PendingState | UploadState | None:
    """Return the FENCED or REMOVED state of the data or upload that `row` would newly commit.

    Return None if there is no conflict. A version that is already aborted here also yields REMOVED,
    so that a sender that considers it live does not count this replica as agreeing.
    """
    table = table_of(row.key)
    if table == Table.OBJECT and is_without_blocks(row.value):
        return None
    bucket = bucket_of(row.key)
    if table == Table.OBJECT:
        version = ObjectVersion.decode(timestamp_of(row.key), row.value)
        if version.aborted or version.kind not in (VersionKind.BLOCKS, VersionKind.MULTIPART):
            return None
        held = get(row.key)
        if held is not None:
            is_aborted = ObjectVersion.decode(version.timestamp, held).aborted
            return UploadState.REMOVED if is_aborted else None
        if version.kind is VersionKind.BLOCKS:
            return _data_fence(get(pending_row(bucket, DataId(version.id))))
        return _upload_fence(get(upload_row(bucket, object_name_of(row.key), version.id)))
    if table == Table.PART and row.value and not get(row.key):
        return _data_fence(get(pending_row(bucket, UploadPart.decode(row.value).data)))
    if table == Table.UPLOAD and Upload.decode(row.value).state is UploadState.COMPLETED:
        return _upload_fence(get(row.key))
    return None


def fence_row(version_row: Update) -> bytes:
    """Return the key of the row that can hold a fence against a version with blocks or parts."""
    bucket = bucket_of(version_row.key)
    version = ObjectVersion.decode(timestamp_of(version_row.key), version_row.value)
    if version.kind is VersionKind.BLOCKS:
        return pending_row(bucket, DataId(version.id))
    return upload_row(bucket, object_name_of(version_row.key), version.id)


def fence_error(fence: PendingState | UploadState) -> Fenced:
    """Return the error for a write that conflicts with `fence`.

    REMOVED is written only after a quorum has the fence, so one replica that has it can reject the
    write for all.
    """
    return GivenUp() if fence in (PendingState.REMOVED, UploadState.REMOVED) else Fenced()


def is_contested(change: Change, view: View) -> bool:
    """Return whether the change is a fence against a Paxos proposal that this replica accepted.

    The proposal may already be chosen, so the replica rejects the fence however it arrives.
    """
    if not isinstance(change, Update) or table_of(change.key) not in (Table.PENDING, Table.UPLOAD):
        return False
    fence = _data_fence if table_of(change.key) == Table.PENDING else _upload_fence
    state = fence(change.value)
    return (state is PendingState.FENCED or state is UploadState.FENCED) and is_undecided(
        change.key, view
    )


def _data_fence(row: bytes | None) -> PendingState | None:
    state = None if row is None else Pending.decode(row).state
    return state if state in (PendingState.FENCED, PendingState.REMOVED) else None


def _upload_fence(row: bytes | None) -> UploadState | None:
    state = None if row is None else Upload.decode(row).state
    return state if state in (UploadState.FENCED, UploadState.REMOVED) else None
