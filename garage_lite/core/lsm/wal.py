"""The format of the write-ahead log (WAL). Each record is one atomic transaction.

    a WAL file, in pages of 4096 bytes
    +--------+---------+--------+------------+--------+----------+-----------------------
    | record | record  | record | zeros to a | record | zeros to | data left by an earlier
    |        |         |        | full page  |        | a page   | generation, or zeros
    +--------+---------+--------+------------+--------+----------+-----------------------
    ^ batch 0, one write                     ^ batch 1            ^ end

    a record, little endian
    offset  bytes
     0      4     crc32 of everything that follows, to the end of the rows
     4      4     length of the rows
     8      8     generation: the number in the file's name. A file is recycled under a new
                  number, so records of an earlier generation are never taken for current ones
    16      4     batch: the page, counted from the start of the file, at which the write that
                  contains this record begins
    20      4     kind: 0 rows, 1 range drop
    24      8     sequence: 1 + the sequence of the previous record, across files
    32      -     rows: msgpack array of [key, value], where a nil value is a deletion;
                  for a range drop, one [start, end]

A batch is one write and is durable before the next begins. It starts on a page that this generation
has never written. After a crash, only the last batch of the last generation can therefore be torn.
However its sectors were lost or reordered, recovery keeps its records up to the first invalid one.

An invalid record is corruption rather than a torn tail if a valid record from a later batch of the
same generation follows it. A batch that begins past the invalid record proves that the record was
once durable. Batches are identified by position, so this test is a single comparison.

Within one file, corruption in the very last batch is indistinguishable from a torn tail. The first
sequence number of the next file, or the one in the manifest, then reveals the gap.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple
from zlib import crc32

import msgpack

from garage_lite.core.ports import Buffer

PAGE_BYTES: Final = 4096
HEADER_BYTES: Final = 32
ROWS: Final = 0
DROP: Final = 1
_RELEASE_BYTES: Final = 512 * 1024
"""How far a reader advances before it releases what it has read."""

_AFTER_CRC: Final = struct.Struct("<IQIIQ")
_HEADER: Final = struct.Struct("<IIQIIQ")
_PREFIX: Final = struct.Struct("<IIQI")
_crc_bytes: Final[Callable[[int], bytes]] = struct.Struct("<I").pack
_packer: Final = msgpack.Packer(use_bin_type=True, autoreset=True)


class WalRecord(NamedTuple):
    generation: int
    batch: int
    kind: int
    sequence: int
    rows: list[Any]
    """A list of [key, value or None], or one [start, end] for a range drop."""
    end: int
    """The offset at which the next record would begin."""


def pack_rows(rows: Any) -> bytes:
    """Encode a record's payload. The writer can do this before the record's position is known."""
    packed: bytes = _packer.pack(rows)
    return packed


def header(payload: bytes, generation: int, batch: int, kind: int, sequence: int) -> bytes:
    """Return the 32-byte header that precedes a payload."""
    after = _AFTER_CRC.pack(len(payload), generation, batch, kind, sequence)
    return _crc_bytes(crc32(payload, crc32(after))) + after


def padding(length: int) -> bytes:
    """Return the zeros that fill the last page of a batch of `length` bytes."""
    return bytes(-length % PAGE_BYTES)


def read_record(data: Buffer, offset: int, generation: int) -> WalRecord | None:
    """Return the record at `offset`, or None if there is no intact record of this generation."""
    view = memoryview(data)
    if offset + HEADER_BYTES > len(view):
        return None
    crc, length, found_generation, batch, kind, sequence = _HEADER.unpack_from(view, offset)
    end = offset + HEADER_BYTES + length
    if found_generation != generation or end > len(view) or batch * PAGE_BYTES > offset:
        return None
    if crc32(view[offset + 4 : end]) != crc:
        return None
    try:
        rows = msgpack.unpackb(view[offset + HEADER_BYTES : end], raw=False, use_list=True)
    except ValueError, msgpack.UnpackException:
        return None
    if not isinstance(rows, list) or kind not in (ROWS, DROP):
        return None
    return WalRecord(found_generation, batch, kind, sequence, rows, end)


class WalReader:
    """A reader for one generation of a WAL file. Iterate once, then check `end` and `damage`.

    A torn tail is cut at the first invalid record. Valid records after a corrupt region are still
    returned, because each carries whole rows and a newer row is worth keeping. `damage` then
    reports that records are missing.
    """

    def __init__(
        self,
        data: Buffer,
        generation: int,
        holes: Sequence[int] = (),
        flushed_sequence: int = 0,
        release: Callable[[Buffer], None] | None = None,
    ) -> None:
        """`holes` lists the pages that could not be read, which `data` fills with zeros. Missing
        records with a sequence up to `flushed_sequence` do not count as damage.

        `release` is called with the data at intervals. Without it, a mapped file would add its
        whole size to the resident memory.
        """
        self._view = memoryview(data)
        self._generation = generation
        self._holes = holes
        self._flushed_sequence = flushed_sequence
        self._release = release
        self._released_at = 0
        self.end = 0
        """The offset just past the last valid record."""
        self.damage = ""
        """A description of the corruption, or an empty string if there is none."""

    def __iter__(self) -> Iterator[WalRecord]:
        start: int | None = 0
        sequence: int | None = None
        while start is not None:
            for record in self._walk(start):
                is_missed = record.sequence - 1 > self._flushed_sequence
                if sequence is None:
                    self.damage = "its first record is damaged" if start and is_missed else ""
                elif record.sequence <= sequence or (record.sequence > sequence + 1 and is_missed):
                    self.damage = f"records {sequence + 1} to {record.sequence - 1} are damaged"
                sequence = record.sequence
                self.end = record.end
                yield record
            start = self._later_batch(self.end)
        if not self.damage and self._ends_in_a_hole():
            self.damage = f"the data after byte {self.end} can't be read"

    def _advance_to(self, offset: int) -> None:
        if self._release is not None and offset >= self._released_at + _RELEASE_BYTES:
            self._release(self._view)
            self._released_at = offset

    def _ends_in_a_hole(self) -> bool:
        """Return whether an unreadable page may hide a further record."""
        for offset in {self.end, self.end + -self.end % PAGE_BYTES}:
            end = offset + HEADER_BYTES
            if end <= len(self._view):
                _, length, generation, _ = _PREFIX.unpack_from(self._view, offset)
                end += length if generation == self._generation else 0
            pages = range(offset // PAGE_BYTES, -(-end // PAGE_BYTES))
            if any(hole in pages for hole in self._holes):
                return True
        return False

    def _walk(self, offset: int) -> Iterator[WalRecord]:
        """Yield consecutive records, from the start of a batch until no valid record follows."""
        batch = offset // PAGE_BYTES
        while True:
            self._advance_to(offset)
            record = read_record(self._view, offset, self._generation)
            if record is None:
                offset += -offset % PAGE_BYTES
                record = read_record(self._view, offset, self._generation)
                if record is None or record.batch * PAGE_BYTES != offset:
                    return
            elif record.batch != batch and record.batch * PAGE_BYTES != offset:
                return
            batch = record.batch
            offset = record.end
            yield record

    def _later_batch(self, bad: int) -> int | None:
        """Return the offset of a valid batch that begins after `bad`, if any. Such a batch proves
        that `bad` was once durable."""
        view = self._view
        for page in range(bad // PAGE_BYTES + 1, len(view) // PAGE_BYTES):
            offset = page * PAGE_BYTES
            self._advance_to(offset)
            _, _, generation, batch = _PREFIX.unpack_from(view, offset)
            if (
                generation == self._generation
                and batch == page
                and read_record(view, offset, generation)
            ):
                return offset
        return None
