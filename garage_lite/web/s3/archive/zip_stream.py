"""A streaming writer for uncompressed zip archives.

The writer does no I/O. Each file is followed by a data descriptor with its checksum and size, and
the central directory comes last. Streaming readers accept a descriptor only after deflated content,
so the content is cut into deflate's stored blocks (RFC 1951, section 3.2.4). The format is PKWARE's
APPNOTE 6.3.10, sections 4.3 and 4.5.3 (zip64, for files and archives larger than 4 GiB).
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Final
from zlib import compressobj, crc32, decompressobj

_LOCAL: Final = struct.Struct("<4s5H3I2H")
_CENTRAL: Final = struct.Struct("<4s6H3I5H2I")
_END: Final = struct.Struct("<4s4H2IH")
_END64: Final = struct.Struct("<4sQ2H2I4Q4sIQI")
_BLOCK: Final = struct.Struct("<?2H")
_DEFLATED, _EMPTY = (0x0808, 8), (0x0800, 0)
"""The flags (names are in UTF-8; 8 announces a data descriptor) and the method of an entry."""
_ZIP32, _ZIP64 = 20, 45
"""The values of "version needed to extract"."""
_MAX32: Final = 0xFFFFFFFF
_MAX16: Final = 0xFFFF
_UNIX: Final = 3 << 8
"""The system in "version made by". For MS-DOS, unzip would decode names as code page 437."""
_FILE_MODE, _FOLDER_MODE = 0o100644 << 16, 0o040755 << 16 | 0x10
_CHUNK_BYTES: Final = 4096
ENTRY_BYTES: Final = 24
"""Estimated size of a compressed central directory entry, excluding the file name."""


class ZipStream:
    """The writer of one archive.

    For each file, call `begin`, then `add` for each chunk, then `end`. Call `finish` last. Each
    method returns the bytes to send next. A name that ends with a slash is a folder.
    The central directory is kept compressed until `finish`.
    """

    def __init__(self, zone: tzinfo | None = None) -> None:
        """`zone` is for extractors that only read the local time. The default is this machine's."""
        self._zone = zone
        self._directory = bytearray()
        self._compressor = compressobj(1)
        self._directory_size = 0
        self._files = 0
        self._offset = 0
        self._start = 0
        self._name = self._times = b""
        self._fields: tuple[int, ...] = ()
        self._crc = self._size = self._packed = self._added = 0

    @property
    def directory_bytes(self) -> int:
        """The memory that the central directory takes so far."""
        return len(self._directory)

    def begin(self, name: str, size: int, modified_ms: int) -> bytes:
        """Start a file of exactly `size` bytes and return its local header."""
        self._name, self._times = name.encode(), _time_fields(modified_ms // 1000)
        self._fields = (*(_DEFLATED if size else _EMPTY), *_dos_time(modified_ms, self._zone))
        self._start, self._crc, self._size, self._added = self._offset, 0, size, 0
        # Java infers the form of the descriptor from this size, so it must be known exactly.
        self._packed = size + _BLOCK.size * -(-size // _MAX16)
        zip64 = self._packed > _MAX32
        extra = (struct.pack("<2H2Q", 1, 16, 0, 0) if zip64 else b"") + self._times
        version, unknown = (_ZIP64, _MAX32) if zip64 else (_ZIP32, 0)
        sizes = (unknown, unknown, len(self._name), len(extra))
        head = _LOCAL.pack(b"PK\3\4", version, *self._fields, 0, *sizes)
        return self._emit(head + self._name + extra)

    def add(self, content: bytes) -> bytes:
        self._crc = crc32(content, self._crc)
        pieces, rest = bytearray(), memoryview(content)
        while rest:
            if not self._added % _MAX16:
                length = min(left := self._size - self._added, _MAX16)
                pieces += _BLOCK.pack(length == left, length, length ^ _MAX16)
            piece = rest[: _MAX16 - self._added % _MAX16]
            pieces += piece
            self._added, rest = self._added + len(piece), rest[len(piece) :]
        return self._emit(bytes(pieces))

    def end(self) -> bytes:
        assert self._added == self._size
        size, packed, wide = self._size, self._packed, []
        form = "<4sI2Q" if packed > _MAX32 else "<4s3I"
        descriptor = struct.pack(form, b"PK\7\x08", self._crc, packed, size) if size else b""
        if packed >= _MAX32:
            wide += [size, packed]
            size = packed = _MAX32
        start = self._start
        if start >= _MAX32:
            wide.append(start)
            start = _MAX32
        extra = struct.pack(f"<2H{len(wide)}Q", 1, 8 * len(wide), *wide) if wide else b""
        extra += self._times
        version = _ZIP64 if wide else _ZIP32
        entry = _CENTRAL.pack(
            b"PK\1\2",
            _UNIX | version,
            version,
            *self._fields,
            self._crc,
            packed,
            size,
            len(self._name),
            len(extra),
            0,
            0,
            0,
            _FOLDER_MODE if self._name.endswith(b"/") else _FILE_MODE,
            start,
        )
        entry += self._name + extra
        self._directory += self._compressor.compress(entry)
        self._directory_size += len(entry)
        self._files += 1
        return self._emit(descriptor)

    def finish(self) -> Iterator[bytes]:
        """Yield the central directory and the end records."""
        self._directory += self._compressor.flush()
        decompressor = decompressobj()
        for at in range(0, len(self._directory), _CHUNK_BYTES):
            yield decompressor.decompress(self._directory[at : at + _CHUNK_BYTES])
        files, size, start = self._files, self._directory_size, self._offset
        end = b""
        if files >= _MAX16 or start >= _MAX32:
            end = _END64.pack(
                b"PK\6\6", 44, _ZIP64, _ZIP64, 0, 0, files, files, size, start,
                b"PK\6\7", 0, start + size, 1,
            )  # fmt: skip
        counted = min(files, _MAX16)
        end += _END.pack(b"PK\5\6", 0, 0, counted, counted, size, min(start, _MAX32), 0)
        yield end

    def _emit(self, data: bytes) -> bytes:
        self._offset += len(data)
        return data


def _time_fields(seconds: int) -> bytes:
    """Return Info-ZIP's extended timestamp. Readers disagree about its sign, so a date outside 1970
    to 2038 also gets the field of NTFS, which counts from 1601."""
    unix = struct.pack("<2HBI", 0x5455, 5, 1, min(max(seconds, -(2**31)), _MAX32) & _MAX32)
    ntfs = struct.pack("<2HI2H3Q", 10, 32, 0, 1, 24, *[(seconds + 11_644_473_600) * 10**7] * 3)
    return unix if 0 <= seconds < 2**31 else unix + ntfs


def _dos_time(modified_ms: int, zone: tzinfo | None) -> tuple[int, int]:
    """Some extractors, such as Python's, read only this local time."""
    when = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=modified_ms)
    near = when if 1970 < when.year < 2038 else when.replace(year=2036)  # time_t may have 32 bits
    when = when.astimezone(zone or near.astimezone().tzinfo).replace(tzinfo=None)
    when = min(max(when, datetime(1980, 1, 1)), datetime(2107, 12, 31))
    day = (when.year - 1980) << 9 | when.month << 5 | when.day
    return when.hour << 11 | when.minute << 5 | when.second // 2, day
