"""The server side of anti-entropy: serves this node's digests, row hashes and rows.

A peer first compares digests, then the keys and hashes in the slots that differ, and then fetches
rows. In a large shard it finds the keys with sync/ranges instead (see range_search.py). It sends
the rows that this node lacks with rows/write. A shard is encoded as [group, partition]. Every
response is bounded, whatever the request.

    sync/digests: [layout version, [[group, partition, summary], ...]]
                  -> [[true | digest | nil, recovering], ...]
                     true: the rows are the same; nil: not available yet, retry later
    sync/hashes:  [layout version, group, partition, slots, after, up to | nil]
                  -> [[key, hash, ...], covered to | nil]          rows with after < key <= up to
    sync/rows:    [layout version, group, partition, [key, ...]]
                  -> [[[key, value] | [key, value, inline data], ...], number of keys covered]
"""

from __future__ import annotations

import asyncio
from itertools import chain
from typing import Any, Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.sync.digests import RowDigests
from garage_lite.core.cluster.sync.recovery import RecoveryTracker
from garage_lite.core.errors import InvalidArgument, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import ROWS_RESPONSE_BYTES_MAX
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.sync.batches import SyncRow, size_of, with_inline
from garage_lite.core.sync.digest import SHARDS, SLOTS, Shard, ShardDigest, shard_of
from garage_lite.core.table.metrics import TableMetrics
from garage_lite.core.table.schema import View
lazy from garage_lite.core.cluster.sync.range_search import answer

DIGESTS: Final = "sync/digests"
HASHES: Final = "sync/hashes"
RANGES: Final = "sync/ranges"
ROWS: Final = "sync/rows"
SHARDS_MAX: Final = 64
"""Maximum number of shards in one digest request."""
COMPUTE_SECONDS: Final = 5.0
"""How long a response waits for digests to be computed. Slower computations continue in the
background."""
_RESPONSES_AT_ONCE: Final = 4


class SyncService:
    """The anti-entropy endpoints, which the constructor registers."""

    def __init__(
        self,
        view: View,
        digests: RowDigests,
        layout: ClusterLayout,
        recovering: RecoveryTracker,
        endpoints: Endpoints,
        counts: TableMetrics,
    ) -> None:
        """`view` must contain only durable rows."""
        self._view = view
        self._digests = digests
        self._layout = layout
        self._recovering = recovering
        self._counts = counts
        self._response_permits = asyncio.Semaphore(_RESPONSES_AT_ONCE)
        endpoints.serve(DIGESTS, self._on_digests)
        endpoints.serve(HASHES, self._on_hashes)
        endpoints.serve(RANGES, self._on_ranges)
        endpoints.serve(ROWS, self._on_rows)

    def _refuse_stale(self, peer: NodeId, version: int) -> None:
        """Reject an obsolete layout version.

        Forked peers are allowed, because rows that both sides share from an older layout are still
        worth syncing.
        """
        self._layout.refuse_stale(peer, version, allow_fork=True)

    async def _on_digests(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [int() as version, list() as requested, *_] if len(requested) <= SHARDS_MAX:
                self._refuse_stale(request.peer, version)
                shards = [_parse_shard(*one[:2]) for one in requested]
                found = await self._compute(shards)
                return [
                    [_compared(found.get(shard), one[2]), self._recovering.is_recovering(shard)]
                    for shard, one in zip(shards, requested, strict=True)
                ]
        raise InvalidArgument("a peer sent a malformed digests request")

    async def _compute(self, shards: list[Shard]) -> dict[Shard, ShardDigest]:
        """Return the digests that are available within COMPUTE_SECONDS."""
        shards = [shard for shard in shards if not self._recovering.hides(shard)]
        unknown = [shard for shard in shards if self._digests.without_reading(shard) is None]
        if unknown:
            waits = [asyncio.ensure_future(self._digests.of(shard)) for shard in unknown]
            done, late = await asyncio.wait(waits, timeout=COMPUTE_SECONDS)
            for wait in late:
                wait.cancel()
            for wait in done:
                wait.result()
        known = {shard: self._digests.known(shard) for shard in shards}
        return {shard: digest for shard, digest in known.items() if digest is not None}

    async def _on_hashes(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [
                int() as version,
                group,
                partition,
                bytes() as slots,
                bytes() as after,
                bytes() | None as up_to,
                *_,
            ]:
                self._refuse_stale(request.peer, version)
                wanted = {slot for slot in slots if slot < SLOTS}
                shard = self._visible_shard(group, partition)
                async with self._response_permits:
                    page = await self._digests.hashes(shard, wanted, after, up_to)
                return [list(chain.from_iterable(page.by_key.items())), page.covered_to]
        raise InvalidArgument("a peer sent a malformed hashes request")

    async def _on_ranges(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [int() as version, group, partition, list() as bounds, list() as questions, *_]:
                self._refuse_stale(request.peer, version)
                shard = self._visible_shard(group, partition)
                async with self._response_permits:
                    return await answer(self._digests, shard, bounds, questions)
        raise InvalidArgument("a peer sent a malformed range")

    async def _on_rows(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [int() as version, group, partition, list() as keys, *_]:
                self._refuse_stale(request.peer, version)
                rows, covered = self._rows(self._visible_shard(group, partition), keys)
                self._counts.record_transfer(self._counts.sent, request.peer, rows)
                return [rows, covered]
        raise InvalidArgument("a peer sent a malformed rows request")

    def _visible_shard(self, group: Any, partition: Any) -> Shard:
        shard = _parse_shard(group, partition)
        if self._recovering.hides(shard):
            raise Unavailable("rows that may be stale are not shown")
        return shard

    def _rows(self, shard: Shard, keys: list[Any]) -> tuple[list[SyncRow], int]:
        rows: list[SyncRow] = []
        size = covered = 0
        for key in keys:
            if not isinstance(key, bytes) or len(key) < 2 or shard_of(key) != shard:
                raise InvalidArgument("a peer sent a malformed row request")
            value = self._view.get(key)
            found = [] if value is None else list(with_inline([(key, value)], self._view.get))
            size += sum(map(size_of, found))
            if rows and size > ROWS_RESPONSE_BYTES_MAX:
                break
            rows += found
            covered += 1
        return rows, covered


def _parse_shard(group: Any, partition: Any) -> Shard:
    if group in SHARDS and isinstance(partition, int) and 0 <= partition < 256:
        return SHARDS[group][partition]
    raise InvalidArgument("a peer sent a malformed partition request")


def _compared(digest: ShardDigest | None, other: Any) -> bool | bytes | None:
    if digest is None:
        return None
    return True if digest.summary() == other else digest.encode()
