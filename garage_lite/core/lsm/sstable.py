"""The format of an SSTable, an immutable file of sorted rows.

    +-------+-------+---     ---+-------+-------+---     +-------+--------+---------+
    | block | block | 64 blocks | index | block |   ...  | index | bloom  | footer  |
    +-------+-------+---     ---+-------+-------+---     +-------+--------+---------+

    block    crc32 (4, seeded with the block's file offset, to detect misdirected writes)
             | 0 uncompressed or 1 zstd (1) | msgpack [prefix, [suffix, ...], [value or nil, ...]]
             About 32 rows in key order. Nil is a deletion, which is kept until no older SSTable
             can contain the key.
    index    encoded like a block: [prefix, [suffix, ...], handles]. The i-th separator is the
             shortest string greater than all keys before block i and not greater than its first
             key. A handle is a block's offset (8) and length (4).
    bloom    64-bit words, aligned to 8 bytes; see bloom.py
    footer   msgpack [format, number, rows, first key, last key, bloom offset, bloom words,
             bloom crc, [first separator of each index, ...], handles of the indexes]
    trailer  footer length (4) | crc32 of the footer (4) | magic (8)

All integers are little endian. Everything is verified on every read, except for a Bloom filter that
is kept in memory. That is verified when the SSTable is opened, because a lost bit would hide a row.
"""

from __future__ import annotations

import struct
from array import array
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol
from zlib import crc32

import msgpack
import zstandard

from garage_lite.core.errors import DamagedRow
from garage_lite.core.lsm.bloom import fill, key_hash, word_count

FORMAT: Final = 1
BLOCK_ROWS: Final = 32
BLOCK_BYTES: Final = 12 * 1024
"""A block ends at BLOCK_ROWS or BLOCK_BYTES, whichever comes first. A larger row gets its own
block."""
INDEX_BLOCKS: Final = 64
_MAGIC: Final = b"GLseg\r\n\x1a"
_TRAILER: Final = struct.Struct("<II8s")
TRAILER_BYTES: Final = _TRAILER.size
_CRC: Final = struct.Struct("<I")
BLOCK_HANDLE: Final = struct.Struct("<QI")
_ZSTD_LEVEL: Final = -1
_PLAIN: Final = b"\x00"
_ZSTD: Final = b"\x01"
_BLOOM_CHUNK: Final = 65536
_PIECE_BYTES: Final = 128 * 1024

Block = tuple[bytes, tuple[bytes, ...], Any]
"""A decoded block: prefix, suffixes, and either the values of a data block or the handles of an
index."""

_packer: Final = msgpack.Packer(use_bin_type=True, autoreset=True)


def common_prefix(low: bytes, high: bytes) -> int:
    """Return the length of the common prefix of two keys."""
    shorter = min(len(low), len(high))
    if low[:shorter] == high[:shorter]:
        return shorter
    difference = int.from_bytes(low[:shorter], "big") ^ int.from_bytes(high[:shorter], "big")
    return shorter - (difference.bit_length() + 7) // 8


def separator(before: bytes, first: bytes) -> bytes:
    """Return the shortest string s with before < s <= first. Requires before < first."""
    return first[: common_prefix(before, first) + 1]


def encode_block(
    keys: Sequence[bytes], values: Any, offset: int, compressor: zstandard.ZstdCompressor
) -> bytes:
    """Encode a block that will be written at `offset`."""
    shared = common_prefix(keys[0], keys[-1])
    plain = _packer.pack([keys[0][:shared], [key[shared:] for key in keys], values])
    packed = compressor.compress(plain)
    body = _ZSTD + packed if len(packed) < len(plain) else _PLAIN + plain
    return _CRC.pack(crc32(body, offset & 0xFFFFFFFF)) + body


def decode_block(data: bytes, offset: int, decompressor: zstandard.ZstdDecompressor) -> Block:
    """Decode a block that was read at `offset`. Raises DamagedRow."""
    body = data[4:]
    if len(body) < 2 or data[:4] != _CRC.pack(crc32(body, offset & 0xFFFFFFFF)):
        raise DamagedRow
    plain = decompressor.decompress(body[1:]) if body[:1] == _ZSTD else body[1:]
    block: Block = msgpack.unpackb(plain, raw=False, use_list=False)
    return block


@dataclass(frozen=True, slots=True)
class Footer:
    number: int
    rows: int
    first: bytes
    last: bytes
    bloom_offset: int
    bloom_words: int
    bloom_crc: int
    index_keys: tuple[bytes, ...]
    """The first separator of each index block."""
    index_handles: bytes
    """The concatenated BLOCK_HANDLE of each index block."""


def decode_trailer(data: bytes) -> tuple[int, int]:
    """Return the footer's (length, crc32) from an SSTable's last TRAILER_BYTES. Raises
    DamagedRow."""
    if len(data) != TRAILER_BYTES:
        raise DamagedRow
    length, crc, magic = _TRAILER.unpack(data)
    if magic != _MAGIC:
        raise DamagedRow
    return length, crc


def decode_footer(data: bytes, crc: int, number: int) -> Footer:
    """Decode a footer. Raises DamagedRow if the data is not the footer of SSTable `number`."""
    if crc32(data) != crc:
        raise DamagedRow
    format_, *fields = msgpack.unpackb(data, raw=False, use_list=False)
    if format_ != FORMAT or fields[0] != number:
        raise DamagedRow
    return Footer(*fields)


class Readable(Protocol):
    """The bytes of an SSTable. The functions below pass on whatever these methods raise."""

    def size(self) -> int: ...

    def read_at(self, offset: int, length: int) -> bytes: ...


def read_trailer(source: Readable) -> tuple[int, int]:
    """Return the footer's (length, crc32). Raises DamagedRow."""
    size = source.size()
    length, crc = decode_trailer(source.read_at(max(0, size - TRAILER_BYTES), TRAILER_BYTES))
    if length + TRAILER_BYTES > size:
        raise DamagedRow
    return length, crc


def read_footer(source: Readable, number: int) -> tuple[Footer, int]:
    """Return the footer of SSTable `number` and its crc32. Raises DamagedRow."""
    length, crc = read_trailer(source)
    data = source.read_at(source.size() - TRAILER_BYTES - length, length)
    return decode_footer(data, crc, number), crc


def bloom_pieces(source: Readable, footer: Footer) -> Iterator[bytes]:
    """Yield the Bloom filter in pieces. Raises DamagedRow after the last one if it is damaged."""
    crc, end = 0, footer.bloom_offset + 8 * footer.bloom_words
    for start in range(footer.bloom_offset, end, _PIECE_BYTES):
        piece = source.read_at(start, min(_PIECE_BYTES, end - start))
        crc = crc32(piece, crc)
        yield piece
    if crc != footer.bloom_crc:
        raise DamagedRow


def verified_pieces(source: Readable, number: int) -> Iterator[bytes]:
    """Yield all bytes of SSTable `number` in order, without decoding its rows.

    Raises DamagedRow if any byte is wrong. The pieces are valid only once the iteration has ended.
    """
    footer, crc = read_footer(source, number)
    decompressor = zstandard.ZstdDecompressor()
    end = 0
    for offset, length in BLOCK_HANDLE.iter_unpack(footer.index_handles):
        index = source.read_at(offset, length)
        yield from _verified_blocks(source, decode_block(index, offset, decompressor)[2])
        yield index
        end = offset + length
    padding = source.read_at(end, footer.bloom_offset - end)
    if any(padding):
        raise DamagedRow
    yield padding
    yield from bloom_pieces(source, footer)
    end = footer.bloom_offset + 8 * footer.bloom_words
    tail = source.read_at(end, source.size() - end)
    body = tail[:-TRAILER_BYTES]
    if crc32(body) != crc or decode_trailer(tail[-TRAILER_BYTES:]) != (len(body), crc):
        raise DamagedRow
    yield tail


def _verified_blocks(source: Readable, handles: bytes) -> Iterator[bytes]:
    """Yield the adjacent blocks of one index, several at a time."""
    waiting: list[tuple[int, int]] = []
    for place, (offset, length) in enumerate(BLOCK_HANDLE.iter_unpack(handles), 1):
        waiting.append((offset, length))
        start, end = waiting[0][0], offset + length
        if end - start >= _PIECE_BYTES or place * BLOCK_HANDLE.size == len(handles):
            piece = source.read_at(start, end - start)
            for at, size in waiting:
                block = piece[at - start : at - start + size]
                if block[:4] != _CRC.pack(crc32(block[4:], at & 0xFFFFFFFF)):
                    raise DamagedRow
            waiting = []
            yield piece


class SSTableBuilder:
    """An incremental SSTable encoder. The caller adds rows in key order and writes out what `take`
    returns."""

    def __init__(self, number: int, suffix_bytes: Mapping[int, int]) -> None:
        self._number = number
        self._suffix_bytes = suffix_bytes
        self._compressor = zstandard.ZstdCompressor(level=_ZSTD_LEVEL)
        self._ready: list[bytes] = []
        self.ready_bytes = 0
        self.size = 0
        self.rows = 0
        self.first = b""
        self.last = b""
        self._hashes = array("I")
        self._separators: list[bytes] = []
        self._handles: list[bytes] = []
        self._index_keys: list[bytes] = []
        self._index_handles: list[bytes] = []

    def add(self, keys: Sequence[bytes], values: Sequence[bytes | None]) -> None:
        """Add one non-empty block of rows, whose keys must be greater than all earlier keys."""
        first = keys[0]
        if not self.rows:
            self.first = first
        self._separators.append(separator(self.last, first) if self.rows else first)
        self._handles.append(self._emit_block(keys, values))
        self.rows += len(keys)
        self.last = keys[-1]
        self._add_hashes(keys)
        if len(self._separators) == INDEX_BLOCKS:
            self._close_index()

    def finish(self) -> Iterator[None]:
        """Emit everything that follows the data blocks. Yields wherever the caller may write and
        pause."""
        if self._separators:
            self._close_index()
        self._emit(bytes(-self.size % 8))
        words = array("Q", bytes(8 * word_count(len(self._hashes))))
        yield from fill(words, self._hashes)
        bloom = words.tobytes()
        bloom_offset = self.size
        crc = 0
        for start in range(0, len(bloom), _BLOOM_CHUNK):
            piece = bloom[start : start + _BLOOM_CHUNK]
            crc = crc32(piece, crc)
            self._emit(piece)
            yield
        footer = _packer.pack(
            [
                FORMAT,
                self._number,
                self.rows,
                self.first,
                self.last,
                bloom_offset,
                len(words),
                crc,
                self._index_keys,
                b"".join(self._index_handles),
            ]
        )
        self._emit(footer)
        self._emit(_TRAILER.pack(len(footer), crc32(footer), _MAGIC))
        yield

    def take(self) -> list[bytes]:
        """Return the bytes produced since the last call, in order."""
        ready, self._ready = self._ready, []
        self.ready_bytes = 0
        return ready

    def _add_hashes(self, keys: Sequence[bytes]) -> None:
        suffix_bytes = self._suffix_bytes
        before = self._hashes[-1] if self._hashes else -1
        for key in keys:
            hashed = key_hash(key, suffix_bytes)
            if hashed != before:
                self._hashes.append(hashed)
                before = hashed

    def _emit_block(self, keys: Sequence[bytes], values: Any) -> bytes:
        offset = self.size
        block = encode_block(keys, values, offset, self._compressor)
        self._emit(block)
        return BLOCK_HANDLE.pack(offset, len(block))

    def _emit(self, data: bytes) -> None:
        self._ready.append(data)
        self.ready_bytes += len(data)
        self.size += len(data)

    def _close_index(self) -> None:
        self._index_keys.append(self._separators[0])
        self._index_handles.append(self._emit_block(self._separators, b"".join(self._handles)))
        self._separators = []
        self._handles = []
