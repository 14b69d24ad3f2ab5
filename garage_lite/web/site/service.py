"""The website service of an HTTP listener: responds with a page, a redirect or an error.

`host.py` determines the site of a request, and core/model/website.py determines the steps to try.
This module tries those steps against the stored objects. Nothing is ever revealed about a bucket
that is not a website.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Final

from garage_lite.core.errors import AccessDenied, NodeError, NoSuchBucket, NoSuchKey, Unavailable
from garage_lite.core.metrics import Labels, RequestMetrics
from garage_lite.core.model import cors
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.host_names import HostRules
from garage_lite.core.model.website import (
    RedirectStep,
    RoutingStep,
    ServeStep,
    WebsiteRequest,
    find_rule,
    follow,
    steps,
)
from garage_lite.core.ports import Clock
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.host_names import find_site
from garage_lite.core.store.objects.service import Objects
from garage_lite.web.http.middleware import SERVER
from garage_lite.web.http.origin import Environment
from garage_lite.web.http.request import HttpExchange
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error, error_headers
from garage_lite.web.s3.protocol.headers import http_date
from garage_lite.web.site.access import ReadCheck, read_check
from garage_lite.web.site.content import PageRequest, has_readable_object, serve_page
from garage_lite.web.site.error_page import error_page
from garage_lite.web.site.host import read_target, site_aliases
from garage_lite.web.site.source import PageSource
lazy from garage_lite.web.site.cached_source import CachedSource
lazy from garage_lite.web.site.variants import VariantChecker

log: Final = logging.getLogger(__name__)
METHODS: Final = ("GET", "HEAD", "OPTIONS")
OTHER_METHOD: Final = "other"
NO_HOST: Final = "unknown"
"""Host label for requests that match no website, whose Host values are arbitrary."""
UNIX_SOCKET_MODE: Final = 0o222
"""As in Garage, so that a proxy running as any user can connect."""


class NoSite(NoSuchBucket):
    """There is no website of this name."""


@dataclass(frozen=True, slots=True)
class SiteContext:
    """The dependencies and settings of the website service."""

    catalog: CatalogCache
    objects: Objects
    clock: Clock
    root_domain: str | None = None
    host_in_metrics: bool = False
    """Whether request metrics are also labelled by website."""
    has_layout: Callable[[], bool] = field(kw_only=True)
    trusted_proxies: tuple[str, ...] = ()
    aliases_of: Callable[[str], list[str]] | None = None
    """Returns the aliases that lead to a host, in place of the rule with `root_domain`."""
    rules: Callable[[], HostRules] = HostRules
    """Returns the rules that decide between two buckets with one host."""


class SiteService:
    """The request handler of one website listener."""

    requester_kind: Final = "host"

    def __init__(self, context: SiteContext) -> None:
        self._context = context
        self._environment = Environment(context.clock, context.trusted_proxies)
        names = ("host", "method") if context.host_in_metrics else ("method",)
        self.counts = RequestMetrics(*names, status_text=status_text)
        self._checker: VariantChecker | None = None

    async def handle(self, exchange: HttpExchange) -> HttpResponse:
        """Return the response to a request.

        Raises S3Error or the core's errors for server errors and for errors before the site is
        known.
        """
        target = read_target(exchange.target, exchange.headers.getall("Host", ()))
        exchange.requester = target.domain
        bucket = exchange.request = await self._site(target.domain)
        if exchange.method not in METHODS:
            raise method_not_allowed()
        if exchange.method == "OPTIONS":
            return preflight(bucket, exchange)
        source = self._source(bucket)
        try:
            reply = await self._serve(bucket, source, target, exchange)
        except Exception as error:
            reply = await self._error_document(bucket, source, as_s3_error(error), error, exchange)
        if source.age_s is not None:
            reply.headers.append(("Age", str(source.age_s)))
        if bucket.cors.value is not None:
            origin = exchange.headers.get("Origin")
            reply.headers += cors.response_headers(bucket.cors.value, origin, exchange.method)
        return reply

    def _source(self, bucket: Bucket) -> PageSource:
        objects = self._context.objects
        if (cache := objects.open_website_cache()) is None:
            return PageSource(objects, bucket.id)
        return CachedSource(objects, bucket, cache)

    def _variant_checker(self) -> VariantChecker:
        if self._checker is None:
            self._checker = VariantChecker(self._context.clock)
        return self._checker

    async def _site(self, domain: str) -> Bucket:
        """Return the bucket that serves a domain. Raises NoSite or Unavailable."""
        if not self._context.has_layout():
            raise Unavailable("No layout has been applied yet.")
        catalog = self._context.catalog
        if not catalog.is_fresh:
            await catalog.ensure_fresh()
        aliases_of, root = self._context.aliases_of, self._context.root_domain
        aliases = aliases_of(domain) if aliases_of else site_aliases(domain, root)
        bucket = await find_site(catalog, self._context.rules, domain, aliases)
        if bucket is None:
            raise NoSite
        return bucket

    async def _serve(
        self, bucket: Bucket, source: PageSource, target: WebsiteRequest, exchange: HttpExchange
    ) -> HttpResponse:
        """Return the response of the first step that succeeds.

        Raises NoSuchKey if none does, and the errors of serving an object.
        """
        document = bucket.website.value
        try:
            reply = await self._first_reply(bucket, source, steps(document, target), exchange)
            if reply is not None:
                return reply
        except Exception as error:
            # The steps already cover the routing rules for 404. A failed condition or range is not
            # an error of the page.
            status = as_s3_error(error).status
            rule = None if status in (412, 416) else find_rule(document, target.key, status)
            if rule is None:
                raise
            if isinstance(error, NodeError):
                log.warning("request %s: %s", exchange.request_id, error)
            reply = await self._try_step(bucket, source, follow(document, rule, target), exchange)
            if reply is None:
                raise
            return reply
        raise NoSuchKey

    async def _first_reply(
        self,
        bucket: Bucket,
        source: PageSource,
        remaining: Iterator[RoutingStep],
        exchange: HttpExchange,
    ) -> HttpResponse | None:
        """Try the steps in order. A refused name may still be a folder with a readable index."""
        for step in remaining:
            try:
                reply = await self._try_step(bucket, source, step, exchange)
            except AccessDenied:
                folder = next(remaining, None)
                if not isinstance(folder, RedirectStep) or not folder.if_exists:
                    raise
                if (reply := await self._try_step(bucket, source, folder, exchange)) is None:
                    raise
            if reply is not None:
                return reply
        return None

    async def _try_step(
        self, bucket: Bucket, source: PageSource, step: RoutingStep, exchange: HttpExchange
    ) -> HttpResponse | None:
        """Return the response of one step, or None if its object does not exist."""
        may_read = read_check(self._context.catalog, bucket, exchange, self._environment)
        if isinstance(step, RedirectStep):
            index = step.if_exists
            if index and not await has_readable_object(source, index, may_read):
                return None
            return HttpResponse(step.status, [("Location", step.location)])
        request = page_request(step, exchange, may_read, self._variant_checker)
        try:
            return await serve_page(source, request)
        except NodeError:
            # A cached version may have been replaced through another node, and its data deleted.
            if not source.drop_cached():
                raise
        return await serve_page(source, request)

    async def _error_document(
        self,
        bucket: Bucket,
        source: PageSource,
        error: S3Error,
        cause: Exception,
        exchange: HttpExchange,
    ) -> HttpResponse:
        """Return the response to a client error. A GET gets the site's error document, if it has
        one.

        Raises `cause` for a server error.
        """
        if error.status >= 500:
            raise cause
        key = bucket.website.value["error_document"]
        if exchange.method == "GET" and key:
            step = ServeStep(key.lstrip("/").encode(), error.status)
            try:
                reply = await self._try_step(bucket, source, step, exchange)
            except NoSuchKey, AccessDenied:
                reply = None
            if reply is not None:
                reply.headers += [*error_headers(error), ("X-Garage-Error", error.message)]
                reply.error_code = error.code
                return reply
        return error_page(error, exchange.headers.get("Accept-Language", ""))

    def labels(self, exchange: HttpExchange) -> Labels:
        """Return the method and, if configured, the website."""
        method = exchange.method if exchange.method in METHODS else OTHER_METHOD
        if not self._context.host_in_metrics:
            return (method,)
        return (NO_HOST if exchange.request is None else exchange.requester, method)

    def common_headers(self, request_id: str) -> str:
        """Return the header lines of every response."""
        now_s = self._context.clock.now_us() // 1_000_000
        return (
            f"X-Content-Type-Options: nosniff\r\nServer: {SERVER}\r\nDate: {http_date(now_s)}\r\n"
        )

    def error_response(self, error: Exception, exchange: HttpExchange) -> HttpResponse:
        """Return the default error page."""
        languages = exchange.headers.get("Accept-Language", "")
        if isinstance(error, NoSite):
            return error_page(S3Error("NotFound", error.message), languages, detailed=False)
        return error_page(as_s3_error(error), languages)


def status_text(status: int) -> str:
    """Format a status with its reason phrase, as Garage's `web_error_counter` does."""
    return f"{status} {HTTPStatus(status).phrase}"


def page_request(
    step: ServeStep,
    exchange: HttpExchange,
    may_read: ReadCheck,
    checker: Callable[[], VariantChecker],
) -> PageRequest:
    """Return the page request for a step.

    Conditions and ranges are ignored if the page is served in place of the requested one.
    """
    header = exchange.headers.get
    own = step.status == 200
    return PageRequest(
        key=step.key,
        status=step.status,
        with_content=exchange.method == "GET",
        accept_encoding=header("Accept-Encoding"),
        destination=header("Sec-Fetch-Dest"),
        header=header if own else _no_header,
        may_read=may_read,
        checker=checker,
    )


def _no_header(name: str) -> None:
    return None


def method_not_allowed() -> S3Error:
    error = S3Error("MethodNotAllowed", "Websites support only GET and HEAD requests.")
    error.headers = [("Allow", ", ".join(METHODS))]
    return error


def preflight(bucket: Bucket, exchange: HttpExchange) -> HttpResponse:
    """Respond to a CORS preflight request. Raises S3Error if the request is not allowed."""
    header = exchange.headers.get
    origin, method = header("Origin"), header("Access-Control-Request-Method")
    if origin is None or method is None:
        return HttpResponse(204, [("Allow", ", ".join(METHODS))])
    wanted = cors.requested(header("Access-Control-Request-Headers"))
    found = cors.allowed(bucket.cors.value, origin, method, wanted)
    if found is None:
        raise S3Error("AccessForbidden", "This CORS request is not allowed.")
    return HttpResponse(200, found)
