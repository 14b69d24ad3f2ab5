"""Requests a port mapping from the local router by PCP or NAT-PMP, and renews it before it
expires.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Final, TypeVar

from garage_lite.core.backoff import backoff
from garage_lite.core.errors import BadContent, Unavailable
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.discovery.port_mapping import (
    RESPONSE_BYTES_MAX,
    ROUTER_PORT,
    Mapping,
    OtherProtocol,
    has_lost_mappings,
    pcp_announce_request,
    pcp_request,
    pmp_address_request,
    pmp_request,
    read_pcp,
    read_pcp_epoch,
    read_pmp,
    read_pmp_address,
    read_pmp_epoch,
)

log = logging.getLogger(__name__)
T = TypeVar("T")

MAPPED_SECONDS: Final = 7200
FIRST_WAIT_SECONDS: Final = 0.25
"""Timeout of the first attempt. It doubles with each attempt (RFC 6886, section 3.1)."""
TRIES: Final = 5
CHECK_SECONDS: Final = 10.0
EPOCH_SECONDS: Final = 60.0
"""Interval between checks whether the router has restarted and lost the mapping."""
FIRST_RETRY_SECONDS: Final = 30.0
"""Delay after the first failure, which doubles up to RETRY_SECONDS. After a power cut, the router
often starts later than the node."""
RETRY_SECONDS: Final = 600.0


class NoRouter(Unavailable):
    """The router does not answer: it knows neither PCP nor NAT-PMP, or they are switched off."""


class _ResponseProtocol(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.received: asyncio.Queue[bytes] = asyncio.Queue(16)

    def datagram_received(self, data: bytes, addr: object) -> None:
        with contextlib.suppress(asyncio.QueueFull):
            self.received.put_nowait(data[:RESPONSE_BYTES_MAX])

    def error_received(self, exc: Exception) -> None:
        """Ignore the error, which a closed port causes. The next attempt decides the outcome."""


class Router:
    """A PCP and NAT-PMP client for one gateway."""

    def __init__(self, host: str, nonce: bytes, port: int = ROUTER_PORT) -> None:
        """Create a client.

        `nonce` is NONCE_BYTES random bytes. It must stay the same for as long as this node may want
        to change the mapping.
        """
        self._address, self._nonce = (host, port), nonce

    async def map(self, port: int, seconds: int = MAPPED_SECONDS, external: int = 0) -> Mapping:
        """Request a mapping of a TCP port for `seconds`, preferably to the port `external`.

        Raises NoRouter, RouterRefused.
        """
        loop = asyncio.get_running_loop()
        transport, protocol = await loop.create_datagram_endpoint(
            _ResponseProtocol, remote_addr=self._address
        )
        try:
            own_host = str(transport.get_extra_info("sockname")[0])
            request = pcp_request(own_host, port, seconds, self._nonce, external)
            try:
                return await self._request(
                    transport, protocol, request, lambda data: read_pcp(data, port, self._nonce)
                )
            except OtherProtocol:
                ask = pmp_request(port, seconds, external)
                mapping = await self._request(
                    transport, protocol, ask, lambda data: read_pmp(data, port)
                )
                host = await self._request(
                    transport, protocol, pmp_address_request(), read_pmp_address
                )
                return mapping._replace(host=host)
        finally:
            transport.close()

    async def external_address(self) -> str:
        """Ask for the external address by NAT-PMP, since PCP only tells it with a mapping.

        Raises NoRouter, RouterRefused.
        """
        transport, protocol = await asyncio.get_running_loop().create_datagram_endpoint(
            _ResponseProtocol, remote_addr=self._address
        )
        try:
            return await self._request(transport, protocol, pmp_address_request(), read_pmp_address)
        finally:
            transport.close()

    async def epoch(self, is_pcp: bool) -> int:
        """Ask for the seconds since the router last lost its mappings. Raises NoRouter."""
        transport, protocol = await asyncio.get_running_loop().create_datagram_endpoint(
            _ResponseProtocol, remote_addr=self._address
        )
        try:
            if is_pcp:
                request = pcp_announce_request(str(transport.get_extra_info("sockname")[0]))
                return await self._request(transport, protocol, request, read_pcp_epoch)
            return await self._request(transport, protocol, pmp_address_request(), read_pmp_epoch)
        finally:
            transport.close()

    async def _request(
        self,
        transport: asyncio.DatagramTransport,
        protocol: _ResponseProtocol,
        request: bytes,
        read: Callable[[bytes], T],
    ) -> T:
        """Send a request with retries and return the first valid response.

        Raises NoRouter, RouterRefused, OtherProtocol.
        """
        for attempt in range(TRIES):
            transport.sendto(request)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(FIRST_WAIT_SECONDS * 2**attempt):
                    while True:
                        data = await protocol.received.get()
                        try:
                            return read(data)
                        except OtherProtocol:
                            raise
                        except BadContent as error:
                            log.debug("from the router: %s", error.message)
        raise NoRouter


class PortMapper:
    """A task that keeps a port mapped for as long as that is wanted."""

    def __init__(
        self,
        router: Callable[[], Router | None],
        port: Callable[[], int | None],
        announce: Callable[[TcpAddress | None], None] | None = None,
    ) -> None:
        """Create the task. `router` returns the network's current router, and `port` the port to
        map.

        `announce` is called with the external address after each request. If it is given, a renewal
        asks for the external port that was announced last, instead of the number of `port`.
        """
        self._router, self._port, self._announce = router, port, announce
        self._lock = asyncio.Lock()
        """Keeps a renewal from overtaking a deletion."""
        self._external_port = 0
        self._granted = self._checked = 0.0
        """Times of the last grant and of the last check of the epoch."""
        self._failures = 0
        self._task: asyncio.Task[None] | None = None
        self._due = 0.0
        """Time of the next request, on the event loop's clock."""
        self.mapping: Mapping | None = None
        """The current mapping, if any."""

    def start(
        self, wanted: Callable[[], bool], warning: str = "The router does not let other nodes in"
    ) -> None:
        """Request the mapping and renew it before it expires, for as long as `wanted()` is true.
        A failure is logged with `warning`."""
        self._task = asyncio.create_task(self._renew_forever(wanted, warning))

    async def stop(self) -> None:
        """Stop renewing. The mapping is left to expire, since the node may restart before then."""
        await cancel_and_wait(self._task)

    async def open(self) -> Mapping:
        """Request the mapping now. Raises Unavailable."""
        async with self._lock:
            try:
                mapping = await self._map(MAPPED_SECONDS)
            except Unavailable:
                self._set(None)
                raise
            self._granted = self._checked = asyncio.get_running_loop().time()
            self._due = self._granted + mapping.seconds / 2
            self._failures = 0
            self._set(mapping)
            return mapping

    async def close(self) -> None:
        """Ask the router to delete the mapping, ignoring failures."""
        async with self._lock:
            if self.mapping is not None:
                self._set(None)
                with contextlib.suppress(Unavailable):
                    await self._map(0)

    async def _map(self, seconds: int) -> Mapping:
        router, port = await asyncio.to_thread(self._router), self._port()
        if router is None or port is None:
            raise NoRouter("This network has no router that could be asked.")
        try:
            return await router.map(port, seconds, self._external_port)
        except OSError as error:
            raise NoRouter(f"The router can't be asked: {error.strerror}.") from error

    def _set(self, mapping: Mapping | None) -> None:
        self.mapping = mapping
        if self._announce is not None:
            if mapping is not None:
                self._external_port = mapping.port
            self._announce(None if mapping is None else mapping.address)

    async def _is_lost(self) -> bool:
        """Return whether the router reports that it has lost the mapping. Asks it at most once in
        EPOCH_SECONDS."""
        mapping, granted, loop = self.mapping, self._granted, asyncio.get_running_loop()
        if mapping is None or loop.time() - self._checked < EPOCH_SECONDS:
            return False
        self._checked = loop.time()
        router = await asyncio.to_thread(self._router)
        if router is None:
            return False
        try:
            epoch = await router.epoch(mapping.is_pcp)
        except (Unavailable, OSError) as error:
            log.debug("the router does not report its epoch: %s", error)
            return False
        is_current = self.mapping is mapping
        return is_current and has_lost_mappings(mapping.epoch, epoch, loop.time() - granted)

    async def _renew_forever(self, wanted: Callable[[], bool], warning: str) -> None:
        loop = asyncio.get_running_loop()
        while True:
            if wanted() and (loop.time() >= self._due or await self._is_lost()):
                try:
                    await self.open()
                except Unavailable as error:
                    log.warning("%s: %s", warning, error.message)
                    self._failures += 1
                    pause = backoff(self._failures, FIRST_RETRY_SECONDS, RETRY_SECONDS)
                    self._due = loop.time() + pause
            await asyncio.sleep(CHECK_SECONDS)
