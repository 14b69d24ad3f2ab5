"""What surrounds every request of a door: its id, its errors, its line in the log.

One `Endpoint` serves a listening address: it takes an exchange, asks the service behind the door
for the answer and writes it. Nothing a request does gets past it but cancellation. Must not know
which service that is.

A door's service with a span around each answer. Must not know where spans go.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable
from itertools import chain
from typing import Final, Protocol

from garage_lite.core.errors import BadContent, HeadersTooLarge, NodeError
from garage_lite.core.limits import HEADER_BYTES_MAX
from garage_lite.core.metrics import Labels, Requests
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.tracing import Tracer
from garage_lite.web.http.request import Answered, Exchange
from garage_lite.web.http.response import Reply, send, send_rest

log: Final = logging.getLogger("garage_lite.web.middleware")

SERVER: Final = "garage-lite"
UNKNOWN: Final = "Unknown"
"""What a request is counted as that asks for no operation there is."""
_ID_MASK: Final = (1 << 64) - 1

_SECRET_PARAMETERS = re.compile(r"(x-amz-[^=&]*|Signature|AWSAccessKeyId)=[^&]*", re.IGNORECASE)


class Service(Protocol):
    """What stands behind a door: S3, the websites, K2V."""

    @property
    def asker(self) -> str:
        """What `Exchange.who` is of, in the log's words: "key", "host"."""
        ...

    @property
    def counts(self) -> Requests:
        """Where its requests are counted."""
        ...

    async def answer(self, exchange: Exchange) -> Reply:
        """The answer to a request. What it raises is told by `refusal`."""
        ...

    def refusal(self, error: Exception, exchange: Exchange) -> Reply:
        """What the client is told of an error: of `answer`, or of what came before it
        (HeadersTooLarge; BadContent where HTTP can't be parsed). Any other than the core's and
        its own is a 500 that tells nothing."""
        ...

    def labels(self, exchange: Exchange) -> Labels:
        """Under which labels of `counts` an answered request goes. Raises nothing."""
        ...

    def common_headers(self, request_id: str) -> str:
        """The header lines of every answer, whole, each with its line end."""
        ...


class Endpoint:
    """Serves the requests of a door one by one, many at once."""

    def __init__(
        self,
        service: Service,
        clock: Clock,
        entropy: Entropy,
        log_event: Callable[..., None] | None = None,
    ) -> None:
        """`log_event`: a cheaper way than the logging module to log a line per request; called
        with the time in microseconds, a logger's name, a function that makes the message, its
        arguments."""
        self.service = service
        self.draining = False
        """Once set, every answer ends its connection."""
        self.in_flight = 0
        self._clock = clock
        self._log_event = log_event or _log_event
        self._idle: asyncio.Event | None = None
        self._requests = int.from_bytes(entropy.token(8))
        """The last request's id: counted from a random start, so that none comes twice."""

    async def wait_idle(self) -> None:
        """Until no request is being served."""
        if self.in_flight:
            self._idle = asyncio.Event()
            await self._idle.wait()

    async def serve(self, exchange: Exchange) -> Answered:
        """Answer one request. The connection's fate is in what is returned."""
        started_us = self._clock.monotonic_us()
        self._requests += 1
        exchange.request_id = request_id = f"{self._requests & _ID_MASK:016X}"
        self.in_flight += 1
        status, sent, keep_alive, note = 0, 0, False, ""
        try:
            try:
                check_header_size(exchange)
                check_coding(exchange)
                reply = await self.service.answer(exchange)
            except Exception as error:
                reply = self._refusal(error, exchange)
            status, note = reply.status, reply.error_code
            ready_us = self._clock.monotonic_us() - started_us
            self.service.counts.ended(self.service.labels(exchange), status, ready_us)
            if exchange.begun:
                sent = await send_rest(exchange.protocol, reply.body.removeprefix(exchange.begun))
                return Answered(keep_alive=False)
            # Who has not sent all of his body may be about to send it for ever.
            unread = status >= 400 and not exchange.payload.is_eof()
            keep_alive = not self.draining and not unread and exchange.may_keep_alive()
            sent = await send(
                exchange.protocol,
                reply,
                keep_alive=keep_alive,
                common=self.service.common_headers(request_id),
                with_body=exchange.method != "HEAD",
            )
        except ConnectionError:
            keep_alive, note = False, "client gone"
        except Exception:
            keep_alive, note = False, "broken off"
            log.exception("request %s was broken off", request_id)
        finally:
            self.in_flight -= 1
            self.service.counts.received_bytes += exchange.payload.total_bytes
            self.service.counts.sent_bytes += sent
            if self._idle is not None and not self.in_flight:
                self._idle.set()
            if log.isEnabledFor(logging.INFO):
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
                    self.service.asker,
                    exchange.who,
                    request_id,
                    note,
                )
        return Answered(keep_alive)

    def _refusal(self, error: Exception, exchange: Exchange) -> Reply:
        """What the client is told; the log is told more where the fault is ours."""
        reply = self.service.refusal(error, exchange)
        if isinstance(error, NodeError):
            log.warning("request %s: %s: %s", exchange.request_id, type(error).__name__, error)
        elif reply.status == 500:
            log.error("request %s failed", exchange.request_id, exc_info=error)
        return reply


def check_header_size(exchange: Exchange) -> None:
    """Raises HeadersTooLarge."""
    raw_headers = exchange.message.raw_headers
    size = sum(map(len, chain.from_iterable(raw_headers))) + 4 * len(raw_headers)
    if size > HEADER_BYTES_MAX:
        raise HeadersTooLarge


def check_coding(exchange: Exchange) -> None:
    """Raises BadContent for a body that is coded for the way by more than chunks: nothing here
    would take that off, and what was stored would not be what the client meant."""
    if exchange.message.chunked:
        coding = exchange.headers.get("Transfer-Encoding", "")
        if coding.strip().lower() != "chunked":
            raise BadContent("The only Transfer-Encoding understood here is chunked.")


def request_line(
    method: str,
    target: str,
    status: int,
    sent: int,
    took_us: int,
    asker: str,
    who: str,
    request_id: str,
    note: str,
) -> str:
    """What the log says of one request. `sent`: bytes of the answer's body; `note`: what went
    wrong, or "". Signatures and keys in the target are left out."""
    if "?" in target:
        target = _SECRET_PARAMETERS.sub(r"\1=...", target)
    if not target.isascii():
        target = target.encode("ascii", "backslashreplace").decode()
    ended = f" {note}" if note else ""
    return (
        f"{method} {target} {status} {sent} bytes {took_us / 1000:.1f} ms {asker} {who}"
        f" request {request_id}{ended}"
    )


def _log_event(now_us: int, name: str, text: Callable[..., str], *facts: object) -> None:
    """A line at INFO, the ordinary way: it has the time at which it is logged."""
    logging.getLogger(name).info("%s", text(*facts))


TRACEPARENT: Final = "traceparent"


class TracedService:
    """As the service inside."""

    def __init__(self, service: Service, tracer: Tracer, title: str) -> None:
        """`title`: what spans' names begin with, "S3 API"."""
        self._service = service
        self._tracer = tracer
        self._title = title

    @property
    def asker(self) -> str:
        return self._service.asker

    @property
    def counts(self) -> Requests:
        return self._service.counts

    async def answer(self, exchange: Exchange) -> Reply:
        """As the service. The query is left out of the span: it may hold a signature."""
        attributes = {"method": exchange.method, "uri": exchange.target.partition("?")[0]}
        header = exchange.headers.get(TRACEPARENT)
        span = self._tracer.request(self._title, attributes, header)
        if span is None:
            return await self._service.answer(exchange)
        try:
            reply = await self._service.answer(exchange)
            span.attributes["status"] = reply.status
            return reply
        except BaseException:
            span.failed = True
            raise
        finally:
            span.name = f"{self._title} {self._service.labels(exchange)[-1]}"
            span.end()

    def refusal(self, error: Exception, exchange: Exchange) -> Reply:
        return self._service.refusal(error, exchange)

    def labels(self, exchange: Exchange) -> Labels:
        return self._service.labels(exchange)

    def common_headers(self, request_id: str) -> str:
        return self._service.common_headers(request_id)
