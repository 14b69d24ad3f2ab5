"""The blocks of this node that have a file each, across all its data directories.

`core/disk/pack/store.py` extends this store with pack files. A node writes single files only while
an update can still be rolled back to a release without packs.

A block is written to a temporary file, synced and renamed into place. It is acknowledged once its
directory is synced too, so a block's name never refers to partial content. Every read is verified
against the hash in the name. A file that does not match is quarantined (renamed to `.corrupted`).
It is never served, and never deleted while it is the only copy. A failed write, sync or close is
never retried and then acknowledged.

Recently read small blocks are cached in memory after verification. A website page is a typical
example: it is requested repeatedly, and waking a thread to read it costs more than the rest of the
request. Large blocks are left to the operating system's page cache.

The module knows nothing of references, peers or clients. A caller that adds references or deletes a
block must hold the block's lock (`locks.py`) for the whole operation.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass, replace
from enum import Enum
from functools import partial
from typing import Final, TypeVar

from garage_lite.core.block.format import StoredBlock, folder_path
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.block.pack_format import PACK_BYTES
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.block.blocking_io import BlockCopy, BlockIo, CorruptCopy, UnsyncedChange
from garage_lite.core.disk.block.directories import (
    BlockDirectory,
    DirectorySyncs,
    SmallState,
    open_directories,
    save_placement,
)
from garage_lite.core.disk.block.jobs import run_job, storage_error, timed
from garage_lite.core.disk.block.locks import BlockLocks
from garage_lite.core.disk.block.space import StorageSpace
from garage_lite.core.disk.block.usage import FOLDERS, BlockUsage
from garage_lite.core.disk.block.writes import BlockWrite, FileWrite, PlainBlocks
from garage_lite.core.errors import BlockCorrupt, DiskFull, NodeError, StorageFailed
from garage_lite.core.executor import ThreadPool
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BLOCK_BYTES
from garage_lite.core.metrics import Histogram
from garage_lite.core.ports import Buffer, Entropy, Files

log = logging.getLogger(__name__)

SMALL_BLOCK_BYTES_MAX: Final = 64 * 1024


class SmallBlockCache:
    """An LRU cache of at most `most` bytes. Blocks are content-addressed, so entries are never
    stale."""

    def __init__(self, most: int = 0) -> None:
        self._capacity_bytes = most
        self._used_bytes = 0
        self._blocks: dict[BlockHash, bytes] = {}
        """Ordered from least to most recently used."""

    def get(self, block: BlockHash) -> bytes | None:
        content = self._blocks.pop(block, None)
        if content is not None:
            self._blocks[block] = content
        return content

    def put(self, block: BlockHash, content: bytes) -> None:
        """Cache a block if it is small and does not exceed the cache's capacity."""
        if len(content) > min(SMALL_BLOCK_BYTES_MAX, self._capacity_bytes):
            return
        self.drop(block)
        self._blocks[block] = content
        self._used_bytes += len(content)
        while self._used_bytes > self._capacity_bytes:
            self.drop(next(iter(self._blocks)))

    def drop(self, block: BlockHash) -> None:
        """Evict a block whose file is being removed."""
        self._used_bytes -= len(self._blocks.pop(block, b""))


T = TypeVar("T")

_UNREADABLE: Final = frozenset({errno.EIO, errno.EUCLEAN, errno.EBADMSG})
"""Errors that indicate a bad sector or file system corruption."""
_UNREADABLE_MAX: Final = 10_000
BATCH_ROOM_FACTOR: Final = 16
"""Blocks are stored together only if the storage limit has room for this many such batches. Until a
batch ends, its written blocks count twice, which near the limit would refuse other writes."""
_USAGE: Final = "block usage"
READ_ATTEMPTS: Final = 8
"""Maximum number of corrupt copies of one block that a read encounters before it fails."""


@dataclass(frozen=True, slots=True)
class BlockOptions:
    """Options for storing blocks."""

    fsync: bool = True
    level: int | None = 1
    """zstd compression level, or None to store all blocks uncompressed."""
    reserve_bytes: int | None = None
    """Space to keep free on each file system. None means 1% of its size, at most 1 GiB."""
    node: str = "-"
    """Name of this node in marker files."""
    reads_max: int = 16
    threads: int = 4
    """Number of writer threads, and also of reader threads."""
    pack_bytes: int = PACK_BYTES


@dataclass(frozen=True, slots=True)
class DirectoryStatus:
    path: str
    free_bytes: int
    total_bytes: int
    device: int
    read_only: bool
    failed: str | None
    slices: int
    """The directory's share of new blocks, out of 1,024 slices."""


@dataclass(slots=True)
class BlockCounts:
    """Counters since startup. Byte counts refer to uncompressed content, except `stored_bytes`."""

    written: int = 0
    written_bytes: int = 0
    stored_bytes: int = 0
    read: int = 0
    read_bytes: int = 0
    deleted: int = 0
    moved: int = 0
    corrupted: int = 0
    vanished: int = 0
    """Blocks that were found to be gone from the disk."""


class FileCheckResult(Enum):
    """Result of scrubbing one file."""

    GOOD = "good"
    GONE = "gone"
    CORRUPT = "corrupt"
    """The file was quarantined by this check."""
    QUARANTINED = "aside"
    """The file was quarantined earlier and is still the only copy."""
    HEALED = "healed"
    """The file was quarantined earlier. It now matches and was restored, or a good copy made it
    redundant."""


async def open_block_io(
    files: Files,
    directories: Sequence[DataDirectory],
    state: SmallState,
    entropy: Entropy,
    options: BlockOptions,
) -> BlockIo:
    """Open the data directories, creating any that are new. Raises DataDirError."""
    opened, placement = await open_directories(
        files, directories, state, entropy, options.node, options.reserve_bytes
    )
    return BlockIo(files, opened, placement, fsync=options.fsync, level=options.level)


class BlockFiles:
    """Local block storage with put, get and delete. Create it with `open`, and `close` it after
    use."""

    def __init__(
        self,
        files: Files,
        block_io: BlockIo,
        state: SmallState,
        options: BlockOptions,
        pool: Executor | None,
    ) -> None:
        threads = options.threads
        self.counts = BlockCounts()
        self.writes_packs = False
        self.has_single_files = True
        """False once no data directory is known to have single files."""
        self.read_times, self.write_times = Histogram(), Histogram()
        self.on_corrupt: Callable[[BlockHash], Awaitable[None]] | None = None
        """Callback that queues a block for resync after its file was quarantined or could not be
        read."""
        self._unreadable: set[BlockHash] = set()
        """Blocks whose files could not be read. The files are kept, since the error may be
        transient, but the blocks count as missing until they are read or written successfully."""
        self.small_cache = SmallBlockCache()
        """The cache is disabled unless the server enables it, so that simulated nodes always read
        their disks."""
        self._files = files
        self._io = block_io
        self._state = state
        self._owned = (
            [] if pool else [ThreadPool(threads, "block-write"), ThreadPool(threads, "block-read")]
        )
        self._writers: Executor = pool or self._owned[0]
        self._readers: Executor = pool or self._owned[1]
        self._reads = asyncio.Semaphore(options.reads_max)
        self._busy = BlockLocks()
        self._syncs = DirectorySyncs(files, self._writers)
        self._usages: dict[str, BlockUsage] = {}
        self.space = StorageSpace(
            state, options.node[:16], self._used_bytes, lambda: self._read(block_io.is_low)
        )
        self.space.check_disks = lambda: self._read(
            partial(block_io.check_room, BLOCK_BYTES + PAGE_BYTES)
        )
        self._count_against_limit(_USAGE, block_io.usage)

    @classmethod
    async def open(
        cls,
        files: Files,
        directories: Sequence[DataDirectory],
        state: SmallState,
        entropy: Entropy,
        options: BlockOptions | None = None,
        pool: Executor | None = None,
    ) -> BlockFiles:
        """Open the data directories, creating any that are new.

        If `pool` is given, blocking calls run there instead of on dedicated threads. Raises
        DataDirError.
        """
        options = options or BlockOptions()
        block_io = await open_block_io(files, directories, state, entropy, options)
        return cls(files, block_io, state, options, pool)

    async def close(self) -> None:
        """Wait for the operations in flight. No method may be called afterwards."""
        loop = asyncio.get_running_loop()
        for pool in self._owned:
            await loop.run_in_executor(None, pool.shutdown)

    # --- blocks

    def begin_write(self) -> BlockWrite:
        """Return a write of blocks that the caller completes with rows of its own."""
        return FileWrite(self)

    async def put(
        self, block: BlockHash, parts: Sequence[Buffer], *, compress: bool, verify: bool
    ) -> None:
        """Store a block and return once it is durable.

        Nothing is written if an existing copy can be read and verified. A concurrent put of the
        same block waits for the first. `verify` checks the parts against the hash first, which a
        caller that has just computed the hash can skip. Raises BlockCorrupt (hash mismatch),
        DiskFull, StorageFailed.
        """
        if verify:
            stored = StoredBlock(False, parts)
            await self._read(partial(self._io.verify, block, stored))
        await self.put_batch([(block, parts)], compress=compress)

    async def put_batch(self, blocks: PlainBlocks, *, compress: bool) -> None:
        """Like `put` without `verify` for each block, with one round of syncs.

        After an error, any of the blocks may exist without being durable.
        """
        await self.write_files(blocks, compress=compress)

    async def write_files(self, blocks: PlainBlocks, *, compress: bool) -> None:
        """Implement `put_batch` with a file for each block."""
        sizes = [sum(map(len, parts)) for _, parts in blocks]
        needed = sum(allocated_bytes(size) + PAGE_BYTES for size in sizes)
        if not self.space.fits(BATCH_ROOM_FACTOR * needed):
            for (block, parts), size in zip(blocks, sizes, strict=True):
                await self._put(block, partial(self._io.put, block, parts, compress=compress), size)
            return
        distinct = dict(blocks)

        def put_all() -> list[UnsyncedChange]:
            put = partial(self._io.put, compress=compress)
            return [put(block, parts) for block, parts in distinct.items()]

        with timed(self.write_times, "block write", len(blocks)):
            async with self._busy.hold(*distinct):
                what = f"block {blocks[0][0].hex()} or a later one of its upload was not stored"
                done = await self._write_reserved(put_all, needed, what)
                await self._sync_changes(done)
        self._unreadable.difference_update(distinct)
        self.counts.written += len(blocks)
        self.counts.written_bytes += sum(sizes)
        self.counts.stored_bytes += sum(change.stored_bytes for change in done)

    async def prepare(self, parts: Sequence[Buffer], *, compress: bool) -> StoredBlock:
        """Convert a block's content to its stored form, for `put_stored` here and on other
        nodes."""
        return await self._write(
            partial(self._io.prepare, parts, compress=compress), "a block was not compressed"
        )

    async def put_stored(self, block: BlockHash, stored: StoredBlock, *, verify: bool) -> None:
        """Like `put`, for a block that came from `prepare` or from another node."""
        await self.write_file(block, stored, verify=verify)

    async def write_file(self, block: BlockHash, stored: StoredBlock, *, verify: bool) -> None:
        """Implement `put_stored` with a file."""
        put = partial(self._io.put_stored, block, stored, verify=verify)
        await self._put(block, put, stored.size)

    async def _put(self, block: BlockHash, put: Callable[[], UnsyncedChange], size: int) -> None:
        with timed(self.write_times, "block write"):
            async with self._busy.hold(block):
                done = await self._write_if_room(block, put, allocated_bytes(size) + PAGE_BYTES)
                await self._sync_changes([done])
        self._unreadable.discard(block)
        self.counts.written += 1
        self.counts.written_bytes += size
        self.counts.stored_bytes += done.stored_bytes

    async def _write_if_room(
        self, block: BlockHash, put: Callable[[], UnsyncedChange], size: int
    ) -> UnsyncedChange:
        if not self.space.fits(size) and not self.has(block):
            raise self.space.limit_error()
        return await self._write_reserved(put, size, f"block {block.hex()} was not stored")

    async def _write_reserved(self, job: Callable[[], T], size: int, what: str) -> T:
        try:
            with self.space.reserve(size):
                return await self._write(job, what)
        except DiskFull as error:
            raise self.space.disk_error(error.message) from error

    async def check_room(self) -> None:
        """Raise DiskFull if no block at all can be stored, so that none is fetched in vain."""
        if not self.space.fits(2 * PAGE_BYTES):
            raise self.space.limit_error()
        try:
            await self._read(self._io.check_room)
        except DiskFull as error:
            raise self.space.disk_error(error.message) from error

    async def expand(self, block: BlockHash, stored: StoredBlock) -> bytes:
        """Return the verified, uncompressed content of a block from another node. Raises
        BlockCorrupt."""
        return await self._read(partial(self._io.expand, block, stored))

    async def get(self, block: BlockHash) -> bytes:
        """Return a block's verified, uncompressed content.

        A corrupt copy is quarantined and the next copy is tried. Raises BlockCorrupt if the last
        copy was quarantined, StorageFailed if no copy could be read, and BlockMissing if there is
        none. BlockMissing is never raised while a disk is unmounted.
        """
        return await self.get_range(block, 0, None)

    async def get_range(self, block: BlockHash, start: int, end: int | None) -> bytes:
        """Return the bytes [start, end) of a block, after verifying all of it. Raises the same
        errors as `get`."""
        known = self.small_cache.get(block) or self._read_without_blocking(block)
        if known is None:

            def read(copy: BlockCopy) -> tuple[bytes, bytes]:
                whole = self._io.read(copy)
                return whole[start:end], whole if len(whole) <= SMALL_BLOCK_BYTES_MAX else b""

            content, small = await self._from_good_copy(block, read)
            if small:
                self.small_cache.put(block, small)
        else:
            content = known[start:end]
        self.counts.read += 1
        self.counts.read_bytes += len(content)
        return content

    def _read_without_blocking(self, block: BlockHash) -> bytes | None:
        """Return a block's verified content if that is cheaper than a thread job."""
        return None

    def _batch_reader(self, block: BlockHash) -> Callable[[], bytes]:
        """Return a blocking function that reads and verifies a block."""
        return partial(self._io.fetch, block, self._io.read)

    async def get_batch(self, blocks: Sequence[BlockHash]) -> list[bytes]:
        """Return the verified content of several blocks, read in one thread job.

        The result ends before the first block that is missing, corrupt or unreadable. The caller
        must `get` that block, which reports the fault and starts its repair.
        """
        readers = [self._batch_reader(block) for block in blocks]

        def read() -> list[bytes]:
            contents = []
            for reader in readers:
                try:
                    contents.append(reader())
                except (NodeError, OSError):
                    break
            return contents

        with timed(self.read_times, "block read"):
            async with self._reads:
                contents = await self._read(read)
        self._unreadable.difference_update(blocks[: len(contents)])
        self.counts.read += len(contents)
        self.counts.read_bytes += sum(map(len, contents))
        return contents

    async def get_stored(self, block: BlockHash) -> StoredBlock:
        """Return a block in its stored form, verified, for sending to a peer. Raises the same
        errors as `get`."""
        stored = await self._from_good_copy(block, self._io.read_stored)
        self.counts.read += 1
        self.counts.read_bytes += stored.size
        return stored

    async def _from_good_copy(self, block: BlockHash, read: Callable[[BlockCopy], T]) -> T:
        bad: list[BlockCopy] = []
        for _ in range(READ_ATTEMPTS):
            try:
                with timed(self.read_times, "block read"):
                    async with self._reads:
                        job = partial(self._io.fetch, block, read, tuple(bad))
                        content = await self._read(job)
                self._unreadable.discard(block)
                return content
            except CorruptCopy as error:
                if await self._quarantine(error.copy) or error.copy.directory.read_only:
                    bad.append(error.copy)
                continue
            except NodeError as error:
                if bad:
                    raise BlockCorrupt(
                        f"block {block.hex()} was corrupt and has been quarantined"
                    ) from error
                await self._note_unreadable(block, error)
                raise
        raise BlockCorrupt(f"block {block.hex()} returns different data on each read")

    @property
    def disk_read_bytes(self) -> int:
        """Bytes read from files since startup, counted as stored."""
        return self._io.read_bytes

    @property
    def is_indexing(self) -> bool:
        """Whether `has` may deny a block that is on disk, because it has not been found yet."""
        return False

    def has(self, block: BlockHash) -> bool:
        """Return whether a file of this block exists and no read of it has failed.

        The content is not checked. Raises StorageFailed if the lookup fails.
        """
        return self._has_file(block)

    def _has_file(self, block: BlockHash) -> bool:
        try:
            return block not in self._unreadable and bool(self._io.copies(block))
        except OSError as error:
            raise storage_error(error, f"block {block.hex()} can't be looked up") from error

    async def absent(self, blocks: Sequence[BlockHash]) -> list[BlockHash]:
        """Return the blocks for which `has` is false, without blocking the event loop. Raises
        StorageFailed, including when a disk is unmounted."""

        def look() -> list[BlockHash]:
            found = [block for block in blocks if not self._has_file(block)]
            if found:
                self._io.check_mounted()
            return found

        return await self._read(look)

    def stored_size(self, block: BlockHash) -> int | None:
        """Return the size of a file of this block, or None if there is none. Raises
        StorageFailed."""
        try:
            return next((self._files.file_size(copy.path) for copy in self._io.copies(block)), None)
        except OSError as error:
            raise storage_error(error, f"block {block.hex()} can't be looked up") from error

    async def delete(self, block: BlockHash) -> None:
        """Durably delete every file of this block, except those in read-only directories.

        A block without files is not an error. Raises StorageFailed, including when a disk is
        unmounted.
        """
        self.small_cache.drop(block)
        async with self._busy.hold(block):
            present = self.has(block)
            done = await self._write(
                partial(self._io.remove_all, block), f"block {block.hex()} was not deleted"
            )
            await self._sync_changes(done)
        self.counts.deleted += present

    # --- the count for the storage limit

    def _count_against_limit(self, name: str, usage: BlockUsage) -> None:
        """Add a count, which is saved in the node's state under `name`."""
        self._usages[name] = usage
        usage.enabled = self.space.limit is not None
        if saved := self._state.get(name):
            usage.restore(saved)

    def _used_bytes(self) -> int:
        return sum(usage.total_bytes for usage in self._usages.values())

    async def recount(self) -> AsyncIterator[None]:
        """Measure all blocks again, yielding after each short step. Raises StorageFailed.

        From the first step on, every change is counted until `stop_counting`.
        """
        for usage in self._usages.values():
            usage.enabled = True
        for folder in range(FOLDERS):
            await self._read(partial(self._io.begin_recount, folder))
            while not await self._read(self._io.continue_recount):
                yield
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

    # --- scrub and rebalance

    @property
    def directories(self) -> list[BlockDirectory]:
        """The data directories, in the order in which they are walked."""
        return [directory for _, directory in sorted(self._io.directories.items())]

    async def next_leaf(
        self, directory: BlockDirectory, leaf: int
    ) -> tuple[int, list[BlockCopy]] | None:
        """Like `next_single_files`, with the packed blocks that would be in the leaf."""
        return await self.next_single_files(directory, leaf)

    def pack_sizes(self) -> dict[bytes, int]:
        """Return the indexed length of each pack, in the order of their ids."""
        return {}

    async def next_records(self, pack: bytes, offset: int) -> list[BlockCopy]:
        """Return some of a pack's live records from `offset` on, in order, or none at its end.

        Raises StorageFailed, including when a disk is unmounted.
        """
        return []

    async def next_single_files(
        self, directory: BlockDirectory, leaf: int
    ) -> tuple[int, list[BlockCopy]] | None:
        """Return the number and block files of the first leaf directory at or after `leaf`.

        Return None after the last one. Raises UnreadableFolder, StorageFailed.
        """
        return await self._read(partial(self._io.next_leaf, directory, leaf))

    async def remove_empty_leaf(self, directory: BlockDirectory, leaf: int) -> None:
        """Remove a leaf directory if it is empty and may be changed. Raises StorageFailed."""
        if directory.writable:
            job = partial(self._io.remove_empty_leaf, directory, leaf)
            await self._write(job, "an empty directory was not removed")

    async def check(self, copy: BlockCopy) -> FileCheckResult:
        """Read and verify one file. Quarantine it if it is corrupt, or restore it if it is good
        again."""
        if copy.name.corrupted:
            return await self._check_quarantined(copy)
        try:
            async with self._reads:
                await self._read(partial(self._io.read, copy))
        except CorruptCopy:
            quarantined = await self._quarantine(copy)
            return (
                FileCheckResult.CORRUPT
                if quarantined or copy.directory.read_only
                else FileCheckResult.GOOD
            )
        except StorageFailed as error:
            if isinstance(error.__cause__, FileNotFoundError):
                return FileCheckResult.GONE
            await self._note_unreadable(copy.name.block, error)
            raise
        self._unreadable.discard(copy.name.block)
        return FileCheckResult.GOOD

    async def _check_quarantined(self, copy: BlockCopy) -> FileCheckResult:
        block = copy.name.block
        if copy.directory.read_only:
            return FileCheckResult.QUARANTINED
        async with self._busy.hold(block):
            if self.has(block):
                done = await self._write(partial(self._io.remove, copy), "not removed")
                await self._sync_changes([done])
                return FileCheckResult.HEALED
            restored = await self._write(partial(self._io.restore, copy), "not restored")
        return FileCheckResult.HEALED if restored else FileCheckResult.QUARANTINED

    def home(self, block: BlockHash) -> BlockDirectory:
        """Return the data directory that the placement assigns to a block."""
        return self._io.directories[self._io.placement.primary_for(block)]

    async def move_home(self, copy: BlockCopy) -> bool:
        """Move a block file to its home directory, and return True once it is no longer misplaced.

        Return False if it cannot be moved because of a full or read-only directory. The new file is
        durable before the old one is removed. Raises BlockCorrupt after quarantining a corrupt
        file, and StorageFailed.
        """
        home = self.home(copy.name.block)
        if home is copy.directory:
            return True
        if copy.directory.read_only or not home.writable:
            return False
        try:
            async with self._busy.hold(copy.name.block):
                moved = await self._write(
                    partial(self._move, copy, home), f"{copy.path} could not be removed"
                )
                if isinstance(moved, bool):
                    return moved
                await self._sync_changes([moved])
                removed = await self._write(partial(self._io.remove, copy), "not removed")
                await self._sync_changes([removed])
        except CorruptCopy:
            await self._quarantine(copy)
            raise
        self.counts.moved += 1
        return True

    def _move(self, copy: BlockCopy, home: BlockDirectory) -> UnsyncedChange | bool:
        if not self._files.exists(copy.path):
            return True
        if not home.mounted() or not home.has_room(self._files.file_size(copy.path)):
            return False
        return self._io.copy_to(copy, home)

    async def finish_rebalance(self) -> None:
        """Forget the previous placement, after `move_home` has been applied to every file."""
        self._io.placement = self._io.placement.rebalanced()
        await save_placement(self._state, self._io.placement)

    def status(self) -> tuple[list[DirectoryStatus], BlockCounts]:
        """Return each directory's status and the counters since startup. Raises StorageFailed."""
        slices = self._io.placement.shares()
        try:
            directories = [
                DirectoryStatus(
                    directory.path,
                    self._files.free_bytes(directory.path),
                    self._files.total_bytes(directory.path),
                    self._files.device(directory.path),
                    directory.read_only,
                    directory.failed,
                    slices.get(directory.id, 0),
                )
                for directory in self.directories
            ]
        except OSError as error:
            raise storage_error(
                error, "the free space of a data directory can't be read"
            ) from error
        return directories, replace(self.counts)

    # --- internals

    async def _quarantine(self, copy: BlockCopy) -> bool:
        """Quarantine a corrupt file and report it. Return False if it turns out to be good or
        missing."""
        self.small_cache.drop(copy.name.block)
        async with self._busy.hold(copy.name.block):
            quarantined = await self._write(
                partial(self._io.quarantine, copy), f"{copy.path} could not be removed"
            )
        if quarantined:
            self.counts.corrupted += 1
            log.error("%s does not match its hash; it was renamed to .corrupted", copy.path)
            if self.on_corrupt is not None:
                await self._report_corrupt(copy.name.block)
        return quarantined

    def forget_unreadable(self, block: BlockHash) -> None:
        """Count a block as present again, after it was written anew."""
        self._unreadable.discard(block)

    async def _note_unreadable(self, block: BlockHash, error: NodeError) -> None:
        """If a read failed because of a media error, have the block rewritten from another node's
        copy."""
        cause = error.__cause__
        if not isinstance(cause, OSError) or cause.errno not in _UNREADABLE:
            return
        if block not in self._unreadable and len(self._unreadable) < _UNREADABLE_MAX:
            self._unreadable.add(block)
            log.error("the disk can't read block %s", block.hex())
            await self._report_corrupt(block)

    async def _report_corrupt(self, block: BlockHash) -> None:
        if self.on_corrupt is None:
            return
        try:
            await self.on_corrupt(block)
        except NodeError as error:
            log.error("block %s could not be queued for repair: %s", block.hex(), error.message)

    async def _sync_changes(self, changes: Iterable[UnsyncedChange]) -> None:
        """Sync the changed directories. A data directory whose sync fails accepts no more
        blocks."""
        by_directory: dict[bytes, list[UnsyncedChange]] = {}
        for change in changes:
            by_directory.setdefault(change.directory.id, []).append(change)
        for group in by_directory.values():
            change = group[0]._replace(paths=[path for each in group for path in each.paths])
            try:
                await self._sync_change(change)
            except OSError as error:
                change.directory.failed = f"{change.directory.path} failed: {error.strerror}"
                log.error("%s; no more blocks are written to it", change.directory.failed)
                raise storage_error(
                    error, f"{change.directory.path} could not be synced"
                ) from error
            for each in group:
                if each.paths and not each.is_removal:
                    each.directory.mark_leaf_durable(each.leaf)

    async def _sync_change(self, change: UnsyncedChange) -> None:
        try:
            await self._syncs.sync(change.paths)
        except FileNotFoundError:
            if not change.is_removal:
                raise
            await self._syncs.sync([folder_path(change.directory.path, change.leaf)])

    async def _write(self, job: Callable[[], T], what: str) -> T:
        return await run_job(self._writers, job, what)

    async def _read(self, job: Callable[[], T]) -> T:
        return await run_job(self._readers, job, "a block can't be read")
