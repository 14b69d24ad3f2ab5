"""Decoder for the aws-chunked content encoding. No I/O.

    chunk   = hex-size [";chunk-signature=" 64hex] CRLF content CRLF
    end     = "0" [";chunk-signature=" 64hex] CRLF *trailer CRLF
    trailer = name ":" value CRLF

Three variants are supported: signed, signed with trailers, and unsigned with trailers. The
signatures are verified in chunk_signatures.py. The line length and the number of tiny chunks are
limited. Clients differ in the line ends after the last chunk, so the final CRLF may be missing or
repeated.

See "Signature Calculations for the Authorization Header: Transferring Payload in Multiple Chunks",
Amazon S3 API Reference.
"""

from __future__ import annotations

import re
from enum import Enum
from typing import Final

from garage_lite.core.errors import BodyTooLarge, IncompleteBody
from garage_lite.core.limits import PUT_BYTES_MAX
from garage_lite.core.ports import Buffer
from garage_lite.web.s3.body.chunk_signatures import ChunkSignatures, SeedSignature
from garage_lite.web.s3.protocol.errors import S3Error

LINE_BYTES_MAX: Final = 512
TRAILERS_MAX: Final = 8
FREE_CHUNKS: Final = 1024
"""This many chunks may have any size. Further chunks must average at least `CHUNK_BYTES_MIN`."""
CHUNK_BYTES_MIN: Final = 512

_CHUNK_LINE = re.compile(rb"([0-9a-fA-F]{1,16})(?:;chunk-signature=([0-9a-fA-F]{64}))?").fullmatch
_TRAILER_LINE = re.compile(rb"([A-Za-z0-9-]+)[ \t]*:[ \t]*([\x21-\x7e]*)[ \t\n]*").fullmatch


class ChunkedVariant(Enum):
    """The variant of the encoding, identified by the value of x-amz-content-sha256."""

    SIGNED = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
    SIGNED_TRAILER = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"
    UNSIGNED_TRAILER = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"


class _State(Enum):
    SIZE = "size"
    CONTENT = "content"
    CONTENT_END = "content end"
    TRAILER = "trailer"
    END = "end"


class ChunkedDecoder:
    """An incremental decoder. Pass the body to `feed` as it arrives, and call `finish` at the end.

    The content must be exactly `decoded_length` (x-amz-decoded-content-length) bytes long, unless
    that is None. Content is returned before its chunk's signature is verified. The caller must pass
    all of it to `signatures.update`, and nothing may become visible before `signatures.finish` has
    returned.

    Raises IncompleteBody, BodyTooLarge, SignatureDoesNotMatch, InvalidChunkSizeError or
    MalformedTrailerError.
    """

    def __init__(
        self, form: ChunkedVariant, decoded_length: int | None, seed: SeedSignature | None
    ) -> None:
        if (seed is None) != (form is ChunkedVariant.UNSIGNED_TRAILER):
            raise ValueError("signed chunks need a seed, unsigned ones have none")
        self.trailers: dict[str, str] = {}
        self._form = form
        self._length = decoded_length
        self.signatures = ChunkSignatures(seed) if seed else None
        self._state = _State.SIZE
        self._tail = b""
        self._received = 0
        self._chunks = 0
        self._left = 0
        self._signed_trailers: list[str] = []

    def feed(self, data: bytes) -> bytes:
        """Decode `data` and return the content in it, which may be empty."""
        if len(data) < self._left:
            self._take(data)
            return data
        pieces: list[memoryview] = []
        if self._tail:
            data, self._tail = self._tail + data, b""
        view, position, end = memoryview(data), 0, len(data)
        while position < end:
            if self._state is _State.CONTENT:
                piece = view[position : position + self._left]
                position += len(piece)
                self._take(piece)
                pieces.append(piece)
                continue
            if self._state is _State.END:
                self._tail = data[position:]
                if len(self._tail) > LINE_BYTES_MAX or self._tail.strip(b"\r\n"):
                    raise S3Error("IncompleteBody", "There are bytes after the last chunk.")
                break
            line_end = data.find(b"\r\n", position, position + LINE_BYTES_MAX + 2)
            if line_end < 0:
                if end - position > LINE_BYTES_MAX + 1:
                    raise S3Error("IncompleteBody", "A chunk's header is too long.")
                self._tail = data[position:]
                break
            self._line(data[position:line_end])
            position = line_end + 2
        return b"".join(pieces)

    def finish(self) -> None:
        """Raise IncompleteBody unless the body is complete."""
        if self._state is _State.TRAILER and self._tail[-1:] in (b"", b"\n"):
            if last_trailer := self._tail.rstrip(b"\n"):
                self._trailer(last_trailer)
            self._line(b"")
        if self._state is not _State.END or self._length not in (None, self._received):
            expected = "" if self._length is None else f" of {self._length}"
            raise IncompleteBody(
                "The request body terminated unexpectedly:"
                f" {self._received}{expected} bytes arrived."
            )

    def _take(self, piece: Buffer) -> None:
        self._left -= len(piece)
        if self.signatures:
            self.signatures.decoded(piece)
        if self._left == 0:
            self._state = _State.CONTENT_END

    def _line(self, line: bytes) -> None:
        if self._state is _State.SIZE:
            self._begin_chunk(line)
        elif self._state is _State.CONTENT_END:
            if line:
                raise S3Error("IncompleteBody", "A chunk is longer than its header says.")
            self._state = _State.SIZE
        elif line:
            self._trailer(line)
        else:
            self._check_trailers()
            self._state = _State.END

    def _begin_chunk(self, line: bytes) -> None:
        found = _CHUNK_LINE(line)
        if found is None or (found[2] is None) != (self.signatures is None):
            raise S3Error("IncompleteBody", "A chunk's header can't be read.")
        self._left = int(found[1], 16)
        self._received += self._left
        self._chunks += 1
        if self._length is not None and self._received > self._length:
            raise IncompleteBody(
                f"The chunks hold more than the {self._length} bytes announced by"
                " x-amz-decoded-content-length."
            )
        if self._received > PUT_BYTES_MAX:
            raise BodyTooLarge
        if self._chunks > FREE_CHUNKS + self._received // CHUNK_BYTES_MIN:
            raise S3Error("InvalidChunkSizeError", "Too many chunks are too small.")
        if self.signatures:
            self.signatures.begin_chunk(self._left, found[2].decode().lower())
        self._state = _State.CONTENT if self._left else _State.TRAILER

    def _trailer(self, line: bytes) -> None:
        found = _TRAILER_LINE(line)
        if (
            found is None
            or self._form is ChunkedVariant.SIGNED
            or len(self.trailers) >= TRAILERS_MAX
        ):
            raise S3Error("MalformedTrailerError", "The request's trailers can't be read.")
        name, value = found[1].decode().lower(), found[2].decode()
        if name in self.trailers or "x-amz-trailer-signature" in self.trailers:
            raise S3Error("MalformedTrailerError", "The request's trailers are out of order.")
        self.trailers[name] = value
        if name != "x-amz-trailer-signature":
            self._signed_trailers.append(f"{name}:{value}\n")

    def _check_trailers(self) -> None:
        claimed = self.trailers.pop("x-amz-trailer-signature", "")
        if self._form is not ChunkedVariant.SIGNED_TRAILER or self.signatures is None:
            return
        if claimed or self._signed_trailers:
            self.signatures.check_trailers("".join(self._signed_trailers), claimed)
