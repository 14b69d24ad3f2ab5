"""What the admin port answers.

    GET  /manual/...            the manual, for anybody
    GET  /status                the status page, for anybody; also at / where there is no console
    GET  /health                200 or 503 and a sentence, for load balancers
    GET  /check                 whether a domain is served here, for who issues certificates
    GET  /metrics               for Prometheus; open unless a token is configured for it
    GET  /v2/openapi.json       what the operations take and answer, for generators of clients
    *    /v2/<Operation>        JSON, for who has a token
    *    /v1/..., /v0/...       the same operations under their old paths, as far as Garage has them

A request is bounded in its body, its query, and the time it may take to arrive. Must not know what
the operations do.

The admin port: a door for HTTP, over TCP or a socket in the file system.

Everything a connection can make grow is bounded: headers, time, the number of connections. What
is answered is endpoint.py's, or the console's; must not know it.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl

from aiohttp import web
from aiohttp.web_protocol import RequestHandler

from garage_lite.core.limits import HEADER_BYTES_MAX, KIB, MIB
from garage_lite.core.metrics import Requests
from garage_lite.core.tracing import Tracer
from garage_lite.web.admin import manual, openapi
from garage_lite.web.admin.domain_check import checked
from garage_lite.web.admin.handlers.cluster import health
from garage_lite.web.admin.legacy_paths import OldPath, old_path
from garage_lite.web.admin.operations import BodyForm, Operation, call, operation
from garage_lite.web.admin.prometheus import CONTENT_TYPE
from garage_lite.web.admin.protocol.auth import METRICS
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError, WrongMethod, bad_request
from garage_lite.web.admin.status_page import CONTENT_SECURITY_POLICY, status_page
from garage_lite.web.http.limits import BoundedConnection, BoundedServer
from garage_lite.web.http.middleware import TRACEPARENT, UNKNOWN
from garage_lite.web.http.server import check_aiohttp, listen
from garage_lite.web.http.tls import Certificate

log = logging.getLogger("garage_lite.web.admin.endpoint")

TRUSTED: Final = web.RequestKey("trusted", bool)
"""Set in a request that needs no token: the console has checked who asks."""
BODY_BYTES_MAX: Final = MIB
"""A layout change of 256 nodes with all their tags fits."""
BODY_SECONDS_MAX: Final = 30
QUERY_FIELDS_MAX: Final = 16

_HEALTH_TEXT: Final = {
    "healthy": "Garage Lite is fully operational",
    "degraded": "Garage Lite is operational but some storage nodes are unavailable",
    "unavailable": "Quorum is not available for some/all partitions, reads and writes will fail",
}
COMMON: Final = {
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cache-Control": "no-store",
    "Server": "garage-lite",
}
_CORS: Final = {"Access-Control-Allow-Origin": "*"}
"""As Garage: a page elsewhere may call the API, but only with the token in its hand."""
_PREFLIGHT: Final = {
    **_CORS,
    "Allow": "OPTIONS,GET,POST",
    "Access-Control-Allow-Methods": "OPTIONS,GET,POST",
    "Access-Control-Allow-Headers": "authorization,content-type",
}
_FOR_ALL: Final = frozenset(["/", "/status", "/health", "/check", "/metrics", *openapi.PATHS])


class AdminEndpoint:
    """Answers the requests of one admin port."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context
        self.counts = Requests("api_endpoint")
        self._tracer: Tracer | None = None
        self._title = ""
        self._for_all = {
            "/": self._page,
            "/status": self._page,
            "/health": self._health,
            "/check": self._check,
            "/metrics": self._metrics,
            **dict.fromkeys(openapi.PATHS, self._document),
        }

    def trace_by(self, tracer: Tracer, title: str) -> None:
        self._tracer, self._title = tracer, title

    async def serve(self, request: web.BaseRequest) -> web.StreamResponse:
        clock = self._context.clock
        begun_us = clock.monotonic_us()
        name, span = called(request), None
        if self._tracer is not None:
            attributes = {"method": request.method, "uri": request.path}
            traceparent = request.headers.get(TRACEPARENT)
            span = self._tracer.request(f"{self._title} {name}", attributes, traceparent)
        response = await self._answer(request)
        if span is not None:
            span.attributes["status"] = response.status
            span.end()
        self.counts.ended((name,), response.status, clock.monotonic_us() - begun_us)
        return response

    async def _answer(self, request: web.BaseRequest) -> web.StreamResponse:
        try:
            return await self._route(request)
        except AdminError as error:
            return self._error(request, error)
        except Exception:
            log.exception("%s %s failed", request.method, request.path)
            told = AdminError("InternalError", "An internal error; the node's log says more.")
            return self._error(request, told)

    async def _route(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.method == "OPTIONS":
            return web.Response(headers={**COMMON, **_PREFLIGHT})
        path = request.path
        answer = self._manual if path.startswith(manual.PATH) else self._for_all.get(path)
        if answer is not None:
            if request.method not in ("GET", "HEAD"):
                raise WrongMethod(path, "GET")
            return await answer(request)
        version, _, name = path.removeprefix("/").partition("/")
        if version == "v2":
            return await self._current(request, name)
        if version in ("v0", "v1"):
            return await self._old(request, int(version[1]), name)
        raise AdminError("NoSuchEndpoint", "There is nothing at this path.")

    # --- for anybody

    async def _page(self, request: web.BaseRequest) -> web.Response:
        return _html(await status_page(self._context), CONTENT_SECURITY_POLICY)

    async def _manual(self, request: web.BaseRequest) -> web.Response:
        text = await asyncio.to_thread(manual.manual_page, request.path)
        if text is None:
            raise AdminError("NoSuchEndpoint", "The manual has no such page; see /manual/.")
        return _html(text, manual.CONTENT_SECURITY_POLICY)

    async def _health(self, request: web.BaseRequest) -> web.Response:
        status = health(self._context).status
        text = (
            f"{_HEALTH_TEXT[status]}\nConsult the full health check API endpoint at"
            " /v2/GetClusterHealth for more details\n"
        )
        code = 503 if status == "unavailable" else 200
        return web.Response(status=code, text=text, headers=COMMON)

    async def _check(self, request: web.BaseRequest) -> web.Response:
        return web.Response(text=await checked(self._context, request), headers=COMMON)

    async def _metrics(self, request: web.BaseRequest) -> web.Response:
        if not self._context.access.metrics_open:
            await self._authorize(request, METRICS)
        if self._context.metrics_text is None:
            raise AdminError("NoSuchEndpoint", "This node serves no metrics.")
        body = self._context.metrics_text().encode()
        return web.Response(body=body, headers={**COMMON, "Content-Type": CONTENT_TYPE})

    async def _document(self, request: web.BaseRequest) -> web.Response:
        return _json(openapi.document(), 200)

    # --- with a token

    async def _authorize(self, request: web.BaseRequest, name: str) -> str:
        """The token; "" where none is needed. Raises AdminError."""
        if request.get(TRUSTED):
            return ""
        headers = request.headers.getall("Authorization", [])
        return await self._context.access.check(headers, name, request.remote)

    async def _current(self, request: web.BaseRequest, name: str) -> web.Response:
        token = await self._authorize(request, name)
        wanted = operation(name)
        if request.method != wanted.method:
            raise WrongMethod(name, wanted.method)
        members = _members(_query(request), wanted.query)
        return await self._do(request, name, wanted, members, token)

    async def _old(self, request: web.BaseRequest, version: int, path: str) -> web.Response:
        query = _query(request)
        old = old_path(version, request.method, path, query)
        if old is None:
            raise AdminError("NoSuchEndpoint", "There is nothing at this path.")
        if old.operation is None:
            raise bad_request(f"v{old.gone_from}/ endpoint is no longer supported: {old.name}")
        token = await self._authorize(request, old.operation)
        wanted = operation(old.operation)
        members = _old_members(old, wanted, query)
        if old.members:
            return _json(await call(self._context, old.operation, members), 200)
        return await self._do(request, old.operation, wanted, members, token)

    async def _do(
        self,
        request: web.BaseRequest,
        name: str,
        wanted: Operation,
        members: Mapping[str, Any],
        token: str,
    ) -> web.Response:
        parameters: Any = members
        if wanted.bearer_member is not None:
            parameters = {**members, wanted.bearer_member: token}
        if wanted.body is not BodyForm.NONE:
            body = _parsed(await _read_body(request))
            parameters = {**members, "body": body} if wanted.body is BodyForm.MEMBER else body
        return _json(await call(self._context, name, parameters), 200)

    def _error(self, request: web.BaseRequest, error: AdminError) -> web.Response:
        told = {
            "code": error.code,
            "message": error.message,
            "region": self._context.facts.region,
            "path": request.path,
        }
        response = _json(told, error.status)
        if isinstance(error, WrongMethod):
            response.headers["Allow"] = f"OPTIONS,{error.method}"
        if not request.content.is_eof():
            response.force_close()  # who has not sent all may be about to send it for ever
        return response


def called(request: web.BaseRequest) -> str:
    """What a request is counted as, in Garage's way: its path, or the operation's name if it is one
    of the old API. Paths that there are not count as one."""
    if request.path in _FOR_ALL:
        return request.path
    if request.path.startswith(manual.PATH):
        return manual.PATH
    version, _, name = request.path.removeprefix("/").partition("/")
    if version in ("v0", "v1"):
        old = old_path(int(version[1]), request.method, name, set(request.rel_url.query))
        return UNKNOWN if old is None else old.name
    try:
        operation(name)
    except AdminError:
        return UNKNOWN
    return request.path if version == "v2" else UNKNOWN


def _html(text: str, policy: str) -> web.Response:
    headers = {**COMMON, "Content-Security-Policy": policy, "X-Frame-Options": "DENY"}
    return web.Response(text=text, content_type="text/html", headers=headers)


def _json(value: Any, status: int) -> web.Response:
    text = json.dumps(value, indent=2, ensure_ascii=False, allow_nan=False)
    headers = {**COMMON, **_CORS}
    body, kind = text.encode(), "application/json"  # as text, it would be told a charset
    return web.Response(status=status, body=body, content_type=kind, headers=headers)


def _query(request: web.BaseRequest) -> dict[str, str]:
    """The fields in the URL. Raises AdminError."""
    try:
        pairs = parse_qsl(
            request.rel_url.raw_query_string,
            keep_blank_values=True,
            errors="strict",
            max_num_fields=QUERY_FIELDS_MAX,
        )
    except ValueError as error:
        raise bad_request(f"the query can't be read: {error}") from error
    found = dict(pairs)
    if len(found) < len(pairs):
        raise bad_request("a field appears twice in the query")
    return found


def _members(query: Mapping[str, str], known: tuple[str, ...]) -> dict[str, str]:
    """What the query says to an operation. Other fields are ignored: pages add some against
    caches, and version 1 wrote `key?list`."""
    return {field: query[field] for field in known if field in query}


def _old_members(old: OldPath, wanted: Operation, query: Mapping[str, str]) -> dict[str, Any]:
    """What an old path's query says, as members of the operation."""
    if not old.members:
        members = _members(query, wanted.query)
        return {**members, "showSecretKey": "true"} if old.shows_secret else dict(members)
    return {member: query[field] for field, member in old.members if field in query}


async def _read_body(request: web.BaseRequest) -> bytes:
    """Raises AdminError where it is too long or too slow."""
    body = bytearray()
    try:
        async with asyncio.timeout(BODY_SECONDS_MAX):
            while chunk := await request.content.readany():
                body += chunk
                if len(body) > BODY_BYTES_MAX:
                    raise bad_request(f"the body is longer than {BODY_BYTES_MAX} bytes")
    except TimeoutError as error:
        raise bad_request("the body did not arrive in time") from error
    return bytes(body)


def _parsed(body: bytes) -> Any:
    """The body's JSON; null for an empty one. Raises AdminError."""
    if not body.strip():
        return None
    try:
        return json.loads(body, parse_constant=_no_constant)
    except (ValueError, RecursionError) as error:
        raise bad_request(f"the body is no valid JSON: {error}") from error


def _no_constant(name: str) -> Any:
    raise ValueError(f"{name} is no JSON number")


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
