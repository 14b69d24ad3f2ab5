"""Keeps a retiring node's files until the only other copy is complete.

A layout change ends when the rows have moved, which can be days before the blocks have. If the new
layout has one copy, the failure of a new node in that time would lose the names of all its files.
The retiring node therefore sets its rows aside before it reports its handover, and these rows keep
their blocks.

If it can't do that, as on a full disk, it does not report the handover. The layout change then
waits, and the node keeps everything. The wait ends when the rows can be set aside after all, when
the new owners have every block, or when the owner gives the copy up.

This module deletes the set-aside rows, because somebody has chosen to retire the node. It does so
only when every block has been handed over under the layout version that retired the node. After any
further change, the node that got the rows may be gone. The rows then stay until the owner deletes
them.

    name of the set-aside rows = DATE-retiring-DIGEST OF THAT VERSION
    stored state = the same name without the date, if that version needs no copy,
                   or `waits` and that name, so that the wait outlasts a restart
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from blake3 import blake3

from garage_lite.core.block.refcount import block_refs_prefix, live_count
from garage_lite.core.cluster.block.coordinator import BlockCoordinator
from garage_lite.core.cluster.layout.shard_rows import has_data
from garage_lite.core.cluster.layout.state import ClusterLayout, RetirementWaits
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.set_aside import SetAsideRows
from garage_lite.core.errors import Conflict, DiskFull, GarageLiteError
from garage_lite.core.ids import BlockHash
from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.text.coded import coded
from garage_lite.core.workers.runtime.runner import BUSY, IDLE, StepResult
from garage_lite.core.workers.snapshots import snapshot_name

log = logging.getLogger(__name__)

MARK: Final = "-retiring-"
STATE_NAME: Final = "retirement without a copy"
RETRY_US: Final = 120_000_000
"""The pause between attempts to set the rows aside. Each may write until the disk is full."""
BLOCKS_PER_STEP: Final = 128
_DIGEST_BYTES: Final = 8
_WAITS: Final = b"waits"


@dataclass(slots=True)
class RetirementWait:
    """A retirement that waits, because the rows could not be set aside."""

    version: LayoutVersion
    reason: str
    retry_us: int
    """The monotonic time of the next attempt."""
    handed_over_to: BlockHash | None = None
    """The new owners have every block up to this one."""


class RetirementCopy:
    def __init__(
        self,
        layout: ClusterLayout,
        set_aside: SetAsideRows,
        store: MetadataStore,
        blocks: BlockCoordinator,
        state: NodeState,
    ) -> None:
        self._layout = layout
        self._set_aside = set_aside
        self._store = store
        self._blocks = blocks
        self._clock = blocks.store.clock
        self._state = state
        self._wait = self._resumed_wait(layout.history.current)
        self._taking = asyncio.Lock()
        self.on_wait_ended: Callable[[], None] = lambda: None
        layout.before_last_handover = self._require
        layout.before_retiring = self._take_late

    def _resumed_wait(self, version: LayoutVersion) -> RetirementWait | None:
        has_waited = self._state.get(STATE_NAME) == _WAITS + _suffix(version).encode()
        if not has_waited or self._name_for(version) is not None:
            return None
        reason = coded("membership.wait_restarted", "a restart")
        return RetirementWait(version, reason, self._clock.monotonic_us())

    @property
    def name(self) -> str | None:
        """The name of the rows that are kept for the retirement that is under way, if any are."""
        return self._name_for(self._layout.history.current)

    def _name_for(self, version: LayoutVersion) -> str | None:
        marked = [name for name in self._set_aside.names if MARK in name]
        return next((name for name in marked if name.endswith(_suffix(version))), None)

    async def delete(self) -> None:
        """Call this only when all blocks have been handed over. Raises GarageLiteError."""
        if (name := self.name) is not None:
            await self._set_aside.delete(name)
            log.info("All blocks have been handed over, so this node deletes its copies.")

    # --- taking the copy

    async def _require(self, version: LayoutVersion) -> None:
        """Raise RetirementWaits unless this node has the copy that it needs for `version`."""
        async with self._taking:
            if self.wait is None and (reason := await self._take(version)) is not None:
                log.warning("This node can't keep a copy, and waits to retire: %s", reason)
                self._wait = RetirementWait(version, reason, self._clock.monotonic_us() + RETRY_US)
                await self._store_wait(version)
            if self.wait is not None:
                raise RetirementWaits(self.wait.reason)

    async def _store_wait(self, version: LayoutVersion) -> None:
        try:
            await self._state.set(STATE_NAME, _WAITS + _suffix(version).encode())
        except GarageLiteError as error:  # The wait then begins again soon after a restart.
            log.warning("The wait for the retirement can't be stored: %s", error.message)

    async def _take_late(self, version: LayoutVersion) -> None:
        """Take the copy for a version that was applied after this node had reported its handover.

        The other nodes no longer wait for this one, so a failure can't hold the change back.
        """
        async with self._taking:
            if (reason := await self._take(version)) is not None:
                log.error("This node can't set its rows aside for the newest layout: %s", reason)

    async def _take(self, version: LayoutVersion) -> str | None:
        """Set the rows aside if `version` needs that. Return the reason if it has failed."""
        if version.copies > 1 or self._name_for(version) is not None:
            return None
        if self._state.get(STATE_NAME) == _suffix(version).encode() or not has_data(self._store):
            return None
        name = snapshot_name(self._clock.now_us()) + _suffix(version)
        try:
            self._set_aside.check_room()
            await self._set_aside.remove_incomplete(_suffix(version))
            await self._set_aside.add(name, self._store)
        except DiskFull:
            return coded("membership.no_room", "no room on the metadata disk")
        except GarageLiteError as error:
            return error.message
        log.info("This node keeps its files until all are handed over. See %s.", name)
        return None

    # --- waiting without a copy

    @property
    def wait(self) -> RetirementWait | None:
        """The wait of the retirement that is under way. A newer layout version ends it."""
        if self._wait is None or self._layout.stores_nothing:
            return None
        return self._wait if self._wait.version == self._layout.history.current else None

    async def try_to_end_wait(self) -> StepResult:
        """Try again to set the rows aside, and check some more blocks. Raises GarageLiteError."""
        async with self._taking:
            if (wait := self.wait) is None:
                return IDLE
            if self._clock.monotonic_us() >= wait.retry_us:
                if (reason := await self._take(wait.version)) is None:
                    self._end_wait()
                    return IDLE
                wait.reason, wait.retry_us = reason, self._clock.monotonic_us() + RETRY_US
        blocks = await self._blocks_after(wait.handed_over_to)
        if not blocks:
            await self._waive(wait.version)
            log.info("The other nodes have every block, so this node retires without a copy.")
            return IDLE
        if not await self._blocks.handoff.are_held(list(filter(self._is_needed, blocks))):
            return IDLE  # The new owners fetch what they lack by themselves.
        wait.handed_over_to = blocks[-1]
        return BUSY

    async def _blocks_after(self, block: BlockHash | None) -> list[BlockHash]:
        found: list[BlockHash] = []
        async with aclosing(self._blocks.store.referenced(block)) as blocks:
            while len(found) < BLOCKS_PER_STEP and (following := await anext(blocks, None)):
                found.append(following)
        return found

    def _is_needed(self, block: BlockHash) -> bool:
        rows = self._blocks.store.tables.durable()
        return live_count(rows.with_prefix(block_refs_prefix(block))) > 0

    async def give_up(self) -> None:
        """Retire without a copy, at the owner's request. Raises Conflict or StorageFailed."""
        if (wait := self.wait) is None:
            text = "Nothing was done: this node is not waiting to retire."
            raise Conflict(coded("membership.not_waiting", text))
        await self._waive(wait.version)
        log.warning("This node retires without a copy of its files, at its owner's request.")

    async def _waive(self, version: LayoutVersion) -> None:
        async with self._taking:
            await self._state.set(STATE_NAME, _suffix(version).encode(), control=True)
            self._end_wait()

    def _end_wait(self) -> None:
        self._wait = None
        self.on_wait_ended()


def _suffix(version: LayoutVersion) -> str:
    return MARK + blake3(version.encode()).hexdigest(_DIGEST_BYTES)
