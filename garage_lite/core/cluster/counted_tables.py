"""The tables, with every read and write timed: what a node works with.

Only the outermost call counts, as its caller sees it. Must not change what a call does.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Sequence

from garage_lite.core.cluster.cluster_layout import ClusterLayout
from garage_lite.core.cluster.peers import Cluster
from garage_lite.core.cluster.quorum_rows import Offered
from garage_lite.core.cluster.row_batches import Row
from garage_lite.core.cluster.tables import Tables
from garage_lite.core.disk.replica import Guard, Replica
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.table.checks import Check
from garage_lite.core.table.counts import TableCounts
from garage_lite.core.table.folding import Fold, Run
from garage_lite.core.table.schema import Change, Update

Batch = tuple[list[bytes], list[bytes]]


class CountedTables(Tables):
    """As `Tables`; counts in those of the replica."""

    def __init__(
        self,
        replica: Replica,
        layout: ClusterLayout,
        cluster: Cluster,
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        super().__init__(replica, layout, cluster, clock, entropy)
        # Looked up once: every small request reads twice, and each call counts.
        self._time = asyncio.get_running_loop().time
        self._got = replica.counts.got

    async def get(self, key: bytes) -> bytes | None:
        begun = self._time()
        try:
            return await Tables.get(self, key)
        finally:
            self._got(key[0], self._time() - begun)

    async def with_prefix(self, prefix: bytes) -> list[Row]:
        begun = self._time()
        try:
            return await Tables.with_prefix(self, prefix)
        finally:
            self._got(prefix[0], self._time() - begun)

    def known_version(self, prefix: bytes) -> ObjectVersion | None:
        version = self.current.get(prefix)
        if version is not None:
            self._got(prefix[0], 0.0)
        return version

    async def versions(self, prefix: bytes, named: Iterable[bytes] | None = None) -> list[Row]:
        begun = self._time()
        try:
            return await Tables.versions(self, prefix, named)
        finally:
            self._got(prefix[0], self._time() - begun)

    async def folded(self, start: bytes, end: bytes, fold: Fold, most: int) -> list[Run]:
        begun = self._time()
        try:
            return await super().folded(start, end, fold, most)
        finally:
            self._got(start[0], self._time() - begun)

    def scan(
        self, start: bytes, end: bytes, *, told: Sequence[Update] = ()
    ) -> AsyncIterator[Batch]:
        return _TimedBatches(super().scan(start, end, told=told), start, self.rows.counts)

    async def write(
        self,
        changes: Sequence[Change],
        guard: Guard | None = None,
        *,
        checks: Sequence[Check] = (),
        deletes_only: bool = False,
        new: bool = True,
        offered: Offered | None = None,
    ) -> None:
        begun = self._time()
        try:
            await Tables.write(
                self,
                changes,
                guard,
                checks=checks,
                deletes_only=deletes_only,
                new=new,
                offered=offered,
            )
        finally:
            tables = {change.key[0] for change in changes}
            self.rows.counts.put(tables, self._time() - begun)


class _TimedBatches:
    """Each batch of a scan is a read. No generator: one left early would wait for the loop."""

    def __init__(self, batches: AsyncIterator[Batch], start: bytes, counts: TableCounts) -> None:
        self._batches = batches
        self._table = start[0]
        self._counts = counts

    def __aiter__(self) -> _TimedBatches:
        return self

    async def __anext__(self) -> Batch:
        clock = asyncio.get_running_loop().time
        begun = clock()
        batch = await anext(self._batches)
        self._counts.got(self._table, clock() - begun)
        return batch
