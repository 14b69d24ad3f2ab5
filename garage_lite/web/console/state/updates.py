"""What the console uses of `services/auto_update/updater.py`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

from garage_lite.context.services import ServiceKey
from garage_lite.updates.manifest import UpdateHeader


class Updates(Protocol):
    def finds_releases(self) -> bool: ...

    async def status(self) -> dict[str, Any]: ...

    async def upload(self, read: Callable[[], Awaitable[bytes]]) -> UpdateHeader: ...

    async def start_install(self, version: object) -> None: ...


UPDATES: Final[ServiceKey[Updates]] = ServiceKey()
