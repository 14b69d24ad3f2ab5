"""Reads the records of a pack without the index. The functions block."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum
from typing import Final, NamedTuple

import zstandard

from garage_lite.core.block.format import BlockName, content
from garage_lite.core.block.pack_format import (
    HEADER_BYTES,
    MAGIC,
    PackRecord,
    decode_header,
    whole_pages,
)
from garage_lite.core.block.space import PAGE_BYTES
from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.limits import KIB
from garage_lite.core.ports import File

_SEARCH_BYTES_MAX: Final = 512 * KIB


class ScanResult(Enum):
    GOOD = "good"
    CORRUPT = "corrupt"
    """The header is valid, but the block does not match its hash: it is damaged or torn."""
    NOTHING = "nothing"
    """Padding, a hole, a deleted or incomplete record, or one whose header is damaged."""
    UNREADABLE = "unreadable"
    """The disk reported an error, or the record has a newer version."""


class Stretch(NamedTuple):
    """What a scan found up to the offset `end`. `record` is set for GOOD and CORRUPT."""

    result: ScanResult
    end: int
    record: PackRecord | None = None


def scan_pack(
    file: File, pack: bytes, offset: int = 0, *, verify: bool = True
) -> Iterator[Stretch]:
    """Yield consecutive stretches of bounded length, from `offset` to the end of the pack.

    Without `verify`, no block is read, and every valid header counts as GOOD. A scan can be resumed
    at the `end` of any stretch.
    """
    size = file.size()
    decompressor = zstandard.ZstdDecompressor()
    window = 2 * PAGE_BYTES
    while offset < size:
        try:
            record = decode_header(file.read_at(offset, HEADER_BYTES), pack, offset)
            if record is None:
                stretch = Stretch(ScanResult.NOTHING, _search(file, offset, window))
                window = min(2 * window, _SEARCH_BYTES_MAX)
            elif not verify:
                stretch, window = Stretch(ScanResult.GOOD, record.location.end, record), 0
            else:
                stretch, window = verify_record(file, record, decompressor), 2 * PAGE_BYTES
        except OSError, ValueError:
            next_page = offset - offset % PAGE_BYTES + PAGE_BYTES
            stretch, window = Stretch(ScanResult.UNREADABLE, next_page), 0
        offset = min(stretch.end, size)
        yield stretch._replace(end=offset)


def _search(file: File, offset: int, window: int) -> int:
    """Return the next offset after `offset` at which a header may begin.

    If `window` bytes cannot be read, only the rest of the page is searched.
    """
    rest_of_page = PAGE_BYTES - offset % PAGE_BYTES
    try:
        data = file.read_at(offset, max(window, PAGE_BYTES) + len(MAGIC))
    except OSError:
        data = file.read_at(offset, rest_of_page)
    found = data.find(MAGIC, 1)
    return offset + (found if found > 0 else max(len(data) - len(MAGIC) + 1, 1))


def verify_record(
    file: File, record: PackRecord, decompressor: zstandard.ZstdDecompressor
) -> Stretch:
    """Read and classify the block of a record, whatever its header holds."""
    block, at = record
    try:
        stored = file.read_at(at.start, at.length)
        content(BlockName(block, at.compressed), stored, decompressor)
    except OSError:
        return Stretch(ScanResult.UNREADABLE, at.end)
    except BlockCorrupt:
        offset, length = whole_pages(at.start, at.end)
        zeros = stored.count(0, offset - at.start, offset - at.start + length)
        if len(stored) < at.length or (length and zeros == length):
            return Stretch(ScanResult.NOTHING, at.end)
        return Stretch(ScanResult.CORRUPT, at.end, record)
    return Stretch(ScanResult.GOOD, at.end, record)
