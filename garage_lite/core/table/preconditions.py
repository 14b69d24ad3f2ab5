"""Preconditions that are sent with a write and checked by each replica. Pure.

A replica evaluates them on its own rows and applies the write in one atomic step. If one fails, the
replica returns the error and applies nothing. Of two mutually exclusive writes, at most one can
therefore reach a quorum.

A replica that does not have the row in question cannot reject the write. A Paxos proposal that it
has accepted counts as present while its outcome is unknown, because it may already be chosen.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from garage_lite.core.errors import (
    BucketClosing,
    NoSuchBucket,
    NoSuchUpload,
    OperationAborted,
    Unavailable,
    Undecided,
    VersioningChanged,
)
from garage_lite.core.ids import BucketId
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.buckets import DELETION_ID_BYTES, Bucket, BucketState, DeletionPhase
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    bucket_prefix_of,
    bucket_state_row,
    catalog_row,
    part_identity_of,
    rest_of,
    timestamp_of,
    trailing_id_of,
    undecided_row,
)
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.table.schema import View


class PreconditionKind(IntEnum):
    """The condition that the row at `Precondition.key` must satisfy."""

    BUCKET_EXISTS = 1
    """The bucket is neither deleted nor being deleted. Fails with NoSuchBucket or BucketClosing."""
    NOT_ABORTED = 2
    """The pending data is neither fenced nor removed. Fails with Unavailable."""
    NOT_DONE = 3
    """The pending data has not become part of a version or upload. Fails with OperationAborted."""
    UPLOAD_OPEN = 4
    """The upload accepts parts and may be completed. Fails with NoSuchUpload."""
    NOT_COMPLETED = 5
    """The upload has not been completed. Fails with NoSuchUpload."""
    NOT_REPLACED = 6
    """No part under the prefix is newer than the part of the same number in `Precondition.value`,
    which concatenates `_PART_BYTES` bytes of each part row's key. Fails with OperationAborted."""
    COMPLETABLE = 7
    """The upload is open, or was completed as the version whose timestamp (as text) is
    `Precondition.value`. That version may be written again. Fails with NoSuchUpload."""
    NO_PART_LISTS = 8
    """No part lists exist under the prefix, so the upload has not been completed. Fails with
    NoSuchUpload."""
    VERSIONING_KNOWN = 9
    """The bucket's versioning has not changed since the state that the writer acts on.
    `Precondition.value` is that state's timestamp (microseconds, 8 bytes). Fails with
    VersioningChanged."""
    NOT_IN_DELETION_PHASE = 10
    """The bucket is not deleted, and a given deletion attempt is in none of the given phases.
    `Precondition.value` is the attempt's id followed by one byte per phase. Fails with NoSuchBucket
    or OperationAborted."""
    VERSION_INCLUDED = 11
    """Always holds, and makes an acceptor include this object row in its promise."""


_BUCKET_KINDS: Final = (PreconditionKind.BUCKET_EXISTS, PreconditionKind.NOT_IN_DELETION_PHASE)
_NOT_COMMITTED_KINDS: Final = (
    PreconditionKind.NOT_DONE,
    PreconditionKind.NOT_COMPLETED,
    PreconditionKind.NO_PART_LISTS,
)
"""Preconditions that pending data or an upload has not become a version. Their keys end with its
id."""


class Precondition(NamedTuple):
    kind: PreconditionKind
    key: bytes
    value: bytes = b""


Checks = tuple[Precondition, ...]
"""Preconditions in a hashable form."""


def check_all(checks: Sequence[Precondition], view: View, *, single_node: bool) -> None:
    """Raise the error of the first precondition that fails.

    `single_node` means that this is the only replica, so a row that is missing here does not exist.
    """
    for check in checks:
        if check.kind is PreconditionKind.VERSIONING_KNOWN:
            _check_versioning(check, view)
        elif check.kind is PreconditionKind.NOT_REPLACED:
            _check_parts(check, view)
        elif check.kind is PreconditionKind.NO_PART_LISTS:
            if any(any(values) for _, values in view.scan(check.key, after_prefix(check.key))):
                raise NoSuchUpload
        elif check.kind is not PreconditionKind.VERSION_INCLUDED:
            _check_row(check, view.get(check.key), single_node)
        if not single_node and check.kind in _NOT_COMMITTED_KINDS and is_undecided(check.key, view):
            raise Undecided


def is_undecided(key: bytes, view: View) -> bool:
    """Return whether an undecided Paxos proposal would turn the data or upload into a version.

    Such a proposal may already be chosen. `key` must end with the id of the data or upload.
    """
    id_, start = trailing_id_of(key), undecided_row(bucket_prefix_of(key))
    batches = view.scan(start, after_prefix(start))
    return any(timestamp_of(undecided).id == id_ for keys, _ in batches for undecided in keys)


def _check_row(check: Precondition, row: bytes | None, single_node: bool) -> None:
    """Raise the error of a precondition on a single row, unless `row` satisfies it."""
    # In a cluster, a missing row proves nothing, because it may not have arrived here yet.
    is_gone = row is None and single_node
    if check.kind in _BUCKET_KINDS:
        if row:
            _check_bucket(check, _bucket(BucketId(rest_of(check.key)), row))
        elif single_node:
            raise NoSuchBucket
    elif check.kind is PreconditionKind.NOT_ABORTED:
        if is_gone or (row and Pending.decode(row).state in _ABORTED_STATES):
            raise Unavailable("this upload took too long and was aborted")
    elif check.kind is PreconditionKind.NOT_DONE:
        if row and Pending.decode(row).state is PendingState.DONE:
            raise OperationAborted
    elif is_gone or (row and not _upload_satisfies(check, Upload.decode(row))):
        raise NoSuchUpload


def _check_versioning(check: Precondition, view: View) -> None:
    """Check both the bucket state row and the bucket row, since either may have arrived first."""
    if _is_changed(check, view.get(check.key), view.get(_BUCKETS + rest_of(check.key))):
        raise VersioningChanged


@functools.lru_cache(maxsize=16)
def _is_changed(check: Precondition, state: bytes | None, row: bytes | None) -> bool:
    known_us = int.from_bytes(check.value, "big")
    if state and BucketState.decode(state).versioning.timestamp_us > known_us:
        return True
    return bool(
        row and _bucket(BucketId(rest_of(check.key)), row).versioning.timestamp_us > known_us
    )


@functools.lru_cache(maxsize=16)
def _bucket(bucket: BucketId, row: bytes) -> Bucket:
    """Decode a bucket row. The result is cached because every write in a cluster needs it."""
    return Bucket.decode(bucket, row)


def _check_bucket(check: Precondition, bucket: Bucket) -> None:
    """Raise the error of BUCKET_EXISTS or NOT_IN_DELETION_PHASE, unless the bucket satisfies it."""
    if bucket.deleted:
        raise NoSuchBucket
    if not bucket.deletion_attempts:
        return
    if check.kind is PreconditionKind.BUCKET_EXISTS:
        if bucket.active_deletions:
            raise BucketClosing
        return
    checked_attempt = check.value[:DELETION_ID_BYTES]
    forbidden_phases = check.value[DELETION_ID_BYTES:]
    for attempt, phase in bucket.deletion_attempts:
        if attempt == checked_attempt and phase in forbidden_phases:
            raise OperationAborted


def _upload_satisfies(check: Precondition, upload: Upload) -> bool:
    """Return whether an upload satisfies NOT_COMPLETED, COMPLETABLE or UPLOAD_OPEN."""
    is_completed = upload.state is UploadState.COMPLETED
    if check.kind is PreconditionKind.NOT_COMPLETED:
        return not is_completed
    if check.kind is PreconditionKind.COMPLETABLE and is_completed and upload.completed is not None:
        # Only the version that has completed the upload may be written again.
        return upload.completed.timestamp.text.encode() == check.value
    return upload.state is UploadState.OPEN


def _check_parts(check: Precondition, view: View) -> None:
    if next(_replaced_parts(check, view), None) is not None:
        raise OperationAborted


def _replaced_parts(check: Precondition, view: View) -> Iterator[bytes]:
    """Yield the identity of a part that NOT_REPLACED lists, once for each newer row of it."""
    ends = check.value
    listed = {
        ends[at : at + 2]: ends[at : at + _PART_BYTES] for at in range(0, len(ends), _PART_BYTES)
    }
    for end, value in _part_rows(check, view):
        # The newest row of a part number sorts first.
        if value and end < listed.get(end[:2], b""):
            yield listed[end[:2]]


def _part_rows(check: Precondition, view: View) -> Iterator[tuple[bytes, bytes]]:
    for keys, values in view.scan(check.key, after_prefix(check.key)):
        yield from zip(map(part_identity_of, keys), values, strict=True)


def lists_removed_part(checks: Sequence[Precondition], view: View) -> bool:
    """Return whether NOT_REPLACED lists a replaced part whose row is a tombstone.

    That tombstone is written once a quorum excludes the completion, and before the part's data is
    deleted. One replica that has it can therefore reject the completion for all.
    """
    for check in checks:
        if check.kind is PreconditionKind.NOT_REPLACED:
            replaced = set(_replaced_parts(check, view))
            if any(not value and end in replaced for end, value in _part_rows(check, view)):
                return True
    return False


_PART_BYTES: Final = 12
"""Bytes that identify a part row: its number, its clock value, and enough of its id to distinguish
two parts written in the same microsecond. A proposal may store 10,000 of them."""
_BUCKETS: Final = catalog_row(Table.BUCKET, b"")
_ABORTED_STATES = (PendingState.FENCED, PendingState.REMOVED)


@functools.lru_cache(maxsize=64)
def bucket_exists(bucket: BucketId) -> Precondition:
    return Precondition(PreconditionKind.BUCKET_EXISTS, catalog_row(Table.BUCKET, bucket))


def not_in_deletion_phase(bucket: BucketId, attempt: bytes, *states: DeletionPhase) -> Precondition:
    """Return the precondition for the write that decides the outcome of a bucket deletion
    attempt."""
    return bucket_exists(bucket)._replace(
        kind=PreconditionKind.NOT_IN_DELETION_PHASE, value=attempt + bytes(states)
    )


def versioning_known(bucket: Bucket) -> Precondition:
    """Return the precondition for a write that removes versions based on the bucket's
    versioning."""
    return _versioning_known(bucket.id, bucket.versioning.timestamp_us)


@functools.lru_cache(maxsize=64)
def _versioning_known(bucket: BucketId, known_us: int) -> Precondition:
    return Precondition(
        PreconditionKind.VERSIONING_KNOWN, bucket_state_row(bucket), known_us.to_bytes(8, "big")
    )


def version_included(row: bytes) -> Precondition:
    return Precondition(PreconditionKind.VERSION_INCLUDED, row)


def parts_not_replaced(prefix: bytes, part_rows: Iterable[bytes]) -> Precondition:
    """Return the precondition that no part in `part_rows` (one row key per number) was replaced."""
    return Precondition(
        PreconditionKind.NOT_REPLACED, prefix, b"".join(map(part_identity_of, part_rows))
    )
