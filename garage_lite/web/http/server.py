"""A door: an HTTP address with a service behind it. Listen, serve, drain, stop.

S3, websites and K2V open theirs with `open_door`. What holds for each: the header deadline, the
bounds on headers and pipelining, one log line a request, a drain when the node stops. Must not
know what a service does.
"""

from __future__ import annotations

import asyncio
import select
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import aiohttp
from aiohttp import http_parser

from garage_lite.core.errors import CannotListen, ConfigError, StartupError
from garage_lite.core.limits import HEADER_BYTES_MAX, KIB
from garage_lite.core.metrics import Requests
from garage_lite.core.net.rpc.sockets import reason_of
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.tracing import Tracer
from garage_lite.systemd import HANDED_OVER
from garage_lite.web.http.connection import HttpServer
from garage_lite.web.http.limits import BoundedServer
from garage_lite.web.http.middleware import Endpoint, Service, TracedService
from garage_lite.web.http.tls import Certificate

KEEPALIVE_SECONDS: Final = 120
LINGER_SECONDS: Final = 5
"""How long the rest of a refused body is read, so that the client gets to see the answer."""
HEADERS_MAX: Final = 100
BACKLOG: Final = 512
ACCEPTS_A_TURN: Final = 64
"""Each takes a file some turns of the loop before a full port can end another one for it."""
READ_BUFFER_BYTES: Final = 16 * KIB
"""A body is received until twice as much waits to be read."""
_AIOHTTP: Final = (3, 14)
QUIET_TURNS: Final = 4
"""Of the loop, in which nobody new has come: then those before are among the connections."""
LAST_TURNS_MAX: Final = 100
"""To wait for that when a door closes."""
LAST_REQUESTS_SECONDS: Final = 0.3
"""For requests on their way over connections that seem idle, when the door closes."""
_CANCEL_SECONDS: Final = 0.1
"""For what is left to notice that it is broken off."""


def check_aiohttp() -> None:
    """That HTTP is parsed by aiohttp's C parser (the other one has been smuggled past) and that
    aiohttp is the release whose inside `fast_path.py` knows. Raises StartupError."""
    if http_parser.HttpRequestParser.__module__ != "aiohttp._http_parser":
        raise StartupError("aiohttp came without its C parser; refusing to serve with the other.")
    version = tuple(int(part) for part in aiohttp.__version__.split(".")[:2])
    if version != _AIOHTTP:
        raise StartupError(f"aiohttp {aiohttp.__version__} is not the release this was made for.")


class Door:
    """An open door; made by `open_door`."""

    def __init__(
        self, endpoint: Endpoint, web_server: HttpServer, listeners: list[asyncio.Server]
    ) -> None:
        self._endpoint = endpoint
        self._web_server = web_server
        self._listeners = listeners

    @property
    def ports(self) -> list[int]:
        """The TCP ports listened on, in the order of the addresses."""
        names = [
            listened.getsockname() for server in self._listeners for listened in server.sockets
        ]
        return [name[1] for name in names if isinstance(name, tuple)]

    @property
    def counts(self) -> Requests:
        """The requests it has answered."""
        return self._endpoint.service.counts

    @property
    def in_flight(self) -> int:
        """Requests being served."""
        return self._endpoint.in_flight

    def trace_by(self, tracer: Tracer, title: str) -> None:
        """Put a span around each answer from now on; its name begins with `title`."""
        self._endpoint.service = TracedService(self._endpoint.service, tracer, title)

    async def stop(self, drain_seconds: float) -> None:
        """Take no more connections, let requests end, break off what is left at the deadline."""
        self._endpoint.draining = True
        for listener in self._listeners:
            await _close(listener)
        if self._web_server.connections:
            await asyncio.sleep(LAST_REQUESTS_SECONDS)
        self._web_server.pre_shutdown()
        with suppress(TimeoutError):
            async with asyncio.timeout(drain_seconds):
                await self._endpoint.wait_idle()
        await self._web_server.shutdown(_CANCEL_SECONDS)


async def _close(listener: asyncio.Server) -> None:
    """At a moment when nobody is on his way in: the kernel resets who is connected and was not
    accepted, and asyncio forgets who was accepted just now."""
    waiting, quiet = select.poll(), 0
    for listened in listener.sockets:
        waiting.register(listened, select.POLLIN)
    for _ in range(LAST_TURNS_MAX):
        quiet = 0 if waiting.poll(0) else quiet + 1
        if quiet == QUIET_TURNS:
            break
        await asyncio.sleep(0)
    listener.close()


async def open_door(
    service: Service,
    addresses: Sequence[str],
    *,
    clock: Clock,
    entropy: Entropy,
    log_event: Callable[..., None] | None = None,
    unix_mode: int | None = None,
    certificate: Certificate | None = None,
) -> Door:
    """Listen on every address: `host:port`, `[v6]:port` (`[::]` is IPv4 too) or a socket's path,
    which gets `unix_mode`; with a `certificate`, for TLS alone. `log_event` as for `Endpoint`.

    Raises StartupError; CannotListen where an address can't be had.
    """
    check_aiohttp()
    endpoint = Endpoint(service, clock, entropy, log_event)
    web_server = HttpServer(
        endpoint,
        access_log=None,
        auto_decompress=False,
        keepalive_timeout=KEEPALIVE_SECONDS,
        lingering_time=LINGER_SECONDS,
        max_line_size=HEADER_BYTES_MAX,
        max_field_size=HEADER_BYTES_MAX,
        max_headers=HEADERS_MAX,
        read_bufsize=READ_BUFFER_BYTES,
    )
    listeners: list[asyncio.Server] = []
    try:
        for address in addresses:
            listener = await listen(web_server, address, certificate)
            listeners.append(listener)
            if unix_mode is not None and address.startswith("/"):
                await asyncio.to_thread(Path(address).chmod, unix_mode)
    except BaseException:
        for listener in listeners:
            listener.close()
        raise
    return Door(endpoint, web_server, listeners)


async def listen(
    web_server: BoundedServer, address: str, certificate: Certificate | None = None
) -> asyncio.Server:
    """On `host:port`, a socket's path, or a port that this process was given. Raises ConfigError,
    CannotListen."""
    loop = asyncio.get_running_loop()
    protocol: Callable[[], asyncio.BaseProtocol] = web_server
    if certificate is not None:
        protocol = partial(web_server.behind_tls, certificate)
    place: dict[str, Any] = {}
    if address.startswith(HANDED_OVER):
        place["sock"] = socket.socket(fileno=int(address.removeprefix(HANDED_OVER)))
    elif not address.startswith("/"):
        host, place["port"] = split_address(address)
        place["host"] = None if host == "::" else host
    try:
        if address.startswith("/"):
            listener = await loop.create_unix_server(protocol, address, backlog=ACCEPTS_A_TURN)
        else:
            listener = await loop.create_server(protocol, **place, backlog=ACCEPTS_A_TURN)
        for listened in listener.sockets:  # asyncio has one number for both
            with listened.dup() as same:
                same.listen(BACKLOG)
        return listener
    except OSError as error:
        raise CannotListen(f"can't listen on {address}: {reason_of(error)}") from error


def split_address(address: str) -> tuple[str, int]:
    """`host:port` or `[v6]:port`. Raises ConfigError."""
    host, colon, port = address.rpartition(":")
    if not colon or not port.isascii() or not port.isdigit() or int(port) > 65_535:
        raise ConfigError(f"{address!r} is not an address of the form host:port.")
    return host.removeprefix("[").removesuffix("]"), int(port)
