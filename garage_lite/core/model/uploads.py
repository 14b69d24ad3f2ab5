"""Multipart uploads and their parts.

`TRANSITIONS` is the state machine of an upload. An abort has two steps. The upload is first fenced,
which makes replicas reject completion, and it is removed once a quorum is fenced. Parts are deleted
only after the removal, so an abort that races with a completion never destroys a completed object.

A completed upload keeps its row for a while, so that a repeated CompleteMultipartUpload gets the
same response as the first.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Any, Final

from garage_lite.core.codec import Migration, decode, encode, row_decoder
from garage_lite.core.crdt import LwwMap
from garage_lite.core.ids import DataId
from garage_lite.core.model.objects import Checksum, ChecksumType, Encryption, ObjectMeta
from garage_lite.core.model.rowkeys import VersionTimestamp

TAG = 1
_WITH_ATTRIBUTES: Final = 2
_MIGRATIONS: Final[dict[int, Migration]] = {TAG: lambda fields: [*fields, []]}


class UploadState(IntEnum):
    OPEN = 0
    FENCED = 1
    COMPLETED = 2
    REMOVED = 3


TRANSITIONS: Final[dict[tuple[UploadState, str], UploadState]] = {
    (UploadState.OPEN, "complete"): UploadState.COMPLETED,
    (UploadState.COMPLETED, "complete"): UploadState.COMPLETED,
    (UploadState.OPEN, "fence"): UploadState.FENCED,
    (UploadState.FENCED, "fence"): UploadState.FENCED,
    (UploadState.FENCED, "remove"): UploadState.REMOVED,
    (UploadState.REMOVED, "fence"): UploadState.REMOVED,
    (UploadState.REMOVED, "remove"): UploadState.REMOVED,
}
"""Transitions not listed are rejected. A fenced upload cannot complete, and a completed upload
cannot be aborted."""


@dataclass(frozen=True, slots=True)
class CompletionResult:
    """The result of CompleteMultipartUpload, kept in order to respond to retries."""

    etag: bytes
    parts: int
    parts_digest: bytes
    """BLAKE3 of the requested part list. Only an identical request gets the same response. Empty if
    the completion was inferred from the version alone."""
    checksum: Checksum | None
    at_ms: int
    timestamp: VersionTimestamp
    """Timestamp of the resulting version."""

    def pack(self) -> list[Any]:
        checksum = self.checksum.pack() if self.checksum else None
        head = [self.etag, self.parts, self.parts_digest, checksum, self.at_ms]
        return [*head, list(self.timestamp)]

    @classmethod
    def unpack(cls, data: list[Any] | None) -> CompletionResult | None:
        if data is None:
            return None
        etag, parts, digest, checksum, at_ms, timestamp = data
        return cls(
            etag, parts, digest, Checksum.unpack(checksum), at_ms, VersionTimestamp(*timestamp)
        )


@dataclass(frozen=True, slots=True)
class Upload:
    """One multipart upload. The bucket, object key and upload id are in the row's key."""

    state: UploadState
    started_ms: int
    initiator: str
    """Id of the access key that created the upload."""
    meta: ObjectMeta = ObjectMeta()
    """Metadata for the resulting object. `meta.checksum` is unused."""
    checksum_algorithm: str | None = None
    checksum_type: ChecksumType | None = None
    completed: CompletionResult | None = None
    attributes: LwwMap[Any] = LwwMap()
    """Attributes for the resulting version."""

    def encode(self) -> bytes:
        fields = [
            int(self.state),
            self.started_ms,
            self.initiator,
            [list(pair) for pair in self.meta.headers],
            self.meta.encryption.pack() if self.meta.encryption else None,
            self.checksum_algorithm,
            None if self.checksum_type is None else int(self.checksum_type),
            self.completed.pack() if self.completed else None,
        ]
        if not self.attributes.entries:
            return encode(TAG, fields)
        return encode(_WITH_ATTRIBUTES, [*fields, self.attributes.pack()])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Upload:
        state, started, initiator, headers, *more = decode(data, _WITH_ATTRIBUTES, _MIGRATIONS)
        encryption, algorithm, kind, done, attributes = more
        meta = ObjectMeta(
            tuple((name, value) for name, value in headers), None, Encryption.unpack(encryption)
        )
        return cls(
            UploadState(state),
            started,
            initiator,
            meta,
            algorithm,
            None if kind is None else ChecksumType(kind),
            CompletionResult.unpack(done),
            LwwMap.unpack(attributes),
        )

    def merge(self, other: Upload) -> Upload:
        """Merge two copies. The more advanced state wins. Other fields differ only after a
        fault."""
        return max(
            self,
            other,
            key=lambda upload: (upload.state, upload.has_parts_digest, upload.encode()),
        )

    @property
    def has_parts_digest(self) -> bool:
        return self.completed is not None and self.completed.parts_digest != b""

    def after(self, event: str) -> Upload | None:
        """Return the upload after an event in `TRANSITIONS`, or None if the event is rejected."""
        state = TRANSITIONS.get((self.state, event))
        return None if state is None else replace(self, state=state)


@dataclass(frozen=True, slots=True)
class UploadPart:
    """One uploaded part. Among parts with the same number, the newest timestamp wins."""

    data: DataId
    size: int
    """Size in bytes, as the client sent it."""
    etag: bytes
    mtime_ms: int
    checksum: Checksum | None = None
    removed: bool = False

    @property
    def etag_text(self) -> str:
        return self.etag.hex()

    def encode(self) -> bytes:
        checksum = self.checksum.pack() if self.checksum else None
        return encode(TAG, [self.data, self.size, self.etag, self.mtime_ms, checksum, self.removed])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> UploadPart:
        data_id, size, etag, mtime, checksum, removed = decode(data, TAG)
        return cls(DataId(data_id), size, etag, mtime, Checksum.unpack(checksum), removed)

    def merge(self, other: UploadPart) -> UploadPart:
        """Merge two copies. Removal is permanent."""
        winner = max(self, other, key=lambda part: replace(part, removed=False).encode())
        return replace(winner, removed=self.removed or other.removed)
