"""A lease that lets a node read the catalog (buckets, aliases, keys) locally, never stale.

While it serves requests, a node repeatedly polls its peers for catalog changes and applies them. A
quorum of responses grants it a lease (see core/lease.py), which makes local reads equivalent to
quorum reads for a few seconds. If the lease has expired, or a name is unknown locally and may be
new, a request waits for one more polling round. All waiting requests share that round.

A catalog change is acknowledged only when every node has applied it or has lost its lease. A single
node does none of this. This module must not interpret the rows.

    settings/lease:   [layout version, [run, number] | nil]
                      -> [run, number, [key, value, ...] | nil]
        `run` identifies one run of the responding node, and `number` its latest change.
        The rows are those changed since the number in the request.
        nil means that there are too many changes, and the caller must read all rows.
    settings/applied: [layout version, [[key, value], ...]]
                      -> [any node: us, {node: us, ...}]
        The rows are applied on return. The response says which earlier grants may still
        be held, and for how many microseconds.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Iterable, Sequence
from itertools import zip_longest
from typing import Any, Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS, QuorumCalls
from garage_lite.core.cluster.table.quorum_io import (
    LayoutOutdated,
    PullLayout,
    QuorumRows,
    retry_on_new_layout,
)
from garage_lite.core.cluster.table.service import ReadOp, RowService, WriteFlags
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import (
    GarageLiteError,
    InvalidArgument,
    NodeStopping,
    Recovering,
    RunsTwice,
    StaleLayout,
    StorageFailed,
    Unavailable,
)
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.lease import (
    GRANT_US,
    NEVER,
    RENEW_US,
    Grants,
    Lease,
    LeaseExpiry,
    Outstanding,
)
from garage_lite.core.limits import (
    ROWS_RESPONSE_BYTES_MAX,
    SETTINGS_FEED_ROWS_MAX,
    TRANSACTION_BYTES_MAX,
)
from garage_lite.core.model.rowkeys import EVENT_LOGS, Table
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.quorum import QuorumResult
from garage_lite.core.sync.change_feed import ChangeFeed
from garage_lite.core.table.schema import Change, Update, is_catalog
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.wire.send_queue import URGENT

RENEW: Final = "settings/lease"
APPLIED: Final = "settings/applied"
IDLE_US: Final = 300_000_000
"""A node that serves no request for this long stops renewing its lease. Its next request then costs
one extra round."""
REFRESH_INTERVAL_SECONDS: Final = 0.05
"""Minimum interval between on-demand rounds. Unauthenticated clients can request unknown names at
any rate, so all requests in an interval share one round."""
_FLAGS: Final = WriteFlags.MERGE | WriteFlags.DELETES
"""A node with a full disk must still be able to apply revocations."""
_PAGE_ROWS: Final = 1_000
_PART_BYTES: Final = TRANSACTION_BYTES_MAX // 2
_SETTINGS: Final = (bytes((Table.BUCKET, 0)), bytes((Table.OBJECT, 0)))

Position = tuple[bytes, int]
"""A position in a peer's change feed: the id of the peer's run, and a change number."""


class SettingsLease:
    """Holds this node's lease and grants leases to peers."""

    def __init__(
        self,
        replica: Replica,
        rows: RowService,
        quorum: QuorumRows,
        layout: ClusterLayout,
        cluster: Cluster,
        clock: Clock,
        entropy: Entropy,
        pull_layout: PullLayout,
    ) -> None:
        """Register the endpoints."""
        self._replica = replica
        self._rows = rows
        self._quorum = quorum
        self._layout = layout
        self._cluster = cluster
        self._clock = clock
        self._pull_layout = pull_layout
        self._here = cluster.node
        self._calls = QuorumCalls(cluster)
        self._run = entropy.token(8)
        self._feed = ChangeFeed(SETTINGS_FEED_ROWS_MAX)
        self._grants: Grants[NodeId] = Grants(clock.monotonic_us())
        self._lease: Lease[NodeId] = Lease()
        self._known: dict[NodeId, Position] = {}
        self._until_us = NEVER
        self._used_us = NEVER
        self._refresh_task: asyncio.Task[None] | None = None
        self._refreshed_at = float("-inf")
        self._renewal_task: asyncio.Task[None] | None = None
        self._confirming = asyncio.Lock()
        self._started = False
        self._has_failed = False
        replica.listen(self._changed)
        cluster.endpoints.serve(RENEW, self._on_renew)
        cluster.endpoints.serve(APPLIED, self._on_applied)
        layout.on_change(self._layout_changed)
        self._update_expiry()

    # --- reading

    @property
    def valid(self) -> bool:
        """Whether the local catalog currently contains every acknowledged change."""
        if self._cluster.has_duplicate_id() or self._layout.is_removed:
            return False
        if self._layout.single_node:
            return True
        self._used_us = self._clock.monotonic_us()
        return self._used_us < self._until_us

    @property
    def is_refused(self) -> bool:
        """Whether the lease has expired, and the last round of polling found no quorum."""
        return self._has_failed and not self.valid

    @property
    def receives_writes(self) -> bool:
        """Whether catalog writes are sent to this node. A node without a role receives none."""
        return self._layout.single_node or self._here in self._layout.lookup.nodes

    async def fresh(self) -> None:
        """Wait until the local catalog contains every change acknowledged before the call.

        Raises QuorumNotReached, RunsTwice, NodeStopping or StorageFailed.
        """
        if not self.valid:
            await self.refresh()

    async def refresh(self) -> None:
        """Poll the peers even if the lease is valid.

        Unlike `fresh`, this also finds the buckets, aliases and keys that were newly created before
        the call. It raises the same errors.
        """
        if self._cluster.has_duplicate_id():
            raise RunsTwice
        self._layout.refuse_if_removed()
        if self._layout.single_node:
            return
        if self._refresh_task is not None:
            # The round in flight began too early to see everything acknowledged by now.
            await asyncio.wait([self._refresh_task])
        if self._refresh_task is None:
            self._refresh_task = asyncio.create_task(self._paced_renew())
            self._refresh_task.add_done_callback(self._on_refresh_done)
        refresh_task = self._refresh_task
        await asyncio.wait([refresh_task])
        if refresh_task.cancelled():
            raise NodeStopping
        refresh_task.result()

    async def confirm(self) -> None:
        """Like `fresh`, but ask peers even if the read quorum is one. It raises the same errors."""
        if self._cluster.has_duplicate_id():
            raise RunsTwice
        self._layout.refuse_if_removed()
        async with self._confirming:
            until_us = self._expiry(self._layout.lookup.catalog_strict_sets())
            if not self._layout.single_node and self._clock.monotonic_us() >= until_us:
                await self._renew(strict=True)

    async def _paced_renew(self) -> None:
        now = asyncio.get_running_loop().time()
        await asyncio.sleep(max(0.0, self._refreshed_at + REFRESH_INTERVAL_SECONDS - now))
        self._refreshed_at = asyncio.get_running_loop().time()
        await self._renew()

    def _on_refresh_done(self, task: asyncio.Task[None]) -> None:
        self._refresh_task = None
        if not task.cancelled():
            task.exception()

    # --- holding a lease

    def start(self) -> None:
        """Start renewing the lease whenever it is in use and the cluster has other nodes."""
        self._started = True
        self._layout_changed()

    async def stop(self) -> None:
        self._started = False
        await cancel_and_wait(self._renewal_task, self._refresh_task)
        await self._calls.close()

    def _layout_changed(self) -> None:
        self._update_expiry()
        if self._started and self._renewal_task is None and not self._layout.single_node:
            self._renewal_task = asyncio.create_task(self._renewal_loop())

    def _update_expiry(self) -> None:
        self._until_us = self._expiry(self._layout.lookup.catalog_read_sets())

    def _expiry(self, readers: Iterable[NodeSet]) -> int:
        # Writers do not wait for a node without a role.
        holds = self._here in self._layout.lookup.nodes
        return self._lease.until(map(_quorum, readers)) if holds else NEVER

    async def _renewal_loop(self) -> None:
        try:
            while not self._layout.single_node:
                idle = self._clock.monotonic_us() - self._used_us > IDLE_US
                if not idle and self._here in self._layout.lookup.nodes:
                    with contextlib.suppress(GarageLiteError):
                        await self._renew()
                else:
                    self._has_failed = False
                await asyncio.sleep(RENEW_US / 1_000_000)
        finally:
            self._renewal_task = None

    async def _renew(self, *, strict: bool = False) -> None:
        """Apply everything that a read quorum had applied before the call.

        Raises QuorumNotReached or StorageFailed.
        """

        async def attempt() -> None:
            if (ahead := await self._poll_all(self._layout.lookup, strict)) is not None:
                raise LayoutOutdated(ahead)

        await retry_on_new_layout(attempt, self._pull_layout)

    async def _poll_all(self, lookup: Lookup, strict: bool) -> NodeId | None:
        """Poll the peers. Return the node that rejected this node's layout as outdated, if any."""
        requested_us = self._clock.monotonic_us()
        readers = lookup.catalog_strict_sets() if strict else lookup.catalog_read_sets()
        own = await self._rows.can_serve_soon(_SETTINGS[0])
        if own:
            self._lease.granted(self._here, requested_us)
            self._update_expiry()
            if all(one.needed == 1 and self._here in one.nodes for one in readers):
                return None

        async def request(node: NodeId) -> None:
            if node != self._here:
                await self._poll(node, lookup, requested_us)
            elif not own:
                raise Recovering

        outcome = await self._calls.write(readers, request, 0)
        if not strict:
            self._has_failed = outcome.verdict() is not QuorumResult.DONE
        if outcome.verdict() is QuorumResult.DONE:
            return None
        for node in outcome.failed_with(StaleLayout):
            return node
        raise outcome.error()

    async def _poll(self, node: NodeId, lookup: Lookup, requested_us: int) -> None:
        """Fetch and apply the changes of `node` that this node may lack."""
        known = self._known.get(node)
        payload = [lookup.versions[-1], None if known is None else list(known)]
        reply = await self._cluster.call(
            node, RENEW, payload, timeout=DEADLINE_SECONDS, priority=URGENT
        )
        match reply.payload:
            case [bytes() as run, int() as number, list() | None as rows, *_]:
                if rows is None:
                    await self._fetch_all(node, lookup)
                else:
                    await self._apply_rows(_parse_catalog_rows(zip_longest(rows[::2], rows[1::2])))
                self._known[node] = (run, number)
                self._lease.granted(node, requested_us)
                self._update_expiry()
                return
        raise StorageFailed("a peer sent a malformed lease response")

    async def _fetch_all(self, node: NodeId, lookup: Lookup) -> None:
        start, end = _SETTINGS
        only = NodeSet(0, (node,), 1)
        while True:
            try:
                responses = await self._quorum.read_responses(
                    lookup, only, ReadOp.RANGE, start, end, _PAGE_ROWS
                )
            except LayoutOutdated as stale:
                raise StaleLayout from stale  # The same error as for a rejected lease request.
            await self._apply_rows(_parse_catalog_rows(responses[node].rows.items()))
            covered_to = responses[node].covered_to
            if covered_to is None:
                return
            start = covered_to + b"\x00"

    async def _apply_rows(self, rows: Sequence[Update]) -> None:
        try:
            await self._store_rows(rows)
        except Unavailable, StorageFailed:
            # The report of a bad disk is itself a change, and must not end the lease. No request
            # depends on the event logs, and anti-entropy brings them later.
            await self._store_rows([row for row in rows if not row.key.startswith(EVENT_LOGS)])

    async def _store_rows(self, rows: Sequence[Update]) -> None:
        part: list[Update] = []
        size = 0
        for row in rows:
            if part and size + len(row.value) > _PART_BYTES:
                await self._rows.write(part, (), _FLAGS)
                part, size = [], 0
            part.append(row)
            size += len(row.key) + len(row.value) + 16
        if part:
            await self._rows.write(part, (), _FLAGS)

    # --- granting leases

    def _changed(self, key: bytes, value: bytes | None) -> None:
        self._feed.changed(key)

    async def _on_renew(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [int() as version, None, *_]:
                run, number = b"", 0
            case [int() as version, [bytes() as run, int() as number], *_]:
                pass
            case _:
                raise InvalidArgument("a peer sent a malformed lease request")
        self._layout.refuse_stale(request.peer, version)
        if not await self._rows.can_serve_soon(_SETTINGS[0]):
            raise Recovering
        self._grants.grant(request.peer, self._clock.monotonic_us())
        since = self._feed.since(number) if run == self._run else None
        return [self._run, self._feed.number, self._changed_rows(since)]

    def _changed_rows(self, keys: list[bytes] | None) -> list[bytes] | None:
        if keys is None:
            return None
        flat_rows: list[bytes] = []
        size = 0
        for key in keys:
            value = self._replica.durable.get(key)
            if value is not None:
                flat_rows += (key, value)
                size += len(key) + len(value)
            if size > ROWS_RESPONSE_BYTES_MAX:
                return None
        return flat_rows

    # --- writing

    async def settle(self, changes: Sequence[Change]) -> None:
        """Wait until every node that may hold a lease has applied `changes`.

        Call this after a write quorum has applied them. It takes at most the duration of a lease.
        """
        if self._layout.single_node:
            return
        lookup = self._layout.lookup
        replica_sets = lookup.catalog_write_sets()
        lapsing: LeaseExpiry[NodeId] = LeaseExpiry(
            map(_quorum, replica_sets), self._clock.monotonic_us()
        )
        rows = [tuple(change) for change in changes if is_catalog(change.key)]
        payload = [lookup.versions[-1], rows]

        async def notify(node: NodeId) -> None:
            lapsing.applied(node, await self._push(node, payload), self._clock.monotonic_us())

        nodes = dict.fromkeys(node for one in replica_sets for node in one.nodes)
        waiting = {asyncio.create_task(notify(node)) for node in nodes}
        try:
            while (left_us := lapsing.complete_at_us() - self._clock.monotonic_us()) > 0:
                if not waiting:
                    await asyncio.sleep(left_us / 1_000_000)
                    continue
                done, waiting = await asyncio.wait(
                    waiting, timeout=left_us / 1_000_000, return_when=asyncio.FIRST_COMPLETED
                )
                await _reap(done)
        finally:
            for task in waiting:
                task.cancel()
            await _reap(waiting)

    async def _push(self, node: NodeId, payload: list[Any]) -> Outstanding[NodeId]:
        reply = await self._cluster.call(
            node, APPLIED, payload, timeout=GRANT_US / 1_000_000, priority=URGENT
        )
        match reply.payload:
            case [int() as anybody, dict() as named, *_] if _are_times(named):
                return Outstanding(anybody, named)
        raise StorageFailed("a peer sent a malformed response to a change of settings")

    async def _on_applied(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [int() as version, list() as rows, *_]:
                self._layout.refuse_stale(request.peer, version)
                await self._rows.write(_parse_catalog_rows(rows), (), _FLAGS)
                outstanding = self._grants.outstanding(self._clock.monotonic_us())
                return [outstanding.anybody, dict(outstanding.named)]
        raise InvalidArgument("a peer sent a malformed change of settings message")


def _parse_catalog_rows(rows: Iterable[Any]) -> list[Update]:
    """Parse catalog rows from a peer. Raises StorageFailed."""
    found: list[Update] = []
    for row in rows:
        match row:
            case [bytes() as key, bytes() as value] if len(key) > 1 and is_catalog(key):
                found.append(Update(key, value))
            case _:
                raise StorageFailed("a peer sent a malformed row of settings message")
    return found


def _are_times(named: dict[Any, Any]) -> bool:
    return all(isinstance(node, bytes) and isinstance(us, int) for node, us in named.items())


def _quorum(nodes: NodeSet) -> tuple[tuple[NodeId, ...], int]:
    return nodes.nodes, nodes.needed


async def _reap(tasks: Collection[asyncio.Task[None]]) -> None:
    """Await the tasks and raise any unexpected error.

    A failure to reach a node is ignored, because the caller waits for that node's lease to expire
    instead.
    """
    for outcome in await asyncio.gather(*tasks, return_exceptions=True):
        if isinstance(outcome, Exception) and not isinstance(
            outcome, GarageLiteError | TimeoutError
        ):
            raise outcome
