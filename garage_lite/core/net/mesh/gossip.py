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
from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.admission import Admission, Memory
from garage_lite.core.net.rpc.session import Reply, Request
from garage_lite.core.ports import Clock
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.members import read_members
from garage_lite.core.wire.peer_book import FORGET_MS, PeerBook

log = logging.getLogger("garage_lite.core.cluster.gossip")

GOSSIP: Final = "mesh/gossip"
ALL: Final = "all"
NEWS: Final = "news"
ROUND_SECONDS: Final = 60.0
SOON_SECONDS: Final = 0.1
"""Delay that lets changes which arrive together be sent together."""
CALL_SECONDS: Final = 10.0
_PEERS: Final = "peers"
_SAVED: Final = "peers_saved"
"""Time at which the peer list was saved, in ms since the Unix epoch. The ages in the list are
relative to it."""
_OFF_MS_MAX: Final = FORGET_MS // 2
"""Cap on the downtime that is added to those ages, so that a node still knows its peers after a
long outage."""


class Gossip:
    """The node's gossip service. `call` and `connected` are provided by the mesh."""

    def __init__(
        self,
        book: PeerBook,
        admission: Admission,
        clock: Clock,
        call: Callable[[NodeId, str, Any, float], Awaitable[Reply]],
        connected: Callable[[], Collection[NodeId]],
        learnt: Callable[[], None],
    ) -> None:
        """Create the service. `learnt()` is called when there are new addresses to dial."""
        self._book = book
        self._admission = admission
        self._clock = clock
        self._call = call
        self._connected = connected
        self._learnt = learnt
        self._memory: Memory | None = None
        self._news = asyncio.Event()
        self._changed: set[NodeId] = set()
        """Nodes with changes that have yet to be forwarded."""
        self._members_changed = False
        self._stale = False
        """Whether the peer book has unsaved changes."""
        self._turn = 0
        admission.on_change(self._tell_members)

    def load(self, memory: Memory) -> None:
        """Load the peer list that was saved before the restart."""
        self._memory = memory
        row = memory.get(_PEERS)
        if row is None:
            return
        try:
            stored = msgpack.unpackb(row, raw=False)
            self._book.merge(stored, self._now_ms() - self._off_ms(), self._admission.admits)
        except (ValueError, msgpack.UnpackException, WireDamaged) as error:
            log.warning("The list of known peers can't be read and is begun anew: %s", error)

    def _off_ms(self) -> int:
        """Return the time since the peer book was saved, according to the wall clock."""
        saved = self._memory.get(_SAVED) if self._memory is not None else None
        if saved is None:
            return 0
        passed_ms = self._clock.now_us() // 1000 - int.from_bytes(saved, "big")
        return min(max(0, passed_ms), _OFF_MS_MAX)

    async def save(self) -> None:
        """Save the peer book and return once it is durable."""
        if self._memory is not None and self._stale:
            self._stale = False
            packed: bytes = msgpack.packb(self._book.gossip(self._now_ms()), use_bin_type=True)
            saved_ms = self._clock.now_us() // 1000
            await self._memory.set(_PEERS, packed)
            await self._memory.set(_SAVED, saved_ms.to_bytes(8, "big"))

    def tell_on(self, nodes: Collection[NodeId]) -> None:
        """Schedule the changes to these nodes to be forwarded and saved."""
        self._changed |= set(nodes)
        self._stale = True
        self._news.set()

    def _tell_members(self) -> None:
        self._members_changed = True
        self._news.set()

    async def exchange_with(self, node: NodeId) -> None:
        """Exchange the full state with a node. Failures are left to the link to handle."""
        await self._tell(node, [ALL, self._book.gossip(self._now_ms()), self._members()])

    async def _tell(self, node: NodeId, told: list[Any]) -> None:
        try:
            reply = await self._call(node, GOSSIP, told, CALL_SECONDS)
            await self._take(reply.payload)
        except NodeError as error:
            log.debug("no gossip with node %s: %s", node.hex()[:16], error)

    async def answer(self, request: Request) -> Any:
        """Merge a peer's gossip and respond. Raises WireDamaged if it is malformed."""
        match request.payload:
            case [what, *_] if what == ALL:
                answer = [NEWS, self._book.gossip(self._now_ms()), self._members()]
            case _:
                answer = [NEWS, [], []]
        await self._take(request.payload)
        return answer

    async def run(self) -> None:
        """Forward changes and exchange state periodically, until cancelled."""
        while True:
            try:
                async with asyncio.timeout(ROUND_SECONDS):
                    await self._news.wait()
            except TimeoutError:
                await self._exchange_with_one()
                continue
            await asyncio.sleep(SOON_SECONDS)
            self._news.clear()
            await self._tell_news()
            try:
                await self.save()
            except NodeError as error:
                log.warning("Can't keep the list of known peers: %s", error)

    async def _exchange_with_one(self) -> None:
        """Exchange the full state with the next peer in round-robin order."""
        peers = sorted(self._connected())
        if peers:
            self._turn += 1
            await self.exchange_with(peers[self._turn % len(peers)])
        self._book.forget_the_lost(self._now_ms(), ())

    async def _tell_news(self) -> None:
        changed, self._changed = self._changed, set()
        members = self._members() if self._members_changed else []
        self._members_changed = False
        news = [NEWS, self._book.gossip(self._now_ms(), changed), members]
        await asyncio.gather(*(self._tell(node, news) for node in self._connected()))

    def _members(self) -> list[Any]:
        return self._admission.members.told()

    async def _take(self, payload: Any) -> None:
        match payload:
            case [str(), gossip, members, *_]:
                await self._admission.merge(read_members(members))
                news = self._book.merge(gossip, self._now_ms(), self._admission.admits)
                if news:
                    self.tell_on(news)
                    self._learnt()
                return
        raise WireDamaged("a peer's gossip can't be read")

    def _now_ms(self) -> int:
        return self._clock.monotonic_us() // 1000
