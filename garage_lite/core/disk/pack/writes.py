"""Appends blocks to packs, and returns the index rows for the caller to commit with its own.

    with files.begin_write() as write:
        await write.add([(block, parts)], compress=True)
        await replica.apply([*references, *write.rows()], ...)

An object of one block is thus one append and one WAL record. Records whose rows are not committed
are garbage, which compaction reclaims.

From before `add` until the rows are durable, the caller must hold each block's lock or a lease on
it. A block that is already in a pack is not written again, and must not be deleted meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple, Self

from garage_lite.core.block.format import PlainBlocks, StoredBlock, StoredBlocks
from garage_lite.core.block.pack_format import HEADER_BYTES, Location, PackRecord
from garage_lite.core.block.placement import slice_of
from garage_lite.core.block.space import PAGE_BYTES
from garage_lite.core.disk.block.blocking_io import BlockCopy
from garage_lite.core.disk.block.context import BlockContext
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.disk_choice import Affinity
from garage_lite.core.disk.block.jobs import storage_error, timed
from garage_lite.core.disk.block.space import BATCH_ROOM_FACTOR
from garage_lite.core.disk.pack.appender import Appended, PackAppender
from garage_lite.core.disk.pack.blocking_io import PackIo
from garage_lite.core.disk.pack.index import PackIndex, set_location, set_state
from garage_lite.core.errors import (
    BlockCorrupt,
    DiskFull,
    DiskNotResponding,
    DiskUnavailable,
    InvariantBroken,
    StorageFailed,
)
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import KIB
from garage_lite.core.table.schema import Update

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
    has_record: Callable[[BlockHash], bool]

    async def run[T](self, job: Callable[[], T], directory: BlockDirectory) -> T:
        """Run a job on a writer thread of a directory's disk."""
        return await self.context.write(job, "a pack file could not be read or changed", directory)

    async def wait_for_appends(self, directory: BlockDirectory) -> None:
        """Wait for the writes that are queued for a directory. Raises DiskUnavailable."""
        queued = self.appender.submit(directory, lambda: None, sync=False)
        await self.context.jobs_of(directory).wait(queued, "a pack was not closed")


class _Input(NamedTuple):
    block: BlockHash
    size: int
    """Bytes as given, which is about the most that will be stored."""
    prepare: Callable[[], StoredBlock]
    is_costly: bool = True
    """Whether `prepare` uses zstd. Hashing alone takes about as long as the append."""
    must_verify: bool = False
    """Whether `prepare` must be called even if the block is stored already."""


class PackWrite:
    """Blocks on their way into the store. The methods raise DiskFull and StorageFailed.

    Once `add` or `add_stored` returns, the buffers are no longer needed. After an error, the write
    must be closed without committing its rows.
    """

    def __init__(self, packs: Packs) -> None:
        self.appended: list[Appended] = []
        self._packs = packs
        self._added: set[BlockHash] = set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def add(
        self,
        blocks: PlainBlocks,
        *,
        compress: bool,
        sync: bool = True,
        affinity: Affinity | None = None,
    ) -> None:
        """Write blocks whose hashes the caller has just computed, and then `sync` if asked.

        They go to the disk of `affinity`, or else to one that follows from their hashes. If that
        disk fails before this returns, they go to another one.
        """
        prepare = partial(self._packs.context.io.prepare, compress=compress)
        inputs = [
            _Input(block, sum(map(len, parts)), partial(prepare, parts)) for block, parts in blocks
        ]
        await self._add(inputs, sync, affinity)

    async def add_stored(
        self,
        blocks: StoredBlocks,
        *,
        verify: bool,
        sync: bool = True,
        affinity: Affinity | None = None,
    ) -> None:
        """Like `add`, for blocks in stored form. With `verify`, also raises BlockCorrupt."""
        packs = self._packs

        def checked(block: BlockHash, stored: StoredBlock) -> StoredBlock:
            if verify:
                packs.context.io.verify(block, stored)
            return stored

        inputs = []
        for block, stored in blocks:
            check = partial(checked, block, stored)
            inputs.append(_Input(block, stored.size, check, verify and stored.compressed, verify))
        await self._add(inputs, sync, affinity)

    async def _add(self, inputs: Sequence[_Input], sync: bool, affinity: Affinity | None) -> None:
        context = self._packs.context
        needed = sum(each.size + HEADER_BYTES for each in inputs) + PAGE_BYTES
        if len(inputs) > 1 and not context.space.fits(BATCH_ROOM_FACTOR * needed):
            for each in inputs:
                await self._add([each], False, affinity)
            inputs = []
        if inputs:
            if not context.space.fits(needed) and not self._packs.has_record(inputs[0].block):
                raise context.space.limit_error()
            try:
                with (
                    timed(context.write_times, "block write", len(inputs)),
                    context.space.reserve(needed),
                ):
                    await self._append(inputs, sync, affinity)
            except DiskFull as error:
                raise context.space.disk_error(error.message) from error
            context.counts.written += len(inputs)
        if sync and self._unsynced():
            await self.sync()

    async def _append(
        self, inputs: Sequence[_Input], sync: bool, affinity: Affinity | None
    ) -> None:
        context = self._packs.context
        new = await self._select_new(inputs)
        if not new:
            return
        prepare: Callable[[], StoredBlocks] = partial(_prepared, new)
        if sum(each.size for each in new if each.is_costly) > SMALL_WRITE_BYTES:
            prepare = partial(list, await context.compute(prepare))
        attempt = partial(self._append_to, prepare=prepare, sync=sync)
        appended = await context.choice.write(affinity or Affinity(slice_of(new[0].block)), attempt)
        context.counts.stored_bytes += sum(each.record.location.length for each in appended)

    async def _select_new(self, inputs: Sequence[_Input]) -> list[_Input]:
        """Return the blocks that have no good record yet.

        One on a disk that can't be read counts as new, since the write must not depend on it.
        """
        packs, new = self._packs, []
        known: dict[BlockDirectory, list[tuple[_Input, Location]]] = {}
        for each in inputs:
            if each.block in self._added:
                if each.must_verify:
                    await packs.context.compute(each.prepare)
                continue
            self._added.add(each.block)
            if (at := packs.index.location(each.block)) is None:
                new.append(each)
            else:
                known.setdefault(packs.io.directory_of(at.pack), []).append((each, at))
        for directory, some in known.items():
            try:
                new += await packs.context.read(partial(self._without_good, some), directory)
            except DiskUnavailable:
                new += [each for each, _ in some]
        return new

    def _without_good(self, known: Sequence[tuple[_Input, Location]]) -> list[_Input]:
        """Return the blocks whose records are not good. Blocks."""
        new = []
        for each, location in known:
            if not is_good(self._packs, PackRecord(each.block, location)):
                new.append(each)
            elif each.must_verify:
                each.prepare()
        return new

    async def copy(self, directory: BlockDirectory, blocks: StoredBlocks) -> None:
        """Append blocks whose old copies are about to be destroyed, and sync in any case.

        This may use the directory's reserve and exceed the storage limit. While a disk is being
        emptied, the copies are also read back. That raises NotReadBack.
        """
        packs = self._packs
        directory.check_writable()
        added = await self._append_to(directory, partial(list, blocks), sync=True, is_copy=True)
        await self.sync()
        if any(each.is_leaving for each in packs.io.used_directories):
            copies = [packs.io.copy_of(each.record) for each in added]
            await packs.run(partial(self._read_back, directory, copies), directory)

    def _read_back(self, directory: BlockDirectory, copies: Sequence[BlockCopy]) -> None:
        for copy in copies:
            if not is_on_disk(self._packs, copy):
                directory.check_mounted()
                raise directory.not_read_back()

    async def drop_unreadable(self) -> dict[BlockHash, BlockDirectory]:
        """Read the synced records past the page cache. Take the bad ones out of this write, and
        return them with their directories."""
        packs, bad = self._packs, dict[BlockHash, BlockDirectory]()

        def read(pack: bytes) -> list[BlockHash]:
            with suppress(OSError):  # The reads then fail too.
                packs.io.files.uncache(packs.io.path_of(pack))
            records = (each.record for each in self.appended if each.pack.id == pack)
            return [record.block for record in records if not is_good(packs, record)]

        for pack in dict.fromkeys(each.pack for each in self.appended):
            found = await packs.context.read(partial(read, pack.id), pack.directory)
            bad |= dict.fromkeys(found, pack.directory)
        for block in bad:
            self.split_off(block).close()
        return bad

    async def _append_to(
        self,
        directory: BlockDirectory,
        prepare: Callable[[], StoredBlocks],
        *,
        sync: bool,
        is_copy: bool = False,
    ) -> list[Appended]:
        """Add all of the blocks to this write, or none. With `sync`, they are durable."""
        packs, attempt = self._packs, _Attempt(prepare)
        job = partial(attempt.run, packs.appender, directory, is_copy)
        done = packs.appender.submit(directory, job, sync=sync, durable=is_copy)
        try:
            await packs.context.jobs_of(directory).wait(done, _FAILED)
            if sync:
                _check_synced(attempt.appended)
        except BaseException:
            attempt.abandon(done)
            raise
        finally:
            del done  # see `JobWatch.result`
        self.appended += attempt.appended
        return attempt.appended

    async def sync(self) -> None:
        """Make the content of all added blocks durable."""
        packs = self._packs
        waiting = (each.pack for each in self._unsynced() if each.pack.error is None)
        for directory in dict.fromkeys(pack.directory for pack in waiting):
            await packs.context.jobs_of(directory).wait(
                packs.appender.submit(directory, lambda: None, sync=True), _FAILED
            )
        try:
            _check_synced(self.appended)
        except DiskFull as error:
            raise packs.context.space.disk_error(error.message) from error

    def _unsynced(self) -> list[Appended]:
        return [each for each in self.appended if each.record.location.end > each.pack.synced]

    def rows(self) -> list[Update]:
        """Return the local rows that make the synced blocks part of the store, once committed."""
        return [*(set_location(each.record) for each in self.appended), *self.state_rows()]

    def state_rows(self) -> list[Update]:
        """Return the rows that advance the state of the packs past this write."""
        if self._unsynced():
            raise InvariantBroken("a block must be synced before it is indexed")
        offsets = {each.pack: set[int]() for each in self.appended}
        for record, pack in self.appended:
            offsets[pack].add(record.location.offset)
        return [set_state(pack.id, pack.state(mine)) for pack, mine in offsets.items()]

    def split_off(self, block: BlockHash) -> PackWrite:
        """Move an added block to a write of its own, which is committed and closed separately."""
        other = PackWrite(self._packs)
        other.appended = [each for each in self.appended if each.record.block == block]
        self.appended = [each for each in self.appended if each.record.block != block]
        return other

    def close(self) -> None:
        """End the write, once its rows are durable or will not be committed."""
        for each in self.appended:
            block, location = each.record
            try:
                is_indexed = self._packs.index.location(block) == location
            except StorageFailed, DiskNotResponding:
                is_indexed = False
            each.pack.has_garbage |= not is_indexed
            if is_indexed:
                self._packs.context.unreadable.discard(block)
            each.resolve()
        self.appended = []


class _Attempt:
    """The appends of some blocks to one directory. Its job may outlive the wait for a hung disk."""

    def __init__(self, prepare: Callable[[], StoredBlocks]) -> None:
        self.appended: list[Appended] = []
        self._prepare = prepare

    def run(self, appender: PackAppender, directory: BlockDirectory, is_copy: bool) -> None:
        blocks = self._prepare()
        if directory.is_leaving:  # since it was chosen
            directory.check_writable()
        if is_copy:
            directory.check_mounted()
            directory.check_format()
        else:
            directory.check_room(sum(stored.size + HEADER_BYTES for _, stored in blocks))
        while rest := blocks[len(self.appended) :]:
            self.appended += appender.append(directory, rest)

    def abandon(self, job: asyncio.Future[None]) -> None:
        """Release the blocks, and leave the records to compaction once the job has ended."""
        self._prepare = list
        if not job.done():
            job.add_done_callback(self.abandon)
            return
        for each in self.appended:
            each.pack.has_garbage = True
            each.resolve()


def _prepared(inputs: Sequence[_Input]) -> StoredBlocks:
    return [(each.block, each.prepare()) for each in inputs]


def _check_synced(appended: Sequence[Appended]) -> None:
    """After a sync, raise DiskFull or DiskUnavailable if it has lost one of the records."""
    for record, pack in appended:
        if record.location.end > pack.synced:
            assert pack.error is not None
            error = storage_error(pack.error, _FAILED)
            kind = DiskFull if isinstance(error, DiskFull) else DiskUnavailable
            raise kind(error.message) from pack.error


def is_on_disk(packs: Packs, copy: BlockCopy) -> bool:
    """Read a synced copy past the page cache, and return whether it is good. Blocks."""
    try:
        packs.io.files.uncache(copy.path)
        packs.context.io.read(copy)
    except BlockCorrupt, OSError:
        return False
    return True


def is_good(packs: Packs, record: PackRecord) -> bool:
    """Read a record, and return whether it is a good copy of its block. Blocks."""
    if record.location.quarantined:
        return False
    try:
        packs.context.io.read(packs.io.copy_of(record))
    except BlockCorrupt, OSError:
        return False
    return True
