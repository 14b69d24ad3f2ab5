"""Appends blocks to packs, and returns the index rows for the caller to commit with its own.

An object of one block is thus one append and one WAL record. Records whose rows are not committed
are garbage, which compaction reclaims.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.pack_format import HEADER_BYTES, Location, Record
from garage_lite.core.block.space import PAGE_BYTES
from garage_lite.core.disk.block.blocking_io import BlockIo
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.files import BATCH_ROOM_FACTOR, BlockFiles
from garage_lite.core.disk.block.jobs import RunJob, storage_error, timed, wait_for_job
from garage_lite.core.disk.block.writes import BlockWrite, PlainBlocks, StoredBlocks
from garage_lite.core.disk.pack.appender import Appended, PackAppender
from garage_lite.core.disk.pack.blocking_io import PackIo
from garage_lite.core.disk.pack.index import PackIndex, set_location, set_state
from garage_lite.core.errors import BlockCorrupt, DiskFull, InvariantBroken, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Buffer
from garage_lite.core.table.schema import Update

SMALL_WRITE_BYTES: Final = 256 * KIB
"""Up to this size, blocks are verified and compressed in the shared job that appends them, which
saves a thread hand-off. Larger ones would hold up the other writers."""
_FAILED: Final = "a block was not stored"


@dataclass(frozen=True, slots=True)
class Packs:
    """The parts of a node's pack store."""

    store: BlockFiles
    blocks: BlockIo
    io: PackIo
    index: PackIndex
    appender: PackAppender
    run: RunJob
    """Runs a job on a writer thread."""
    has_file: Callable[[BlockHash], bool]
    """Returns whether a block has a single file that is yet to be converted."""


class _Input(NamedTuple):
    block: BlockHash
    size: int
    """Bytes as given, which is about the most that will be stored."""
    prepare: Callable[[], StoredBlock]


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
            if packs.has_file(block):
                await packs.store.write_files([(block, parts)], compress=compress)
            else:
                prepare = partial(packs.blocks.prepare, parts, compress=compress)
                inputs.append(_Input(block, _size(parts), prepare))
        await self._add(inputs, sync)

    async def add_stored(self, blocks: StoredBlocks, *, verify: bool, sync: bool = True) -> None:
        packs = self._packs

        def checked(block: BlockHash, stored: StoredBlock) -> StoredBlock:
            if verify:
                packs.blocks.verify(block, stored)
            return stored

        inputs = []
        for block, stored in blocks:
            if packs.has_file(block):
                await packs.store.write_file(block, stored, verify=verify)
            else:
                inputs.append(_Input(block, stored.size, partial(checked, block, stored)))
        await self._add(inputs, sync)

    async def _add(self, inputs: Sequence[_Input], sync: bool) -> None:
        store = self._packs.store
        needed = sum(each.size + HEADER_BYTES for each in inputs) + PAGE_BYTES
        if len(inputs) > 1 and not store.space.fits(BATCH_ROOM_FACTOR * needed):
            for each in inputs:
                await self._add([each], sync=False)
            inputs = []
        if inputs:
            if not store.space.fits(needed) and not store.has(inputs[0].block):
                raise store.space.limit_error()
            try:
                with (
                    timed(store.write_times, "block write", len(inputs)),
                    store.space.reserve(needed),
                ):
                    await self._append(inputs, sync)
            except DiskFull as error:
                raise store.space.disk_error(error.message) from error
            store.counts.written += len(inputs)
            store.counts.written_bytes += sum(each.size for each in inputs)
        if sync:
            await self.sync()

    async def _append(self, inputs: Sequence[_Input], sync: bool) -> None:
        packs = self._packs
        known = [(each, packs.index.location(each.block)) for each in inputs]
        select: Callable[[], StoredBlocks] = partial(self._select_new, known)
        if sum(each.size for each in inputs) > SMALL_WRITE_BYTES:
            select = partial(list, await packs.run(select))

        def append() -> None:
            for block, stored in select():
                directory = packs.blocks.choose_directory(block, stored.size + HEADER_BYTES)
                self.appended.append(packs.appender.append(directory, block, stored))
                packs.store.counts.stored_bytes += stored.size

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
            if location is None or not is_good(self._packs, Record(each.block, location)):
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
                error = self._packs.store.space.disk_error(error.message)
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
                self._packs.store.forget_unreadable(block)
            each.resolve()
        self.appended = []


def is_good(packs: Packs, record: Record) -> bool:
    """Read a record, and return whether it is a good copy of its block. Blocks."""
    if record.location.quarantined:
        return False
    try:
        packs.blocks.read(packs.io.copy_of(record))
    except (BlockCorrupt, OSError):
        return False
    return True


def _size(parts: Sequence[Buffer]) -> int:
    return sum(map(len, parts))
