"""Gossip of peer addresses and cluster membership.

Two nodes exchange their full state when they connect. Changes are forwarded to every peer at once,
and the full state is periodically exchanged with one peer in case an update was missed. The state
is persisted, so one valid address is enough after all nodes restart at once. The merge rules are in
`core/wire/peer_book.py` and `core/wire/members.py`.

    mesh/gossip: ["all", gossip, members] -> ["news", gossip, members]     full state
    mesh/gossip: ["news", gossip, members] -> ["news", [], []]             changes only
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from typing import Any, Final

import msgpack

from garage_lite.core.errors import NodeError
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.net.mesh.admission import Admission, StateStore
from garage_lite.core.net.rpc.session import RpcReply, RpcRequest
from garage_lite.core.ports import Clock
from garage_lite.core.tasks import wait_for_event
from garage_lite.core.wire.address import Peer
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.members import Members, read_members
from garage_lite.core.wire.peer_book import FORGET_MS, PeerBook

log = logging.getLogger(__name__)

GOSSIP: Final = "mesh/gossip"
ALL: Final = "all"
NEWS: Final = "news"
ROUND_SECONDS: Final = 60.0
COALESCE_SECONDS: Final = 0.1
"""Delay that lets changes which arrive together be sent together."""
CALL_SECONDS: Final = 10.0
PEERS_STATE: Final = "peers"
_SAVED: Final = "peers_saved"
"""Time at which the peer list was saved, in ms since the Unix epoch. The ages in the list are
relative to it."""
_RELAYED: Final = "peers_relayed"
"""The concatenated ids of the nodes whose last link went through a relay."""
_DOWNTIME_MS_MAX: Final = FORGET_MS // 2
"""Cap on the downtime that is added to those ages, so that a node still knows its peers after a
long outage."""


class Gossip:
    """The node's gossip service. `call` and `connected` are provided by the mesh."""

    def __init__(
        self,
        book: PeerBook,
        admission: Admission,
        clock: Clock,
        call: Callable[[NodeId, str, Any, float], Awaitable[RpcReply]],
        connected: Callable[[], Collection[NodeId]],
        learnt: Callable[[], None],
        own: Callable[[], list[Peer]],
    ) -> None:
        """Create the service. `learnt()` is called when there are new addresses to dial. `own()`
        returns the addresses of this node that may have changed since its hellos."""
        self._book = book
        self._admission = admission
        self._clock = clock
        self._call = call
        self._connected = connected
        self._learnt = learnt
        self._state_store: StateStore | None = None
        self._news = asyncio.Event()
        self._changed: set[NodeId] = set()
        """Nodes with changes that have yet to be forwarded."""
        self._members_changed = False
        self._dirty = False
        """Whether the peer book has unsaved changes."""
        self._saved_relayed = b""
        self._turn = 0
        self._own = own
        self.follows_same_layout: Callable[[NodeId], Awaitable[bool]] = _always
        """Returns whether a peer is in this node's group (see core/layout/groups.py)."""
        admission.on_change(self._mark_members_changed)

    def load(self, state_store: StateStore) -> None:
        """Load the peer list that was saved before the restart."""
        self._state_store = state_store
        self._saved_relayed = ids = state_store.get(_RELAYED) or b""
        for at in range(0, len(ids), NODE_ID_BYTES):
            self._book.relayed[NodeId(ids[at : at + NODE_ID_BYTES])] = None
        row = state_store.get(PEERS_STATE)
        if row is None:
            return
        try:
            stored = msgpack.unpackb(row, raw=False)
            self._book.merge(
                stored, self._clock.monotonic_ms() - self._downtime_ms(), self._admission.admits
            )
        except (ValueError, msgpack.UnpackException, WireDamaged) as error:
            log.warning("The list of known peers can't be read and was reset: %s", error)
        for known in self._book.nodes.values() if self._downtime_ms() == _DOWNTIME_MS_MAX else ():
            known.assumed_seen_ms = known.seen_ms

    def _downtime_ms(self) -> int:
        """Return the time since the peer book was saved, according to the wall clock."""
        saved = self._state_store.get(_SAVED) if self._state_store is not None else None
        if saved is None:
            return 0
        passed_ms = self._clock.now_ms() - int.from_bytes(saved, "big")
        return min(max(0, passed_ms), _DOWNTIME_MS_MAX)

    async def save(self) -> None:
        """Save the peer book and return once it is durable."""
        if self._state_store is not None and self._dirty:
            self._dirty = False
            packed: bytes = msgpack.packb(
                self._book.gossip(self._clock.monotonic_ms()), use_bin_type=True
            )
            saved_ms = self._clock.now_ms()
            await self._state_store.set(PEERS_STATE, packed)
            await self._state_store.set(_SAVED, saved_ms.to_bytes(8, "big"))
        ids = b"".join(sorted(self._book.relayed))
        if self._state_store is not None and ids != self._saved_relayed:
            await self._state_store.set(_RELAYED, ids)
            self._saved_relayed = ids

    def mark_changed(self, nodes: Collection[NodeId]) -> None:
        """Schedule the changes to these nodes to be forwarded and saved."""
        self._changed |= set(nodes)
        self._dirty = True
        self._news.set()

    def announce(self) -> None:
        """Send this node's own addresses to all peers now, instead of with the next round."""
        self._news.set()

    def _entries(self, only: Collection[NodeId] | None = None) -> list[Any]:
        entries = self._book.gossip(self._clock.monotonic_ms(), only)
        if own := self._own():
            entries.append([own[0].node, 0, [[str(each.address), 0] for each in own]])
        return entries

    def _mark_members_changed(self) -> None:
        self._members_changed = True
        self._news.set()

    async def exchange_with(self, node: NodeId) -> None:
        """Exchange the full state with a node. Failures are left to the link to handle."""
        await self._send(node, [ALL, self._entries(), self._members()])

    async def _send(self, node: NodeId, message: list[Any]) -> None:
        try:
            reply = await self._call(node, GOSSIP, message, CALL_SECONDS)
            await self._merge(node, reply.payload)
        except NodeError as error:
            log.debug("no gossip with node %s: %s", node.hex()[:16], error)

    async def handle(self, request: RpcRequest) -> Any:
        """Merge a peer's gossip and respond. Raises WireDamaged if it is malformed."""
        match request.payload:
            case [what, *_] if what == ALL:
                response = [NEWS, self._entries(), self._members()]
            case _:
                response = [NEWS, [], []]
        await self._merge(request.peer, request.payload)
        return response

    async def run(self) -> None:
        """Forward changes and exchange state periodically, until cancelled."""
        while True:
            if not await wait_for_event(self._news, ROUND_SECONDS):
                await self._exchange_with_one()
            else:
                await asyncio.sleep(COALESCE_SECONDS)
                self._news.clear()
                await self._broadcast_changes()
            try:
                await self.save()
            except NodeError as error:
                log.warning("Can't save the list of known peers: %s", error)

    async def _exchange_with_one(self) -> None:
        """Exchange the full state with the next peer in round-robin order."""
        peers = sorted(self._connected())
        if peers:
            self._turn += 1
            await self.exchange_with(peers[self._turn % len(peers)])
        self._book.expire(self._clock.monotonic_ms())

    async def _broadcast_changes(self) -> None:
        changed, self._changed = self._changed, set()
        members = self._members() if self._members_changed else []
        self._members_changed = False
        news = [NEWS, self._entries(changed), members]
        await asyncio.gather(*(self._send(node, news) for node in self._connected()))

    def _members(self) -> list[Any]:
        return self._admission.members.to_wire()

    async def _merge(self, peer: NodeId, payload: Any) -> None:
        match payload:
            case [str(), gossip, members, *_]:
                await self._merge_members(peer, read_members(members))
                news = self._book.merge(gossip, self._clock.monotonic_ms(), self._admission.admits)
                if news:
                    self.mark_changed(news)
                    self._learnt()
                return
        raise WireDamaged("a peer's gossip can't be read")

    async def _merge_members(self, peer: NodeId, theirs: Members) -> None:
        """Only a peer of this node's own group can ban a node that has a role here."""
        known = self._admission.members.banned()
        with_role = theirs.banned().intersection(self._book.layout_nodes()) - known
        if with_role and not await self.follows_same_layout(peer):
            theirs = theirs.without(with_role)
        await self._admission.merge(theirs)


async def _always(peer: NodeId) -> bool:
    return True
