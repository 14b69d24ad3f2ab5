"""The last use of an access key, through any node."""

from __future__ import annotations

import contextlib

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import Unavailable
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.access_keys import existing_key
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.members import MemberRule, Scope
from garage_lite.web.admin.protocol.operation import reads
from garage_lite.web.http.origin import UNKNOWN_ADDRESS
lazy from garage_lite.web.admin.api.keys import GetKeyLastUseParameters, KeyLastUse, KeyUse


@reads(ops.GetKeyLastUse, refresh=False, members=MemberRule(Scope.KEY, ("id",)))
async def get_key_last_use(context: NodeContext, request: GetKeyLastUseParameters) -> KeyLastUse:
    if context.catalog.key(request["id"]) is None:
        with contextlib.suppress(Unavailable):
            await context.catalog.fetch_latest()
    key = existing_key(context, request["id"])
    nodes = sorted({*context.up, *context.layout.history.nodes()})
    found = await context.key_uses.in_cluster(
        context.cluster, context.facts.node, nodes, key.id, context.clock.now_us()
    )
    last: KeyUse | None = None
    if found.latest is not None:
        node, (time_us, address) = found.latest
        last = {
            "time": format_date(time_us // 1000),
            "address": None if address == UNKNOWN_ADDRESS else address,
            "node": node.hex(),
        }
    return {"lastUse": last, "unansweredNodes": [node.hex() for node in found.unanswered]}
