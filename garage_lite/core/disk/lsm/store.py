"""The metadata store of one node: a durable key-value LSM tree with bounded memory use.

Keys and values are opaque bytes. All that the store knows of tables is how many trailing key bytes
each table's bloom filter omits. The file formats and compaction planning are in `core/lsm`; this
package adds the file I/O.

The store has two views. Readers see only durable rows. Writers (`latest`) also see the records that
are queued for the WAL, so a decision based on one record can be written in a later one. Records
become durable in commit order, so the later record cannot survive a crash without the one it
depends on.

A `RowObserver` is notified of changed rows at the moment when they become visible to readers.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import itertools
import logging
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from typing import Final, cast

from garage_lite.core.disk.fs.causes import describe
from garage_lite.core.disk.lsm.compactor import Compactor
from garage_lite.core.disk.lsm.live_files import LiveFiles
from garage_lite.core.disk.lsm.loop_reads import LoopReads
from garage_lite.core.disk.lsm.memtables import Memtables
from garage_lite.core.disk.lsm.options import CompactionReport, MetadataOptions, MetadataStatus
from garage_lite.core.disk.lsm.records import PendingRecord, RowObserver, notify, overlay_of
from garage_lite.core.disk.lsm.recovery import SNAPSHOTS, Recovered, recover
from garage_lite.core.disk.lsm.reserve import Admission, Reserve
from garage_lite.core.disk.lsm.scrubber import Listener, Scrubber
from garage_lite.core.disk.lsm.snapshot import DamagedLog, WalPart, prune_snapshots, take_snapshot
from garage_lite.core.disk.lsm.sstable_files import ABSENT, ReadContext, min_bound
from garage_lite.core.disk.lsm.stalls import StallWatch
from garage_lite.core.disk.lsm.stats import CommitTimes, RowEstimate
from garage_lite.core.disk.lsm.wal_writer import WalWriter
from garage_lite.core.errors import (
    DamagedRow,
    DataDirError,
    DiskFull,
    DiskNotResponding,
    NodeError,
    StorageFailed,
    Unavailable,
)
from garage_lite.core.executor import ThreadPool
from garage_lite.core.limits import (
    COMMIT_QUEUE_BYTES_MAX,
    SNAPSHOT_LOG_ROW_BYTES,
    TRANSACTION_BYTES_MAX,
)
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.lsm.manifest import FORMAT, Range
from garage_lite.core.lsm.memtable import ROW_OVERHEAD_BYTES, Batch
from garage_lite.core.lsm.merge import in_ranges, live_rows, merge
from garage_lite.core.lsm.overlay import Overlay
from garage_lite.core.lsm.parity import parity_bytes
from garage_lite.core.lsm.wal import DROP, HEADER_BYTES, PAGE_BYTES, ROWS, pack_rows
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.text.message import said, with_code

_log: Final = logging.getLogger(__name__)


__all__ = ["MetadataOptions", "MetadataStatus", "MetadataStore"]


Row = tuple[bytes, bytes | None]
_SNAPSHOT_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,99}")
_READ_ONLY: Final = with_code(
    "the node started with its metadata on a read-only file system", "metadata.read_only"
)
RECORD_SEQUENCE_SECONDS: Final = 0.25
"""Delay after a write until its loss can be detected even if the process then crashes."""


def _wal_writer(
    files: Files, directory: str, options: MetadataOptions, numbers: Iterator[int], found: Recovered
) -> WalWriter:
    wal = WalWriter(
        files,
        directory,
        file_bytes=options.log_file_bytes,
        durable=options.fsync,
        numbers=numbers,
        next_sequence=found.sequence + 1,
        recorded=found.recorded,
    )
    wal.closed.extend(found.closed)
    wal.spares.extend(found.spares)
    wal.damaged.update(found.damaged)
    wal.quarantined.extend(found.quarantined)
    return wal


class MetadataStore:
    """The node's LSM key-value store. All methods must be called on the event loop's thread."""

    def __init__(
        self,
        files: Files,
        directory: str,
        clock: Clock,
        options: MetadataOptions,
        found: Recovered,
    ) -> None:
        self.observer: RowObserver | None = None
        self.listing_observer: RowObserver | None = None
        self.usage_observer: RowObserver | None = None
        self.has_unaccepted_loss: Callable[[], bool] = lambda: True
        self._loop = asyncio.get_running_loop()
        self._recording: asyncio.TimerHandle | None = None
        self._files, self._directory = files, directory
        self._snapshots = options.snapshots_directory or f"{directory}/{SNAPSHOTS}"
        self._clock = clock
        self._options = options
        self._sequence = found.sequence
        self.opened_at: Final = found.sequence  # sequence number of the newest recovered record
        self._memtables = Memtables(found.memtable)
        self._queued = Overlay(options.suffix_bytes)
        self._writing = Overlay(options.suffix_bytes)
        self._waiting: list[PendingRecord] = []
        self._in_wal: list[PendingRecord] = []  # the records that are being written
        self._waiting_bytes = 0
        self.busy = False  # whether any record is queued for the WAL or being written
        self.is_read_only = found.is_read_only
        self._failed = _READ_ONLY if found.is_read_only else ""
        self._closed = False
        self._waiters: list[asyncio.Future[None]] = []
        self._stalls = StallWatch(options.disk, self._give_up)
        self.commits = CommitTimes()
        self._access = ReadContext(
            ByteCache(options.block_cache_bytes), ByteCache(options.index_cache_bytes)
        )
        numbers = itertools.count(found.next_number)
        self._wal = _wal_writer(files, directory, options, numbers, found)
        self._writer = ThreadPool(1, "metadata-log")
        self._pool = ThreadPool(1, "metadata-background")
        self._live_files = LiveFiles(
            files,
            directory,
            found.manifest,
            found.written,
            found.opened,
            options.suffix_bytes,
            numbers,
            self._pool,
        )
        self._estimate = RowEstimate(self._memtables, self._live_files, self._access)
        self._compactor = Compactor(
            self._live_files,
            self._memtables,
            self._wal,
            self._pool,
            options,
            self._snapshots,
            lambda: self._memtables.freeze(self._sequence),
            self._on_compactor_progress,
            self._stop_writing,
        )
        self.admission = Admission(
            self._compactor, self._wal, self._memtables, self._live_files, options
        )
        pause = self._compactor.pause
        self._scrubber = Scrubber(self._live_files, self._pool, pause, found.repaired)
        self._after_replay(found)

    def _after_replay(self, found: Recovered) -> None:
        if found.is_read_only:
            self._compactor.disable()
            return
        suffix_bytes = self._options.suffix_bytes
        replayed = sorted(key for key in found.memtable.rows if suffix_bytes.get(key[0]))
        self._memtables.remove_needless_deletions(replayed, self._is_in_sstables)
        if found.written is not None and found.written.damage != found.manifest.damage:
            self._memtables.freeze(self._sequence)  # the flush records the damage in the manifest
            self._compactor.wake()
        self._freeze_if_due()

    @classmethod
    async def open(
        cls,
        files: Files,
        directory: str,
        clock: Clock,
        entropy: Entropy,
        options: MetadataOptions | None = None,
    ) -> MetadataStore:
        """Open the store in `directory`, creating it if it does not exist.

        Damage that leaves the rest readable does not prevent opening; `status().damage` reports it.
        Raises DataDirError if the directory is not a metadata store or has a newer format, and
        StorageFailed if it cannot be read.
        """
        chosen = options or MetadataOptions()
        new_id = entropy.token(16)
        if chosen.disk is not None and chosen.pause is not None:
            files = cast(Files, LoopReads(files, chosen.disk))
        found = await asyncio.get_running_loop().run_in_executor(
            None,
            lambda: recover(
                files, directory, new_id, chosen.log_file_bytes, chosen.may_be_read_only
            ),
        )
        store = cls(files, directory, clock, chosen, found)
        for line in store.status().damage:
            _log.error("damaged metadata: %s", line)
        return store

    # --- reading

    def get(self, key: bytes, *, latest: bool = False) -> bytes | None:
        """Return the value of a row, or None. Raises DamagedRow if damage makes the value
        unknown."""
        if latest:
            for overlay in (self._queued, self._writing):
                if key in overlay.rows or (overlay.drops and in_ranges(key, overlay.drops)):
                    return overlay.rows.get(key)
        value = self._memtables.get(key)
        if value is ABSENT:
            value = self._live_files.view.get(key, self._access)
        return None if value is ABSENT else value

    def with_prefix(
        self, prefix: bytes, most: int | None = None, *, latest: bool = False
    ) -> list[tuple[bytes, bytes]]:
        """Return the rows whose key, without its table's suffix, equals `prefix`, in ascending
        order.

        With `most`, only that many rows are returned and reading stops there. Without it, all rows
        are returned, which is meant for small groups. Raises DamagedRow.
        """
        bound = most
        changing = latest and (self._queued.touches(prefix) or self._writing.touches(prefix))
        if changing and bound is not None:
            bound += len(self._queued.lay_over(prefix, self._writing.lay_over(prefix, {})))
        rows: dict[bytes, bytes | None] = {}
        known = self._live_files.view.with_prefix(prefix, self._access, rows, bound)
        # One more, because a memtable usually has the deletion of the last flushed version.
        known = min_bound(known, self._memtables.with_prefix(prefix, rows, bound and bound + 1))
        if changing:
            rows = self._queued.lay_over(prefix, self._writing.lay_over(prefix, rows))
        if known is None and not rows:
            return []
        length = len(prefix) + self._options.suffix_bytes.get(prefix[0], 0)
        live = [(k, v) for k, v in sorted(rows.items()) if v is not None and len(k) == length]
        if known is None:
            return live[:most]
        live = [(key, value) for key, value in live if key <= known]
        if most is not None and len(live) < most:  # deletion markers used up part of the limit
            return self._first_rows(prefix, length, most, latest)
        return live[:most]

    def _first_rows(
        self, prefix: bytes, length: int, most: int, latest: bool
    ) -> list[tuple[bytes, bytes]]:
        found: list[tuple[bytes, bytes]] = []
        end = prefix + b"\xff" * (length - len(prefix) + 1)
        for keys, values in self.scan(prefix, end, latest=latest):
            found += [(k, v) for k, v in zip(keys, values, strict=True) if len(k) == length]
            if len(found) >= most:
                break
        return found[:most]

    def scan(
        self, start: bytes, end: bytes, *, latest: bool = False
    ) -> Iterator[tuple[list[bytes], list[bytes]]]:
        """Iterate over the rows with start <= key < end, ascending, in batches of up to a few
        hundred.

        The scan is lazy: a row that changes during the scan is returned with either its old or its
        new value. Every so many deletions yield an empty batch, so that the caller can let other
        tasks run. Raises DamagedRow on reaching a block that cannot be read.
        """
        if not latest and self.is_surely_empty(start, end):
            return iter(())  # common on a new node, where many empty partitions are scanned
        older = self._live_files.view.sources(start, end, self._access)
        sources = [*self._memtables.sources(start, end), *older]
        if latest:
            for overlay in (self._writing, self._queued):
                sources = overlay.prepend_to(sources, start, end)
        return live_rows(sources)

    def scan_with_deletions(self, start: bytes, end: bytes) -> Iterator[Batch]:
        """Iterate like `scan`, but include as None the deletions that are still stored."""
        older = self._live_files.view.sources(start, end, self._access)
        return merge([*self._memtables.sources(start, end), *older])

    def is_surely_empty(self, start: bytes, end: bytes) -> bool:
        """Return whether readers certainly see no row with start <= key < end, without disk I/O."""
        if self._memtables.any_within(start, end):
            return False
        return not self._live_files.view.sources(start, end, self._access)

    # --- writing

    def commit(
        self,
        rows: Sequence[Row],
        *,
        reserve: Reserve = Reserve.NONE,
        then: Callable[[], None] | None = None,
    ) -> asyncio.Future[None]:
        """Write the rows as one atomic record. A value of None deletes the row.

        The rows are in the writers' view on return. The future resolves once they are durable and
        in the readers' view. It can fail with StorageFailed or DiskFull, after which the rows are
        in neither view; after StorageFailed they may reappear when the store is reopened. After
        DiskNotResponding they may still become durable; see `stalls.py`. Cancelling the future does
        not withdraw the write.

        `then` is called once the rows are durable, before the waiting caller resumes. `reserve`
        is the reserved space that the record may use on a full disk.

        Raises DiskFull, Unavailable, or ValueError if the record exceeds TRANSACTION_BYTES_MAX.
        """
        payload = self._admit(rows, reserve)
        self._queued.add(rows)
        return self._enqueue(payload, ROWS, rows, [], then)

    def _admit(self, rows: Sequence[Row], reserve: Reserve) -> bytes:
        if self._closed or self._failed:
            raise Unavailable(self._failed or "the metadata store is closed")
        self._stalls.check()
        payload = pack_rows(rows)
        if len(payload) > min(TRANSACTION_BYTES_MAX, self._wal.record_bytes_max):
            raise ValueError(f"a transaction of {len(payload)} bytes is too big")
        self.admit(len(payload) + ROW_OVERHEAD_BYTES * len(rows), reserve)
        return payload

    def admit(self, size: int, reserve: Reserve) -> None:
        """Account for a record of `size` bytes, as `commit` does. Raises DiskFull."""
        queued = self._waiting_bytes
        needed = queued + size + PAGE_BYTES * (len(self._waiting) + 2)
        try:
            self.admission.admit(size, queued, needed, reserve)
        except DiskFull:
            self._flush_if_in_the_way()
            raise

    def accepts_data(self, block_bytes: int = 0) -> bool:
        """Return whether there is room for new rows, also beside a new block of `block_bytes`."""
        accepts = self.admission.accepts_data(block_bytes)
        if not accepts:
            self._flush_if_in_the_way()
        return accepts

    def _flush_if_in_the_way(self) -> None:
        if self._memtables.frozen is None and self.admission.flush_makes_room:
            self._memtables.freeze(self._sequence)
            self._compactor.wake()

    def _enqueue(
        self,
        payload: bytes,
        kind: int,
        rows: Sequence[Row],
        drops: list[Range],
        then: Callable[[], None] | None = None,
    ) -> asyncio.Future[None]:
        future: asyncio.Future[None] = self._loop.create_future()
        self._waiting.append(PendingRecord(payload, kind, rows, drops, future, then))
        self._waiting_bytes += len(payload) + HEADER_BYTES
        if not self.busy:
            self.busy = True
            self._loop.call_soon(self._start_writing)
        return future

    async def room(self) -> None:
        """Apply backpressure: wait while the WAL queue, a flush or compaction is too far behind.

        Callers await this before they start a write. On a full disk it also waits for a compaction
        if many rows have been deleted, and then raises its errors except DiskFull.
        """
        if self.admission.needs_compaction:
            await self._stalls.in_time(self.admission.compact())
        while self._crowded():
            self._stalls.check()
            await self._progress()

    def _progress(self) -> asyncio.Future[None]:
        """Return a future for the next progress of the WAL or the compactor, or for a stall."""
        self._waiters.append(self._loop.create_future())
        self._stalls.watch(self._is_awaited)
        return self._waiters[-1]

    def _is_awaited(self) -> bool:
        return self.busy or bool(self._waiters)

    def _give_up(self, error: DiskNotResponding) -> None:
        self._stalls.has_abandoned = bool(self._in_wal)
        for waiting in self._in_wal:
            if not waiting.future.done():
                waiting.future.set_exception(error)
        self._fail_records([], error)
        self._wake()

    def once_settled(self, keys: Iterable[bytes], then: Callable[[], None]) -> None:
        """Call `then` now, or later if a record that has failed may still write one of the keys."""
        if self._stalls.has_abandoned and any(key in self._writing.rows for key in keys):
            self._stalls.on_settled.append(then)
        else:
            then()

    def _crowded(self) -> bool:
        if self._failed or self._closed:
            return False
        if self._waiting_bytes > COMMIT_QUEUE_BYTES_MAX:
            return True
        if self._compactor.stuck:
            return False
        full = self._memtables.active.bytes > self._options.memtable_bytes or (
            self._compactor.disk_full and not self._wal.spares
        )
        return (full and self._memtables.frozen is not None) or self._compactor.behind

    def _start_writing(self) -> None:
        batch, self._waiting = self._waiting, []
        self._writing, self._queued = self._queued, Overlay(self._options.suffix_bytes)
        entries = [(w.payload, w.kind) for w in batch]
        begun, self._in_wal = self._clock.monotonic_us(), batch
        self._stalls.watch(self._is_awaited)
        job = self._loop.run_in_executor(self._writer, self._wal.write, entries)
        job.add_done_callback(lambda done: self._written(batch, begun, done))

    def _written(self, batch: list[PendingRecord], begun: int, job: asyncio.Future[int]) -> None:
        """Handle a finished WAL write: the records written are durable and become visible to
        readers."""
        error, self._in_wal = job.exception(), []
        self._stalls.settle()
        if error is not None:
            failure = said(t"the metadata log can't be written: {error:message}")
            self._stop_writing(failure, batch, error)
            return
        done = job.result()
        self.commits.written(self._clock.monotonic_us() - begun, len(batch))
        self._sequence += done
        if done < len(batch):
            self._fail_records(batch[done:], DiskFull())
            batch = batch[:done]
            self._writing = overlay_of(batch, self._options.suffix_bytes)
        for observer in (self.observer, self.listing_observer, self.usage_observer):
            if observer is not None:
                notify(observer, self._writing, self.get)
        for dropped in self._writing.drops:
            self._memtables.drop(dropped)
            self._live_files.drop(dropped)
            self._compactor.reclaimer.check_soon()
        self._compactor.reclaimer.record_writes(len(self._writing.rows))
        size = sum([len(w.payload) + ROW_OVERHEAD_BYTES * len(w.rows) for w in batch])
        self._memtables.active.update(self._writing.rows, size)
        if self._writing.deleted:
            self._memtables.remove_needless_deletions(self._writing.deleted, self._is_in_sstables)
        self._writing = Overlay(self._options.suffix_bytes)
        self._waiting_bytes -= sum([len(w.payload) + HEADER_BYTES for w in batch])
        self.busy = bool(self._waiting)
        if self.busy:
            self._start_writing()
        for waiting in batch:
            waiting.complete()
        if self._recording is None:
            self._recording = self._loop.call_later(RECORD_SEQUENCE_SECONDS, self._record_sequence)
        self._freeze_if_due()
        self._wake()

    def _record_sequence(self) -> None:
        self._recording = None
        if not self._closed:
            self._loop.run_in_executor(self._writer, self._wal.record_sequence)

    def _is_in_sstables(self, key: bytes) -> bool:
        """Return whether an SSTable has a row or a deletion with this key, or that is unknown."""
        try:
            return self._live_files.view.get(key, self._access) is not ABSENT
        except DamagedRow, DiskNotResponding:
            return True

    def _fail_records(self, batch: list[PendingRecord], error: NodeError) -> None:
        """Fail `batch` and every record queued after it, since those may depend on its rows."""
        refused = batch + self._waiting
        self._waiting = []
        self._queued = Overlay(self._options.suffix_bytes)
        for waiting in refused:
            self._waiting_bytes -= len(waiting.payload) + HEADER_BYTES
            if not waiting.future.done():
                waiting.future.set_exception(error)

    def _stop_writing(
        self, why: str, batch: Sequence[PendingRecord] = (), cause: BaseException | None = None
    ) -> None:
        """Reject all further writes. Reads continue to work."""
        self._failed = why
        if batch or not self.busy:
            self._writing = Overlay(self._options.suffix_bytes)
            self.busy = False
            failure = StorageFailed(why)
            failure.__cause__ = cause
            self._fail_records(list(batch), failure)
        self._wake()

    def _freeze_if_due(self) -> None:
        due = (
            self._memtables.active.bytes >= self._options.memtable_bytes
            or len(self._wal.closed) >= self._options.log_files_max
            or bool(self._wal.damaged)  # retire damaged WAL files, so no snapshot copies them
            # closed WAL files are reusable space
            or bool(self._compactor.disk_full and self._wal.closed)
        )
        if due and self._memtables.frozen is None:
            self._memtables.freeze(self._sequence)
        if due or len(self._wal.spares) < 2:
            self._compactor.wake()

    def _on_compactor_progress(self) -> None:
        """React to progress of the compactor: freeze the memtable if due and wake blocked
        writers."""
        self._freeze_if_due()
        self._wake()

    def _wake(self) -> None:
        waiters, self._waiters = self._waiters, []
        for future in waiters:
            if not future.done():
                future.set_result(None)

    # --- store-wide operations

    def drop_range(self, start: bytes, end: bytes) -> asyncio.Future[None]:
        """Delete all previously committed rows with start <= key < end, using one small record.

        As with `commit`, the deletion is in the writers' view at once and the future resolves when
        it is durable. The errors are also the same.
        """
        payload = self._admit([(start, end)], Reserve.DELETION)
        self._queued.drop(start, end)
        return self._enqueue(payload, DROP, (), [(start, end)])

    def drop_partition(self, table: int, partition: int) -> asyncio.Future[None]:
        """Delete all rows of a table in one partition. Table and partition are the first two key
        bytes."""
        prefix = table << 8 | partition
        return self.drop_range(prefix.to_bytes(2, "big"), (prefix + 1).to_bytes(2, "big"))

    async def flush(self) -> None:
        """Write everything that is durable now to SSTables."""
        await self.commit([], reserve=Reserve.DELETION)
        while (
            self._memtables.frozen is not None or len(self._memtables.active) or self._wal.damaged
        ):
            await self._flush_step()

    async def _flush_above(self, size: int) -> None:
        """Unlike `flush`, this does not follow the rows that are written meanwhile."""
        first = self._memtables.active
        while (frozen := self._memtables.frozen) is not None or first.bytes > size:
            if first is not self._memtables.active and first is not (frozen and frozen.table):
                return
            await self._flush_step()

    async def _flush_step(self) -> None:
        if self._failed:
            raise StorageFailed(self._failed)
        if self._compactor.disk_full:
            raise DiskFull
        self._stalls.check()
        if self._memtables.frozen is None:
            self._memtables.freeze(self._sequence)
        self._compactor.wake()
        await self._progress()

    async def compact(self) -> CompactionReport:
        """Remove all dead rows that are durable now from the disk, except in damaged SSTables.

        Reads and writes continue meanwhile. Raises DiskFull, StorageFailed or Unavailable.
        """
        if self._closed or self._failed:
            raise Unavailable(self._failed or "the metadata store is closed")
        return await self._stalls.in_time(self._compact())

    async def _compact(self) -> CompactionReport:
        try:
            before, _ = await self._live_files.disk_usage()
            await self._compactor.reclaimer.compact()
            after, wal_bytes = await self._live_files.disk_usage()
        except OSError as error:
            failure = said(t"the metadata directory can't be read: {error:message}")
            raise StorageFailed(failure) from error
        kept = await self._live_files.kept_by_snapshots(self._snapshots)
        only_there = [size for n, size in kept.items() if n not in self._live_files.opened]
        return CompactionReport(before, after, wal_bytes, sum(only_there))

    def reclaim_early_if(self, is_near_limit: Callable[[], bool]) -> None:
        """Free dead rows as eagerly as on a nearly full disk whenever `is_near_limit()` is true."""
        self._compactor.reclaimer.is_near_limit = is_near_limit

    async def forget_damage(self) -> None:
        """Clear the recorded WAL damage. The newest quarantined WAL files are still kept.

        Call this once the lost rows have been recovered or given up. Damaged SSTables are still
        reported for as long as they exist. Raises StorageFailed, DiskFull, Unavailable.
        """
        await self.flush()
        try:
            await self._live_files.forget_damage(self._wal.trim_quarantined)
        except OSError as error:
            self._stop_writing(said(t"the metadata can't be written: {error:message}"))
            raise StorageFailed(self._failed) from error

    async def scrub(self, *, paced: bool = True) -> bool:
        """Verify the store's files as they are on disk, and repair what redundancy allows.

        Return whether all are sound now. `status` reports the repairs and the remaining damage.
        """
        return await self._scrubber.check_all(paced=paced)

    async def verify(self, names: Collection[str]) -> None:
        """Like `scrub`, for the SSTables with these file names that still exist."""
        await self._scrubber.check_named(names)

    async def report_repairs_to(self, listener: Listener) -> None:
        """Pass `listener` a description of each repair, beginning with those since startup."""
        await self._scrubber.report_to(listener)

    @property
    def format(self) -> int:
        """The data format that the durable manifest records."""
        return self._live_files.manifest.format

    async def raise_format(self) -> None:
        """Durably record the newest data format.

        Raises Unavailable or StorageFailed, after which the call may be repeated.
        """
        if self._closed or self._failed:
            raise Unavailable(self._failed or "the metadata store is closed")
        try:
            await self._live_files.set_format(FORMAT)
        except OSError as error:
            failure = said(t"the metadata manifest can't be written: {error:message}")
            raise StorageFailed(failure) from error

    async def verify_for_snapshot(self) -> bool:
        """Like `scrub`, without pauses. Raises DiskNotResponding."""
        return await self._stalls.in_time(self.scrub(paced=False))

    async def snapshot(
        self, name: str, parent: str | None = None, *, for_backup: bool = False
    ) -> str:
        """Create the snapshot `name` of everything that is durable now, and return its directory.

        The directory is in `parent`, or else with the other snapshots, and can be opened as a
        store. The files are verified first, so that damage is known before older snapshots are
        pruned. With `for_backup`, the caller has done that, and few rows are left in the log, which
        a reader must keep in memory. Raises DataDirError (about the name), DiskFull, StorageFailed.
        """
        path = f"{parent or self._snapshots}/{name}"
        if not _SNAPSHOT_NAME.fullmatch(name):
            raise DataDirError(
                f"a snapshot can't be named {name!r}: use only letters, digits, dots, underscores "
                "and hyphens"
            )
        return await self._stalls.in_time(self._snapshot(path, for_backup))

    async def _snapshot(self, path: str, for_backup: bool) -> str:
        if not for_backup:
            await self.scrub(paced=False)
        else:
            with contextlib.suppress(DiskFull, StorageFailed):  # the log then has the rows
                await self._flush_above(SNAPSHOT_LOG_ROW_BYTES)
        try:
            await self._take_snapshot(path)
        except DamagedLog as damage:
            # The records are still in memory, so a flush replaces them. A log that was found
            # damaged at startup has been reported as a loss.
            is_known = bool(self._wal.damaged or self.recorded_damage)
            await self._loop.run_in_executor(self._writer, self._wal.abandon_file)
            await self.flush()
            if not is_known:
                await self._scrubber.report(f"{damage.message}, and was written again from memory")
            await self._take_snapshot(path)
        return path

    async def _take_snapshot(self, path: str) -> None:
        if not self._failed:
            await self.commit([], reserve=Reserve.DELETION)
        async with self._live_files.lock:
            use, length = self._wal.position
            closed = [done for done, _ in self._wal.closed]
            log = [WalPart(done, None) for done in closed]
            if use and use not in closed:
                log.append(WalPart(use, length))
            contents = self._live_files.manifest, log, self._sequence
            try:
                await self._loop.run_in_executor(
                    self._pool, take_snapshot, self._files, self._directory, path, *contents
                )
            except OSError as error:
                if error.errno in (errno.ENOSPC, errno.EDQUOT):
                    raise DiskFull from error
                why = await self._loop.run_in_executor(self._pool, describe, error, path)
                failure = said(t"the snapshot could not be made: {why:message}")
                raise StorageFailed(failure) from error

    async def prune_snapshots(self, keep: int, like: str = "*", newest: str = "") -> None:
        """Remove the snapshots whose names match the pattern `like`, except the last `keep` in name
        order. Names after `newest` count as the first. Raises OSError.

        After damage or a loss, the first `keep` stay too, because they may hold what is missing.
        """
        keep_oldest = bool(self._live_files.damage()) or self.has_unaccepted_loss()
        prune = partial(prune_snapshots, self._files, self._snapshots, keep, like, newest=newest)
        async with self._live_files.lock:
            await self._loop.run_in_executor(self._pool, partial(prune, keep_oldest=keep_oldest))

    @property
    def position(self) -> tuple[bytes, int]:
        """The store's id and the sequence number of its newest durable record."""
        return self._live_files.manifest.store_id, self._sequence

    @property
    def recorded_damage(self) -> tuple[str, ...]:
        """The part of `status().damage` that describes rows that are gone, without disk I/O."""
        return self._live_files.manifest.damage

    @property
    def sstable_damage(self) -> tuple[str, ...]:
        """The part of `status().damage` that describes rows whose reads fail."""
        return self._live_files.sstable_damage()

    def stored_bytes(self) -> int:
        """Return the size of the SSTables, their parity, and the rows that are not flushed yet."""
        frozen = self._memtables.frozen
        unflushed = self._memtables.active.bytes + (frozen.table.bytes if frozen else 0)
        return unflushed + self._live_files.stored_bytes

    def status(self) -> MetadataStatus:
        if self.admission.is_short:
            self.admission.accepts_data()  # There may be room again.
        sstables = self._live_files.manifest.sstables
        opened = self._live_files.opened
        protected = [s for s in sstables if opened[s.number].has_parity]
        return MetadataStatus(
            store_id=self._live_files.manifest.store_id,
            sequence=self._sequence,
            rows_by_table=self._estimate.by_table(),
            sstables=len(sstables),
            sstable_bytes=sum([s.size for s in sstables]),
            log_bytes=self._wal.file_bytes * (len(self._wal.closed) + 1),
            sync_p50_us=self.commits.percentile_us(50),
            sync_p99_us=self.commits.percentile_us(99),
            records_per_batch=self.commits.records_per_write,
            merging_rows=self._compactor.merging,
            compacted_bytes=self._compactor.written_bytes,
            memtable_bytes=self._memtables.active.bytes,
            disk_full=self._compactor.is_full,
            damage=self._live_files.damage(),
            quarantined=tuple(self._wal.quarantined),
            failed=self._failed,
            compaction_error=self._compactor.error,
            repaired=tuple(self._scrubber.repaired),
            repairs=self._scrubber.repairs,
            parity_bytes=sum([parity_bytes(s.size) for s in protected]),
            sstables_without_parity=len(sstables) - len(protected),
        )

    @property
    def failure(self) -> str:
        """Why the store takes no writes until it is opened again, or ""."""
        return self._failed

    async def is_alive(self) -> None:
        """Return once the WAL writer thread has finished all previously submitted work, or waits
        for the disk. A restart would not help then, and would end the console and the alerts."""
        await self._stalls.ping(self._writer)

    async def close(self) -> None:
        """Wait for pending writes, then close the files. Further writes are rejected."""
        if self._closed:
            return
        self._closed = True
        while self.busy:
            self._waiters.append(self._loop.create_future())
            await self._waiters[-1]
        self._stalls.close()
        if self._recording is not None:
            self._recording.cancel()
        await self._compactor.stop()
        await self._scrubber.stop()
        try:
            await self._loop.run_in_executor(self._writer, self._wal.close)
        except OSError as error:  # every acknowledged write is already durable
            _log.error("the metadata log could not be closed: %s", error)
        self._writer.shutdown()
        self._pool.shutdown()
        self._live_files.close()
