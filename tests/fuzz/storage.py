"""Fuzz targets for the records that a node reads from its disks.

An input is a list of records that get valid checksums, so that the search reaches the code behind
them. Each record starts with a byte that can damage it again or move it to a new page.
"""

from __future__ import annotations

import zlib

import zstandard
from blake3 import blake3

from garage_lite.core.block import format as block_format
from garage_lite.core.block import pack_format
from garage_lite.core.disk.pack import scan
from garage_lite.core.lsm import wal
from tests.fuzz.target import Target

SEPARATOR = b"\xfe\xfe"
NEW_PAGE, RAW = 1, 2
RECORDS_MAX = 8


def _file_of(data, seal):
    content = b""
    for record in filter(None, data.split(SEPARATOR)[:RECORDS_MAX]):
        if record[0] & NEW_PAGE:
            content += wal.padding(len(content))
        content += record[1:] if record[0] & RAW else seal(record[1:], len(content))
    return content


# --- WAL: batch, kind, sequence, payload


def _wal_record(record, offset):
    batch, kind, sequence = record[:3].ljust(3, b"\0")
    return wal.header(record[3:], 1, batch, kind, sequence) + record[3:]


def check_wal(data):
    content = _file_of(data[1:], _wal_record)
    content += wal.padding(len(content))
    holes = [page for page in range(8) if data and data[0] >> page & 1]
    reader, end = wal.WalReader(content, 1, holes), 0
    for record in reader:
        assert end + wal.HEADER_BYTES < record.end <= len(content)
        assert record.kind in (wal.ROWS, wal.DROP) and isinstance(record.rows, list)
        end = record.end
    assert reader.end == end
    return end > 0 and not reader.damage


WAL = b"\0" + SEPARATOR.join(
    [
        b"\0\0\0\1" + wal.pack_rows([[b"key", b"value"], [b"gone", None]]),
        b"\0\0\1\2" + wal.pack_rows([b"a", b"b"]),
        b"\1\1\0\3" + wal.pack_rows([[b"key", b""]]),
    ]
)

# --- packs: a header without its checksum, and a stored block

PACK = b"packname"
BLOCK = b"content " * 4
FIELDS_BYTES = pack_format.HEADER_BYTES - 4


class _File:
    def __init__(self, content):
        self.content = content

    def size(self):
        return len(self.content)

    def read_at(self, offset, length):
        assert 0 <= length <= pack_format.STORED_BYTES_MAX
        return self.content[offset : offset + length]


def _pack_record(record, offset):
    fields = record[:FIELDS_BYTES]
    return fields + zlib.crc32(fields).to_bytes(4, "little") + record[FIELDS_BYTES:]


def check_pack(data):
    file, end, good = _File(_file_of(data, _pack_record)), 0, 0
    for stretch in scan.scan_pack(file, PACK):
        assert end < stretch.end <= file.size()
        if stretch.result is scan.ScanResult.GOOD:
            at = stretch.record.location
            stored = file.content[at.start : at.end]
            assert (at.pack, at.offset) == (PACK, end)
            assert at.compressed or blake3(stored).digest() == stretch.record.block
            good += 1
        end = stretch.end
    assert end == file.size()
    return good > 0


def _pack_seed(flags, offset, stored):
    at = pack_format.Location(PACK, offset, len(stored), stored != BLOCK)
    header = pack_format.encode_header(pack_format.PackRecord(blake3(BLOCK).digest(), at))
    return bytes([flags]) + header[:FIELDS_BYTES] + stored


_COMPRESSED = zstandard.compress(BLOCK)
TARGETS = {
    "wal": Target(check_wal, [wal], [WAL]),
    "packs": Target(
        check_pack,
        [pack_format, scan, block_format],
        [
            _pack_seed(0, 0, _COMPRESSED),
            _pack_seed(0, 0, BLOCK) + SEPARATOR + _pack_seed(NEW_PAGE, 4096, _COMPRESSED),
        ],
    ),
}
