"""Tells the mirrors whether this cluster may lack objects that their copies still have."""

from __future__ import annotations

import asyncio
import json
import logging
from typing import Final

from blake3 import blake3

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.conditions import BLOCKS_MISSING, METADATA_DAMAGED
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.node import Node
from garage_lite.services.backup.history import RESTORED_STATE
from garage_lite.services.transfer.mirror.record import CLOCK_MARGIN_MS, Settings
from garage_lite.web.admin.handlers.cluster import quorum_nodes
from garage_lite.web.admin.handlers.health_reports import cluster_state

log = logging.getLogger(__name__)

REPORTS_VALID_US: Final = 2_000_000
"""How long the nodes' health reports are reused, so that not every deletion asks for them."""
_RECOVERING: Final = "A node is recovering its metadata, so objects may be missing here."
_LOSS: Final = (
    "A node has damaged or older metadata, or has lost data; see `garage-lite loss list`. Get back"
    " what you need from the mirror first with `garage-lite import`, then run"
    " `garage-lite loss accept --yes`."
)
_DAMAGE: Final = (METADATA_DAMAGED, BLOCKS_MISSING)
"""A node also reports these while it checks or repairs, before it has recorded a loss."""


def _is_loss(condition: HealthCondition) -> bool:
    is_recorded = condition.detail.get("loss") not in (None, LossKind.REPAIRED.value)
    return is_recorded or condition.kind in _DAMAGE


class SourceDoubt:
    def __init__(self, node: Node, admin: NodeContext) -> None:
        self._node, self._admin = node, admin
        self._asking = asyncio.Lock()
        self._has_loss, self._valid_until_us = False, 0

    async def reason(self) -> str | None:
        """See `MirrorServices.doubt`."""
        node, admin = self._node, self._admin
        if quorum_nodes(admin) != set(admin.up):
            return _RECOVERING
        if node.losses.unaccepted or node.workers.losses.tracker.is_any_in_doubt():
            return _LOSS
        if node.layout.single_node:
            return None
        async with self._asking:
            if node.platform.clock.monotonic_us() >= self._valid_until_us:
                problems = (await cluster_state(admin, ask_peers=True)).problems
                self._has_loss = any(_is_loss(condition) for condition, _ in problems)
                self._valid_until_us = node.platform.clock.monotonic_us() + REPORTS_VALID_US
        return _LOSS if self._has_loss else None


class RestoredNode:
    """See `RestoreCheck`. A copy that is newer than the restored backup is recorded as a loss.

    That happens once for each destination and restore, so accepting the loss confirms the changes.
    """

    def __init__(self, node: Node) -> None:
        self._node = node

    def _unsettled_restore(self, settings: Settings) -> bytes | None:
        restored = self._node.state.get(RESTORED_STATE) or None
        return None if self._node.state.get(_settled_name(settings)) == restored else restored

    async def before_change(self, settings: Settings, there_ms: int, here_ms: int = 0) -> None:
        if (restored := self._unsettled_restore(settings)) is None:
            return
        made_ms = json.loads(restored)[0]
        if here_ms > made_ms or 0 < there_ms < made_ms - CLOCK_MARGIN_MS:
            return
        detail = (
            f"the mirror {settings.name} has objects that the restored backup lacks; get them with"
            f" `garage-lite import {settings.endpoint.url} --bucket {settings.remote_bucket}`, and"
            ' see "After a restore" in the mirror manual'
        )
        now_ms = self._node.platform.clock.now_ms()
        loss = Loss(LossKind.OLDER_METADATA, now_ms, (detail,), is_final=True)
        await self._node.losses.record(loss)
        await self.settle(settings)

    async def settle(self, settings: Settings) -> None:
        try:
            if restored := self._unsettled_restore(settings):
                await self._node.state.set(_settled_name(settings), restored, control=True)
        except GarageLiteError as error:  # The check then stays on, which is safe.
            log.warning("The state of mirror %s can't be saved: %s", settings.name, error.message)


def _settled_name(settings: Settings) -> str:
    target = f"{settings.endpoint.url}/{settings.remote_bucket}/{settings.remote_prefix}"
    return f"mirror settled {blake3(f'{settings.bucket_id} {target}'.encode()).hexdigest(16)}"
