"""The websites as a service behind a door: one request in, a page, a redirect or an error out.

Which site a request is for is decided in `host.py`, what it leads to in core/model/website.py;
here the steps are tried against what is stored. Whatever happens, nothing of a bucket is told
that is not a website.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final

from garage_lite.core.errors import NodeError, NoSuchBucket, NoSuchKey, Unavailable
from garage_lite.core.metrics import Labels, Requests
from garage_lite.core.model import cors
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.website import Asked, Move, Show, Step, find_rule, follow, steps
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.catalog.cache import Directory
from garage_lite.core.store.objects.service import Objects
from garage_lite.web.http.middleware import SERVER
from garage_lite.web.http.request import Exchange
from garage_lite.web.http.response import Reply
from garage_lite.web.http.server import Door, open_door
from garage_lite.web.http.tls import Certificate
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error
from garage_lite.web.s3.protocol.headers import http_date
from garage_lite.web.site.content import Shown, has_object, show
from garage_lite.web.site.error_page import error_headers, error_page
from garage_lite.web.site.host import bucket_name, read_target

log: Final = logging.getLogger(__name__)
METHODS: Final = ("GET", "HEAD", "OPTIONS")
OTHER_METHOD: Final = "other"
NO_HOST: Final = "unknown"
"""As what requests are counted that are for no website: their hosts are whatever they say."""
UNIX_SOCKET_MODE: Final = 0o222
"""Garage's: a proxy of any user may connect."""


class NoSite(NoSuchBucket):
    """There is no website of this name."""


@dataclass(frozen=True, slots=True)
class SiteContext:
    """What the websites are served from."""

    directory: Directory
    objects: Objects
    clock: Clock
    entropy: Entropy
    root_domain: str | None = None
    host_in_metrics: bool = False
    """Count requests by website, too."""
    has_layout: Callable[[], bool] = lambda: True
    log_event: Callable[..., None] | None = None


async def serve_sites(
    context: SiteContext, addresses: Sequence[str], *, certificate: Certificate | None = None
) -> Door:
    """Open the door of the websites; addresses and what is raised as in `open_door`."""
    return await open_door(
        SiteService(context),
        addresses,
        clock=context.clock,
        entropy=context.entropy,
        log_event=context.log_event,
        unix_mode=UNIX_SOCKET_MODE,
        certificate=certificate,
    )


class SiteService:
    """Answers the requests of one door."""

    asker: Final = "host"

    def __init__(self, context: SiteContext) -> None:
        self._context = context
        names = ("host", "method") if context.host_in_metrics else ("method",)
        self.counts = Requests(*names, status_text=status_text)

    async def answer(self, exchange: Exchange) -> Reply:
        """Raises the core's errors, S3Error: those before the site is known, and the node's."""
        asked = read_target(exchange.target, exchange.headers.getall("Host", ()))
        exchange.who = asked.domain
        bucket = exchange.request = await self._site(asked.domain)
        if exchange.method not in METHODS:
            raise method_not_allowed()
        if exchange.method == "OPTIONS":
            return preflight(bucket, exchange)
        try:
            reply = await self._serve(bucket, asked, exchange)
        except Exception as error:
            reply = await self._error_document(bucket, as_s3_error(error), error, exchange)
        if bucket.cors.value is not None:
            origin = exchange.headers.get("Origin")
            reply.headers += cors.of_answer(bucket.cors.value, origin, exchange.method)
        return reply

    async def _site(self, domain: str) -> Bucket:
        """The bucket a domain shows. Raises NoSite, Unavailable."""
        if not self._context.has_layout():
            raise Unavailable("No layout was applied yet.")
        directory = self._context.directory
        if not directory.is_fresh:
            await directory.fresh()
        try:
            bucket = await directory.find(bucket_name(domain, self._context.root_domain))
        except NoSuchBucket as error:
            raise NoSite from error
        if bucket.website.value is None:
            raise NoSite
        return bucket

    async def _serve(self, bucket: Bucket, asked: Asked, exchange: Exchange) -> Reply:
        """Raises NoSuchKey where no step leads anywhere, and what showing an object raises."""
        document = bucket.website.value
        try:
            for step in steps(document, asked):
                reply = await self._try(bucket, step, exchange)
                if reply is not None:
                    return reply
        except Exception as error:
            # For 404 the steps have looked; a condition or range that can't be met is no fault
            # of the page.
            status = as_s3_error(error).status
            rule = None if status in (412, 416) else find_rule(document, asked.key, status)
            if rule is None:
                raise
            if isinstance(error, NodeError):
                log.warning("request %s: %s", exchange.request_id, error)
            reply = await self._try(bucket, follow(document, rule, asked), exchange)
            if reply is None:
                raise
            return reply
        raise NoSuchKey

    async def _try(self, bucket: Bucket, step: Step, exchange: Exchange) -> Reply | None:
        """None: there is no such object."""
        objects = self._context.objects
        if isinstance(step, Move):
            if step.if_exists and not await has_object(objects, bucket.id, step.if_exists):
                return None
            return Reply(step.status, [("Location", step.location)])
        return await show(objects, bucket.id, shown(step, exchange))

    async def _error_document(
        self, bucket: Bucket, error: S3Error, cause: Exception, exchange: Exchange
    ) -> Reply:
        """The answer to a visitor's mistake: the site's own page for a GET, if it has one. Raises
        `cause` where the mistake is not his."""
        if error.status >= 500:
            raise cause
        key = bucket.website.value["error_document"]
        if exchange.method == "GET" and key:
            step = Show(key.lstrip("/").encode(), error.status)
            try:
                reply = await self._try(bucket, step, exchange)
            except NoSuchKey:
                reply = None
            if reply is not None:
                reply.headers += [*error_headers(error), ("X-Garage-Error", error.message)]
                reply.error_code = error.code
                return reply
        return error_page(error)

    def labels(self, exchange: Exchange) -> Labels:
        """The method and, where wanted, the website."""
        method = exchange.method if exchange.method in METHODS else OTHER_METHOD
        if not self._context.host_in_metrics:
            return (method,)
        return (NO_HOST if exchange.request is None else exchange.who, method)

    def common_headers(self, request_id: str) -> str:
        """The header lines of every answer."""
        now_s = self._context.clock.now_us() // 1_000_000
        return (
            f"X-Content-Type-Options: nosniff\r\nServer: {SERVER}\r\nDate: {http_date(now_s)}\r\n"
        )

    def refusal(self, error: Exception, exchange: Exchange) -> Reply:
        """A plain page."""
        if isinstance(error, NoSite):
            return error_page(S3Error("NotFound", error.message), told=False)
        return error_page(as_s3_error(error))


def status_text(status: int) -> str:
    """As Garage's `web_error_counter` says it: with its phrase."""
    return f"{status} {HTTPStatus(status).phrase}"


def shown(step: Show, exchange: Exchange) -> Shown:
    """How an object is asked for. Who gets another page than he asked for gets all of it, now."""
    header = exchange.headers.get
    own = step.status == 200
    return Shown(
        key=step.key,
        status=step.status,
        with_content=exchange.method == "GET",
        accept_encoding=header("Accept-Encoding"),
        header=header if own else _no_header,
    )


def _no_header(name: str) -> None:
    return None


def method_not_allowed() -> S3Error:
    error = S3Error("MethodNotAllowed", "A website is read with GET and HEAD.")
    error.headers = [("Allow", ", ".join(METHODS))]
    return error


def preflight(bucket: Bucket, exchange: Exchange) -> Reply:
    """What a page of another origin may do. Raises S3Error where it may not."""
    header = exchange.headers.get
    origin, method = header("Origin"), header("Access-Control-Request-Method")
    if origin is None or method is None:
        return Reply(204, [("Allow", ", ".join(METHODS))])
    wanted = cors.requested(header("Access-Control-Request-Headers"))
    found = cors.allowed(bucket.cors.value, origin, method, wanted)
    if found is None:
        raise S3Error("AccessForbidden", "This CORS request is not allowed.")
    return Reply(200, found)
