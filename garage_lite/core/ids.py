"""Fixed-size identifiers, and the mapping from an identifier to its partition.

Bucket and node ids are 32 bytes (64 hex digits, as in Garage's Admin API). Version, upload and data
ids are 16 random bytes. A block is identified by the 32-byte BLAKE3 hash of its plain content.
"""

from __future__ import annotations

from typing import Final, NewType

NodeId = NewType("NodeId", bytes)
BucketId = NewType("BucketId", bytes)
BlockHash = NewType("BlockHash", bytes)
VersionId = NewType("VersionId", bytes)
"""Identifies an object version. An upload id is the id of the version that the upload creates."""
DataId = NewType("DataId", bytes)
"""Identifies a sequence of blocks: the data of a single-part object (its version id) or of a
part."""

NODE_ID_BYTES: Final = 32
SHORT_ID_DIGITS: Final = 16
"""The hexadecimal digits of an id that commands show in their tables."""
BUCKET_ID_BYTES: Final = 32
BLOCK_HASH_BYTES: Final = 32
VERSION_ID_BYTES: Final = 16

PARTITIONS: Final = 256


def partition_of(name: bytes) -> int:
    """Return the partition of a random id or hash, which is its first byte (256, as in Garage)."""
    return name[0]
