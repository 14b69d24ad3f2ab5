"""Detects lost data: peers remember each other's store incarnation and compare it on contact.

A store has a random id and a sequence number that only grows. If a peer remembers a different id or
a higher sequence for a node, that node has lost acknowledged rows and begins to recover. The peer
updates its record only after the node has confirmed this. This module must not know how recovery
works.

    sync/hello: [store, sequence, aware, memory, absent] -> [store, sequence, memory, absent]
                memory: [store, sequence, missed] as the sender remembers the receiver, or nil
                aware:  the sender has acted on the receiver's record of it
                absent: [[node, time of the last contact], ...] for the nodes that are down

core/sync/missed_collections.py explains `missed` and `absent`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.sync.recovery import MISSED_COLLECTION, OUT_OF_DATE, RecoveryTracker
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import GarageLiteError, InvalidArgument, NodeError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Clock
from garage_lite.core.sync.missed_collections import LATER_MS_MIN
from garage_lite.core.sync.recovery import Incarnation
from garage_lite.core.tasks import cancel_and_wait, wait_for_event
from garage_lite.core.text.message import said, with_code
from garage_lite.core.wire.send_queue import URGENT

log = logging.getLogger(__name__)

HELLO: Final = "sync/hello"
CALL_SECONDS: Final = 5.0
HELLO_SECONDS: Final = 15.0
"""Interval between hellos while this node writes nothing."""
POLL_SECONDS: Final = 1.0
"""Maximum age of the record of a connected peer. An SD card that falsely reports data as durable
loses more than this in a power cut."""
UNCONFIRMED_POLL_SECONDS: Final = 0.05
PERSIST_INTERVAL_MS: Final = 600_000
"""Interval for saving a record in which only the sequence and the time have advanced."""
_SETTLE_MS: Final = 60_000
"""A record that was saved this long after the last write covers the peer's copy of that write."""
_NEVER: Final = Incarnation(b"", 0, 0)


class PeerIncarnations:
    """Exchanges store incarnations with peers.

    Start it once links can be established, and stop it before they are closed.
    """

    def __init__(
        self,
        cluster: Cluster,
        layout: ClusterLayout,
        store: MetadataStore,
        state: NodeState,
        clock: Clock,
        recovering: RecoveryTracker,
    ) -> None:
        self._cluster = cluster
        self._layout = layout
        self._store = store
        self._state = state
        self._clock = clock
        self._recovering = recovering
        self._seen: dict[NodeId, Incarnation] = {}
        self._written_ms: dict[NodeId, int] = {}
        self._aware: set[NodeId] = set()
        """Peers that reported a loss on this node and have not yet received its confirmation."""
        self.met: set[NodeId] = set()
        """Peers that exchanged a hello since they connected, so each side knows the other's
        store."""
        self._checked: set[NodeId] = set()
        """Peers whose record of this node's earlier runs has been checked."""
        self._in_flight: set[NodeId] = set()
        """Peers to which a hello is in flight."""
        self._listeners: list[Callable[[NodeId], None]] = []
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        cluster.endpoints.serve(HELLO, self._on_hello)

    def on_met(self, listener: Callable[[NodeId], None]) -> None:
        """Call `listener(node)` after the first hello with a peer that has connected or
        reconnected."""
        self._listeners.append(listener)

    def start(self) -> None:
        self._task = asyncio.create_task(self._run())

    async def stop(self) -> None:
        await cancel_and_wait(self._task)

    def wake(self) -> None:
        """Send a hello to any newly connected peer now."""
        self._wake.set()

    # --- records of peers

    def seen(self, node: NodeId) -> Incarnation:
        """Return the record of a peer's store, from memory or disk. Raises StorageFailed."""
        if node not in self._seen:
            stored = self._state.get(_row(node))
            self._seen[node] = _NEVER if stored is None else Incarnation.decode(stored)
        return self._seen[node]

    def silent_ms(self, node: NodeId) -> int:
        """Return the wall clock time since the peer's last hello in this run, or 0 without one."""
        return self._clock.now_ms() - self._seen[node].last_seen_ms if node in self._checked else 0

    async def _withdraw_lone_reports(self) -> None:
        """Clear the stored `missed_gc` flags if half of the nodes have one.

        This node was then the one that was cut off, and its records say nothing about the others.
        """
        nodes = self._layout.history.storage_nodes()
        marked = [node for node in nodes if self.seen(node).missed_gc]
        if 2 * len(marked) >= len(nodes):
            self._seen |= {node: replace(self._seen[node], missed_gc=False) for node in marked}
            for node in marked:
                await self._remember(node, self._seen[node], durable=True)

    async def _remember(self, node: NodeId, seen: Incarnation, *, durable: bool) -> None:
        self._seen[node] = seen
        written_ms = self._written_ms.get(node, 0)
        is_due = seen.last_seen_ms - written_ms >= PERSIST_INTERVAL_MS
        if durable or (is_due and written_ms < self._state.active_ms + _SETTLE_MS):
            self._written_ms[node] = seen.last_seen_ms
            await self._state.refresh(_row(node), seen.encode())

    # --- hello exchange

    async def exchange_hello(self, node: NodeId) -> None:
        """Exchange records with `node`. On return both sides have acted on the other's record.

        Raises RPC errors and StorageFailed.
        """
        aware = node in self._aware
        reply = await self._cluster.call(
            node,
            HELLO,
            [*self._own(node), aware, self._packed_record(node), self._absent()],
            timeout=CALL_SECONDS,
            priority=URGENT,
        )
        match reply.payload:
            case [bytes() as store, int() as sequence, memory, list() as absent, *_]:
                if aware:
                    self._aware.discard(node)
                await self._update_record(node, store, sequence, aware=False)
                has_acted = await self._check_peer_record(node, memory, absent)
            case _:
                raise InvalidArgument("a peer sent a malformed handshake response")
        if has_acted and not aware:
            await self.exchange_hello(node)

    async def _on_hello(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [
                bytes() as store,
                int() as sequence,
                bool() as aware,
                memory,
                list() as absent,
                *_,
            ]:
                record = None if aware else self._packed_record(request.peer)
                response = [*self._own(request.peer), record, self._absent()]
                await self._update_record(request.peer, store, sequence, aware=aware)
                if await self._check_peer_record(request.peer, memory, absent):
                    self.wake()
                return response
        raise InvalidArgument("a peer sent a malformed handshake")

    def _own(self, node: NodeId) -> list[Any]:
        """Return this node's store id and the sequence number to compare with the record of `node`.

        Until that record has been checked, use the sequence at which the store was opened. Later
        writes could otherwise mask the loss of a few records.
        """
        store, sequence = self._store.position
        return [store, sequence if node in self._checked else self._store.opened_at]

    def _packed_record(self, node: NodeId) -> list[Any] | None:
        seen = self.seen(node)
        return [seen.store, seen.sequence, seen.missed_gc] if seen.store or seen.missed_gc else None

    async def _update_record(
        self, node: NodeId, store: bytes, sequence: int, *, aware: bool
    ) -> None:
        before, now_ms = self.seen(node), self._clock.now_ms()
        if aware or (before.is_continued_by(store, sequence) and not before.missed_gc):
            seen = Incarnation(store, sequence, now_ms)
        else:
            seen = replace(before, last_seen_ms=now_ms)
        durable = (seen.store, seen.missed_gc) != (before.store, before.missed_gc)
        await self._remember(node, seen, durable=durable or seen.sequence < before.sequence)

    def _members(self) -> set[NodeId]:
        """Return the nodes of the layout, and those that have recently left it."""
        history = self._layout.history
        return {node for version in (*history.retired, *history.active) for node in version.roles}

    def _absent(self) -> list[tuple[NodeId, int]]:
        down = sorted(node for node in self._members() if not self._cluster.is_up(node))
        return [(node, self.seen(node).last_seen_ms) for node in down]

    def _seen_later(self, absent: list[Any]) -> set[NodeId]:
        """Return the nodes in a peer's `absent` that it heard from long after this node did."""
        found = set()
        for one in absent:
            match one:
                case [bytes() as node, int() as at_ms] if node in self._members():
                    if at_ms - self.seen(NodeId(node)).last_seen_ms >= LATER_MS_MIN:
                        found.add(NodeId(node))
        return found

    async def _check_peer_record(self, node: NodeId, memory: Any, absent: list[Any]) -> bool:
        """Check a peer's record of this node, and begin a recovery if it shows a loss. Return
        whether the peer should now replace its record."""
        match memory:
            case [bytes() as store, int() as sequence, bool() as missed]:
                lost = not Incarnation(store, sequence, 0).is_continued_by(*self._own(node))
            case None:
                lost = missed = False
            case _:
                raise InvalidArgument("a peer sent a malformed incarnation record")
        recovering, name = self._recovering, node.hex()[:16]
        later = self._seen_later(absent)
        recovering.reports.hear(node, self._clock.now_ms(), has_missed=missed, later=later)
        if lost and node not in self._aware:
            stale = store == self._store.position[0]
            # Every peer reports the same loss when it first connects, and again in a hello that
            # crosses the confirmation.
            predates_startup = node not in self._checked or not stale
            if not (predates_startup and recovering.covers_earlier_loss(stale=stale)):
                why = _reported("its metadata is new or out of date", OUT_OF_DATE, name)
                await recovering.begin(why, stale=stale)
            self._aware.add(node)
        if (reporters := recovering.reports.reporters) and (
            has_missed := recovering.has_missed_collection()
        ) is not None:
            if has_missed and node not in self._aware:
                why = _reported("it was offline for too long", MISSED_COLLECTION, name)
                await recovering.begin(why, stale=True)
            self._aware |= reporters
            reporters.clear()
        self._checked.add(node)
        recovering.confirm()
        return (lost or missed) and node in self._aware

    # --- background loop

    async def _run(self) -> None:
        try:
            await self._withdraw_lone_reports()
        except NodeError as error:
            log.warning("The records of the peers could not be checked: %s", error.message)
        # One task per peer, so that a hung peer does not delay the reports of the others.
        async with asyncio.TaskGroup() as greetings:
            next_round, known = 0.0, self._store.position
            while True:
                self._wake.clear()
                connected = set(self._cluster.peers.connected())
                self.met &= connected
                self._recovering.unresponsive &= connected
                wanted = connected - self.met | (connected & self._aware)
                now = asyncio.get_running_loop().time()
                if now >= next_round or known != self._store.position:
                    next_round, known = now + HELLO_SECONDS, self._store.position
                    wanted = connected
                for node in sorted(wanted - self._in_flight):
                    self._in_flight.add(node)
                    greetings.create_task(self._try_hello(node))
                pause = POLL_SECONDS if self._recovering.confirmed else UNCONFIRMED_POLL_SECONDS
                await wait_for_event(self._wake, pause)

    async def _try_hello(self, node: NodeId) -> None:
        try:
            await self.exchange_hello(node)
        except GarageLiteError as error:
            log.debug("node %s was not greeted: %s", node.hex()[:16], error)
            self._recovering.unresponsive.add(node)
            return
        finally:
            self._in_flight.discard(node)
        if node not in self.met:
            self.met.add(node)
            for listener in self._listeners:
                listener(node)


def _row(node: NodeId) -> str:
    return f"peer store/{node.hex()}"


def _reported(why: str, code: str, node: str) -> str:
    return with_code(said(t"{why:message}, according to node {node}"), code)
