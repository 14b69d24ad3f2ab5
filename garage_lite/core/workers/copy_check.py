"""Records when this node last had every acknowledged write, for reading without a quorum.

Once anti-entropy has merged all rows of peers that form a read quorum with this node, it has every
write that was acknowledged before that round began. The time is saved only while the disk is in
use, and when the quorum is lost. A restart can therefore make it earlier, but never later.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from typing import Final

from garage_lite.core.cluster.sync.anti_entropy import AntiEntropy
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import PARTITIONS, NodeId
from garage_lite.core.layout.lookup import NodeSet

log = logging.getLogger(__name__)

STATE_NAME: Final = "complete copy"
STEP_SECONDS: Final = 10.0
_AWAKE_MS: Final = 180_000
"""A disk is assumed to spin for this long after a write."""


class CopyCheck:
    def __init__(
        self,
        sync: AntiEntropy,
        state: NodeState,
        merged_us: Mapping[NodeId, int],
        lacks_blocks: Callable[[], bool],
    ) -> None:
        """`merged_us` is that of the anti-entropy worker."""
        self._merged_us, self._round_us = merged_us, 0
        self._sync, self._state, self._lacks_blocks = sync, state, lacks_blocks
        self._node = sync.cluster.node
        self._complete_ms = self._saved_ms = int(state.get(STATE_NAME) or 0)

    def is_cut_off(self) -> bool:
        """Return whether this node can't read the catalog, or any partition, from a quorum.

        A removed node is not cut off, and must not show its own copy.
        """
        lookup, up = self._sync.layout.lookup, {self._node, *self._sync.cluster.peers.connected()}
        if not lookup.ready or self._sync.layout.single_node or self._sync.layout.is_removed:
            return False
        return (
            self._sync.tables.settings.is_refused
            or not all(_is_quorum(up, one) for one in lookup.catalog_read_sets())
            or not any(_is_quorum(up, lookup.read_set(one)) for one in range(PARTITIONS))
        )

    def stores_all(self) -> bool:
        """Return whether the newest layout gives this node every row and block."""
        lookup = self._sync.layout.lookup
        return lookup.ready and all(
            self._node in lookup.write_sets(partition, data=data)[-1].nodes
            for partition in range(PARTITIONS)
            for data in (False, True)
        )

    @property
    def complete_ms(self) -> int:
        """When this node last had everything, or 0 if it never had or is recovering."""
        return 0 if self._sync.recovering.reason is not None else self._complete_ms

    async def run(self, time_us: Callable[[], int | None]) -> None:
        """Run until cancelled. `time_us` returns the nodes' agreed time, if there is one."""
        while True:
            await asyncio.sleep(STEP_SECONDS)
            try:
                await self._step(time_us())
            except GarageLiteError as error:
                log.debug("the age of this node's copy stays as it is: %s", error)

    async def _step(self, agreed_us: int | None) -> None:
        sync, now_ms = self._sync, self._sync.clock.now_ms()
        round_us = 0 if self.is_cut_off() else self._last_round_us()
        if sync.layout.single_node or sync.recovering.reason is not None or not self.stores_all():
            self._complete_ms = 0
        elif round_us > self._round_us and agreed_us is not None and not self._lacks_blocks():
            self._round_us, age_ms = round_us, (sync.clock.monotonic_us() - round_us) // 1000
            self._complete_ms = min(now_ms, agreed_us // 1000) - age_ms
        complete_ms, is_awake = self._complete_ms, now_ms - self._state.active_ms < _AWAKE_MS
        must_save = complete_ms < self._saved_ms or not self._saved_ms or self.is_cut_off()
        if complete_ms != self._saved_ms and (is_awake or must_save):
            await self._state.refresh(STATE_NAME, b"%d" % complete_ms)
            self._saved_ms = complete_ms

    def _last_round_us(self) -> int:
        """Return the last monotonic time of which this node has a read quorum's rows, or 0."""
        lookup, merged = self._sync.layout.lookup, {self._node}
        sets = {*lookup.catalog_read_sets(), *map(lookup.read_set, range(PARTITIONS))}
        for at_us, peer in sorted(((at, n) for n, at in self._merged_us.items()), reverse=True):
            merged.add(peer)
            if all(_is_quorum(merged, one) for one in sets):
                return at_us
        return 0


def _is_quorum(nodes: Collection[NodeId], of: NodeSet | None) -> bool:
    return of is not None and sum(node in nodes for node in of.nodes) >= of.needed
