"""Chooses the replica to read a block from, by latency and consistent hashing.

`LatencyEstimates` ranks nodes by distance and decides how long to wait for each. The round-trip
time of a small RPC measures a node's distance. Its usual time to the first byte of a block measures
the load on its disk and its link. A node that has just failed or been late is tried last for a
while. Times are in microseconds and are passed as arguments.

`Maglev` picks the same one among equally near replicas every time. The page caches of three small
machines then hold three different thirds of the blocks. When a node joins or leaves, the choice
changes for few blocks other than its own. See Eisenbud et al., "Maglev: A Fast and Reliable
Software Network Load Balancer", NSDI 2016, section 3.4. The table must not know which nodes are up
or how near they are.

This module must not know how blocks are requested.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from blake3 import blake3

from garage_lite.core.ids import BlockHash, NodeId

SLOTS: Final = 4099
"""A prime about 100 times the largest expected cluster size, so that the nodes' shares differ by
1%."""
_SLOT_OF: Final = slice(8, 16)
"""Hash bytes that are not already used to select the partition or the folder."""


class Maglev:
    """A Maglev table that ranks `nodes` for each block. Every node computes the same table."""

    def __init__(self, nodes: Iterable[NodeId], slots: int = SLOTS) -> None:
        """`slots` must be a prime greater than the number of nodes."""
        self.nodes = tuple(sorted(set(nodes)))
        self._table = _populate(self.nodes, slots)

    def order(self, block: BlockHash, among: Collection[NodeId]) -> list[NodeId]:
        """Return the nodes in `among` in order of preference.

        Nodes are ranked by their first appearance in the table, starting at the block's slot. Nodes
        that are not in the table come last.
        """
        wanted = set(among)
        found: list[NodeId] = []
        start = int.from_bytes(block[_SLOT_OF], "big") % max(len(self._table), 1)
        for step in range(len(self._table)):
            node = self._table[(start + step) % len(self._table)]
            if node in wanted:
                wanted.discard(node)
                found.append(node)
            if not wanted:
                break
        return found + sorted(wanted)


def _populate(nodes: tuple[NodeId, ...], slots: int) -> list[NodeId]:
    """Build the table. The nodes take turns, and each claims the next free slot in its own
    permutation."""
    if not nodes:
        return []
    turns = [_permutation(node, slots) for node in nodes]
    table: list[NodeId | None] = [None] * slots
    left = slots
    while left:
        for index, (at, skip) in enumerate(turns):
            while table[at] is not None:
                at = (at + skip) % slots
            table[at] = nodes[index]
            turns[index] = at, skip
            left -= 1
            if not left:
                break
    return [node for node in table if node is not None]


def _permutation(node: NodeId, slots: int) -> tuple[int, int]:
    """Return the offset and skip of a node's permutation, which covers all slots because `slots` is
    prime."""
    digest = blake3(node).digest()
    offset = int.from_bytes(digest[:8], "big") % slots
    return offset, int.from_bytes(digest[8:16], "big") % (slots - 1) + 1


HEDGE_DELAY_US_MIN: Final = 30_000
"""Long enough for a disk seek."""
HEDGE_DELAY_US_MAX: Final = 3_000_000
DEFAULT_FIRST_BYTE_US: Final = 50_000
"""Assumed time to first byte, beyond the round trip, for a node that has not served a block yet."""
AVOID_US: Final = 10_000_000
"""How long a node is tried last after a failure."""
_NEAR_US: Final = 2000
"""Nodes with a round-trip time below this count as being on the same LAN."""
_EWMA_WEIGHT: Final = 0.2
_LAST_BAND: Final = 1000


class LatencyEstimates:
    """Each peer's average time to first byte, and the time until which the peer is avoided."""

    def __init__(self) -> None:
        self._average_us: dict[NodeId, float] = {}
        self._avoided_until_us: dict[NodeId, int] = {}

    def record_response(self, node: NodeId, took_us: int) -> None:
        """Record that the first byte of a block arrived after `took_us`."""
        average = self._average_us.get(node, float(took_us))
        self._average_us[node] = average + (took_us - average) * _EWMA_WEIGHT
        self._avoided_until_us.pop(node, None)

    def record_failure(self, node: NodeId, now_us: int) -> None:
        """Record that the node had no valid copy or responded too late."""
        self._avoided_until_us[node] = now_us + AVOID_US

    def hedge_delay_us(self, node: NodeId, round_trip_us: float) -> int:
        """Return how long to wait for the first byte before also trying another node. This is about
        twice the node's average."""
        average = self._average_us.get(node, round_trip_us + DEFAULT_FIRST_BYTE_US)
        return int(min(max(2 * average, HEDGE_DELAY_US_MIN), HEDGE_DELAY_US_MAX))

    def band(self, node: NodeId, round_trip_us: float, now_us: int) -> int:
        """Return the node's distance band. Nodes in one band are equally near, and each band is
        twice as far as the previous one."""
        if now_us < self._avoided_until_us.get(node, 0):
            return _LAST_BAND
        far = min(round_trip_us, 3_600_000_000.0) / _NEAR_US
        return int(far).bit_length()
