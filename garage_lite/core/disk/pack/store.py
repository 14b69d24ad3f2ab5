"""The block store of a node: pack files, and the single files of older releases.

A block is looked for in the pack index first, and then among the single files. New blocks go to
packs once `enable_packs` has been called. Every read is verified. A record that does not match its
hash is quarantined by a flag in its location, and is kept until the block is replaced or deleted.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Executor
from functools import partial
from typing import Final, TypeVar

from garage_lite.core.block.format import BlockName, StoredBlock, content, plain_size
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.block.pack_format import HEADER_BYTES, Location, Record
from garage_lite.core.block.pack_index import location_row
from garage_lite.core.disk.block.blocking_io import BlockCopy, BlockIo, CorruptCopy
from garage_lite.core.disk.block.directories import BlockDirectory, SmallState
from garage_lite.core.disk.block.files import (
    READ_ATTEMPTS,
    BlockFiles,
    BlockOptions,
    FileCheckResult,
    open_block_io,
)
from garage_lite.core.disk.block.jobs import storage_error, timed
from garage_lite.core.disk.block.usage import FOLDERS
from garage_lite.core.disk.block.writes import BlockWrite, PlainBlocks
from garage_lite.core.disk.pack.appender import PackAppender
from garage_lite.core.disk.pack.blocking_io import PackIo
from garage_lite.core.disk.pack.compaction import PackCompaction, move_records
from garage_lite.core.disk.pack.index import PackIndex, set_location
from garage_lite.core.disk.pack.rescan import PackRescan
from garage_lite.core.disk.pack.writes import Packs, PackWrite, is_good
from garage_lite.core.errors import BlockCorrupt, BlockMissing, DamagedRow, NodeError, StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.ports import Entropy, Files
from garage_lite.core.table.schema import Change, Removal
from garage_lite.core.text.plurals import format_count

log = logging.getLogger(__name__)

T = TypeVar("T")

LOOP_READ_BYTES_MAX: Final = 256 * KIB
"""A cached block up to this size is read and verified on the event loop. That is estimated to take
about 1 ms on a Raspberry Pi 4."""
STARTUP_SCAN_BYTES: Final = 256 * MIB
"""How much of the packs is scanned before the node starts. A worker scans the rest."""
_USAGE: Final = "pack usage"


class PackedBlocks(BlockFiles):
    """`BlockFiles` with packs. Create it with `open_with_index`."""

    def __init__(
        self,
        files: Files,
        block_io: BlockIo,
        state: SmallState,
        index: PackIndex,
        entropy: Entropy,
        options: BlockOptions,
        pool: Executor | None,
    ) -> None:
        super().__init__(files, block_io, state, options, pool)
        self.index = index
        self._pack_io = io = PackIo(files, self.directories)
        self._count_against_limit(_USAGE, io.usage)
        self._appender = PackAppender(
            io, entropy, self._writers, fsync=options.fsync, pack_bytes=options.pack_bytes
        )
        self._packs = Packs(
            self, block_io, io, index, self._appender, self._maintain, self._awaits_conversion
        )
        self.rescan = PackRescan(io, index, self._read)
        self.compaction = PackCompaction(
            self._packs, self.rescan, self._quarantine, self._note_unreadable
        )
        self._has_scanned_all = False

    @classmethod
    async def open_with_index(
        cls,
        files: Files,
        directories: Sequence[DataDirectory],
        state: SmallState,
        index: PackIndex,
        entropy: Entropy,
        options: BlockOptions | None = None,
        pool: Executor | None = None,
    ) -> PackedBlocks:
        """Like `open`, and index what the packs have beyond the index. Raises StorageFailed too."""
        options = options or BlockOptions()
        block_io = await open_block_io(files, directories, state, entropy, options)
        store = cls(files, block_io, state, index, entropy, options, pool)
        store.has_single_files = await store._read(block_io.has_folders)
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

    async def enable_packs(self) -> None:
        """Write new blocks to packs from now on. Older releases then refuse the data directories.

        Raises DiskFull or StorageFailed, after which single files are still written.
        """
        for directory in self.directories:
            if not directory.read_only:
                await self._write(directory.allow_packs, f"{directory.path} was not upgraded")
        self.has_single_files = await self._read(self._io.has_folders)
        self.writes_packs = True

    @property
    def needs_rescan(self) -> bool:
        """Whether the index may lack rows, so that no pack may be compacted."""
        return self.rescan.is_due or (self.index.is_damaged and not self._has_scanned_all)

    async def rescan_if_damaged(self) -> None:
        """Have all packs scanned, once per run, if the index may have lost rows."""
        if self.index.is_damaged and not self._has_scanned_all:
            packs = await self._read(self._pack_io.all_packs)
            self._has_scanned_all = True
            self.rescan.scan_again(sorted(packs - self._appender.open_packs.keys()))

    async def close(self) -> None:
        try:
            await self.compaction.retire(list(self._appender.open_packs.values()))
        except NodeError as error:
            log.warning("The newest packs are scanned at the next start: %s", error.message)
        await super().close()

    async def _maintain(self, job: Callable[[], T]) -> T:
        return await self._write(job, "a pack file could not be read or changed")

    # --- writing

    def begin_write(self) -> BlockWrite:
        return PackWrite(self._packs) if self.writes_packs else super().begin_write()

    async def put_batch(self, blocks: PlainBlocks, *, compress: bool) -> None:
        with self.begin_write() as write:
            await write.add(blocks, compress=compress)
            await self.index.write(write.rows())

    async def put_stored(self, block: BlockHash, stored: StoredBlock, *, verify: bool) -> None:
        with self.begin_write() as write:
            await write.add_stored([(block, stored)], verify=verify)
            await self.index.write(write.rows())

    def _awaits_conversion(self, block: BlockHash) -> bool:
        return self.has_single_files and self._has_file(block)

    async def delete(self, block: BlockHash) -> None:
        await super().delete(block)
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
        self.small_cache.drop(block)
        self._unreadable.discard(block)
        for at in removed:
            await self._punch(at)

    async def _punch(self, at: Location) -> None:
        """Free the space of a record whose location has been removed durably."""
        if not (self.rescan.protects(at.pack) or self.compaction.is_held()):
            await self._maintain(partial(self._pack_io.punch_record, at))

    # --- looking up

    def has(self, block: BlockHash) -> bool:
        at = self.index.location(block)
        if at is not None and not at.quarantined and self._exists(at):
            return block not in self._unreadable
        return self._has_file(block)

    def _exists(self, at: Location) -> bool:
        try:
            return (self._pack_io.size(at.pack) or 0) >= at.end
        except OSError as error:
            raise storage_error(error, f"pack {at.pack.hex()} can't be looked up") from error

    async def absent(self, blocks: Sequence[BlockHash]) -> list[BlockHash]:
        known = [(block, self.index.location(block)) for block in blocks]

        def look() -> list[BlockHash]:
            return [
                block
                for block, at in known
                if at is None or at.quarantined or block in self._unreadable or not self._exists(at)
            ]

        found = await super().absent(await self._read(look))
        found = [block for block in found if not self.has(block)]  # it may have moved meanwhile
        if found:
            self._check_indexed()
        return found

    @property
    def is_indexing(self) -> bool:
        return bool(self.rescan.waiting)

    async def verify_if_hollow(self, blocks: Sequence[BlockHash]) -> None:
        """Verify the blocks whose records may have holes, and quarantine those that are corrupt.

        A record has holes if its block was deleted under newer metadata. Raises StorageFailed.
        """
        known = [Record(block, at) for block in blocks if (at := self.index.location(block))]

        def suspects() -> list[BlockCopy]:
            live = (record for record in known if not record.location.quarantined)
            return [self._pack_io.copy_of(one) for one in live if self._pack_io.may_be_hollow(one)]

        for copy in await self._read(suspects):
            try:
                await self.check(copy)
            except StorageFailed:
                if copy.name.block not in self._unreadable:  # otherwise it now counts as absent
                    raise

    def _check_indexed(self) -> None:
        """Raise StorageFailed if a block that was not found may be in a pack after all."""
        if self.is_indexing:
            raise StorageFailed(
                "this node is still indexing "
                f"{format_count(len(self.rescan.waiting), 'pack file')}; try again later"
            )

    def stored_size(self, block: BlockHash) -> int | None:
        at = self.index.location(block)
        if at is not None and not at.quarantined and self._exists(at):
            return at.length
        return super().stored_size(block)

    # --- reading

    def _read_without_blocking(self, block: BlockHash) -> bytes | None:
        at = self.index.location(block)
        if at is None or at.quarantined or at.length > LOOP_READ_BYTES_MAX:
            return None
        try:
            stored = self._pack_io.read_cached(Record(block, at))
            if not stored or plain_size(StoredBlock(at.compressed, [stored])) > LOOP_READ_BYTES_MAX:
                return None
            with timed(self.read_times, "block read"):
                found = content(BlockName(block, at.compressed), stored)
        except (OSError, BlockCorrupt):
            return None  # the usual path reports it
        self._io.read_bytes += at.length
        self.small_cache.put(block, found)
        return found

    def _batch_reader(self, block: BlockHash) -> Callable[[], bytes]:
        at = self.index.location(block)
        if at is None or at.quarantined:
            return super()._batch_reader(block)
        return partial(self._read_record, Record(block, at), self._io.read)

    def _read_record(self, record: Record, read: Callable[[BlockCopy], T]) -> T:
        try:
            return read(self._pack_io.copy_of(record))
        except FileNotFoundError as error:
            self._io.check_mounted()
            raise BlockMissing(f"block {record.block.hex()} is not on this node") from error

    async def _from_good_copy(self, block: BlockHash, read: Callable[[BlockCopy], T]) -> T:
        """Try the pack and then the single files, and again if the block has moved meanwhile."""
        failure: NodeError | None = None
        for _ in range(READ_ATTEMPTS):
            at = self.index.location(block)
            if at is not None and not at.quarantined:
                try:
                    with timed(self.read_times, "block read"):
                        async with self._reads:
                            job = partial(self._read_record, Record(block, at), read)
                            found = await self._read(job)
                except CorruptCopy as error:
                    if await self._quarantine(error.copy):
                        failure = BlockCorrupt(
                            f"block {block.hex()} was corrupt and has been quarantined"
                        )
                    continue
                except StorageFailed as error:
                    if self.index.location(block) != at:
                        continue
                    await self._note_unreadable(block, error)
                    failure = None if isinstance(error, BlockMissing) else error
                else:
                    self._unreadable.discard(block)
                    return found
            try:
                return await super()._from_good_copy(block, read)
            except BlockMissing as missing:
                if self.index.location(block) == at:
                    self._check_indexed()
                    try:
                        raise (failure or missing) from (failure or missing).__cause__
                    finally:
                        del failure  # it would keep the callers and their blocks in a cycle
        raise BlockCorrupt(f"block {block.hex()} returns different data on each read")

    async def _quarantine(self, copy: BlockCopy) -> bool:
        if copy.location is None:
            return await super()._quarantine(copy)
        record = Record(copy.name.block, copy.location)
        self.small_cache.drop(record.block)
        try:
            await self._read(partial(self._read_record, record, self._io.read))
        except CorruptCopy:
            if not await self._set_quarantined(record, True):
                return False
        except BlockMissing:
            return False
        else:
            return False
        self.counts.corrupted += 1
        log.error("Block %s in %s is corrupt; it was quarantined.", record.block.hex(), copy.path)
        await self._report_corrupt(record.block)
        return True

    async def _set_quarantined(self, record: Record, quarantined: bool) -> bool:
        """Change the flag, and return True, unless the block's location has changed."""
        block, at = record
        changes: list[Change] = []

        def decide() -> list[Change]:
            if self.index.latest_location(block) == at._replace(quarantined=not quarantined):
                changes.append(set_location(Record(block, at._replace(quarantined=quarantined))))
            return changes

        await self.index.update(decide)
        return bool(changes)

    # --- the storage limit, scrub and rebalance

    async def recount(self) -> AsyncIterator[None]:
        self._pack_io.usage.enabled = True
        for folder in range(FOLDERS):
            await self._read(partial(self._pack_io.recount, folder))
            yield
        async for _ in super().recount():
            yield

    async def next_leaf(
        self, directory: BlockDirectory, leaf: int
    ) -> tuple[int, list[BlockCopy]] | None:
        """Packed blocks count as part of the leaf in which their single files would be."""
        single = await self.next_single_files(directory, leaf)
        packed = self.index.next_leaf(leaf)
        if packed is None or (single is not None and single[0] < packed[0]):
            if single is None:
                self._check_indexed()
            return single
        number, records = packed

        def locate() -> list[BlockCopy]:
            copies = [self._pack_io.copy_of(record) for record in records]
            return [copy for copy in copies if copy.directory is directory]

        files = single[1] if single is not None and single[0] == number else []
        return number, files + await self._read(locate)

    def pack_sizes(self) -> dict[bytes, int]:
        sizes = {}
        try:
            for pack, state in self.index.states():
                sizes[pack] = state.indexed
        except DamagedRow:
            self.index.is_damaged = True  # the rescan that follows verifies every block
        return sizes

    async def next_records(self, pack: bytes, offset: int) -> list[BlockCopy]:
        try:
            records = next(filter(None, self.index.records(pack, offset)), [])
        except DamagedRow:
            self.index.is_damaged, records = True, []

        def locate() -> list[BlockCopy]:
            self._io.check_mounted()
            return [self._pack_io.copy_of(record) for record in records]

        return await self._read(locate)

    async def check(self, copy: BlockCopy) -> FileCheckResult:
        if copy.location is None:
            return await super().check(copy)
        block = copy.name.block
        at = self.index.location(block)  # it may have moved since it was listed
        if at is None:
            return FileCheckResult.GONE
        record = Record(block, at)
        try:
            async with self._reads:
                stored = await self._read(partial(self._read_record, record, self._io.read_stored))
        except CorruptCopy as error:
            if at.quarantined:
                return FileCheckResult.QUARANTINED
            is_corrupt = await self._quarantine(error.copy)
            return FileCheckResult.CORRUPT if is_corrupt else FileCheckResult.GOOD
        except BlockMissing:
            return FileCheckResult.GONE
        except StorageFailed as error:
            await self._note_unreadable(block, error)
            raise
        self._unreadable.discard(block)
        if at.quarantined:
            await self._set_quarantined(record, False)
            return FileCheckResult.HEALED
        await self._repair_header(record, stored)
        return FileCheckResult.GOOD

    async def _repair_header(self, record: Record, stored: StoredBlock) -> None:
        """Write a good block again if a rescan would not find it."""
        directory = self._pack_io.directory_of(record.location.pack)
        if not (self.writes_packs and directory.writable):
            return
        is_valid = await self._read(partial(self._pack_io.has_valid_header, record))
        if not is_valid and self.index.location(record.block) == record.location:
            log.warning("The header of block %s is damaged; it is rewritten.", record.block.hex())
            await move_records(self._packs, directory, [(record, stored)])

    async def move_home(self, copy: BlockCopy) -> bool:
        if copy.location is None:
            return await super().move_home(copy)
        block, home = copy.name.block, self.home(copy.name.block)
        if home is copy.directory or self.index.location(block) is None:
            return True
        size = copy.location.length + HEADER_BYTES
        if copy.directory.read_only or not (self.writes_packs and home.writable):
            return False
        if not await self._read(lambda: home.mounted() and home.has_room(size)):
            return False
        stored = await self._from_good_copy(block, self._io.read_stored)
        if (before := self.index.location(block)) is not None:
            await move_records(self._packs, home, [(Record(block, before), stored)])
            await self._punch(before)
        now = self.index.location(block)
        is_home = now is None or self._pack_io.directory_of(now.pack) is home
        self.counts.moved += is_home
        return is_home

    # --- conversion

    async def convert(self, directory: BlockDirectory, copies: Sequence[BlockCopy]) -> int:
        """Move some single files of a directory into its open pack, and return how many.

        A file is removed after its record and location are durable. A corrupt file is quarantined,
        and an unreadable one stays. Raises DiskFull, StorageFailed.
        """
        corrupt: list[BlockCopy] = []
        done: list[BlockCopy] = []
        new: dict[BlockHash, StoredBlock] = {}

        def read(known: Sequence[Location | None]) -> None:
            for copy, at in zip(copies, known, strict=True):
                block = copy.name.block
                try:
                    if at is None or not is_good(self._packs, Record(block, at)):
                        new[block] = self._io.read_stored(copy)
                except CorruptCopy:
                    corrupt.append(copy)
                except FileNotFoundError:
                    continue
                except OSError as error:
                    log.warning("%s is not converted: %s", copy.path, error.strerror)
                else:
                    done.append(copy)

        async with self._busy.hold(*(copy.name.block for copy in copies)):
            await self._read(partial(read, [self.index.location(c.name.block) for c in copies]))
            with PackWrite(self._packs) as write:
                await write.copy(directory, list(new.items()))
                await self.index.write(write.rows())
            removed = await self._maintain(lambda: [self._io.remove(copy) for copy in done])
            await self._sync_changes(removed)
        for copy in corrupt:
            await self._quarantine(copy)
        return len(done)

    async def finish_conversion(self) -> None:
        """Remove the folders that the single files have left empty. Raises StorageFailed."""
        for directory in self.directories:
            if directory.writable:
                await self._maintain(partial(self._io.remove_empty_folders, directory))
        self.has_single_files = await self._read(self._io.has_folders)
