"""Asks the home router for its address, and to forward the web ports."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from garage_lite.core.errors import Unavailable
from garage_lite.core.net.lan.port_mapping import PortMapper, Router
from garage_lite.core.text.message import said
from garage_lite.core.wire.discovery.port_mapping import RouterRefused

ADDRESS_SECONDS: Final = 2.0
"""Most routers never answer, and the check should not wait long for them."""


class WebPortForwarding:
    def __init__(self, router: Callable[[], Router | None], ports: Sequence[int]) -> None:
        """`ports` is empty if the node's ports differ from the public ones, since a mapping keeps
        the port number."""
        self._router = router
        self._mappers = {port: PortMapper(router, partial(int, port)) for port in ports}
        self._is_started = False

    @property
    def is_possible(self) -> bool:
        return bool(self._mappers)

    def start(self, wanted: Callable[[], bool]) -> None:
        """Renew the mappings whenever `wanted()` is true. A second call does nothing."""
        if not self._is_started:
            self._is_started = True
            for port, mapper in self._mappers.items():
                mapper.start(wanted, said(t"The router does not forward port {port}"))

    async def stop(self) -> None:
        self._is_started = False
        for mapper in self._mappers.values():
            await mapper.stop()

    async def open(self) -> None:
        """Request all mappings now. Raises Unavailable, and then keeps none of them."""
        try:
            for port, mapper in self._mappers.items():
                if (await mapper.open()).port != port:
                    raise RouterRefused(
                        said(
                            t"The router does not forward port {port}: it is reserved, or"
                            t" forwarded to another device. Forward it in the router's own"
                            t" settings."
                        )
                    )
        except Unavailable:
            await self.close()
            raise

    async def close(self) -> None:
        await asyncio.gather(*(mapper.close() for mapper in self._mappers.values()))

    async def external_address(self) -> str | None:
        """Return the router's external IPv4 address, or None if it does not tell it."""
        router = await asyncio.to_thread(self._router)
        if router is None:
            return None
        try:
            async with asyncio.timeout(ADDRESS_SECONDS):
                address = await router.external_address()
        except Unavailable, OSError:
            mappings = (mapper.mapping for mapper in self._mappers.values())
            return next((each.host for each in mappings if each is not None), None)
        return None if address == "0.0.0.0" else address
