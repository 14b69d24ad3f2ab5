"""Loads the mirror service on first use, so that a node without mirrors does not pay its memory."""

from __future__ import annotations

import asyncio
import importlib
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Self

from garage_lite.core.errors import StorageFailed
from garage_lite.core.ports import Files

if TYPE_CHECKING:
    from garage_lite.services.transfer.mirror.service import Mirrors

log = logging.getLogger(__name__)


class MirrorLoader:
    """While this context is active, the node runs the mirrors that are saved in `directory`."""

    def __init__(self, files: Files, directory: str, create: Callable[[], Mirrors]) -> None:
        """`create` is called after the service's module has been imported."""
        self._files = files
        self._directory = directory
        self._create = create
        self._lock = asyncio.Lock()
        self.loaded: Mirrors | None = None
        self.error: str | None = None
        """Why the saved mirrors could not be read."""

    async def __aenter__(self) -> Self:
        try:
            if await asyncio.to_thread(self._has_saved_mirrors):
                await self.get()
        except (OSError, StorageFailed) as error:
            self.error = str(error)
            log.error("The mirrors cannot start: %s", error)
        return self

    async def __aexit__(self, *_: object) -> None:
        if self.loaded is not None:
            await self.loaded.stop()

    def _has_saved_mirrors(self) -> bool:
        return self._files.exists(self._directory) and bool(self._files.names(self._directory))

    async def get(self) -> Mirrors:
        """Raises StorageFailed if the saved mirrors cannot be read."""
        async with self._lock:
            if self.loaded is None:
                await asyncio.to_thread(importlib.import_module, f"{__package__}.service")
                mirrors = self._create()
                await mirrors.start()
                self.loaded, self.error = mirrors, None
            return self.loaded

    async def existing(self) -> Mirrors | None:
        """Like `get`, but return None if the node has no mirrors."""
        return await self.get() if self.error else self.loaded

    def figures(self, now_ms: int) -> dict[str, tuple[int, int, int]]:
        """Return each mirror's last success in seconds since 1970, its lag and its failed runs."""
        mirrors = {} if self.loaded is None else self.loaded.by_name
        records = {name: each.record for name, each in mirrors.items()}
        return {
            name: ((each.good_ms or 0) // 1000, each.lag_s(now_ms), each.failed_runs)
            for name, each in records.items()
        }

    def behind(self) -> list[tuple[str, str]]:
        """Return the name of each mirror that is behind, and the reason."""
        if self.loaded is not None:
            return self.loaded.behind()
        return [("*", self.error)] if self.error else []
