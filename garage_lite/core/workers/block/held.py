"""Makes unreferenced blocks due for deletion once no backup holds them any more.

A backup may last for weeks, so the queue postpones its blocks by a day at a time instead of
rewriting their entries every few minutes. This module ends that wait early.
"""

from __future__ import annotations

import contextlib
from typing import Final

from garage_lite.core.block.resync import (
    DELETE_DELAY_US,
    ResyncEntry,
    due_key,
    due_of,
    requeued_rows,
)
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.ids import BlockHash
from garage_lite.core.model.rowkeys import Table, after_prefix, local_row
from garage_lite.core.workers.block.resync import ResyncEntryChanged

BATCH_BLOCKS: Final = 128
PASS_SHARE: Final = 50
"""While a backup advances, the passes may take 1/PASS_SHARE of the time."""
_END: Final = after_prefix(local_row(Table.RESYNC_DUE, b""))


class ReleasedBlocks:
    """Passes over the postponed entries after each release, and once after the node's start."""

    def __init__(self, store: BlockStore) -> None:
        self._store = store
        self._seen: tuple[int, int] | None = None
        """The numbers of ended holds and of other releases when the last pass began."""
        self._scan_from: bytes | None = None
        self._begun_us = self._rest_until_us = 0

    def _begin_if_due(self) -> None:
        leases, clock = self._store.leases, self._store.clock
        now_us, counts = clock.monotonic_us(), (leases.ended_backups, leases.backup_releases)
        has_ended = self._seen is None or self._seen[0] != counts[0]
        if has_ended or (self._seen != counts and now_us >= self._rest_until_us):
            self._seen, self._begun_us = counts, now_us
            self._scan_from = due_key(clock.now_us() + DELETE_DELAY_US + 1, BlockHash(b""))

    async def step(self) -> bool:
        """Look at some entries, and return whether there were any. Raises NodeError."""
        store = self._store
        if self._scan_from is None:
            self._begin_if_due()
        if self._scan_from is None:
            return False
        start, self._scan_from = self._scan_from, None  # an error ends the pass
        batches = store.tables.latest().scan(start, _END)
        keys = next((keys for keys, _ in batches if keys), [])[:BATCH_BLOCKS]
        if not keys:
            now_us = store.clock.monotonic_us()
            self._rest_until_us = now_us + PASS_SHARE * (now_us - self._begun_us)
            return False
        released = {}
        for due_us, block in map(due_of, keys):
            entry = store.entry(block)
            if entry is None or entry.due_us != due_us or entry.errors:
                continue
            if entry.unreferenced_since_us and not await store.leases.is_held_by_backup(block):
                released[block] = entry
        self._scan_from = keys[-1] + b"\0" if await self._make_due(released) else start
        return True

    async def _make_due(self, entries: dict[BlockHash, ResyncEntry]) -> bool:
        """Return False, and change nothing, if one of the entries has changed."""
        store, now_us = self._store, self._store.clock.now_us()

        def guard() -> None:
            if any(store.entry(block) != entry for block, entry in entries.items()):
                raise ResyncEntryChanged

        rows = [
            row
            for block, entry in entries.items()
            for row in requeued_rows(block, entry.due_us, entry._replace(due_us=now_us))
        ]
        with contextlib.suppress(ResyncEntryChanged):
            if rows:
                await store.write(rows, guard)
            return True
        return False
