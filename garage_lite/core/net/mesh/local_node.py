"""This node as its peers see it: its settings, identity, addresses and published facts."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

from garage_lite.core.net.mesh.link import (
    WIDE_CIPHERS_FACT,
    pong,
    wide_cipher_names,
)
from garage_lite.core.net.rpc.identity import NodeKey
from garage_lite.core.net.rpc.session import (
    RpcRequest,
)
from garage_lite.core.net.rpc.transport import Link
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.wire.address import Address, Peer, TcpAddress
from garage_lite.core.wire.features import FEATURE_LEVEL
from garage_lite.core.wire.hello import BOOT_BYTES, Facts, Hello
from garage_lite.core.wire.interfaces import WILDCARDS, advertised_addresses
from garage_lite.core.wire.members import AdmissionMode
from garage_lite.core.wire.peer_book import ADDRESSES_MAX

PING_TIMEOUT_SECONDS: Final = 5.0


@dataclass(frozen=True, slots=True)
class MeshSettings:
    """Configuration of the mesh."""

    network_key: bytes = field(repr=False)
    bound: Address | None
    """Address to listen on, or None to accept no connections."""
    public: TcpAddress | None = None
    subnet: str | None = None
    bind_outgoing: bool = False
    bootstrap: tuple[Peer, ...] = ()
    mode: AdmissionMode = AdmissionMode.SECRET
    ping_seconds: float = PING_TIMEOUT_SECONDS
    """Timeout of a ping."""
    call_seconds_max: float | None = None
    """Upper bound on the timeout of every call, whatever its caller requests."""


class LocalNode:
    """The description of this process that hellos, pings and invitations carry."""

    def __init__(
        self,
        settings: MeshSettings,
        key: NodeKey,
        clock: Clock,
        entropy: Entropy,
        machine_hosts: Callable[[], list[str]],
    ) -> None:
        self.settings = settings
        self.key = key
        self.clock = clock
        self.entropy = entropy
        self._machine_hosts = machine_hosts
        self.boot = entropy.token(BOOT_BYTES)
        self.bound = settings.bound
        """The listening address, with the actual port once the mesh has started."""
        self.mapped: TcpAddress | None = None
        """The external address that the router forwards to this node, if any."""
        self.facts: dict[str, Callable[[], Any]] = {WIDE_CIPHERS_FACT: wide_cipher_names}
        """The function that returns the current value of each fact, by name."""

    def own_addresses(self, link_host: str | None = None) -> tuple[TcpAddress, ...]:
        """Return the addresses at which this node believes that others can reach it.

        `link_host` is the local address of the link on which they will be sent.
        """
        return self._with_mapped(self._configured_addresses(link_host))

    def _configured_addresses(self, link_host: str | None) -> tuple[TcpAddress, ...]:
        machine = self._machine_hosts()
        settings = self.settings
        return advertised_addresses(
            settings.public, self.bound, settings.subnet, machine, link_host
        )

    def published_addresses(self) -> tuple[TcpAddress, ...]:
        """Return this node's addresses for nodes that have no link to it yet, most likely first.

        Configured addresses come first, followed by all addresses of the machine and then the
        router's.
        """
        found = dict.fromkeys(self._configured_addresses(None))
        bound = self.bound
        if isinstance(bound, TcpAddress) and bound.host in WILDCARDS:
            found |= dict.fromkeys(TcpAddress(host, bound.port) for host in self._machine_hosts())
        return self._with_mapped(tuple(found))

    def _with_mapped(self, addresses: tuple[TcpAddress, ...]) -> tuple[TcpAddress, ...]:
        """Return at most ADDRESSES_MAX addresses, always including the router's."""
        if self.mapped is None or self.mapped in addresses[:ADDRESSES_MAX]:
            return addresses[:ADDRESSES_MAX]
        return (*addresses[: ADDRESSES_MAX - 1], self.mapped)

    def hello(self, link: Link, serial: int) -> Hello:
        bound = self.bound
        port = bound.port if isinstance(bound, TcpAddress) else 0
        return Hello(
            self.boot,
            serial,
            self.own_addresses(link.local_host),
            port,
            self.current_facts(),
            FEATURE_LEVEL,
        )

    async def handle_ping(self, request: RpcRequest) -> Any:
        return pong(request, self.clock, self.current_facts())

    def current_facts(self) -> Facts:
        return {name: fact() for name, fact in self.facts.items()}

    def monotonic_ms(self) -> int:
        return self.clock.monotonic_ms()
