"""Keeps every block of a single node for a day after the operator has taken a snapshot.

The operator copies the data directory after the snapshot, and the copy must still have the blocks
that the snapshot names. The node does not know when the copy ends, so the hold has a fixed length.
It survives a restart, and ends early if the node runs out of space.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import Final

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.errors import NodeError
from garage_lite.core.limits import MIB
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.runner import (
    DONE,
    IDLE,
    StepResult,
    WorkerProgress,
    WorkerRunner,
)

log = logging.getLogger(__name__)

HOLD_HOURS: Final = 24
ROOM_BYTES_MIN: Final = 16 * MIB
"""The hold ends when no data directory has this much room, which is the largest block."""
POLL_SECONDS: Final = 2.0
_HOUR_US: Final = 3_600_000_000
_ROW: Final = "snapshot hold"
"""The wall-clock time at which the hold ends, in microseconds."""


class SnapshotHold:
    """A worker that is listed only while it holds the blocks."""

    name = "Snapshot block hold"

    def __init__(self, store: BlockStore, state: NodeState, runner: WorkerRunner) -> None:
        self._store, self._state, self._runner = store, state, runner
        self._lease: contextlib.ExitStack | None = None
        self._until_us = 0
        """The end of the hold on the monotonic clock."""
        self._refusals = 0
        """The number of writes that had been refused for lack of space when the hold began."""
        self._changing = asyncio.Lock()
        stored = state.get(_ROW)
        if stored is not None:
            left_us = int.from_bytes(stored, "big") - store.clock.now_us()
            self._hold(min(left_us, HOLD_HOURS * _HOUR_US))

    def _hold(self, duration_us: int) -> None:
        self._until_us = self._store.clock.monotonic_us() + duration_us
        self._refusals = self._store.files.space.refusals
        if self._lease is None:
            self._lease = contextlib.ExitStack()
            self._lease.enter_context(self._store.leases.hold_all_blocks())
            self._runner.add(self)

    async def begin(self) -> None:
        """Start or extend the hold. Call it before the snapshot."""
        async with self._changing:
            self._hold(HOLD_HOURS * _HOUR_US)
            until_us = self._store.clock.now_us() + HOLD_HOURS * _HOUR_US
            try:
                await self._state.set(_ROW, until_us.to_bytes(8, "big"))
            except NodeError as error:  # a store that takes no writes can still be snapshotted
                log.warning(
                    "The snapshot's blocks are kept only until a restart: %s", error.message
                )

    async def correct_end(self) -> None:
        """Store the true end, if a clock that was ahead would renew the hold at every start."""
        async with self._changing:
            clock, stored = self._store.clock, self._state.get(_ROW)
            until_us = clock.now_us() + self._until_us - clock.monotonic_us()
            if stored is not None and int.from_bytes(stored, "big") > until_us + _HOUR_US:
                await self._state.set(_ROW, until_us.to_bytes(8, "big"))

    def _is_full(self) -> bool:
        directories = self._store.files.directories
        return not any(
            each.writable and each.has_room(ROOM_BYTES_MIN) and each.has_inodes()
            for each in directories
        )

    async def work(self) -> StepResult:
        is_full = await asyncio.to_thread(self._is_full)
        space = self._store.files.space
        async with self._changing:
            if self._store.clock.monotonic_us() < self._until_us:
                if not (is_full or space.is_at_limit or space.refusals > self._refusals):
                    return IDLE
                log.warning(
                    "The node is out of space, so it no longer keeps the blocks of the last"
                    " snapshot. A copy of data_dir that is still running may be incomplete."
                )
            if self._lease is not None:
                self._lease.close()
            self._lease = None
            await self._state.set(_ROW, None)
        return DONE

    async def wait(self) -> None:
        await asyncio.sleep(POLL_SECONDS)

    def progress(self) -> WorkerProgress:
        if self._lease is None:
            return WorkerProgress()
        hours = max(0, self._until_us - self._store.clock.monotonic_us()) / _HOUR_US
        return WorkerProgress(freeform=(said(t"no block is deleted for another {hours:.1f} h"),))
