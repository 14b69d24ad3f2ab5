"""aiohttp's connection handler, with a shorter way for requests that have wholly arrived.

aiohttp parses, bounds and queues; requests whose body is still on its way take its own road: a
loop per connection, a task and a response object per request. One that is already complete, on a
connection that is idle, needs none of that: it gets one task and is answered on the transport.
Both ways end in the same `Endpoint.serve`, so they can't differ in meaning.

This relies on names that aiohttp does not promise (`_waiter`, `_messages`, `_parser`,
`_process_keepalive`, `_current_request`, `_reading_paused`, `_buffer_paused`,
`_pause_transport_reading`), nor asyncio (`max_size`);
tests/web/test_aiohttp_contract.py pins what is expected of them.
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
from garage_lite.web.http.request import NO_REQUEST_ID, Answered, Exchange
from garage_lite.web.http.response import head_of

BODY_RECEIVE_BYTES_MAX: Final = MIB
"""Taken of one body at a time."""
BODY_RECEIVE_BYTES_MIN: Final = 16 * KIB
_CROWD: Final = 2
"""Receives get smaller than usual where all together would be so many times the following."""
RECEIVE_TOGETHER_BYTES: Final = 2 * MIB
"""Taken of all bodies together, where that is more than the usual size for each."""
HEADER_SECONDS_MAX: Final = 20
"""From the first byte of a request to the end of its headers."""


class HttpConnection(BoundedConnection):
    """One connection."""

    __slots__ = ("_direct", "_endpoint", "_full", "_header_timer", "_held")

    def __init__(self, manager: BoundedServer, endpoint: Endpoint, **settings: Any) -> None:
        super().__init__(manager, **settings)
        self._endpoint = endpoint
        self._direct: asyncio.Task[None] | None = None
        self._held: asyncio.Future[None] | None = None
        """What aiohttp's loop waits for, hidden from it while a direct request is served."""
        self._header_timer: asyncio.TimerHandle | None = None
        self._full = False
        """Whether a body's buffer was full when last looked at."""

    def data_received(self, data: bytes) -> None:
        waiter = self._waiter
        if waiter is None or waiter.done() or self._messages:
            super().data_received(data)
            self._receive_at_once()
            return
        # Hide the waiter, so that aiohttp queues what it parses and wakes nobody.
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
            self._serve_directly(Exchange(message, payload, self))
        elif self._waiter is not None:
            self._receive_at_once()
            self._waiter.set_result(None)

    def _receive_at_once(self) -> None:
        """Where few requests are served, take more of a body at a time, and less among many.

        asyncio allocates that much before it knows how much has come; but each receive costs the
        same work whatever its size, a tenth of all that a big upload costs at 64 KiB.
        """
        transport: Any = self.transport
        if transport is not None:
            # Never much of what follows the body: that is parsed before it can be refused.
            most = max(_usual_size(), min(self.body_bytes_left, BODY_RECEIVE_BYTES_MAX))
            least = min(_usual_size(), max(_CROWD * self._share, BODY_RECEIVE_BYTES_MIN))
            transport.max_size = max(least, min(self._share, most))

    @property
    def _share(self) -> int:
        return RECEIVE_TOGETHER_BYTES // max(self._endpoint.in_flight, 1)

    def _pause_transport_reading(self) -> None:
        """aiohttp asks for it with each receive of a big body, and takes it back when that was
        read, at once as a rule: as much work as the receive. So where few requests are served it
        is done when one more has come that nobody took."""
        if self._full or self._buffer_paused or self._share <= _usual_size():
            super()._pause_transport_reading()
        self._full = True

    def resume_reading(self, resume_parser: bool = True) -> None:
        """aiohttp asks for it with each chunk that is taken from a body, and then has the parser
        go on: for nothing, unless reading was paused, and amid a plain body."""
        self._full = False
        if self._reading_paused:
            super().resume_reading(resume_parser and not self._is_amid_body)

    @property
    def _is_amid_body(self) -> bool:
        """Whether all that has come belongs to a body of known length, and more will."""
        return self.body_bytes_left > 0 and not self._messages

    def _serve_directly(self, exchange: Exchange) -> None:
        assert self._parser is not None and self._manager is not None
        self._parser.message_consumed()
        self._manager.requests_count += 1
        self._held, self._waiter = self._waiter, None
        self._direct = self._loop.create_task(self._serve(exchange))

    async def _serve(self, exchange: Exchange) -> None:
        keep_alive = False
        try:
            keep_alive = (await self._endpoint.serve(exchange)).keep_alive
        finally:
            self._direct = None
            self._waiter, self._held = self._held, None
            if self._close or self._force_close or not keep_alive:
                self.force_close()
            else:
                self._go_on()

    def _go_on(self) -> None:
        """Wait for the next request, or let aiohttp serve those that came meanwhile."""
        self._next_keepalive_close_time = self._loop.time() + self._keepalive_timeout
        if self._keepalive_handle is None:
            self._keepalive_handle = self._loop.call_at(
                self._next_keepalive_close_time, self._process_keepalive
            )
        if self._messages and self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _await_headers(self) -> None:
        if self._header_timer is None:
            self._header_timer = self._loop.call_later(HEADER_SECONDS_MAX, self._headers_late)

    def _headers_arrived(self) -> None:
        if self._header_timer is not None:
            self._header_timer.cancel()
            self._header_timer = None

    def _headers_late(self) -> None:
        self._header_timer = None
        if self._waiter is not None and not self._waiter.done():
            self.force_close()

    def eof_received(self) -> bool:  # type: ignore[override]
        """The client sends no more. TLS has no way to answer it then."""
        # One turn later a request that came just before is being served.
        self._loop.call_soon(self._sends_no_more)
        return self.transport is not None and self.transport.can_write_eof()

    def _sends_no_more(self) -> None:
        """Who ended amid a body is told so; anybody else has gone."""
        request: Any = self._current_request
        if request is not None and not request.payload.is_eof():
            self.break_off(request.payload)
        elif self.transport is not None:
            self.transport.close()

    def connection_lost(self, exc: BaseException | None) -> None:
        self._headers_arrived()
        direct = self._direct
        super().connection_lost(exc)
        if direct is not None:
            direct.cancel()

    async def shutdown(self, timeout: float | None = 15.0) -> None:  # noqa: ASYNC109
        """Let a request that is being served end, for `timeout` seconds at most."""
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
        """What could not even be parsed is told so, and the connection ends."""
        error: Exception = BadContent("An error occurred when parsing the HTTP request.")
        if self.head_is_too_large:
            error = HeadersTooLarge()
        reply = self._endpoint.service.refusal(error, request)
        common = self._endpoint.service.common_headers(NO_REQUEST_ID)
        head = head_of(reply, keep_alive=False, common=common)
        if self.transport is not None:
            self.transport.write(head + reply.body)
        return Answered(False)


def _usual_size() -> int:
    """Bytes that asyncio receives at once."""
    usual: int = selector_events._SelectorTransport.max_size  # type: ignore[attr-defined]
    return usual


class HttpServer(BoundedServer):
    """aiohttp's low-level server, making our connections."""

    def __init__(self, endpoint: Endpoint, **settings: Any) -> None:
        self._endpoint = endpoint
        self._settings = settings
        super().__init__(
            endpoint.serve,
            CONNECTIONS_MAX,
            request_factory=Exchange,
            handler_cancellation=True,
        )

    def pre_shutdown(self) -> None:
        """End the connections that wait for a request. The others end with the request they serve:
        one that is closed takes nothing in any more, also not the rest of an upload."""
        for connection in self.connections:
            if isinstance(connection, HttpConnection) and connection.is_idle:
                connection.close()

    def __call__(self) -> RequestHandler:
        return HttpConnection(self, self._endpoint, loop=self._loop, **self._settings)
