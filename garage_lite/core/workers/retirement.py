"""Keeps a retiring node's files until the only other copy is complete.

A layout change ends when the rows have moved, which can be days before the blocks have. If the new
layout has one copy, the failure of a new node in that time would lose the names of all its files.
The retiring node therefore sets its rows aside before it reports its handover, and these rows keep
their blocks.

If it can't do that, as on a full disk, it does not report the handover. The layout change then
waits, and the node keeps everything. The wait ends when the rows can be set aside after all, when
the new owners have every block, or when the owner gives the copy up. A node that had already
reported its handover can't hold the change back. It waits in the same way after the change, and
deletes no row and no block meanwhile.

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
from garage_lite.core.text.message import coded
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

    suffix: str
    """Identifies the layout version that needs the copy."""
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
        self._wait = self._resumed_wait()
        self._taking = asyncio.Lock()
        self.on_wait_ended: Callable[[], None] = lambda: None
        layout.before_last_handover = self._require
        layout.before_retiring = self._take_or_wait
        layout.waits_for_copy = set_aside.needs_all_blocks = self.waits_after_retiring

    @property
    def _stored(self) -> bytes:
        return self._state.get(STATE_NAME) or b""

    def _resumed_wait(self) -> RetirementWait | None:
        if not self._stored.startswith(_WAITS):
            return None
        suffix = self._stored.removeprefix(_WAITS).decode()
        reason = coded("membership.wait_restarted", "a restart")
        return RetirementWait(suffix, reason, self._clock.monotonic_us())

    @property
    def name(self) -> str | None:
        """The name of the rows that are kept for the retirement that is under way, if any are."""
        return self._name_for(_suffix(self._layout.history.current))

    def _name_for(self, suffix: str) -> str | None:
        return next((name for name in self._set_aside.names if name.endswith(suffix)), None)

    @property
    def is_waived(self) -> bool:
        """Whether the last wait has ended without a copy."""
        return self._stored.startswith(MARK.encode())

    async def delete(self) -> None:
        """Call this only when all blocks have been handed over. Raises GarageLiteError."""
        if (name := self.name) is not None:
            await self._set_aside.delete(name)
            log.info("All blocks have been handed over, so this node deletes its copies.")

    # --- taking the copy

    async def _require(self, version: LayoutVersion) -> None:
        """Raise RetirementWaits unless this node has the copy that it needs for `version`."""
        if self.wait is None:
            await self._take_or_wait(version)
        if self.wait is not None:
            raise RetirementWaits(self.wait.reason)

    async def _take_or_wait(self, version: LayoutVersion) -> None:
        """Take the copy if `version` needs one, or begin to wait. Raises GarageLiteError."""
        async with self._taking:
            suffix = _suffix(version)
            if version.copies > 1 or (reason := await self._take(suffix)) is None:
                await self._end_wait()
                return
            log.warning("This node can't keep a copy, and waits to retire: %s", reason)
            self._wait = RetirementWait(suffix, reason, self._clock.monotonic_us() + RETRY_US)
            await self._state.set(STATE_NAME, _WAITS + suffix.encode(), control=True)

    async def _take(self, suffix: str) -> str | None:
        """Set the rows aside, unless that is done or waived. Return the reason if it has failed."""
        if self._name_for(suffix) or self._stored == suffix.encode() or not has_data(self._store):
            return None
        name = snapshot_name(self._clock.now_us()) + suffix
        try:
            self._set_aside.check_room()
            await self._set_aside.remove_incomplete(suffix)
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
        """The wait of the retirement that is under way.

        Until the node has retired, a newer layout version ends it, and is then checked itself.
        """
        if self._wait is None or self._layout.stores_nothing:
            return self._wait
        return self._wait if self._wait.suffix == _suffix(self._layout.history.current) else None

    def waits_after_retiring(self) -> bool:
        """Return whether this node must keep rows and blocks that the layout no longer gives it."""
        return self._wait is not None and self._layout.stores_nothing

    async def try_to_end_wait(self) -> StepResult:
        """Try again to set the rows aside, and check some more blocks. Raises GarageLiteError."""
        async with self._taking:
            if (wait := self.wait) is None:
                return IDLE
            if self._clock.monotonic_us() >= wait.retry_us:
                if (reason := await self._take(wait.suffix)) is None:
                    await self._end_wait()
                    return IDLE
                wait.reason, wait.retry_us = reason, self._clock.monotonic_us() + RETRY_US
        blocks = await self._blocks_after(wait.handed_over_to)
        if not blocks:
            await self._waive(wait.suffix)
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
        await self._waive(wait.suffix)
        log.warning("This node retires without a copy of its files, at its owner's request.")

    async def _waive(self, suffix: str) -> None:
        async with self._taking:
            await self._state.set(STATE_NAME, suffix.encode(), control=True)
            await self._end_wait()

    async def _end_wait(self) -> None:
        if self._stored.startswith(_WAITS):
            await self._state.set(STATE_NAME, None, control=True)
        if self._wait is not None:
            self._wait = None
            self.on_wait_ended()


def _suffix(version: LayoutVersion) -> str:
    return MARK + blake3(version.encode()).hexdigest(_DIGEST_BYTES)
