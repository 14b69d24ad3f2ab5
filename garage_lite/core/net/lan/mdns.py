"""Multicast DNS on the machine's networks: announces this node and discovers others.

`core/wire/discovery/mdns.py` builds and interprets the messages. Other local programs, such as
Avahi, may use mDNS too, so the port is shared. Their records are not treated as name conflicts,
even though they may list addresses that this node does not announce, or not yet.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from garage_lite.core.net.rpc.sockets import MulticastSocket, multicast_socket, scoped_host
from garage_lite.core.ports import Clock
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.wire.discovery.dns import BadMessage, DnsMessage, decode, encode
from garage_lite.core.wire.discovery.mdns import Announcer, Neighbour, Neighbours, ServiceInfo

log = logging.getLogger(__name__)

GROUP: Final = "224.0.0.251"
IPV6_GROUP: Final = "ff02::fb"
PORT: Final = 5353
LOOPBACK: Final = "127.0.0.1"
TICK_SECONDS: Final = 0.25
REFRESH_MS: Final = 15_000
"""Interval between checks of the machine's addresses, which may change."""
QUERY_MS: Final = 20_000
"""Interval between queries for other nodes, while the list is in use."""
CONFLICTS_MAX: Final = 16
"""Maximum number of conflicting claims recorded per tick. More would add no information."""
BROWSE_MS: Final = 60_000
"""How long the list is kept up to date after it was last read."""


class MdnsResponder:
    """The process's mDNS responder and browser."""

    def __init__(
        self,
        wanted: str,
        offer: Callable[[], ServiceInfo],
        clock: Clock,
        port: int = PORT,
    ) -> None:
        """Create the responder.

        `wanted` is the host name to claim. `offer` returns the current description of this node and
        may read files.
        """
        self._offer, self._clock, self._port = offer, clock, port
        self.wanted = wanted
        self._neighbours = Neighbours()
        self._announcer: Announcer | None = None
        self._sockets: dict[str, tuple[MulticastSocket, asyncio.DatagramTransport]] = {}
        """By multicast group."""
        self._task: asyncio.Task[None] | None = None
        self._conflicts: list[tuple[str, DnsMessage]] = []
        """Source address and message of each claim to this node's name. The source may be a new
        address of this machine."""
        self._is_stale = False
        self._listed_ms = self._queried_ms = -BROWSE_MS

    @property
    def host(self) -> str | None:
        """The name under which this node is announced, such as `garage.local`, or None if it has
        none."""
        return None if self._announcer is None else ".".join(self._announcer.host)

    async def start(self) -> None:
        """Start the responder. Without a usable network it stays silent and retries
        periodically."""
        self._task = asyncio.create_task(self._run())

    async def stop(self) -> None:
        """Send goodbye records and stop."""
        await cancel_and_wait(self._task)
        if self._announcer is not None:
            self._send(self._announcer.goodbye())
        for _, transport in self._sockets.values():
            transport.close()

    def neighbours(self) -> list[Neighbour]:
        """Return the nodes seen on the local network, including this one.

        The first call starts the queries, and the results are available about a second later.
        """
        now_ms = self._clock.monotonic_ms()
        self._listed_ms = now_ms
        return self._neighbours.now(now_ms)

    def refresh_soon(self) -> None:
        """Announce a change of this node's description at the next tick."""
        self._is_stale = True

    async def _run(self) -> None:
        refreshed_ms = -REFRESH_MS
        while True:
            now_ms = self._clock.monotonic_ms()
            if self._conflicts or self._is_stale or now_ms - refreshed_ms >= REFRESH_MS:
                refreshed_ms, self._is_stale = now_ms, False
                await self._refresh(now_ms)
            if self._announcer is not None:
                self._handle_conflicts(self._announcer, now_ms)
                self._send(self._announcer.tick(now_ms))
                if now_ms - self._listed_ms < BROWSE_MS and now_ms - self._queried_ms >= QUERY_MS:
                    self._queried_ms = now_ms
                    self._send([self._neighbours.question()])
            await asyncio.sleep(TICK_SECONDS)

    async def _refresh(self, now_ms: int) -> None:
        """Refresh the machine's addresses and the records to announce."""
        offer = await asyncio.to_thread(self._offer)
        ipv6 = [f"::%{link.name}" for link in offer.links if any(":" in h for h in link.hosts)]
        await self._join(GROUP, [host for host in offer.hosts if ":" not in host])
        await self._join(IPV6_GROUP, ipv6)
        if not (self._sockets and offer.hosts):
            return
        if self._announcer is None:
            self._announcer = Announcer(self.wanted, offer, now_ms)
        elif offer != self._announcer.offer:
            self._announcer.changed(offer, now_ms)

    async def _join(self, group: str, hosts: list[str]) -> None:
        try:
            if hosts and group not in self._sockets:
                opened = multicast_socket(group, self._port)
                transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
                    lambda: _DatagramProtocol(partial(self._on_datagram, group)), sock=opened.socket
                )
                self._sockets[group] = opened, transport
            if group in self._sockets:
                self._sockets[group][0].join(hosts)
        except OSError as error:
            log.debug("multicast DNS can't be spoken: %s", error)

    def _send(self, messages: list[DnsMessage]) -> None:
        for opened, _ in self._sockets.values():
            for message in messages:
                opened.send_each(partial(self._encoded, message))

    def _encoded(self, message: DnsMessage, host: str) -> bytes:
        """Encode a message for the network of the address `host`."""
        announcer = self._announcer
        return encode(message if announcer is None else announcer.for_network(message, host))

    def _on_datagram(self, group: str, data: bytes, place: tuple[Any, ...]) -> None:
        try:
            message = decode(data)
        except BadMessage:
            return
        now_ms, source = self._clock.monotonic_ms(), scoped_host(place)
        self._neighbours.received(message, now_ms, source)
        if self._announcer is None:
            return
        if message.is_response:
            if len(self._conflicts) < CONFLICTS_MAX and self._announcer.is_conflict(message):
                self._conflicts.append((place[0], message))
            return
        legacy = place[1] != self._port
        for answer in self._announcer.received(message, now_ms, legacy=legacy, source=source):
            if answer.unicast and group in self._sockets:
                self._sockets[group][1].sendto(self._encoded(answer.message, source), place)
            else:
                self._send([answer.message])

    def _handle_conflicts(self, announcer: Announcer, now_ms: int) -> None:
        """Handle the recorded name conflicts, right after the machine's addresses were refreshed.

        Claims from this machine are ignored. One conflict per tick is enough, because the next
        query reveals any others.
        """
        link_local = (host for link in announcer.offer.links for host in link.link_local)
        own = (LOOPBACK, *announcer.offer.hosts, *link_local)
        others = [message for place, message in self._conflicts if place not in own]
        self._conflicts.clear()
        if others:
            announcer.received(others[0], now_ms)


class _DatagramProtocol(asyncio.DatagramProtocol):
    def __init__(self, on_datagram: Callable[[bytes, tuple[Any, ...]], None]) -> None:
        self._on_datagram = on_datagram

    def datagram_received(self, data: bytes, addr: tuple[Any, ...]) -> None:
        with contextlib.suppress(OSError):
            self._on_datagram(data, addr)

    def error_received(self, exc: Exception) -> None:
        log.debug("multicast DNS: %s", exc)
