"""The blocks that have a file each: data format 1, as release 1225d80 stored them.

`core/disk/pack/store.py` looks here for a block that is not in a pack. Every read is verified
against the hash in the name. A file that does not match is quarantined (renamed to `.corrupted`).
It is never served, and never deleted while it is the only copy.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from functools import partial
from typing import Final, TypeVar

from garage_lite.core.block.format import folder_path
from garage_lite.core.disk.block.blocking_io import BlockCopy, CorruptCopy
from garage_lite.core.disk.block.context import READ_ATTEMPTS, BlockContext, FileCheckResult
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.file_io import SingleFileIo, UnsyncedChange
from garage_lite.core.disk.block.jobs import DiskJobs, not_responding, storage_error
from garage_lite.core.disk.block.locks import BlockLocks
from garage_lite.core.disk.block.usage import FOLDERS
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.errors import (
    BlockCorrupt,
    BlockMissing,
    DiskUnavailable,
    NodeError,
    StorageFailed,
)
from garage_lite.core.health.disks import DiskState
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Files

log = logging.getLogger(__name__)

T = TypeVar("T")

_WITHOUT_FILES: Final = "directories without single files"


class SingleFiles:
    """Reads, checks and deletes single files. Methods raise StorageFailed."""

    def __init__(self, context: BlockContext, is_stored: Callable[[BlockHash], bool]) -> None:
        """`is_stored` returns whether the store has a block in either format."""
        self.io = SingleFileIo(context.io)
        self.locks = BlockLocks()
        """Held while the files of a block are changed."""
        self.is_stored = is_stored
        self._context = context
        self.may_exist = True
        """False once no data directory is known to have single files, and none are written."""
        self._syncs = {
            each: DirectorySyncs(context.io.files, context.writers_of(each), context.jobs_of(each))
            for each in context.io.directories.values()
        }

    async def look(self, state: SmallState, writes_packs: bool) -> bool:
        """Return whether a data directory may have single files.

        `state` remembers those that have none, for the time in which their disks are missing.
        """
        context, stored = self._context, state.get(_WITHOUT_FILES) or b""
        directories, clean = context.io.used_directories, []
        for each in directories:
            has_none = each.id.hex().encode() in stored.split()
            with suppress(DiskUnavailable):
                has_some = await context.read(partial(self.io.has_folders, each), each)
                has_none = not has_some if context.is_available(each) else has_none
            if has_none:
                clean.append(each.id.hex().encode())
        if writes_packs and len(directories) > 1 and (text := b" ".join(sorted(clean))) != stored:
            with suppress(NodeError):  # The health checks report that. The next start tries again.
                await state.set(_WITHOUT_FILES, text)
        return len(clean) < len(directories)

    def has(self, block: BlockHash) -> bool:
        """Return whether a file of this block exists and no read of it has failed."""
        return block not in self._context.unreadable and self.stored_size(block) is not None

    def stored_size(self, block: BlockHash) -> int | None:
        """Raises DiskUnavailable if only a disk that is slow or unavailable may have the block."""
        if not self.may_exist:
            return None
        unknown: list[BlockDirectory] = []
        for directory in self.io.search_order(block):
            try:
                if not self._context.is_available(directory):
                    unknown.append(directory)
                elif (size := self._size_in(block, directory)) is not None:
                    return size
            except DiskUnavailable:
                unknown.append(directory)
            except OSError as error:
                raise storage_error(error, f"block {block.hex()} can't be looked up") from error
        if unknown and unknown[0].disk.is_closed:
            unknown[0].check_mounted()  # this raises without a system call
        if unknown:
            raise not_responding(unknown[0].disk)
        return None

    def _size_in(self, block: BlockHash, directory: BlockDirectory) -> int | None:
        """No index lists the files, so the event loop may have to wait a moment for the disk."""
        try:
            for copy in self.io.candidates(block, directory):
                if (size := self._context.io.cached_size(directory, copy.path)) is not None:
                    return size
        except BlockingIOError:
            return directory.disk.call_briefly(partial(self.io.size_in, block, directory))
        return None

    async def absent(self, blocks: Sequence[BlockHash], *, wait_if_slow: bool) -> list[BlockHash]:
        """Return the blocks that have no file. Raises DiskUnavailable if a disk may have some."""

        def look(directory: BlockDirectory, sought: Sequence[BlockHash]) -> list[BlockHash]:
            found = [block for block in sought if self.io.size_in(block, directory) is None]
            if found:
                directory.check_mounted()
            return found

        left = list(blocks)
        for directory in self._context.io.used_directories:
            if directory in self.io.abandoned:
                continue
            if left and (self.may_exist or not self._is_hung(directory)):
                job = partial(look, directory, left)
                left = await self._context.look(job, directory, wait_if_slow=wait_if_slow)
        return left

    def _is_hung(self, directory: BlockDirectory) -> bool:
        jobs = self._context.jobs_of(directory)
        return jobs.slow is not None or jobs.stalled is not None

    async def read(
        self, block: BlockHash, read: Callable[[BlockCopy], T], *, wait_if_slow: bool = True
    ) -> T:
        """Return the result of `read` for the first good file, and quarantine the corrupt ones."""
        bad: list[BlockCopy] = []
        for _ in range(READ_ATTEMPTS):
            try:
                content = await self._fetch(block, read, tuple(bad), wait_if_slow)
                self._context.unreadable.discard(block)
                return content
            except CorruptCopy as error:
                if await self.quarantine(error.copy) or not error.copy.directory.writable:
                    bad.append(error.copy)
            except NodeError as error:
                if bad and not isinstance(error, DiskUnavailable):
                    raise BlockCorrupt(
                        f"block {block.hex()} was corrupt and has been quarantined"
                    ) from error
                await self._context.note_unreadable(block, error)
                raise
        raise BlockCorrupt(f"block {block.hex()} returns different data on each read")

    async def _fetch(
        self,
        block: BlockHash,
        read: Callable[[BlockCopy], T],
        skip: Sequence[BlockCopy],
        wait_if_slow: bool,
    ) -> T:
        """Ask each disk on its own threads, slow ones last. Several disks are asked twice, because
        one pass can miss a block that is being moved."""
        order = sorted(self.io.search_order(block), key=self._is_hung)
        order = [each for each in order if self.may_exist or not self._is_hung(each)]
        failure: StorageFailed = BlockMissing(f"block {block.hex()} is not on this node")
        try:
            for directory in order * min(len(order), 2):
                job = partial(self.io.fetch, block, directory, read, skip)
                try:
                    found = await self._context.read_blocks(
                        job, directory, wait_if_slow=wait_if_slow
                    )
                except CorruptCopy:
                    raise
                except BlockMissing:
                    continue
                except StorageFailed as error:
                    failure = error
                else:
                    self.may_exist = True
                    return found
            raise failure
        finally:
            del failure  # it would keep the callers and their blocks in a cycle

    async def delete(self, block: BlockHash, *, is_packed: bool) -> None:
        """Durably delete every file of this block, except those in directories that are
        configured as read-only or are being emptied.

        If the block is in a pack, no unavailable disk is waited for. The scrub finds a file there.
        """
        context = self._context
        context.small_cache.drop(block)
        async with self.locks.hold(block):
            present = self.is_stored(block)
            for directory in context.io.used_directories:
                is_skipped = is_packed and not directory.is_available
                if self.may_exist and not (
                    directory.read_only or directory.is_leaving or is_skipped
                ):
                    job = partial(self.io.remove_all, block, directory)
                    what = f"block {block.hex()} was not deleted"
                    await self.sync_changes(await context.write(job, what, directory))
        context.counts.deleted += present

    async def recount(self) -> AsyncIterator[None]:
        """Measure all files again, yielding after each short step."""
        io, context = self.io, self._context
        io.usage.enabled = True
        for folder in range(FOLDERS):
            used, leaves = context.io.used_directories, partial(io.leaves_in, folder)
            async for _ in io.usage.recount(folder, used, context.look, leaves, io.leaf_bytes):
                yield

    async def next_leaf(
        self, directory: BlockDirectory, leaf: int
    ) -> tuple[int, list[BlockCopy]] | None:
        """Return the number and block files of the first leaf directory at or after `leaf`.

        Return None after the last one. Raises UnreadableFolder, StorageFailed.
        """
        if directory.disk.state is DiskState.EMPTIED:
            return None
        found = await self._context.look(partial(self.io.next_leaf, directory, leaf), directory)
        self.may_exist |= bool(found and found[1])
        return found

    async def remove_empty_leaf(self, directory: BlockDirectory, leaf: int) -> None:
        """Remove a leaf directory if it is empty and may be changed. Raises StorageFailed."""
        if directory.writable:
            job = partial(self.io.remove_empty_leaf, directory, leaf)
            await self._context.write(job, "an empty directory was not removed", directory)

    async def check(self, copy: BlockCopy) -> FileCheckResult:
        """Read and verify one file. Quarantine it if it is corrupt, or restore it if it is good
        again."""
        if copy.name.corrupted:
            return await self._check_quarantined(copy)
        try:
            await self._context.look(partial(self._context.io.read, copy), copy.directory)
        except CorruptCopy:
            quarantined = await self.quarantine(copy)
            return (
                FileCheckResult.CORRUPT
                if quarantined or not copy.directory.writable
                else FileCheckResult.GOOD
            )
        except StorageFailed as error:
            if isinstance(error.__cause__, FileNotFoundError):
                return FileCheckResult.GONE
            await self._context.note_unreadable(copy.name.block, error)
            raise
        self._context.unreadable.discard(copy.name.block)
        return FileCheckResult.GOOD

    async def _check_quarantined(self, copy: BlockCopy) -> FileCheckResult:
        block = copy.name.block
        if not copy.directory.writable:
            return FileCheckResult.QUARANTINED
        async with self.locks.hold(block):
            if self.is_stored(block):
                done = await self._context.write(
                    partial(self.io.remove, copy), "not removed", copy.directory
                )
                await self.sync_changes([done])
                return FileCheckResult.HEALED
            restored = await self._context.write(
                partial(self.io.restore, copy), "not restored", copy.directory
            )
        return FileCheckResult.HEALED if restored else FileCheckResult.QUARANTINED

    async def quarantine(self, copy: BlockCopy) -> bool:
        """Quarantine a corrupt file and report it. Return False if it turns out to be good or
        missing."""
        self._context.small_cache.drop(copy.name.block)
        async with self.locks.hold(copy.name.block):
            quarantined = await self._context.write(
                partial(self.io.quarantine, copy),
                f"{copy.path} could not be removed",
                copy.directory,
            )
        if quarantined:
            self._context.counts.corrupted += 1
            log.error("%s does not match its hash; it was renamed to .corrupted", copy.path)
            await self._context.report_corrupt(copy.name.block)
        return quarantined

    async def sync_changes(self, changes: Iterable[UnsyncedChange]) -> None:
        """Sync the changed directories. Raises DiskFull, StorageFailed."""
        by_directory: dict[bytes, list[UnsyncedChange]] = {}
        for change in changes:
            by_directory.setdefault(change.directory.id, []).append(change)
        for group in by_directory.values():
            change = group[0]._replace(paths=[path for each in group for path in each.paths])
            try:
                await self._sync_change(change)
            except OSError as error:
                change.directory.disk.note_failed_write(error)
                what = f"{change.directory.path} could not be synced"
                raise storage_error(error, what) from error
            for each in group:
                if each.paths and not each.is_removal:
                    self.io.leaves[each.directory].mark_durable(each.leaf)

    async def _sync_change(self, change: UnsyncedChange) -> None:
        syncs = self._syncs[change.directory]
        try:
            await syncs.sync(change.paths)
        except FileNotFoundError:
            if not change.is_removal:
                raise
            await syncs.sync([folder_path(change.directory.path, change.leaf)])


Failures = dict[str, OSError]


class _Round:
    __slots__ = ("done", "paths")

    def __init__(self, done: asyncio.Future[Failures]) -> None:
        self.paths: set[str] = set()
        self.done = done


class DirectorySyncs:
    """A batcher of directory syncs. Cancelling a waiter does not affect others.

    Directory syncs run in rounds: all syncs requested during one round are done together in the
    next. The first sync of a round makes the file system commit its journal, which includes the
    renames of all other writers, so their syncs have nothing left to do. Any number of concurrent
    writers therefore costs about one journal commit at a time.
    """

    def __init__(self, files: Files, pool: Executor, jobs: DiskJobs | None = None) -> None:
        """With `jobs`, waiters get DiskUnavailable when its disk is not responding."""
        self._jobs = jobs
        self._files = files
        self._pool = pool
        self._next: _Round | None = None
        self._running = False

    async def sync(self, paths: Iterable[str]) -> None:
        """Return once the entries of these directories are durable. Raises OSError if a sync
        fails."""
        wanted = list(paths)
        if not wanted:
            return
        if self._next is None:
            self._next = _Round(asyncio.get_running_loop().create_future())
        round = self._next
        round.paths.update(wanted)
        if not self._running:
            self._start()
        if self._jobs is None:
            failures = await asyncio.shield(round.done)
        else:
            failures = await self._jobs.wait(round.done, "a directory could not be synced")
        for path in wanted:
            if path in failures:
                raise failures[path]

    def _start(self) -> None:
        round = self._next
        if round is None:
            self._running = False
            return
        self._next = None
        self._running = True
        loop = asyncio.get_running_loop()
        job = loop.run_in_executor(self._pool, self._sync_all, sorted(round.paths))
        job.add_done_callback(partial(self._finished, round))

    def _finished(self, round: _Round, job: asyncio.Future[Failures]) -> None:
        if job.cancelled():
            round.done.cancel()
        elif error := job.exception():
            round.done.set_exception(error)
        else:
            round.done.set_result(job.result())
        self._start()

    def _sync_all(self, paths: Sequence[str]) -> Failures:
        failures: Failures = {}
        for path in paths:
            try:
                self._files.sync_directory(path)
            except OSError as error:
                failures[path] = error
        return failures
