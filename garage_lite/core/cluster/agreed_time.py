"""Decides whether a moment has passed, for Object Lock, without trusting a single clock.

A node does not count a forward step of its wall clock: its steady time advances no faster than its
monotonic clock has since the node started. That protects a single node until it is restarted. In a
cluster, the steady time of a majority of the nodes must have reached the moment as well. Every
doubt makes the time earlier, so that a retention ends late rather than early.

A period that starts with an event, such as a deletion in a vault, is also safe across restarts: it
counts only the time for which a node has run since then (core/model/object_lock/running_time.py).

    time/steady: nil -> the steady time in milliseconds
                 start -> the start plus the running time since then
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final, Protocol

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS
from garage_lite.core.errors import ClockInsane, GarageLiteError, QuorumNotReached, StorageFailed
from garage_lite.core.ids import NodeId
from garage_lite.core.model.object_lock.running_time import RunningTime
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Clock
from garage_lite.core.text.message import coded

log = logging.getLogger(__name__)

STEADY: Final = "time/steady"
STATE_NAME: Final = "running time"
SAVE_INTERVAL_US: Final = 3_600_000_000
"""A crash loses at most this much running time, unless the node has been idle."""
IDLE_INTERVAL_US_MAX: Final = 25 * SAVE_INTERVAL_US
"""An idle node saves whenever its uptime has doubled, up to this interval."""
_AWAKE_MS: Final = 180_000
"""A disk is assumed to spin for this long after a write."""


class LocalState(Protocol):
    """Durable values of this node, as in table/node_state.py."""

    def get(self, name: str) -> bytes | None: ...

    async def set(self, name: str, value: bytes | None, *, control: bool = False) -> None: ...

    @property
    def active_ms(self) -> int: ...

    async def refresh(self, name: str, value: bytes) -> None: ...


class AgreedTime:
    """This node's steady time, and the comparison with that of its peers."""

    def __init__(
        self,
        cluster: Cluster,
        layout: ClusterLayout,
        clock: Clock,
        state: LocalState,
        last_write_us: int,
    ) -> None:
        """Without a record of its running time, the node trusts the time up to `last_write_us`,
        or up to now if that is 0."""
        self._cluster = cluster
        self._layout = layout
        self._clock = clock
        self._offset_us = clock.now_us() - clock.monotonic_us()
        self._lead_ms = 0
        """How far the peers were ahead of `_elapsed_ms` after a backward step of this clock."""
        self._state = state
        self._trusted_ms = (last_write_us or clock.now_us()) // 1000
        self._running: RunningTime | None = None
        self._started_us = clock.monotonic_us()
        self._save_due_us = self._idle_due_us = 0
        self._has_unsaved_step = self._has_unreported_step = False
        cluster.endpoints.serve(STEADY, self._on_steady)

    def wall_ms(self) -> int:
        return self._clock.now_ms()

    def steady_ms(self) -> int:
        """Return the wall clock time without its forward steps since the start."""
        return min(self.wall_ms(), self._elapsed_ms())

    def latest_ms(self) -> int:
        """Return the wall clock time without its backward steps, for the start of a retention."""
        return max(self.wall_ms(), self._elapsed_ms() + self._lead_ms)

    def _elapsed_ms(self) -> int:
        return (self._offset_us + self._clock.monotonic_us()) // 1000

    async def start_period(self) -> int:
        """Return the present time, as the `since_ms` of later calls.

        After a backward step of the clock, this node and its peers first record that step. They
        would otherwise count the days that it repeats. Raises ClockInsane or StorageFailed.
        """
        if not self._cluster.clock_is_sane():
            raise ClockInsane
        running = self._observe()
        if self._has_unsaved_step:
            await self._save()
        if self._has_unreported_step:
            peers = self._layout.history.nodes()
            asked = [self._ask(node, None) for node in sorted(peers) if node != self._cluster.node]
            times = [time_ms for _, time_ms in await asyncio.gather(*asked) if time_ms is not None]
            self._lead_ms = max(self._lead_ms, min(times, default=0) - self._elapsed_ms())
            self._has_unreported_step = bool(asked) and not times
        return max(self.latest_ms(), running.reached_ms)

    def end_of(self, since_ms: int, period_ms: int) -> int:
        """Return the earliest time at which a period ends, without asking other nodes."""
        if self._layout.single_node:
            return self._observe().end_of(since_ms, period_ms)
        return since_ms + period_ms

    async def has_passed(self, moment_ms: int, since_ms: int | None = None) -> bool:
        """Return whether a majority in every active layout version has reached the moment.

        With `since_ms`, they must have been running for the whole time between the two.
        Raises QuorumNotReached if that depends on nodes that do not respond.
        """
        if self._layout.single_node:
            return self._reached_ms(since_ms) >= moment_ms
        sets = [set(one.nodes) for one in self._layout.lookup.catalog_write_sets()]

        def is_majority(nodes: set[NodeId]) -> bool:
            return bool(sets) and all(2 * len(one & nodes) > len(one) for one in sets)

        possible: set[NodeId] = set().union(*sets)
        agreeing: set[NodeId] = set()
        tasks = [asyncio.create_task(self._ask(node, since_ms)) for node in sorted(possible)]
        try:
            for response in asyncio.as_completed(tasks):
                node, time_ms = await response
                if time_ms is not None and time_ms >= moment_ms:
                    agreeing.add(node)
                elif time_ms is not None:
                    possible.remove(node)
                if is_majority(agreeing) or not is_majority(possible):
                    return is_majority(agreeing)
        finally:
            for task in tasks:
                task.cancel()
        raise QuorumNotReached(
            coded(
                "lock.end_unconfirmed",
                "Too few nodes confirm that the version's retention has ended.",
            )
        )

    async def _ask(self, node: NodeId, since_ms: int | None) -> tuple[NodeId, int | None]:
        """Return the node and its steady time, or None in place of a time that it did not give."""
        try:
            reply = await self._cluster.call(node, STEADY, since_ms, timeout=DEADLINE_SECONDS)
        except GarageLiteError:
            return node, None
        return node, reply.payload if type(reply.payload) is int else None

    async def _on_steady(self, request: RpcRequest) -> int:
        time_ms = self._reached_ms(request.payload if type(request.payload) is int else None)
        await self.record()
        return time_ms

    def _reached_ms(self, since_ms: int | None) -> int:
        if since_ms is None:
            return self.steady_ms()
        return min(self.wall_ms(), since_ms + self._observe().counted_ms(since_ms))

    # --- running time

    def running_ms(self) -> int:
        """Return a count of this node's running time, which continues across restarts."""
        return self._observe().total_ms

    async def record(self) -> None:
        """Note the time, and save the running time if that is due. A failure is logged.

        Call this about once a minute while a lock or a pause counts by it.
        """
        self._observe()
        is_idle = self.wall_ms() - self._state.active_ms > _AWAKE_MS
        due_us = self._idle_due_us if is_idle else self._save_due_us
        if self._has_unsaved_step or self._clock.monotonic_us() >= due_us:
            try:
                await self._save()
            except GarageLiteError as error:
                log.warning("This node's running time could not be saved: %s", error)

    async def close(self) -> None:
        if self._running is not None:
            self._save_due_us = self._idle_due_us = 0
            await self.record()

    def _observe(self) -> RunningTime:
        if self._running is None:
            self._running = self._load()
        # A board that boots in 1970 would erase its record, although it writes nothing yet.
        if self._cluster.clock_is_sane() and self._running.observe(
            self.latest_ms(), self._clock.monotonic_ms()
        ):
            self._has_unsaved_step = self._has_unreported_step = True
        return self._running

    def _load(self) -> RunningTime:
        trusted_ms = self._trusted_ms
        try:
            if row := self._state.get(STATE_NAME):
                return RunningTime.decode(row)
        except StorageFailed as error:
            log.warning("The periods of locked buckets start again on this node: %s", error)
            trusted_ms = 0
        self._has_unsaved_step = True
        return RunningTime([[0, trusted_ms]], self._clock.monotonic_ms())

    async def _save(self) -> None:
        row = self._observe().encode()
        if self._has_unsaved_step:
            await self._state.set(STATE_NAME, row, control=True)
        else:
            await self._state.refresh(STATE_NAME, row)
        self._has_unsaved_step = False
        now_us = self._clock.monotonic_us()
        self._save_due_us = now_us + SAVE_INTERVAL_US
        uptime_us = max(now_us - self._started_us, SAVE_INTERVAL_US)
        self._idle_due_us = now_us + min(uptime_us, IDLE_INTERVAL_US_MAX)
