"""What the console uses of the services that update the program and the system."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from garage_lite.updates.manifest import UpdateHeader
lazy from garage_lite.web.admin.api.updates import SystemUpdateStatus


class SystemUpdateState(Protocol):
    """See `services/system_update/service.py`."""

    async def status(self) -> SystemUpdateStatus: ...


class Updates(Protocol):
    """See `services/auto_update/updater.py`."""

    def finds_releases(self) -> bool: ...

    async def status(self) -> dict[str, Any]: ...

    async def upload(self, read: Callable[[], Awaitable[bytes]]) -> UpdateHeader: ...

    async def start_install(self, version: object) -> None: ...
