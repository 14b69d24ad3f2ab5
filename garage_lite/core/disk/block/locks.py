"""Per-block locks, and leases that protect blocks during long reads and backups.

Both exist only in memory. Adding a reference, storing a block again and deleting a block are
mutually exclusive under the block's lock. Deletion recounts the references while it holds the lock,
so a reference is never added to a file that is being deleted. An upload may instead take a lease
and then `wait_for_holders`. Acquire a block's lock before any of the block store's internal locks.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager

from garage_lite.core.ids import BLOCK_HASH_BYTES, BlockHash

Holds = Callable[[BlockHash], Awaitable[bool]]
"""Function that returns whether a backup still needs a block."""


class _Entry:
    __slots__ = ("lock", "users")

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.users = 0


class BlockLocks:
    """One asyncio lock per block in use. An entry exists only while it has a holder or a waiter."""

    def __init__(self) -> None:
        self._entries: dict[BlockHash, _Entry] = {}

    def __len__(self) -> int:
        return len(self._entries)

    @asynccontextmanager
    async def hold(self, *blocks: BlockHash) -> AsyncIterator[None]:
        """Hold the locks of all these blocks. They are acquired in sorted order to prevent
        deadlocks.

        The locks are not reentrant. Each block's waiters are served in FIFO order.
        """
        if len(blocks) == 1:
            async with self._hold_one(blocks[0]):
                yield
            return
        async with AsyncExitStack() as stack:
            for block in sorted(set(blocks)):
                await stack.enter_async_context(self._hold_one(block))
            yield

    async def wait_for_holders(self, block: BlockHash) -> None:
        """Wait until all that hold or await the block's lock now have released it."""
        if block in self._entries:
            async with self._hold_one(block):
                pass

    @asynccontextmanager
    async def _hold_one(self, block: BlockHash) -> AsyncIterator[None]:
        entry = self._entries.get(block)
        if entry is None:
            entry = self._entries[block] = _Entry()
        entry.users += 1
        try:
            async with entry.lock:
                yield
        finally:
            entry.users -= 1
            if not entry.users:
                del self._entries[block]


class BlockLeases:
    """Leases on data that long reads still need, by block hash or by the data id of a run of
    blocks.

    A read of one version that lasts longer than half the deletion delay leases the version's data
    id or the blocks that it has yet to read. Code that deletes data checks `held` first and retries
    later. An upload leases its blocks until their references are durable.

    `meta snapshot` leases all blocks at once, and a backup is asked about each block before its
    deletion. Neither takes memory per block.
    """

    def __init__(self) -> None:
        self._holders: dict[bytes, int] = {}
        self._holders_of_all_blocks = 0
        self._backups: list[Holds] = []
        self.ended_backups = 0
        self.backup_releases = 0
        """How often a running backup has begun to hold fewer blocks."""

    def __len__(self) -> int:
        return len(self._holders)

    @contextmanager
    def hold_all_blocks(self) -> Iterator[None]:
        """Lease every block, but no data id: references are still removed, and files are not."""
        self._holders_of_all_blocks += 1
        try:
            yield
        finally:
            self._holders_of_all_blocks -= 1

    @contextmanager
    def hold_for_backup(self, holds: Holds) -> Iterator[None]:
        """Keep the blocks that `holds` selects from being deleted. They may still be moved."""
        self._backups.append(holds)
        try:
            yield
        finally:
            self._backups.remove(holds)
            self.ended_backups += 1

    def note_backup_release(self) -> None:
        self.backup_releases += 1

    async def is_held_by_backup(self, block: BlockHash) -> bool:
        for holds in list(self._backups):
            if holds in self._backups and await holds(block):
                return True
        return False

    @contextmanager
    def hold(self, *names: bytes) -> Iterator[None]:
        for name in names:
            self._holders[name] = self._holders.get(name, 0) + 1
        try:
            yield
        finally:
            for name in names:
                self._holders[name] -= 1
                if not self._holders[name]:
                    del self._holders[name]

    @property
    def holds_all_blocks(self) -> bool:
        return bool(self._holders_of_all_blocks)

    def held(self, name: bytes) -> bool:
        """Return whether a block hash or a data id is leased, other than by a backup."""
        if self._holders_of_all_blocks and len(name) == BLOCK_HASH_BYTES:
            return True
        return name in self._holders
