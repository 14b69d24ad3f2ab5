"""The request body as the store reads it: the complete decoded content, or an error.

The reader decodes aws-chunked, sends 100 Continue only when the first byte is needed, and times out
if the client stops sending. This module must not know what the content is for.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Final, Protocol

from garage_lite.core.errors import BodyTooLarge, IncompleteBody, TooBusy
from garage_lite.core.limits import (
    DOCUMENT_FREE_BYTES,
    DOCUMENTS_BYTES_MAX,
    KIB,
    PUT_BYTES_MAX,
)
from garage_lite.core.model.objects import Checksum
from garage_lite.core.store.objects.checksums import MD5, DigestSpec, MultiDigest
from garage_lite.web.s3.body.aws_chunked import ChunkedDecoder
from garage_lite.web.s3.body.integrity import DeclaredBody
from garage_lite.web.s3.protocol.errors import S3Error

SILENCE_SECONDS_MAX: Final = 30
"""A client that sends nothing for this long gets RequestTimeout (AWS: 20 s)."""

WHOLE_BYTES_MAX: Final = 32 * KIB
"""A body that is taken at once is no larger than the read buffer that held it."""

_documents: Final[dict[RequestBody, int]] = {}
"""The large bodies that this process is buffering, with the bytes charged to each."""


class Stream(Protocol):
    """The subset of aiohttp's StreamReader that is used here."""

    def is_eof(self) -> bool: ...
    def at_eof(self) -> bool: ...
    def read_nowait(self, n: int = -1, /) -> bytes: ...
    async def readany(self) -> bytes: ...
    def set_exception(self, exc: BaseException, /) -> None: ...


class RequestBody:
    """The content of one request, readable once.

    `read` returns chunks, and b"" at the end. It raises IncompleteBody, BodyTooLarge, or S3Error
    for an invalid chunk signature or a timeout. `finish` verifies every declared digest and
    chunk signature, and must be called after the end and before anything becomes visible.
    """

    size_max = PUT_BYTES_MAX

    def __init__(
        self,
        stream: Stream,
        declared: DeclaredBody,
        decoder: ChunkedDecoder | None,
        send_continue: Callable[[], None],
    ) -> None:
        self.declared = declared
        self.size: int | None = declared.size
        self.digests: frozenset[DigestSpec] = declared.digests
        self._signatures = decoder.signatures if decoder else None
        if self._signatures:
            self.digests |= {self._signatures}
        self._stream = stream
        self._decoder = decoder
        self._send_continue: Callable[[], None] | None = send_continue
        self._received = 0
        self._waiting_since: float | None = None
        self._idle_timer: asyncio.TimerHandle | None = None

    async def read(self) -> bytes:
        """Return the next chunk of content, or b"" at the end."""
        if self._received == self.size and self._stream.at_eof() and self._decoder is None:
            return b""
        if self._send_continue is not None:
            send_continue, self._send_continue = self._send_continue, None
            send_continue()
        if self._decoder is None:
            data = await self._receive()
            self._count(data)
            return data
        while data := await self._receive():
            if self._signatures:
                self._signatures.check()
            if content := self._decoder.feed(data):
                return content
        self._decoder.finish()
        return b""

    def take_whole(self) -> bytes | None:
        """Return the whole body, instead of `read`, if it is small, unencoded and fully received.

        Return None otherwise. Raises IncompleteBody.
        """
        size, stream = self.size, self._stream
        if size is None or size > WHOLE_BYTES_MAX or self._decoder or not stream.is_eof():
            return None
        try:
            content = stream.read_nowait()
        except Exception as error:  # as in `_receive`
            raise IncompleteBody from error
        self._received += len(content)
        return content

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        """Verify the received size and digests, and return the additional checksum to store.

        `digests` must be the results of MD5 and all of `self.digests`. Raises BadDigest,
        IncompleteBody or S3Error.
        """
        if self.size is not None and size != self.size:
            raise IncompleteBody
        if self._signatures:
            self._signatures.finish()
        trailers = self._decoder.trailers if self._decoder else {}
        return self.declared.check(digests, trailers)

    async def read_all(self, size_max: int) -> bytes:
        """Read and verify the whole of a small body.

        Raises BodyTooLarge above `size_max`. Raises TooBusy if many large bodies arrive at once,
        because waiting for memory would mean waiting for other clients.
        """
        digests = MultiDigest({MD5, *self.digests})
        parts = []
        try:
            while data := await self.read():
                parts.append(data)
                digests.update([data])
                if digests.size > size_max:
                    raise BodyTooLarge
                if digests.size > DOCUMENT_FREE_BYTES:
                    _documents[self] = digests.size - DOCUMENT_FREE_BYTES
                    if sum(_documents.values()) > DOCUMENTS_BYTES_MAX:
                        raise TooBusy
        finally:
            _documents.pop(self, None)
        self.finish(digests.size, digests.results())
        return b"".join(parts)

    def close(self) -> None:
        """Cancel the idle timer. Must be called when the request has finished."""
        self._send_continue = (
            None  # break the reference cycle, so that the request is freed without the GC
        )
        if self._idle_timer is not None:
            self._idle_timer.cancel()
            self._idle_timer = None

    async def _receive(self) -> bytes:
        stream = self._stream
        try:
            if stream.is_eof():
                return b"" if stream.at_eof() else stream.read_nowait()
            self._start_waiting()
            return await stream.readany()
        except TimeoutError as error:
            raise S3Error(
                "RequestTimeout",
                "Your socket connection to the server was not read from or written to within the"
                " timeout period.",
            ) from error
        except OSError, S3Error:
            raise
        except Exception as error:  # aiohttp raises several classes for a broken body
            raise IncompleteBody from error
        finally:
            self._waiting_since = None

    def _start_waiting(self) -> None:
        """Start waiting for the client.

        One timer serves the whole body, because a timeout around each read would cost as much as
        the read.
        """
        loop = asyncio.get_running_loop()
        self._waiting_since = loop.time()
        if self._idle_timer is None:
            self._idle_timer = loop.call_later(SILENCE_SECONDS_MAX, self._check_idle)

    def _check_idle(self) -> None:
        """Fail the read if the client has been idle for too long, or else reschedule the check."""
        loop = asyncio.get_running_loop()
        since = loop.time() if self._waiting_since is None else self._waiting_since
        left = since + SILENCE_SECONDS_MAX - loop.time()
        if left > 0:
            self._idle_timer = loop.call_later(left, self._check_idle)
        else:
            self._idle_timer = None
            self._stream.set_exception(TimeoutError())

    def _count(self, data: bytes) -> None:
        self._received += len(data)
        if not data and self.size is not None and self._received != self.size:
            raise IncompleteBody
        if self._received > self.size_max:
            raise BodyTooLarge
