"""Opens the HTTPS port and the HTTP port of a node that has a domain. Imported on first use.

The HTTPS port hands a connection to the console's server only if the client asked for the console's
name in its TLS handshake while the console is public. If the console already listens on the HTTP
port, that listener is shared (web/console/listener.py).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace

from aiohttp import web

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import CannotListen
from garage_lite.core.text.message import said, without_period
from garage_lite.node import Node
from garage_lite.privileged.protocol import SOCKET, WEB_PORTS, Refused
from garage_lite.privileged.web_ports import request_bound_socket
from garage_lite.server.admin_context import RouterFinder
from garage_lite.services.certificates.check import observe
from garage_lite.services.certificates.diagnosis import Observations
from garage_lite.services.certificates.forwarding import WebPortForwarding
from garage_lite.services.certificates.lego import is_challenge_token
from garage_lite.services.certificates.peers import HttpsPeers
from garage_lite.services.certificates.probe import CHALLENGE_PATH, HTTP_PORT, PortProbe
from garage_lite.services.certificates.router import HostRouter, PublicHosts, host_of
from garage_lite.services.certificates.service import HttpsService
from garage_lite.system import environment
from garage_lite.systemd import INHERITED_PREFIX
from garage_lite.web.admin.service import STOP_SECONDS, AdminServer, HttpPort, open_port
from garage_lite.web.console import app
from garage_lite.web.console.listener import HTTPS_DIRECTORY, ConsoleListeners, not_found
from garage_lite.web.http.limits import BoundedServer
from garage_lite.web.http.middleware import Service
from garage_lite.web.http.server import HttpListener, HttpServer, listen, split_address
from garage_lite.web.http.tls import Certificate, CertificatesByName, requested_name
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.service import S3Service
from garage_lite.web.site.service import SiteContext, SiteService

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PublicServices:
    """What the HTTPS port serves."""

    s3: S3Context
    sites: SiteContext
    instrument: Callable[[S3Service | SiteService, str], Service]
    """Adds a service to the metrics and traces of the listener with the given name."""


async def start_https(
    node: Node, consoles: ConsoleListeners, services: PublicServices
) -> HttpsService:
    platform, ports = node.platform, PublicPorts(node, consoles, services)
    directory = f"{consoles.console.account.directory}/{HTTPS_DIRECTORY}"
    runner, files, clock = node.workers.runner, platform.files, platform.clock
    entropy, hosts = platform.entropy, node.buckets.hosts
    service = HttpsService(
        runner, directory, files, clock, entropy, node.catalog, ports, environment(), hosts
    )
    await service.start()
    return service


class PublicPorts:
    """See `Ports` in services/certificates/service.py."""

    def __init__(self, node: Node, consoles: ConsoleListeners, services: PublicServices) -> None:
        self._node, self._consoles, self._services = node, consoles, services
        self._config = node.config.https
        self.public_port = self._config.public_port
        self.https_error: str | None = None
        self.http_error: str | None = None
        self.peers = HttpsPeers(node.cluster)
        self.probe = PortProbe(node.platform.entropy, self.peers.have_received)
        own = (self._config.http_bind_addr.port, self._config.bind_addr.port)
        mapped = own if own == (HTTP_PORT, self.public_port) else ()
        self.forwarding = WebPortForwarding(RouterFinder(node).ipv4, mapped)
        self._hosts = PublicHosts("", node.catalog, node.buckets.hosts)
        self._router: HostRouter | None = None
        self._https: HttpListener | None = None
        self._console_server: BoundedServer | None = None
        self._http: HttpPort | None = None

    @property
    def is_open(self) -> bool:
        return self._https is not None

    async def observe(self, domain: str) -> Observations:
        return await observe(self, LocalFiles(), self._node.platform.entropy, domain)

    def restrict_http_port(self) -> None:
        self._consoles.has_public_port = True

    def use_domain(self, domain: str) -> None:
        self.restrict_http_port()
        if domain != self._hosts.domain:
            self._hosts = PublicHosts(domain, self._node.catalog, self._node.buckets.hosts)
            if self._router is not None:
                self._router.hosts = self._hosts
                self._router.service, self._router.sites.service = self._new_services()

    def _new_services(self) -> tuple[Service, Service]:
        s3, sites, instrument = self._services.s3, self._services.sites, self._services.instrument
        settings = replace(
            s3.settings,
            root_domain=self._hosts.domain,
            more_root_domains=(),
            public_endpoint=None,
            secure=True,
        )
        return (
            instrument(S3Service(replace(s3, settings=settings)), "api_s3"),
            instrument(SiteService(replace(sites, aliases_of=self._hosts.aliases_of)), "web"),
        )

    async def open(self, service: HttpsService) -> None:
        async def respond(request: web.BaseRequest) -> web.StreamResponse | None:
            return await self._plain_response(service, request)

        async def serve_plain(request: web.BaseRequest) -> web.StreamResponse:
            response = await respond(request)
            return not_found() if response is None else response

        self._consoles.public_response = respond
        self._consoles.refuses_internet = bool(service.settings and not service.console_host)
        self.forwarding.start(
            lambda: service.settings is not None and service.settings.router_ports
        )
        if self._https is None:
            self._https, self.https_error = await self._try_port(
                "bind_addr", self.https_error, lambda at: self._open_https(service, at)
            )
        if self._http is None and self._consoles.http_port not in self._consoles.ports.values():
            self._http, self.http_error = await self._try_port(
                "http_bind_addr",
                self.http_error,
                lambda at: open_port(serve_plain, at, request_log=self._consoles.request_log),
            )

    async def close(self, drain_seconds: float) -> None:
        self._consoles.public_response = None
        self._consoles.refuses_internet = False
        https, console, http = self._https, self._console_server, self._http
        self._https = self._console_server = self._http = self._router = None
        self.https_error = self.http_error = None
        await self.forwarding.stop()
        if https is not None:
            await https.stop(drain_seconds)
        if console is not None:
            # Not awaited if the domain is removed: the request to do so may be on this server.
            console.pre_shutdown()
            if drain_seconds:
                await console.shutdown(STOP_SECONDS)
        if http is not None:
            await http.stop()

    async def _try_port[T](
        self, setting: str, last_error: str | None, start: Callable[[str], Awaitable[T]]
    ) -> tuple[T | None, str | None]:
        """Return the listener on the address of a setting, or else the error."""
        address = str(getattr(self._config, setting))
        try:
            try:
                listener = await start(address)
            except CannotListen as error:
                if not isinstance(error.__cause__, PermissionError):
                    raise
                listener = await start(await self._privileged_socket(address, error))
        except CannotListen as error:
            message = said(
                t"The node {without_period(error.message):message}. Free or permit that port, or"
                t" change `{setting}` in the section [https] of the configuration."
            )
            if message != last_error:
                log.error("%s", message)
            return None, message
        log.info("The public names are served on %s", address)
        return listener, None

    async def _privileged_socket(self, address: str, denied: CannotListen) -> str:
        """Have the privileged service bind a port that the node may not. Raises CannotListen."""
        host, port = split_address(address)
        client = self._consoles.console.privileged
        path = SOCKET if client is None else client.path
        if port not in WEB_PORTS or host not in ("::", "0.0.0.0"):
            raise denied
        try:
            number = await asyncio.to_thread(request_bound_socket, path, host, port)
        except Refused as refused:
            if refused.code == "absent":
                raise denied from None
            raise CannotListen(
                said(t"can't listen on {address}: {refused.message:message}")
            ) from refused
        return f"{INHERITED_PREFIX}{number}"

    async def _open_https(self, service: HttpsService, address: str) -> HttpListener:
        async def serve_console(request: web.BaseRequest) -> web.StreamResponse:
            if host_of(request.headers.get("Host", "")) != service.console_host:
                return not_found()
            return await app.serve(self._consoles.console, request)

        def certificate(name: str | None) -> Certificate | None:
            self.probe.received(name or "")
            return service.store.for_host(name or self._hosts.domain)

        def server_for(transport: asyncio.BaseTransport) -> BoundedServer:
            name = requested_name(transport)
            return console if name is not None and name == service.console_host else server

        s3, config = self._services.s3, self._node.config
        logged = (config.log_requests, config.trusted_proxies)
        router = HostRouter(self._hosts, *self._new_services(), s3.clock, s3.entropy, *logged)
        server, console = HttpServer(router), AdminServer(serve_console, self._consoles.request_log)
        server.after_handshake = server_for
        listener = await listen(server, address, CertificatesByName(certificate))
        self._router, self._console_server = router, console
        return HttpListener(router, server, [listener])

    async def _plain_response(
        self, service: HttpsService, request: web.BaseRequest
    ) -> web.StreamResponse | None:
        """Answer a challenge or redirect a public name. Return None for other requests."""
        if request.path.startswith(CHALLENGE_PATH):
            token = request.path.removeprefix(CHALLENGE_PATH)
            self.probe.received(token)
            proof = await asyncio.to_thread(service.lego.challenge_response, token)
            if proof is None and is_challenge_token(token):
                proof = await self.peers.challenge_response(token)
            if proof is not None:
                return web.Response(body=proof, content_type="text/plain")
            return not_found()
        host = host_of(request.headers.get("Host", ""))
        if service.settings is None or not self._hosts.is_public(host):
            return None
        url = service.url(host)
        if url is None:
            response = web.Response(status=503, text="This name has no HTTPS certificate yet.\n")
        else:
            path = request.rel_url.raw_path_qs
            location = url + (path if path.startswith("/") and path.isascii() else "/")
            status = 301 if request.method in ("GET", "HEAD") else 308
            response = web.Response(status=status, headers={"Location": location})
        response.force_close()
        return response
