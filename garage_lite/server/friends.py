"""Connects the friends to a running node. They are loaded on first use."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
from collections.abc import AsyncIterator
from functools import partial
from typing import TYPE_CHECKING

from garage_lite.core.health.backups import FRIENDS_STATE
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.node import Node
from garage_lite.services.backup.service import BackupService
from garage_lite.services.friends.operations import FRIENDS
from garage_lite.web.admin.protocol.context import AdminContext

if TYPE_CHECKING:
    from garage_lite.services.backup.repository.backend import Backend
    from garage_lite.services.friends.service import Friends


def add_friends(
    node: Node, mesh: Mesh, admin: AdminContext, backups: BackupService
) -> contextlib.AbstractAsyncContextManager[None]:
    """Return the context in which the node keeps its links to friends."""

    async def load() -> Friends:
        module = "garage_lite.services.friends.service"
        await asyncio.to_thread(importlib.import_module, module)  # It would stall the event loop.
        from garage_lite.services.friends.service import Friends

        return await Friends(node, mesh, FRIENDS_STATE).load()

    @contextlib.asynccontextmanager
    async def connect(name: str) -> AsyncIterator[Backend]:
        async with (await friends.get()).connect(name) as backend:
            yield backend

    has_friends = bool(node.state.get(FRIENDS_STATE))
    friends = Lazy(load, lambda: has_friends)
    admin.services.add(FRIENDS, friends)
    backups.connect_friend = lambda name: partial(connect, name)
    return friends.running(lambda service: service.stop())
