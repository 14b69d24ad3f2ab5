"""Preconditions that are sent with a write and checked by each replica. Pure.

A replica evaluates them on its own rows and applies the write in one atomic step. If one fails, the
replica returns the error and applies nothing. Of two mutually exclusive writes, at most one can
therefore reach a quorum.

A replica that does not have the row in question cannot reject the write. A Paxos proposal that it
has accepted counts as present while its outcome is unknown, because it may already be chosen.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Sequence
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
from garage_lite.core.ids import VERSION_ID_BYTES, BucketId
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.buckets import CLOSING_BYTES, Bucket, BucketState, Closing
from garage_lite.core.model.rowkeys import (
    SUFFIX_BYTES,
    Table,
    after_prefix,
    bucket_state_row,
    everywhere_row,
    stamp_of,
    undecided_row,
)
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.table.schema import View


class Rule(IntEnum):
    """The condition that the row at `Precondition.key` must satisfy."""

    BUCKET_EXISTS = 1
    """The bucket is neither deleted nor being deleted. Fails with NoSuchBucket or BucketClosing."""
    STILL_WRITING = 2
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
    NOT_LISTED = 8
    """No part lists exist under the prefix, so the upload has not been completed. Fails with
    NoSuchUpload."""
    VERSIONING_KNOWN = 9
    """The bucket's versioning has not changed since the state that the writer acts on.
    `Precondition.value` is that state's timestamp (microseconds, 8 bytes). Fails with
    VersioningChanged."""
    CLOSING_NOT = 10
    """The bucket is not deleted, and a given deletion attempt is in none of the given phases.
    `Precondition.value` is the attempt's id followed by one byte per phase. Fails with NoSuchBucket
    or OperationAborted."""


_NOT_BECOME: Final = (Rule.NOT_DONE, Rule.NOT_COMPLETED, Rule.NOT_LISTED)
"""Preconditions that pending data or an upload has not become a version. Their keys end with its
id."""


class Check(NamedTuple):
    rule: Rule
    key: bytes
    value: bytes = b""


def check_all(checks: Sequence[Check], view: View, *, alone: bool) -> None:
    """Raise the error of the first precondition that fails.

    `single_node` means that this is the only replica, so a row that is missing here does not exist.
    """
    for check in checks:
        if check.rule is Rule.VERSIONING_KNOWN:
            _check_versioning(check, view)
        elif check.rule is Rule.NOT_REPLACED:
            _check_parts(check, view)
        elif check.rule is Rule.NOT_LISTED:
            if any(value for _, value in view.with_prefix(check.key)):
                raise NoSuchUpload
        else:
            _check_row(check, view.get(check.key), alone)
        if not alone and check.rule in _NOT_BECOME and is_undecided(check.key, view):
            raise Undecided


def is_undecided(key: bytes, view: View) -> bool:
    """Return whether an undecided Paxos proposal would turn the data or upload into a version.

    Such a proposal may already be chosen. `key` must end with the id of the data or upload.
    """
    id_, start = key[-VERSION_ID_BYTES:], undecided_row(key[:_IN_BUCKET_BYTES])
    batches = view.scan(start, after_prefix(start))
    return any(stamp_of(undecided).id == id_ for keys, _ in batches for undecided in keys)


def _check_row(check: Check, row: bytes | None, alone: bool) -> None:
    rule, key = check.rule, check.key
    if rule in (Rule.BUCKET_EXISTS, Rule.CLOSING_NOT):
        bucket = _bucket(BucketId(key[2:]), row) if row else None
        if (bucket is None and alone) or (bucket and bucket.deleted):
            raise NoSuchBucket
        if bucket and bucket.closings:
            _check_closing(check, bucket)
    elif rule is Rule.STILL_WRITING:
        if (row is None and alone) or (row and Pending.decode(row).state in _GIVEN_UP):
            raise Unavailable("this upload took too long and was given up")
    elif rule is Rule.NOT_DONE:
        if row and Pending.decode(row).state is PendingState.DONE:
            raise OperationAborted
    elif rule is Rule.UPLOAD_OPEN:
        if (row is None and alone) or (row and Upload.decode(row).state is not UploadState.OPEN):
            raise NoSuchUpload
    elif rule is Rule.COMPLETABLE:
        if (row is None and alone) or (row and not _completable(Upload.decode(row), check.value)):
            raise NoSuchUpload
    elif (row is None and alone) or (row and Upload.decode(row).state is UploadState.COMPLETED):
        raise NoSuchUpload


def _check_versioning(check: Check, view: View) -> None:
    """Check both the bucket state row and the bucket row, since either may have arrived first."""
    if _is_changed(check, view.get(check.key), view.get(_BUCKETS + check.key[2:])):
        raise VersioningChanged


@functools.lru_cache(maxsize=16)
def _is_changed(check: Check, state: bytes | None, row: bytes | None) -> bool:
    known_us = int.from_bytes(check.value, "big")
    if state and BucketState.decode(state).versioning.stamp_us > known_us:
        return True
    return bool(row and _bucket(BucketId(check.key[2:]), row).versioning.stamp_us > known_us)


@functools.lru_cache(maxsize=16)
def _bucket(bucket: BucketId, row: bytes) -> Bucket:
    """Decode a bucket row. The result is cached because every write in a cluster needs it."""
    return Bucket.decode(bucket, row)


def _check_closing(check: Check, bucket: Bucket) -> None:
    if check.rule is Rule.BUCKET_EXISTS:
        if bucket.closing:
            raise BucketClosing
        return
    attempt, states = check.value[:CLOSING_BYTES], check.value[CLOSING_BYTES:]
    if any(name == attempt and state in states for name, state in bucket.closings):
        raise OperationAborted


def _completable(upload: Upload, stamp: bytes) -> bool:
    if upload.completed is not None and upload.state is UploadState.COMPLETED:
        return upload.completed.stamp.text.encode() == stamp
    return upload.state is UploadState.OPEN


def _check_parts(check: Check, view: View) -> None:
    ends = check.value
    listed = {
        ends[at : at + 2]: ends[at : at + _PART_BYTES] for at in range(0, len(ends), _PART_BYTES)
    }
    for keys, values in view.scan(check.key, after_prefix(check.key)):
        for key, value in zip(keys, values, strict=True):
            end = _part_end(key)
            # The newest row of a part number sorts first.
            if value and end < listed.get(end[:2], b""):
                raise OperationAborted


_IN_BUCKET_BYTES: Final = 34
"""Length of the table, partition and bucket at the start of a row key."""
_PART_BYTES: Final = 12
"""Bytes that identify a part row: its number, its clock value, and enough of its id to distinguish
two parts written in the same microsecond. A proposal may store 10,000 of them."""
_BUCKETS: Final = everywhere_row(Table.BUCKET, b"")
_GIVEN_UP = (PendingState.FENCED, PendingState.REMOVED)


def bucket_exists(bucket: BucketId) -> Check:
    return Check(Rule.BUCKET_EXISTS, everywhere_row(Table.BUCKET, bucket))


def closing_not(bucket: BucketId, attempt: bytes, *states: Closing) -> Check:
    """Return the precondition for the write that decides the outcome of a bucket deletion
    attempt."""
    return bucket_exists(bucket)._replace(rule=Rule.CLOSING_NOT, value=attempt + bytes(states))


def versioning_known(bucket: Bucket) -> Check:
    """Return the precondition for a write that removes versions based on the bucket's
    versioning."""
    return _versioning_known(bucket.id, bucket.versioning.stamp_us)


@functools.lru_cache(maxsize=64)
def _versioning_known(bucket: BucketId, known_us: int) -> Check:
    return Check(Rule.VERSIONING_KNOWN, bucket_state_row(bucket), known_us.to_bytes(8, "big"))


def parts_not_replaced(prefix: bytes, part_rows: Iterable[bytes]) -> Check:
    """Return the precondition that no part in `part_rows` (one row key per number) was replaced."""
    return Check(Rule.NOT_REPLACED, prefix, b"".join(map(_part_end, part_rows)))


def _part_end(key: bytes) -> bytes:
    start = len(key) - SUFFIX_BYTES[Table.PART]
    # The successor counter is skipped because parts never use it.
    return key[start : start + 10] + key[start + 12 : start + 14]
