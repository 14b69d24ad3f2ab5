"""Tells the mirrors whether this cluster may lack objects that their copies still have."""

from __future__ import annotations

import asyncio
from typing import Final

from garage_lite.core.health.conditions import ConditionKind, HealthCondition
from garage_lite.core.health.losses import LossKind
from garage_lite.node import Node
from garage_lite.web.admin.handlers.cluster import quorum_nodes
from garage_lite.web.admin.health.reports import cluster_state
from garage_lite.web.admin.protocol.context import AdminContext

REPORTS_VALID_US: Final = 2_000_000
"""How long the nodes' health reports are reused, so that not every deletion asks for them."""
_RECOVERING: Final = "A node is recovering its metadata, so objects may be missing here."
_LOSS: Final = (
    "A node has damaged or older metadata, or has lost data; see `garage-lite loss list`. Get back"
    " what you need from the mirror first, then run `garage-lite loss accept --yes`."
)
_DAMAGE: Final = (ConditionKind.METADATA_DAMAGED, ConditionKind.BLOCKS_MISSING)
"""The conditions with which a release without a record of losses reports one."""


def _is_loss(condition: HealthCondition) -> bool:
    is_recorded = condition.detail.get("loss") not in (None, LossKind.REPAIRED.value)
    return is_recorded or condition.kind in _DAMAGE


class SourceDoubt:
    def __init__(self, node: Node, admin: AdminContext) -> None:
        self._node, self._admin = node, admin
        self._asking = asyncio.Lock()
        self._has_loss, self._valid_until_us = False, 0

    async def reason(self) -> str | None:
        """See `MirrorServices.doubt`."""
        node, admin = self._node, self._admin
        if quorum_nodes(admin) != set(admin.up):
            return _RECOVERING
        if node.losses.unaccepted or node.background.losses.tracker.is_any_in_doubt():
            return _LOSS
        if node.layout.single_node:
            return None
        async with self._asking:
            if node.platform.clock.monotonic_us() >= self._valid_until_us:
                problems = (await cluster_state(admin, ask_peers=True)).problems
                self._has_loss = any(_is_loss(condition) for condition, _ in problems)
                self._valid_until_us = node.platform.clock.monotonic_us() + REPORTS_VALID_US
        return _LOSS if self._has_loss else None
