"""Connections that use only aiohttp's public interfaces, for when connection.py cannot be used.

Every request takes aiohttp's normal path. The connection cannot see the parser's queue, so it
differs from connection.py in three ways:

- A request head that grows beyond HEAD_BYTES_MAX gets no error response. The connection stops
  reading and is closed at its deadline.
- Up to 32 pipelined requests are queued, which is aiohttp's limit.
- A malformed chunk in a body is reported when the body's idle timeout expires, not at once.
"""

from __future__ import annotations

from typing import Any, NamedTuple, cast

from aiohttp import EMPTY_PAYLOAD, HttpVersion, StreamReader, web
from multidict import CIMultiDictProxy

from garage_lite.core.errors import IncompleteBody
from garage_lite.web.http.discard import discard_body
from garage_lite.web.http.limits import (
    HEAD_BYTES_MAX,
    HEADER_SECONDS_MAX,
    BoundedConnection,
    BoundedServer,
)
from garage_lite.web.http.middleware import Endpoint
from garage_lite.web.http.repair import HeadRepair
from garage_lite.web.http.request import HttpExchange, SentResponse


class PlainConnection(BoundedConnection):
    """A connection that learns of its requests from `request_started` and `request_finished`."""

    __slots__ = ("_body", "_head_bytes", "_holding", "_serving", "_used")

    def __init__(self, server: BoundedServer, **settings: Any) -> None:
        super().__init__(server, **settings)
        self._serving = False
        self._used = False
        """Whether any request has started."""
        self._body: StreamReader = EMPTY_PAYLOAD
        """Body stream of the request that started last."""
        self._head_bytes = 0
        """Bytes received since a request last started or its body last grew."""
        self._holding = False
        """Whether this class, and not aiohttp, has paused reading."""

    @property
    def is_idle(self) -> bool:
        return not self._serving

    def is_evictable(self, now: float) -> bool:
        closing = self._used and self.transport is None
        if self.writing_paused or closing:
            return self.is_stalled(now)
        return self.is_idle

    def request_started(self, body: StreamReader) -> None:
        super().request_started(body)
        self._serving = self._used = True
        self._body, self._head_bytes = body, 0
        if self._holding and self.transport is not None:
            self._holding = False
            self.transport.resume_reading()

    def request_finished(self) -> None:
        self._serving = False

    def data_received(self, data: bytes) -> None:
        self.heard_at = self._server.loop.time()
        if data and self.is_idle and self._body.is_eof():
            self.set_deadline(HEADER_SECONDS_MAX)
        body_bytes = self._body.total_bytes
        super().data_received(data)
        if self._body.total_bytes != body_bytes:
            self._head_bytes = 0
        elif data and self.transport is not None:
            # This may also be the body of a request that has not started yet, so only pause.
            self._head_bytes += len(data)
            if self._head_bytes > HEAD_BYTES_MAX:
                self._holding = self.transport.is_reading()
                self.transport.pause_reading()


class PlainHttpConnection(PlainConnection):
    """The counterpart of `HttpConnection`: a client connection to an `Endpoint`."""

    __slots__ = ("_repair",)

    def __init__(self, server: BoundedServer, **settings: Any) -> None:
        super().__init__(server, **settings)
        self._repair = HeadRepair(HEAD_BYTES_MAX)

    def data_received(self, data: bytes) -> None:
        repaired = self._repair.feed(data)
        if data and not repaired and self.is_idle:
            self.set_deadline(HEADER_SECONDS_MAX)
        super().data_received(repaired)

    def eof_received(self) -> bool:  # type: ignore[override]
        """Handle the client's half-close. Over TLS, no response can be sent after it."""
        # Wait one loop iteration, so that a request that arrived just before has been started.
        self._server.loop.call_soon(self._on_half_close)
        return self.transport is not None and self.transport.can_write_eof()

    def _on_half_close(self) -> None:
        if self._serving and not self._body.is_eof():
            self._body.set_exception(IncompleteBody())
        elif self.transport is not None and not self.transport.is_closing():
            self.transport.close()  # asyncio's TLS transport can't be aborted after a second close


class _Head(NamedTuple):
    """A `RequestHead` made from the public attributes of aiohttp's request."""

    method: str
    path: str
    version: HttpVersion
    headers: CIMultiDictProxy[str]
    raw_headers: tuple[tuple[bytes, bytes], ...]
    should_close: bool
    chunked: bool


def exchange_of(request: web.BaseRequest) -> HttpExchange:
    """Convert aiohttp's request object."""
    head = _Head(
        request.method,
        request.raw_path,
        request.version,
        request.headers,
        request.raw_headers,
        should_close=not request.keep_alive,
        chunked="Transfer-Encoding" in request.headers,
    )
    return HttpExchange(head, request.content, cast(PlainConnection, request.protocol))


async def serve(endpoint: Endpoint, request: web.BaseRequest) -> SentResponse:
    """Serve a request of a `PlainHttpConnection`."""
    connection = cast(PlainConnection, request.protocol)
    connection.request_started(request.content)
    try:
        response = await endpoint.serve(exchange_of(request))
        await discard_body(connection, request.content)
    finally:
        connection.request_finished()
    return response
