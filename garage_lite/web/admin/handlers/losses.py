"""Operations that list a node's losses and accept them."""

from __future__ import annotations

from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.cluster.sync.losses import reportable
from garage_lite.core.health.conditions import loss_condition
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.text.message import said
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.health_probes import display_name
from garage_lite.web.admin.protocol.errors import Malformed
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import changes, reads
lazy from garage_lite.web.admin.api.health import (
    LocalAcceptLossesRequest,
    LocalAcceptLossesResponse,
    LocalListLossesResponse,
)

_KINDS: Final = {kind.value: kind for kind in LossKind}


@reads(ops.ListLosses, refresh=False)
async def list_losses(context: NodeContext, request: None) -> LocalListLossesResponse:
    """List the unaccepted losses, and what is kept until they are accepted."""
    return _report(context, await context.workers.losses.refresh())


@changes(ops.AcceptLosses, password=True, refresh=False)
async def accept_losses(
    context: NodeContext, request: LocalAcceptLossesRequest
) -> LocalAcceptLossesResponse:
    """Accept the losses of the given kinds, or all. The response lists those that were accepted."""
    named = request.get("kinds", [])
    if not _KINDS.keys() >= set(named):
        raise Malformed(said(t"kinds may contain only {', '.join(_KINDS)}"))
    kinds = [_KINDS[name] for name in named or _KINDS]
    return _report(context, await context.workers.losses.accept(kinds))


def _report(context: NodeContext, losses: list[Loss]) -> LocalListLossesResponse:
    tracker, node = context.workers.losses.tracker, context.facts.node
    name = display_name(context, node) or node.hex()[:16]
    blocks, size = tracker.kept or (None, None)
    return {
        "name": name,
        "losses": [
            {
                "kind": loss.kind.value,
                "trouble": loss_condition(loss, node.hex(), name).kind.name,
                "since": format_date(loss.at_ms),
                "details": list(loss.details),
                "objects": list(loss.objects),
                "objectCount": loss.object_count,
                "blockCount": loss.block_count,
            }
            for loss in losses
        ],
        "keptBlocks": blocks,
        "keptBytes": size,
        "recovering": len(reportable(tracker.record.open)) < len(tracker.record.open),
        "metadataDamaged": bool(context.metadata.sstable_damage),
        "saved": tracker.record.is_saved,
    }
