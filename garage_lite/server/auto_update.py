"""Connects the automatic updates to a running node. The service is loaded on first use."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import TYPE_CHECKING

from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.services.auto_update.operations import AUTO_UPDATE
from garage_lite.updates.settings import load_settings
from garage_lite.web.admin.protocol.context import UPDATE_HEALTH, AdminContext
from garage_lite.web.console.state.context import Console
from garage_lite.web.console.state.update_methods import finds_releases

if TYPE_CHECKING:
    from garage_lite.services.auto_update.service import AutoUpdate


def add_auto_update(admin: AdminContext, console: Console) -> AbstractAsyncContextManager[None]:
    """Return the context in which the service runs, if the owner has turned it on."""

    async def load() -> AutoUpdate:
        from garage_lite.services.auto_update.cluster import reason_to_wait
        from garage_lite.services.auto_update.service import AutoUpdate

        runner = admin.workers.runner
        on_trial = partial(admin.features.is_on_trial, admin.facts.node)
        return await AutoUpdate(console, runner, partial(reason_to_wait, admin), on_trial).start()

    def is_on() -> bool:
        try:
            return load_settings(console.files, console.account.directory).mode != "off"
        except (ValueError, OSError):
            return True  # The service reports the damage.

    service = Lazy(load, lambda: finds_releases(console) and is_on())
    admin.services.add(AUTO_UPDATE, (console, service))
    admin.services.add(UPDATE_HEALTH, service)
    return service.running(lambda loaded: loaded.stop())
