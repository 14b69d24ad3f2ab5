"""Limits on the resources that an unauthenticated client can consume on an HTTP port.

aiohttp limits the size and number of headers, which still allows 1.6 MB per request, 32 pipelined
requests per connection and any number of connections. Here, a request head is cut off shortly above
the size that any service accepts, at most two requests are queued, and a full port evicts its least
useful connection.

This relies on private names of aiohttp (`_waiter`, `_messages`, `_request_count`,
`_max_msg_queue_size`, `_msg_queue_resume_size`, `_reading_paused`, `_buffer_paused`, `_upgraded`,
`_lingering_time`) and on asyncio's `SSLProtocol`. tests/web/http/test_limits.py exercises them.
"""

from __future__ import annotations

import asyncio
import logging
import resource
from asyncio import sslproto
from collections import Counter
from typing import Any, Final, cast

from aiohttp import StreamReader, web
from aiohttp.streams import EMPTY_PAYLOAD
from aiohttp.web_protocol import RequestHandler

from garage_lite.core.errors import IncompleteBody
from garage_lite.core.limits import HEADER_BYTES_MAX, KIB
from garage_lite.web.http.tls import HANDSHAKE_SECONDS, Certificate

log: Final = logging.getLogger("garage_lite.web.connections")

HEAD_BYTES_MAX: Final = 2 * HEADER_BYTES_MAX
"""Maximum size of the request line and headers, or of the trailers of a body."""
WAITING_REQUESTS_MAX: Final = 2
WRITE_BUFFER_BYTES: Final = 16 * KIB
"""Writing a response pauses above this size. The kernel's socket buffer keeps the link busy."""
STALLED_SECONDS: Final = 5.0
_FILE_LIMIT_DIVISOR: Final = 8
"""A port may use this fraction (1/n) of the open file limit, which leaves enough for storage."""
_WARNING_SECONDS: Final = 60.0
_INVALID_HTTP: Final = b"\0"
"""A byte that is invalid at any position of a request head."""


class BoundedServer(web.Server):
    """aiohttp's low-level server with a limit on the number of connections."""

    def __init__(self, handler: Any, connections_max: int, **settings: Any) -> None:
        super().__init__(handler, **settings)
        files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        self._connections_max = min(connections_max, files // _FILE_LIMIT_DIVISOR)
        self._transports: dict[BoundedConnection, asyncio.Transport] = {}
        """Maps each connection to its raw socket transport, through which it can always be
        aborted."""
        self._warn_at = 0.0

    def tls_protocol(self, certificate: Certificate) -> asyncio.BaseProtocol:
        """Return the protocol for a new TLS connection, which counts during its handshake too."""
        return _Tls(self, certificate)

    def enter(self, connection: BoundedConnection, transport: asyncio.BaseTransport) -> None:
        """Register the connection if it is new. At the limit, abort this connection or another."""
        if connection in self._transports:
            return
        peer = transport.get_extra_info("peername")
        connection.host = peer[0] if isinstance(peer, tuple) else ""
        evicted = (
            self._eviction_victim(connection)
            if len(self._transports) >= self._connections_max
            else None
        )
        self._transports[connection] = cast(asyncio.Transport, transport)
        if evicted is not None:
            self._transports.pop(evicted).abort()
            if self._loop.time() >= self._warn_at:
                self._warn_at = self._loop.time() + _WARNING_SECONDS
                port = transport.get_extra_info("sockname")
                log.warning(
                    "%s has %d connections: each new one ends one", port, self._connections_max
                )

    def leave(self, connection: BoundedConnection) -> None:
        self._transports.pop(connection, None)

    def _eviction_victim(self, new: BoundedConnection) -> BoundedConnection:
        """Return the connection to evict.

        Prefer the longest-inactive of the idle or stalled connections. Otherwise pick it from the
        host with the most connections, so that one host cannot lock out the others. Otherwise
        return `new`.
        """
        now = self._loop.time()
        candidates = [one for one in self._transports if one.is_evictable(now)]
        if not candidates:
            held = Counter(one.host for one in self._transports)
            most = max([held[new.host] + 2, *held.values()])
            candidates = [one for one in self._transports if held[one.host] == most]
        return min(candidates, key=lambda one: one.heard_at, default=new)


class BoundedConnection(RequestHandler):
    """One connection of a `BoundedServer`."""

    __slots__ = (
        "_body",
        "_body_bytes",
        "_head_bytes",
        "_server",
        "head_is_too_large",
        "heard_at",
        "host",
    )

    def __init__(self, manager: BoundedServer, **settings: Any) -> None:
        super().__init__(manager, **settings)
        self._max_msg_queue_size = WAITING_REQUESTS_MAX
        self._msg_queue_resume_size = WAITING_REQUESTS_MAX - 1
        self._server = manager
        self._body: StreamReader = EMPTY_PAYLOAD
        """Body stream of the most recent request, unless that request arrived complete."""
        self._body_bytes = 0
        """Content-Length of that body, or 0 if it has none."""
        self._head_bytes = 0
        """Bytes received since the parser last produced a request or body data."""
        self.head_is_too_large = False
        self.host = ""
        self.heard_at = self._loop.time()

    @property
    def is_idle(self) -> bool:
        """Whether the connection is waiting for a request."""
        return self._waiter is not None

    @property
    def body_bytes_left(self) -> int:
        """The number of upcoming bytes that are known to belong to a body."""
        return max(0, self._body_bytes - self._body.total_bytes)

    def is_evictable(self, now: float) -> bool:
        """Return whether the connection has no request, or its client has stopped reading."""
        if self.writing_paused or self._force_close or self._close:
            return now - self.heard_at >= STALLED_SECONDS
        return not self._request_count or (self.is_idle and not self._messages)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        cast(asyncio.Transport, transport).set_write_buffer_limits(WRITE_BUFFER_BYTES)
        self._server.enter(self, transport)

    def connection_lost(self, exc: BaseException | None) -> None:
        self._server.leave(self)
        self._body = EMPTY_PAYLOAD
        super().connection_lost(exc)

    def resume_writing(self) -> None:
        self.heard_at = self._loop.time()
        super().resume_writing()

    def data_received(self, data: bytes) -> None:
        self.heard_at = self._loop.time()
        requests, body_bytes = self._request_count, self._body.total_bytes
        super().data_received(data)
        if self._request_count != requests or self._body.total_bytes != body_bytes:
            self._head_bytes = 0
        elif not (self._reading_paused or self._buffer_paused or self._upgraded):
            self._head_bytes += len(data)
            if self._head_bytes > HEAD_BYTES_MAX:
                self.head_is_too_large = True
                # Invalid input is the only way to make the parser fail, in order with other
                # requests.
                super().data_received(_INVALID_HTTP)
        if self._request_count != requests:
            self._head_arrived()

    def abort_body(self, body: StreamReader) -> None:
        """Abort a body that will never complete. Its reader gets IncompleteBody."""
        self._lingering_time = 0.0
        body.set_exception(IncompleteBody())

    def _head_arrived(self) -> None:
        message, body = cast(Any, self._messages[-1])
        if not self._body.is_eof():
            # The new message is a parse error inside the previous body, whose reader is not
            # notified.
            self.abort_body(self._body)
        if body.is_eof():
            self._body, self._body_bytes = EMPTY_PAYLOAD, 0
        else:
            length = message.headers.get("Content-Length", "").lstrip("0")
            self._body, self._body_bytes = body, int(length or 0)


class _Tls(sslproto.SSLProtocol):
    """asyncio's TLS protocol, extended to register the socket before the handshake completes."""

    def __init__(self, server: BoundedServer, certificate: Certificate) -> None:
        self._server = server
        self._connection = cast(BoundedConnection, server())
        super().__init__(
            asyncio.get_running_loop(),
            self._connection,
            certificate.context,
            cast(Any, None),  # no waiter for the handshake
            server_side=True,
            ssl_handshake_timeout=cast(Any, HANDSHAKE_SECONDS),
        )

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._server.enter(self._connection, transport)

    def connection_lost(self, exc: BaseException | None) -> None:
        self._server.leave(self._connection)
        super().connection_lost(exc)
