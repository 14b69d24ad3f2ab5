"""Stores many blocks that come from a backup, with one sync and one WAL record for each batch.

The restore of a whole node and the repair of a running one both use this.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Self

from garage_lite.core.block.format import StoredBlock, StoredBlocks
from garage_lite.core.block.placement import slice_of
from garage_lite.core.block.refcount import block_refs_prefix, slice_of_references
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.disk_choice import Affinity
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.ids import BlockHash
from garage_lite.core.table.schema import Update, View

BATCH_BLOCKS: Final = 256
BATCH_US: Final = 10_000_000
"""Blocks that arrive slowly are committed once their batch is this old."""

_Group = tuple[Affinity | None, list[tuple[BlockHash, StoredBlock]]]
MoreRows = Callable[[BlockHash, bool], Sequence[tuple[bytes, bytes]]]
"""Returns the rows to commit with a block, given whether it was appended. It was not if a good
copy existed."""


class BatchedWrite:
    """A context manager. The methods raise DiskFull and StorageFailed, and then drop the batch.

    No block is locked. In a running node, `more_rows` must therefore see to it that a block
    which is no longer needed is deleted.
    """

    def __init__(
        self,
        files: PackedBlocks,
        rows: View,
        more_rows: MoreRows | None = None,
        *,
        reads_back: bool = False,
    ) -> None:
        """With `reads_back`, a block that the disk has not kept is left out, and then raises."""
        self._reads_back = reads_back
        self._files, self._rows, self._more_rows = files, rows, more_rows
        self._write = files.begin_write()
        self._blocks: list[BlockHash] = []
        self._begun_us = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._write.close()

    async def add(self, blocks: StoredBlocks, *, verify: bool = False) -> int:
        """Append blocks, and return how many have become durable meanwhile."""
        durable, clock = 0, self._files.index.clock
        while some := blocks[: BATCH_BLOCKS - len(self._blocks)]:
            blocks = blocks[len(some) :]
            self._begun_us = self._begun_us if self._blocks else clock.monotonic_us()
            try:
                for affinity, group in self._by_upload(some):
                    await self._write.add_stored(
                        group, verify=verify, sync=False, affinity=affinity
                    )
            except BaseException:
                self._begin_next()
                raise
            self._blocks += [block for block, _ in some]
            is_old = clock.monotonic_us() - self._begun_us >= BATCH_US
            if is_old or len(self._blocks) == BATCH_BLOCKS:
                durable += await self.commit()
        return durable

    async def commit(self) -> int:
        """Make the present batch durable, and return the number of its blocks."""
        write, blocks, more = self._write, self._blocks, self._more_rows

        def rows() -> list[Update]:
            appended = {each.record.block for each in write.appended}
            others = [row for one in blocks for row in more(one, one in appended)] if more else []
            return [*write.rows(), *(Update(*row) for row in others)]

        try:
            if blocks:
                await write.sync()
                bad = await write.drop_unreadable() if self._reads_back else {}
                blocks = [block for block in blocks if block not in bad]
                await self._files.index.update(rows)
                self._files.context.unreadable.difference_update(blocks)
                if bad:
                    raise next(iter(bad.values())).not_read_back(has_old_copy=False)
        finally:
            self._begin_next()
        return len(blocks)

    def _begin_next(self) -> None:
        self._write.close()
        self._write, self._blocks = self._files.begin_write(), []

    def _by_upload(self, blocks: StoredBlocks) -> list[_Group]:
        """Group blocks by the disk that they go to, which is the same for those of one object."""
        choice = self._files.context.choice
        if len(choice.order(Affinity(0))) < 2:
            return [(None, list(blocks))]
        groups: dict[BlockDirectory, _Group] = {}
        for block, stored in blocks:
            slice = slice_of_references(self._rows.with_prefix(block_refs_prefix(block)))
            affinity = Affinity(slice_of(block) if slice is None else slice)
            groups.setdefault(choice.order(affinity)[0], (affinity, []))[1].append((block, stored))
        return list(groups.values())
