"""Changes a bucket's versioning state.

A write that is made while versioning is not enabled removes the key's null version. If it fails, it
may be in flight or on a single replica, and take effect much later. Once enabling is acknowledged,
such a write must not remove anything that clients can see. Enabling therefore has three steps:

1. The new state is written to a quorum of the bucket's replicas and then to the catalog. From then
   on, replicas reject writes that are based on the old state.
2. The replicas are flushed (see core/cluster/sync/flush.py). Every write that one of them accepted
   earlier has then taken effect, or never will.
3. A row records that the change is finished, so that a repeated request need not flush again.

The flush needs every replica, unless the bucket has no null version. A write that appears later
then has nothing to remove, because it never removes a version that has an id.

Object Lock makes versioning permanent by the same steps. Its flush always needs every replica,
because an interrupted deletion by version id could remove any version that is locked later.
"""

from __future__ import annotations

from dataclasses import replace

from garage_lite.core.cluster.sync.flush import BucketFlush, Failures
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.crdt import Lww
from garage_lite.core.errors import InvalidBucketState, NotAllowedHere, Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import BucketState, Versioning
from garage_lite.core.model.object_lock.configuration import PERMANENT_VERSIONING, is_permanent
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    bucket_state_row,
    enabling_row,
    in_bucket,
    object_prefix_of,
    timestamp_of,
)
from garage_lite.core.store.catalog.bucket_rows import bucket_update, stored_bucket
from garage_lite.core.store.catalog.transactions import write_edit
from garage_lite.core.table.schema import Update, View
from garage_lite.core.text.message import joined, said


async def set_versioning(
    tables: TableCoordinator, replicas: BucketFlush | None, bucket: BucketId, state: Versioning
) -> None:
    """See `Buckets.set_versioning`."""
    await tables.settings.fresh()
    known = stored_bucket(tables.latest(), bucket).versioning
    stored, is_enabling = await _read_state(tables, bucket)
    before = known.merge(stored)
    if state is Versioning.OFF and before.value != Versioning.OFF:
        raise NotAllowedHere("Versioning can be suspended, not switched off.")
    if not is_permanent(before):
        versioning = before.set(int(state), tables.next_timestamp())
    elif state is Versioning.ENABLED:
        versioning = before
    else:
        raise InvalidBucketState("Versioning can't be suspended in a bucket with Object Lock.")
    if state is not Versioning.ENABLED or replicas is None or tables.single_node:
        await _write(tables, bucket, versioning, [])
    elif is_enabling or known.value != state or before.value != state:
        await _enable(tables, replicas, bucket, versioning)


async def make_versioning_permanent(
    tables: TableCoordinator, replicas: BucketFlush | None, bucket: BucketId
) -> None:
    """Enable versioning for good. On return, every removal that does not check for locks has
    taken effect or never will. Raises Unavailable, naming the node, if a replica is missing."""
    versioning = PERMANENT_VERSIONING
    if replicas is None or tables.single_node:
        await _write(tables, bucket, versioning, [])
        return
    failures = await replicas.push(bucket, [bucket_update(stored_bucket(tables.durable(), bucket))])
    if failures:
        raise _lock_refusal("Object Lock cannot be enabled now", failures)
    await _write(tables, bucket, versioning, [_state_update(enabling_row(bucket), versioning)])
    failures = await replicas.flush(bucket, [_state_update(bucket_state_row(bucket), versioning)])
    if failures:
        raise _lock_refusal(
            "Versioning is now permanently enabled, but Object Lock is not enabled yet", failures
        )
    await tables.write(
        [_state_update(enabling_row(bucket), versioning.set(int(Versioning.OFF), 0))]
    )


async def _enable(
    tables: TableCoordinator, replicas: BucketFlush, bucket: BucketId, versioning: Lww[int]
) -> None:
    # Find a missing replica before anything is changed. Only then is the bucket scanned.
    failures = await replicas.push(bucket, [bucket_update(stored_bucket(tables.durable(), bucket))])
    if failures and await _has_null_version(tables, bucket):
        raise _refusal("Versioning cannot be enabled now", failures)
    await _write(tables, bucket, versioning, [_state_update(enabling_row(bucket), versioning)])
    failures = await replicas.flush(bucket, [_state_update(bucket_state_row(bucket), versioning)])
    if failures and await _has_null_version(tables, bucket):
        raise _refusal("Versioning is enabled for new writes, but is not safe yet", failures)
    finished = versioning.set(int(Versioning.OFF), 0)
    await tables.write([_state_update(enabling_row(bucket), finished)])


async def _write(
    tables: TableCoordinator, bucket_id: BucketId, versioning: Lww[int], more: list[Update]
) -> None:
    def edit(view: View, stamp: int) -> list[Update]:
        bucket = stored_bucket(view, bucket_id)
        return [bucket_update(replace(bucket, versioning=bucket.versioning.merge(versioning)))]

    # Write the state row first, so that replicas reject writers with the old state before any
    # writer acts on the new one.
    await tables.write([_state_update(bucket_state_row(bucket_id), versioning), *more])
    await write_edit(tables, edit)


def _state_update(row: bytes, versioning: Lww[int]) -> Update:
    return Update(row, BucketState(versioning).encode())


async def _read_state(tables: TableCoordinator, bucket: BucketId) -> tuple[Lww[int], bool]:
    """Return the state that the bucket's replicas have, and whether enabling is unfinished."""
    row = bucket_state_row(bucket)
    rows: dict[bytes, BucketState] = {}
    async for keys, values in tables.scan(row, after_prefix(row)):
        rows.update(zip(keys, map(BucketState.decode, values), strict=True))
    enabling = rows.get(enabling_row(bucket), BucketState()).versioning
    return rows.get(row, BucketState()).versioning, enabling.value == Versioning.ENABLED


async def _has_null_version(tables: TableCoordinator, bucket: BucketId) -> bool:
    start = in_bucket(Table.OBJECT, bucket)
    prefix, newer = b"", LiveVersionFilter()
    async for keys, values in tables.scan(start, after_prefix(start)):
        for key, value in zip(keys, values, strict=True):
            if object_prefix_of(key) != prefix:
                prefix, newer = object_prefix_of(key), LiveVersionFilter()
            version = ObjectVersion.decode(timestamp_of(key), value)
            if newer.admit(version) and version.null and not version.is_tombstone:
                return True
    return False


def _names(failures: Failures) -> str:
    return joined(
        (
            said(t"node {node.hex()[:16]} ({reason:message})")
            for node, reason in sorted(failures.items())
        ),
        "; ",
    )


def _lock_refusal(outcome: str, failures: Failures) -> Unavailable:
    return Unavailable(
        said(
            t"{outcome:message}: an interrupted deletion on {_names(failures):message} could still"
            t" remove a locked version. That node must connect and catch up, or its removal from"
            t" the layout must be complete. Then enable Object Lock again."
        )
    )


def _refusal(outcome: str, failures: Failures) -> Unavailable:
    nodes = _names(failures)
    return Unavailable(
        said(
            t"{outcome:message}: an interrupted write on {nodes:message} could still replace an"
            t" existing object. That node must connect and catch up, or its removal from the"
            t" layout must be complete. Then enable versioning again."
        )
    )
