"""Reports whether all nodes of the cluster support a feature. The rule is in core/wire/features.py.

The nodes that count are this one and all that have a role in an active layout version, gateways
included. Each counts with the level in its last hello, also while it is down and after this node
has restarted. A node that has never connected counts as level 0.

The level can fall: a node may go back to an older version, and an older node may be given a role.
Neither is refused, because an older node can apply a layout itself, and because either may be the
only way to repair a cluster. Callers must therefore ask each time, and must not remember the
answer. The gate only stops new uses of a feature. It does not protect what is already stored, and
it learns of a downgrade only when the downgraded node connects to this one.

A node whose update is not final may go back to its old version by itself. It publishes that as a
fact, and features that store something new wait until no node does (`may_store`). Such a node's
level is not saved, because a restart of this node would forget the fact.

    "feature levels" = [1, [node, level], ...]      in the node's local state
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.errors import GarageLiteError, NotAllowedHere, StorageFailed
from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.admission import StateStore
from garage_lite.core.net.rpc.peers import Peers
from garage_lite.core.wire.features import (
    FEATURE_LEVEL,
    Feature,
    cluster_level,
    is_level,
    nodes_below,
)
from garage_lite.core.wire.peer_book import PEERS_MAX

log = logging.getLogger(__name__)

STATE_NAME: Final = "feature levels"
TRIAL_FACT: Final = "update_trial"
TAG: Final = 1
RETRY_SECONDS: Final = 10.0
"""Delay before the levels are saved again after a failure."""


class FeatureGate:
    """The feature level of the cluster, as this node knows it.

    Create it before the first peer connects, and close it before the state store closes.
    """

    def __init__(
        self,
        layout: ClusterLayout,
        peers: Peers,
        state: StateStore,
        is_on_trial: Callable[[NodeId], bool],
    ) -> None:
        self._layout = layout
        self._peers = peers
        self._state = state
        self._known = _load(state) | {layout.node: FEATURE_LEVEL}
        self._saved: dict[NodeId, int] | None = None
        self._unsaved = False
        self._saver: asyncio.Task[None] | None = None
        self._closed = False
        self._has_peer_at_level_0 = False
        self.level = cluster_level(layout.history.nodes(), self._known)
        """The cluster's feature level."""
        self.is_on_trial = is_on_trial
        """Returns whether a node's update is not final yet."""
        layout.on_change(self._update_level)
        layout.level_of = self.level_of
        peers.on_connected(self._record)

    def supports(self, feature: Feature) -> bool:
        """Return whether every node supports the feature. This is cheap enough for any request."""
        return self.level >= feature.level

    def may_store(self, feature: Feature) -> bool:
        """Return whether every node supports the feature, and none can lose it by a rollback."""
        nodes = {self._layout.node, *self._layout.history.nodes()}
        return self.supports(feature) and not any(map(self.is_on_trial, nodes))

    def require(self, feature: Feature) -> None:
        """Raise NotAllowedHere, naming the nodes to upgrade, unless every node supports the
        feature."""
        if not self.supports(feature):
            raise NotAllowedHere(
                f"{feature.title} needs feature level {feature.level} on every node of the layout."
                f" Upgrade and connect these nodes first: {self._names_below(feature.level)}."
            )

    def require_storable(self, feature: Feature) -> None:
        """Raise NotAllowedHere, with the reason, unless `may_store` is true."""
        self.require(feature)
        if not self.may_store(feature):
            raise NotAllowedHere(
                f"{feature.title} can't be used while the update of a node may still be rolled"
                " back. Try again when the update has finished."
            )

    def level_of(self, node: NodeId) -> int:
        """Return a node's last known level, or 0 if it has never connected."""
        return self._known.get(node, 0)

    def may_have_level_0(self) -> bool:
        """Return whether a node of the layout is at level 0, or a connected one that has no role.

        The latter coordinates requests too. After it has left, it counts until any peer connects.
        """
        return self.level == 0 or self._has_peer_at_level_0

    async def close(self) -> None:
        """Save the levels that are not durable yet, and save none afterwards."""
        self._closed = True
        if self._saver is not None:
            self._saver.cancel()
            await asyncio.gather(self._saver, return_exceptions=True)
        if self._unsaved:
            await self._save()

    def _record(self, node: NodeId, level: int) -> None:
        """Use the level from a peer's hello at once, and save it in the background.

        A crash before the save leaves this node as if it had been down when the peer connected.
        """
        others = (self.level_of(peer) for peer in self._peers.connected() if peer != node)
        self._has_peer_at_level_0 = 0 in (level, *others)
        if level == self._known.get(node):
            return
        self._known[node] = level
        if len(self._known) > PEERS_MAX:
            needed = {self._layout.node, node, *self._layout.history.nodes()}
            for unneeded in self._known.keys() - needed - set(self._peers.connected()):
                del self._known[unneeded]
        self._update_level()
        self._unsaved = True
        if not self._closed and (self._saver is None or self._saver.done()):
            self._saver = asyncio.create_task(self._save_until_durable())

    def _update_level(self) -> None:
        before, self.level = self.level, cluster_level(self._layout.history.nodes(), self._known)
        if self.level > before:
            log.info("The cluster's feature level rose to %d.", self.level)
        elif self.level < before:
            # A new cluster's layout often arrives before every node has connected.
            below = nodes_below(before, self._layout.history.nodes(), self._known)
            log.log(
                logging.WARNING if any(node in self._known for node in below) else logging.INFO,
                "The cluster's feature level fell from %d to %d. These nodes run an older version"
                " or have not connected yet: %s.",
                before,
                self.level,
                self._names_below(before),
            )

    def _names_below(self, level: int) -> str:
        nodes = nodes_below(level, self._layout.history.nodes(), self._known)
        return ", ".join(node.hex()[:16] for node in nodes)

    async def _save_until_durable(self) -> None:
        while self._unsaved:
            if not await self._save():
                await asyncio.sleep(RETRY_SECONDS)

    async def _save(self) -> bool:
        """Save the current levels and return whether all were saved. A failure is logged."""
        known = dict(self._known)
        saving = {node: level for node, level in known.items() if not self.is_on_trial(node)}
        try:
            if saving != self._saved:
                self._saved = None  # A write that fails or is cancelled may still take effect.
                await self._state.set(STATE_NAME, encode(TAG, sorted(saving.items())))
        except GarageLiteError as error:
            log.warning("The feature levels of the peers could not be saved: %s", error)
            return False
        self._saved, self._unsaved = saving, self._known != saving
        return saving == known


def _load(state: StateStore) -> dict[NodeId, int]:
    """Return the saved levels, or none if they are damaged, which can only lower the level."""
    try:
        row = state.get(STATE_NAME)
        return _decode(row) if row else {}
    except StorageFailed as error:
        log.warning("Each peer counts as feature level 0 until it connects: %s", error)
        return {}


@row_decoder
def _decode(row: bytes) -> dict[NodeId, int]:
    known = dict(decode(row, TAG))
    if not all(isinstance(node, bytes) and is_level(level) for node, level in known.items()):
        raise ValueError("expected node ids and feature levels")
    return known
