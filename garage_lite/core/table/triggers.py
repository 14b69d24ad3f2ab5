"""Triggers, which add the changes that follow from a changed row to the same WAL record. Pure.

specs.py assigns each trigger to its table, and apply.py calls them and lists what they derive.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from garage_lite.core.block.resync import deletion_rows
from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.k2v import Counts, Item, counts_of
from garage_lite.core.model.objects import (
    ObjectVersion,
)
from garage_lite.core.model.rowkeys import (
    CascadeKind,
    Table,
    k2v_counter_row,
    k2v_prefix_of,
    timestamp_of,
)
from garage_lite.core.model.uploads import CompletionResult, Upload, UploadPart, UploadState
from garage_lite.core.table.write_batch import WriteBatch

Trigger = Callable[[WriteBatch, bytes, bytes | None, bytes | None], None]
"""Takes the batch, a row's key, and its old and new value. None means that there is no row."""


def mark_data_done(batch: WriteBatch, bucket: BucketId, data: DataId, owner: bytes) -> bool:
    """Mark pending data as part of `owner`, an object prefix or the key of a part row.

    Return False if the data was already aborted.
    """
    row = rowkeys.pending_row(bucket, data)
    old = batch.get(row)
    if old is not None and Pending.decode(old).state is PendingState.REMOVED:
        return False
    if old is not None or not batch.single_node:
        new = Pending.done(owner).encode()
        if new != old:
            batch.rows[row] = new
            pending_changed(batch, row, old, new)
    return True


def mark_upload_completed(
    batch: WriteBatch, bucket: BucketId, key: bytes, version: ObjectVersion
) -> bool:
    """Mark an upload as completed by the version in row `key`. Return False if it was aborted."""
    row = rowkeys.upload_row(bucket, rowkeys.object_name_of(key), timestamp_of(key).id)
    old = batch.get(row)
    state = UploadState.OPEN if old is None else Upload.decode(old).state
    if state < UploadState.COMPLETED and not batch.single_node:
        upload = Upload(UploadState.OPEN, 0, "") if old is None else Upload.decode(old)
        became = CompletionResult(
            version.etag,
            version.parts,
            b"",
            version.meta.checksum,
            version.mtime_ms,
            version.timestamp,
        )
        new = replace(upload, state=UploadState.COMPLETED, completed=became).encode()
        batch.rows[row] = new
        upload_changed(batch, row, old, new)
    return state is not UploadState.REMOVED


def _abort_version(batch: WriteBatch, prefix: bytes, id_: bytes) -> None:
    """Abort the version with this id. It never reached a quorum, and its data has been removed."""
    for key, value in batch.view.with_prefix(prefix):
        if timestamp_of(key).id == id_:
            version = ObjectVersion.decode(timestamp_of(key), value)
            aborted = version._replace(removed=True, aborted=True)
            batch.put(key, aborted.encode(), rowkeys.TIMESTAMP_BYTES)
            batch.aborted += (key,)


def pending_changed(batch: WriteBatch, key: bytes, old: bytes | None, new: bytes | None) -> None:
    bucket, data = rowkeys.bucket_of(key), rowkeys.data_id_of(key)
    was = None if old is None else Pending.decode(old)
    now = None if new is None else Pending.decode(new)
    if now is not None and now.state is PendingState.REMOVED:
        batch.cascade(bucket, data, CascadeKind.DATA, key)
        if was is not None and was.owner:
            if rowkeys.table_of(was.owner) == Table.PART:
                _abort_part(batch, was.owner)
            else:
                _abort_version(batch, was.owner, data)
    if now is not None and now.state is PendingState.FENCED:
        batch.cascade(bucket, data, CascadeKind.FENCE, key)
    if now is not None and now.state >= PendingState.DONE:
        batch.drop_or_queue_tombstone(key)
    batch.count(bucket, Counters(pending=_is_open(now) - _is_open(was)))


def _is_open(pending: Pending | None) -> bool:
    return pending is not None and pending.state < PendingState.DONE


def part_list_changed(batch: WriteBatch, key: bytes, old: bytes | None, new: bytes | None) -> None:
    if not new:
        batch.drop_or_queue_tombstone(key)


def page_changed(batch: WriteBatch, key: bytes, old: bytes | None, new: bytes | None) -> None:
    if not new:
        batch.drop_or_queue_tombstone(key)
    elif not batch.single_node:
        row = rowkeys.pending_row(rowkeys.bucket_of(key), rowkeys.data_id_of(key))
        pending = batch.get(row)
        if pending is not None and Pending.decode(pending).state is PendingState.REMOVED:
            batch.cascade(rowkeys.bucket_of(key), rowkeys.data_id_of(key), CascadeKind.DATA, row)


def block_ref_changed(batch: WriteBatch, key: bytes, old: bytes | None, new: bytes | None) -> None:
    """Queue the block for resync if a deletion leaves it without live references.

    This includes the deletion of a reference that this node never stored: the block file may have
    arrived while a crash lost the reference.
    """
    was_deleted = old is not None and BlockRef.decode(old).deleted
    deleted = new is None or BlockRef.decode(new).deleted
    if not deleted:
        return
    if new is not None:
        batch.drop_or_queue_tombstone(key)
    prefix = rowkeys.block_refs_prefix_of(key)
    if was_deleted or prefix in batch.checked_blocks:
        return
    batch.checked_blocks.add(prefix)
    references = batch.siblings(prefix, batch.view.with_prefix(prefix))
    if all(BlockRef.decode(value).deleted for _, value in references):
        batch.rows.update(deletion_rows(rowkeys.block_of(key), batch.now_ms * 1000))


def upload_changed(batch: WriteBatch, key: bytes, old: bytes | None, new: bytes | None) -> None:
    bucket = rowkeys.bucket_of(key)
    upload = rowkeys.upload_id_of(key)
    was = None if old is None else Upload.decode(old).state
    was_open = was is not None and was <= UploadState.FENCED
    state = Upload.decode(new).state if new is not None else UploadState.REMOVED
    batch.count(bucket, Counters(uploads=(state <= UploadState.FENCED) - was_open))
    if new is None:
        return
    if state is UploadState.FENCED:
        batch.cascade(bucket, upload, CascadeKind.FENCE, key)
    elif state is UploadState.REMOVED:
        batch.cascade(bucket, upload, CascadeKind.UPLOAD, key)
        if was is UploadState.COMPLETED:
            _abort_version(
                batch, rowkeys.object_prefix(bucket, rowkeys.upload_name_of(key)), upload
            )
        batch.queue_tombstone(key)
    elif state is UploadState.COMPLETED:
        batch.cascade(bucket, upload, CascadeKind.COMPLETED, key)
        batch.queue_tombstone(key)


def part_changed(batch: WriteBatch, key: bytes, old: bytes | None, new: bytes | None) -> None:
    """Keep only the newest row of a part number, and delete the others with their data.

    In a cluster the deletion waits until the newest row can no longer be aborted (see
    core/workers/table/cascade.py).
    """
    bucket = rowkeys.bucket_of(key)
    was = UploadPart.decode(old) if old else None
    now = UploadPart.decode(new) if new else None
    if was is None and now is not None and not mark_data_done(batch, bucket, now.data, key):
        batch.rows[key] = b""
        now = None
    if now is None:
        if was is not None:
            batch.count(bucket, Counters(parts=-1, part_bytes=-was.size))
        if batch.rows[key] is not None:
            batch.drop_or_queue_tombstone(key)
        return
    number_prefix = rowkeys.part_number_prefix_of(key)
    rows = {
        row: value
        for keys, values in batch.view.scan(number_prefix, rowkeys.after_prefix(number_prefix))
        for row, value in zip(keys, values, strict=True)
    }
    rows[key] = batch.rows[key] or b""
    if was is None:
        batch.count(bucket, Counters(parts=1, part_bytes=now.size))
    newest = min(row for row, value in rows.items() if value)
    for row in rows:
        if row != newest and rows[row]:
            replaced = UploadPart.decode(rows[row])
            batch.cascade(bucket, replaced.data, CascadeKind.DATA, newest)
            if batch.single_node:
                batch.rows[row] = None
                batch.count(bucket, Counters(parts=-1, part_bytes=-replaced.size))


def _abort_part(batch: WriteBatch, key: bytes) -> None:
    old = batch.get(key)
    if old:
        batch.rows[key] = b""
        part_changed(batch, key, old, b"")


def k2v_item_changed(batch: WriteBatch, key: bytes, old: bytes | None, new: bytes | None) -> None:
    """Add the derived changes for a K2V item whose row became `new` (None if it was dropped).

    A deleted item is kept until every replica has the deletion, and equally long on a single node.
    A client that read the item earlier then writes after the deletion, not concurrently with it.
    """
    before, after = _counts(old), _counts(new)
    if before != after:
        row = k2v_counter_row(k2v_prefix_of(key))
        stored = batch.get(row)
        counted = Counts() if stored is None else Counts.decode(stored)
        total = counted.plus(after.minus(before))
        batch.rows[row] = total.encode() if any(total) else None
    if new is not None and Item.decode(new).deleted:
        batch.queue_tombstone(key)


def _counts(row: bytes | None) -> Counts:
    return Counts() if row is None else counts_of(Item.decode(row))
