"""Connects the health check and its alerts to a running node."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.tasks import in_background
from garage_lite.node import Node
from garage_lite.services.alerts.dispatcher import DISPATCHER, Dispatcher
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.services.alerts.operations import destinations
from garage_lite.web.admin.protocol.context import AdminContext

FOLLOW_SECONDS: Final = 1.0
"""How often changed settings are taken over, and due alerts are retried."""


async def add_alerts(node: Node, admin: AdminContext, dispatcher: Dispatcher | None) -> None:
    """Register the appliance's dispatcher, or else one with its queue in the metadata directory."""
    if dispatcher is None:
        dispatcher, directory = Dispatcher(admin.clock), node.config.metadata_dir
        await asyncio.to_thread(dispatcher.load, LocalFiles(), directory, keeps_channels=False)
    dispatcher.configure(destinations(admin))
    admin.services.add(DISPATCHER, dispatcher)


@contextlib.asynccontextmanager
async def monitoring(admin: AdminContext, monitor: HealthMonitor) -> AsyncIterator[None]:
    """Check for problems and send alerts while the context is active."""
    dispatcher = admin.services.require(DISPATCHER)

    async def follow() -> None:
        while True:
            await asyncio.sleep(FOLLOW_SECONDS)
            dispatcher.configure(destinations(admin))
            dispatcher.retry_due()
            if dispatcher.take_news():
                monitor.wake()

    try:
        async with in_background(monitor.run()), in_background(follow()):
            yield
    finally:
        await dispatcher.save()
