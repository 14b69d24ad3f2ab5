"""Logs a drive's request in, calls the handler of its method, and sends the response.

The response is written as S3's are, straight to the transport, so a download costs the same.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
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
from garage_lite.web.console.dav import content, deleting, locking, moves, propfind, proppatch
from garage_lite.web.console.dav.challenged_uploads import ChallengedUpload, ChallengedUploads
from garage_lite.web.console.dav.credentials import repeats_upload
from garage_lite.web.console.dav.errors import DavError, error_response
from garage_lite.web.console.dav.failed_uploads import FailedUploads
from garage_lite.web.console.dav.locks import Locks
from garage_lite.web.console.dav.login import Logins, credentials_of, is_upload
from garage_lite.web.console.dav.misplaced_writes import REFUSALS_OF_PLACE, explained
from garage_lite.web.console.dav.request import DavRequest, is_finder
from garage_lite.web.console.dav.target import Target
from garage_lite.web.console.objects.download import SANDBOX
from garage_lite.web.console.state.context import HEADERS, Console
from garage_lite.web.http.discard import discard_body
from garage_lite.web.http.limits import BoundedConnection
from garage_lite.web.http.middleware import check_coding
from garage_lite.web.http.origin import Environment, joined
from garage_lite.web.http.request import BROKEN_OFF, CLIENT_GONE, NOBODY, HttpExchange, exchange_of
from garage_lite.web.http.response import HttpResponse, send
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import http_date

log = logging.getLogger(__name__)

HANDLERS: Final = {
    "GET": content.get,
    "HEAD": content.get,
    "PUT": content.put,
    "MKCOL": content.make_folder,
    "PROPFIND": propfind.find,
    "PROPPATCH": proppatch.patch,
    "DELETE": deleting.delete,
    "COPY": moves.move_or_copy,
    "MOVE": moves.move_or_copy,
    "LOCK": locking.lock,
    "UNLOCK": locking.unlock,
}
_ALLOW: Final = ("Allow", ", ".join(["OPTIONS", *HANDLERS]))
_DAV_HEADERS: Final = {
    "Content-Security-Policy": SANDBOX,
    "Cache-Control": "private, no-cache",
    "DAV": "1, 2",
    "MS-Author-Via": "DAV",
}
_COMMON: Final = "".join(f"{name}: {text}\r\n" for name, text in (HEADERS | _DAV_HEADERS).items())


class _Sent(web.StreamResponse):
    """Tells aiohttp about a response that has been written."""

    def __init__(self, status: int, *, stays_open: bool) -> None:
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
        self._console = console
        self._logins = Logins(console)
        self._locks = Locks(console.entropy.token(3))
        self._challenged_uploads = ChallengedUploads()
        self._failed_uploads = FailedUploads()

    async def serve(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer a request, and count it in the node's statistics."""
        http = exchange_of(request)
        node = self._console.node
        clock = self._console.clock
        request[KEY] = NOBODY
        begun_us = clock.monotonic_us()
        if repeats_upload(credentials_of(request), request.path):
            self._challenged_uploads.add_if_forgotten(_origin_of(request), self._console.now_s)
        reply = await self._reply_to(request, http)
        ready_us = clock.monotonic_us() - begun_us

        challenged = self._remember_if_challenged(request, reply)
        may_stay_open = await self._send(request, http, reply)
        await self._drain_body(request, challenged)
        if node is not None:
            _status, sent_bytes = request[STREAMED]
            counts = node.history.console_requests
            counts.record(("webdav",), reply.status, ready_us)
            counts.received_bytes += request.content.total_bytes
            counts.sent_bytes += sent_bytes
        return _Sent(reply.status, stays_open=may_stay_open and request.content.is_eof())

    async def _reply_to(self, request: web.BaseRequest, http: HttpExchange) -> HttpResponse:
        """Return the response of the handler, or that for its error."""
        try:
            reply = await self._handle(request, http)
        except Exception as error:
            if isinstance(error, ConnectionError) and has_left(request):
                raise
            _log_failure(request, error)
            if request.method == "PUT" and isinstance(error, NodeError):
                self._remember_failed_upload(request[KEY], http.target)
            reply = error_response(error, is_finder=is_finder(request.headers))
            request[NOTE] = reply.error_code
        if reply.status == 405 or request.method == "OPTIONS":
            reply.headers.append(_ALLOW)
        return reply

    async def _handle(self, request: web.BaseRequest, http: HttpExchange) -> HttpResponse:
        """Log a request in, and call the handler of its method."""
        if request.path == "/":  # Office asks with OPTIONS whether this server speaks WebDAV.
            return HttpResponse()
        node = self._console.node
        if node is None or not node.s3.has_layout():
            raise Unavailable("The box is not running yet.")
        store = node.s3
        key = await self._logins.key_of(request, store.catalog)
        store.key_uses[key.id] = store.clock.now_us(), request.get(ADDRESS, "")
        if request.method == "OPTIONS":
            return HttpResponse()
        handler = HANDLERS.get(request.method)
        if handler is None:
            raise DavError(405, "A drive does not support this method.")
        if http.message.chunked:
            check_coding(http)

        environment = Environment(store.clock, store.settings.trusted_proxies)
        client = environment.client(request, joined(request.headers))
        ORIGIN.set(EventOrigin(key.id, client.address or ""))
        principal = Principal(Kind.KEY, client, key.id)
        with closing(DavRequest(node, self._locks, http, key, principal)) as dav_request:
            dav_request.challenged_uploads = self._challenged_uploads.of(_origin_of(request))
            dav_request.failed_uploads = self._failed_uploads
            try:
                return await handler(dav_request)
            except REFUSALS_OF_PLACE as error:
                refusal = await explained(error, dav_request)
                if refusal is None:
                    raise
                raise refusal from error

    def _remember_failed_upload(self, key_id: str, url: str) -> None:
        """Keep the old file after the node has failed a PUT at any step (failed_uploads.py).

        Without a quorum, even the login fails. So this goes by the key that the request names, the
        URL and the cached catalog. A name that is no key's id is ignored. While logins fail, a
        client that knows only a key's id can delay that key's deletions by one minute, or fill the
        table so that earlier failures are forgotten.
        """
        node = self._console.node
        if node is None or node.s3.catalog.key(key_id) is None:
            return
        try:
            target = Target.parse(url)
            bucket = node.s3.catalog.resolve(target.bucket, key_id)
        except DavError, CallerError:  # The URL names no file that could be deleted.
            return
        self._failed_uploads.add_path(key_id, bucket.id, target.path, self._console.now_s)

    def _remember_if_challenged(
        self, request: web.BaseRequest, reply: HttpResponse
    ) -> ChallengedUpload | None:
        """Record an upload that gets a login challenge, so that its repetition can be checked."""
        if reply.status != 401 or not is_upload(request):
            return None
        size_min = request.content_length or 0
        return self._challenged_uploads.add(_origin_of(request), size_min, self._console.now_s)

    async def _send(
        self, request: web.BaseRequest, http: HttpExchange, reply: HttpResponse
    ) -> bool:
        """Write the response, and return whether the connection may stay open."""
        common = f"{_COMMON}Date: {http_date(self._console.clock.now_ms() // 1000)}\r\n"
        keep_alive = http.may_keep_alive() and http.payload.exception() is None
        try:
            sent_bytes = await send(
                http.protocol,
                reply,
                keep_alive=keep_alive,
                common=common,
                with_body=http.method != "HEAD",
            )
        except ConnectionError:
            request[NOTE] = CLIENT_GONE
        except Exception as error:  # `send` has aborted the connection.
            _log_failure(request, error)
            request[NOTE] = BROKEN_OFF
        else:
            request[STREAMED] = reply.status, sent_bytes
            return keep_alive
        request[STREAMED] = reply.status, reply.streamed_bytes
        return False

    async def _drain_body(
        self, request: web.BaseRequest, challenged: ChallengedUpload | None
    ) -> None:
        """Read the rest of a request's body, and measure a challenged one that has no length.

        Windows sends the whole body before it reads a refusal, also one that asks for the login.
        """
        stream = request.content
        observe: Callable[[bytes], None] = _ignore
        if challenged is not None and challenged.body.size == 0:
            observe = challenged.body.add
        await discard_body(cast(BoundedConnection, request.protocol), stream, observe)
        if stream.is_eof() and stream.exception() is None:
            observe(stream.read_nowait())  # A short body has arrived with its headers.
        if challenged is not None:
            challenged.end_body(self._console.now_s, is_complete=stream.is_eof())


def _ignore(data: bytes) -> None:
    """Do nothing with a piece of a body."""


def _origin_of(request: web.BaseRequest) -> int:
    """Return a hash of the client and the path, which is the same before and after a login."""
    return hash((request.get(ADDRESS), request.headers.get("User-Agent"), request.path))


def _log_failure(request: web.BaseRequest, error: Exception) -> None:
    """Log a fault of the node or a bug. A client's mistake appears only in the request's line."""
    if isinstance(error, NodeError):
        log.warning("%s of a drive: %s: %s", request.method, type(error).__name__, error)
    elif not isinstance(error, CallerError | DavError | S3Error | NotTransferred):
        log.error("%s of a drive failed", request.method, exc_info=error)
