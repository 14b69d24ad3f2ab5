"""Keeps a node from downloading blocks that it can't store.

A fetch waits while the storage limit or the disks leave no room for a block. That is checked
without writing. If a block can't be stored although the check passed, fetches pause for a time that
doubles with each such failure.
"""

from __future__ import annotations

import logging
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import DiskFull, DiskUnavailable, NodeError
from garage_lite.core.limits import BLOCK_BYTES
from garage_lite.core.ports import Clock

log = logging.getLogger(__name__)

PAUSE_US_MIN: Final = 5_000_000
PAUSE_US_MAX: Final = 600_000_000


class FetchGate:
    """Whether this node may fetch blocks for itself."""

    def __init__(self, files: PackedBlocks, clock: Clock) -> None:
        self.reason: str | None = None
        """Why fetches are paused, as of the last `check`, or None."""
        self._files, self._clock = files, clock
        self._block_bytes = BLOCK_BYTES
        """The room that a fetch needs. It grows if a larger block is refused."""
        self._failures = 0
        self._retry_us = 0

    async def check(self) -> bool:
        """Return whether a block that is fetched now can be stored."""
        if self._is_pausing():
            return False
        try:
            await self._files.check_room(self._block_bytes)
        except (DiskFull, DiskUnavailable) as error:
            if self.reason is None and isinstance(error, DiskFull):
                self._files.space.disk_error(error.message)  # deleted data is then removed early
            self._close(error)
            return False
        if self._is_pausing():
            return False
        if self.reason is not None:
            log.info("This node can store blocks again, and fetches those that it lacks.")
        self.reason = None
        return True

    def note_stored(self) -> None:
        self._failures = 0

    def note_not_stored(self, size: int, error: NodeError) -> None:
        """Record that a fetched block of `size` bytes found no disk."""
        self._block_bytes = max(self._block_bytes, size)
        if not self._is_pausing():
            self._failures += 1
            pause_us = backoff(self._failures, PAUSE_US_MIN, PAUSE_US_MAX)
            self._retry_us = self._clock.monotonic_us() + pause_us
        self._close(error)

    def _is_pausing(self) -> bool:
        return self._clock.monotonic_us() < self._retry_us

    def _close(self, error: NodeError) -> None:
        if self.reason is None:
            log.warning("No blocks are fetched until this node can store them: %s", error.message)
        self.reason = error.message
