"""Reads the counters of many buckets in one round trip.

Every replica gets one request for all the buckets that it stores, and the read ends when each set
of replicas has a quorum. A node that is down, hung or recovering therefore costs no time. The
request is a plain GET of rows.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from garage_lite.core.cluster.fan_out import FanOut
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.cluster.table.service import ReadOp
from garage_lite.core.errors import DamagedRow, QuorumNotReached, Recovering
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.rowkeys import Table, counter_row, partition_of_row
from garage_lite.core.table.read_merge import highest_counters
from garage_lite.core.tasks import map_bounded, yielding
from garage_lite.core.wire.mux import PeerFailed

KEYS_PER_REQUEST: Final = 1000
"""A replica reads these without yielding, and its response has about 50 KB."""
_KEYS_PER_YIELD: Final = 100
_ERRORS_OF_ONE_SHARD: Final = (Recovering.code, DamagedRow.code)

_Rows = dict[bytes, bytes]


async def read_many_counters(
    tables: TableCoordinator, buckets: Sequence[BucketId]
) -> dict[BucketId, Counters]:
    """Return the counters of each bucket, as `read_counters` does for one.

    Raises QuorumNotReached if those of any bucket are unknown.
    """
    if not buckets:
        return {}
    keys = [counter_row(bucket) for bucket in buckets]
    replies = await tables.timed(Table.COUNTER, _read(tables, keys))
    return {
        bucket: highest_counters(rows.get(key) for rows in replies)
        async for bucket, key in yielding(zip(buckets, keys, strict=True))
    }


async def _read(tables: TableCoordinator, keys: list[bytes]) -> list[_Rows]:
    if tables.single_node:
        return [await _read_local(tables, keys)]
    whole = _Round(tables, keys)
    try:
        return await whole.run()
    except QuorumNotReached:
        if not whole.has_refusal:
            raise
    # One shard has failed a node's whole request, and other shards may need that node.
    shards: dict[int, list[bytes]] = {}
    for key in keys:
        shards.setdefault(partition_of_row(key), []).append(key)
    rounds = [(_Round(tables, some),) for some in shards.values()]
    return [rows async for replies in map_bounded(_Round.run, rounds) for rows in replies]


async def _read_local(tables: TableCoordinator, keys: list[bytes]) -> _Rows:
    rows: _Rows = {}
    for at in range(0, len(keys), _KEYS_PER_YIELD):
        await asyncio.sleep(0)
        some = keys[at : at + _KEYS_PER_YIELD]
        if tables.single_node:  # It serves what it has, also after a loss.
            rows |= {key: value for key in some if (value := await tables.active.get(key))}
        else:
            rows |= (await tables.rows.read(ReadOp.GET, some)).rows
    return rows


class _Round:
    """One request to each replica of some rows."""

    def __init__(self, tables: TableCoordinator, keys: list[bytes]) -> None:
        self._tables = tables
        self._keys = keys
        self._keys_of: dict[NodeId, list[bytes]] = {}
        self._lookup = tables.layout.lookup
        self.has_refusal = False
        """Whether a replica failed for a reason that may concern only some of its rows."""

    async def run(self) -> list[_Rows]:
        """Return the rows of at least a quorum of each set. Raises QuorumNotReached."""
        tables = self._tables
        responses = await FanOut(tables, tables.layout, tables.cluster).query(self._sets, self._ask)
        return list(responses.values())

    def _sets(self, lookup: Lookup) -> list[NodeSet | None]:
        self._lookup, self._keys_of = lookup, {}
        sets = [lookup.read_set(partition_of_row(key)) for key in self._keys]
        for key, readers in zip(self._keys, sets, strict=True):
            for node in readers.nodes if readers else ():
                self._keys_of.setdefault(node, []).append(key)
        return sets

    async def _ask(self, node: NodeId, version: int) -> _Rows:
        keys = self._keys_of.get(node, self._keys)
        try:
            if node == self._tables.cluster.node:
                return await _read_local(self._tables, keys)
            starts = range(0, len(keys), KEYS_PER_REQUEST)
            requests = [(node, keys[at : at + KEYS_PER_REQUEST]) for at in starts]
            replies = [rows async for rows in map_bounded(self._read_at, requests)]
        except (Recovering, DamagedRow, PeerFailed) as error:
            self.has_refusal |= error.code in _ERRORS_OF_ONE_SHARD
            raise
        return {key: value for rows in replies for key, value in rows.items()}

    async def _read_at(self, node: NodeId, keys: list[bytes]) -> _Rows:
        payload = [self._lookup.versions[-1], int(ReadOp.GET), keys]
        return (await self._tables.quorum_rows.read_at(node, payload)).rows
