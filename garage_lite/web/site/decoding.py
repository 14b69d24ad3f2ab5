"""Reads precompressed content in steps of bounded size, and Brotli's header. No I/O.

Only what every browser decodes is accepted: one gzip member, or one Zstandard frame with a window
of at most 8 MiB (RFC 9659).
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Final, NamedTuple

import zstandard

from garage_lite.core.limits import KIB, MIB

BROTLI_HEADER_BYTES: Final = 5
_GZIP_STEP_BYTES: Final = 64 * KIB
_ZSTD_WINDOW_BYTES: Final = 8 * MIB
_ZSTD_STEP_BYTES: Final = 64
"""The decoder has no limit for its output, and this much input yields at most 2 MiB."""


class Undecodable(Exception):
    """The content is damaged, has another format, or continues after its end."""


class GzipDecoder:
    def __init__(self) -> None:
        self._state = zlib.decompressobj(16 + zlib.MAX_WBITS)

    @property
    def is_complete(self) -> bool:
        return self._state.eof

    def decode(self, data: bytes) -> Iterator[bytes]:
        """Yield the output for the next part of the input. Raises Undecodable."""
        while data:
            try:
                yield self._state.decompress(data, _GZIP_STEP_BYTES)
            except zlib.error as error:
                raise Undecodable from error
            if self._state.unused_data:
                raise Undecodable
            data = self._state.unconsumed_tail


class ZstdDecoder:
    def __init__(self) -> None:
        self._state = zstandard.ZstdDecompressor(max_window_size=_ZSTD_WINDOW_BYTES).decompressobj()

    @property
    def is_complete(self) -> bool:
        return self._state.eof

    def decode(self, data: bytes) -> Iterator[bytes]:
        """Yield the output for the next part of the input. Raises Undecodable."""
        for start in range(0, len(data), _ZSTD_STEP_BYTES):
            try:
                yield self._state.decompress(data[start : start + _ZSTD_STEP_BYTES])
            except zstandard.ZstdError as error:
                raise Undecodable from error
            if self._state.unused_data:
                raise Undecodable


class MetaBlock(NamedTuple):
    size: int
    """The length of its decoded content."""
    stored_at: int | None
    """The offset of its content, if that is not compressed."""


def first_meta_block(header: bytes) -> MetaBlock | None:
    """Parse the start of a Brotli stream (RFC 7932, 9.1 and 9.2), unless it has no content."""
    bits, position = int.from_bytes(header, "little"), 0

    def read(count: int) -> int:
        nonlocal position
        position += count
        return (bits >> (position - count)) & ((1 << count) - 1)

    if read(1) and not read(3) and read(3) == 1:  # A large window, which browsers refuse.
        return None
    is_last = read(1)
    if (is_last and read(1)) or (nibbles := read(2) + 4) == 7:
        return None
    size = read(4 * nibbles) + 1
    is_stored = not is_last and read(1)
    return MetaBlock(size, -(-position // 8) if is_stored else None)
