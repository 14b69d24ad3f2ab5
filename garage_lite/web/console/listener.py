"""The ports on which browsers reach the console.

They can be open before the node starts and stay open after it stops. The owner therefore uses the
same address to set up a node and to find out why it does not start.

Once a domain has been set, the router may forward port 80 to this node. From then on that port
shows the console and the Admin API only to the local network, whatever the Host header says. While
the domain is set and the console is not public, the other ports refuse public addresses too, since
the domain may lead straight to them, as it does with IPv6.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from functools import cached_property
from typing import Final

from aiohttp import web

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.interfaces import home_network
from garage_lite.core.home_network import HomeNetwork, Reach, is_shared_address
from garage_lite.core.wire.address import url_of
from garage_lite.web.admin.request_log import RequestLog
from garage_lite.web.admin.service import open_port
from garage_lite.web.console.app import is_drive_request, serve
from garage_lite.web.console.state.context import Console
from garage_lite.web.console.state.network import is_from_home, read_network
from garage_lite.web.http.tls import Certificate

log = logging.getLogger(__name__)

HTTPS_DIRECTORY: Final = "https"
"""The folder with the domain's settings and certificates, next to the console's account."""

_NOT_PUBLIC: Final = (
    "The console is not available from the internet. To publish it, run "
    "`garage-lite domain set --public-console on` on the box."
)
PublicResponse = Callable[[web.BaseRequest], Awaitable[web.StreamResponse | None]]


def not_found(text: str = "Not found.") -> web.Response:
    """Return the response to a client that may not see the console."""
    response = web.Response(status=404, text=f"{text}\n")
    response.force_close()
    return response


class ConsoleListeners:
    """The console's listeners. Each process has one instance."""

    def __init__(self, console: Console) -> None:
        self.console = console
        self.ports: dict[str, int] = {}
        """The open TCP ports, by requested address."""
        self.unavailable: set[str] = set()
        """The optional addresses that an appliance could not open when it started."""
        self._schemes: dict[str, str] = {}
        self._files = LocalFiles()
        self.http_port = 80
        """The port that the internet reaches if this node has a domain."""
        self.has_public_port = self._files.exists(f"{console.account.directory}/{HTTPS_DIRECTORY}")
        """Whether a domain has ever been set, or checked for HTTP-01."""
        self.refuses_internet = False
        """Whether a domain is set and the console is not public."""
        self.public_response: PublicResponse | None = None
        """Answers the domain's requests on `http_port`, and returns None for others."""
        console.home_urls = self.home_urls

    @cached_property
    def request_log(self) -> RequestLog:
        return RequestLog(self.console.clock, self.console.entropy)

    def url(self) -> str | None:
        """Return the console's address on the local network, if it has a TCP port. It blocks."""
        return next(iter(self._urls([*home_network(self._files).hosts[:1], "localhost"])), None)

    def home_urls(self) -> list[str]:
        """Return the addresses that a refusal suggests: the node's name, its address at home and
        its address in the VPN. A stranger learns no public address from them. It blocks."""
        network, mdns = home_network(self._files), self.console.mdns
        private = [host for host in network.hosts[:1] if HomeNetwork().reach(host) is Reach.HOME]
        hosts = [mdns and mdns.host, *private, *network.vpn_hosts[:1]]
        # A port that the router may forward refuses some clients that the others accept.
        avoided = self.http_port if self.has_public_port else None
        return self._urls([host for host in hosts if host] or ["localhost"], avoided)

    def _urls(self, hosts: list[str], avoided: int | None = None) -> list[str]:
        """Return the URLs of the lowest port at those of `hosts` on which it listens."""
        ports = [(port == avoided, port, at) for at, port in list(self.ports.items()) if port]
        if not ports:
            return []
        _, port, address = min(ports)
        bound = address.rpartition(":")[0].strip("[]")
        if bound not in ("", "::", "0.0.0.0"):
            hosts = [bound]
        return [url_of(host, port, self._schemes[address]) for host in dict.fromkeys(hosts)]

    async def _serve(self, request: web.BaseRequest) -> web.StreamResponse:
        if self.has_public_port or self.public_response is not None:
            own = request.get_extra_info("sockname")
            if own is None:  # the client has gone
                return not_found()
            host, port = own[:2] if isinstance(own, tuple) else ("", None)
            if port == self.http_port:
                respond = self.public_response
                if respond is not None and (response := await respond(request)) is not None:
                    return response
                if self.has_public_port and not await is_from_home(
                    self._files, request, router=False
                ):
                    return await self._refusal(request, "Not found.")
            elif self.refuses_internet and await self._is_outside(request.remote, host):
                return await self._refusal(request, _NOT_PUBLIC)
        return await serve(self.console, request)

    async def _is_outside(self, client: str | None, own: str) -> bool:
        """Return whether a connection comes straight from the internet."""
        if not client or is_shared_address(client):
            return False
        return not (await read_network(self._files)).includes(client, own)

    async def _refusal(self, request: web.BaseRequest, text: str) -> web.Response:
        urls = await asyncio.to_thread(self.home_urls)
        response = not_found(f"{text} At home, open {' or '.join(urls)}")
        if is_drive_request(request):
            response.set_status(403)  # A drive would take 404 for a deleted file.
        return response

    @contextlib.asynccontextmanager
    async def listen(
        self, address: str, certificate: Certificate | None = None
    ) -> AsyncIterator[None]:
        """Listen on `address` for the duration of the block, unless it is already open. Raises the
        errors of `open_port`."""
        if address in self.ports:
            yield
            return
        port = await open_port(self._serve, address, certificate, self.request_log)
        self.ports[address] = 0 if address.startswith("/") else port.port
        self._schemes[address] = "http" if certificate is None else "https"
        log.info("Admin API and console listen on %s", address)
        try:
            yield
        finally:
            del self.ports[address]
            await port.stop()

    @contextlib.asynccontextmanager
    async def listen_all(self, addresses: Iterable[str]) -> AsyncIterator[None]:
        """Like `listen`, for several addresses."""
        async with contextlib.AsyncExitStack() as stop:
            for address in addresses:
                await stop.enter_async_context(self.listen(address))
            yield
