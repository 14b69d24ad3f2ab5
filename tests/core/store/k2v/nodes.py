"""Several nodes that serve K2V in one simulated event loop; see tests/core/cluster/replicas.py.

async def main():
    async with K2vNodes(3) as w:
        await w.put(0, b"name", b"value")
        assert await w.values(1, b"name") == [b"value"]
run(main())
"""

from __future__ import annotations

from typing import Self

from garage_lite.core.cluster.sync.recovery import RecoveryTracker
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.k2v import Context, Counts, Item
from garage_lite.core.model.rowkeys import Table, catalog_row, k2v_prefix
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.store.k2v.ranges import K2vRange, ResponseReservation
from garage_lite.core.store.k2v.service import Insert, ItemFilter, K2v
from garage_lite.core.table.schema import Update
from tests.core.cluster.replicas import Replicas
from tests.sim.harness.files import SimFiles

BUCKET = BucketId(b"\x42" * 32)
PK = b"mailbox"


class K2vNodes(Replicas):
    """A simulated cluster in which `w.k2v[n]` is the K2V service of node n."""

    k2v: list[K2v]
    recovering: list[RecoveryTracker]

    async def __aenter__(self) -> Self:
        await super().__aenter__()
        self.k2v, self.recovering = [], []
        for number in range(self.count):
            self._begin(number)
        bucket = Update(catalog_row(Table.BUCKET, BUCKET), Bucket(BUCKET, 1).encode())
        await self[0].write([bucket])
        return self

    async def __aexit__(self, *_: object) -> None:
        for k2v in self.k2v:
            await k2v.stop()
        await super().__aexit__()

    def _begin(self, number: int) -> None:
        member = self.members[number]
        state = NodeState(member.replica, member.clock)
        recovering = RecoveryTracker(
            member.store, state, member.layout, member.cluster.peers.connected
        )
        recovering.confirm()
        made = K2v(
            member.replica,
            member.tables,
            member.layout,
            member.cluster,
            recovering,
            member.clock,
            member.entropy,
        )
        self.k2v[number:] = [made, *self.k2v[number + 1 :]]
        self.recovering[number:] = [recovering, *self.recovering[number + 1 :]]

    async def restart(self, number: int, *, empty: bool = False) -> None:
        """Restart a node with its existing disk, or with an empty disk if `empty` is set."""
        member, history = self.members[number], self.members[0].layout.history
        await self.k2v[number].stop()
        await member.close()
        member.boots += 1
        member.endpoints = Endpoints()
        if empty:
            member.files = SimFiles()
        await member.open(self._mode)
        await self.know(history)
        self._begin(number)

    # --- shorthands for operations

    async def put(
        self,
        node: int,
        name: bytes,
        value: bytes | None,
        seen: Context | None = None,
        pk: bytes = PK,
    ) -> None:
        await self.k2v[node].insert(BUCKET, [Insert(pk, name, value, seen or {})])

    async def get(self, node: int, name: bytes, pk: bytes = PK) -> Item:
        return await self.k2v[node].get(BUCKET, pk, name) or Item()

    async def values(self, node: int, name: bytes, pk: bytes = PK) -> list[bytes | None]:
        return sorted((await self.get(node, name, pk)).values(), key=repr)

    async def names(
        self, node: int, wanted: K2vRange | None = None, kind: ItemFilter | None = None
    ) -> list[bytes]:
        wanted, kind = wanted or K2vRange(), kind or ItemFilter()
        page = await self.k2v[node].items(BUCKET, PK, wanted, kind, ResponseReservation())
        return [name for name, _ in page.entries]

    async def index(self, node: int, wanted: K2vRange | None = None) -> dict[bytes, Counts]:
        page = await self.k2v[node].index(BUCKET, wanted or K2vRange(), ResponseReservation())
        return dict(page.entries)

    def held(self, node: int, name: bytes, pk: bytes = PK) -> Item:
        """Return the item as stored on this one replica."""
        row = self.members[node].holds(k2v_prefix(BUCKET, pk) + name)
        return Item() if row is None else Item.decode(row)
