"""Asks a router by UPnP to forward a port or to open an IPv6 pinhole, with the program upnpc.

upnpc runs without a shell, and with an environment that has only PATH. It searches on the router's
interface alone. For IPv4, only the default gateway's own answer counts.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final

from garage_lite.core.errors import Unavailable
from garage_lite.core.net.lan.port_mapping import NoRouter
from garage_lite.core.net.programs import run_program
from garage_lite.core.text.message import coded
from garage_lite.core.wire.discovery import upnp
from garage_lite.core.wire.discovery.port_mapping import UPNP, Mapping

RUN_SECONDS: Final = 12.0
"""Limit of one run. A search that nothing answers takes 8 seconds."""
DESCRIPTION: Final = "Garage Lite"


class Upnpc:
    """Runs upnpc for one router, whose URL it searches for once and then remembers."""

    def __init__(self, path: str, search: Sequence[str], host: str | None) -> None:
        """`path` is the value of PATH. `search` are the options that choose the interface. `host`
        is the only address from which an answer counts, if that is known."""
        self._path, self._search, self._host = path, search, host
        self._url: str | None = None

    async def run(self, *words: str) -> str:
        """Run one command and return its output. Raises NoRouter."""
        if self._url is not None:
            url, self._url = self._url, None
            output = await self._execute("-u", url, "-i", *words)
            if "Local LAN ip address" in output:
                self._url = url
                return output
        # Many routers listen on another port after each restart.
        self._url = upnp.description_url(await self._execute(*self._search, "-P"), self._host)
        if self._url is None:
            raise NoRouter(
                coded(
                    "router.silent",
                    "The router does not answer by PCP, NAT-PMP or UPnP. Turn one of them on in"
                    " its settings, or forward the port there yourself.",
                )
            )
        # Without -i, upnpc 2.2 refuses a router whose own external address is private.
        return await self._execute("-u", self._url, "-i", *words)

    async def _execute(self, *words: str) -> str:
        try:
            return (await run_program(["upnpc", *words], {"PATH": self._path}, "/", RUN_SECONDS))[1]
        except TimeoutError as error:
            raise NoRouter(upnp.refusal(None).message) from error
        except OSError as error:
            raise NoRouter(
                coded(
                    "router.no_upnpc",
                    t"The router does not answer by PCP or NAT-PMP, and UPnP needs the program"
                    t" upnpc, which can't be run ({error.strerror or str(error):message}). On"
                    t" Debian: apt install miniupnpc",
                    names="reason",
                )
            ) from error


class UpnpForwarding:
    """The IPv4 port mappings of this machine on one router."""

    def __init__(self, upnpc: Upnpc, own_host: str, spare_ports: Sequence[int]) -> None:
        """`spare_ports` are the external ports to try if a port's own number is taken."""
        self._upnpc, self._own_host, self._spare_ports = upnpc, own_host, spare_ports
        self._external: dict[int, int] = {}

    async def map(self, port: int, seconds: int) -> Mapping:
        """Add or renew a mapping. Raises NoRouter, RouterRefused."""
        # A privileged port is of use only under its own number.
        spare = self._spare_ports if port >= 1024 else ()
        for external in dict.fromkeys((self._external.get(port, port), port, *spare)):
            output = await self._add(port, external, seconds)
            if upnp.is_mapped(output):
                self._external[port] = external
                return Mapping(upnp.external_address(output), external, seconds, protocol=UPNP)
            if upnp.error_code(output) != upnp.PORT_TAKEN:
                break
        raise upnp.mapping_refusal(output)

    async def _add(self, port: int, external: int, seconds: int) -> str:
        add = ("-e", DESCRIPTION, "-a", self._own_host, str(port), str(external), "TCP")
        output = await self._upnpc.run(*add, str(seconds))
        if upnp.error_code(output) == upnp.PORT_TAKEN and await self._remove_own(port, external):
            # Some routers take a renewal for a conflict.
            output = await self._upnpc.run(*add, str(seconds))
        if upnp.error_code(output) == upnp.ONLY_PERMANENT:
            output = await self._upnpc.run(*add, "0")
        return output

    async def _remove_own(self, port: int, external: int) -> bool:
        """Delete a mapping if it leads to this machine's port, and return whether it did."""
        is_own = upnp.lists_mapping(await self._upnpc.run("-l"), external, self._own_host, port)
        if is_own:
            await self._upnpc.run("-d", str(external), "TCP")
        return is_own

    async def unmap(self, port: int) -> None:
        """Raises NoRouter."""
        if (external := self._external.pop(port, None)) is not None:
            await self._upnpc.run("-d", str(external), "TCP")

    async def external_address(self) -> str | None:
        with contextlib.suppress(Unavailable):
            return upnp.external_address(await self._upnpc.run("-s"))
        return None


class UpnpPinholes:
    """The openings for one IPv6 address in the firewall of one router."""

    def __init__(self, upnpc: Upnpc, own_host: str) -> None:
        self._upnpc, self._own_host = upnpc, own_host
        self._ids: dict[int, str] = {}

    async def map(self, port: int, seconds: int) -> Mapping:
        """Add or renew a pinhole. Raises NoRouter, RouterRefused."""
        any_source = ("", "0")
        target = (self._own_host, str(port), "TCP")
        output = await self._upnpc.run("-A", *any_source, *target, str(seconds))
        if (found := upnp.pinhole_id(output)) is None:
            raise upnp.refusal(upnp.error_code(output))
        self._ids[port] = found
        return Mapping(self._own_host, port, seconds, protocol=UPNP)

    async def unmap(self, port: int) -> None:
        """Raises NoRouter."""
        if (found := self._ids.pop(port, None)) is not None:
            await self._upnpc.run("-D", found)

    async def external_address(self) -> str | None:
        return self._own_host
