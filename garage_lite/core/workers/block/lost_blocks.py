"""Records the blocks that no node can supply as a loss, with the names of their objects.

No block is called lost while the repair from backups is at work (`backup_repair.py`). The loss ends
when each block has been read and verified, or is no longer needed. After the owner
has accepted it, only further blocks are a new loss.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from garage_lite.core.block.refcount import Reference, references
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.losses import LossRecord
from garage_lite.core.errors import DamagedRow
from garage_lite.core.health.losses import (
    ACCEPTED_BLOCKS_STATE,
    AcceptedBlocks,
    Loss,
    LossKind,
    with_loss,
    without,
)
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.rowkeys import block_refs_prefix
from garage_lite.core.store.objects.block_users import ObjectUser, users_of
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.block.presence import is_missing, missing_blocks
from garage_lite.core.workers.block.references import BATCH, object_name
from garage_lite.core.workers.block.resync import LISTED_MAX, ResyncQueue, failed_entries

KIND: Final = LossKind.MISSING_BLOCKS
REST_FACTOR: Final = 20
"""An update scans the affected buckets, so the next one waits this many times as long."""
_QUICK_US: Final = 50_000
"""An update that takes less needs no rest."""


class LostBlocks:
    """Keeps the loss of kind MISSING_BLOCKS up to date. The methods raise NodeError."""

    def __init__(self, queue: ResyncQueue, record: LossRecord, state: NodeState) -> None:
        self._queue, self._store = queue, queue.store
        self._record, self._state = record, state
        self._recorded: frozenset[BlockHash] = frozenset()
        """The blocks as of the last update."""
        self._vanished = 0
        """The vanished blocks that have been dealt with."""
        self._next_us = 0
        self._updating = asyncio.Lock()

    async def update(self, *, is_checking: bool) -> None:
        """`is_checking` means that more missing blocks may be found, so that no loss ends."""
        clock = self._store.clock
        if not self.has_work or self._updating.locked() or clock.monotonic_us() < self._next_us:
            return
        async with self._updating:
            begun_us = clock.monotonic_us()
            try:
                await self._update(is_checking)
            finally:
                took_us = clock.monotonic_us() - begun_us
                self._next_us = begun_us + REST_FACTOR * took_us * (took_us > _QUICK_US)

    @property
    def has_work(self) -> bool:
        """Whether blocks are known to be missing."""
        return bool(self._queue.not_found) or self._record.get(KIND) is not None

    async def restored_count(self) -> int:
        """Return how many vanished blocks the peers have replaced, once they have replaced all."""
        count = self._store.files.counts.vanished - self._vanished
        if not count or (not self.has_work and any(await missing_blocks(self._queue))):
            return 0
        self._vanished += count
        return 0 if self.has_work else min(count, self._queue.received)

    async def _update(self, is_checking: bool) -> None:
        repair = self._queue.repair
        blocks = None if repair.is_pending else await self._still_missing()
        old = self._record.get(KIND)
        if blocks is None or repair.is_pending:
            if repair and old is not None:  # What is left of it is recorded afterwards.
                self._recorded = frozenset()
                await self._record.change(lambda losses: without(losses, [KIND]))
            return
        if blocks and (blocks == self._recorded or (old is None and self._are_accepted(blocks))):
            return
        names = await self.names_of(blocks)
        if names is None and (is_checking or (await missing_blocks(self._queue)).waiting):
            return
        self._recorded = blocks if names is not None else frozenset()
        if names is None:
            await self._record.change(lambda losses: without(losses, [KIND]))
            if not blocks and self._state.get(ACCEPTED_BLOCKS_STATE):
                await self._state.set(ACCEPTED_BLOCKS_STATE, None)
            return
        at_ms = old.at_ms if old else self._store.clock.now_ms()
        at_least = "at least " * (len(blocks) >= LISTED_MAX)
        detail = f"{at_least}{format_count(len(blocks), 'block')} missing or corrupt"
        loss = Loss(KIND, at_ms, (detail,), names, len(names), True, len(blocks))
        await self._record.change(lambda losses: with_loss(without(losses, [KIND]), loss))

    async def _still_missing(self) -> frozenset[BlockHash]:
        found = self._queue.not_found
        await self._forget_present(found)
        if self._record.get(KIND) is not None and not (found and self._recorded):
            # After a restart, the next attempt to fetch a block may be an hour away.
            found.update(block for block, _ in await failed_entries(self._store))
            await self._forget_present(found)
        return frozenset(found)

    async def _forget_present(self, blocks: set[BlockHash]) -> None:
        store = self._store
        for number, block in enumerate(sorted(blocks), 1):
            if not is_missing(store, block) and (
                not store.files.has(block) or await store.is_readable(block)
            ):
                blocks.discard(block)
            if not number % BATCH:
                await asyncio.sleep(0)

    async def names_of(self, blocks: frozenset[BlockHash]) -> tuple[str, ...] | None:
        """Return the objects that need the blocks, as far as known, or None if none does."""
        tables = self._store.tables
        wanted: dict[Reference, None] = {}
        try:
            for block in sorted(blocks):
                found = references(tables.durable().with_prefix(block_refs_prefix(block)))
                if len(wanted) < LISTED_MAX:
                    wanted.update((one, None) for one in found if not one.deleted)
                await asyncio.sleep(0)
            users = await users_of(tables, wanted)
        except DamagedRow:
            return ()
        rows = tables.durable()
        names = {
            object_name(rows, reference.bucket, user.key)
            for reference, user in users
            if isinstance(user, ObjectUser) or (user is not None and user.open)
        }
        return tuple(sorted(names)) or None

    def _are_accepted(self, blocks: frozenset[BlockHash]) -> bool:
        row = b""
        with suppress(DamagedRow):
            row = self._state.get(ACCEPTED_BLOCKS_STATE) or b""
        accepted = AcceptedBlocks(row)
        return all(block in accepted for block in blocks)

    async def accept(self) -> None:
        """Remember the blocks of the open loss. Call it before the loss is removed."""
        async with self._updating:
            self._recorded = self._recorded or await self._still_missing()
            await self._state.set(ACCEPTED_BLOCKS_STATE, AcceptedBlocks.encode(self._recorded))
