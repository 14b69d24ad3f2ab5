"""Request handling common to all listeners: request ids, errors, logging and tracing.

An `Endpoint` serves one listener. It passes each request to the listener's service and writes the
response. No exception escapes from it except cancellation. `TracedService` wraps a service to put a
span around each request. This module must not know which service it serves or where spans are
exported.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from garage_lite.core.errors import BadContent, HeadersTooLarge, NodeError
from garage_lite.core.limits import HEADER_BYTES_MAX
from garage_lite.core.metrics import Labels, RequestMetrics
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.tracing import Tracer
from garage_lite.logs import batching_handler
from garage_lite.web.http.origin import Environment
from garage_lite.web.http.redaction import HIDDEN, redacted
from garage_lite.web.http.request import BROKEN_OFF, CLIENT_GONE, HttpExchange, SentResponse
from garage_lite.web.http.response import HttpResponse, has_left, send, send_rest

log: Final = logging.getLogger(__name__)

SERVER: Final = "garage-lite"
UNKNOWN: Final = "Unknown"
"""Metric label for a request that matches no operation."""
TARGET_CHARS_MAX: Final = 4096
"""Enough for the longest key, percent-encoded."""
_NO_RESPONSE: Final = HttpResponse(0)
_ID_MASK: Final = (1 << 64) - 1
_KEEP_ALIVE: Final = SentResponse(keep_alive=True)
_CLOSE: Final = SentResponse(keep_alive=False)


class Service(Protocol):
    """The application behind a listener: S3, websites or K2V."""

    @property
    def requester_kind(self) -> str:
        """The word that precedes `HttpExchange.requester` in the log: "key" or "host"."""
        ...

    @property
    def counts(self) -> RequestMetrics:
        """The request metrics of this service."""
        ...

    async def handle(self, exchange: HttpExchange) -> HttpResponse:
        """Return the response to a request. Exceptions are converted by `error_response`."""
        ...

    def error_response(self, error: Exception, exchange: HttpExchange) -> HttpResponse:
        """Return the response for an error raised by `handle` or before it.

        Errors before `handle` are HeadersTooLarge, and BadContent for unparsable HTTP. Any error
        that belongs neither to the core nor to the service becomes a 500 that reveals no details.
        """
        ...

    def labels(self, exchange: HttpExchange) -> Labels:
        """Return the labels under which `counts` records a handled request. Never raises."""
        ...

    def common_headers(self, request_id: str) -> str:
        """Return the header lines of every response, each with its line ending."""
        ...


class Endpoint:
    """The handler that serves all requests of one listener, concurrently."""

    def __init__(
        self,
        service: Service,
        clock: Clock,
        entropy: Entropy,
        log_requests: bool = True,
        trusted_proxies: Sequence[str] = (),
    ) -> None:
        """Without `log_requests`, only failed requests get a line in the log."""
        self.service = service
        self.draining = False
        """Once set, every response closes its connection."""
        self.in_flight = 0
        self._clock = clock
        self._logged_address = Environment(clock, trusted_proxies).logged_address
        handler = batching_handler()
        self._log_event = _log_event if handler is None else handler.event
        self._log_requests = log_requests
        self._idle: asyncio.Event | None = None
        self._requests = int.from_bytes(entropy.token(8))
        """Id of the last request. Ids count up from a random start, so that none repeats."""

    async def wait_idle(self) -> None:
        """Wait until no request is in flight."""
        if self.in_flight:
            self._idle = asyncio.Event()
            await self._idle.wait()

    async def serve(self, exchange: HttpExchange) -> SentResponse:
        """Serve one request. The result says whether to keep the connection alive."""
        started_us = self._clock.monotonic_us()
        self._requests += 1
        exchange.request_id = request_id = f"{self._requests & _ID_MASK:016X}"
        if not exchange.address:
            exchange.address = self._logged_address(exchange.protocol, exchange.headers)
        self.in_flight += 1
        reply, status, sent, keep_alive, note = _NO_RESPONSE, 0, 0, False, ""
        try:
            try:
                check_header_size(exchange)
                if exchange.message.chunked:
                    check_coding(exchange)
                reply = await self.service.handle(exchange)
            except Exception as error:
                reply = self._error_response(error, exchange)
            status, note = reply.status, reply.error_code
            ready_us = self._clock.monotonic_us() - started_us
            self.service.counts.record(self.service.labels(exchange), status, ready_us)
            if exchange.sent_prefix:
                sent = await send_rest(
                    exchange.protocol, reply.body.removeprefix(exchange.sent_prefix)
                )
                return _CLOSE
            # Close after an error with an unread body, which the client might keep sending forever.
            unread = status >= 400 and not exchange.payload.is_eof()
            keep_alive = not self.draining and not unread and exchange.may_keep_alive()
            sent = await send(
                exchange.protocol,
                reply,
                keep_alive=keep_alive,
                common=self.service.common_headers(request_id),
                with_body=exchange.method != "HEAD",
            )
        except BaseException as error:
            keep_alive, sent, note = False, reply.streamed_bytes, _interruption(error, exchange)
            if not isinstance(error, Exception):
                raise
        finally:
            self.in_flight -= 1
            self.service.counts.received_bytes += exchange.payload.total_bytes
            self.service.counts.sent_bytes += sent
            if self._idle is not None and not self.in_flight:
                self._idle.set()
            is_logged = self._log_requests or not 0 < status < 400 or note not in ("", CLIENT_GONE)
            if is_logged and log.isEnabledFor(logging.INFO):
                took_us = self._clock.monotonic_us() - started_us
                self._log_event(
                    self._clock.now_us(),
                    log.name,
                    request_line,
                    exchange.method,
                    exchange.target,
                    status,
                    sent,
                    took_us,
                    self.service.requester_kind,
                    exchange.requester,
                    request_id,
                    note,
                    exchange.address,
                )
        return _KEEP_ALIVE if keep_alive else _CLOSE

    def log_unparsed(self, exchange: HttpExchange, reply: HttpResponse) -> None:
        """Log the response to a request that could not be parsed."""
        address = self._logged_address(exchange.protocol, exchange.headers)
        request = (exchange.method, exchange.target, reply.status, len(reply.body), 0)
        requester = (self.service.requester_kind, exchange.requester, exchange.request_id)
        log.info("%s", request_line(*request, *requester, reply.error_code, address))

    def _error_response(self, error: Exception, exchange: HttpExchange) -> HttpResponse:
        """Return the error response, and log the details if the server is at fault.

        Raises `error` if it only says that the client has gone.
        """
        if isinstance(error, ConnectionError) and has_left(exchange.protocol):
            raise error
        reply = self.service.error_response(error, exchange)
        if isinstance(error, NodeError):
            log.warning("request %s: %s: %s", exchange.request_id, type(error).__name__, error)
        elif reply.status == 500:
            log.error("request %s failed", exchange.request_id, exc_info=error)
        return reply


def _interruption(error: BaseException, exchange: HttpExchange) -> str:
    """Return the note of a request that got no complete response. Log an error of the node."""
    if isinstance(error, ConnectionError):
        return CLIENT_GONE
    if isinstance(error, Exception):
        log.error("request %s was aborted", exchange.request_id, exc_info=error)
        return BROKEN_OFF
    # The request was cancelled, because its connection was lost or because the node stops.
    return CLIENT_GONE if exchange.protocol.transport is None else BROKEN_OFF


def check_header_size(exchange: HttpExchange) -> None:
    """Raise HeadersTooLarge if the headers exceed the size limit."""
    raw_headers = exchange.message.raw_headers
    size = len(b"".join(map(b"".join, raw_headers))) + 4 * len(raw_headers)
    if size > HEADER_BYTES_MAX:
        raise HeadersTooLarge


def check_coding(exchange: HttpExchange) -> None:
    """Raise BadContent for any transfer coding other than plain chunked.

    No other coding is decoded, so the stored data would differ from what the client intended.
    """
    if exchange.headers.get("Transfer-Encoding", "").strip().lower() != "chunked":
        raise BadContent("The only supported Transfer-Encoding is chunked.")


def request_line(
    method: str,
    target: str,
    status: int,
    sent: int,
    took_us: int,
    requester_kind: str,
    requester: str,
    request_id: str,
    note: str,
    address: str = "",
) -> str:
    """Format the log line of a request, with signatures and keys in the target redacted.

    `sent` is the number of response body bytes. `note` describes the error, or is empty. Only
    `note` may contain a space, and only `target` may be unchecked text of the client. Users'
    filters rely on the order of the fields, so a new one goes at the end.
    """
    target = redacted(target)
    # The log's format escapes control characters.
    if not target.isascii() or " " in target or len(target) > TARGET_CHARS_MAX:
        target = _one_word(target)
    ended = f" {note}" if note else ""
    return (
        f"{method} {target} {status} {sent} bytes {took_us / 1000:.1f} ms"
        f" {requester_kind} {requester}"
        f" request {request_id}{ended}{address and ' from '}{address}"
    )


def _one_word(target: str) -> str:
    target = target.encode("ascii", "backslashreplace").decode().replace(" ", "\\x20")
    return target if len(target) <= TARGET_CHARS_MAX else target[:TARGET_CHARS_MAX] + HIDDEN


def _log_event(now_us: int, name: str, text: Callable[..., str], *facts: object) -> None:
    """Log a line at INFO through the logging module, which supplies its own timestamp."""
    logging.getLogger(name).info("%s", text(*facts))


TRACEPARENT: Final = "traceparent"


class TracedService:
    """A wrapper that traces each request of a service."""

    def __init__(self, service: Service, tracer: Tracer, title: str) -> None:
        """`title` is the prefix of the span names, such as "S3 API"."""
        self._service = service
        self._tracer = tracer
        self._title = title

    @property
    def requester_kind(self) -> str:
        return self._service.requester_kind

    @property
    def counts(self) -> RequestMetrics:
        return self._service.counts

    async def handle(self, exchange: HttpExchange) -> HttpResponse:
        """Handle the request in a span. The span omits the query, which may contain a signature."""
        uri = redacted(exchange.target.partition("?")[0])
        attributes = {"method": exchange.method, "uri": uri}
        header = exchange.headers.get(TRACEPARENT)
        span = self._tracer.request(self._title, attributes, header)
        if span is None:
            return await self._service.handle(exchange)
        try:
            reply = await self._service.handle(exchange)
            span.attributes["status"] = reply.status
            return reply
        except BaseException:
            span.failed = True
            raise
        finally:
            span.name = f"{self._title} {self._service.labels(exchange)[-1]}"
            span.end()

    def error_response(self, error: Exception, exchange: HttpExchange) -> HttpResponse:
        return self._service.error_response(error, exchange)

    def labels(self, exchange: HttpExchange) -> Labels:
        return self._service.labels(exchange)

    def common_headers(self, request_id: str) -> str:
        return self._service.common_headers(request_id)
