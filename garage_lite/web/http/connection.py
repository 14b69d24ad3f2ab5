"""aiohttp's connection handler, with a fast path for requests that have arrived completely.

aiohttp parses, limits and queues requests. A request whose body is still arriving takes aiohttp's
normal path, with a loop per connection and a task and a response object per request. A complete
request on an idle connection skips that: it runs in one task, which writes the response directly to
the transport. Both paths call `Endpoint.serve`, so they behave the same.

This relies on private names of aiohttp (`_waiter`, `_messages`, `_parser`, `_process_keepalive`,
`_current_request`, `_reading_paused`, `_buffer_paused`, `_pause_transport_reading`) and of asyncio
(`max_size`). tests/web/http/test_aiohttp_contract.py pins their expected behaviour.
"""

from __future__ import annotations

import asyncio
from asyncio import selector_events
from typing import Any, Final

from aiohttp.http_parser import RawRequestMessage
from aiohttp.web_protocol import RequestHandler

from garage_lite.core.errors import BadContent, HeadersTooLarge
from garage_lite.core.limits import CONNECTIONS_MAX, KIB, MIB
from garage_lite.web.http.limits import BoundedConnection, BoundedServer
from garage_lite.web.http.middleware import Endpoint
from garage_lite.web.http.request import NO_REQUEST_ID, HttpExchange, SentResponse
from garage_lite.web.http.response import encode_head

BODY_RECEIVE_BYTES_MAX: Final = MIB
"""Maximum bytes read from one request body per receive."""
BODY_RECEIVE_BYTES_MIN: Final = 16 * KIB
_SHRINK_FACTOR: Final = 2
"""Receives shrink below asyncio's default size once their total would exceed this multiple of
`RECEIVE_TOGETHER_BYTES`."""
RECEIVE_TOGETHER_BYTES: Final = 2 * MIB
"""Receive size shared by all requests in flight. It applies while each share exceeds the
default."""
HEADER_SECONDS_MAX: Final = 20
"""Deadline from the first byte of a request to the end of its headers."""


class HttpConnection(BoundedConnection):
    """A client connection that serves complete requests on the fast path."""

    __slots__ = ("_direct", "_endpoint", "_full", "_header_timer", "_held")

    def __init__(self, manager: BoundedServer, endpoint: Endpoint, **settings: Any) -> None:
        super().__init__(manager, **settings)
        self._endpoint = endpoint
        self._direct: asyncio.Task[None] | None = None
        self._held: asyncio.Future[None] | None = None
        """The future that aiohttp's loop waits on, hidden from aiohttp during a fast-path
        request."""
        self._header_timer: asyncio.TimerHandle | None = None
        self._full = False
        """Whether the body buffer was full at the last check."""

    def data_received(self, data: bytes) -> None:
        waiter = self._waiter
        if waiter is None or waiter.done() or self._messages:
            super().data_received(data)
            self._adjust_receive_size()
            return
        # Hide the waiter, so that aiohttp queues the parsed requests without waking its loop.
        self._waiter = None
        try:
            super().data_received(data)
        finally:
            if not waiter.done():
                self._waiter = waiter
        if not self._messages:
            self._await_headers()
            return
        self._headers_arrived()
        message, payload = self._messages[0]
        if (
            len(self._messages) == 1
            and isinstance(message, RawRequestMessage)
            and payload.is_eof()
            and not self._upgraded
            and not (self._close or self._force_close)
        ):
            self._messages.popleft()
            self._serve_directly(HttpExchange(message, payload, self))
        elif self._waiter is not None:
            self._adjust_receive_size()
            self._waiter.set_result(None)

    def _adjust_receive_size(self) -> None:
        """Set the receive size for a body: larger under light load, smaller under heavy load.

        asyncio allocates the full size before it knows how much data has arrived. On the other
        hand, each receive has a fixed cost, which at 64 KiB is a tenth of the total cost of a large
        upload.
        """
        transport: Any = self.transport
        if transport is not None:
            # Do not read far past the body: that data is parsed before it can be rejected.
            most = max(_default_receive_size(), min(self.body_bytes_left, BODY_RECEIVE_BYTES_MAX))
            least = min(
                _default_receive_size(), max(_SHRINK_FACTOR * self._share, BODY_RECEIVE_BYTES_MIN)
            )
            transport.max_size = max(least, min(self._share, most))

    @property
    def _share(self) -> int:
        return RECEIVE_TOGETHER_BYTES // max(self._endpoint.in_flight, 1)

    def _pause_transport_reading(self) -> None:
        """Under light load, pause reading only if a second receive finds the buffer still full.

        aiohttp pauses after each receive of a large body and resumes once the data is consumed,
        which is usually immediately. That costs as much as the receive itself.
        """
        if self._full or self._buffer_paused or self._share <= _default_receive_size():
            super()._pause_transport_reading()
        self._full = True

    def resume_reading(self, resume_parser: bool = True) -> None:
        """Resume reading only if it was paused, and skip the parser within a body of known length.

        aiohttp calls this and reruns the parser for every chunk consumed from a body, which is
        wasted work in those cases.
        """
        self._full = False
        if self._reading_paused:
            super().resume_reading(resume_parser and not self._is_inside_body)

    @property
    def _is_inside_body(self) -> bool:
        """Whether all received data belongs to an incomplete body of known length."""
        return self.body_bytes_left > 0 and not self._messages

    def _serve_directly(self, exchange: HttpExchange) -> None:
        assert self._parser is not None and self._manager is not None
        self._parser.message_consumed()
        self._manager.requests_count += 1
        self._held, self._waiter = self._waiter, None
        self._direct = self._loop.create_task(self._serve(exchange))

    async def _serve(self, exchange: HttpExchange) -> None:
        keep_alive = False
        try:
            keep_alive = (await self._endpoint.serve(exchange)).keep_alive
        finally:
            self._direct = None
            self._waiter, self._held = self._held, None
            if self._close or self._force_close or not keep_alive:
                self.force_close()
            else:
                self._await_next_request()

    def _await_next_request(self) -> None:
        """Wait for the next request, or let aiohttp serve those that have been queued meanwhile."""
        self._next_keepalive_close_time = self._loop.time() + self._keepalive_timeout
        if self._keepalive_handle is None:
            self._keepalive_handle = self._loop.call_at(
                self._next_keepalive_close_time, self._process_keepalive
            )
        if self._messages and self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _await_headers(self) -> None:
        if self._header_timer is None:
            self._header_timer = self._loop.call_later(HEADER_SECONDS_MAX, self._on_header_timeout)

    def _headers_arrived(self) -> None:
        if self._header_timer is not None:
            self._header_timer.cancel()
            self._header_timer = None

    def _on_header_timeout(self) -> None:
        self._header_timer = None
        if self._waiter is not None and not self._waiter.done():
            self.force_close()

    def eof_received(self) -> bool:  # type: ignore[override]
        """Handle the client's half-close. Over TLS, no response can be sent after it."""
        # Wait one loop iteration, so that a request that arrived just before has been started.
        self._loop.call_soon(self._on_half_close)
        return self.transport is not None and self.transport.can_write_eof()

    def _on_half_close(self) -> None:
        """If the client closed the connection during a request body, send a 400. Otherwise
        close."""
        request: Any = self._current_request
        if request is not None and not request.payload.is_eof():
            self.abort_body(request.payload)
        elif self.transport is not None:
            self.transport.close()

    def connection_lost(self, exc: BaseException | None) -> None:
        self._headers_arrived()
        direct = self._direct
        super().connection_lost(exc)
        if direct is not None:
            direct.cancel()

    async def shutdown(self, timeout: float | None = 15.0) -> None:  # noqa: ASYNC109
        """Wait up to `timeout` seconds for the request in flight to finish."""
        self._close = True
        if self._direct is not None:
            await asyncio.wait([self._direct], timeout=timeout)
        await super().shutdown(timeout)

    def handle_error(
        self,
        request: Any,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> Any:
        """Send an error response for a request that could not be parsed, and close the
        connection."""
        error: Exception = BadContent("An error occurred when parsing the HTTP request.")
        if self.head_is_too_large:
            error = HeadersTooLarge()
        reply = self._endpoint.service.error_response(error, request)
        common = self._endpoint.service.common_headers(NO_REQUEST_ID)
        head = encode_head(reply, keep_alive=False, common=common)
        if self.transport is not None:
            self.transport.write(head + reply.body)
        return SentResponse(False)


def _default_receive_size() -> int:
    """Return asyncio's default receive size in bytes."""
    usual: int = selector_events._SelectorTransport.max_size  # type: ignore[attr-defined]
    return usual


class HttpServer(BoundedServer):
    """aiohttp's low-level server, with `HttpConnection` as its protocol."""

    def __init__(self, endpoint: Endpoint, **settings: Any) -> None:
        self._endpoint = endpoint
        self._settings = settings
        super().__init__(
            endpoint.serve,
            CONNECTIONS_MAX,
            request_factory=HttpExchange,
            handler_cancellation=True,
        )

    def pre_shutdown(self) -> None:
        """Close the idle connections. The others close after their current request.

        A closed connection receives no more data, so closing a busy one would cut off its upload.
        """
        for connection in self.connections:
            if isinstance(connection, HttpConnection) and connection.is_idle:
                connection.close()

    def __call__(self) -> RequestHandler:
        return HttpConnection(self, self._endpoint, loop=self._loop, **self._settings)
