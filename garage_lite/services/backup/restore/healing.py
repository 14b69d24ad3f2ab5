"""Replaces the missing and corrupt blocks of a single node with the copies in its backups.

A block is named by its hash, so any copy in any destination is as good as the lost one. The cache
says where it is. If a block is not found there, the destination is listed, which is why attempts
are spaced out.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Sequence
from typing import Final

from garage_lite.core.block.resync import resync_rows
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import BackupRecord
from garage_lite.core.ids import BlockHash
from garage_lite.core.text.coded import with_code
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.block.presence import is_missing
from garage_lite.core.workers.block.resync import failed_entries
from garage_lite.node import Node
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import Repository, open_repository
from garage_lite.services.backup.opening.reading import needed_blobs
from garage_lite.services.backup.repository.caches import with_sound_cache

log = logging.getLogger(__name__)

PAUSE_US_MIN: Final = 60_000_000
PAUSE_US_MAX: Final = 6 * 3_600_000_000
_CHECKED_PER_STEP: Final = 64


def pause_us(failures: int) -> int:
    """Return the pause after this many attempts in a row that left blocks missing."""
    return min(PAUSE_US_MIN << min(failures, 32), PAUSE_US_MAX)


class Healer:
    def __init__(
        self,
        host: Host,
        node: Node,
        claim: Callable[[str], contextlib.AbstractAsyncContextManager[object]] = (
            contextlib.nullcontext
        ),
    ) -> None:
        """`claim` stops the scheduled jobs of a destination while it is read."""
        self._host, self._node, self._claim = host, node, claim
        self._queue = node.workers.resync
        self._store = self._queue.store
        self._left: frozenset[BlockHash] = frozenset()
        """The blocks that the last attempt did not get."""
        self._failures = self._healed = 0
        self._ended_us: int | None = None

    async def step(self, locations: Sequence[Location]) -> int:
        """Make an attempt if one is due, and return the number of healed blocks.

        Failures are logged.
        """
        clock = self._store.clock
        if not self._queue.not_found <= self._left:
            self._failures = 0
        due_us = 0 if self._ended_us is None else self._ended_us + pause_us(self._failures)
        if clock.monotonic_us() < due_us or not self._node.layout.single_node:
            return 0
        before, wanted, workers = self._healed, frozenset(self._queue.not_found), self._node.workers
        unread = {
            each.address
            for each in BackupRecord.load(self._node.state.get).destinations
            if each.good_ms
        }
        for location in sorted(locations, key=lambda each: not each.is_folder):
            if await self._heal_from(location):
                unread.discard(location.address)
        self._left = wanted & self._queue.not_found
        workers.absent_from_backups = frozenset() if unread else self._left
        is_awaited = unread and any(job.phase for job in workers.emptying_statuses())
        self._failures = self._failures + 1 if self._left and not is_awaited else 0
        self._ended_us = clock.monotonic_us()
        return self._healed - before

    async def _heal_from(self, location: Location) -> bool:
        """Return whether the backup has been searched."""
        before, is_searched = self._healed, True
        try:
            if blocks := await self._missing():
                await self._store.files.check_room(0)
                async with self._claim(location.address):
                    await with_sound_cache(lambda: self._copy_all(location, blocks))
        except GarageLiteError as error:
            log.warning("Lost blocks can't be taken from %s: %s", location.address, error.message)
            is_searched = False
        if self._healed > before:
            count = format_count(self._healed - before, "lost block")
            log.warning("Recovered %s from the backup in %s.", count, location.address)
            address = location.address
            reason = with_code(f"backup: {address}", "recovery.from_backup", address=address)
            self._node.workers.losses.tracker.note_recovery(reason)
        return is_searched

    async def _copy_all(self, location: Location, blocks: list[BlockHash]) -> None:
        async with open_repository(self._host, location, trust_cache=True) as repository:
            # Only so many are listed at a time.
            while await self._copy(repository, blocks) and (blocks := await self._missing()):
                pass

    async def _missing(self) -> list[BlockHash]:
        known = {*self._queue.not_found, *(one for one, _ in await failed_entries(self._store))}
        missing = []
        for number, block in enumerate(known, 1):
            if is_missing(self._store, block):
                missing.append(block)
            if not number % _CHECKED_PER_STEP:
                await asyncio.sleep(0)
        return missing

    async def _copy(self, repository: Repository, blocks: list[BlockHash]) -> bool:
        """Store those of the blocks that the backup has. Return whether there were any."""
        store, before = self._store, self._healed
        await repository.blobs.need_nothing()
        await repository.blobs.need(blocks)
        async with contextlib.aclosing(needed_blobs(repository)) as batches:
            async for batch in batches:
                for blob in batch:
                    block, stored = BlockHash(blob.name), blob.stored
                    async with store.locks.hold(block):
                        if stored is None or not is_missing(store, block):
                            continue
                        await store.files.put_stored(
                            block, stored, verify=False, affinity=store.affinity_of(block)
                        )
                        await store.write(resync_rows(block, store.clock.now_us()))
                    self._queue.not_found.discard(block)
                    self._healed += 1
                self._queue.notify()
        return self._healed > before
