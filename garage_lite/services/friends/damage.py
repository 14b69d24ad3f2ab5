"""Tells a guest which of its files the host knows to be damaged. It reads no data.

The scrub and ordinary reads find the lost blocks. Finding their files takes a scan of the guest's
bucket, so that is done only when the set of lost blocks has changed.
"""

from __future__ import annotations

import asyncio
import contextlib
from itertools import islice
from typing import Final

from garage_lite.core.block.refcount import Reference, references
from garage_lite.core.errors import NoSuchKey
from garage_lite.core.ids import BlockHash, BucketId, VersionId
from garage_lite.core.model.rowkeys import block_refs_prefix
from garage_lite.core.store.objects.block_users import ObjectUser, users_of
from garage_lite.core.workers.block.resync import LISTED_MAX
from garage_lite.node import Node
from garage_lite.services.friends.protocol import PAGE_FILES, is_name

_BLOCKS_PER_STEP: Final = 64
_VERSIONS_MAX: Final = 4 * PAGE_FILES


class DamagedFiles:
    """The damaged files of one guest."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._searching = asyncio.Lock()
        self._searched: int | None = None
        """The hash of the bucket and the blocks of the last search."""
        self._found: list[tuple[str, VersionId]] = []

    async def names(self, bucket: BucketId) -> list[str]:
        """Return up to PAGE_FILES names, newest file first. Raises GarageLiteError."""
        async with self._searching:
            blocks = await self._lost_blocks()
            if (search := hash((bucket, blocks))) != self._searched:
                self._found, self._searched = await self._files_with(bucket, blocks), search
            names: list[str] = []
            for name, version in self._found:
                # The vault keeps a file for weeks after the guest has replaced it.
                with contextlib.suppress(NoSuchKey):
                    current = await self._node.objects.head(bucket, name.encode(), None)
                    if current.id == version:
                        names.append(name)
                if len(names) == PAGE_FILES:
                    break
            return names

    async def _lost_blocks(self) -> frozenset[BlockHash]:
        """The marks outlast a restart. A block that a peer is about to supply is not lost."""
        queue = self._node.workers.resync
        lost = set(queue.not_found)
        for number, block in enumerate(list(islice(queue.store.marked_lost(), LISTED_MAX)), 1):
            entry = queue.store.entry(block)
            if entry is not None and (entry.errors or self._node.layout.single_node):
                lost.add(block)
            if not number % _BLOCKS_PER_STEP:
                await asyncio.sleep(0)
        return frozenset(lost)

    async def _files_with(
        self, bucket: BucketId, blocks: frozenset[BlockHash]
    ) -> list[tuple[str, VersionId]]:
        tables, wanted = self._node.storage.tables, dict[Reference, None]()
        for number, block in enumerate(blocks, 1):
            for each in references(tables.durable().with_prefix(block_refs_prefix(block))):
                if each.bucket == bucket and not each.deleted and len(wanted) < LISTED_MAX:
                    wanted[each] = None
            if not number % _BLOCKS_PER_STEP:
                await asyncio.sleep(0)
        users = [user for _, user in await users_of(tables, wanted) if isinstance(user, ObjectUser)]
        users.sort(key=lambda user: -user.version.mtime_ms)
        files = dict.fromkeys((e.key.decode(errors="replace"), e.version.id) for e in users)
        return [each for each in files if is_name(each[0])][:_VERSIONS_MAX]
