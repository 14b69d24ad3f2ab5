"""Decodes precompressed content in steps of bounded size.

Only what every browser decodes is accepted: one gzip member, one Zstandard frame with a window of
at most 8 MiB (RFC 9659), or one Brotli stream, whose window is at most 16 MiB. Brotli needs the
system's library, which curl needs too.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Any, Final

import zstandard

from garage_lite.core.limits import KIB, MIB
from garage_lite.core.optional import library_functions

_STEP_BYTES: Final = 64 * KIB
_ZSTD_WINDOW_BYTES: Final = 8 * MIB
_ZSTD_STEP_BYTES: Final = 64
"""The decoder has no limit for its output, and this much input yields at most 2 MiB."""
BROTLI_LIBRARY: Final = "libbrotlidec.so.1"
_BROTLI_FUNCTIONS: Final = (
    ("BrotliDecoderCreateInstance", "void *(*)(void *, void *, void *)"),
    ("BrotliDecoderDestroyInstance", "void (*)(void *)"),
    (
        "BrotliDecoderDecompressStream",
        "int (*)(void *, size_t *, char **, size_t *, char **, void *)",
    ),
)
_BROTLI_ERROR, _BROTLI_END, _BROTLI_NEEDS_INPUT = 0, 1, 2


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
                yield self._state.decompress(data, _STEP_BYTES)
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


def brotli_library() -> tuple[Any, list[Any]] | None:
    """Return what BrotliDecoder needs, if the system has it. The first call reads files."""
    return library_functions(BROTLI_LIBRARY, *_BROTLI_FUNCTIONS)


class BrotliDecoder:
    def __init__(self) -> None:
        library = brotli_library()
        assert library is not None, "the caller has checked this"
        self._ffi, (create, destroy, self._decompress) = library
        state = create(self._ffi.NULL, self._ffi.NULL, self._ffi.NULL)
        if not state:
            raise MemoryError
        self._state = self._ffi.gc(state, destroy)
        self.is_complete = False

    def decode(self, data: bytes) -> Iterator[bytes]:
        """Yield the output for the next part of the input. Raises Undecodable."""
        ffi = self._ffi
        source, output = ffi.from_buffer(data), ffi.new("char[]", _STEP_BYTES)
        unread, next_in = ffi.new("size_t *", len(data)), ffi.new("char **", source)
        while not self.is_complete:
            room, next_out = ffi.new("size_t *", _STEP_BYTES), ffi.new("char **", output)
            result = self._decompress(self._state, unread, next_in, room, next_out, ffi.NULL)
            if result == _BROTLI_ERROR:
                raise Undecodable
            self.is_complete = result == _BROTLI_END
            yield ffi.unpack(output, _STEP_BYTES - room[0])
            if result == _BROTLI_NEEDS_INPUT:
                break
        if unread[0]:
            raise Undecodable
