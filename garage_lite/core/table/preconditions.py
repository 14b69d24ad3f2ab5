"""What must hold where a write is applied: small conditions that travel with it. Pure.

Each replica evaluates them on its own rows right before it applies the write, with nothing in
between. One that refuses answers with the error and applies nothing; so of two writes that exclude
each other at most one finds a quorum. A replica that has not met the row in question can't object;
what it has accepted of a ballot whose end it does not know it has met: it may be chosen already.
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
    """What of the row at `Check.key`."""

    BUCKET_EXISTS = 1
    """It is a bucket that is not deleted, nor about to be. NoSuchBucket, BucketClosing."""
    STILL_WRITING = 2
    """It is pending data that was not given up: neither fenced nor removed. Unavailable."""
    NOT_DONE = 3
    """It is pending data that has not become part of anything. OperationAborted."""
    UPLOAD_OPEN = 4
    """It is an upload that takes parts and may be completed. NoSuchUpload."""
    NOT_COMPLETED = 5
    """It is an upload that was not completed. NoSuchUpload."""
    NOT_REPLACED = 6
    """Of the parts under that prefix, none is newer than the one of its number in `Check.value`
    (`_PART_BYTES` of each part row's key, one after another). OperationAborted."""
    COMPLETABLE = 7
    """It is an open upload, or has become the version of stamp `Check.value` (its text), which may
    be written once more. NoSuchUpload."""
    NOT_LISTED = 8
    """There are no part lists under that prefix: the upload was not completed. NoSuchUpload."""
    VERSIONING_KNOWN = 9
    """The bucket's versioning was not changed after `Check.value` (microseconds, 8 bytes), which is
    what the writer acts on. VersioningChanged."""
    CLOSING_NOT = 10
    """It is a bucket that is not deleted, and its closing of `Check.value` (its name, then states
    of one byte each) has come to none of those. NoSuchBucket, OperationAborted."""


_NOT_BECOME: Final = (Rule.NOT_DONE, Rule.NOT_COMPLETED, Rule.NOT_LISTED)
"""That data or an upload has not become a version; their keys end with its id."""


class Check(NamedTuple):
    rule: Rule
    key: bytes
    value: bytes = b""


def check_all(checks: Sequence[Check], view: View, *, alone: bool) -> None:
    """Raises the error of the first rule that does not hold. `alone`: this is the only replica,
    so a row that is not here does not exist."""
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
    """Whether it is not known here if the data or upload, whose key ends with its id, becomes a
    version: a ballot may have chosen that already."""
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
    """By whichever of the two rows that say it has come here."""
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
    """Each write in a cluster asks for it."""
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
            if value and end < listed.get(end[:2], b""):  # the newest of a number comes first
                raise OperationAborted


_IN_BUCKET_BYTES: Final = 34
"""Of a row's key: table, partition, bucket."""
_PART_BYTES: Final = 12
"""Of a part row's key: its number, the clock of its stamp, and of its id what tells two of one
microsecond apart. Ten thousand of them are kept with a proposal."""
_BUCKETS: Final = everywhere_row(Table.BUCKET, b"")
_GIVEN_UP = (PendingState.FENCED, PendingState.REMOVED)


def bucket_exists(bucket: BucketId) -> Check:
    return Check(Rule.BUCKET_EXISTS, everywhere_row(Table.BUCKET, bucket))


def closing_not(bucket: BucketId, attempt: bytes, *states: Closing) -> Check:
    """For what decides the end of an attempt to delete a bucket."""
    return bucket_exists(bucket)._replace(rule=Rule.CLOSING_NOT, value=attempt + bytes(states))


def versioning_known(bucket: Bucket) -> Check:
    """For what removes versions by the bucket's versioning."""
    return _versioning_known(bucket.id, bucket.versioning.stamp_us)


@functools.lru_cache(maxsize=64)
def _versioning_known(bucket: BucketId, known_us: int) -> Check:
    return Check(Rule.VERSIONING_KNOWN, bucket_state_row(bucket), known_us.to_bytes(8, "big"))


def parts_not_replaced(prefix: bytes, part_rows: Iterable[bytes]) -> Check:
    """`part_rows`: keys of the rows that count, one of each number."""
    return Check(Rule.NOT_REPLACED, prefix, b"".join(map(_part_end, part_rows)))


def _part_end(key: bytes) -> bytes:
    start = len(key) - SUFFIX_BYTES[Table.PART]
    return key[start : start + 10] + key[start + 12 : start + 14]  # no part is a successor
