"""Tests the size of the state that replicas must store for a multipart completion."""

from __future__ import annotations

import hashlib

from garage_lite.core.ids import BucketId, DataId, VersionId
from garage_lite.core.limits import PART_NUMBER_MAX, TRANSACTION_BYTES_MAX
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import Checksum, ObjectMeta, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp, part_row
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.paxos import Acceptor, Ballot, Proposal
from garage_lite.core.store.multipart.complete import (
    CompletedPart,
    CompleteRequest,
    _plan_completion,
)

BUCKET = Bucket(BucketId(bytes(32)), 0)
UPLOAD = VersionId(bytes(16))
_LONGEST_KEY = b"k" * 1024
_RECORD_BYTES = 10_000
"""Allowance for the rest of the record: the longest keys and the bytes of another version."""


def test_ten_thousand_parts_with_the_longest_checksums_fit_what_a_replica_accepts() -> None:
    rows, claims = [], []
    for number in range(1, PART_NUMBER_MAX + 1):
        etag = hashlib.md5(b"%d" % number).digest()
        data = DataId(etag[::-1])
        part = UploadPart(data, 500 << 20, etag, 1_700_000_000_000, Checksum("SHA256", bytes(32)))
        stamp = VersionTimestamp(1_700_000_000_000_000 + number, 0, VersionId(data))
        rows.append((part_row(BUCKET.id, UPLOAD, number, stamp), part.encode()))
        claims.append(CompletedPart(number, etag.hex()))
    planned = _plan_completion(CompleteRequest(BUCKET, _LONGEST_KEY, UPLOAD, claims), rows, True)
    meta = ObjectMeta((("x-amz-meta-long", "v" * 8000),))
    version = ObjectVersion(
        VersionTimestamp(1, 0, UPLOAD), VersionKind.MULTIPART, 1, 1, bytes(16), 1, meta=meta
    )
    upload = Upload(UploadState.COMPLETED, 1, "GK", meta)
    own = [(_LONGEST_KEY, version.encode()), (_LONGEST_KEY, upload.encode())]
    rides = tuple((row.key, row.value) for row in planned.lists)
    proposal = Proposal(bytes(26), (*own, *rides), (bytes(26),), (planned.current,))
    accepted = Acceptor().accept(Ballot(1, bytes(32)), proposal, {})
    assert accepted is not None
    assert len(accepted.encode()) + _RECORD_BYTES < TRANSACTION_BYTES_MAX
