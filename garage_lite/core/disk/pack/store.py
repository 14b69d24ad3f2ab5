"""The block store of a node.

New blocks go to packs. A block is looked for in the pack index first, and then among the copies
that no index lists (`core/disk/block_files/`), which have the same operations. This module decides
the order, so its callers need not know where a block is.

Every read is verified. A record that does not match its hash is quarantined by a flag in its
location, and is kept until the block is replaced or deleted.

The module knows nothing of references, peers or clients. A caller that adds references or deletes a
block must hold the block's lock (`core/disk/block/locks.py`) for the whole operation.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from operator import itemgetter
from typing import Final

from garage_lite.core.block.format import BlockName, StoredBlock, content, plain_size
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.block.pack_format import Location, PackRecord
from garage_lite.core.block.pack_index import location_row
from garage_lite.core.block.space import PAGE_BYTES
from garage_lite.core.disk.block.blocking_io import BlockCopy, BlockIo, CorruptCopy
from garage_lite.core.disk.block.context import (
    READ_ATTEMPTS,
    BlockContext,
    BlockOptions,
    FileCheckResult,
)
from garage_lite.core.disk.block.data_format import raise_format
from garage_lite.core.disk.block.directories import BlockDirectory, open_directories
from garage_lite.core.disk.block.disk_choice import Affinity
from garage_lite.core.disk.block.guarded_files import GuardedFiles
from garage_lite.core.disk.block.jobs import storage_error, timed
from garage_lite.core.disk.block.space import NO_ROOM_FOR_METADATA
from garage_lite.core.disk.block.survey import DirectorySurvey
from garage_lite.core.disk.block.usage import FOLDERS
from garage_lite.core.disk.block_files.store import BlockFiles
from garage_lite.core.disk.monitor import Disks, SmallState
from garage_lite.core.disk.pack.appender import PackAppender
from garage_lite.core.disk.pack.blocking_io import PackIo
from garage_lite.core.disk.pack.compaction import PackCompaction, move_records
from garage_lite.core.disk.pack.index import PackIndex, set_location
from garage_lite.core.disk.pack.lookup import CheckedRecords, PackLookup
from garage_lite.core.disk.pack.pins import PackPins
from garage_lite.core.disk.pack.rescan import PackRescan
from garage_lite.core.disk.pack.writes import Packs, PackWrite
from garage_lite.core.errors import (
    BlockCorrupt,
    BlockMissing,
    DamagedRow,
    DiskFull,
    DiskUnavailable,
    NodeError,
    StorageFailed,
)
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BLOCK_BYTES, KIB, MIB
from garage_lite.core.ports import Buffer, Entropy
from garage_lite.core.table.schema import Change, Removal
from garage_lite.core.text.plurals import format_count

log = logging.getLogger(__name__)


LOOP_READ_BYTES_MAX: Final = 256 * KIB
"""A cached block up to this size is read and verified on the event loop. That is estimated to take
about 1 ms on a Raspberry Pi 4."""
STARTUP_SCAN_BYTES: Final = 256 * MIB
"""How much of the packs is scanned before the node starts. A worker scans the rest."""


@dataclass(frozen=True, slots=True)
class DirectorySpace:
    path: str
    free_bytes: int
    total_bytes: int
    device: int


class PackedBlocks:
    """Local block storage. Create it with `open`, and `close` it after use."""

    def __init__(
        self,
        disks: Disks,
        block_io: BlockIo,
        state: SmallState,
        index: PackIndex,
        entropy: Entropy,
        options: BlockOptions,
        pool: Executor | None,
    ) -> None:
        self.context = context = BlockContext(block_io, state, self._used_bytes, options, pool)
        self.counts, self.space = context.counts, context.space
        self.disks, self.index = disks, index
        self.directories = [directory for _, directory in sorted(block_io.directories.items())]
        """The data directories, in the order in which they are walked."""
        self.unindexed = BlockFiles(context, self.has)
        """The copies that are not in packs."""
        self._update_final = options.update_final
        self._io = block_io
        self._state = state
        self._pack_io = io = PackIo(block_io.files, self.directories, PackPins(state))
        self.lookup = PackLookup(context, io)
        self._usages = {"block usage": self.unindexed.usage, "pack usage": io.usage}
        """The counts for the storage limit, by the names under which they are saved."""
        for name, usage in self._usages.items():
            usage.enabled = self.space.limit is not None
            if saved := state.get(name):
                usage.restore(saved)
        self._appender = PackAppender(
            io, entropy, context.jobs_of, fsync=options.fsync, pack_bytes=options.pack_bytes
        )
        self.packs = Packs(context, io, index, self._appender, self._has_record)
        self.rescan = PackRescan(io, index, context)
        self.compaction = PackCompaction(self.packs, self.lookup, self.rescan, self._quarantine)
        self._has_scanned_all = False

    @classmethod
    async def open(
        cls,
        disks: Disks,
        directories: Sequence[DataDirectory],
        state: SmallState,
        index: PackIndex,
        entropy: Entropy,
        options: BlockOptions | None = None,
        pool: Executor | None = None,
        survey: DirectorySurvey | None = None,
    ) -> PackedBlocks:
        """Open or create the data directories, and index what the packs have beyond the index.

        If `pool` is given, blocking calls run there instead of on dedicated threads. Raises
        DataDirError, StorageFailed.
        """
        options = options or BlockOptions()
        opened, placement = await open_directories(
            disks, directories, state, entropy, options.node, options.reserve_bytes, survey
        )
        files = GuardedFiles(disks, opened)
        block_io = BlockIo(files, opened, placement, fsync=options.fsync, level=options.level)
        store = cls(disks, block_io, state, index, entropy, options, pool)
        await store.raise_format()
        await store.look_for_unindexed()
        await store.rescan.compare()
        await store.rescan_if_damaged()
        scanned = 0
        try:
            async for step_bytes in store.rescan.steps():
                if (scanned := scanned + step_bytes) > STARTUP_SCAN_BYTES:
                    log.warning("The pack files are indexed in the background.")
                    break
        except NodeError as error:
            log.warning("The pack files are indexed later: %s", error.message)
        return store

    async def raise_format(self) -> None:
        """Raise the data format where that is due and possible. A failure is not an error."""
        is_on_trial = self._update_final is not None and not self._update_final.is_set()
        await raise_format(self.context, self.index.metadata, is_on_trial=is_on_trial)

    async def look_for_unindexed(self) -> None:
        await self.unindexed.look(self._state)

    @property
    def is_fully_indexed(self) -> bool:
        """Whether every copy is in a pack, so that the index shows which blocks have been here."""
        return not self.unindexed.may_exist

    @property
    def needs_rescan(self) -> bool:
        """Whether the index may lack rows, so that no pack may be compacted."""
        return self.rescan.is_due or (self.index.is_damaged and not self._has_scanned_all)

    async def use_returned_disks(self) -> None:
        """Forget what is known about the directories that were opened again, and find their packs.

        Raises StorageFailed, DiskFull.
        """
        if returned := self.rescan.returned:
            packs = self._appender.open_packs
            await self.compaction.retire([p for p in packs.values() if p.directory in returned])
            self.compaction.forget_directories(returned)
            self._has_scanned_all = False
            await self.look_for_unindexed()
            await self.rescan.compare(packs)

    async def rescan_if_damaged(self) -> None:
        """Have all packs scanned, once per run, if the index may have lost rows."""
        if self.index.is_damaged and not self._has_scanned_all:
            packs = await self.rescan.all_packs()
            self._has_scanned_all = True
            self.rescan.scan_again(sorted(packs - self._appender.open_packs.keys()))

    async def close(self) -> None:
        """Wait for the operations in flight. No method may be called afterwards."""
        self.context.begin_stopping()
        try:
            await self.compaction.retire(list(self._appender.open_packs.values()))
        except NodeError as error:
            log.warning("The newest packs are scanned at the next start: %s", error.message)
        await self.context.close()

    # --- writing

    def begin_write(self) -> PackWrite:
        """Return a write of blocks that the caller completes with rows of its own."""
        return PackWrite(self.packs)

    async def put_stored(
        self,
        block: BlockHash,
        stored: StoredBlock,
        *,
        verify: bool,
        affinity: Affinity | None = None,
    ) -> None:
        """Durably store a block that came from `prepare` or from another node.

        Nothing is written if an existing record can be read and verified. Raises DiskFull,
        StorageFailed, and with `verify` also BlockCorrupt.
        """
        with self.begin_write() as write:
            await write.add_stored([(block, stored)], verify=verify, affinity=affinity)
            await self.index.write(write.rows())

    async def prepare(self, parts: Sequence[Buffer], *, compress: bool) -> StoredBlock:
        """Convert a block's content to its stored form, for `put_stored` here and on other
        nodes."""
        if not compress or self._io.compresses_quickly(sum(map(len, parts))):
            return self._io.prepare(parts, compress=compress)
        return await self.context.compute(partial(self._io.prepare, parts, compress=compress))

    async def check_room(self, size: int = BLOCK_BYTES) -> None:
        """Raise DiskFull or DiskUnavailable unless blocks of `size` bytes can be stored now, so
        that none is fetched in vain. This does not count as a refused write."""
        if not self.space.fits(size + 2 * PAGE_BYTES):
            raise DiskFull(self.space.limit_reached)
        if not self.space.metadata_has_room(size):
            raise DiskFull(NO_ROOM_FOR_METADATA)
        await self.context.choice.check_room(size + PAGE_BYTES)

    async def delete(self, block: BlockHash) -> None:
        """Durably delete every copy of this block, except files in read-only directories.

        A missing block is not an error. Raises StorageFailed, including when a disk that may have
        an unindexed copy is out of order. A record on such a disk is left to compaction.
        """
        self.context.small_cache.drop(block)
        was_present = self.has(block)
        await self.unindexed.delete(block, is_packed=self.index.location(block) is not None)
        self.counts.deleted += was_present
        removed: list[Location] = []

        def changes() -> list[Change]:
            location = self.index.latest_location(block)
            if location is None:
                return []
            removed.append(location)
            return [Removal(location_row(block)), *self.compaction.state_rows(location.pack)]

        if self.index.location(block) is None:
            return
        await self.index.update(changes)
        self.context.small_cache.drop(block)
        self.context.unreadable.discard(block)
        for at in removed:
            await self._punch(at)

    async def _punch(self, at: Location) -> None:
        """Free the space of a record whose location has been removed durably."""
        directory = self._pack_io.directory_of(at.pack)
        if self.rescan.protects(at.pack) or self.compaction.is_held() or not directory.writable:
            return
        try:
            await self.packs.run(partial(self._pack_io.punch_record, at), directory)
        except StorageFailed:
            if directory.writable:
                raise

    # --- looking up

    def has(self, block: BlockHash) -> bool:
        """Return whether a copy of this block exists and no read of it has failed.

        The content is not checked, and a packed block on an unavailable disk counts as present.
        Raises StorageFailed if the lookup fails.
        """
        return block not in self.context.unreadable and self.stored_size(block) is not None

    def _has_record(self, block: BlockHash) -> bool:
        return self.index.location(block) is not None and self.has(block)

    async def confirm(self, block: BlockHash) -> bool | None:
        """Like `has`, for an answer on which others rely. None if its disk is unavailable."""
        at = self.index.location(block)
        if at is not None and not at.quarantined and not await self.lookup.refresh(at):
            return None
        try:
            return self.has(block)
        except DiskUnavailable:
            return None

    def directory_of(self, block: BlockHash) -> BlockDirectory:
        """Return the directory that has a block, or else the one that is most likely to."""
        at = self.index.location(block)
        if at is None or at.quarantined:
            return next(iter(self.unindexed.search_order(block)), self.directories[0])
        return self._pack_io.directory_of(at.pack)

    def slow_turn(self, block: BlockHash, budget: object) -> asyncio.Lock:
        """Return the lock to hold, before any memory of `budget`, to wait for a slow disk."""
        return self.context.jobs_of(self.directory_of(block)).slow_turns[budget]

    async def absent(
        self, blocks: Sequence[BlockHash], unknown: list[BlockHash] | None = None
    ) -> list[BlockHash]:
        """Ask the disks, and return the blocks for which `has` is false. Raises StorageFailed.

        Blocks that may be on an unavailable disk raise DiskUnavailable. With `unknown`, they are
        added to it instead, and so are those on a slow disk.
        """
        may_skip = unknown is not None
        records = [each for each in self._records_of(blocks) if not each.location.quarantined]
        checked = await self.lookup.check_records(records, may_skip=may_skip)
        if unknown is not None:
            unknown += checked.skipped
        not_absent = checked.present.union(checked.skipped)
        not_in_packs = [block for block in dict.fromkeys(blocks) if block not in not_absent]
        try:
            no_file = set(await self.unindexed.absent(not_in_packs, wait_if_slow=not may_skip))
            unreadable = self.context.unreadable
            no_copy = [block for block in not_in_packs if block in no_file or block in unreadable]
            absent = [block for block in no_copy if self._is_still_absent(block, checked)]
        except DiskUnavailable:
            if unknown is None:
                raise
            unknown += not_in_packs
            return []
        if absent:
            self._check_indexed()
        return absent

    def _records_of(self, blocks: Iterable[BlockHash]) -> list[PackRecord]:
        """Return the records that the index lists for the blocks, including quarantined ones."""
        return [PackRecord(block, at) for block in blocks if (at := self.index.location(block))]

    def _is_still_absent(self, block: BlockHash, checked: CheckedRecords) -> bool:
        """Return False if a block has moved, or was stored again, while the disks were asked."""
        # A disk's answer holds while the index points to the same place.
        if (at := self.index.location(block)) is not None:
            missing_in = checked.missing.get(PackRecord(block, at))
            if missing_in is self._pack_io.directory_of(at.pack):
                return True
        return not self.has(block)

    @property
    def is_indexing(self) -> bool:
        """Whether `has` may deny a block that is on disk, because it has not been found yet."""
        return bool(self.rescan.waiting or self.rescan.returned)

    async def verify_if_hollow(self, blocks: Sequence[BlockHash]) -> None:
        """Verify the blocks whose records may have holes, and quarantine those that are corrupt.

        A record has holes if its block was deleted under newer metadata. Raises StorageFailed.
        """
        known = self._records_of(blocks)

        def suspects(records: Sequence[PackRecord]) -> list[BlockCopy]:
            live = (record for record in records if not record.location.quarantined)
            return [self._pack_io.copy_of(one) for one in live if self._pack_io.may_be_hollow(one)]

        copies: list[BlockCopy] = []
        for directory, records in self.lookup.by_directory(known).items():
            if self.context.is_available(directory):  # otherwise `absent` reports that
                copies += await self.context.look(partial(suspects, records), directory)
        for copy in copies:
            try:
                await self.check(copy)
            except StorageFailed:
                if (
                    copy.name.block not in self.context.unreadable
                ):  # otherwise it now counts as absent
                    raise

    def _check_indexed(self) -> None:
        """Raise StorageFailed if a block that was not found may be in a pack after all."""
        if self.is_indexing:
            count = len(self.rescan.waiting)
            what = format_count(count, "pack file") if count else "a disk that has returned"
            raise StorageFailed(f"this node is still indexing {what}; try again later")

    def stored_size(self, block: BlockHash) -> int | None:
        """Return the size of a copy of this block, or None. Raises StorageFailed."""
        at = self.index.location(block)
        if at is not None and not at.quarantined and self.lookup.is_present(at):
            return at.length
        return self.unindexed.stored_size(block)

    # --- reading

    async def expand(self, block: BlockHash, stored: StoredBlock) -> bytes:
        """Return the verified, uncompressed content of a block from another node. Raises
        BlockCorrupt."""
        return await self.context.compute(partial(self._io.expand, block, stored))

    async def get(self, block: BlockHash, *, wait_if_slow: bool = True) -> bytes:
        """Return a block's verified, uncompressed content.

        A corrupt copy is quarantined and the next copy is tried. Raises BlockCorrupt if the last
        copy was quarantined, StorageFailed if no copy could be read, and BlockMissing if there is
        none. Raises DiskUnavailable instead if a disk that is missing or not responding may have
        one, and without `wait_if_slow` DiskSlow as soon as that disk is slow.
        """
        found = self.context.small_cache.get(block) or self._read_without_blocking(block)
        if found is None:
            found = await self._from_good_copy(block, self._io.read, wait_if_slow)
            self.context.cache_if_small(block, found)
        self.counts.read += 1
        return found

    async def get_stored_batch(
        self, blocks: Sequence[BlockHash], locations: Iterable[Location | None]
    ) -> list[StoredBlock]:
        """Return several verified blocks in stored form, read in one thread job per disk.

        The locations may be outdated. The result ends before the first block that is missing,
        corrupt, unreadable or on a slow disk. The caller must use `get_stored` for that block,
        which reports the fault and starts its repair.
        """

        def read(readers: Sequence[Callable[[], StoredBlock]]) -> list[StoredBlock]:
            found = []
            for reader in readers:
                try:
                    found.append(reader())
                except NodeError, OSError:
                    break
            return found

        contents: list[StoredBlock] = []
        planned = [self._batch_reader(*one) for one in zip(blocks, locations, strict=True)]
        for directory, run in groupby(planned, itemgetter(0)):
            readers = [reader for _, reader in run]
            try:
                job = partial(read, readers)
                found = await self.context.read_blocks(job, directory, wait_if_slow=False)
            except DiskUnavailable:
                break
            contents += found
            if len(found) < len(readers):
                break
        self.context.unreadable.difference_update(blocks[: len(contents)])
        self.counts.read += len(contents)
        return contents

    async def get_stored(self, block: BlockHash, *, wait_if_slow: bool = True) -> StoredBlock:
        """Return a block in its stored form, verified, for sending to a peer. Raises the same
        errors as `get`."""
        stored = await self._from_good_copy(block, self._io.read_stored, wait_if_slow)
        self.counts.read += 1
        return stored

    def _read_without_blocking(self, block: BlockHash) -> bytes | None:
        """Return a block's verified content if that is cheaper than a thread job."""
        at = self.index.location(block)
        if at is None or at.quarantined or at.length > LOOP_READ_BYTES_MAX:
            return None
        try:
            stored = self.lookup.read_cached(at)
            if not stored or plain_size(StoredBlock(at.compressed, [stored])) > LOOP_READ_BYTES_MAX:
                return None
            with timed(self.context.read_times, "block read"):
                found = content(BlockName(block, at.compressed), stored)
        except OSError, BlockCorrupt:
            return None  # the usual path reports it
        self._io.read_bytes += at.length
        self.context.cache_if_small(block, found)
        return found

    def _batch_reader(
        self, block: BlockHash, at: Location | None
    ) -> tuple[BlockDirectory, Callable[[], StoredBlock]]:
        """Return a blocking function that reads and verifies a block, and where to run it."""
        read = self._io.read_stored
        if block in self.context.unreadable:  # Only its current copy can clear that mark.
            at = self.index.location(block)
        if at is None or at.quarantined:
            directory = self.directory_of(block)
            return directory, partial(self.unindexed.fetch, block, directory, read)
        copy = self._pack_io.copy_of(PackRecord(block, at))
        return copy.directory, partial(self._read_record, copy, read)

    def _read_record[T](self, copy: BlockCopy, read: Callable[[BlockCopy], T]) -> T:
        assert copy.location is not None
        try:
            found = read(copy)
        except FileNotFoundError as error:
            self._pack_io.is_present(copy.location, copy.directory)  # raises if it is unmounted
            raise BlockMissing(f"block {copy.name.block.hex()} is not on this node") from error
        self._pack_io.note_size(copy.location, copy.directory, copy.location.end)
        return found

    async def _read_packed[T](
        self, record: PackRecord, read: Callable[[BlockCopy], T], wait_if_slow: bool
    ) -> T:
        """Read a record, in another directory if its pack is not where it was expected."""
        io, pack = self._pack_io, record.location.pack
        copy = io.copy_of(record)
        try:
            job = partial(self._read_record, copy, read)
            return await self.context.read_blocks(job, copy.directory, wait_if_slow=wait_if_slow)
        except StorageFailed as error:
            is_unknown = isinstance(error, DiskUnavailable) and io.known_directory(pack) is None
            if len(self.directories) > 1 and (is_unknown or isinstance(error, BlockMissing)):
                await self.lookup.find(pack, wait_if_slow=wait_if_slow)
            if io.directory_of(pack) is copy.directory:
                is_away = not self.context.is_available(copy.directory)
                if is_away and (found := await self.lookup.read_stale(copy, read)) is not None:
                    return found
                raise
        copy = io.copy_of(record)
        job = partial(self._read_record, copy, read)
        return await self.context.read_blocks(job, copy.directory, wait_if_slow=wait_if_slow)

    async def _from_good_copy[T](
        self, block: BlockHash, read: Callable[[BlockCopy], T], wait_if_slow: bool = True
    ) -> T:
        """Try the pack and then any other copy, and again if the block has moved meanwhile."""
        failure: NodeError | None = None
        for _ in range(READ_ATTEMPTS):
            at = self.index.location(block)
            if at is not None and not at.quarantined:
                try:
                    found = await self._read_packed(PackRecord(block, at), read, wait_if_slow)
                except CorruptCopy as error:
                    if await self._quarantine(error.copy):
                        failure = BlockCorrupt(
                            f"block {block.hex()} was corrupt and has been quarantined"
                        )
                    continue
                except StorageFailed as error:
                    if self.index.location(block) != at:
                        continue
                    if isinstance(error, DiskUnavailable) and self.is_fully_indexed:
                        raise
                    await self.context.note_unreadable(block, error)
                    failure = None if isinstance(error, BlockMissing) else error
                else:
                    self.context.unreadable.discard(block)
                    return found
            try:
                return await self.unindexed.read(block, read, wait_if_slow=wait_if_slow)
            except BlockMissing as missing:
                if self.index.location(block) == at:
                    self._check_indexed()
                    try:
                        raise (failure or missing) from (failure or missing).__cause__
                    finally:
                        del failure  # it would keep the callers and their blocks in a cycle
        raise BlockCorrupt(f"block {block.hex()} returns different data on each read")

    async def _quarantine(self, copy: BlockCopy) -> bool:
        """Quarantine a corrupt record and report it. Return False if it is good or missing."""
        assert copy.location is not None
        record = PackRecord(copy.name.block, copy.location)
        self.context.small_cache.drop(record.block)
        try:
            await self.context.look(partial(self._read_record, copy, self._io.read), copy.directory)
        except CorruptCopy:
            if not await self._set_quarantined(record, True):
                return False
        except BlockMissing:
            return False
        else:
            return False
        self.counts.corrupted += 1
        log.error("Block %s in %s is corrupt; it was quarantined.", record.block.hex(), copy.path)
        await self.context.report_corrupt(record.block)
        return True

    async def _set_quarantined(self, record: PackRecord, quarantined: bool) -> bool:
        """Change the flag, and return True, unless the block's location has changed."""
        block, at = record
        changes: list[Change] = []

        def decide() -> list[Change]:
            if self.index.latest_location(block) == at._replace(quarantined=not quarantined):
                changes.append(
                    set_location(PackRecord(block, at._replace(quarantined=quarantined)))
                )
            return changes

        await self.index.update(decide)
        return bool(changes)

    # --- the count for the storage limit

    def _used_bytes(self) -> int:
        return sum(usage.total_bytes for usage in self._usages.values())

    async def recount(self) -> AsyncIterator[None]:
        """Measure all blocks again, yielding after each short step. Raises StorageFailed.

        From the first step on, every change is counted until `stop_counting`.
        """
        io, look = self._pack_io, self.context.look
        io.usage.enabled = True
        for folder in range(FOLDERS):
            used, leaves = io.used_directories, partial(io.leaves_in, folder)
            async for _ in io.usage.recount(folder, used, look, leaves, io.leaf_bytes):
                yield
        async for _ in self.unindexed.recount():
            yield

    async def save_count(self) -> None:
        """Save the count for the next start, if it has changed. Raises DiskFull, StorageFailed."""
        for name, usage in self._usages.items():
            if usage.enabled and (encoded := usage.encode()) != self._state.get(name):
                await self._state.set(name, encoded)

    async def stop_counting(self) -> None:
        """Stop counting, and forget the count. Raises DiskFull, StorageFailed."""
        for name, usage in self._usages.items():
            usage.disable()
            if self._state.get(name) is not None:
                await self._state.set(name, None)

    # --- walking and checking

    async def next_leaf(
        self, directory: BlockDirectory, leaf: int
    ) -> tuple[int, list[BlockCopy]] | None:
        """Return the number and copies of the first leaf at or after `leaf`, or None at the end.

        A leaf has the blocks whose hashes begin with the same two bytes. Raises UnreadableFolder,
        StorageFailed.
        """
        unindexed = await self.unindexed.next_leaf(directory, leaf)
        packed = self.index.next_leaf(leaf)
        if packed is None or (unindexed is not None and unindexed[0] < packed[0]):
            if unindexed is None:
                self._check_indexed()
            return unindexed
        number, records = packed
        copies = [self._pack_io.copy_of(record) for record in records]
        others = unindexed[1] if unindexed is not None and unindexed[0] == number else []
        return number, others + [copy for copy in copies if copy.directory is directory]

    def pack_sizes(self) -> dict[bytes, int]:
        """Return the indexed length of each pack, in the order of their ids."""
        sizes = {}
        try:
            for pack, state in self.index.states():
                sizes[pack] = state.indexed
        except DamagedRow:
            self.index.is_damaged = True  # the rescan that follows verifies every block
        return sizes

    async def next_records(self, pack: bytes, offset: int) -> list[BlockCopy]:
        """Return some of a pack's live records from `offset` on, in order, or none at its end.

        Raises StorageFailed, including when a disk is unmounted.
        """
        try:
            records = next(filter(None, self.index.records(pack, offset)), [])
        except DamagedRow:
            self.index.is_damaged, records = True, []
        directory = self._pack_io.directory_of(pack)
        await self.context.look(directory.check_mounted, directory)
        return [self._pack_io.copy_of(record) for record in records]

    async def check(self, copy: BlockCopy) -> FileCheckResult:
        """Verify one copy. Quarantine it if it is corrupt, or restore it if it is good again.

        A record is read where it was listed, and is looked up by its hash only if that fails. A
        quarantined one is therefore restored only if the location in `copy` has that flag.
        """
        if (at := copy.location) is None:
            return await self.unindexed.check(copy)
        block = copy.name.block
        if block in self.context.unreadable and (at := self.index.location(block)) is None:
            return FileCheckResult.GONE
        record = PackRecord(block, at)
        copy = self._pack_io.copy_of(record)

        def read() -> tuple[bool, StoredBlock]:
            has_header = self._pack_io.has_valid_header(record)  # first, as it lies on the disk
            return has_header, self._read_record(copy, self._io.read_stored)

        try:
            has_header, stored = await self.context.look(read, copy.directory)
        except StorageFailed as error:
            return await self._check_failed(record, error)
        self.context.unreadable.discard(block)
        if at.quarantined:
            await self._set_quarantined(record, False)
            return FileCheckResult.HEALED
        if not has_header:
            await self._repair_header(record, stored)
        return FileCheckResult.GOOD

    async def _check_failed(self, record: PackRecord, error: StorageFailed) -> FileCheckResult:
        at = self.index.location(record.block)
        if at is not None and at[:2] != record.location[:2]:  # It has moved since it was listed.
            return await self.check(self._pack_io.copy_of(PackRecord(record.block, at)))
        if at is None or isinstance(error, BlockMissing):
            return FileCheckResult.GONE
        if not isinstance(error, CorruptCopy):
            await self.context.note_unreadable(record.block, error)
            raise error
        if at.quarantined:
            return FileCheckResult.QUARANTINED
        is_corrupt = await self._quarantine(error.copy)
        return FileCheckResult.CORRUPT if is_corrupt else FileCheckResult.GOOD

    async def _repair_header(self, record: PackRecord, stored: StoredBlock) -> None:
        """Write a good block again, because a rescan would not find it."""
        directory = self._pack_io.directory_of(record.location.pack)
        if not (directory.writable and directory.has_current_format):
            return
        if self.index.location(record.block) == record.location:
            log.warning("The header of block %s is damaged; it is rewritten.", record.block.hex())
            await move_records(self.packs, directory, [(record, stored)])

    def directory_spaces(self) -> list[DirectorySpace]:
        """Return the space on each available data disk, without waiting. Raises StorageFailed."""
        try:
            return [self._space_of(each) for each in self.directories if each.is_available]
        except OSError as error:
            raise storage_error(
                error, "the free space of a data directory can't be read"
            ) from error

    def _space_of(self, directory: BlockDirectory) -> DirectorySpace:
        files, path, last = self._io.files, directory.path, directory.disk.space
        if directory.disk.is_slow or not last.volume.is_local:
            return DirectorySpace(path, last.free, last.total, last.device or 0)
        return DirectorySpace(
            path, files.free_bytes(path), files.total_bytes(path), files.device(path)
        )
