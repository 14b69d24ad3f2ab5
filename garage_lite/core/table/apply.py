"""Computes the WAL record for a set of updates, including all derived changes.

This module is pure: it takes the updates, a view of the rows and the time, and returns the rows to
commit. A derived change is in the same record as the row that causes it, so a crash cannot separate
them. This module derives the changes of object versions, and triggers.py those of the other tables:

- A superseded version is deleted at once with its inline data. A cascade deletes its blocks or
  parts.
- A cascade deletes a thumbnail when its version is removed, or when it loses a merge.
- Pending data is marked done when it becomes part of a version or an upload. If the data was
  aborted earlier, the version or part is aborted too. The result is the same in either order of
  arrival.
- A cascade deletes removed pending data, the parts of a removed upload, the data of a replaced
  part, and the part rows of a completed upload.
- A block that loses its last live reference is queued for the resync worker, after the deletion
  delay.
- The counters of the bucket, and those of a K2V partition key, follow every change to the rows they
  count.
- The rows by which a pack lists its records follow every change to the location of a block.
- A tombstone, including a deleted K2V item, is queued for garbage collection.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from garage_lite.core.block.pack_index import location_rows
from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState
from garage_lite.core.model.counters import Counters, add_to_encoded
from garage_lite.core.model.objects import (
    ObjectVersion,
    Supersedes,
    VersionKind,
    decode_summary,
    live_versions,
    may_have_thumbnail,
    prunable_versions,
    thumbnail_of,
)
from garage_lite.core.model.rowkeys import (
    BUCKET_ID,
    OBJECT_PREFIX,
    TABLE_AT,
    TRAILING_ID,
    CascadeKind,
    Table,
    VersionTimestamp,
    counter_row,
    inline_row,
    pending_row,
    timestamp_of,
)
from garage_lite.core.model.uploads import UploadState
from garage_lite.core.table.cas import learn_from_version
from garage_lite.core.table.fences import fence_against
from garage_lite.core.table.schema import FIRST_LOCAL_TABLE, Change, Removal, Update, View, is_local
from garage_lite.core.table.specs import SPECS, SUFFIX_BYTES, merge_rows
from garage_lite.core.table.triggers import mark_data_done, mark_upload_completed
from garage_lite.core.table.version_history import VersionHistory
from garage_lite.core.table.write_batch import WriteBatch

_TRIGGERS: Final = {table: spec.trigger for table, spec in SPECS.items()}


def plan_changes(
    changes: Sequence[Change],
    view: View,
    now_ms: int,
    *,
    single_node: bool,
    decided: bool = False,
    is_low: bool = False,
) -> list[tuple[bytes, bytes | None]]:
    """Return the rows to commit for `changes`, or an empty list if nothing changes.

    A value of None deletes the row. `view` must be the writers' view. `single_node` means that no
    other node stores any of these rows. A row that conflicts with a local fence is skipped, unless
    a quorum has `decided` it. For `is_low`, see `WriteBatch`. Raises StorageFailed if a row cannot
    be read.
    """
    batch = WriteBatch(view, now_ms, single_node, is_low=is_low)
    if try_fast_path(batch, changes):
        return list(batch.rows.items())
    batch.rows.clear()
    batch.counters.clear()
    before: dict[bytes, bytes | None] = {}
    objects: dict[bytes, VersionHistory] = {}
    repeated: list[bytes] = []
    for change in changes:
        key = change.key
        if is_local(key):
            _set_local(batch, key, (change.value or None) if isinstance(change, Update) else None)
            continue
        if not (single_node or decided) and _is_fenced(batch, change):
            continue
        table = key[TABLE_AT]
        old = _old_object(batch, objects, key) if table == Table.OBJECT else batch.get(key)
        new = None if isinstance(change, Removal) else merge_rows(key, old, change.value)
        if table == Table.OBJECT and old and new and may_have_thumbnail(old):
            _drop_replaced_thumbnail(batch, change, old, new)
        if new != old:
            before.setdefault(key, old)
            batch.put(key, new, SUFFIX_BYTES.get(table, 0))
        elif new is not None and table == Table.OBJECT:
            repeated.append(key)
    for key in repeated:
        _object_repeated(batch, key)
    _derive(batch, before, objects)
    _set_counters(batch)
    return list(batch.rows.items())


def _set_counters(batch: WriteBatch) -> None:
    for bucket, change_of in batch.counters.items():
        if any(change_of):
            row = counter_row(bucket)
            batch.rows[row] = add_to_encoded(batch.view.get(row), change_of)


def _set_local(batch: WriteBatch, key: bytes, value: bytes | None) -> None:
    if key[TABLE_AT] == Table.BLOCK_LOCATION:
        batch.rows.update(location_rows(key, value, batch.get))
    batch.rows[key] = value


def _is_fenced(batch: WriteBatch, change: Change) -> bool:
    """Return whether the row must wait until a fence is resolved (see
    core/workers/table/abandoned_writes.py)."""
    if isinstance(change, Removal):
        return False
    fence = fence_against(change, batch.get)
    return fence is PendingState.FENCED or fence is UploadState.FENCED


def _drop_replaced_thumbnail(batch: WriteBatch, change: Change, old: bytes, new: bytes) -> None:
    """Delete the thumbnail of the stored row or of the update if the merged row has another."""
    assert isinstance(change, Update)
    key, stamp = change.key, timestamp_of(change.key)
    kept = ObjectVersion.decode(stamp, new).owned_ids
    for value in (old, change.value):
        thumbnail = thumbnail_of(ObjectVersion.decode(stamp, value).attributes)
        if thumbnail is not None and thumbnail.data not in kept:
            batch.cascade(rowkeys.bucket_of(key), thumbnail.data, CascadeKind.DATA, key)


def _old_object(
    batch: WriteBatch, objects: dict[bytes, VersionHistory], key: bytes
) -> bytes | None:
    return batch.rows[key] if key in batch.rows else _history_of(batch, objects, key).value(key)


def _history_of(
    batch: WriteBatch, objects: dict[bytes, VersionHistory], key: bytes
) -> VersionHistory:
    prefix = key[OBJECT_PREFIX]
    history = objects.get(prefix)
    if history is None:
        objects[prefix] = history = VersionHistory(batch.view, prefix)
    return history


def _derive(
    batch: WriteBatch,
    before: dict[bytes, bytes | None],
    objects: dict[bytes, VersionHistory],
) -> None:
    for key, old in before.items():
        trigger = _TRIGGERS.get(key[TABLE_AT])
        if trigger is not None:
            trigger(batch, key, old, batch.rows[key])
    for key in batch.aborted:
        _history_of(batch, objects, key).value(key)  # loads the version as it was before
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
    confirmed = now if batch.single_node else _confirmed_only(now)
    hidden = _hidden(confirmed, alive)
    hidden_before = _hidden(_confirmed_only(was), alive_before)  # It may date from a cluster.
    gone = {version.timestamp for version in prunable_versions(confirmed)}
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
        if version.timestamp not in stay and new_to_this:
            if version.id not in kept:
                batch.drop_data(bucket, version.kind, key)
            if (thumbnail := thumbnail_of(version.attributes)) is not None:
                batch.cascade(bucket, thumbnail.data, CascadeKind.DATA, key)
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


def _hidden(confirmed: list[ObjectVersion], alive: list[ObjectVersion]) -> set[VersionTimestamp]:
    """Return the versions that are removed only by versions that may still be aborted.

    They stay unchanged until those versions are confirmed or aborted (see
    core/workers/table/cascade.py). A hidden version may itself be unconfirmed.
    """
    kept = {version.timestamp for version in live_versions(confirmed)}
    return kept - {version.timestamp for version in alive}


def _confirmed_only(versions: list[ObjectVersion]) -> list[ObjectVersion]:
    """Return the versions, changed so that those that may still be aborted remove nothing."""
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
    inline = inline_row(rowkeys.bucket_of(key), version.id)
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
            is_collecting = version.aborted and marker  # See tombstones.py.
            became_tombstone = was is None or not (was.removed or is_collecting)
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


def _commit_version_data(batch: WriteBatch, key: bytes, version: ObjectVersion) -> ObjectVersion:
    """Mark the data of a newly received version as committed, so that it can no longer be aborted.

    If the data was already aborted, mark the version as aborted instead.
    """
    bucket = rowkeys.bucket_of(key)
    kept = True
    if version.kind is VersionKind.BLOCKS:
        kept = mark_data_done(batch, bucket, DataId(version.id), rowkeys.object_prefix_of(key))
    elif version.kind is VersionKind.MULTIPART:
        kept = mark_upload_completed(batch, bucket, key, version)
    if not kept and not version.aborted:
        version = version._replace(removed=True, aborted=True)
        batch.rows[key] = version.encode()
    return version


def try_fast_path(batch: WriteBatch, changes: Sequence[Change]) -> bool:
    """Fill an empty batch with the rows for `changes`.

    This handles nearly all PUTs and deletions without decoding whole versions. A write qualifies if
    it has one version for each of some keys in one bucket. Each must be the first of its key or
    supersede the only stored one, and the rows of its blocks must be new.
    tests/core/table/test_apply_fast.py checks that both paths give the same result.

    Return False if the write does not qualify; the caller must then discard the batch's rows and
    counters. Raises StorageFailed.
    """
    bucket = BucketId(b"")
    seen_prefixes: set[bytes] = set()
    with_blocks: list[bytes] = []
    expected_inline_key = None
    added_objects = added_bytes = 0
    for change in changes:
        if not isinstance(change, Update):
            return False
        key, value = change
        if key == expected_inline_key:
            batch.rows[key] = value
            expected_inline_key = None
            continue
        if key[TABLE_AT] >= FIRST_LOCAL_TABLE:
            _set_local(batch, key, value or None)
            continue
        if key[TABLE_AT] != Table.OBJECT:
            if not _try_new_data_row(batch, key, value):
                return False
            continue

        prefix = key[OBJECT_PREFIX]
        bucket = bucket or BucketId(key[BUCKET_ID])
        if key[BUCKET_ID] != bucket or prefix in seen_prefixes:
            return False
        seen_prefixes.add(prefix)
        batch.rows[key] = value
        kind, size, supersedes = decode_summary(value)
        added_bytes += size
        if kind is VersionKind.INLINE:
            added_objects += 1
            expected_inline_key = inline_row(bucket, timestamp_of(key).id)
        elif kind is VersionKind.BLOCKS:
            added_objects += 1
            with_blocks.append(key)
        elif kind is not VersionKind.DELETE_MARKER:
            return False  # It has parts, is removed, replaces another or was decided by Paxos.
        elif supersedes is Supersedes.ALL:
            batch.queue_tombstone(key)

        if stored := batch.view.with_prefix(prefix, 2):
            old = _superseded_version(stored, key, kind, supersedes, single_node=batch.single_node)
            if old is None:
                return False
            batch.drop_data(bucket, old.kind, old.key)
            batch.rows[old.key] = None
            added_bytes -= old.size
            if old.kind is not VersionKind.DELETE_MARKER:
                added_objects -= 1

    for key in with_blocks:
        if not _try_mark_done(batch, bucket, key):
            return False
    _count_objects(batch, bucket, added_objects, added_bytes)
    return True


@dataclass(slots=True)
class _StoredVersion:
    key: bytes
    kind: VersionKind
    size: int


def _superseded_version(
    stored: Sequence[tuple[bytes, bytes]],
    new_key: bytes,
    new_kind: VersionKind,
    supersedes: Supersedes,
    *,
    single_node: bool,
) -> _StoredVersion | None:
    """Return an object's only stored version if a new one allows its removal, with all its data.

    `stored` has the object's first one or two rows. None leaves the decision to the full path.
    """
    if new_kind is VersionKind.BLOCKS and not single_node:
        return None  # The new version may still be aborted, and then supersedes nothing.
    old_key, old_value = stored[0]
    old_kind, old_size, old_supersedes = decode_summary(old_value)
    if len(stored) > 1 or supersedes is not Supersedes.ALL:
        return None
    if old_kind is None:
        return None  # For example, it is removed, replaces another or was decided by Paxos.
    is_older = old_key > new_key  # Newer versions sort first.
    shares_data = old_key[TRAILING_ID] == new_key[TRAILING_ID]
    if not is_older or shares_data:
        return None
    if old_supersedes is Supersedes.NONE:
        return None  # A version that supersedes nothing has a version id, and stays.
    if may_have_thumbnail(old_value):
        return None  # Only the full path deletes thumbnails.
    return _StoredVersion(old_key, old_kind, old_size)


def _count_objects(batch: WriteBatch, bucket: BucketId, objects: int, total_bytes: int) -> None:
    """Set the counter rows, which also reflect the batch's pending rows."""
    if batch.counters:
        batch.count(bucket, Counters(objects, total_bytes))
        _set_counters(batch)
    elif objects or total_bytes:
        row = counter_row(bucket)
        batch.rows[row] = add_to_encoded(batch.view.get(row), (objects, total_bytes))


def _try_new_data_row(batch: WriteBatch, key: bytes, value: bytes) -> bool:
    """Add a new page, block reference or pending row of data that is being written."""
    table = key[TABLE_AT]
    if table == Table.BLOCK_REF:
        is_plain = not BlockRef.decode(value).deleted
    elif table == Table.PAGE:
        is_plain = bool(value) and (
            batch.single_node
            or _is_writing(batch.get(pending_row(rowkeys.bucket_of(key), rowkeys.data_id_of(key))))
        )
    elif is_plain := table == Table.PENDING and _is_writing(value):
        batch.count(rowkeys.bucket_of(key), Counters(pending=1))
    if not is_plain or batch.get(key) is not None:
        return False
    batch.rows[key] = value
    return True


def _try_mark_done(batch: WriteBatch, bucket: BucketId, key: bytes) -> bool:
    """Commit the data of the new version in row `key`, unless it is fenced, aborted or done."""
    data = DataId(timestamp_of(key).id)
    pending = batch.get(pending_row(bucket, data))
    if pending is None and batch.single_node:
        return True
    return _is_writing(pending) and mark_data_done(batch, bucket, data, key[OBJECT_PREFIX])


def _is_writing(pending: bytes | None) -> bool:
    """Return whether the pending row, if there is one, is in its first state."""
    return pending is None or Pending.decode(pending).state is PendingState.WRITING
