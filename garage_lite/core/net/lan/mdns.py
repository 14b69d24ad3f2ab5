"""Multicast DNS on the machine's networks: says that this node is here, and hears who else is.

What is said and how answers are read is core/wire/nearby.py's. Other programs on the machine may
speak it, too (avahi does): the port is shared, and they are no rivals for a name, though they tell
addresses that the node does not tell, or not yet.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Final, cast

from garage_lite.core.net.rpc.sockets import MulticastSocket, multicast_socket
from garage_lite.core.ports import Clock
from garage_lite.core.wire.discovery.dns import BadMessage, Message, decode, encode
from garage_lite.core.wire.discovery.mdns import Announcer, Neighbour, Neighbours, Offer

log = logging.getLogger("garage_lite.core.cluster.multicast")

GROUP: Final = "224.0.0.251"
PORT: Final = 5353
LOOPBACK: Final = "127.0.0.1"
TURN_SECONDS: Final = 0.25
LOOK_MS: Final = 15_000
"""Between looks at the machine's addresses, which may change."""
ASK_MS: Final = 20_000
"""Between questions after others, while somebody wants to know."""
RIVALS_MAX: Final = 16
"""Between two turns; more of them say nothing new."""
WANTED_MS: Final = 60_000
"""For so long after the last look at the list it is kept up to date."""


class Surroundings:
    """One for the process."""

    def __init__(
        self,
        wanted: str,
        offer: Callable[[], Offer],
        clock: Clock,
        port: int = PORT,
    ) -> None:
        """`wanted`: the host name to claim; `offer` tells this node as it is now, and may read
        files."""
        self._offer, self._clock, self._port = offer, clock, port
        self.wanted = wanted
        self._neighbours = Neighbours()
        self._announcer: Announcer | None = None
        self._socket: MulticastSocket | None = None
        self._transport: asyncio.DatagramTransport | None = None
        self._task: asyncio.Task[None] | None = None
        self._rivals: list[tuple[str, Message]] = []
        """From where and how our name was claimed: perhaps from a new address of this machine."""
        self._looked_ms = self._asked_ms = -WANTED_MS

    @property
    def host(self) -> str | None:
        """The name under which this node is found, as `garage.local`; None: there is none."""
        return None if self._announcer is None else ".".join(self._announcer.host)

    async def start(self) -> None:
        """Where there is no network to speak on, it is silent and tries again now and then."""
        self._task = asyncio.create_task(self._run())

    async def stop(self) -> None:
        """Say goodbye."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        if self._announcer is not None:
            self._say(self._announcer.goodbye())
        if self._transport is not None:
            self._transport.close()

    def around(self) -> list[Neighbour]:
        """Who was heard on this network, this node too. The first look begins to ask: what is
        around is known a second later."""
        now_ms = self._now_ms()
        self._looked_ms = now_ms
        return self._neighbours.now(now_ms)

    async def _run(self) -> None:
        looked_ms = -LOOK_MS
        while True:
            now_ms = self._now_ms()
            if self._rivals or now_ms - looked_ms >= LOOK_MS:
                looked_ms = now_ms
                await self._look(now_ms)
            if self._announcer is not None:
                self._judge(self._announcer, now_ms)
                self._say(self._announcer.tick(now_ms))
                if now_ms - self._looked_ms < WANTED_MS and now_ms - self._asked_ms >= ASK_MS:
                    self._asked_ms = now_ms
                    self._say([self._neighbours.question()])
            await asyncio.sleep(TURN_SECONDS)

    async def _look(self, now_ms: int) -> None:
        """At the machine's addresses and at what there is to tell."""
        offer = await asyncio.to_thread(self._offer)
        hosts = [host for host in offer.hosts if ":" not in host]
        if not hosts:
            return
        try:
            if self._socket is None:
                self._socket = multicast_socket(GROUP, self._port)
                loop = asyncio.get_running_loop()
                self._transport, _ = await loop.create_datagram_endpoint(
                    lambda: _Ear(self._heard), sock=self._socket.socket
                )
            self._socket.join(hosts)
        except OSError as error:
            log.debug("multicast DNS can't be spoken: %s", error)
            return
        if self._announcer is None:
            self._announcer = Announcer(self.wanted, offer, now_ms)
        elif offer != self._announcer.offer:
            self._announcer.changed(offer, now_ms)

    def _say(self, messages: list[Message]) -> None:
        if self._socket is not None:
            for message in messages:
                self._socket.send(encode(message))

    def _heard(self, data: bytes, place: tuple[str, int]) -> None:
        try:
            message = decode(data)
        except BadMessage:
            return
        now_ms = self._now_ms()
        self._neighbours.received(message, now_ms)
        if self._announcer is None:
            return
        if message.is_answer:
            if len(self._rivals) < RIVALS_MAX and self._announcer.is_rival(message):
                self._rivals.append((place[0], message))
            return
        legacy = place[1] != self._port
        for answer in self._announcer.received(message, now_ms, legacy=legacy):
            if answer.unicast and self._transport is not None:
                self._transport.sendto(encode(answer.message), place)
            else:
                self._say([answer.message])

    def _judge(self, announcer: Announcer, now_ms: int) -> None:
        """Right after a look at the machine's addresses: only others' claims count. One a turn is
        enough, as the next question finds out the rest."""
        own = (LOOPBACK, *announcer.offer.hosts)
        others = [message for place, message in self._rivals if place not in own]
        self._rivals.clear()
        if others:
            announcer.received(others[0], now_ms)

    def _now_ms(self) -> int:
        return self._clock.monotonic_us() // 1000


class _Ear(asyncio.DatagramProtocol):
    def __init__(self, heard: Callable[[bytes, tuple[str, int]], None]) -> None:
        self._heard = heard

    def datagram_received(self, data: bytes, addr: tuple[str | int, int]) -> None:
        with contextlib.suppress(OSError):
            self._heard(data, cast(tuple[str, int], addr[:2]))

    def error_received(self, exc: Exception) -> None:
        log.debug("multicast DNS: %s", exc)
