"""The admin port: a door for HTTP, over TCP or a socket in the file system.

Everything a connection can make grow is bounded: headers, time, the number of connections. What
is answered is endpoint.py's, or the console's; must not know it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

from aiohttp import web
from aiohttp.web_protocol import RequestHandler

from garage_lite.core.limits import HEADER_BYTES_MAX, KIB
from garage_lite.web.admin.context import AdminContext
from garage_lite.web.admin.endpoint import COMMON, AdminEndpoint
from garage_lite.web.app import check_aiohttp, listen
from garage_lite.web.connections import BoundedConnection, BoundedServer
from garage_lite.web.tls import Certificate

Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]

HEADER_SECONDS_MAX: Final = 20
"""From the opening of a connection, or the first idle moment after a request's keep-alive."""
KEEPALIVE_SECONDS: Final = 60
CONNECTIONS_MAX: Final = 256
HEADERS_MAX: Final = 100
STOP_SECONDS: Final = 1.5
"""Of each port, after the clients' doors, so that a node with two of them stops within ten."""
UNIX_SOCKET_MODE: Final = 0o220
"""Garage's: whoever may write to the socket may connect."""


class _Connection(BoundedConnection):
    """One connection, that ends when it sends no whole request in time."""

    __slots__ = ("_deadline",)

    def __init__(self, manager: BoundedServer, **settings: Any) -> None:
        super().__init__(manager, **settings)
        self._deadline: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.expect_request(HEADER_SECONDS_MAX)

    def connection_lost(self, exc: BaseException | None) -> None:
        self.request_arrived()
        super().connection_lost(exc)

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """What could not even be parsed is told so, and the connection ends. Anybody can send
        such things, so it leaves no trace in the log."""
        if status >= 500:
            return super().handle_error(request, status, exc, message)
        response = web.Response(status=status, text="This is no HTTP request.\n", headers=COMMON)
        response.force_close()
        return response

    def expect_request(self, seconds: float) -> None:
        if self.transport is not None:
            self._deadline = asyncio.get_running_loop().call_later(seconds, self.force_close)

    def request_arrived(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None


class _WebServer(BoundedServer):
    """aiohttp's low-level server, making our connections."""

    def __call__(self) -> RequestHandler:
        return _Connection(
            self,
            loop=self._loop,
            access_log=None,
            auto_decompress=False,
            keepalive_timeout=KEEPALIVE_SECONDS,
            lingering_time=1,
            max_line_size=HEADER_BYTES_MAX,
            max_field_size=HEADER_BYTES_MAX,
            max_headers=HEADERS_MAX,
            read_bufsize=64 * KIB,
        )


def _timed(answer: Handler) -> Handler:
    """What answers on a connection, which has a while for its next request once it is answered."""

    async def serve(request: web.BaseRequest) -> web.StreamResponse:
        connection = request.protocol
        if isinstance(connection, _Connection):
            connection.request_arrived()
        try:
            return await answer(request)
        finally:
            if isinstance(connection, _Connection):
                connection.expect_request(KEEPALIVE_SECONDS + HEADER_SECONDS_MAX)

    return serve


class HttpPort:
    """An open port; made by `open_port`."""

    def __init__(self, web_server: web.Server, listener: asyncio.Server) -> None:
        self._web_server = web_server
        self._listener = listener

    @property
    def port(self) -> int:
        """The TCP port listened on."""
        name = self._listener.sockets[0].getsockname()
        return int(name[1])

    async def stop(self) -> None:
        """Take no more connections; requests under way get STOP_SECONDS to end."""
        self._listener.close()
        self._web_server.pre_shutdown()
        await self._web_server.shutdown(STOP_SECONDS)


async def open_port(
    answer: Handler, address: str, certificate: Certificate | None = None
) -> HttpPort:
    """Listen on `host:port`, `[v6]:port` (`[::]` is IPv4 too) or a socket's path; with a
    `certificate`, for TLS alone. Raises StartupError.
    """
    check_aiohttp()
    web_server = _WebServer(_timed(answer), CONNECTIONS_MAX)
    listener = await listen(web_server, address, certificate)
    if address.startswith("/"):
        await asyncio.to_thread(Path(address).chmod, UNIX_SOCKET_MODE)
    return HttpPort(web_server, listener)


async def serve_admin(
    context: AdminContext, address: str, *, certificate: Certificate | None = None
) -> HttpPort:
    """The Admin API alone, without the console. As `open_port`."""
    return await open_port(AdminEndpoint(context).serve, address, certificate)
