"""The format of a parity file, from which damaged pages of one SSTable are reconstructed.

    +--------+---------+---------+---
    | header | group 0 | group 1 | ...
    +--------+---------+---------+---

    header   magic (8) | SSTable number (8) | SSTable size (8) | crc32 of its footer (4)
             | crc32 of the preceding fields (4)
    group    crc32 of each page (4 each) | one parity page for each stripe

All integers are little endian. A group covers 256 pages of 4 KiB, and the last one covers the rest.
A short last page is padded with zeros. Page i of a group belongs to stripe i % stripes, and a
stripe's parity page is the XOR of its pages. One damaged page in each stripe can be reconstructed,
so damage to as many adjacent pages as there are stripes can be repaired. Parity that would
be longer than its group is cut to that length.

A group has one stripe for every 32 pages, and at least two, because 4 KiB of damage need not be
aligned. A parity file therefore takes 3.2% of a large SSTable, and less than 5% from 168 KiB on.

A store may have a parity file whose SSTable is gone or has been replaced.
The header tells such a file from a damaged one. A parity file is never the judge of an SSTable:
only the SSTable's own checksums decide whether it is damaged and whether a repair is right.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple
from zlib import crc32

from garage_lite.core.lsm.wal import PAGE_BYTES

GROUP_PAGES: Final = 256
_GROUP_BYTES: Final = GROUP_PAGES * PAGE_BYTES
_STRIPE_PAGES: Final = 32
_STRIPES_MIN: Final = 2
_MAGIC: Final = b"GLpar\r\n\x1a"
_FIELDS: Final = struct.Struct("<8sQQI")
_CRC: Final = struct.Struct("<I")
HEADER_BYTES: Final = _FIELDS.size + _CRC.size


class Header(NamedTuple):
    """The identity of the SSTable that a parity file belongs to."""

    number: int
    size: int
    footer_crc: int

    def encode(self) -> bytes:
        fields = _FIELDS.pack(_MAGIC, *self)
        return fields + _CRC.pack(crc32(fields))


def decode_header(data: bytes) -> Header | None:
    """Decode a parity file's first HEADER_BYTES. Return None if they are damaged."""
    if len(data) != HEADER_BYTES:
        return None
    header = Header(*_FIELDS.unpack_from(data)[1:])
    return header if header.encode() == data else None


class Group(NamedTuple):
    """A range of an SSTable's pages that has its own stripes."""

    first: int
    size: int
    """The number of bytes that it covers."""

    @property
    def pages(self) -> int:
        return -(-self.size // PAGE_BYTES)

    @property
    def stripes(self) -> int:
        return min(self.pages, max(_STRIPES_MIN, self.pages // _STRIPE_PAGES))

    @property
    def offset(self) -> int:
        """The position of the group's record in the parity file."""
        return HEADER_BYTES + self.first // GROUP_PAGES * Group(0, _GROUP_BYTES).length

    @property
    def length(self) -> int:
        return self.pages * _CRC.size + self.parity_bytes

    @property
    def parity_bytes(self) -> int:
        return min(self.size, self.stripes * PAGE_BYTES)


def group_of(page: int, size: int) -> Group:
    """Return the group of a page in an SSTable of `size` bytes."""
    first = page - page % GROUP_PAGES
    return Group(first, min(_GROUP_BYTES, size - first * PAGE_BYTES))


def parity_bytes(size: int) -> int:
    """Return the size of the parity file for an SSTable of `size` bytes."""
    last = group_of(max(0, size - 1) // PAGE_BYTES, size)
    return last.offset + last.length


def encode_parity(header: Header, pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the content of the parity file for an SSTable that arrives in pieces of any size.

    One item, which may be empty, is yielded for each piece, so that the caller can pause.
    """
    yield header.encode()
    waiting = bytearray()
    page = 0
    checksums: list[bytes] = []
    parity = 0
    for piece in _padded(pieces, header.size):
        waiting += piece
        ready: list[bytes] = []
        while waiting:
            group = group_of(page, header.size)
            # One XOR of large integers adds a page to every stripe.
            length = min(group.stripes, group.first + group.pages - page) * PAGE_BYTES
            if len(waiting) < length:
                break
            row = memoryview(waiting[:length])
            del waiting[:length]
            parity ^= int.from_bytes(row, "little")
            checksums += [
                _CRC.pack(crc32(row[at : at + PAGE_BYTES])) for at in range(0, length, PAGE_BYTES)
            ]
            page += length // PAGE_BYTES
            if len(checksums) == group.pages:
                ready += [*checksums, parity.to_bytes(group.parity_bytes, "little")]
                checksums, parity = [], 0
        yield b"".join(ready)


def _padded(pieces: Iterable[bytes], size: int) -> Iterator[bytes]:
    total = 0
    for piece in pieces:
        total += len(piece)
        assert total <= size
        yield piece
    assert total == size
    yield bytes(-size % PAGE_BYTES)


def is_intact(group: Group, record: bytes, page: int, data: bytes) -> bool:
    """Return whether `data` matches the checksum that the group's record has for a page."""
    at = (page - group.first) * _CRC.size
    return record[at : at + _CRC.size] == _CRC.pack(crc32(data.ljust(PAGE_BYTES, b"\0")))


def reconstruct(
    group: Group, record: bytes, page: int, read_page: Callable[[int], bytes]
) -> bytes | None:
    """Return a page, padded to full size, from its stripe's parity and other pages.

    Return None if one of those is damaged too.
    """
    stripe = (page - group.first) % group.stripes
    at = group.pages * _CRC.size + stripe * PAGE_BYTES
    value = int.from_bytes(record[at : at + PAGE_BYTES], "little")
    for other in range(group.first + stripe, group.first + group.pages, group.stripes):
        if other != page:
            value ^= int.from_bytes(read_page(other), "little")
    data = value.to_bytes(PAGE_BYTES, "little")
    return data if is_intact(group, record, page, data) else None
