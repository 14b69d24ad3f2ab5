"""Loads a service on first use, so that it takes no memory on a node that does not use it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable

from garage_lite.core.errors import GarageLiteError, NodeStopping

log = logging.getLogger(__name__)


class Lazy[T]:
    """`load` imports the service and starts it. `has_state` returns whether it has saved anything,
    and may block."""

    def __init__(
        self,
        load: Callable[[], Awaitable[T]],
        has_state: Callable[[], bool] = bool,
        *,
        saves_alone: bool = False,
    ) -> None:
        """`saves_alone` says that only the loaded service creates its state, so that a disk that
        may hang is not asked again and again."""
        self._load, self._has_state, self._saves_alone = load, has_state, saves_alone
        self._is_unused = False
        self._lock = asyncio.Lock()
        self._is_stopped = False
        self.loaded: T | None = None
        self.error: str | None = None
        """Why the service could not start with the node, until it has been loaded."""

    async def get(self) -> T:
        """Return the service. Raises NodeStopping, or the error of `load`."""
        async with self._lock:
            if self.loaded is None:
                if self._is_stopped:
                    raise NodeStopping
                self.loaded, self.error = await self._load(), None
            return self.loaded

    async def existing(self) -> T | None:
        """Like `get`, but return None if the service has never been used."""
        is_used = self.loaded is not None or self.error is not None
        return await self.get() if is_used or await self._look_for_state() else None

    async def _look_for_state(self) -> bool:
        found = not self._is_unused and await asyncio.to_thread(self._has_state)
        self._is_unused = self._saves_alone and not found
        return found

    @contextlib.asynccontextmanager
    async def running(
        self, stop: Callable[[T], Awaitable[None]], has_work: Callable[[], bool] | None = None
    ) -> AsyncIterator[None]:
        """Load the service now if it has work, by default if it has state, and `stop` it at the
        end. If it can't be loaded, the node runs without it."""
        try:
            has_state = await self._look_for_state()
            if has_state if has_work is None else await asyncio.to_thread(has_work):
                await self.get()
        except (GarageLiteError, OSError) as error:
            self.error = str(error)
            log.error("Saved jobs can't be resumed: %s", error)
        try:
            yield
        finally:
            async with self._lock:
                self._is_stopped = True
                if self.loaded is not None:
                    await stop(self.loaded)
