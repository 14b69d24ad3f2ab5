"""Keeps a writer from removing files while a backup is being read.

Readers work beside a writer, because it only adds files and replaces the root. A backup is whole
between any two removals, so a reader waits for one at most. A folder has file locks for the same
purpose, which also cover other processes; see `backends/folder.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol

from garage_lite.core.text.message import said
from garage_lite.services.backup.errors import BackupInUse

WAIT_SECONDS: Final = 30.0
"""How long a removal waits for readers. That outlasts browsing, but not a restore."""
BROWSERS_MAX: Final = 2


class Sharing(Protocol):
    def reading(self) -> AbstractAsyncContextManager[None]: ...

    def removing(self) -> AbstractAsyncContextManager[None]:
        """Raises BackupInUse."""
        ...


class Readers:
    """The readers of one destination on this node."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._readers = self._removals = 0
        self._changed = asyncio.Event()
        self.browsers = asyncio.Semaphore(BROWSERS_MAX)

    @property
    def is_idle(self) -> bool:
        return not (self._readers or self._removals)

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    @contextlib.asynccontextmanager
    async def reading(self) -> AsyncIterator[None]:
        self._readers += 1  # first, so that no further removal begins
        try:
            while self._removals:
                await self._changed.wait()
            yield
        finally:
            self._readers -= 1
            self._notify()

    @contextlib.asynccontextmanager
    async def removing(self) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(WAIT_SECONDS):
                while self._readers:
                    await self._changed.wait()
        except TimeoutError:
            raise BackupInUse(said(t"{self._address} is being read.")) from None
        self._removals += 1
        try:
            yield
        finally:
            self._removals -= 1
            self._notify()
