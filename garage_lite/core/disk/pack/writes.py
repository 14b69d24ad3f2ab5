"""Appends blocks to packs, and returns the index rows for the caller to commit with its own.

An object of one block is thus one append and one WAL record. Records whose rows are not committed
are garbage, which compaction reclaims.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple, TypeVar

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pack_format import HEADER_BYTES, Location, PackRecord
from garage_lite.core.block.space import PAGE_BYTES
from garage_lite.core.disk.block.context import BlockContext
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.jobs import storage_error, timed, wait_for_job
from garage_lite.core.disk.block.writes import (
    BATCH_ROOM_FACTOR,
    BlockWrite,
    PlainBlocks,
    StoredBlocks,
)
from garage_lite.core.disk.pack.appender import Appended, PackAppender
from garage_lite.core.disk.pack.blocking_io import PackIo
from garage_lite.core.disk.pack.index import PackIndex, set_location, set_state
from garage_lite.core.errors import BlockCorrupt, DiskFull, InvariantBroken, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import KIB
from garage_lite.core.table.schema import Update

T = TypeVar("T")

SMALL_WRITE_BYTES: Final = 256 * KIB
"""Up to this size, blocks are compressed or expanded in the shared job that appends them, which
saves a thread hand-off. Larger ones would hold up the other writers."""
_FAILED: Final = "a block was not stored"


@dataclass(frozen=True, slots=True)
class Packs:
    """The parts of a node's pack store."""

    context: BlockContext
    io: PackIo
    index: PackIndex
    appender: PackAppender
    has: Callable[[BlockHash], bool]
    file_write: Callable[[BlockHash], BlockWrite | None]
    """Returns the write to use instead if a block has a single file that is yet to be converted."""

    async def run(self, job: Callable[[], T], directory: BlockDirectory | None = None) -> T:
        """Run a job on a writer thread of a directory's disk."""
        return await self.context.write(job, "a pack file could not be read or changed", directory)


class _Input(NamedTuple):
    block: BlockHash
    size: int
    """Bytes as given, which is about the most that will be stored."""
    prepare: Callable[[], StoredBlock]
    is_costly: bool = True
    """Whether `prepare` uses zstd. Hashing alone takes about as long as the append."""


class PackWrite(BlockWrite):
    """Implements `BlockWrite` on packs."""

    def __init__(self, packs: Packs) -> None:
        self.appended: list[Appended] = []
        self._packs = packs
        self._added: set[BlockHash] = set()

    async def add(self, blocks: PlainBlocks, *, compress: bool, sync: bool = True) -> None:
        packs = self._packs
        inputs = []
        for block, parts in blocks:
            if (write := packs.file_write(block)) is not None:
                await write.add([(block, parts)], compress=compress)
            else:
                prepare = partial(packs.context.io.prepare, parts, compress=compress)
                inputs.append(_Input(block, sum(map(len, parts)), prepare))
        await self._add(inputs, sync)

    async def add_stored(self, blocks: StoredBlocks, *, verify: bool, sync: bool = True) -> None:
        packs = self._packs

        def checked(block: BlockHash, stored: StoredBlock) -> StoredBlock:
            if verify:
                packs.context.io.verify(block, stored)
            return stored

        inputs = []
        for block, stored in blocks:
            if (write := packs.file_write(block)) is not None:
                await write.add_stored([(block, stored)], verify=verify)
            else:
                check = partial(checked, block, stored)
                inputs.append(_Input(block, stored.size, check, verify and stored.compressed))
        await self._add(inputs, sync)

    async def _add(self, inputs: Sequence[_Input], sync: bool) -> None:
        context = self._packs.context
        needed = sum(each.size + HEADER_BYTES for each in inputs) + PAGE_BYTES
        if len(inputs) > 1 and not context.space.fits(BATCH_ROOM_FACTOR * needed):
            for each in inputs:
                await self._add([each], sync=False)
            inputs = []
        if inputs:
            if not context.space.fits(needed) and not self._packs.has(inputs[0].block):
                raise context.space.limit_error()
            try:
                with (
                    timed(context.write_times, "block write", len(inputs)),
                    context.space.reserve(needed),
                ):
                    await self._append(inputs, sync)
            except DiskFull as error:
                raise context.space.disk_error(error.message) from error
            context.counts.written += len(inputs)
        if sync:
            await self.sync()

    async def _append(self, inputs: Sequence[_Input], sync: bool) -> None:
        packs = self._packs
        known = [(each, packs.index.location(each.block)) for each in inputs]
        select: Callable[[], StoredBlocks] = partial(self._select_new, known)
        if sum(each.size for each, at in known if each.is_costly or at) > SMALL_WRITE_BYTES:
            select = partial(list, await packs.run(select))

        def append() -> None:
            for block, stored in select():
                directory = packs.context.io.choose_directory(block, stored.size + HEADER_BYTES)
                self.appended.append(packs.appender.append(directory, block, stored))
                packs.context.counts.stored_bytes += stored.size

        await wait_for_job(packs.appender.submit(append, sync=sync), _FAILED)

    def _select_new(
        self, known: Sequence[tuple[_Input, Location | None]]
    ) -> list[tuple[BlockHash, StoredBlock]]:
        """Return the stored form of the blocks that have no good record yet. Blocks."""
        new = []
        for each, location in known:
            stored = each.prepare()
            if each.block in self._added:
                continue
            self._added.add(each.block)
            if location is None or not is_good(self._packs, PackRecord(each.block, location)):
                new.append((each.block, stored))
        return new

    async def copy(self, directory: BlockDirectory, blocks: StoredBlocks) -> None:
        """Append blocks whose old copies are about to be destroyed, and sync in any case.

        This may use the directory's reserve and exceed the storage limit.
        """
        appender = self._packs.appender

        def append() -> None:
            directory.check_mounted()
            for block, stored in blocks:
                self.appended.append(appender.append(directory, block, stored))

        await wait_for_job(appender.submit(append, sync=True, durable=True), _FAILED)
        await self.sync()

    async def sync(self) -> None:
        if any(each.pack.error is None for each in self._unsynced()):
            await wait_for_job(self._packs.appender.submit(lambda: None, sync=True), _FAILED)
        for each in self._unsynced():
            assert each.pack.error is not None
            error = storage_error(each.pack.error, _FAILED)
            if isinstance(error, DiskFull):
                error = self._packs.context.space.disk_error(error.message)
            raise error from each.pack.error

    def _unsynced(self) -> list[Appended]:
        return [each for each in self.appended if each.record.location.end > each.pack.synced]

    def rows(self) -> list[Update]:
        return [*(set_location(each.record) for each in self.appended), *self.state_rows()]

    def state_rows(self) -> list[Update]:
        """Return the rows that advance the state of the packs past this write."""
        if self._unsynced():
            raise InvariantBroken("a block must be synced before it is indexed")
        offsets = {each.pack: set[int]() for each in self.appended}
        for record, pack in self.appended:
            offsets[pack].add(record.location.offset)
        return [set_state(pack.id, pack.state(mine)) for pack, mine in offsets.items()]

    def close(self) -> None:
        for each in self.appended:
            block, location = each.record
            try:
                is_indexed = self._packs.index.location(block) == location
            except StorageFailed:
                is_indexed = False
            each.pack.has_garbage |= not is_indexed
            if is_indexed:
                self._packs.context.unreadable.discard(block)
            each.resolve()
        self.appended = []


def is_good(packs: Packs, record: PackRecord) -> bool:
    """Read a record, and return whether it is a good copy of its block. Blocks."""
    if record.location.quarantined:
        return False
    try:
        packs.context.io.read(packs.io.copy_of(record))
    except (BlockCorrupt, OSError):
        return False
    return True
