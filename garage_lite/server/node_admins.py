"""Finds out whether a node's own administrator, `admin`, can log in anywhere in the cluster.

console/has-admin:   nil -> whether it can on the node that is asked
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.web.console.auth.account import NodeAccount

log = logging.getLogger(__name__)

HAS_ADMIN: Final = "console/has-admin"
CALL_SECONDS: Final = 3.0


def add_node_admins(admin: NodeContext, account: NodeAccount) -> None:
    """Answer the other nodes, and set `has_node_admin`. A node that is down, or runs a release
    without this endpoint, does not count."""
    cluster = admin.cluster

    async def answer(_: RpcRequest) -> bool:
        return await account.can_log_in()

    async def ask(node: NodeId) -> bool:
        try:
            return (await cluster.call(node, HAS_ADMIN, None, timeout=CALL_SECONDS)).payload is True
        except GarageLiteError as error:
            log.info("Node %s did not say whether admin has a password: %s", node.hex()[:16], error)
            return False

    async def anywhere() -> bool:
        if await account.can_log_in():
            return True
        return any(await asyncio.gather(*map(ask, cluster.peers.connected())))

    cluster.endpoints.serve(HAS_ADMIN, answer)
    admin.services.has_node_admin = anywhere
