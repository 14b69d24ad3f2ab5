"""Computes the WAL record for a set of updates, including all derived changes.

This module is pure: it takes the updates, a view of the rows and the time, and returns the rows to
commit. A derived change is in the same record as the row that causes it, so a crash cannot separate
them. The derived changes are:

- A superseded version is deleted at once with its inline data. A cascade deletes its blocks or
  parts.
- Pending data is marked done when it becomes part of a version or an upload. If the data was
  aborted earlier, the version or part is aborted too. The result is the same in either order of
  arrival.
- A cascade deletes removed pending data, the parts of a removed upload, the data of a replaced
  part, and the part rows of a completed upload.
- A block that loses its last live reference is queued for the resync worker, after the deletion
  delay.
- The counters of the bucket, and those of a K2V partition key, follow every change to the rows they
  count.
- A tombstone, including a deleted K2V item, is queued for garbage collection.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from garage_lite.core.block.resync import deletion_rows
from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState
from garage_lite.core.model.counters import Counters, add_to_encoded
from garage_lite.core.model.k2v import Counts, Item, counts_of
from garage_lite.core.model.objects import (
    ObjectVersion,
    Supersedes,
    VersionKind,
    live_versions,
    prunable_versions,
)
from garage_lite.core.model.rowkeys import (
    OBJECT_PREFIX,
    TABLE_AT,
    CascadeKind,
    Table,
    VersionTimestamp,
    k2v_counter_row,
    k2v_prefix_of,
    timestamp_of,
)
from garage_lite.core.model.uploads import CompletionResult, Upload, UploadPart, UploadState
from garage_lite.core.table.apply_fast import try_fast_path
from garage_lite.core.table.cas import learn_from_version
from garage_lite.core.table.fences import fence_against
from garage_lite.core.table.schema import Change, Removal, Update, View, is_local, merge_rows
from garage_lite.core.table.version_history import VersionHistory
from garage_lite.core.table.write_batch import WriteBatch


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


def plan_changes(
    changes: Sequence[Change],
    view: View,
    now_ms: int,
    *,
    single_node: bool,
    decided: bool = False,
) -> list[tuple[bytes, bytes | None]]:
    """Return the rows to commit for `changes`, or an empty list if nothing changes.

    A value of None deletes the row. `view` must be the writers' view. `single_node` means that no
    other node stores any of these rows. A row that conflicts with a local fence is skipped, unless
    a quorum has `decided` it. Raises StorageFailed if a row cannot be read.
    """
    batch = WriteBatch(view, now_ms, single_node)
    if try_fast_path(batch, changes):
        return list(batch.rows.items())
    batch.rows.clear()
    before: dict[bytes, bytes | None] = {}
    objects: dict[bytes, VersionHistory] = {}
    repeated: list[bytes] = []
    for change in changes:
        key = change.key
        if is_local(key):
            batch.rows[key] = (change.value or None) if isinstance(change, Update) else None
            continue
        if not (single_node or decided) and _is_fenced(batch, change):
            continue
        old = _old_object(batch, objects, key) if key[TABLE_AT] == Table.OBJECT else batch.get(key)
        new = None if isinstance(change, Removal) else merge_rows(key, old, change.value)
        if new != old:
            before.setdefault(key, old)
            batch.put(key, new)
        elif new is not None and key[TABLE_AT] == Table.OBJECT:
            repeated.append(key)
    for key in repeated:
        _object_repeated(batch, key)
    _derive(batch, before, objects)
    for bucket, change_of in batch.counters.items():
        if any(change_of):
            row = rowkeys.counter_row(bucket)
            batch.rows[row] = add_to_encoded(view.get(row), change_of)
    return list(batch.rows.items())


def _is_fenced(batch: WriteBatch, change: Change) -> bool:
    """Return whether the row must wait until a fence is resolved (see
    core/workers/table/abandoned_writes.py)."""
    if isinstance(change, Removal):
        return False
    fence = fence_against(change, batch.get)
    return fence is PendingState.FENCED or fence is UploadState.FENCED


def _old_object(
    batch: WriteBatch, objects: dict[bytes, VersionHistory], key: bytes
) -> bytes | None:
    if key in batch.rows:
        return batch.rows[key]
    prefix = key[OBJECT_PREFIX]
    history = objects.get(prefix)
    if history is None:
        objects[prefix] = history = VersionHistory(batch.view, prefix)
    return history.value(key)


def _derive(
    batch: WriteBatch,
    before: dict[bytes, bytes | None],
    objects: dict[bytes, VersionHistory],
) -> None:
    for key, old in before.items():
        table = key[TABLE_AT]
        new = batch.rows[key]
        if table == Table.PENDING:
            _pending_changed(batch, objects, key, old, new)
        elif table == Table.BLOCK_REF:
            _block_ref_changed(batch, key, old, new)
        elif table == Table.UPLOAD:
            _upload_changed(batch, objects, key, old, new)
        elif table == Table.PART:
            _part_changed(batch, key, old, new)
        elif table == Table.PAGE:
            _page_changed(batch, key, new)
        elif table == Table.K2V_ITEM:
            k2v_item_changed(batch, key, old, new)
        elif table == Table.PART_LIST and not new:
            batch.drop_or_queue_tombstone(key)
    for prefix, history in objects.items():
        changed = batch.by_prefix.get(prefix)
        if changed:
            _object_changed(batch, history, changed)


def _object_changed(batch: WriteBatch, history: VersionHistory, changed: Sequence[bytes]) -> None:
    """Prune superseded versions, delete the data of removed versions, and update the counters."""
    bucket = rowkeys.bucket_of(history.prefix)
    changes = {key: _decoded(key, batch.rows[key]) for key in changed}
    for key, version in changes.items():
        if version is not None and key not in history.versions:
            batch.rows.update(learn_from_version(batch.get, history.prefix, key, version))
            changes[key] = _commit_version_data(batch, key, version)
    if len(changes) == 1 and history.is_empty:
        ((key, new),) = changes.items()
        if new is not None and not (new.removed or new.aborted):
            batch.count(bucket, Counters(_has_object([new]), new.size))
            if new.is_tombstone:
                batch.queue_tombstone(key)
            return
    _load_affected_rows(history, changes)
    rows_was = sorted(history.versions.items())  # newest first
    rows_now = sorted(_with_changes(history.versions, changes).items())
    was, now = [v for _, v in rows_was], [v for _, v in rows_now]
    alive_before, alive = live_versions(was), live_versions(now)
    left = _pruned(batch, bucket, changes, rows_was, rows_now, alive_before, alive)
    _queue_new_tombstones(batch, left, dict(rows_was))
    if not history.complete or max(len(was), len(left)) > history.top:
        _update_deep_index(
            batch, history, history.deep_versions(rows_was), history.deep_versions(left)
        )
    batch.count(
        bucket,
        Counters(
            objects=_has_object(alive) - _has_object(alive_before),
            total_bytes=sum([v.size for v in alive]) - sum([v.size for v in alive_before]),
        ),
    )


def _pruned(
    batch: WriteBatch,
    bucket: BucketId,
    changes: Mapping[bytes, ObjectVersion | None],
    rows_was: Sequence[tuple[bytes, ObjectVersion]],
    rows_now: Sequence[tuple[bytes, ObjectVersion]],
    alive_before: list[ObjectVersion],
    alive: list[ObjectVersion],
) -> list[tuple[bytes, ObjectVersion]]:
    """Delete the superseded versions of a key and return the remaining rows, newest first."""
    was, now = [v for _, v in rows_was], [v for _, v in rows_now]
    hidden, hidden_before = _hidden(batch, now, alive), _hidden(batch, was, alive_before)
    gone = {version.timestamp for version in prunable_versions(_confirmed_only(batch, now))}
    stay = {version.timestamp for version in alive}
    kept = {version.id for version in alive}
    dropped = {v.timestamp for v in was} - {v.timestamp for v in alive_before} - hidden_before
    left: list[tuple[bytes, ObjectVersion]] = []
    for key, version in rows_now:
        if version.timestamp in hidden:
            if version.timestamp not in hidden_before:
                batch.cascade(bucket, version.id, CascadeKind.SUPERSEDED, key)
            left.append((key, version))
            continue
        new_to_this = key in changes or version.timestamp not in dropped
        if version.timestamp not in stay and new_to_this and version.id not in kept:
            batch.drop_data(bucket, version.kind, key)
        if version.timestamp in gone:
            batch.rows[key] = None
            continue
        if version.timestamp not in stay and not version.removed:
            # Its data is already deleted, and the row that removed it may be garbage-collected
            # first.
            version = version._replace(removed=True)
            batch.rows[key] = version.encode()
        left.append((key, version))
    return left


def _hidden(
    batch: WriteBatch, versions: list[ObjectVersion], alive: list[ObjectVersion]
) -> set[VersionTimestamp]:
    """Return the versions that are removed only by versions that may still be aborted.

    They stay unchanged until those versions are confirmed or aborted (see
    core/workers/table/cascade.py). A hidden version may itself be unconfirmed.
    """
    confirmed = live_versions(_confirmed_only(batch, versions))
    return {version.timestamp for version in confirmed} - {version.timestamp for version in alive}


def _confirmed_only(batch: WriteBatch, versions: list[ObjectVersion]) -> list[ObjectVersion]:
    """Return the versions, changed so that those that may still be aborted remove nothing."""
    if batch.single_node:
        return versions
    return [
        version._replace(supersedes=Supersedes.NONE, replaces=None)
        if version.may_be_aborted
        else version
        for version in versions
    ]


def _object_repeated(batch: WriteBatch, key: bytes) -> None:
    """Discard inline data that arrives again with a version that has since been removed.

    The data is kept if another version uses it: a replacement has the same id as the version it
    replaces.
    """
    version = _decoded(key, batch.get(key))
    if version is None or not version.removed or version.kind is not VersionKind.INLINE:
        return
    inline = rowkeys.inline_row(rowkeys.bucket_of(key), version.id)
    changed = batch.by_prefix.get(rowkeys.object_prefix_of(key), ())
    if batch.view.get(inline) is None and all(
        timestamp_of(one).id != version.id for one in changed
    ):
        batch.rows[inline] = None


def _load_affected_rows(
    history: VersionHistory, changes: dict[bytes, ObjectVersion | None]
) -> None:
    """Load into `history` the current version and all rows that the changes affect."""
    if history.complete:
        return
    for key, now in changes.items():
        was = history.versions.get(key)
        floor = now.supersedes if now is not None else Supersedes.NONE
        prunes = (
            was is None
            or was.supersedes < floor
            or (now is not None and _becomes_confirmed(was, now))
        )
        raised = floor if prunes else Supersedes.NONE
        if raised is Supersedes.ALL:
            history.read_all()
        elif raised is Supersedes.NULL or now is None or not history.covers(key):
            history.read_deep_versions()
        if now is not None and now.replaces is not None:
            _read_replaced(history, now.replaces)

    def knows_current() -> bool:
        """Return whether the current version is known both before and after the changes, with no
        unread rows above it."""
        for versions in (history.versions, _with_changes(history.versions, changes)):
            alive = live_versions([version for _, version in sorted(versions.items())])
            if not alive or not history.covers(
                rowkeys.object_row(history.prefix, alive[0].timestamp)
            ):
                return False
        return True

    history.read_until(knows_current)


def _read_replaced(history: VersionHistory, stamp: VersionTimestamp) -> None:
    """Load the versions that a replaced version superseded, because they become visible again."""
    row = rowkeys.object_row(history.prefix, stamp)
    if history.value(row) is None:
        return
    floor = history.versions[row].supersedes
    if floor is Supersedes.ALL:
        history.read_all()
    elif floor is Supersedes.NULL:
        history.read_deep_versions()


def _becomes_confirmed(was: ObjectVersion, now: ObjectVersion) -> bool:
    return was.may_be_aborted and not now.may_be_aborted


def _decoded(key: bytes, value: bytes | None) -> ObjectVersion | None:
    return None if value is None else ObjectVersion.decode(timestamp_of(key), value)


def _with_changes(
    versions: Mapping[bytes, ObjectVersion], changes: Mapping[bytes, ObjectVersion | None]
) -> dict[bytes, ObjectVersion]:
    joined = {**versions, **changes}
    return {key: version for key, version in joined.items() if version is not None}


def _has_object(alive: list[ObjectVersion]) -> bool:
    return bool(alive) and alive[0].has_data


def _queue_new_tombstones(
    batch: WriteBatch,
    left: list[tuple[bytes, ObjectVersion]],
    before: Mapping[bytes, ObjectVersion],
) -> None:
    """Queue the rows that have just become tombstones for garbage collection."""
    is_only_row = len(left) == 1
    for key, version in left:
        if key not in batch.rows:
            continue
        was = before.get(key)
        marker = not version.has_data and version.supersedes is Supersedes.ALL
        if version.removed:
            became_tombstone = was is None or not was.removed
        else:
            became_tombstone = marker and is_only_row and (was is None or len(before) > 1)
        if became_tombstone:
            batch.queue_tombstone(key)


def _update_deep_index(
    batch: WriteBatch, history: VersionHistory, before: set[bytes], after: set[bytes]
) -> None:
    batch.rows.update(dict.fromkeys(history.stale))
    batch.rows.update({rowkeys.deep_version_row(key): None for key in before - after})
    batch.rows.update({rowkeys.deep_version_row(key): b"\x01" for key in after - before})


# --- pending data, uploads and parts


def _commit_version_data(batch: WriteBatch, key: bytes, version: ObjectVersion) -> ObjectVersion:
    """Mark the data of a newly received version as committed, so that it can no longer be aborted.

    If the data was already aborted, mark the version as aborted instead.
    """
    bucket = rowkeys.bucket_of(key)
    kept = True
    if version.kind is VersionKind.BLOCKS:
        kept = _mark_data_done(batch, bucket, DataId(version.id), rowkeys.object_prefix_of(key))
    elif version.kind is VersionKind.MULTIPART:
        kept = _mark_upload_completed(batch, bucket, key, version)
    if not kept and not version.aborted:
        version = version._replace(removed=True, aborted=True)
        batch.rows[key] = version.encode()
    return version


def _mark_data_done(batch: WriteBatch, bucket: BucketId, data: DataId, owner: bytes) -> bool:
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
            _pending_changed(batch, {}, row, old, new)
    return True


def _mark_upload_completed(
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
        _upload_changed(batch, {}, row, old, new)
    return state is not UploadState.REMOVED


def _abort_version(
    batch: WriteBatch, objects: dict[bytes, VersionHistory], prefix: bytes, id_: bytes
) -> None:
    """Abort the version with this id. It never reached a quorum, and its data has been removed."""
    history = objects.setdefault(prefix, VersionHistory(batch.view, prefix))
    for key, _ in batch.view.with_prefix(prefix):
        if timestamp_of(key).id == id_ and (value := history.value(key)) is not None:
            version = ObjectVersion.decode(timestamp_of(key), value)
            batch.put(key, version._replace(removed=True, aborted=True).encode())


def _pending_changed(
    batch: WriteBatch,
    objects: dict[bytes, VersionHistory],
    key: bytes,
    old: bytes | None,
    new: bytes | None,
) -> None:
    bucket, data = rowkeys.bucket_of(key), rowkeys.data_id_of(key)
    was = None if old is None else Pending.decode(old)
    now = None if new is None else Pending.decode(new)
    if now is not None and now.state is PendingState.REMOVED:
        batch.cascade(bucket, data, CascadeKind.DATA, key)
        if was is not None and was.owner:
            if rowkeys.table_of(was.owner) == Table.PART:
                _abort_part(batch, was.owner)
            else:
                _abort_version(batch, objects, was.owner, data)
    if now is not None and now.state is PendingState.FENCED:
        batch.cascade(bucket, data, CascadeKind.FENCE, key)
    if now is not None and now.state >= PendingState.DONE:
        batch.drop_or_queue_tombstone(key)
    batch.count(bucket, Counters(pending=_is_open(now) - _is_open(was)))


def _is_open(pending: Pending | None) -> bool:
    return pending is not None and pending.state < PendingState.DONE


def _page_changed(batch: WriteBatch, key: bytes, new: bytes | None) -> None:
    if not new:
        batch.drop_or_queue_tombstone(key)
    elif not batch.single_node:
        row = rowkeys.pending_row(rowkeys.bucket_of(key), rowkeys.data_id_of(key))
        pending = batch.get(row)
        if pending is not None and Pending.decode(pending).state is PendingState.REMOVED:
            batch.cascade(rowkeys.bucket_of(key), rowkeys.data_id_of(key), CascadeKind.DATA, row)


def _block_ref_changed(batch: WriteBatch, key: bytes, old: bytes | None, new: bytes | None) -> None:
    """Queue the block for resync if a deletion leaves it without live references.

    This includes the deletion of a reference that this node never stored: the block file may have
    arrived while a crash lost the reference.
    """
    was_deleted = old is not None and BlockRef.decode(old).deleted
    deleted = new is None or BlockRef.decode(new).deleted
    if not deleted:
        return
    if new is not None:
        batch.queue_tombstone(key)
    if not was_deleted and not any(
        not BlockRef.decode(value).deleted
        for _, value in batch.siblings(
            rowkeys.block_refs_prefix_of(key),
            batch.view.with_prefix(rowkeys.block_refs_prefix_of(key)),
        )
    ):
        batch.rows.update(deletion_rows(rowkeys.block_of(key), batch.now_ms * 1000))


def _upload_changed(
    batch: WriteBatch,
    objects: dict[bytes, VersionHistory],
    key: bytes,
    old: bytes | None,
    new: bytes | None,
) -> None:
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
                batch, objects, rowkeys.object_prefix(bucket, rowkeys.upload_name_of(key)), upload
            )
        batch.queue_tombstone(key)
    elif state is UploadState.COMPLETED:
        batch.cascade(bucket, upload, CascadeKind.COMPLETED, key)
        batch.queue_tombstone(key)


def _part_changed(batch: WriteBatch, key: bytes, old: bytes | None, new: bytes | None) -> None:
    """Keep only the newest row of a part number, and delete the others with their data.

    In a cluster the deletion waits until the newest row can no longer be aborted (see
    core/workers/table/cascade.py).
    """
    bucket = rowkeys.bucket_of(key)
    was = UploadPart.decode(old) if old else None
    now = UploadPart.decode(new) if new else None
    if was is None and now is not None and not _mark_data_done(batch, bucket, now.data, key):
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
        _part_changed(batch, key, old, b"")
