"""Tests which stored rows satisfy each precondition on a single row."""

from contextlib import nullcontext

import pytest

from garage_lite.core.errors import (
    BucketClosing,
    NoSuchBucket,
    NoSuchUpload,
    OperationAborted,
    Unavailable,
)
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.buckets import DELETION_ID_BYTES, Bucket, DeletionPhase
from garage_lite.core.model.rowkeys import pending_row, upload_row
from garage_lite.core.model.uploads import CompletionResult, Upload, UploadState
from garage_lite.core.table.preconditions import (
    Precondition,
    PreconditionKind,
    bucket_exists,
    check_all,
    not_in_deletion_phase,
)
from tests.core.table.sample_versions import BUCKET, version, version_id
from tests.core.table.views import DictView

ATTEMPT = b"a" * DELETION_ID_BYTES
OTHER_ATTEMPT = b"b" * DELETION_ID_BYTES
STAMP = version(1).timestamp
DATA_ROW = pending_row(BUCKET, version_id(1))
UPLOAD_ROW = upload_row(BUCKET, b"film", version_id(1))

EXISTS = bucket_exists(BUCKET)
NOT_ABORTING = not_in_deletion_phase(BUCKET, ATTEMPT, DeletionPhase.ABORTING)
NOT_ABORTED = Precondition(PreconditionKind.NOT_ABORTED, DATA_ROW)
NOT_DONE = Precondition(PreconditionKind.NOT_DONE, DATA_ROW)
OPEN = Precondition(PreconditionKind.UPLOAD_OPEN, UPLOAD_ROW)
NOT_COMPLETED = Precondition(PreconditionKind.NOT_COMPLETED, UPLOAD_ROW)
COMPLETABLE = Precondition(PreconditionKind.COMPLETABLE, UPLOAD_ROW, STAMP.text.encode())


def deleting(phase, attempt=ATTEMPT):
    return Bucket(BUCKET, 1, deletion_attempts=((attempt, phase),))


def data_in(state):
    return Pending(state, 1, bytes(32), b"boot")


def upload_in(state, completed_as=None):
    result = CompletionResult(b"etag", 1, b"", None, 1, completed_as) if completed_as else None
    return Upload(state, 1, "key", completed=result)


def expect(error):
    return pytest.raises(error) if error else nullcontext()


COMPLETED = upload_in(UploadState.COMPLETED, STAMP)
CASES = {
    "write to a bucket": (EXISTS, Bucket(BUCKET, 1), None),
    "write to a deleted bucket": (EXISTS, Bucket(BUCKET, 1, deleted=True), NoSuchBucket),
    "write during a deletion": (EXISTS, deleting(DeletionPhase.STARTED), BucketClosing),
    "write after an aborted deletion": (EXISTS, deleting(DeletionPhase.ABORTED), None),
    "commit a deletion": (NOT_ABORTING, deleting(DeletionPhase.STARTED), None),
    "commit it during its abort": (
        NOT_ABORTING,
        deleting(DeletionPhase.ABORTING),
        OperationAborted,
    ),
    "another is aborted": (NOT_ABORTING, deleting(DeletionPhase.ABORTING, OTHER_ATTEMPT), None),
    "commit data": (NOT_ABORTED, data_in(PendingState.WRITING), None),
    "commit data again": (NOT_ABORTED, data_in(PendingState.DONE), None),
    "commit fenced data": (NOT_ABORTED, data_in(PendingState.FENCED), Unavailable),
    "commit removed data": (NOT_ABORTED, data_in(PendingState.REMOVED), Unavailable),
    "abort data": (NOT_DONE, data_in(PendingState.WRITING), None),
    "abort committed data": (NOT_DONE, data_in(PendingState.DONE), OperationAborted),
    "add a part": (OPEN, upload_in(UploadState.OPEN), None),
    "add a part after a fence": (OPEN, upload_in(UploadState.FENCED), NoSuchUpload),
    "add a part after the completion": (OPEN, COMPLETED, NoSuchUpload),
    "add a part with its stamp": (OPEN._replace(value=COMPLETABLE.value), COMPLETED, NoSuchUpload),
    "abort an upload": (NOT_COMPLETED, upload_in(UploadState.OPEN), None),
    "abort it again": (NOT_COMPLETED, upload_in(UploadState.FENCED), None),
    "abort a completed upload": (NOT_COMPLETED, COMPLETED, NoSuchUpload),
    "complete an upload": (COMPLETABLE, upload_in(UploadState.OPEN), None),
    "complete it again": (COMPLETABLE, COMPLETED, None),
    "complete it as another version": (
        COMPLETABLE,
        upload_in(UploadState.COMPLETED, version(2).timestamp),
        NoSuchUpload,
    ),
    "its version is unknown": (COMPLETABLE, upload_in(UploadState.COMPLETED), NoSuchUpload),
    "complete a removed upload": (COMPLETABLE, upload_in(UploadState.REMOVED, STAMP), NoSuchUpload),
}


@pytest.mark.parametrize(("check", "row", "error"), CASES.values(), ids=CASES)
def test_a_stored_row_decides(check, row, error):
    view = DictView()
    view.rows[check.key] = row.encode()
    for single_node in (True, False):
        with expect(error):
            check_all([check], view, single_node=single_node)


@pytest.mark.parametrize(
    ("check", "error"),
    [
        (EXISTS, NoSuchBucket),
        (NOT_ABORTING, NoSuchBucket),
        (NOT_ABORTED, Unavailable),
        (NOT_DONE, None),
        (OPEN, NoSuchUpload),
        (NOT_COMPLETED, NoSuchUpload),
        (COMPLETABLE, NoSuchUpload),
    ],
)
def test_a_missing_row_counts_only_on_a_single_node(check, error):
    check_all([check], DictView(), single_node=False)
    with expect(error):
        check_all([check], DictView(), single_node=True)
