"""Requests a port mapping from the local router by PCP or NAT-PMP, and renews it before it
expires. routers.py adds UPnP.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
from collections.abc import Callable
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.core.errors import BadContent, Unavailable
from garage_lite.core.net.rpc.sockets import datagram_socket
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.text.message import said
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.discovery.port_mapping import (
    PCP,
    RESPONSE_BYTES_MAX,
    ROUTER_PORT,
    UPNP,
    Mapping,
    OtherProtocol,
    RouterRefused,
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

MAPPED_SECONDS: Final = 7200
FIRST_WAIT_SECONDS: Final = 0.25
"""Timeout of the first attempt. It doubles with each attempt (RFC 6886, section 3.1)."""
TRIES: Final = 5
CHECK_SECONDS: Final = 10.0
EPOCH_SECONDS: Final = 60.0
"""Interval between checks whether the router has restarted and lost the mapping."""
UPNP_RENEWAL_SECONDS: Final = 300.0
"""UPnP has no epoch, so only a renewal shows that the router has restarted or has a new address."""
FIRST_RETRY_SECONDS: Final = 30.0
"""Delay after the first failure, which doubles up to RETRY_SECONDS. After a power cut, the router
often starts later than the node."""
RETRY_SECONDS: Final = 600.0


class NoRouter(Unavailable):
    """The router does not answer: it knows none of the protocols, or they are switched off."""


class _ResponseProtocol(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.received: asyncio.Queue[bytes | None] = asyncio.Queue(16)
        """None stands for a closed port."""

    def datagram_received(self, data: bytes, addr: object) -> None:
        with contextlib.suppress(asyncio.QueueFull):
            self.received.put_nowait(data[:RESPONSE_BYTES_MAX])

    def error_received(self, exc: Exception) -> None:
        if isinstance(exc, OSError) and exc.errno == errno.ECONNREFUSED:
            with contextlib.suppress(asyncio.QueueFull):
                self.received.put_nowait(None)


class Router:
    """A PCP and NAT-PMP client for one gateway."""

    def __init__(
        self, host: str, nonce: bytes, port: int = ROUTER_PORT, own_host: str | None = None
    ) -> None:
        """Create a client.

        `nonce` is NONCE_BYTES random bytes. It must stay the same for as long as this node may want
        to change the mapping. `own_host` is the address to send from, and thus to map.
        """
        self._address, self._nonce = (host, port), nonce
        self._own = None if own_host is None else (own_host, 0)

    async def _connect(self) -> tuple[asyncio.DatagramTransport, _ResponseProtocol]:
        return await asyncio.get_running_loop().create_datagram_endpoint(
            _ResponseProtocol, sock=datagram_socket(self._address, self._own)
        )

    async def map(self, port: int, seconds: int = MAPPED_SECONDS, external: int = 0) -> Mapping:
        """Request a mapping of a TCP port for `seconds`, preferably to the port `external`.

        Raises NoRouter, RouterRefused.
        """
        transport, protocol = await self._connect()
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
        transport, protocol = await self._connect()
        try:
            return await self._request(transport, protocol, pmp_address_request(), read_pmp_address)
        finally:
            transport.close()

    async def epoch(self, is_pcp: bool) -> int:
        """Ask for the seconds since the router last lost its mappings. Raises NoRouter."""
        transport, protocol = await self._connect()
        try:
            if is_pcp:
                request = pcp_announce_request(str(transport.get_extra_info("sockname")[0]))
                return await self._request(transport, protocol, request, read_pcp_epoch)
            return await self._request(transport, protocol, pmp_address_request(), read_pmp_epoch)
        finally:
            transport.close()

    async def _request[T](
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
                        if data is None:
                            raise NoRouter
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
        self._granted_by: Router | None = None
        self._failures = 0
        self._task: asyncio.Task[None] | None = None
        self._due = 0.0
        """Time of the next request, on the event loop's clock."""
        self.mapping: Mapping | None = None
        """The current mapping, if any."""
        self.error: str | None = None
        """Why the last request failed."""
        self._unmapped_since: float | None = None

    def unmapped_seconds(self) -> float | None:
        """Return for how long a wanted mapping has been missing, or None if none is."""
        if self.mapping is not None or self._unmapped_since is None:
            return None
        return asyncio.get_running_loop().time() - self._unmapped_since

    def start(
        self,
        wanted: Callable[[], bool],
        warning: str | None = "The router does not let other nodes in",
    ) -> None:
        """Request the mapping and renew it before it expires, for as long as `wanted()` is true.
        A new kind of failure is logged with `warning`, if that is given."""
        self._task = asyncio.create_task(self._renew_forever(wanted, warning))

    async def stop(self) -> None:
        """Stop renewing. The mapping is left to expire, since the node may restart before then."""
        await cancel_and_wait(self._task)

    async def open(self) -> Mapping:
        """Request the mapping now. Raises Unavailable."""
        async with self._lock:
            try:
                mapping = await self._map(MAPPED_SECONDS)
            except Unavailable as error:
                self.error = error.message
                self._set(None)
                raise
            self._granted = self._checked = asyncio.get_running_loop().time()
            seconds = min(mapping.seconds, MAPPED_SECONDS)  # A router may claim any lifetime.
            renewal = UPNP_RENEWAL_SECONDS if mapping.protocol == UPNP else seconds / 2
            self._due = self._granted + renewal
            self._failures, self.error, self._unmapped_since = 0, None, None
            self._set(mapping)
            return mapping

    async def close(self) -> None:
        """Ask the router to delete the mapping. A failure is only logged."""
        async with self._lock:
            self._unmapped_since = None
            if self.mapping is not None:
                self._set(None)
                try:
                    await self._delete()
                except Unavailable as error:
                    log.warning("The port stays open until its mapping expires: %s", error.message)

    async def _delete(self) -> None:
        try:
            await self._map(0)
        except RouterRefused:
            # miniupnpd 2.3.1 refuses to delete a PCP pinhole, but shortens it to two minutes.
            await self._map(1)

    async def _map(self, seconds: int) -> Mapping:
        router, port = await asyncio.to_thread(self._router), self._port()
        if router is None or port is None:
            raise NoRouter("This network has no router that could be asked.")
        self._granted_by = router
        try:
            return await router.map(port, seconds, self._external_port)
        except OSError as error:
            raise NoRouter(said(t"The router can't be asked: {error.strerror:message}.")) from error

    def _set(self, mapping: Mapping | None) -> None:
        self.mapping = mapping
        if self._announce is not None:
            if mapping is not None:
                self._external_port = mapping.port
            self._announce(None if mapping is None else mapping.address)

    async def _is_lost(self) -> bool:
        """Return whether the network has changed, or the router reports that it has lost the
        mapping. Checks at most once in EPOCH_SECONDS."""
        mapping, granted, loop = self.mapping, self._granted, asyncio.get_running_loop()
        if mapping is None or loop.time() - self._checked < EPOCH_SECONDS:
            return False
        self._checked = loop.time()
        router = await asyncio.to_thread(self._router)
        if router is None or router is not self._granted_by or mapping.protocol == UPNP:
            return router not in (None, self._granted_by) and self.mapping is mapping
        try:
            epoch = await router.epoch(mapping.protocol == PCP)
        except (Unavailable, OSError) as error:
            log.debug("the router does not report its epoch: %s", error)
            return False
        is_current = self.mapping is mapping
        return is_current and has_lost_mappings(mapping.epoch, epoch, loop.time() - granted)

    async def _renew_forever(self, wanted: Callable[[], bool], warning: str | None) -> None:
        loop = asyncio.get_running_loop()
        while True:
            before = self.error
            try:
                if not wanted():
                    self._unmapped_since = None
                elif loop.time() >= self._due or await self._is_lost():
                    if self._unmapped_since is None:
                        self._unmapped_since = loop.time()
                    await self.open()
            except Exception as error:
                if not isinstance(error, Unavailable):
                    log.exception("The request to the router failed")
                    self.error = "An internal error occurred. See the node's log for details."
                    self._set(None)
                elif warning is not None and error.message != before:
                    log.warning("%s: %s", warning, error.message)
                self._failures += 1
                pause = backoff(self._failures, FIRST_RETRY_SECONDS, RETRY_SECONDS)
                self._due = loop.time() + pause
            await asyncio.sleep(CHECK_SECONDS)


class RouterPort:
    """One port of the node on its router: a mapping for IPv4, and a pinhole for IPv6."""

    def __init__(self, ipv4: PortMapper, ipv6: PortMapper) -> None:
        self.ipv4, self.ipv6 = ipv4, ipv6

    def start(self, wanted: Callable[[], bool]) -> None:
        self.ipv4.start(wanted)
        self.ipv6.start(wanted, warning=None)  # most networks have no IPv6 or no pinholes

    async def stop(self) -> None:
        await self.ipv4.stop()
        await self.ipv6.stop()

    def outage(self) -> tuple[float, str] | None:
        """Return for how many seconds the port has been closed although it is wanted, and why. A
        pinhole alone is enough, because many homes have no public IPv4 address."""
        seconds = self.ipv4.unmapped_seconds()
        return None if seconds is None or self.ipv6.mapping else (seconds, self.ipv4.error or "")

    async def open(self) -> None:
        """Request both now. Raises Unavailable, with the reason for IPv4, if both fail."""
        results = await asyncio.gather(self.ipv4.open(), self.ipv6.open(), return_exceptions=True)
        is_open = any(isinstance(each, Mapping) for each in results)
        for each in results:
            if isinstance(each, BaseException) and not (is_open and isinstance(each, Unavailable)):
                raise each

    async def close(self) -> None:
        await asyncio.gather(self.ipv4.close(), self.ipv6.close())
