"""The metadata engine of one node: rows by key, durable, in bounded memory.

It knows keys and values as bytes and nothing of tables, except how many last bytes of a key each
table's bloom filter leaves out. Formats and plans are in `core/metalog`; here they meet files.

Two views. Readers see durable rows only. Writers (`latest`) also see what is on its way to the
log, so that a decision made on it can go into a later record: records are durable in order, so
that record can't outlive the one it was decided on.

Records on their way to the metadata log, in the order they were committed.

Who must know of a change of rows in the very moment in which readers begin to see it.
"""

from __future__ import annotations

import asyncio
import errno
import itertools
import logging
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from garage_lite.core.disk.lsm.compactor import Background, BackgroundOptions
from garage_lite.core.disk.lsm.live_files import Tiers
from garage_lite.core.disk.lsm.memtables import Memory
from garage_lite.core.disk.lsm.options import MetadataOptions, MetadataStatus
from garage_lite.core.disk.lsm.recovery import SNAPSHOTS, Recovered, recover
from garage_lite.core.disk.lsm.snapshot import LogPart, prune_snapshots, take_snapshot
from garage_lite.core.disk.lsm.sstable_files import ABSENT, Access, SegmentLimits, lesser
from garage_lite.core.disk.lsm.stats import CommitTimes, RowEstimate
from garage_lite.core.disk.lsm.wal_writer import LogFiles
from garage_lite.core.errors import DataDirError, DiskFull, NodeError, StorageFailed, Unavailable
from garage_lite.core.executor import Threads
from garage_lite.core.limits import COMMIT_QUEUE_BYTES_MAX, TRANSACTION_BYTES_MAX
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.lsm.manifest import Range
from garage_lite.core.lsm.memtable import ROW_OVERHEAD_BYTES
from garage_lite.core.lsm.merge import in_ranges, live_rows
from garage_lite.core.lsm.overlay import Overlay
from garage_lite.core.lsm.wal import DROP, HEADER_BYTES, PAGE_BYTES, ROWS, pack_rows
from garage_lite.core.ports import Clock, Entropy, Files

_queue_log: Final = logging.getLogger("garage_lite.core.disk.waiting")
_log: Final = logging.getLogger("garage_lite.core.disk.metadata")


@dataclass(slots=True)
class Waiting:
    payload: bytes
    kind: int
    rows: Sequence[tuple[bytes, bytes | None]]
    drops: list[Range]
    future: asyncio.Future[None]
    then: Callable[[], None] | None = None
    """To call once the record is durable, whether or not anybody still waits for `future`."""

    def end(self) -> None:
        """It is durable."""
        if self.then is not None:
            try:
                self.then()
            except Exception:  # no listener's fault touches the others
                _queue_log.exception("a change of the metadata could not be told")
        if not self.future.done():
            self.future.set_result(None)


def replayed(batch: Sequence[Waiting], suffix_bytes: Mapping[int, int]) -> Overlay:
    """The rows that some records leave, and the ranges they drop beneath those."""
    left = Overlay(suffix_bytes)
    for waiting in batch:
        for dropped in waiting.drops:
            left.drop(*dropped)
        left.add(waiting.rows)
    return left


class Watcher(Protocol):
    """Told of each batch of records right before readers see it; nothing runs in between."""

    def written(
        self,
        rows: Mapping[bytes, bytes | None],
        drops: Iterable[tuple[bytes, bytes]],
        before: Callable[[bytes], bytes | None],
    ) -> None:
        """The batch drops whole ranges and leaves `rows` (None: deleted), each named once.
        `before(key)` is what readers have seen until now; it raises DamagedRow. Must not fail."""
        ...


__all__ = ["MetadataOptions", "MetadataStatus", "MetadataStore"]


Row = tuple[bytes, bytes | None]
_SNAPSHOT_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,99}")


class MetadataStore:
    """See the module. All methods are called on the event loop's thread."""

    def __init__(
        self,
        files: Files,
        directory: str,
        clock: Clock,
        options: MetadataOptions,
        found: Recovered,
    ) -> None:
        self.watcher: Watcher | None = None
        self._loop = asyncio.get_running_loop()
        self._files = files
        self._directory = directory
        self._snapshots = options.snapshots_directory or f"{directory}/{SNAPSHOTS}"
        self._clock = clock
        self._options = options
        self._sequence = found.sequence
        self.opened_at: Final = found.sequence  # number of the newest record that was found
        self._memory = Memory(found.memtable)
        self._queued = Overlay(options.suffix_bytes)
        self._writing = Overlay(options.suffix_bytes)
        self._waiting: list[Waiting] = []
        self._waiting_bytes = 0
        self.busy = False  # whether records are on their way to the log
        self._failed = ""
        self._closed = False
        self._room: list[asyncio.Future[None]] = []
        self.commits = CommitTimes()
        self._access = Access(
            ByteCache(options.block_cache_bytes), ByteCache(options.index_cache_bytes)
        )
        numbers = itertools.count(found.next_number)
        self._log = LogFiles(
            files,
            directory,
            file_bytes=options.log_file_bytes,
            durable=options.fsync,
            numbers=numbers,
            next_sequence=found.sequence + 1,
        )
        self._log.closed.extend(found.closed)
        self._log.spares.extend(found.spares)
        self._log.damaged.update(found.damaged)
        self._log.set_aside.extend(found.set_aside)
        self._writer = Threads(1, "metadata-log")
        self._pool = Threads(1, "metadata-background")
        self._tiers = Tiers(
            files,
            directory,
            found.manifest,
            found.opened,
            options.suffix_bytes,
            numbers,
            self._pool,
        )
        self._estimate = RowEstimate(self._memory, self._tiers, self._access)
        self._background = Background(
            self._tiers,
            self._memory,
            self._log,
            self._pool,
            BackgroundOptions(
                SegmentLimits(options.segment_rows_max, options.segment_bytes_max),
                options.pause,
                options.memtable_bytes,
                options.fan_in,
            ),
            self._moved_on,
            self._stop_writing,
        )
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
        """The store in `directory`, made if nothing is there.

        Damage that leaves the rest readable doesn't stop it: `status().damage` says so. Raises
        DataDirError (not ours, a newer format) and StorageFailed (can't be read).
        """
        chosen = options or MetadataOptions()
        new_id = entropy.token(16)
        found = await asyncio.get_running_loop().run_in_executor(
            None, lambda: recover(files, directory, new_id, chosen.log_file_bytes)
        )
        store = cls(files, directory, clock, chosen, found)
        for line in store.status().damage:
            _log.error("damaged metadata: %s", line)
        return store

    # --- reading

    def get(self, key: bytes, *, latest: bool = False) -> bytes | None:
        """The value of a row, or None. Raises DamagedRow when that can't be told."""
        if latest:
            for overlay in (self._queued, self._writing):
                if key in overlay.rows or (overlay.drops and in_ranges(key, overlay.drops)):
                    return overlay.rows.get(key)
        value = self._memory.get(key)
        if value is ABSENT:
            value = self._tiers.view.get(key, self._access)
        return None if value is ABSENT else value

    def with_prefix(
        self, prefix: bytes, most: int | None = None, *, latest: bool = False
    ) -> list[tuple[bytes, bytes]]:
        """The rows whose key without its table's suffix is `prefix`, ascending: the first `most`,
        read no further than that, or all, meant for few. Raises DamagedRow."""
        bound = most
        changing = latest and (self._queued.touches(prefix) or self._writing.touches(prefix))
        if changing and bound is not None:
            bound += len(self._queued.lay_over(prefix, self._writing.lay_over(prefix, {})))
        rows: dict[bytes, bytes | None] = {}
        known = self._tiers.view.with_prefix(prefix, self._access, rows, bound)
        known = lesser(known, self._memory.with_prefix(prefix, rows, bound))
        if changing:
            rows = self._queued.lay_over(prefix, self._writing.lay_over(prefix, rows))
        if known is None and not rows:
            return []
        length = len(prefix) + self._options.suffix_bytes.get(prefix[0], 0)
        live = [(k, v) for k, v in sorted(rows.items()) if v is not None and len(k) == length]
        if known is None:
            return live[:most]
        live = [(key, value) for key, value in live if key <= known]
        if most is not None and len(live) < most:  # deletions took the place of rows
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
        """Rows of start <= key < end, ascending, in batches of up to some hundred.

        Lazy: a row that changes while the scan is under way is met as it was or as it is. After
        many deletions a batch is empty, so that the caller may let others run. Raises DamagedRow
        when it comes to a block that can't be read.
        """
        if not latest and self.is_bare(start, end):
            return iter(())  # as of most partitions of a young node, and many are asked for
        older = self._tiers.view.sources(start, end, self._access)
        sources = [*self._memory.sources(start, end), *older]
        if latest:
            for overlay in (self._writing, self._queued):
                sources = overlay.before(sources, start, end)
        return live_rows(sources)

    def is_bare(self, start: bytes, end: bytes) -> bool:
        """Whether readers surely see no row of start <= key < end: told without the disk."""
        if self._memory.any_within(start, end):
            return False
        return not self._tiers.view.sources(start, end, self._access)

    # --- writing

    def commit(
        self,
        rows: Sequence[Row],
        *,
        reserve: bool = False,
        then: Callable[[], None] | None = None,
    ) -> asyncio.Future[None]:
        """Write the rows (value None: delete) as one record, all or nothing.

        They are in the writers' view on return; the future resolves when they are durable and in
        the readers' view, or fails with StorageFailed or DiskFull, after which they are in
        neither view (after StorageFailed they may be back when the store is opened again). To
        cancel the future calls nothing back. `then` is called once they are durable, before who
        waits goes on. `reserve`: a deletion, which may use the room kept for it on a full disk.
        Raises DiskFull, Unavailable; ValueError above TRANSACTION_BYTES_MAX.
        """
        payload = self._admit(rows, reserve)
        self._queued.add(rows)
        return self._enqueue(payload, ROWS, rows, [], then)

    def _admit(self, rows: Sequence[Row], reserve: bool) -> bytes:
        if self._closed or self._failed:
            raise Unavailable(self._failed or "the metadata store is closed")
        payload = pack_rows(rows)
        if len(payload) > min(TRANSACTION_BYTES_MAX, self._log.record_bytes_max):
            raise ValueError(f"a transaction of {len(payload)} bytes is too big")
        if self._background.disk_full:
            spares = len(self._log.spares) - (0 if reserve else 1)
            room = self._log.room() + max(0, spares) * self._log.file_bytes
            needed = self._waiting_bytes + len(payload) + PAGE_BYTES * (len(self._waiting) + 2)
            # Nothing can be flushed: what may still be held in memory is kept for deletions too.
            held_max = self._options.memtable_bytes * (2 if reserve else 1)
            owed = self._background.owed and not reserve
            if owed or needed > room or self._memory.active.bytes > held_max:
                raise DiskFull
        return payload

    def _enqueue(
        self,
        payload: bytes,
        kind: int,
        rows: Sequence[Row],
        drops: list[Range],
        then: Callable[[], None] | None = None,
    ) -> asyncio.Future[None]:
        future: asyncio.Future[None] = self._loop.create_future()
        self._waiting.append(Waiting(payload, kind, rows, drops, future, then))
        self._waiting_bytes += len(payload) + HEADER_BYTES
        if not self.busy:
            self.busy = True
            self._loop.call_soon(self._start_writing)
        return future

    async def room(self) -> None:
        """Wait while too much waits for the log, for a flush or for merges; callers await it
        before they start a write."""
        while self._crowded():
            future: asyncio.Future[None] = self._loop.create_future()
            self._room.append(future)
            await future

    def _crowded(self) -> bool:
        if self._failed or self._closed:
            return False
        if self._waiting_bytes > COMMIT_QUEUE_BYTES_MAX:
            return True
        if self._background.stuck:
            return False
        full = self._memory.active.bytes > self._options.memtable_bytes or (
            self._background.disk_full and not self._log.spares
        )
        return (full and self._memory.frozen is not None) or self._background.behind

    def _start_writing(self) -> None:
        batch, self._waiting = self._waiting, []
        self._writing, self._queued = self._queued, Overlay(self._options.suffix_bytes)
        entries = [(w.payload, w.kind) for w in batch]
        begun = self._clock.monotonic_us()
        job = self._loop.run_in_executor(self._writer, self._log.write, entries)
        job.add_done_callback(lambda done: self._written(batch, begun, done))

    def _written(self, batch: list[Waiting], begun: int, job: asyncio.Future[int]) -> None:
        """Back from the writer's thread: what it wrote is durable, readers may see it."""
        error = job.exception()
        if error is not None:
            self._stop_writing(f"the metadata log can't be written: {error}", batch)
            return
        done = job.result()
        self.commits.written(self._clock.monotonic_us() - begun, len(batch))
        self._sequence += done
        if done < len(batch):
            self._refuse(batch[done:], DiskFull())
            batch = batch[:done]
            self._writing = replayed(batch, self._options.suffix_bytes)
        if self.watcher is not None:
            self.watcher.written(self._writing.rows, self._writing.drops, self.get)
        for dropped in self._writing.drops:
            self._memory.drop(dropped)
            self._tiers.drop(dropped)
        size = sum([len(w.payload) + ROW_OVERHEAD_BYTES * len(w.rows) for w in batch])
        self._memory.active.update(self._writing.rows, size)
        self._writing = Overlay(self._options.suffix_bytes)
        self._waiting_bytes -= sum([len(w.payload) + HEADER_BYTES for w in batch])
        self.busy = bool(self._waiting)
        if self.busy:
            self._start_writing()
        for waiting in batch:
            waiting.end()
        self._freeze_if_due()
        self._wake()

    def _refuse(self, batch: list[Waiting], error: NodeError) -> None:
        """Fail `batch` and all that came after it: it may have been decided on those rows."""
        refused = batch + self._waiting
        self._waiting = []
        self._queued = Overlay(self._options.suffix_bytes)
        for waiting in refused:
            self._waiting_bytes -= len(waiting.payload) + HEADER_BYTES
            if not waiting.future.done():
                waiting.future.set_exception(error)

    def _stop_writing(self, why: str, batch: Sequence[Waiting] = ()) -> None:
        """Refuse writes from now on; reads go on."""
        self._failed = why
        if batch or not self.busy:
            self._writing = Overlay(self._options.suffix_bytes)
            self.busy = False
            self._refuse(list(batch), StorageFailed(why))
        self._wake()

    def _freeze_if_due(self) -> None:
        due = (
            self._memory.active.bytes >= self._options.memtable_bytes
            or len(self._log.closed) >= self._options.log_files_max
            or bool(self._log.damaged)  # to be done with them, and no snapshot meets them
            or bool(self._background.disk_full and self._log.closed)  # they are room, too
        )
        if due and self._memory.frozen is None:
            self._memory.freeze(self._sequence)
        if due or len(self._log.spares) < 2:
            self._background.wake()

    def _moved_on(self) -> None:
        """The background has finished something."""
        self._freeze_if_due()
        self._wake()

    def _wake(self) -> None:
        waiters, self._room = self._room, []
        for future in waiters:
            if not future.done():
                future.set_result(None)

    # --- the whole store

    def drop_range(self, start: bytes, end: bytes) -> asyncio.Future[None]:
        """Delete the rows of start <= key < end that were committed before: one small record,
        however many they are. As commit: at once in the writers' view, the future resolves when
        it is durable; the same errors."""
        payload = self._admit([(start, end)], reserve=True)
        self._queued.drop(start, end)
        return self._enqueue(payload, DROP, (), [(start, end)])

    def drop_partition(self, table: int, partition: int) -> asyncio.Future[None]:
        """Delete all rows of a table in one partition: the first two bytes of their keys."""
        prefix = table << 8 | partition
        return self.drop_range(prefix.to_bytes(2, "big"), (prefix + 1).to_bytes(2, "big"))

    async def flush(self) -> None:
        """Bring all that is durable now into segments."""
        await self.commit([])
        while self._memory.frozen is not None or len(self._memory.active) or self._log.damaged:
            if self._failed:
                raise StorageFailed(self._failed)
            if self._background.disk_full:
                raise DiskFull
            if self._memory.frozen is None:
                self._memory.freeze(self._sequence)
            self._background.wake()
            future: asyncio.Future[None] = self._loop.create_future()
            self._room.append(future)
            await future

    async def forget_damage(self) -> None:
        """Remember the damage of log files no longer, and remove those that were set aside: what
        was lost has been brought back or given up. Damaged segments are reported as long as they
        are there. Raises StorageFailed, DiskFull, Unavailable."""
        await self.flush()
        try:
            await self._tiers.forget_damage(self._log.remove_set_aside)
        except OSError as error:
            self._stop_writing(f"the metadata can't be written: {error}")
            raise StorageFailed(self._failed) from error

    async def snapshot(self, name: str) -> str:
        """Make the snapshot `name` of all that is durable now; returns its directory, which
        opens as a store. Raises DataDirError (name taken or bad), DiskFull, StorageFailed."""
        path = f"{self._snapshots}/{name}"
        if not _SNAPSHOT_NAME.fullmatch(name):
            raise DataDirError(f"a snapshot can't be named {name!r}: letters, digits, . _ - only")
        if not self._failed:
            await self.commit([], reserve=True)
        async with self._tiers.turn:
            use, length = self._log.position
            closed = [done for done, _ in self._log.closed]
            log = [LogPart(done, None) for done in closed]
            if use and use not in closed:
                log.append(LogPart(use, length))
            manifest = self._tiers.manifest
            try:
                await self._loop.run_in_executor(
                    self._pool, take_snapshot, self._files, self._directory, path, manifest, log
                )
            except OSError as error:
                if error.errno in (errno.ENOSPC, errno.EDQUOT):
                    raise DiskFull from error
                raise StorageFailed(f"the snapshot could not be made: {error}") from error
        return path

    async def prune_snapshots(self, keep: int, like: str = "*") -> None:
        """Remove all snapshots with a name `like` this pattern but the last `keep` by name.
        Raises OSError."""
        async with self._tiers.turn:
            await self._loop.run_in_executor(
                self._pool, prune_snapshots, self._files, self._snapshots, keep, like
            )

    @property
    def position(self) -> tuple[bytes, int]:
        """The store's id, and the number of its newest durable record."""
        return self._tiers.manifest.store_id, self._sequence

    def status(self) -> MetadataStatus:
        segments = self._tiers.manifest.segments
        return MetadataStatus(
            store_id=self._tiers.manifest.store_id,
            sequence=self._sequence,
            rows_by_table=self._estimate.by_table(),
            segments=len(segments),
            segment_bytes=sum([s.size for s in segments]),
            log_bytes=self._log.file_bytes * (len(self._log.closed) + 1),
            sync_p50_us=self.commits.percentile_us(50),
            sync_p99_us=self.commits.percentile_us(99),
            records_per_batch=self.commits.records_a_write,
            merging_rows=self._background.merging,
            compacted_bytes=self._background.written_bytes,
            memtable_bytes=self._memory.active.bytes,
            disk_full=self._background.disk_full,
            damage=self._tiers.damage(),
            set_aside=tuple(self._log.set_aside),
            failed=self._failed,
            trouble=self._background.trouble,
        )

    async def is_alive(self) -> None:
        """Returns once the log's thread has done what it was given before."""
        await self._loop.run_in_executor(self._writer, int)

    async def close(self) -> None:
        """Wait for what is on its way, then close the files. Further writes are refused."""
        if self._closed:
            return
        self._closed = True
        while self.busy:
            future: asyncio.Future[None] = self._loop.create_future()
            self._room.append(future)
            await future
        await self._background.stop()
        try:
            await self._loop.run_in_executor(self._writer, self._log.close)
        except OSError as error:  # all that was acknowledged was durable before
            _log.error("the metadata log could not be closed: %s", error)
        self._writer.shutdown()
        self._pool.shutdown()
        for opened in self._tiers.opened.values():
            opened.close()
