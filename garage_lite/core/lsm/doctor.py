"""Offline integrity checks for the contents of SSTables and WAL files.

The input may contain arbitrary bytes. No function raises because of what it reads, and intact data
is found at any offset. This module must not know where the bytes come from.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Any, Final, NamedTuple
from zlib import crc32

import msgpack
import zstandard

from garage_lite.core.errors import DamagedRow
from garage_lite.core.lsm.bloom import key_hash, probe
from garage_lite.core.lsm.memtable import Batch
from garage_lite.core.lsm.sstable import (
    BLOCK_HANDLE,
    TRAILER_BYTES,
    Footer,
    decode_footer,
    decode_trailer,
)
from garage_lite.core.lsm.wal import PAGE_BYTES
from garage_lite.core.ports import Buffer

_BLOCK_MARK: Final = re.compile(rb"\x01\x28\xb5\x2f\xfd|\x00\x93")
"""Matches what follows a block's checksum: the start of a zstd frame or of a three-element
array."""
_MARK_BYTES: Final = 5
_WINDOW_BYTES: Final = 1 << 20
"""Number of bytes searched at a time in a corrupt region."""
_CRC_BYTES: Final = 4
_PIECE_BYTES: Final = 32 * 1024
_BLOCK_BYTES_MAX: Final = 4 << 20
"""Upper bound on a block's size: one row as large as a whole transaction, plus a margin."""


# --- SSTables


class FoundBlock(NamedTuple):
    offset: int
    end: int
    keys: list[bytes]
    """The row keys of a data block, or the separators of an index."""
    values: Any
    """A tuple of values for a data block, or the packed block handles for an index."""


def block_at(view: memoryview, offset: int) -> FoundBlock | None:
    """Return the intact block that begins at `offset` in an SSTable, or None.

    The block's length is determined by parsing its content.
    """
    begin = offset + _CRC_BYTES + 1
    if begin >= len(view):
        return None
    found = _unzipped(view, begin) if view[begin - 1] == 1 else _unpacked_plain(view, begin)
    if found is None:
        return None
    content, end = found
    crc = int.from_bytes(view[offset : offset + _CRC_BYTES], "little")
    if crc32(view[offset + _CRC_BYTES : end], offset & 0xFFFFFFFF) != crc:
        return None
    try:
        prefix, suffixes, values = content
        keys = [prefix + suffix for suffix in suffixes]
    except TypeError, ValueError:
        return None
    return FoundBlock(offset, end, keys, values) if keys else None


def _unzipped(view: memoryview, begin: int) -> tuple[Any, int] | None:
    stream = zstandard.ZstdDecompressor().decompressobj()
    plain: list[bytes] = []
    try:
        for start in range(begin, min(len(view), begin + _BLOCK_BYTES_MAX), _PIECE_BYTES):
            piece = view[start : start + _PIECE_BYTES]
            plain.append(stream.decompress(piece))
            if stream.eof:
                end = start + len(piece) - len(stream.unused_data)
                content = msgpack.unpackb(b"".join(plain), raw=False, use_list=False)
                return content, end
    except zstandard.ZstdError, ValueError, msgpack.UnpackException:
        pass
    return None


def _unpacked_plain(view: memoryview, begin: int) -> tuple[Any, int] | None:
    unpacker = msgpack.Unpacker(raw=False, use_list=False, max_buffer_size=_BLOCK_BYTES_MAX)
    try:
        for start in range(begin, min(len(view), begin + _BLOCK_BYTES_MAX), _PIECE_BYTES):
            unpacker.feed(view[start : start + _PIECE_BYTES])
            try:
                content = unpacker.unpack()
            except msgpack.OutOfData:
                continue
            return content, begin + unpacker.tell()
    except ValueError, msgpack.UnpackException:
        pass
    return None


def _next_block(view: memoryview, after: int) -> FoundBlock | None:
    """Return the first intact block that begins past offset `after`."""
    for start in range(after + 1, len(view), _WINDOW_BYTES):
        window = bytes(view[start : start + _WINDOW_BYTES + _CRC_BYTES + _MARK_BYTES])
        for mark in _BLOCK_MARK.finditer(window, _CRC_BYTES):
            found = block_at(view, start + mark.start() - _CRC_BYTES)
            if found is not None:
                return found
    return None


class LostRange(NamedTuple):
    """A range after < key < before whose rows may be lost. None means unbounded."""

    after: bytes | None
    before: bytes | None


class SSTableCheck:
    """A full check of one SSTable. Exhaust `rows` first, then read the attributes."""

    def __init__(self, data: Buffer, number: int, suffix_bytes: Mapping[int, int]) -> None:
        self._view = memoryview(data)
        self._suffix_bytes = suffix_bytes
        self.problems: list[str] = []
        """Descriptions of the problems found."""
        self.gaps: list[LostRange] = []
        """Key ranges in which rows may be missing."""
        self.rows_found = 0
        self.block_offset = 0
        """The offset of the block that `rows` yielded last."""
        self.first: bytes | None = None
        self.last: bytes | None = None
        self.footer = self._read_footer(number)
        self._words, self._word_count = self._read_filter()
        self._hidden = 0
        self._indexes: list[FoundBlock] = []
        self._waiting: list[FoundBlock] = []
        """Data blocks whose index has not been reached yet."""

    def _read_footer(self, number: int) -> Footer | None:
        view = self._view
        try:
            length, crc = decode_trailer(bytes(view[-TRAILER_BYTES:]))
            start = max(0, len(view) - TRAILER_BYTES - length)
            return decode_footer(bytes(view[start : start + length]), crc, number)
        except DamagedRow, ValueError, TypeError, IndexError, msgpack.UnpackException:
            self.problems.append("its footer can't be read")
            return None

    def _read_filter(self) -> tuple[memoryview | None, int]:
        footer = self.footer
        if footer is None:
            return None, 0
        raw = self._view[footer.bloom_offset : footer.bloom_offset + 8 * footer.bloom_words]
        if crc32(raw) != footer.bloom_crc or len(raw) != 8 * footer.bloom_words or not raw:
            self.problems.append("its bloom filter is damaged")
            return None, 0
        return raw.cast("Q"), footer.bloom_words

    def rows(self) -> Iterator[Batch]:
        """Yield the rows of every intact block, in key order."""
        end = len(self._view) if self.footer is None else self.footer.bloom_offset
        view = self._view[:end]
        offset, lost = 0, False
        while offset < end:
            found = block_at(view, offset)
            if found is None:
                if self.footer is not None and end - offset < 8 and not any(view[offset:]):
                    break
                found = _next_block(view, offset)
                if found is None:
                    lost = True
                    if self.footer is not None:
                        self.problems.append(f"the bytes from {offset} to {end} can't be read")
                    break
                self.problems.append(f"the bytes from {offset} to {found.offset} can't be read")
                self._waiting.clear()
                lost = True
            offset = found.end
            if isinstance(found.values, bytes):
                self._check_index(found)
                continue
            batch = self._check_data_block(found, lost)
            if batch is not None:
                lost, self.block_offset = False, found.offset
                yield batch
        self._finish(lost)

    def _check_data_block(self, found: FoundBlock, lost: bool) -> Batch | None:
        keys, values = found.keys, found.values
        ascending = all(one < other for one, other in pairwise(keys))
        if len(keys) != len(values) or not ascending or (self.last or b"") >= keys[0]:
            self.problems.append(f"the rows of the block at byte {found.offset} are out of order")
            return None
        if lost:
            self.gaps.append(LostRange(self.last, keys[0]))
        self.first = keys[0] if self.first is None else self.first
        self.last = keys[-1]
        self.rows_found += len(keys)
        self._waiting.append(found)
        if self._words is not None:
            for key in keys:
                position, mask = probe(key_hash(key, self._suffix_bytes))
                self._hidden += self._words[position * self._word_count >> 32] & mask != mask
        return keys, list(values)

    def _check_index(self, found: FoundBlock) -> None:
        """Check that an index lists the blocks since the previous index and separates their
        keys."""
        blocks, self._waiting = self._waiting, []
        self._indexes.append(found)
        handles = b"".join(BLOCK_HANDLE.pack(b.offset, b.end - b.offset) for b in blocks)
        if not self.gaps and not self.problems and handles != found.values:
            self.problems.append(f"the index at byte {found.offset} does not match its blocks")
            return
        if len(blocks) == len(found.keys) and any(
            string > block.keys[0] for string, block in zip(found.keys, blocks, strict=True)
        ):
            self.problems.append(f"the index at byte {found.offset} omits rows")

    def _finish(self, lost: bool) -> None:
        footer = self.footer
        if self._hidden:
            self.problems.append(f"its bloom filter omits {self._hidden} rows")
        if lost:
            self.gaps.append(LostRange(self.last, None))
        if footer is None:
            return
        if self.rows_found == footer.rows:
            self.gaps.clear()  # The unreadable bytes held no rows.
        elif not self.gaps:
            self.problems.append(f"it holds {self.rows_found} rows instead of {footer.rows}")
            self.gaps.append(LostRange(None, None))
        index_keys = tuple(index.keys[0] for index in self._indexes)
        handles = b"".join(BLOCK_HANDLE.pack(i.offset, i.end - i.offset) for i in self._indexes)
        if not self.problems and (
            index_keys != footer.index_keys or handles != footer.index_handles
        ):
            self.problems.append("its footer does not match its indexes")


# --- WAL


def torn_at(data: Buffer, end: int, generation: int) -> bool:
    """Return whether the WAL has a torn tail, as a power failure leaves it.

    This is the case if a record of this generation starts at `end`, where the last valid record
    ends, or on the next page.
    """
    view = memoryview(data)
    for offset in {end, end + -end % PAGE_BYTES}:
        if view[offset + 8 : offset + 16] == generation.to_bytes(8, "little"):
            return True
    return False
