"""The ports on which browsers reach the console.

They can be open before the node starts and stay open after it stops. The owner therefore uses the
same address to set up a node and to find out why it does not start.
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


class ConsoleListeners:
    """The console's listeners. Each process has one instance."""

    def __init__(self, console: Console) -> None:
        self.console = console
        self.ports: dict[str, int] = {}
        """The open TCP ports, by requested address."""

    @contextlib.asynccontextmanager
    async def listen(
        self, address: str, certificate: Certificate | None = None
    ) -> AsyncIterator[None]:
        """Listen on `address` for the duration of the block, unless it is already open. Raises the
        errors of `open_port`."""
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
    async def listen_all(self, addresses: Iterable[str]) -> AsyncIterator[None]:
        """Like `listen`, for several addresses."""
        async with contextlib.AsyncExitStack() as stop:
            for address in addresses:
                await stop.enter_async_context(self.listen(address))
            yield
