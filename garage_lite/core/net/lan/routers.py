"""Finds the network's router, and asks it by PCP or NAT-PMP first and by UPnP if they fail."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from garage_lite.core.disk.fs.interfaces import gateway, ipv6_gateway, stable_hosts
from garage_lite.core.errors import Unavailable
from garage_lite.core.net.lan.port_mapping import MAPPED_SECONDS, NoRouter, Router
from garage_lite.core.net.lan.upnp import Upnpc, UpnpForwarding, UpnpPinholes
from garage_lite.core.net.rpc.sockets import source_address
from garage_lite.core.ports import Files
from garage_lite.core.wire.discovery.port_mapping import (
    ROUTER_PORT,
    Mapping,
    RouterRefused,
    mapping_nonce,
)
from garage_lite.core.wire.discovery.reachability import public_ipv6

SPARE_PORTS: Final = 3
UPNP_SECONDS: Final = 30.0
"""Limit of all runs of upnpc for one request."""
ADDRESS_SECONDS: Final = 2.0
"""How long to wait for an answer by NAT-PMP before asking for the address by UPnP."""


class UpnpRouter(Router):
    """A router that is also asked by UPnP. A port keeps the protocol that mapped it."""

    def __init__(
        self,
        host: str,
        nonce: bytes,
        upnp: UpnpForwarding | UpnpPinholes,
        port: int = ROUTER_PORT,
        own_host: str | None = None,
    ) -> None:
        super().__init__(host, nonce, port, own_host)
        self._upnp = upnp
        self._by_upnp: set[int] = set()

    async def map(self, port: int, seconds: int = MAPPED_SECONDS, external: int = 0) -> Mapping:
        refusal = None
        if port not in self._by_upnp and not seconds:
            return await super().map(port, seconds, external)
        if port not in self._by_upnp:
            try:
                return await super().map(port, seconds, external)
            except RouterRefused as error:
                refusal = error
            except NoRouter:
                pass
        self._by_upnp.discard(port)
        try:
            mapping = await self._map_by_upnp(port, seconds)
        except NoRouter as error:
            raise refusal or error from None
        if seconds:
            self._by_upnp.add(port)
        return mapping

    async def _map_by_upnp(self, port: int, seconds: int) -> Mapping:
        try:
            async with asyncio.timeout(UPNP_SECONDS):
                if seconds:
                    return await self._upnp.map(port, seconds)
                await self._upnp.unmap(port)
                return Mapping(None, 0, 0)
        except TimeoutError as error:
            raise NoRouter from error

    async def find_external_address(self) -> str | None:
        """Return the router's external address, or None if no protocol tells it."""
        with contextlib.suppress(Unavailable, OSError):
            async with asyncio.timeout(ADDRESS_SECONDS):
                return await self.external_address()
        return await self._upnp.external_address()


class Routers:
    """The routers of the default routes. Each stays the same object until its address or this
    machine's changes. The methods block."""

    def __init__(self, files: Files, secret: bytes, path: str) -> None:
        """`secret` is the node's secret key, and `path` the value of PATH."""
        self._files, self._secret, self._path = files, secret, path
        self._known: dict[int, tuple[tuple[str, str], UpnpRouter]] = {}

    def ipv4(self) -> UpnpRouter | None:
        host = gateway(self._files)
        own = None if host is None else source_address(host)
        if host is None or own is None:
            return None
        nonce = mapping_nonce(self._secret, host)
        # The same spare ports after a restart find the mapping that the router still has.
        first = 20_000 + int.from_bytes(mapping_nonce(self._secret, "spare ports"), "big") % 10_000
        upnpc = Upnpc(self._path, ("-m", own), host)
        forwarding = UpnpForwarding(upnpc, own, range(first, first + SPARE_PORTS))
        return self._keep(4, (host, own), UpnpRouter(host, nonce, forwarding))

    def ipv6(self) -> UpnpRouter | None:
        """Return the firewall in front of this machine's public IPv6 address, if it has one."""
        route, own = ipv6_gateway(self._files), public_ipv6(stable_hosts(self._files))
        if route is None or own is None:
            return None
        host, interface = route
        nonce = mapping_nonce(self._secret, host)
        pinholes = UpnpPinholes(Upnpc(self._path, ("-6", "-m", interface), None), own)
        scoped = f"{host}%{interface}" if host.startswith("fe80:") else host
        return self._keep(6, (scoped, own), UpnpRouter(scoped, nonce, pinholes, own_host=own))

    def _keep(self, version: int, hosts: tuple[str, str], new: UpnpRouter) -> UpnpRouter:
        if version not in self._known or self._known[version][0] != hosts:
            self._known[version] = hosts, new
        return self._known[version][1]
