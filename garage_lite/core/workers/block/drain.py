"""Checks whether a node that was removed from the layout still has blocks on its disks.

The node's rows have been handed off once no active layout version includes it. The resync workers
then hand off its blocks one by one. When no block is left, and no note of a reference that is still
to be checked (orphan_refs.py), the node can be shut down.

Blocks that set-aside rows need stay after their handoff. They do not count, or such a node would
never finish retiring. The copy that a node keeps for the retirement itself does count, and is
released here. This worker also runs the checks of a node that waits because it can't keep such a
copy (core/workers/retirement.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.ids import BlockHash
from garage_lite.core.workers.block.orphan_refs import has_unchecked_references
from garage_lite.core.workers.retirement import RetirementCopy
from garage_lite.core.workers.runtime.runner import IDLE, StepResult, WorkerProgress

POLL_SECONDS: Final = 20.0
EMPTY_POLLS: Final = 30
"""Number of polls before an empty disk is checked again, since walking all directories is
expensive."""


async def _nothing() -> None:
    pass


class DrainWatch:
    """A worker whose step searches for the first remaining block."""

    name = "Drain watch worker"

    def __init__(
        self,
        store: BlockStore,
        layout: ClusterLayout,
        has_offered_all: Callable[[], bool] = lambda: False,
        own_copy: RetirementCopy | None = None,
        queue_all_again: Callable[[], Awaitable[None]] = _nothing,
    ) -> None:
        """`has_offered_all` returns whether no block is queued for its handoff, or yet to be.
        `queue_all_again` has the blocks queued that have stayed after their handoff."""
        self._store = store
        self._has_offered_all = has_offered_all
        self._own_copy = own_copy
        self._queue_all_again = queue_all_again
        self._layout = layout
        self._first_leaf: dict[str, int] = {}
        """The leaf in which a block was last seen, by data directory."""
        self._polls = 0
        self._has_queued_again = False
        """Whether the blocks that stayed during a wait have been queued since its end."""
        self.empty: bool | None = None
        """Whether no block is left. None if this node still owns a partition or has not been
        checked yet."""
        layout.on_change(self._forget_result)

    def _forget_result(self) -> None:
        """A node can get a role, store blocks and lose the role between two steps."""
        if not self._layout.stores_nothing:
            self.empty, self._has_queued_again = None, False

    async def work(self) -> StepResult:
        if not self._layout.stores_nothing:
            self.empty = None
            return IDLE if self._own_copy is None else await self._own_copy.try_to_end_wait()
        if self._own_copy is not None and self._own_copy.waits_after_retiring():
            self.empty = False
            return await self._own_copy.try_to_end_wait()
        if self._own_copy is not None and self._own_copy.is_waived and not self._has_queued_again:
            await self._queue_all_again()
            self._has_queued_again = True
        if self._own_copy is not None and self._own_copy.name is not None:
            self.empty = False
            if self._has_offered_all():
                await self._queue_all_again()  # in case the node stops right after the deletion
                await self._own_copy.delete()
                await self._queue_all_again()
            return IDLE
        if self.empty and self._polls < EMPTY_POLLS:
            self._polls += 1
            return IDLE
        self._polls = 0
        is_resumed = bool(self._first_leaf)
        is_left = has_unchecked_references(self._store) or await self._any_block()
        # Blocks appear in earlier leaves when packs are indexed, as after a disk has returned.
        self.empty = not (is_left or (is_resumed and await self._any_block()))
        return IDLE

    async def wait(self) -> None:
        await asyncio.sleep(POLL_SECONDS)

    def progress(self) -> WorkerProgress:
        messages = {True: "nothing is left on this node", False: "blocks are left on this node"}
        return WorkerProgress(freeform=() if self.empty is None else (messages[self.empty],))

    async def _any_block(self) -> bool:
        """Return whether any block remains to be handed off. Raises StorageFailed."""
        for directory in self._store.files.directories:
            leaf = self._first_leaf.pop(directory.path, 0)
            while (found := await self._store.files.next_leaf(directory, leaf)) is not None:
                number, copies = found
                blocks = [copy.name.block for copy in copies if not copy.name.corrupted]
                if blocks and await self._stays_for_set_aside_rows(blocks[0]):
                    return False  # So do all others. Asking for each would read all those rows.
                if blocks:
                    self._first_leaf[directory.path] = number
                    return True
                leaf = number + 1
        return False

    async def _stays_for_set_aside_rows(self, block: BlockHash) -> bool:
        return await self._store.is_set_aside(block) and self._has_offered_all()
