"""Passes each request on the HTTPS port to S3 or to a website, by its host name (names.py)."""

from __future__ import annotations

import re
from typing import Final

from garage_lite.core.errors import BadRequest
from garage_lite.core.model.host_names import console_host, is_under, public_aliases, without_root
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.host_names import HostNames, site_at
from garage_lite.web.http.middleware import Endpoint, Service
from garage_lite.web.http.request import HttpExchange, SentResponse
from garage_lite.web.site.host import domain_of
from garage_lite.web.site.service import METHODS

_PRESIGNED: Final = re.compile(r"[?&](X-Amz-Signature|AWSAccessKeyId)=", re.IGNORECASE)


def host_of(authority: str) -> str:
    """Return the name in a Host header, or "" if it has none."""
    try:
        return domain_of(authority)
    except BadRequest:
        return ""


class PublicHosts:
    """Finds the buckets behind the public host names of one domain."""

    def __init__(self, domain: str, catalog: CatalogCache, names: HostNames) -> None:
        self.domain = domain
        self.console = console_host(domain)
        self._catalog, self._names = catalog, names

    def aliases_of(self, host: str) -> list[str]:
        """Return the aliases of the buckets whose website the host could be."""
        return public_aliases(self.domain, host)

    def _is_website(self, host: str) -> bool:
        return site_at(self._catalog, self._names.rules(), host, self.aliases_of(host)) is not None

    def is_public(self, host: str) -> bool:
        return is_under(host, self.domain) or self._is_website(host)

    def is_for_s3(self, exchange: HttpExchange) -> bool:
        host = host_of(exchange.headers.get("Host", ""))
        if host == self.domain:
            return True
        if host == self.console or not is_under(host, self.domain):
            return False
        if (
            exchange.method not in METHODS
            or exchange.headers.get("Authorization", "").startswith("AWS")
            or _PRESIGNED.search(exchange.target)
        ):
            return True
        if self._is_website(host):
            return False
        return self._catalog.claim(without_root(host, self.domain)) is not None


class HostRouter(Endpoint):
    """The S3 endpoint of the HTTPS port. It hands requests for websites to a second endpoint."""

    def __init__(
        self,
        hosts: PublicHosts,
        s3: Service,
        sites: Service,
        clock: Clock,
        entropy: Entropy,
        log_requests: bool,
        trusted_proxies: tuple[str, ...] = (),
    ) -> None:
        super().__init__(s3, clock, entropy, log_requests, trusted_proxies)
        self.hosts = hosts
        self.sites = Endpoint(sites, clock, entropy, log_requests, trusted_proxies)

    async def serve(self, exchange: HttpExchange) -> SentResponse:
        if self.hosts.is_for_s3(exchange):
            return await super().serve(exchange)
        self.sites.draining = self.draining
        return await self.sites.serve(exchange)

    async def wait_idle(self) -> None:
        await super().wait_idle()
        await self.sites.wait_idle()
