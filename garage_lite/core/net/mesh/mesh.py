"""The mesh: one encrypted link to every other node, each carrying calls in both directions.

`Mesh` is the production implementation of `Peers`. It listens, dials every known node that is not
connected, exchanges a hello on each new link, pings, and closes dead links. `admission.py` decides
which nodes are admitted. `core/wire/peer_book.py` tracks the known nodes and when to dial them, and
`gossip.py` shares them with peers.

    mesh/hello: hello -> [hello, the caller's IP address as seen by this node]
    mesh/alarm: text -> nil      a peer has detected a problem with this node

`join_server.py` serves nodes that connect with an invitation. A client that is not a peer (the CLI,
which presents a fresh key and the cluster secret) may only send a hello or call Admin API
operations.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, cast

from garage_lite.core.errors import InvalidArgument, NodeError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.admission import Admission, NotAdmitted, Removed, StateStore
from garage_lite.core.net.mesh.authorization import ALARM, HELLO, JOIN, PREVIEW, LinkAuthorizer
from garage_lite.core.net.mesh.gossip import GOSSIP, Gossip
from garage_lite.core.net.mesh.join_server import JoinServer
from garage_lite.core.net.mesh.link import (
    PING,
    PROBE_SECONDS,
    WIDE_CIPHERS_FACT,
    MeshLink,
    pong,
    wide_cipher_names,
)
from garage_lite.core.net.mesh.link_table import LinkTable, PeerView, view_of
from garage_lite.core.net.mesh.peer_warnings import PeerWarnings
from garage_lite.core.net.mesh.relay import RELAY, RELAYED, Relays
from garage_lite.core.net.rpc.dialer import dial_first, resolve_address
from garage_lite.core.net.rpc.identity import NodeKey
from garage_lite.core.net.rpc.peers import Endpoints, NotConnected
from garage_lite.core.net.rpc.session import (
    CALL_SECONDS,
    Handler,
    RpcReply,
    RpcRequest,
    RpcServer,
    Session,
)
from garage_lite.core.net.rpc.transport import Link, Unreachable, connect
from garage_lite.core.ports import Buffer, Clock, Entropy
from garage_lite.core.wire.address import Address, Peer, TcpAddress
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.handshake import SEED_BYTES, Handshake
from garage_lite.core.wire.hello import BOOT_BYTES, Facts, Hello, read_hello_response
from garage_lite.core.wire.interfaces import WILDCARDS, advertised_addresses
from garage_lite.core.wire.members import AdmissionMode
from garage_lite.core.wire.mux import WINDOW_BYTES, PeerFailed
from garage_lite.core.wire.pairing.invitation import Invitation
from garage_lite.core.wire.peer_book import ADDRESSES_MAX, AddressSource, LinkId, PeerBook
from garage_lite.core.wire.send_queue import NORMAL, URGENT

log = logging.getLogger("garage_lite.core.cluster.mesh")

HELLO_SECONDS: Final = 10.0
PING_TIMEOUT_SECONDS: Final = 5.0
ACCEPTED_SECONDS: Final = PROBE_SECONDS + 3.0
"""Age after which a link proves that this node's id is not duplicated. By then, the peer that
opened it has probed any other process with this id."""
DIALS_MAX: Final = 16
"""Maximum number of nodes dialled concurrently."""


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


class Mesh:
    """The node's links to its peers.

    Call `serve`, then `start` once the handlers are ready. Call `stop` before the handlers shut
    down.
    """

    def __init__(
        self,
        settings: MeshSettings,
        clock: Clock,
        entropy: Entropy,
        machine_hosts: Callable[[], list[str]] = list,
    ) -> None:
        """Create the mesh. `machine_hosts` returns the machine's IP addresses."""
        self._settings = settings
        self.network_key = settings.network_key
        self._clock = clock
        self._entropy = entropy
        self._machine_hosts = machine_hosts
        self.boot = entropy.token(BOOT_BYTES)
        self.bound = settings.bound
        """The listening address, with the actual port once started."""
        self.warnings = PeerWarnings(clock)
        self._facts: dict[str, Callable[[], Any]] = {WIDE_CIPHERS_FACT: wide_cipher_names}
        self._serial = 0
        self._wake = asyncio.Event()
        self._dials = asyncio.Semaphore(DIALS_MAX)
        self._tasks: set[asyncio.Task[None]] = set()
        self._listeners: list[Callable[[NodeId], None]] = []

    def serve(self, key: NodeKey, endpoints: Endpoints) -> Mesh:
        """Set the node's key and endpoints, and return the mesh itself as the node's `Peers`."""
        settings = self._settings
        self.key = key
        self._endpoints = endpoints
        configured = {peer.node for peer in settings.bootstrap}
        self.admission = Admission(key.node, settings.mode, configured, self._clock, self._entropy)
        self.admission.on_change(self._disconnect_unadmitted)
        self.book = PeerBook(key.node)
        self._links = LinkTable(
            self.book,
            self._clock,
            self._entropy,
            self._spawn,
            settings.ping_seconds,
            self._wake.set,
        )
        self._gossip = Gossip(
            self.book,
            self.admission,
            self._clock,
            self._urgent_call,
            self.connected,
            self._wake.set,
        )
        self._server = RpcServer(
            key,
            settings.network_key,
            self._entropy,
            handlers_for=self._authorizer,
            others=self.admission.network_keys,
            on_refused=self.warnings.refused,
        )
        join_server = JoinServer(
            key.node,
            settings.network_key,
            self.admission,
            self.book,
            self._clock,
            self.connected,
            self.own_addresses,
            self._current_facts,
        )
        self._invited = {PREVIEW: join_server.preview, JOIN: join_server.join}
        self._relays = Relays(self._links, self._server.accept)
        endpoints.serve(RELAY, self._relays.forward)
        endpoints.serve(RELAYED, self._relays.accept_relayed)
        endpoints.serve(PING, self._handle_ping)
        endpoints.serve(GOSSIP, self._gossip.handle)
        endpoints.serve(ALARM, self._handle_alarm)
        return self

    def publish_fact(self, name: str, fact: Callable[[], Any]) -> None:
        """Send `fact()`, a small value, to every peer with each ping."""
        self._facts[name] = fact

    def set_rate_limit(self, rate: Callable[[], int]) -> None:
        """Limit the total send rate to all peers to `rate()` bytes per second. 0 means
        unlimited."""
        self._links.uplink.rate = rate

    def on_connected(self, listener: Callable[[NodeId], None]) -> None:
        """Register `listener(node)` to run whenever a disconnected node becomes connected."""
        self._listeners.append(listener)

    async def start(self, state_store: StateStore) -> Address | None:
        """Load the persisted state, start listening and dialling, and return the listening address.

        Raises StartupError, StorageFailed.
        """
        await self.admission.load(state_store)
        self._gossip.load(state_store)
        for peer in self._settings.bootstrap:
            self.book.learn(peer.node, peer.address, AddressSource.CONFIGURED, self._now_ms())
        if self._settings.bound is not None:
            self.bound = await self._server.start(self._settings.bound)
            log.info("RPC listens on %s", self.bound)
        self._spawn(self._dial_all())
        self._spawn(self._gossip.run())
        return self.bound

    async def stop(self) -> None:
        """Close all links gracefully. Afterwards no call is served, and every outgoing call
        fails."""
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._gossip.save()
        await self._server.stop()
        await self._links.close()

    # --- the Peers interface

    async def call(
        self,
        node: NodeId,
        endpoint: str,
        payload: Any,
        *,
        timeout: float = CALL_SECONDS,  # noqa: ASYNC109
        priority: int = NORMAL,
        stream: AsyncIterator[Buffer] | None = None,
        window: int = WINDOW_BYTES,
    ) -> RpcReply:
        best = self._links.best(node)
        if best is None:
            raise NotConnected(f"node {node.hex()[:16]} is not connected")
        if self._settings.call_seconds_max is not None:
            timeout = min(timeout, self._settings.call_seconds_max)
        return await best.session.call(
            endpoint, payload, timeout=timeout, priority=priority, stream=stream, window=window
        )

    def connected(self) -> Collection[NodeId]:
        return self._links.connected()

    def round_trip(self, node: NodeId) -> float:
        best = self._links.best(node)
        if best is None:
            return float("inf")
        return best.heartbeat.round_trip_us(self._clock.monotonic_us()) / 1_000_000

    # --- status and administration

    def peers(self) -> list[PeerView]:
        """Return the status of every known node except this one."""
        now_us = self._clock.monotonic_us()
        return [view_of(node, self.book, self._links, now_us) for node in sorted(self.book.nodes)]

    def facts_of(self, node: NodeId) -> Facts:
        """Return the facts that a node last reported; empty if it was never connected."""
        return self._links.facts(node)

    def skews_us(self) -> list[int]:
        """Return how far each connected peer's clock is ahead of this node's, where known."""
        found = (best.heartbeat.skew_us for best in self._links.best_links())
        return [skew for skew in found if skew is not None]

    def own_addresses(self, link_host: str | None = None) -> tuple[TcpAddress, ...]:
        """Return the addresses at which this node believes that others can reach it.

        `link_host` is the local address of the link on which they will be sent.
        """
        machine = self._machine_hosts()
        settings = self._settings
        return advertised_addresses(
            settings.public, self.bound, settings.subnet, machine, link_host
        )

    def published_addresses(self) -> tuple[TcpAddress, ...]:
        """Return this node's addresses for nodes that have no link to it yet, most likely first.

        Configured addresses come first, followed by all addresses of the machine.
        """
        found = dict.fromkeys(self.own_addresses())
        bound = self.bound
        if isinstance(bound, TcpAddress) and bound.host in WILDCARDS:
            found |= dict.fromkeys(TcpAddress(host, bound.port) for host in self._machine_hosts())
        return tuple(found)[:ADDRESSES_MAX]

    async def connect_to(self, peer: Peer) -> None:
        """Admit a node and connect to it, at an administrator's request.

        Raises InvalidArgument, Unreachable, Removed or PeerFailed, with a user-facing message.
        """
        if peer.node == self.key.node:
            raise InvalidArgument("this is the node itself")
        if not self.admission.admits(peer.node):
            self.admission.check_not_removed(peer.node)
            await self.admission.admit(peer.node)
        if self._links.best(peer.node) is not None:
            self.book.learn(peer.node, peer.address, AddressSource.FIRST_HAND, self._now_ms())
            return
        link = await self._open(peer.node, peer.address)
        await self._send_hello(peer.node, link, peer.address)

    async def reach(self, peer: Peer) -> None:
        """Complete a handshake with exactly this node at this address, then disconnect. Raises
        Unreachable."""
        (await self._open(peer.node, peer.address)).close()

    def seen_at(self, node: NodeId) -> str | None:
        """Return the remote IP address of the link to a node, as seen by this node."""
        best = self._links.best(node)
        return None if best is None else best.link.remote_host

    async def invite(self, seconds: int) -> Invitation:
        """Create an invitation for one new node. Raises InvalidArgument."""
        return await self.admission.invite(self.published_addresses(), seconds)

    def discovered(self, peer: Peer) -> None:
        """Record a peer found by service discovery. Only admitted peers are dialled."""
        if self.admission.admits(peer.node):
            self.book.learn(peer.node, peer.address, AddressSource.FIRST_HAND, self._now_ms())
            self._wake.set()

    # --- dialling

    async def _dial_all(self) -> None:
        while True:
            now_ms = self._now_ms()
            for node in self.book.due(now_ms):
                if not self.admission.admits(node):
                    self.book.forget(node)
                    continue
                self.book.dialing(node)
                self._spawn(self._dial(node))
            due_ms = self.book.next_due_ms()
            seconds = None if due_ms is None else max(due_ms - self._now_ms(), 1) / 1000
            self._wake.clear()
            try:
                async with asyncio.timeout(seconds):
                    await self._wake.wait()
            except TimeoutError:
                continue

    async def _dial(self, node: NodeId) -> None:
        places = self.book.addresses(node)
        try:
            async with self._dials:
                await self._dial_at(node, places)
        except (NodeError, Removed, NotAdmitted) as error:
            tried = places if isinstance(error, Unreachable) else None
            self.book.failed(node, tried, self._now_ms(), self._random_fraction())
            self.warnings.dial_failed(node, error)
        self._wake.set()

    async def _dial_at(self, node: NodeId, places: list[Address]) -> None:
        """Connect to a node directly, or else through a relay.

        If no direct link is possible, raises Unreachable with the reason, even when relaying
        succeeds. Also raises the errors of `_send_hello`.
        """
        try:
            address, link = await dial_first(places, partial(self._open, node))
        except Unreachable:
            if self._links.best(node) is None:
                with contextlib.suppress(Unreachable):
                    await self._dial_via_relay(node)
            raise
        await self._send_hello(node, link, address)
        self.book.reached(node, address)

    async def _dial_via_relay(self, node: NodeId) -> None:
        """Connect to a node through a relay. Raises Unreachable and the errors of `_send_hello`."""

        def handshake() -> Handshake:
            seed = self._entropy.token(SEED_BYTES)
            return Handshake(self._settings.network_key, self.key.secret, seed, node)

        link = await self._relays.reach(node, handshake, self._session)
        await self._send_hello(node, link, None)

    def _session(self, link: Link) -> Session:
        """Create the session for an outgoing link."""
        return Session(link, True, self._endpoints.handlers, self._server.budget)

    async def _open(self, node: NodeId, address: Address) -> Link:
        """Open a link on which no hello has been sent yet. Raises Unreachable."""
        bound = self.bound
        bind_host = None
        if self._settings.bind_outgoing and isinstance(bound, TcpAddress):
            bind_host = None if bound.host in WILDCARDS else bound.host

        async def dial(place: Address) -> Link:
            key, secret = self.key, self._settings.network_key
            peer = Peer(node, place)
            return await connect(peer, key, secret, self._entropy, self._session, bind_host)

        return (await dial_first(await resolve_address(address), dial))[1]

    async def _send_hello(self, node: NodeId, link: Link, address: Address | None) -> None:
        """Exchange hellos on a new link and add it to the mesh, or close it on failure.

        Raises PeerFailed with the peer's reason, WireDamaged, LinkLost.
        """
        session = cast(Session, link.user)
        self._serial += 1
        name = LinkId(self._relays.is_relayed(link), self.key.node, self._serial)
        try:
            hello = self._make_hello(link, name.serial).to_wire()
            reply = await session.call(HELLO, hello, timeout=HELLO_SECONDS, priority=URGENT)
            theirs = read_hello_response(reply.payload)
            await self._check_unique_id(node, theirs.boot, str(address))
            places = (*([address] if address else []), *theirs.addresses)
            self._add_link(MeshLink(name, node, link, session, theirs, places, self._clock))
        except BaseException:
            link.close()
            raise

    def _make_hello(self, link: Link, serial: int) -> Hello:
        bound = self.bound
        port = bound.port if isinstance(bound, TcpAddress) else 0
        return Hello(
            self.boot, serial, self.own_addresses(link.local_host), port, self._current_facts()
        )

    # --- accepting

    def _authorizer(self, link: Link) -> Mapping[str, Handler]:
        return LinkAuthorizer(
            link,
            self._settings.network_key,
            self._endpoints.handlers,
            self.admission,
            self._accept_hello,
            self._invited,
        )

    async def _accept_hello(self, link: Link, hello: Hello) -> Any:
        """Respond to a hello and add the link to the mesh. Errors raised here are sent to the
        caller."""
        node, host = link.peer, link.remote_host
        if node == self.key.node:
            if hello.boot == self.boot:
                raise PeerFailed("Itself", "this is the node itself")
            raise self.warnings.report_duplicate_id(node, f"here and at {host}")
        try:
            self.admission.check(node)
        except (NotAdmitted, Removed) as error:
            self.warnings.log_once(f"Refused a connection from {host}: {error.message}", host)
            raise
        is_seen = host and hello.port and not host.startswith("fe80:")
        seen = [TcpAddress(host, hello.port)] if host and is_seen else []
        await self._check_unique_id(node, hello.boot, str((*seen, host)[0]))
        name = LinkId(self._relays.is_relayed(link), node, hello.serial)
        session = cast(Session, link.user)
        places = (*hello.addresses, *seen)
        self._add_link(MeshLink(name, node, link, session, hello, places, self._clock))
        return [self._make_hello(link, 0).to_wire(), host]

    # --- links

    async def _check_unique_id(self, node: NodeId, boot: bytes, place: str) -> None:
        """Ensure that the process identified by `boot` is the only one with this node id.

        Links to a process that has since been restarted are closed. If the other process still
        responds, the id is duplicated and PeerFailed is raised.
        """
        while older := [each for each in self._links.links_to(node) if each.boot != boot]:
            if await older[0].is_alive():
                error = self.warnings.report_duplicate_id(
                    node, f"at {older[0].address} and at {place}"
                )
                self._spawn(self._send_alarm(older[0], error.message))
                raise error
            older[0].link.abort(Unreachable("the node was restarted"))
            self._links.drop(older[0])

    async def _send_alarm(self, mesh_link: MeshLink, text: str) -> None:
        try:
            await mesh_link.session.call(ALARM, text, timeout=HELLO_SECONDS)
        except NodeError as error:
            log.debug("node %s could not be told: %s", mesh_link.node.hex()[:16], error)

    async def _handle_alarm(self, request: RpcRequest) -> None:
        if not isinstance(request.payload, str):
            raise WireDamaged("an alarm without a text")
        self.warnings.on_duplicate_id_alarm(request.payload[:500])

    def _add_link(self, mesh_link: MeshLink) -> None:
        """Register a link after the hello.

        Raises Unreachable, NotAdmitted or Removed if the link was closed or the node lost its
        admission in the meantime.
        """
        self.admission.check(mesh_link.node)
        before = self.book.nodes.get(mesh_link.node)
        is_news = before is None or before.seen_ms is None
        is_new = self._links.add(mesh_link)
        for address in mesh_link.addresses:
            is_news |= self.book.learn(
                mesh_link.node, address, AddressSource.FIRST_HAND, self._now_ms()
            )
        if is_news:
            self._gossip.mark_changed([mesh_link.node])
        if mesh_link.name.opener == self.key.node:
            self.warnings.accepted(mesh_link.node)
            self._spawn(self._gossip.exchange_with(mesh_link.node))
        elif self.warnings.has_duplicate_id():
            self._spawn(self._confirm_accepted(mesh_link))
        if is_new:
            for listener in self._listeners:
                listener(mesh_link.node)

    async def _confirm_accepted(self, mesh_link: MeshLink) -> None:
        """Treat an incoming link as acceptance of this process once it has lasted ACCEPTED_SECONDS.

        Until then, the peer may still find that it is connected to another process with this node's
        id.
        """
        await asyncio.sleep(ACCEPTED_SECONDS)
        if not mesh_link.link.closed.done():
            self.warnings.accepted(mesh_link.node)

    def _disconnect_unadmitted(self) -> None:
        """Close the links of the nodes that are no longer admitted after a membership change."""
        for node in [*self.book.nodes, *self._links.connected()]:
            if not self.admission.admits(node):
                self._links.disconnect(
                    node, Removed(f"node {node.hex()[:16]} is no longer admitted")
                )
                self.book.forget(node)
        self._wake.set()

    # --- helpers

    async def _handle_ping(self, request: RpcRequest) -> Any:
        return pong(request, self._clock, self._current_facts())

    def _current_facts(self) -> Facts:
        return {name: fact() for name, fact in self._facts.items()}

    async def _urgent_call(
        self, node: NodeId, endpoint: str, payload: Any, seconds: float
    ) -> RpcReply:
        return await self.call(node, endpoint, payload, timeout=seconds, priority=URGENT)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._done)

    def _done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None:
            log.error("a task of the mesh failed", exc_info=task.exception())

    def _random_fraction(self) -> float:
        return int.from_bytes(self._entropy.token(2), "big") / 65536

    def _now_ms(self) -> int:
        return self._clock.monotonic_us() // 1000
