"""Memtable flushes, compaction and spare WAL files, on one paced background thread.

The thread sleeps between small steps, so that the event loop never waits long for the GIL. The
steps themselves are generators that use no clock. A flush has priority over a compaction, which is
suspended between two slices of steps. Nothing runs while no work is due. reclaimer.py decides when
SSTables are rewritten without their dead rows.

A job that fails on a full disk is retried with backoff. Each failing attempt writes until the disk
is full and then removes its output. Repeating that every second would wear out an SD card within
months.

A paced thread is used instead of a helper process, even where there is enough memory for one. In a
measurement at 3,500 small PUTs per second, with compaction running two thirds of the time, the
event loop's p99 was the same to within 0.1 ms with and without compaction. Apart from brief
moments, the number of runs stayed below the threshold at which compaction stops pausing. The thread
merges about 50,000 rows per second. Writers wait for it only at 11,000 durable PUTs per second,
three times what the S3 endpoint can accept. Below that rate a process would gain nothing, and it
would add an interpreter's memory and a second owner of the files.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import Callable, Coroutine, Generator, Iterator
from concurrent.futures import Executor
from dataclasses import dataclass, field, replace
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.core.disk.lsm.dead_rows import DeadRows
from garage_lite.core.disk.lsm.live_files import Entries, LiveFiles
from garage_lite.core.disk.lsm.memtables import Memtables
from garage_lite.core.disk.lsm.options import MetadataOptions
from garage_lite.core.disk.lsm.reclaimer import Reclaimer
from garage_lite.core.disk.lsm.sstable_files import (
    SSTABLE_PREFIX,
    ReadContext,
    SSTableFile,
    SSTableLimits,
    SSTableSet,
    write_sstable,
)
from garage_lite.core.disk.lsm.wal_writer import (
    NO_SPACE_ERRNOS,
    SPARES_WANTED,
    WalWriter,
    numbered_path,
)
from garage_lite.core.errors import DamagedRow, DiskFull, StorageFailed, Unavailable
from garage_lite.core.limits import MIB
from garage_lite.core.lsm.compaction import (
    SortedRun,
    after_merge_step,
    after_rewrite,
    choose,
    drops_since,
    output_bytes_max,
)
from garage_lite.core.lsm.manifest import SSTableEntry
from garage_lite.core.lsm.memtable import Batch
from garage_lite.core.lsm.merge import merge, reblock, without_deletions, without_ranges
from garage_lite.core.lsm.sstable import BLOCK_BYTES, BLOCK_ROWS, SSTableBuilder
from garage_lite.core.text.message import said

_log: Final = logging.getLogger(__name__)

DELAY_SECONDS_MIN: Final = 1.0
DELAY_SECONDS_MAX: Final = 3600.0


@dataclass(frozen=True, slots=True)
class _Attempt:
    retry_free_bytes: int
    """Free space at or above which the job is retried immediately."""
    retry_at: float
    failures: int


@dataclass(slots=True)
class DiskFullBackoff:
    """Retry state of the jobs that failed on a full disk, by job name. Times are in seconds, sizes
    in bytes."""

    _failed: dict[str, _Attempt] = field(default_factory=dict)

    def __contains__(self, job: str) -> bool:
        """Return whether the job's last attempt ran out of space."""
        return job in self._failed

    def may_try(self, job: str, free: int, now: float) -> bool:
        """Return whether free space has clearly grown since the last failure, or the delay has
        passed.

        The delay is needed because, for example, a quota can be raised without changing the
        reported free space.
        """
        last = self._failed.get(job)
        return last is None or free >= last.retry_free_bytes or now >= last.retry_at

    def failed(self, job: str, free: int, now: float) -> None:
        """Record that a job ran out of space. `free` is the free space when it began."""
        last = self._failed.get(job)
        failures = 1 if last is None else last.failures + 1
        delay = backoff(failures, DELAY_SECONDS_MIN, DELAY_SECONDS_MAX)
        self._failed[job] = _Attempt(free + free // 4 + MIB, now + delay, failures)

    def succeeded(self, job: str) -> None:
        self._failed.pop(job, None)


PAUSE_SECONDS: Final = 0.0002
"""Pause after each block. With it, the event loop's 99th percentile rises by less than 1 ms."""
_STEPS_PER_SLICE: Final = 64
_READS_PER_PAUSE: Final = 8
"""Blocks read between pauses within one step. A step can read many blocks if their rows are
deleted."""
_RETRY_SECONDS: Final = 1.0
"""Interval between checks of the free space on a full disk."""
_RUNS_BEHIND: Final = 12
"""Number of tier-0 runs above which compaction no longer pauses."""

_UNLIMITED: Final = SSTableLimits(1 << 62, 1 << 62)

_FLUSH: Final = "flush"
_SPARE: Final = "spare"
_MERGE: Final = "merge"


class _Stopped(Exception):
    """The store is closing. Unfinished output is garbage, which the next startup removes."""


@dataclass(frozen=True, slots=True)
class _WrittenSSTable:
    opened: SSTableFile | None
    entry: SSTableEntry | None
    exhausted: bool


class Compactor:
    """The background task that keeps the memtables, the WAL and the SSTables within bounds.

    `freeze` freezes the active memtable. `on_change` is called whenever the task makes progress.
    `on_failure` is called when the store must stop writing.
    """

    def __init__(
        self,
        live_files: LiveFiles,
        memtables: Memtables,
        log: WalWriter,
        pool: Executor,
        options: MetadataOptions,
        snapshots: str,
        freeze: Callable[[], None],
        on_change: Callable[[], None],
        on_failure: Callable[[str], None],
    ) -> None:
        self._live_files = live_files
        self._memtables = memtables
        self._wal = log
        self._pool = pool
        self._options = options
        self._freeze = freeze
        self._on_change = on_change
        self._on_failure = on_failure
        self._loop = asyncio.get_running_loop()
        self._work = asyncio.Event()
        self._stopping = False
        self._flushing = False
        self._backoff = DiskFullBackoff()
        kept = len(log.spares) + len(log.closed)
        self.spare_owed = 0 < kept <= SPARES_WANTED and self.free_bytes() < 2 * log.file_bytes
        """Whether a spare file was released so that deletions can continue, possibly before the
        last restart. The disk counts as full until the spare is replaced, because other writes
        would otherwise use up the freed space."""
        self.disk_full = self.spare_owed
        """Whether a lack of space prevents flushing the memtable or creating a WAL file."""
        self.refuses_data = False
        """Whether the store refuses new data in order to prevent that. See reserve.py."""
        self._was_short = False
        self._waiting = False
        self._reads = 0
        self.merging = 0
        """Number of rows in the runs being merged; 0 if no compaction is running."""
        self.written_bytes = 0
        """Bytes written to SSTables since startup."""
        self.error = ""
        """Reason why compaction has stopped until the store is reopened, or ""."""
        self.reclaimer = Reclaimer(
            self, live_files, memtables, options, snapshots, replayed_wal=bool(log.closed)
        )
        self._task = self._loop.create_task(self._run())

    def wake(self) -> None:
        """Make the task check for work."""
        self._work.set()

    @property
    def behind(self) -> bool:
        """Whether writers should wait for compaction to catch up."""
        sstables = self._live_files.manifest.sstables
        late = len(sstables) > 2 * _RUNS_BEHIND and sstables[2 * _RUNS_BEHIND].tier == 0
        return late and bool(self._mergeable())

    @property
    def is_full(self) -> bool:
        """Whether a spare WAL file may be given up for a rewrite."""
        return self.disk_full or self.refuses_data

    @property
    def stuck(self) -> bool:
        """Whether the compactor cannot make progress, so that waiting for it is pointless."""
        return bool(self.error) or _FLUSH in self._backoff

    def disable(self) -> None:
        """Begin no further job."""
        self._stopping = True
        self.reclaimer.stop(Unavailable("the metadata store is closed"))
        self._work.set()

    async def stop(self) -> None:
        self.disable()
        await self._task

    async def _run(self) -> None:
        while not self._stopping:
            self._work.clear()
            try:
                worked = await self._run_next_job()
            except _Stopped:
                return
            except Exception as error:
                if not isinstance(error, OSError):
                    _log.exception("the metadata store no longer accepts writes")
                worked = self._failed(error)
            if not worked:
                await self._work.wait()

    async def _run_next_job(self) -> bool:
        """Run the most urgent job, and return whether there was one."""
        due = self._memtables.frozen is not None
        in_vain = self._waiting and (not due or _FLUSH in self._backoff)
        if self._stopping or (in_vain and not self.reclaimer.due):
            return False
        few_spares = self._lacks_spares
        if due and self._may_attempt(_FLUSH):
            await self._attempt(_FLUSH, self._flush())
        elif few_spares and (self.spare_owed or not self.disk_full) and self._may_add_spare():
            await self._attempt(_SPARE, self._prepare_spare())
        elif self.reclaimer.due and not self._is_late():
            await self.reclaimer.run()
        elif runs := self._mergeable():
            await self._attempt(_MERGE, self._merge_unless_damaged(runs))
        elif few_spares and self._may_add_spare():
            await self._attempt(_SPARE, self._prepare_spare())
        else:
            self._set_disk_full(short=due or few_spares)
            return False
        self._on_change()
        return True

    async def _prepare_spare(self) -> None:
        await self._loop.run_in_executor(self._pool, self._wal.prepare_spare)
        self.spare_owed = False

    def _mergeable(self) -> list[SortedRun]:
        if self.error or not self._may_attempt(_MERGE):
            return []
        damaged = {n for n, sstable in self._live_files.opened.items() if sstable.damage}
        runs = choose(self._live_files.manifest.sstables, damaged, self._options.fan_in)
        size = sum([one.size for run in runs for one in run])
        # The margin is for parity files, and for the flushes that interrupt a merge.
        if self.is_full and size + size // 4 + self._wal.file_bytes // 4 > self.free_bytes():
            return []  # Half a merge would keep its inputs, in the room that deletions need.
        return runs

    def _is_late(self) -> bool:
        """Return whether so many flushes wait for a merge that it must precede any rewrite."""
        sstables = self._live_files.manifest.sstables
        late = len(sstables) > _RUNS_BEHIND and sstables[_RUNS_BEHIND].tier == 0
        return late and bool(self._mergeable())

    # --- disk space

    def _may_attempt(self, job: str) -> bool:
        """Return whether to attempt a job: its last attempt had enough space, or a retry is due."""
        short = self._backoff
        return job not in short or short.may_try(job, self.free_bytes(), self._loop.time())

    @property
    def _lacks_spares(self) -> bool:
        return self.spare_owed or len(self._wal.spares) < SPARES_WANTED

    def _may_add_spare(self) -> bool:
        """An only spare is never released, so it must not take the room that rewrites need."""
        if not self._wal.spares:
            size = self._wal.file_bytes
            stored = sum([entry.size for entry in self._live_files.manifest.sstables])
            if 0 <= self.free_bytes() - size < min(stored, size):
                return False
        return self._may_attempt(_SPARE)

    async def _attempt(self, job: str, work: Coroutine[None, None, None]) -> None:
        """Run a job, and postpone it if the disk is full. All other errors propagate."""
        free = self.free_bytes()
        try:
            await work
        except (OSError, DiskFull) as error:
            if isinstance(error, OSError) and error.errno not in NO_SPACE_ERRNOS:
                raise
            if job == _FLUSH and await self._release_spare():
                return  # retry the flush immediately
            self._backoff.failed(job, free, self._loop.time())
            if job != _MERGE:
                self._set_disk_full(short=True)
        else:
            self._backoff.succeeded(job)
            self.disk_full = self.disk_full and (job == _MERGE or self._lacks_spares)

    async def _release_spare(self) -> bool:
        given = await self._loop.run_in_executor(self._pool, self._wal.release_spare)
        self.spare_owed = self.spare_owed or given
        self.disk_full = self.disk_full or given
        return given

    def free_bytes(self) -> int:
        """Return the free space on the store's file system."""
        try:
            return self._live_files.files.free_bytes(self._live_files.directory)
        except OSError:
            return 0  # unknown, so only the backoff delay triggers the next attempt

    def _set_disk_full(self, *, short: bool) -> None:
        """Record whether the disk is full, and if so schedule another check."""
        if short and not self.disk_full:
            _log.error("the metadata disk is full")
        if short and not self._was_short:
            self.reclaimer.check_soon()
        self._was_short = short
        self.disk_full = short
        if short and not self._waiting:
            self._waiting = True
            self._loop.call_later(_RETRY_SECONDS, self._retry)
        self._on_change()

    def _retry(self) -> None:
        self._waiting = False
        self._work.set()

    def _failed(self, error: Exception) -> bool:
        self._stopping = True
        why = f"the metadata can't be written: {error!r}"
        self.reclaimer.stop(StorageFailed(why))
        self._on_failure(why)
        return False

    # --- jobs

    async def _flush(self) -> None:
        frozen = self._memtables.frozen
        assert frozen is not None
        self._flushing = True
        try:
            known = len(frozen.drops)
            rows = without_ranges(frozen.table.blocks(b"", None), tuple(frozen.drops))
            kept = without_deletions(rows, self._live_files.view.may_hold)
            batches = reblock(kept, BLOCK_ROWS, BLOCK_BYTES)
            run = next(self._live_files.numbers)
            made = await self.drive(self._write(batches, _UNLIMITED, run, 0))

            def edit(sstables: Entries) -> Entries:
                if made.entry is None:
                    return sstables
                return (replace(made.entry, drops=tuple(frozen.drops[known:])), *sstables)

            def then() -> None:
                self._wal.recycle(frozen.sequence)

            await self._live_files.change(edit, made.opened, frozen.sequence, then)
            self._memtables.frozen = None
        finally:
            self._flushing = False

    async def flush_now(self) -> bool:
        """Flush all rows that are durable now, and return whether there was space for that."""
        if self._memtables.frozen is not None:
            await self._attempt(_FLUSH, self._flush())
        if self._memtables.frozen is None and (len(self._memtables.active) or self._wal.closed):
            self._freeze()
            await self._attempt(_FLUSH, self._flush())
        while self._memtables.frozen is not None and _FLUSH not in self._backoff:
            await self._attempt(_FLUSH, self._flush())  # a spare file was released for it
        flushed = self._memtables.frozen is None
        self._on_change()
        return flushed

    async def rewrite(self, entry: SSTableEntry) -> bool:
        """Replace an SSTable by one without its dead rows. Return False if there is no space."""
        while True:
            try:
                await self._unless_damaged(self._rewrite(entry.number), entry.rows)
                break
            except OSError as error:
                if error.errno not in NO_SPACE_ERRNOS:
                    raise
                if not (self.is_full and await self._release_spare()):
                    return False
        self._backoff = DiskFullBackoff()  # The jobs that lacked space may have it now.
        if self.spare_owed and self.free_bytes() >= 3 * self._wal.file_bytes:
            await self._attempt(_SPARE, self._prepare_spare())
        while self._is_late():
            await self._attempt(_MERGE, self._merge_unless_damaged(self._mergeable()))
        self._on_change()
        return True

    async def _rewrite(self, number: int) -> None:
        (old,) = [entry for entry in self._live_files.manifest.sstables if entry.number == number]
        rows = DeadRows(self._live_files, old, self.pause_between_reads).live_rows()
        batches = reblock(rows, BLOCK_ROWS, BLOCK_BYTES)
        made = await self.drive(self._write(batches, _UNLIMITED, old.run, old.tier))
        await self._commit_merge(lambda now: after_rewrite(now, old, made.entry), made.opened)

    async def trim_spares(self) -> None:
        """Remove the spare WAL files that only a high write rate needs."""
        await self._loop.run_in_executor(self._pool, self._wal.trim_spares)

    async def _merge_unless_damaged(self, runs: list[SortedRun]) -> None:
        rows = sum([entry.rows for run in runs for entry in run])
        await self._unless_damaged(self._merge(runs), rows)

    async def _unless_damaged(self, work: Coroutine[None, None, None], rows: int) -> None:
        """Run a merge or a rewrite. A damaged input is left in place, and reads of it keep
        reporting the damage."""
        self.merging = rows
        try:
            if self.error:
                work.close()
            else:
                await work
        except DamagedRow:
            _log.error("damaged metadata: %s", "; ".join(self._live_files.damage()))
        except OSError as error:
            if error.errno in NO_SPACE_ERRNOS:
                raise
            self.error = said(t"compaction stopped: {error:message}")
            _log.error("%s", self.error)
            self.reclaimer.stop(StorageFailed(self.error))
        finally:
            self.merging = 0

    async def _merge(self, runs: list[SortedRun]) -> None:
        planned = [entry for run in runs for entry in run]
        inputs = {entry.number for entry in planned}
        run, tier = next(self._live_files.numbers), planned[-1].tier + 1
        batches = self._merged_rows(runs)
        size = output_bytes_max(self._live_files.manifest.sstables)
        options = self._options
        limits = SSTableLimits(options.sstable_rows_max, min(options.sstable_bytes_max, size))
        finished = False
        while not finished:
            made = await self.drive(self._write(batches, limits, run, tier))
            low = None if made.exhausted or made.entry is None else made.entry.last + b"\x00"
            finished = low is None

            def edit(
                sstables: Entries, made: _WrittenSSTable = made, low: bytes | None = low
            ) -> Entries:
                entry = made.entry
                if entry is not None:
                    entry = replace(entry, drops=drops_since(planned, sstables))
                return after_merge_step(sstables, inputs, entry, run, low)

            await self._commit_merge(edit, made.opened)

    async def _commit_merge(
        self, edit: Callable[[Entries], Entries], opened: SSTableFile | None
    ) -> None:
        try:
            await self._live_files.change(edit, opened, 0, lambda: None)
        except OSError as error:
            if error.errno in NO_SPACE_ERRNOS:
                raise
            raise RuntimeError(f"the manifest can't be written: {error}") from error
        self._on_change()

    def _merged_rows(self, runs: list[SortedRun]) -> Iterator[Batch]:
        """Return the merged rows of the runs, in blocks.

        Only the source iterators refer to the SSTables, so each can be freed once it has been
        consumed.
        """
        live_files = self._live_files
        sstables = live_files.manifest.sstables
        below = sstables[sstables.index(runs[-1][-1]) + 1 :]
        older = SSTableSet(below, live_files.opened, live_files.suffix_bytes)
        planned = [entry for run in runs for entry in run]
        access = ReadContext(on_read=self.pause_between_reads)
        sources = SSTableSet(planned, live_files.opened, live_files.suffix_bytes).sources(
            b"", None, access
        )
        return reblock(without_deletions(merge(sources), older.may_hold), BLOCK_ROWS, BLOCK_BYTES)

    def _write(
        self, batches: Iterator[Batch], limits: SSTableLimits, run: int, tier: int
    ) -> Generator[None, None, _WrittenSSTable]:
        """Write one SSTable with its parity, and make both durable. Raises OSError, DamagedRow."""
        live_files = self._live_files
        number = next(live_files.numbers)
        builder = SSTableBuilder(number, live_files.suffix_bytes)
        try:
            made = yield from write_sstable(
                live_files.files, live_files.directory, builder, number, batches, limits
            )
        except DamagedRow:
            self._discard(number)
            raise
        except OSError as error:
            if error.errno in NO_SPACE_ERRNOS:
                self._discard(number)
            raise
        if not made:
            return _WrittenSSTable(None, None, exhausted=True)
        opened = SSTableFile(
            live_files.files, live_files.directory, number, builder.size, live_files.filter_room()
        )
        try:
            yield from opened.add_parity()  # which reads the whole file back and verifies it
        except DamagedRow as error:
            raise OSError(errno.EIO, f"the newly written {opened.path} can't be read") from error
        if opened.damage:
            raise OSError(errno.EIO, f"a newly written segment can't be read: {opened.damage}")
        live_files.files.sync_directory(live_files.directory)
        entry = SSTableEntry(
            number, run, tier, builder.rows, builder.size, builder.first, builder.last
        )
        self.written_bytes += builder.size
        exhausted = builder.rows < limits.rows and builder.size < limits.bytes
        return _WrittenSSTable(opened, entry, exhausted)

    def _discard(self, number: int) -> None:
        path = numbered_path(self._live_files.directory, SSTABLE_PREFIX, number)
        if self._live_files.files.exists(path):
            self._live_files.files.remove(path)

    # --- pacing

    async def drive[T](self, steps: Generator[None, None, T]) -> T:
        """Run the steps on the background thread, one slice at a time. A due flush runs between
        slices."""
        while True:
            done = await self._loop.run_in_executor(self._pool, self._slice, steps)
            if done:
                return done[0]
            if self._stopping:
                raise _Stopped
            if (
                self._memtables.frozen is not None
                and not self._flushing
                and self._may_attempt(_FLUSH)
            ):
                await self._attempt(_FLUSH, self._flush())
                self._on_change()

    def _slice[T](self, steps: Generator[None, None, T]) -> tuple[T] | None:
        for _ in range(_STEPS_PER_SLICE):
            try:
                next(steps)
            except StopIteration as end:
                return (end.value,)
            self.pause()
        return None

    def pause(self) -> None:
        """Let the event loop run. Called on the background thread between two steps."""
        self._reads = 0
        if self._options.pause is not None and not self._should_skip_pause():
            self._options.pause(PAUSE_SECONDS)

    def pause_between_reads(self) -> None:
        """Count a block read on the background thread, and pause after every few."""
        self._reads += 1
        if self._reads >= _READS_PER_PAUSE:
            self.pause()

    def _should_skip_pause(self) -> bool:
        sstables = self._live_files.manifest.sstables
        late = len(sstables) > _RUNS_BEHIND and sstables[_RUNS_BEHIND].tier == 0
        return late or self._memtables.active.bytes > self._options.memtable_bytes
