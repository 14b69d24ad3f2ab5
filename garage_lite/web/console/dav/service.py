"""Logs a drive's request in, calls the handler of its method, and sends the response.

The response is written as S3's are, straight to the transport, so a download costs the same.
"""

from __future__ import annotations

import logging
from collections import deque
from contextlib import closing
from typing import Final, cast

from aiohttp import web

from garage_lite.core.errors import CallerError, NodeError, Unavailable
from garage_lite.core.model.notifications.events import EventOrigin
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.transfer import NotTransferred
from garage_lite.core.store.notifications import ORIGIN
from garage_lite.web.admin.request_log import ADDRESS, KEY, NOTE, STREAMED
from garage_lite.web.admin.service import has_left
from garage_lite.web.console.dav import content, locking, moves, properties
from garage_lite.web.console.dav.errors import DavError, error_response
from garage_lite.web.console.dav.locks import Locks
from garage_lite.web.console.dav.login import Logins, repeats_upload
from garage_lite.web.console.dav.request import (
    REPEAT_SECONDS,
    DavRequest,
    FailedUpload,
    SeenBody,
    is_finder,
)
from garage_lite.web.console.objects.download import SANDBOX
from garage_lite.web.console.state.context import HEADERS, Console
from garage_lite.web.http.discard import discard_body
from garage_lite.web.http.fallback import exchange_of
from garage_lite.web.http.limits import BoundedConnection
from garage_lite.web.http.middleware import check_coding
from garage_lite.web.http.origin import Environment, joined
from garage_lite.web.http.request import BROKEN_OFF, CLIENT_GONE, NOBODY, HttpExchange
from garage_lite.web.http.response import HttpResponse, send
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import http_date

log = logging.getLogger(__name__)

HANDLERS: Final = {
    "GET": content.get,
    "HEAD": content.get,
    "PUT": content.put,
    "MKCOL": content.make_folder,
    "PROPFIND": properties.find,
    "PROPPATCH": properties.patch,
    "DELETE": moves.delete,
    "COPY": moves.transfer,
    "MOVE": moves.transfer,
    "LOCK": locking.lock,
    "UNLOCK": locking.unlock,
}
_ALLOW: Final = ("Allow", ", ".join(["OPTIONS", *HANDLERS]))
_OWN_HEADERS: Final = {
    "Content-Security-Policy": SANDBOX,
    "Cache-Control": "private, no-cache",
    "DAV": "1, 2",
    "MS-Author-Via": "DAV",
}
_COMMON: Final = "".join(f"{name}: {text}\r\n" for name, text in (HEADERS | _OWN_HEADERS).items())


class _Sent(web.StreamResponse):
    """Tells aiohttp about a response that has been written."""

    def __init__(self, status: int, stays_open: bool) -> None:
        super().__init__(status=status)
        self._stays_open = stays_open

    @property
    def keep_alive(self) -> bool:
        return self._stays_open

    async def prepare(self, request: web.BaseRequest) -> None:
        """Do nothing, because the headers have been sent."""

    async def write_eof(self, data: bytes = b"") -> None:
        """Do nothing, because the body has been sent."""


class Drive:
    """The WebDAV server. Each process has at most one."""

    def __init__(self, console: Console) -> None:
        self._console, self._logins = console, Logins(console)
        self._locks = Locks(console.entropy.token(3))
        self._challenged = deque[SeenBody](maxlen=2048)  # Each takes up to 500 bytes.
        self._failed = deque[FailedUpload](maxlen=256)

    async def serve(self, request: web.BaseRequest) -> web.StreamResponse:
        http, node, clock = exchange_of(request), self._console.node, self._console.clock
        request[KEY], begun_us = NOBODY, clock.monotonic_us()
        origin = hash((request.get(ADDRESS), request.headers.get("User-Agent"), request.path))
        now_s = self._console.now_s
        known = (each.origin for each in self._challenged if not 0 < each.until_s <= now_s)
        if repeats_upload(request) and origin not in known:
            # The node has restarted since the challenge, or the client has another address.
            self._challenged.append(SeenBody(origin, now_s + REPEAT_SECONDS, 1))
        try:
            reply = await self._handle(request, http, origin)
        except Exception as error:
            if isinstance(error, ConnectionError) and has_left(request):
                raise
            _log_failure(request, error)
            reply = error_response(error, is_finder=is_finder(request.headers))
            request[NOTE] = reply.error_code
        if reply.status == 405 or request.method == "OPTIONS":
            reply.headers.append(_ALLOW)
        ready_us = clock.monotonic_us() - begun_us
        response = await self._send(request, http, reply, origin)
        if node is not None:
            counts = node.history.console_requests
            counts.record(("webdav",), reply.status, ready_us)
            counts.received_bytes += request.content.total_bytes
            counts.sent_bytes += request[STREAMED][1]
        return response

    async def _send(
        self, request: web.BaseRequest, http: HttpExchange, reply: HttpResponse, origin: int
    ) -> web.StreamResponse:
        common = f"{_COMMON}Date: {http_date(self._console.clock.now_ms() // 1000)}\r\n"
        stays_open = http.may_keep_alive() and http.payload.exception() is None
        seen = SeenBody(origin, self._console.now_s + REPEAT_SECONDS, request.content_length or 0)
        if reply.status == 401 and http.method == "PUT" and request.body_exists:
            self._challenged.append(seen)
        try:
            sent = await send(
                http.protocol,
                reply,
                keep_alive=stays_open,
                common=common,
                with_body=http.method != "HEAD",
            )
        except ConnectionError:
            request[NOTE], sent, stays_open = CLIENT_GONE, reply.streamed_bytes, False
        except Exception as error:  # `send` has aborted the connection.
            _log_failure(request, error)
            request[NOTE], sent, stays_open = BROKEN_OFF, reply.streamed_bytes, False
        request[STREAMED] = reply.status, sent
        # Windows sends the whole body before it reads a refusal, also one that asks for the login.
        connection = cast(BoundedConnection, request.protocol)
        await discard_body(connection, request.content, observe := len if seen.size else seen.add)
        if request.content.is_eof() and request.content.exception() is None:
            observe(request.content.read_nowait())  # A short body has arrived with its headers.
        if not seen.size and request.content.is_eof():
            seen.until_s = 0  # The file really is empty.
        elif seen.until_s:  # The body may have taken long.
            seen.until_s = self._console.now_s + REPEAT_SECONDS
        return _Sent(reply.status, stays_open and request.content.is_eof())

    async def _handle(self, request: web.BaseRequest, http: HttpExchange, by: int) -> HttpResponse:
        if request.path == "/":
            return HttpResponse()
        if (node := self._console.node) is None or not node.s3.has_layout():
            raise Unavailable("The node is not running yet.")
        store, key = node.s3, await self._logins.key_of(request, node.s3.catalog)
        store.key_uses[key.id] = store.clock.now_us(), request.get(ADDRESS, "")
        if request.method == "OPTIONS":
            return HttpResponse()
        if (handler := HANDLERS.get(request.method)) is None:
            raise DavError(405, "A drive does not support this method.")
        if http.message.chunked:
            check_coding(http)
        environment = Environment(store.clock, store.settings.trusted_proxies)
        client = environment.client(request, joined(request.headers))
        ORIGIN.set(EventOrigin(key.id, client.address or ""))
        principal = Principal(Kind.KEY, client, key.id)
        with closing(DavRequest(node, self._locks, http, key, principal)) as asked:
            asked.challenged = [each for each in self._challenged if each.origin == by]
            asked.failed = self._failed
            return await handler(asked)


def _log_failure(request: web.BaseRequest, error: Exception) -> None:
    if isinstance(error, NodeError):
        log.warning("%s of a drive: %s: %s", request.method, type(error).__name__, error)
    elif not isinstance(error, CallerError | DavError | S3Error | NotTransferred):
        log.error("%s of a drive failed", request.method, exc_info=error)
