"""Connects the health check and its alerts to a running node."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.tasks import in_background
from garage_lite.node import Node
from garage_lite.services.alerts.dispatcher import DISPATCHER, Dispatcher
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.services.alerts.service import AlertService
from garage_lite.web.admin.protocol.context import AdminContext


async def add_alerts(
    node: Node, admin: AdminContext, dispatcher: Dispatcher | None
) -> AlertService:
    """Use the appliance's dispatcher, or else one with its queue in the metadata directory."""
    if dispatcher is None:
        dispatcher, directory = Dispatcher(admin.clock), node.config.metadata_dir
        await asyncio.to_thread(dispatcher.load, LocalFiles(), directory, keeps_channels=False)
    return AlertService(admin, dispatcher)


@contextlib.asynccontextmanager
async def monitoring(
    admin: AdminContext, service: AlertService, monitor: HealthMonitor
) -> AsyncIterator[None]:
    """Check for problems and send alerts while the context is active."""
    try:
        async with in_background(monitor.run()), in_background(service.run(monitor.wake)):
            yield
    finally:
        await admin.services.require(DISPATCHER).save()
