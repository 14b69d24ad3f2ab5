"""Loads the import service on first use, so that it takes no memory on other nodes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from garage_lite.core.errors import GarageLiteError, NodeStopping
from garage_lite.services.transfer.importing.context import CREDENTIALS, ImportContext

if TYPE_CHECKING:
    from garage_lite.services.transfer.importing.service import Imports

log = logging.getLogger(__name__)


class ImportLoader:
    def __init__(self, context: ImportContext) -> None:
        self._context = context
        self._service: Imports | None = None
        self._loading = asyncio.Lock()
        self._is_stopped = False

    async def service(self) -> Imports:
        """Return the service. Loading it resumes an interrupted import. Raises NodeError."""
        async with self._loading:
            if self._is_stopped:
                raise NodeStopping
            if self._service is None:
                from garage_lite.services.transfer.importing.service import Imports

                self._service = await Imports.load(self._context)
            return self._service

    async def service_if_used(self) -> Imports | None:
        """Like `service`, but return None if this node has never run an import."""
        if self._service is None and not await self._exists(self._context.directory):
            return None
        return await self.service()

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Resume an interrupted import, and at the end interrupt the one that runs."""
        try:
            if await self._exists(f"{self._context.directory}/{CREDENTIALS}.json"):
                await self.service()
        except (GarageLiteError, OSError) as error:
            log.error("The interrupted import cannot be resumed: %s", error)
        try:
            yield
        finally:
            async with self._loading:
                self._is_stopped = True
                if self._service is not None:
                    await self._service.stop()

    async def _exists(self, path: str) -> bool:
        return await asyncio.to_thread(self._context.files.exists, path)
