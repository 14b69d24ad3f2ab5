"""What the packs and the block files of one block store share: threads, counters and damage.

Recently read small blocks are cached in memory after verification. A website page is a typical
example: it is requested repeatedly, and waking a thread to read it costs more than the rest of the
request. Large blocks are left to the operating system's page cache.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from functools import partial
from typing import Final

from garage_lite.core.block.pack_format import PACK_BYTES
from garage_lite.core.block.space import PAGE_BYTES
from garage_lite.core.disk.block.blocking_io import BlockIo
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.disk_choice import DiskChoice
from garage_lite.core.disk.block.jobs import DiskJobs, timed
from garage_lite.core.disk.block.space import StorageSpace
from garage_lite.core.disk.monitor import DISK_ERRNOS, SmallState
from garage_lite.core.disk.waiting import JobWatch
from garage_lite.core.errors import DiskUnavailable, NodeError
from garage_lite.core.executor import ThreadPool
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BLOCK_BYTES, SMALL_BLOCK_ENTRY_BYTES
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.metrics import Histogram

log = logging.getLogger(__name__)


SMALL_BLOCK_BYTES_MAX: Final = 64 * 1024
UNREADABLE_MAX: Final = 20_000
_UNREADABLE: Final = "a block can't be read"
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
    """Upper bound of the reader threads of each disk."""
    threads: int = 4
    """Number of reader threads of each disk. Half as many write to it, and half as many compress
    for all disks."""
    pack_bytes: int = PACK_BYTES
    update_final: asyncio.Event | None = None
    """During an update's trial, an event that is set once the node can no longer fall back."""


@dataclass(slots=True)
class BlockCounts:
    """Counters since startup. `stored_bytes` counts blocks as they are on disk."""

    written: int = 0
    stored_bytes: int = 0
    read: int = 0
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


class BlockContext:
    """The state of a block store that does not depend on the format of a block's copy."""

    def __init__(
        self,
        io: BlockIo,
        state: SmallState,
        used_bytes: Callable[[], int],
        options: BlockOptions,
        pool: Executor | None,
    ) -> None:
        self.io = io
        self.counts = BlockCounts()
        self.read_times, self.write_times = Histogram(), Histogram()
        self.on_corrupt: Callable[[BlockHash], Awaitable[None]] | None = None
        """Callback that queues a block for resync after its file was quarantined or could not be
        read."""
        self.unreadable: set[BlockHash] = set()
        """Blocks whose files could not be read. The files are kept, since the error may be
        transient, but the blocks count as missing until they are read or written successfully."""
        self.small_cache: ByteCache[bytes] = ByteCache(0)
        """The cache is disabled unless the server enables it, so that simulated nodes always read
        their disks."""
        self._owned: list[ThreadPool] = []

        def threads(count: int, name: str) -> Executor:
            if pool is not None:
                return pool
            self._owned.append(ThreadPool(count, name))
            return self._owned[-1]

        def jobs(directory: BlockDirectory) -> DiskJobs:
            readers = threads(min(options.threads, options.reads_max), "block-read")
            writers = threads(half, "block-write")
            return DiskJobs(directory.disk, readers, writers)

        half = max(options.threads // 2, 1)
        self._computers, self._computing = threads(half, "block-compute"), JobWatch(None)
        self._jobs = {each: jobs(each) for each in io.directories.values()}
        self.choice = DiskChoice(io, self.read)
        self.space = StorageSpace(state, options.node[:16], used_bytes, self.choice.is_low)
        self.space.check_disks = partial(self.choice.check_room, BLOCK_BYTES + PAGE_BYTES)

    async def close(self) -> None:
        """Wait for the jobs in flight, except on a disk that is not responding."""
        self.begin_stopping()
        for jobs in self._jobs.values():
            for pool in (jobs.writers, jobs.readers):
                if isinstance(pool, ThreadPool) and pool in self._owned:
                    with suppress(DiskUnavailable):
                        jobs.check_responding()
                        await jobs.wait(pool.finish(), "the disk's threads did not stop")
        for pool in self._owned:
            pool.shutdown(wait=False)

    def jobs_of(self, directory: BlockDirectory) -> DiskJobs:
        """Return the threads and the deadline of a directory's disk."""
        return self._jobs[directory]

    async def compute[T](self, job: Callable[[], T]) -> T:
        """Run a job that touches no disk, such as compression."""
        submit = asyncio.get_running_loop().run_in_executor
        return await self._computing.result(submit(self._computers, job), must_finish=True)

    async def write[T](self, job: Callable[[], T], what: str, directory: BlockDirectory) -> T:
        """Run a job that changes a directory. Raises DiskUnavailable, DiskFull, StorageFailed."""
        jobs = self._jobs[directory]
        return await jobs.run(jobs.writers, job, what)

    async def read[T](self, job: Callable[[], T], directory: BlockDirectory) -> T:
        """Run a job on a disk's reader threads. Raises DiskUnavailable, StorageFailed."""
        jobs = self._jobs[directory]
        return await jobs.run(jobs.readers, job, _UNREADABLE)

    async def look[T](
        self, job: Callable[[], T], directory: BlockDirectory, *, wait_if_slow: bool = True
    ) -> T:
        """Like `read`, for a job that changes nothing on the disk. See `DiskJobs.read`."""
        return await self._jobs[directory].read(job, _UNREADABLE, wait_if_slow=wait_if_slow)

    async def read_blocks[T](
        self, job: Callable[[], T], directory: BlockDirectory, *, wait_if_slow: bool = True
    ) -> T:
        """Like `look`, and time the job."""
        with timed(self.read_times, "block read"):
            return await self._jobs[directory].read(job, _UNREADABLE, wait_if_slow=wait_if_slow)

    def is_available(self, directory: BlockDirectory) -> bool:
        """Return whether a directory's disk is neither missing nor hung, as far as is known."""
        return directory.is_available and not self._jobs[directory].is_stalled

    def begin_stopping(self) -> None:
        """Shorten the deadlines, so that a disk that hangs does not hold up the shutdown."""
        for jobs in self._jobs.values():
            jobs.is_stopping = True

    def cache_if_small(self, block: BlockHash, content: bytes) -> None:
        """Blocks are content-addressed, so a cached one is never stale."""
        if len(content) <= SMALL_BLOCK_BYTES_MAX:
            self.small_cache.drop(block)  # a concurrent read may have cached it
            self.small_cache.put(block, content, len(content) + SMALL_BLOCK_ENTRY_BYTES)

    async def note_unreadable(self, block: BlockHash, error: NodeError) -> None:
        """If a read failed because of a media error, have the block rewritten from another node's
        copy."""
        cause = error.__cause__
        if not isinstance(cause, OSError) or cause.errno not in DISK_ERRNOS:
            return
        if block not in self.unreadable and len(self.unreadable) < UNREADABLE_MAX:
            self.unreadable.add(block)
            log.error("the disk can't read block %s", block.hex())
            await self.report_corrupt(block)

    async def report_corrupt(self, block: BlockHash) -> None:
        if self.on_corrupt is None:
            return
        try:
            await self.on_corrupt(block)
        except NodeError as error:
            log.error("block %s could not be queued for repair: %s", block.hex(), error.message)
