"""The rows that describe a version's data: block-list pages, part lists, pending data and block
references.

A data id identifies a byte sequence, which is a whole non-multipart object or one part. Its blocks
are listed in pages of 1 to `PAGE_BLOCKS` entries. Pages are never rewritten, so n blocks cost O(n)
bytes of metadata. A block_ref row keeps a block from being garbage-collected.

A page is written together with the block_ref rows of its blocks, and before the block files.
Everything that an interrupted upload leaves behind can therefore be found from its data id. An
upload writes one-block pages as it proceeds. A copy knows all blocks in advance and writes full
pages.

A `pending` row owns the data while it is being written. The row is marked done in the WAL record
that attaches the data to a version or an upload. Pending data whose lease has expired is first
fenced and then removed. A replica on which the data is done rejects the fence, and a replica that
has the fence rejects the commit. The removed state is thus reached only if no quorum can have the
data done, and it wins over done in a merge.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.ids import BlockHash, BucketId, DataId, NodeId
from garage_lite.core.model.objects import Checksum

TAG = 1
PAGE_BLOCKS: Final = 128
LIST_PARTS: Final = 256
ENCRYPTION_OVERHEAD: Final = 16
"""Bytes that SSE-C adds to each block."""


class BlockEntry(NamedTuple):
    """One block of a data id: its uncompressed size (after encryption, if any) and its hash."""

    size: int
    hash: BlockHash


def encode_page(blocks: Sequence[BlockEntry]) -> bytes:
    """Encode a page of at most PAGE_BLOCKS blocks, in order."""
    sizes = [block.size for block in blocks]
    return encode(TAG, [sizes, b"".join(block.hash for block in blocks)])


@row_decoder
def decode_page(data: bytes) -> list[BlockEntry]:
    sizes, hashes = decode(data, TAG)
    if len(hashes) != 32 * len(sizes):
        raise ValueError("a page needs one hash a block")
    return [
        BlockEntry(size, BlockHash(hashes[32 * index : 32 * index + 32]))
        for index, size in enumerate(sizes)
    ]


@row_decoder
def page_hashes(data: bytes) -> list[bytes]:
    """Return the hashes of `decode_page`, in a fraction of its time."""
    sizes, hashes = decode(data, TAG)
    if type(hashes) is not bytes or len(hashes) != 32 * len(sizes):
        raise ValueError("a page needs one hash a block")
    return (
        [hashes]
        if len(hashes) == 32
        else [hashes[at : at + 32] for at in range(0, len(hashes), 32)]
    )


@dataclass(frozen=True, slots=True)
class PartEntry:
    """One part of a completed multipart object. Entries are sorted by part number."""

    number: int
    """The part number that the client chose."""
    data: DataId
    size: int
    etag: bytes
    checksum: Checksum | None = None


def encode_part_list(parts: Sequence[PartEntry]) -> bytes:
    """Encode a list of at most LIST_PARTS parts."""
    rows = [
        [
            part.number,
            part.data,
            part.size,
            part.etag,
            part.checksum.pack() if part.checksum else None,
        ]
        for part in parts
    ]
    return encode(TAG, [rows])


@row_decoder
def decode_part_list(data: bytes) -> list[PartEntry]:
    (rows,) = decode(data, TAG)
    return [
        PartEntry(number, DataId(data_id), size, etag, Checksum.unpack(checksum))
        for number, data_id, size, etag, checksum in rows
    ]


class PendingState(IntEnum):
    WRITING = 0
    FENCED = 1
    """A replica in this state rejects any commit of the data."""
    DONE = 2
    """The data is committed. A replica in this state rejects a fence."""
    REMOVED = 3
    """Reached only after a quorum is fenced. A commit that reached some replicas counts as
    aborted."""


@dataclass(frozen=True, slots=True)
class Pending:
    """Data that `writer` is uploading, protected at least until `lease_until_ms`."""

    state: PendingState
    lease_until_ms: int
    writer: NodeId
    boot: bytes
    """Random id of the writer's process. After the writer restarts, the upload will never
    finish."""
    owner: bytes = b""
    """Once done, the owner of the data: an object's key prefix or a part's row key."""

    @classmethod
    def done(cls, owner: bytes) -> Pending:
        """Return the row for committed data. It is the same on every node that creates it."""
        return cls(PendingState.DONE, 0, NodeId(b""), b"", owner)

    def encode(self) -> bytes:
        head = [int(self.state), self.lease_until_ms, self.writer, self.boot]
        return encode(TAG, [*head, self.owner])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Pending:
        state, lease, writer, boot, owner = decode(data, TAG)
        return cls(PendingState(state), lease, NodeId(writer), boot, owner)

    def merge(self, other: Pending) -> Pending:
        """Merge two copies. The more advanced state wins, then the later lease."""
        return max(
            self,
            other,
            key=lambda row: (row.state, row.lease_until_ms, row.writer, row.boot, row.owner),
        )


@dataclass(frozen=True, slots=True)
class BlockRef:
    """A reference to a block from data in `bucket`. The row key holds the block hash and the data
    id."""

    bucket: BucketId
    deleted: bool = False

    def encode(self) -> bytes:
        return encode(TAG, [self.bucket, self.deleted])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> BlockRef:
        bucket, deleted = decode(data, TAG)
        return cls(BucketId(bucket), deleted)

    def merge(self, other: BlockRef) -> BlockRef:
        """Merge two copies. Deletion is permanent."""
        return BlockRef(max(self.bucket, other.bucket), self.deleted or other.deleted)
