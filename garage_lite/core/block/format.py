"""The on-disk format of a block: file names, compression and verification.

    <directory>/<2 hex>/<2 hex>/<64 hex>              the uncompressed content
    <directory>/<2 hex>/<2 hex>/<64 hex>.zst          one zstd frame that states the content size
    ... .corrupted                                    quarantined after a hash mismatch

A block is named by the BLAKE3 hash of its uncompressed content, so each file can be verified on its
own, compressed or not.

This module knows neither files nor threads. The caller must supply one compressor per thread,
because sharing a compressor between threads crashes the process.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import zstandard
from blake3 import blake3

from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.ids import BLOCK_HASH_BYTES, BlockHash
from garage_lite.core.limits import BLOCK_BYTES_MAX
from garage_lite.core.ports import Buffer

COMPRESSED: Final = ".zst"
CORRUPTED: Final = ".corrupted"
LEAVES: Final = 65_536
"""Number of second-level folders in a data directory, one for each value of a hash's first two
bytes."""
LEAVES_PER_FOLDER: Final = 256

SAMPLE_PIECES: Final = 4
SAMPLE_PIECE_BYTES: Final = 16 * 1024
WHOLE_SAMPLE_BYTES: Final = 2 * SAMPLE_PIECES * SAMPLE_PIECE_BYTES
"""Blocks up to this size are compressed without sampling first."""
_HEAD_BYTES: Final = 18
"""Maximum size of a zstd frame header."""
KEPT_PERCENT_MAX: Final = 90
"""Compression must save at least 10%. A smaller saving is not worth the time to decompress."""


class BlockName(NamedTuple):
    """The parsed name of a block file."""

    block: BlockHash
    compressed: bool = False
    corrupted: bool = False

    def file_name(self) -> str:
        compressed = COMPRESSED if self.compressed else ""
        return self.block.hex() + compressed + (CORRUPTED if self.corrupted else "")

    def path_in(self, directory: str) -> str:
        return f"{leaf_path(directory, leaf_of(self.block))}/{self.file_name()}"


class StoredBlock(NamedTuple):
    """A block as it is stored and sent: either the uncompressed content or one zstd frame."""

    compressed: bool
    buffers: Sequence[Buffer]

    @property
    def size(self) -> int:
        return sum(map(len, self.buffers))


PlainBlocks = Sequence[tuple[BlockHash, Sequence[Buffer]]]
StoredBlocks = Sequence[tuple[BlockHash, StoredBlock]]


def parse_name(name: str) -> BlockName | None:
    """Parse a block's file name. Return None for any other name."""
    stem = name.removesuffix(CORRUPTED)
    digits = stem.removesuffix(COMPRESSED)
    if len(digits) != 2 * BLOCK_HASH_BYTES:
        return None
    try:
        parsed = BlockName(BlockHash(bytes.fromhex(digits)), stem != digits, name != stem)
    except ValueError:
        return None
    return parsed if parsed.file_name() == name else None


def leaf_of(block: BlockHash) -> int:
    return int.from_bytes(block[:2], "big")


def folder_path(directory: str, leaf: int) -> str:
    """Return the path of the first-level folder that contains `leaf`."""
    return f"{directory}/{leaf >> 8:02x}"


def leaf_path(directory: str, leaf: int) -> str:
    return f"{directory}/{leaf >> 8:02x}/{leaf & 255:02x}"


def matches(block: BlockHash, parts: Sequence[Buffer]) -> bool:
    """Return whether the concatenated parts hash to `block`."""
    hasher = blake3()
    for part in parts:
        hasher.update(part)
    return hasher.digest() == block


def _samples(parts: Sequence[Buffer], size: int) -> Iterator[memoryview]:
    """Yield a few evenly spaced samples of the content, on which to test compression."""
    step = size // SAMPLE_PIECES
    start = 0
    for part in parts:
        view = memoryview(part)
        for stretch in range(start // step, (start + len(view) - 1) // step + 1):
            low = max(stretch * step - start, 0)
            high = stretch * step + SAMPLE_PIECE_BYTES - start
            if low < high:
                yield view[low:high]
        start += len(view)


def _saves_enough(compressed: int, plain: int) -> bool:
    return compressed * 100 <= plain * KEPT_PERCENT_MAX


def compressed(
    parts: Sequence[Buffer], size: int, compressor: zstandard.ZstdCompressor
) -> list[bytes] | None:
    """Return the block as one zstd frame, in pieces, or None if that would save less than 10%.

    A small sample is tested first, so incompressible content costs almost nothing.
    """
    if size <= WHOLE_SAMPLE_BYTES:
        whole = compressor.compress(b"".join(parts))
        return [whole] if _saves_enough(len(whole), size) else None
    sample = b"".join(_samples(parts, size))
    if not _saves_enough(len(compressor.compress(sample)), len(sample)):
        return None
    stream = compressor.compressobj(size=size)
    frame = [piece for part in parts if (piece := stream.compress(part))]
    frame.append(stream.flush())
    return frame if _saves_enough(sum(map(len, frame)), size) else None


def content(
    name: BlockName, stored: bytes, decompressor: zstandard.ZstdDecompressor | None = None
) -> bytes:
    """Return the verified, uncompressed content of a block file. Raises BlockCorrupt."""
    plain = _decompress(stored, decompressor) if name.compressed else stored
    if blake3(plain).digest() != name.block:
        raise BlockCorrupt(f"block {name.block.hex()} does not match its hash")
    return plain


def plain_content(
    block: BlockHash, stored: StoredBlock, decompressor: zstandard.ZstdDecompressor | None = None
) -> bytes:
    """Return the verified, uncompressed content of a block received in stored form. Raises
    BlockCorrupt."""
    name = BlockName(block, compressed=stored.compressed)
    return content(name, b"".join(stored.buffers), decompressor)


def plain_size(stored: StoredBlock) -> int:
    """Return the uncompressed size that a received block declares, without decompressing it.

    Raises BlockCorrupt if the frame header cannot be read.
    """
    if not stored.compressed:
        return stored.size
    head = b"".join(bytes(buffer[:_HEAD_BYTES]) for buffer in stored.buffers[:_HEAD_BYTES])
    try:
        return zstandard.frame_content_size(head[:_HEAD_BYTES])
    except zstandard.ZstdError as error:
        raise BlockCorrupt(f"a compressed block can't be read: {error}") from error


def _decompress(stored: bytes, decompressor: zstandard.ZstdDecompressor | None) -> bytes:
    """Decompress a frame, which must declare a size within the limit and have no trailing data."""
    try:
        size = zstandard.frame_content_size(stored)
        if not 0 <= size <= BLOCK_BYTES_MAX:
            raise BlockCorrupt(f"a compressed block claims to hold {size} bytes")
        return (decompressor or zstandard.ZstdDecompressor()).decompress(
            stored, allow_extra_data=False
        )
    except zstandard.ZstdError as error:
        raise BlockCorrupt(f"a compressed block can't be read: {error}") from error
