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
from garage_lite.core.ids import BlockHash, BucketId, DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState
from garage_lite.core.model.counters import Counters, counted_on
from garage_lite.core.model.k2v import Counts, Item, counts_of
from garage_lite.core.model.objects import Floor, Kind, ObjectVersion, below_floor, survivors
from garage_lite.core.model.rowkeys import (
    CascadeKind,
    Stamp,
    Table,
    k2v_counter_row,
    k2v_prefix_of,
    stamp_of,
)
from garage_lite.core.model.uploads import Completed, Part, Upload, UploadState
from garage_lite.core.table.apply_fast import plan_plainly
from garage_lite.core.table.cas import met_by_ballot
from garage_lite.core.table.fences import fence_against
from garage_lite.core.table.schema import Change, Removal, Update, View, is_local, merge_rows
from garage_lite.core.table.version_history import History
from garage_lite.core.table.write_batch import Plan


def k2v_item_changed(plan: Plan, key: bytes, old: bytes | None, new: bytes | None) -> None:
    """Add the derived changes for a K2V item whose row became `new` (None if it was dropped).

    A deleted item is kept until every replica has the deletion, and equally long on a single node.
    A client that read the item earlier then writes after the deletion, not concurrently with it.
    """
    before, after = _counts(old), _counts(new)
    if before != after:
        row = k2v_counter_row(k2v_prefix_of(key))
        stored = plan.get(row)
        counted = Counts() if stored is None else Counts.decode(stored)
        total = counted.plus(after.minus(before))
        plan.rows[row] = total.encode() if any(total) else None
    if new is not None and Item.decode(new).deleted:
        plan.forget_later(key)


def _counts(row: bytes | None) -> Counts:
    return Counts() if row is None else counts_of(Item.decode(row))


def plan_changes(
    changes: Sequence[Change],
    view: View,
    now_ms: int,
    *,
    alone: bool,
    decided: bool = False,
) -> list[tuple[bytes, bytes | None]]:
    """Return the rows to commit for `changes`, or an empty list if nothing changes.

    A value of None deletes the row. `view` must be the writers' view. `single_node` means that no
    other node stores any of these rows. A row that conflicts with a local fence is skipped, unless
    a quorum has `decided` it. Raises StorageFailed if a row cannot be read.
    """
    plan = Plan(view, now_ms, alone)
    if plan_plainly(plan, changes):
        return list(plan.rows.items())
    plan.rows.clear()
    before: dict[bytes, bytes | None] = {}
    objects: dict[bytes, History] = {}
    repeated: list[bytes] = []
    for change in changes:
        key = change.key
        if is_local(key):
            plan.rows[key] = (change.value or None) if isinstance(change, Update) else None
            continue
        if not (alone or decided) and _is_fenced(plan, change):
            continue
        old = _old_object(plan, objects, key) if key[0] == Table.OBJECT else plan.get(key)
        new = None if isinstance(change, Removal) else merge_rows(key, old, change.value)
        if new != old:
            before.setdefault(key, old)
            plan.put(key, new)
        elif new is not None and key[0] == Table.OBJECT:
            repeated.append(key)
    for key in repeated:
        _object_repeated(plan, key)
    _derive(plan, before, objects)
    for bucket, change_of in plan.counters.items():
        if any(change_of):
            row = rowkeys.counter_row(bucket)
            plan.rows[row] = counted_on(view.get(row), change_of)
    return list(plan.rows.items())


def _is_fenced(plan: Plan, change: Change) -> bool:
    """Return whether the row must wait until a fence is resolved (see
    core/workers/table/abandoned_writes.py)."""
    if isinstance(change, Removal):
        return False
    fence = fence_against(change, plan.get)
    return fence is PendingState.FENCED or fence is UploadState.FENCED


def _old_object(plan: Plan, objects: dict[bytes, History], key: bytes) -> bytes | None:
    if key in plan.rows:
        return plan.rows[key]
    prefix = key[: -rowkeys.STAMP_BYTES]
    history = objects.get(prefix)
    if history is None:
        objects[prefix] = history = History(plan.view, prefix)
    return history.value(key)


def _derive(
    plan: Plan,
    before: dict[bytes, bytes | None],
    objects: dict[bytes, History],
) -> None:
    for key, old in before.items():
        table = key[0]
        new = plan.rows[key]
        if table == Table.PENDING:
            _pending_changed(plan, objects, key, old, new)
        elif table == Table.BLOCK_REF:
            _block_ref_changed(plan, key, old, new)
        elif table == Table.UPLOAD:
            _upload_changed(plan, objects, key, old, new)
        elif table == Table.PART:
            _part_changed(plan, key, old, new)
        elif table == Table.PAGE:
            _page_changed(plan, key, new)
        elif table == Table.K2V_ITEM:
            k2v_item_changed(plan, key, old, new)
        elif table == Table.PART_LIST and not new:
            plan.end(key)
    for prefix, history in objects.items():
        changed = plan.by_prefix.get(prefix)
        if changed:
            _object_changed(plan, history, changed)


def _object_changed(plan: Plan, history: History, changed: Sequence[bytes]) -> None:
    """Prune superseded versions, delete the data of removed versions, and update the counters."""
    bucket = BucketId(history.prefix[2:34])
    changes = {key: _decoded(key, plan.rows[key]) for key in changed}
    for key, version in changes.items():
        if version is not None and key not in history.versions:
            plan.rows.update(met_by_ballot(plan.get, history.prefix, key, version))
            changes[key] = _with_its_data(plan, key, version)
    if len(changes) == 1 and history.is_empty:
        ((key, new),) = changes.items()
        if new is not None and not (new.removed or new.void):
            plan.count(bucket, Counters(_has_object([new]), new.size))
            if new.is_tombstone:
                plan.forget_later(key)
            return
    _read_what_depends(history, changes)
    rows_was = sorted(history.versions.items())  # newest first
    rows_now = sorted(_joined(history.versions, changes).items())
    was, now = [v for _, v in rows_was], [v for _, v in rows_now]
    alive_before, alive = survivors(was), survivors(now)
    left = _pruned(plan, bucket, changes, rows_was, rows_now, alive_before, alive)
    _forget_later(plan, left, dict(rows_was))
    if not history.complete or max(len(was), len(left)) > history.top:
        _bury(plan, history, history.buried(rows_was), history.buried(left))
    plan.count(
        bucket,
        Counters(
            objects=_has_object(alive) - _has_object(alive_before),
            total_bytes=sum([v.size for v in alive]) - sum([v.size for v in alive_before]),
        ),
    )


def _pruned(
    plan: Plan,
    bucket: BucketId,
    changes: Mapping[bytes, ObjectVersion | None],
    rows_was: Sequence[tuple[bytes, ObjectVersion]],
    rows_now: Sequence[tuple[bytes, ObjectVersion]],
    alive_before: list[ObjectVersion],
    alive: list[ObjectVersion],
) -> list[tuple[bytes, ObjectVersion]]:
    """Delete the superseded versions of a key and return the remaining rows, newest first."""
    was, now = [v for _, v in rows_was], [v for _, v in rows_now]
    hidden, hidden_before = _hidden(plan, now, alive), _hidden(plan, was, alive_before)
    gone = {version.stamp for version in below_floor(_for_sure(plan, now))}
    stay = {version.stamp for version in alive}
    kept = {version.id for version in alive}
    dropped = {v.stamp for v in was} - {v.stamp for v in alive_before} - hidden_before
    left: list[tuple[bytes, ObjectVersion]] = []
    for key, version in rows_now:
        if version.stamp in hidden:
            if version.stamp not in hidden_before:
                plan.cascade(bucket, version.id, CascadeKind.SETTLE, key)
            left.append((key, version))
            continue
        new_to_this = key in changes or version.stamp not in dropped
        if version.stamp not in stay and new_to_this and version.id not in kept:
            plan.drop_data(bucket, version.kind, key)
        if version.stamp in gone:
            plan.rows[key] = None
            continue
        if version.stamp not in stay and not version.removed:
            # Its data is already deleted, and the row that removed it may be garbage-collected
            # first.
            version = version._replace(removed=True)
            plan.rows[key] = version.encode()
        left.append((key, version))
    return left


def _hidden(plan: Plan, versions: list[ObjectVersion], alive: list[ObjectVersion]) -> set[Stamp]:
    """Return the versions that are removed only by versions that may still be aborted.

    They stay unchanged until those versions are confirmed or aborted (see
    core/workers/table/cascade.py). A hidden version may itself be unconfirmed.
    """
    sure = survivors(_for_sure(plan, versions))
    return {version.stamp for version in sure} - {version.stamp for version in alive}


def _for_sure(plan: Plan, versions: list[ObjectVersion]) -> list[ObjectVersion]:
    """Return the versions, changed so that those that may still be aborted remove nothing."""
    if plan.alone:
        return versions
    return [
        version._replace(floor=Floor.NONE, replaces=None) if version.may_be_void else version
        for version in versions
    ]


def _object_repeated(plan: Plan, key: bytes) -> None:
    """Discard inline data that arrives again with a version that has since been removed.

    The data is kept if another version uses it: a replacement has the same id as the version it
    replaces.
    """
    version = _decoded(key, plan.get(key))
    if version is None or not version.removed or version.kind is not Kind.INLINE:
        return
    inline = rowkeys.inline_row(BucketId(key[2:34]), version.id)
    changed = plan.by_prefix.get(key[: -rowkeys.STAMP_BYTES], ())
    if plan.view.get(inline) is None and all(stamp_of(one).id != version.id for one in changed):
        plan.rows[inline] = None


def _read_what_depends(history: History, changes: dict[bytes, ObjectVersion | None]) -> None:
    """Load into `history` the current version and all rows that the changes affect."""
    if history.complete:
        return
    for key, now in changes.items():
        was = history.versions.get(key)
        floor = now.floor if now is not None else Floor.NONE
        prunes = was is None or was.floor < floor or (now is not None and _settles(was, now))
        raised = floor if prunes else Floor.NONE
        if raised is Floor.ALL:
            history.read_all()
        elif raised is Floor.NULL or now is None or not history.reaches(key):
            history.read_buried()
        if now is not None and now.replaces is not None:
            _read_replaced(history, now.replaces)

    def knows_current() -> bool:
        """Return whether the current version is known both before and after the changes, with no
        unread rows above it."""
        for versions in (history.versions, _joined(history.versions, changes)):
            alive = survivors([version for _, version in sorted(versions.items())])
            if not alive or not history.reaches(rowkeys.object_row(history.prefix, alive[0].stamp)):
                return False
        return True

    history.read_until(knows_current)


def _read_replaced(history: History, stamp: Stamp) -> None:
    """Load the versions that a replaced version superseded, because they become visible again."""
    row = rowkeys.object_row(history.prefix, stamp)
    if history.value(row) is None:
        return
    floor = history.versions[row].floor
    if floor is Floor.ALL:
        history.read_all()
    elif floor is Floor.NULL:
        history.read_buried()


def _settles(was: ObjectVersion, now: ObjectVersion) -> bool:
    return was.may_be_void and not now.may_be_void


def _decoded(key: bytes, value: bytes | None) -> ObjectVersion | None:
    return None if value is None else ObjectVersion.decode(stamp_of(key), value)


def _joined(
    versions: Mapping[bytes, ObjectVersion], changes: Mapping[bytes, ObjectVersion | None]
) -> dict[bytes, ObjectVersion]:
    joined = {**versions, **changes}
    return {key: version for key, version in joined.items() if version is not None}


def _has_object(alive: list[ObjectVersion]) -> bool:
    return bool(alive) and alive[0].has_data


def _forget_later(
    plan: Plan, left: list[tuple[bytes, ObjectVersion]], before: Mapping[bytes, ObjectVersion]
) -> None:
    """Queue the rows that have just become tombstones for garbage collection."""
    alone = len(left) == 1
    for key, version in left:
        if key not in plan.rows:
            continue
        was = before.get(key)
        marker = not version.has_data and version.floor is Floor.ALL
        if version.removed:
            news = was is None or not was.removed
        else:
            news = marker and alone and (was is None or len(before) > 1)
        if news:
            plan.forget_later(key)


def _bury(plan: Plan, history: History, before: set[bytes], after: set[bytes]) -> None:
    plan.rows.update(dict.fromkeys(history.stale))
    plan.rows.update({rowkeys.buried_row(key): None for key in before - after})
    plan.rows.update({rowkeys.buried_row(key): b"\x01" for key in after - before})


# --- pending data, uploads and parts


def _with_its_data(plan: Plan, key: bytes, version: ObjectVersion) -> ObjectVersion:
    """Mark the data of a newly received version as committed, so that it can no longer be aborted.

    If the data was already aborted, mark the version as aborted instead.
    """
    bucket = BucketId(key[2:34])
    kept = True
    if version.kind is Kind.BLOCKS:
        kept = _done(plan, bucket, DataId(version.id), key[: -rowkeys.STAMP_BYTES])
    elif version.kind is Kind.MULTIPART:
        kept = _completed(plan, bucket, key, version)
    if not kept and not version.void:
        version = version._replace(removed=True, void=True)
        plan.rows[key] = version.encode()
    return version


def _done(plan: Plan, bucket: BucketId, data: DataId, owner: bytes) -> bool:
    """Mark pending data as part of `owner`, an object prefix or the key of a part row.

    Return False if the data was already aborted.
    """
    row = rowkeys.pending_row(bucket, data)
    old = plan.get(row)
    if old is not None and Pending.decode(old).state is PendingState.REMOVED:
        return False
    if old is not None or not plan.alone:
        new = Pending.done(owner).encode()
        if new != old:
            plan.rows[row] = new
            _pending_changed(plan, {}, row, old, new)
    return True


def _completed(plan: Plan, bucket: BucketId, key: bytes, version: ObjectVersion) -> bool:
    """Mark an upload as completed by the version in row `key`. Return False if it was aborted."""
    row = rowkeys.upload_row(bucket, rowkeys.object_name_of(key), stamp_of(key).id)
    old = plan.get(row)
    state = UploadState.OPEN if old is None else Upload.decode(old).state
    if state < UploadState.COMPLETED and not plan.alone:
        upload = Upload(UploadState.OPEN, 0, "") if old is None else Upload.decode(old)
        became = Completed(
            version.etag, version.parts, b"", version.meta.checksum, version.mtime_ms, version.stamp
        )
        new = replace(upload, state=UploadState.COMPLETED, completed=became).encode()
        plan.rows[row] = new
        _upload_changed(plan, {}, row, old, new)
    return state is not UploadState.REMOVED


def _void(plan: Plan, objects: dict[bytes, History], prefix: bytes, id_: bytes) -> None:
    """Abort the version with this id. It never reached a quorum, and its data has been removed."""
    history = objects.setdefault(prefix, History(plan.view, prefix))
    for key, _ in plan.view.with_prefix(prefix):
        if stamp_of(key).id == id_ and (value := history.value(key)) is not None:
            version = ObjectVersion.decode(stamp_of(key), value)
            plan.put(key, version._replace(removed=True, void=True).encode())


def _pending_changed(
    plan: Plan,
    objects: dict[bytes, History],
    key: bytes,
    old: bytes | None,
    new: bytes | None,
) -> None:
    bucket, data = BucketId(key[2:34]), DataId(key[34:])
    was = None if old is None else Pending.decode(old)
    now = None if new is None else Pending.decode(new)
    if now is not None and now.state is PendingState.REMOVED:
        plan.cascade(bucket, data, CascadeKind.DATA, key)
        if was is not None and was.owner:
            if was.owner[0] == Table.PART:
                _void_part(plan, was.owner)
            else:
                _void(plan, objects, was.owner, data)
    if now is not None and now.state is PendingState.FENCED:
        plan.cascade(bucket, data, CascadeKind.FENCE, key)
    if now is not None and now.state >= PendingState.DONE:
        plan.end(key)
    plan.count(bucket, Counters(pending=_is_open(now) - _is_open(was)))


def _is_open(pending: Pending | None) -> bool:
    return pending is not None and pending.state < PendingState.DONE


def _page_changed(plan: Plan, key: bytes, new: bytes | None) -> None:
    if not new:
        plan.end(key)
    elif not plan.alone:
        row = rowkeys.pending_row(BucketId(key[2:34]), DataId(key[34:50]))
        pending = plan.get(row)
        if pending is not None and Pending.decode(pending).state is PendingState.REMOVED:
            plan.cascade(BucketId(key[2:34]), DataId(key[34:50]), CascadeKind.DATA, row)


def _block_ref_changed(plan: Plan, key: bytes, old: bytes | None, new: bytes | None) -> None:
    """Queue the block for resync if a deletion leaves it without live references.

    This includes the deletion of a reference that this node never stored: the block file may have
    arrived while a crash lost the reference.
    """
    was_deleted = old is not None and BlockRef.decode(old).deleted
    deleted = new is None or BlockRef.decode(new).deleted
    if not deleted:
        return
    if new is not None:
        plan.forget_later(key)
    if not was_deleted and not any(
        not BlockRef.decode(value).deleted
        for _, value in plan.siblings(key[:-16], plan.view.with_prefix(key[:-16]))
    ):
        plan.rows.update(deletion_rows(BlockHash(key[2:-16]), plan.now_ms * 1000))


def _upload_changed(
    plan: Plan,
    objects: dict[bytes, History],
    key: bytes,
    old: bytes | None,
    new: bytes | None,
) -> None:
    bucket = BucketId(key[2:34])
    upload = rowkeys.upload_id_of(key)
    was = None if old is None else Upload.decode(old).state
    was_open = was is not None and was <= UploadState.FENCED
    state = Upload.decode(new).state if new is not None else UploadState.REMOVED
    plan.count(bucket, Counters(uploads=(state <= UploadState.FENCED) - was_open))
    if new is None:
        return
    if state is UploadState.FENCED:
        plan.cascade(bucket, upload, CascadeKind.FENCE, key)
    elif state is UploadState.REMOVED:
        plan.cascade(bucket, upload, CascadeKind.UPLOAD, key)
        if was is UploadState.COMPLETED:
            _void(plan, objects, rowkeys.object_prefix(bucket, rowkeys.upload_name_of(key)), upload)
        plan.forget_later(key)
    elif state is UploadState.COMPLETED:
        plan.cascade(bucket, upload, CascadeKind.COMPLETED, key)
        plan.forget_later(key)


def _part_changed(plan: Plan, key: bytes, old: bytes | None, new: bytes | None) -> None:
    """Keep only the newest row of a part number, and delete the others with their data.

    In a cluster the deletion waits until the newest row can no longer be aborted (see
    core/workers/table/cascade.py).
    """
    bucket = BucketId(key[2:34])
    was = Part.decode(old) if old else None
    now = Part.decode(new) if new else None
    if was is None and now is not None and not _done(plan, bucket, now.data, key):
        plan.rows[key] = b""
        now = None
    if now is None:
        if was is not None:
            plan.count(bucket, Counters(parts=-1, part_bytes=-was.size))
        if plan.rows[key] is not None:
            plan.end(key)
        return
    number_prefix = key[: -rowkeys.STAMP_BYTES]
    rows = {
        row: value
        for keys, values in plan.view.scan(number_prefix, rowkeys.after_prefix(number_prefix))
        for row, value in zip(keys, values, strict=True)
    }
    rows[key] = plan.rows[key] or b""
    if was is None:
        plan.count(bucket, Counters(parts=1, part_bytes=now.size))
    newest = min(row for row, value in rows.items() if value)
    for row in rows:
        if row != newest and rows[row]:
            replaced = Part.decode(rows[row])
            plan.cascade(bucket, replaced.data, CascadeKind.DATA, newest)
            if plan.alone:
                plan.rows[row] = None
                plan.count(bucket, Counters(parts=-1, part_bytes=-replaced.size))


def _void_part(plan: Plan, key: bytes) -> None:
    old = plan.get(key)
    if old:
        plan.rows[key] = b""
        _part_changed(plan, key, old, b"")
