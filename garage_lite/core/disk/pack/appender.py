"""Appends records to one open pack per data directory, with group commit.

Each directory has its own queue, so a disk that hangs holds up only its own writers. One thread job
of a queue runs at a time. It appends the records of all writers that arrived during the previous
job, and then syncs once for all of them.

The disk writes while more records arrive. Writeback is started as soon as a large record, or a run
of small ones, has been appended, and an append waits if the disk is far behind. A sync thus has
little left to do, however rare syncs are. Writeback makes nothing durable.

A failed sync or writeback is never retried, because the kernel may have dropped the pages. Every
record that was not synced before fails, and the next record starts a new pack.

On a pool of disks such as mergerfs, a file can't grow beyond its disk, but a new file goes to
another one. After ENOSPC, one new pack is therefore tried if the file system reports room.

btrfs makes one extent of all that is written back together, and frees it only as a whole. There,
records are padded to a page before their writeback, and runs of small ones are shorter. Deleting a
large record then frees its space, and compaction frees space after each of its steps.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections import deque
from collections.abc import Callable, Collection, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple

from garage_lite.core.block.format import StoredBlocks
from garage_lite.core.block.pack_format import (
    FOLDER,
    HEADER_BYTES,
    ID_BYTES,
    PACK_RECORDS_MAX,
    Location,
    PackRecord,
    encode_header,
    pack_path,
)
from garage_lite.core.block.pack_index import PackState
from garage_lite.core.block.space import PAGE_BYTES
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.jobs import DiskJobs
from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS
from garage_lite.core.disk.pack.blocking_io import PackIo
from garage_lite.core.errors import NodeError
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.optional import physical_memory_bytes
from garage_lite.core.ports import Buffer, Entropy, File, OpenMode

log = logging.getLogger(__name__)

CACHED_BYTES_MAX: Final = max(32 * MIB, physical_memory_bytes() // 32)
"""How much of large uploads is left in the page cache, since they are often read back at once. A
larger share of a small board's memory would evict metadata."""
EXTENT_BYTES: Final = 64 * KIB
"""On btrfs, a record of this size gets its own extent, and smaller ones share about this much."""
WRITEBACK_BYTES_MAX: Final = 16 * MIB
"""How far a disk may be behind the appends to a pack. This bounds the dirty pages, and the time for
which a sync holds up other writers."""
_LARGE_BYTES: Final = MIB // 2
_ZEROS: Final = memoryview(bytes(PAGE_BYTES))


@dataclass(eq=False, slots=True)
class OpenPack:
    """A pack of this run that is not sealed yet."""

    id: bytes
    directory: BlockDirectory
    size: int = 0
    synced: int = 0
    written_back: int = 0
    """The offset up to which writeback has been started."""
    records: int = 0
    file: File | None = None
    """Open only while there are unsynced records."""
    error: OSError | None = None
    """Why the records after `synced` were lost."""
    is_named: bool = False
    """Whether its directory entry is durable."""
    is_retired: bool = False
    """Whether it takes no more records."""
    has_garbage: bool = False
    """Whether a record was given up since compaction was last requested."""
    unresolved: dict[int, None] = field(default_factory=dict)
    """The offsets of records that are neither durably indexed nor given up, in ascending order."""
    lock: threading.Lock = field(default_factory=threading.Lock)
    """Guards `unresolved`."""

    def state(self, indexing: Collection[int] = ()) -> PackState:
        """Return the state to write together with the locations of the records at `indexing`."""
        with self.lock:
            first = next((at for at in self.unresolved if at not in indexing), self.synced)
            return PackState(min(first, self.synced))


class Appended(NamedTuple):
    record: PackRecord
    pack: OpenPack

    def resolve(self) -> None:
        with self.pack.lock:
            self.pack.unresolved.pop(self.record.location.offset, None)


class _Job(NamedTuple):
    run: Callable[[], None]
    sync: bool
    durable: bool
    done: asyncio.Future[None]


@dataclass(eq=False, slots=True)
class _Queue:
    """The jobs and the open packs of one directory."""

    directory: BlockDirectory
    jobs: DiskJobs
    waiting: list[_Job] = field(default_factory=list)
    """Bounded by the writers' memory budgets."""
    is_running: bool = False
    active: OpenPack | None = None
    """The pack that takes new records."""
    unsynced: list[OpenPack] = field(default_factory=list)
    has_appended: bool = False
    """Whether the last append succeeded, so that a sync shows that the disk takes writes."""
    cached: deque[tuple[str, int, int]] = field(default_factory=deque)
    cached_bytes: int = 0


class PackAppender:
    """The writer of all packs of a node."""

    def __init__(
        self,
        io: PackIo,
        entropy: Entropy,
        jobs_of: Callable[[BlockDirectory], DiskJobs],
        *,
        fsync: bool,
        pack_bytes: int,
    ) -> None:
        self.open_packs: dict[bytes, OpenPack] = {}
        self.pack_bytes = pack_bytes
        self._io = io
        self._files = io.files
        self._entropy = entropy
        self._fsync = fsync
        self._queues = {each: _Queue(each, jobs_of(each)) for each in io.directories}
        self._with_folder: set[bytes] = set()
        """The ids of the directories whose pack folder is known to be durable."""

    # --- on the event loop

    def submit(
        self,
        directory: BlockDirectory,
        run: Callable[[], None],
        *,
        sync: bool,
        durable: bool = False,
    ) -> asyncio.Future[None]:
        """Queue a blocking function that may call `append` or `retire` for this directory.

        Wait for the result with the directory's `DiskJobs.wait`. With `sync`, each record of the
        directory so far is then either synced or lost, as its pack shows. `durable` overrides
        `data_fsync = false`. Raises DiskUnavailable if the disk is not responding.
        """
        queue, loop = self._queues[directory], asyncio.get_running_loop()
        queue.jobs.check_responding()
        done: asyncio.Future[None] = loop.create_future()
        queue.waiting.append(_Job(run, sync, durable, done))
        if not queue.is_running:
            queue.is_running = True
            loop.call_soon(self._start, queue)
        return done

    def _start(self, queue: _Queue) -> None:
        jobs, queue.waiting = queue.waiting, []
        if jobs and queue.jobs.is_stalled:
            while jobs:
                jobs.pop().done.set_exception(queue.jobs.refusal())
        queue.is_running = bool(jobs)
        if jobs:
            loop = asyncio.get_running_loop()
            running = loop.run_in_executor(queue.jobs.writers, self._run, queue, jobs)
            running.add_done_callback(partial(self._finish, queue, jobs))

    def _finish(
        self, queue: _Queue, jobs: list[_Job], running: asyncio.Future[list[Exception | None]]
    ) -> None:
        self._start(queue)
        failure = running.exception()
        errors = [failure] * len(jobs) if failure else running.result()
        for job, error in zip(jobs, errors, strict=True):
            if error is None:
                job.done.set_result(None)
            else:
                job.done.set_exception(error)

    # --- in the thread job

    def _run(self, queue: _Queue, jobs: Sequence[_Job]) -> list[Exception | None]:
        errors = [_error_of(job.run) for job in jobs]
        if any(job.sync for job in jobs):
            packs, queue.unsynced = queue.unsynced, []
            durable = self._fsync or any(job.durable for job in jobs)
            for pack in packs:
                self._sync(pack, durable)
        return errors

    def append(self, directory: BlockDirectory, blocks: StoredBlocks) -> list[Appended]:
        """Write records for one or more of the first blocks with one call, without syncing them.

        The caller must `resolve` them. Raises OSError, after which none was written.
        """
        queue = self._queues[directory]
        queue.has_appended = False
        try:
            try:
                appended = self._append(queue, blocks)
            except OSError as error:
                if error.errno not in NO_SPACE_ERRNOS or not directory.has_room(
                    HEADER_BYTES + blocks[0][1].size + PAGE_BYTES
                ):
                    raise
                self._abandon_active(queue)
                appended = self._append(queue, blocks[:1])
        except OSError as error:
            directory.note_failed_write(error, FOLDER)
            raise
        queue.has_appended = True
        return appended

    def _append(self, queue: _Queue, blocks: StoredBlocks) -> list[Appended]:
        pack = self._open(queue)
        if pack.directory.keeps_partial_extents:
            self._end_extent(pack, blocks[0][1].size)
            blocks = blocks[:1]
        appended: list[Appended] = []
        buffers: list[Buffer] = []
        end, is_full = pack.size, False
        for block, stored in blocks:
            record = PackRecord(block, Location(pack.id, end, stored.size, stored.compressed))
            appended.append(Appended(record, pack))
            buffers += (encode_header(record), *stored.buffers)
            end = record.location.end
            is_full = end >= self.pack_bytes or pack.records + len(appended) >= PACK_RECORDS_MAX
            if is_full or end - pack.size >= _LARGE_BYTES:
                break
        self._write(pack, buffers)
        if self._fsync and not pack.directory.keeps_partial_extents:
            self._write_back_whole_pages(pack, end)
        with pack.lock:
            for each in appended:
                pack.unresolved[each.record.location.offset] = None
        pack.size, pack.records = end, pack.records + len(appended)
        if is_full:
            self.retire(pack)
        return appended

    def retire(self, pack: OpenPack) -> None:
        """Append no more records to a pack."""
        queue = self._queues[pack.directory]
        if queue.active is pack:
            queue.active = None
        pack.is_retired = True

    def _abandon_active(self, queue: _Queue) -> None:
        """Retire the active pack. Remove an empty one, or each refused write would leave one."""
        pack = queue.active
        if pack is None:
            return
        if pack.records:
            self.retire(pack)
            return
        queue.active = None
        del self.open_packs[pack.id]
        if pack.file is not None:
            queue.unsynced.remove(pack)
            pack.file.close()
        self._io.remove(pack.id)

    def _open(self, queue: _Queue) -> OpenPack:
        directory, pack = queue.directory, queue.active
        if pack is not None and pack.file is None:
            try:
                pack.file = self._reopen(pack)
            except OSError as error:
                log.warning("No more blocks are written to the pack %s: %s", pack.id.hex(), error)
                self.retire(pack)
                pack = None
            else:
                queue.unsynced.append(pack)
        if pack is None:
            if directory.id not in self._with_folder:
                self._files.make_directory(f"{directory.path}/{FOLDER}")
            id = self._entropy.token(ID_BYTES)
            try:
                file = self._files.open(pack_path(directory.path, id), OpenMode.CREATE)
            except OSError:
                self._with_folder.discard(directory.id)
                raise
            self._io.set_directory(id, directory)
            pack = queue.active = self.open_packs[id] = OpenPack(id, directory)
            pack.file = file
            queue.unsynced.append(pack)
        return pack

    def _reopen(self, pack: OpenPack) -> File:
        path = pack_path(pack.directory.path, pack.id)
        try:
            if self._files.file_size(path) != pack.size:
                raise OSError("its size was changed by another program")
        except FileNotFoundError:
            self._with_folder.discard(pack.directory.id)
            raise
        return self._files.open(path, OpenMode.UPDATE)

    def _write(self, pack: OpenPack, buffers: Sequence[Buffer]) -> None:
        """Write at the end of a pack. After an error, the pack is unchanged or failed."""
        assert pack.file is not None
        with self._io.changing(pack.id):
            try:
                pack.file.write_at(pack.size, buffers)
            except OSError as error:
                if error.errno not in NO_SPACE_ERRNOS or not _cut_back(pack.file, pack.size):
                    self._fail(pack, error)
                raise

    def _pad(self, pack: OpenPack) -> None:
        if padding := -pack.size % PAGE_BYTES:
            self._write(pack, [_ZEROS[:padding]])
            pack.size += padding

    def _end_extent(self, pack: OpenPack, next_bytes: int) -> None:
        """Start the writeback of the last records, unless the next one may share their extent."""
        waiting_bytes = pack.size - pack.written_back
        if waiting_bytes > 0 and max(waiting_bytes, next_bytes) >= EXTENT_BYTES:
            self._pad(pack)
            self._write_back(pack, pack.size)

    def _write_back_whole_pages(self, pack: OpenPack, end: int) -> None:
        """Start the writeback of the pages before `end`, once there are enough for a large write.

        The last page is left out. The next record changes it, so the disk would write it twice.
        """
        end -= end % PAGE_BYTES
        if end - pack.written_back >= _LARGE_BYTES:
            self._write_back(pack, end)

    def _write_back(self, pack: OpenPack, end: int) -> None:
        """Start the writeback up to `end`. After an error, the pack is failed.

        The kernel reports a lost write only once, so the next sync might succeed without it.
        """
        assert pack.file is not None
        overdue_bytes = end - WRITEBACK_BYTES_MAX - pack.synced
        try:
            pack.file.start_writeback(pack.written_back, end - pack.written_back)
            if overdue_bytes > 0:
                pack.file.wait_for_writeback(pack.synced, overdue_bytes)
        except OSError as error:
            with self._io.changing(pack.id):
                self._fail(pack, error)
            raise
        pack.written_back = end

    def _sync(self, pack: OpenPack, durable: bool) -> None:
        if pack.file is None:
            return
        queue = self._queues[pack.directory]
        try:
            self._pad(pack)
            if durable:
                pack.file.sync()
                pack.written_back = pack.size
                self._sync_name(pack)
            file, pack.file = pack.file, None
            file.close()
        except OSError as error:
            with self._io.changing(pack.id):
                self._fail(pack, error)
            pack.directory.note_failed_write(error, FOLDER)
            queue.has_appended = False
            return
        if durable and pack.size - pack.synced >= _LARGE_BYTES:
            self._limit_cache(queue, pack)
        pack.synced = pack.size
        if queue.has_appended:
            pack.directory.disk.note_write()

    def _sync_name(self, pack: OpenPack) -> None:
        directory = pack.directory
        if pack.is_named:
            return
        self._files.sync_directory(f"{directory.path}/{FOLDER}")
        if directory.id not in self._with_folder:
            self._files.sync_directory(directory.path)
            self._with_folder.add(directory.id)
        pack.is_named = True

    def _fail(self, pack: OpenPack, error: OSError) -> None:
        """Give up the unsynced records. A rescan must not find them in the page cache."""
        pack.error = error
        self.retire(pack)
        if pack.file is not None:
            try:
                with closing(pack.file):
                    pack.file.truncate(pack.synced)
            except OSError as second:
                log.warning("The pack %s could not be truncated: %s", pack.id.hex(), second)
        pack.file = None

    def _limit_cache(self, queue: _Queue, pack: OpenPack) -> None:
        length = pack.size - pack.synced
        queue.cached.append((pack_path(pack.directory.path, pack.id), pack.synced, length))
        queue.cached_bytes += length
        while queue.cached_bytes > CACHED_BYTES_MAX // len(self._queues):
            path, offset, length = queue.cached.popleft()
            queue.cached_bytes -= length
            with suppress(OSError):  # only a hint, and the pack may have been removed
                self._files.uncache(path, offset, length)


def _error_of(run: Callable[[], None]) -> Exception | None:
    """Run a job, and return the error to raise to its writer alone.

    The traceback is dropped from the errors that a disk causes. It would keep the blocks of all
    jobs in a reference cycle.
    """
    try:
        run()
    except (OSError, NodeError) as error:
        error.__context__ = None
        return error.with_traceback(None)
    except Exception as error:
        return error
    return None


def _cut_back(file: File, size: int) -> bool:
    """Remove a partly written record, and return whether that succeeded."""
    try:
        file.truncate(size)
    except OSError:
        return False
    return True
