"""The ports on which browsers reach the console.

They may be open before there is a node, and stay so when it stops: somebody who sets a node up, or
looks why it does not start, never has to look for it elsewhere.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import AsyncIterator, Iterable
from functools import partial

from garage_lite.web.admin.service import open_port
from garage_lite.web.console.app import serve
from garage_lite.web.console.state.context import Console
from garage_lite.web.http.tls import Certificate

log = logging.getLogger("garage_lite.web.console.entrance")


class Entrance:
    """One for the process."""

    def __init__(self, console: Console) -> None:
        self.console = console
        self.ports: dict[str, int] = {}
        """The open TCP ports, by the address asked for."""

    @contextlib.asynccontextmanager
    async def opened(
        self, address: str, certificate: Certificate | None = None
    ) -> AsyncIterator[None]:
        """Listen there, unless it does already. Raises as `open_port`."""
        if address in self.ports:
            yield
            return
        port = await open_port(partial(serve, self.console), address, certificate)
        self.ports[address] = 0 if address.startswith("/") else port.port
        log.info("Admin API and console listen on %s", address)
        try:
            yield
        finally:
            del self.ports[address]
            await port.stop()

    @contextlib.asynccontextmanager
    async def all_opened(self, addresses: Iterable[str]) -> AsyncIterator[None]:
        """As `opened`, several."""
        async with contextlib.AsyncExitStack() as stop:
            for address in addresses:
                await stop.enter_async_context(self.opened(address))
            yield
