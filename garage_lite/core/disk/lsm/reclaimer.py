"""Frees the space of dead rows by rewriting SSTables, automatically or on request.

Each SSTable is rewritten on its own and keeps its place in the manifest. A rewrite therefore needs
free space only for the live rows of one file, and frees the rest at once. Files are rewritten
oldest first, because a deletion is dead only after the row that it covers is gone.

The share of dead rows is estimated after startup, after a range drop, when the disk becomes full,
and after enough writes. A large SSTable is left out until the writes since its last estimate could
make a rewrite worthwhile, unless space is short. No timer runs on a store that is not written to.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator
from itertools import takewhile
from typing import Final, Protocol

from garage_lite.core.disk.lsm.dead_rows import DeadRows
from garage_lite.core.disk.lsm.live_files import LiveFiles
from garage_lite.core.disk.lsm.memtables import Memtables
from garage_lite.core.disk.lsm.options import MetadataOptions
from garage_lite.core.errors import DamagedRow, DiskFull, NodeError
from garage_lite.core.lsm.dead_rows import DeadEstimate, Urgency, choose_rewrites
from garage_lite.core.lsm.manifest import SSTableEntry

CHECK_SECONDS: Final = 5.0
_RETRY_SECONDS: Final = 600.0
"""Delay before another estimate when a rewrite was left out for lack of space."""
_IDLE_ROWS_MAX: Final = 100
"""Rows written in CHECK_SECONDS up to which the store counts as idle."""
_CHANGED_ROWS_MIN: Final = 32
_IDLE_DIVISOR: Final = 1024
_BUSY_DIVISOR: Final = 32
"""An estimate is due after 1/N of the store's rows have been written, where N is the divisor."""
LOW_SPACE_WAL_FILES: Final = 4
"""Free space, in WAL files, below which the disk counts as nearly full."""
_PASSES_MAX: Final = 8


class Jobs(Protocol):
    """The part of the compactor that the reclaimer uses. compactor.py states the contracts."""

    @property
    def is_full(self) -> bool: ...

    def wake(self) -> None: ...

    def free_bytes(self) -> int: ...

    def pause_between_reads(self) -> None: ...

    async def drive[T](self, steps: Generator[None, None, T]) -> T: ...

    async def flush_now(self) -> bool: ...

    async def rewrite(self, entry: SSTableEntry) -> bool: ...

    async def trim_spares(self) -> None: ...


class Reclaimer:
    """Schedules and runs rewrites. The compactor calls `run` whenever `due` is true."""

    def __init__(
        self,
        jobs: Jobs,
        live_files: LiveFiles,
        memtables: Memtables,
        options: MetadataOptions,
        snapshots: str,
        *,
        replayed_wal: bool,
    ) -> None:
        self._jobs = jobs
        self._live_files = live_files
        self._memtables = memtables
        self._options = options
        self._snapshots = snapshots
        self._replayed_wal = replayed_wal
        """Whether the WAL files from before the start may still be there."""
        self.is_near_limit: Callable[[], bool] = lambda: False
        """Returns whether the node has little space left under its storage limit."""
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._urgency: Urgency | None = None
        """Set while an estimate is due."""
        self._requested: asyncio.Future[NodeError | None] | None = None
        self._running: asyncio.Future[NodeError | None] | None = None
        self._retry: asyncio.TimerHandle | None = None
        self._stopped: NodeError | None = None
        self._written = 0
        """Rows written since startup. The next four fields have values of this count."""
        self._at_last_timer = 0
        self._busy_due_at = 0
        self._idle_due_at = 0
        self._estimate_due_at: dict[SSTableEntry, int] = {}
        """A range drop changes an SSTable's entry, which makes its estimate due."""
        self.check_soon()

    @property
    def due(self) -> bool:
        return self._stopped is None and (self._urgency is not None or self._requested is not None)

    def record_writes(self, rows: int) -> None:
        self._written += rows
        if self._timer is None and self._written >= self._idle_due_at:
            self._start_timer()

    def check_soon(self) -> None:
        """Schedule an estimate, however few rows have been written."""
        self._busy_due_at = self._idle_due_at = self._written
        if self._timer is None:
            self._start_timer()

    async def compact(self) -> None:
        """Remove all dead rows. Requests that wait for their turn share one pass.

        The pass continues if the caller is cancelled. Raises DiskFull or the error given to `stop`.
        """
        error = self._stopped
        if error is None:
            self._requested = self._requested or self._loop.create_future()
            self._jobs.wake()
            error = await asyncio.shield(self._requested)
        if error is not None:
            raise error

    def stop(self, error: NodeError) -> None:
        """Do no further work, and fail current and future requests with `error`."""
        self._stopped = self._stopped or error
        for timer in (self._timer, self._retry):
            if timer is not None:
                timer.cancel()
        for request in (self._requested, self._running):
            if request is not None and not request.done():
                request.set_result(error)

    # --- scheduling

    def _start_timer(self) -> None:
        if self._stopped is None:
            self._at_last_timer = self._written
            self._timer = self._loop.call_later(CHECK_SECONDS, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        sstables = self._live_files.manifest.sstables
        rows = sum([entry.rows for entry in sstables])
        if self._is_low_on_space() or self.is_near_limit():
            urgency = Urgency.LOW_SPACE
        elif self._written - self._at_last_timer <= _IDLE_ROWS_MAX:
            urgency = Urgency.IDLE
        else:
            urgency = Urgency.BUSY
        if urgency is Urgency.BUSY:
            self._start_timer()  # look again once the writes have ended
            if self._written < self._busy_due_at:
                return
        else:
            self._idle_due_at = self._written + max(_CHANGED_ROWS_MIN, rows // _IDLE_DIVISOR)
        self._busy_due_at = self._written + rows // _BUSY_DIVISOR
        if sstables or self._replayed_wal or self.is_near_limit():
            self._urgency = urgency
            self._jobs.wake()

    def _is_low_on_space(self) -> bool:
        least = LOW_SPACE_WAL_FILES * self._options.log_file_bytes
        return self._jobs.is_full or self._jobs.free_bytes() < least

    # --- rewriting

    async def run(self) -> None:
        """Serve the waiting request, or else the estimate that is due. Raises OSError."""
        if self._requested is not None:
            request = self._running = self._requested
            self._requested = None
            error = await self._rewrite_all()
            if not request.done():
                request.set_result(error)
        elif self._urgency is not None:
            urgency, self._urgency = self._urgency, None
            await self._retire_replayed_wal()
            await self._flush_deletions_near_limit()
            await self._rewrite_worthwhile(urgency)

    async def _retire_replayed_wal(self) -> None:
        """Flush once after a start if the store is small, because each start adds a WAL file."""
        replayed, self._replayed_wal = self._replayed_wal, False
        size = sum([entry.size for entry in self._live_files.manifest.sstables])
        if replayed and size < self._options.log_file_bytes and not self._is_low_on_space():
            await self._jobs.flush_now()
            await self._jobs.trim_spares()

    async def _flush_deletions_near_limit(self) -> None:
        """Flush a memtable with many deletions, since its dead rows count against the limit."""
        active = self._memtables.active
        if self.is_near_limit() and active.bytes >= self._options.dead_bytes_min:
            deletions = list(active.rows.values()).count(None) + active.removed
            if deletions >= Urgency.LOW_SPACE.value * (len(active) + active.removed):
                await self._jobs.flush_now()

    async def _rewrite_all(self) -> NodeError | None:
        for _ in range(_PASSES_MAX):
            flushed = await self._jobs.flush_now()
            outcomes = [
                await self._rewrite(number, 0)
                for number in self._oldest_first()
                if await self._examine(number, DeadRows.any_dead)
            ]
            await self._jobs.trim_spares()
            if flushed and all(outcomes):
                return None
            if not any(outcomes):  # Otherwise the freed space may suffice for the rest.
                break
        return DiskFull(
            "the metadata disk is too full to finish the compaction: free some space, for example"
            " by removing old metadata snapshots"
        )

    async def _estimate_due(self, urgency: Urgency) -> dict[int, DeadEstimate]:
        """Return new estimates by the number of the SSTable, oldest first."""
        sstables, written, estimates = self._live_files.manifest.sstables, self._written, {}
        self._estimate_due_at = {entry: self._estimate_due_at.get(entry, 0) for entry in sstables}
        for entry in reversed(sstables):
            if written < self._estimate_due_at[entry] and urgency is not Urgency.LOW_SPACE:
                continue
            if found := await self._examine(entry.number, lambda r: r.estimate(self._memtables)):
                estimates[entry.number] = found
                self._estimate_due_at[entry] = written + found.valid_for_writes
        return estimates

    async def _rewrite_worthwhile(self, urgency: Urgency) -> None:
        sstables = self._live_files.manifest.sstables
        estimates = await self._estimate_due(urgency)
        chosen = choose_rewrites(estimates, urgency, self._options.dead_bytes_min)
        if not chosen:
            return
        # The estimates count rows that the memtables replace, but a rewrite sees only SSTables.
        flushed = await self._jobs.flush_now()
        outcomes = [
            await self._rewrite(number, estimates[number].live_bytes)
            for number in chosen
            if flushed or await self._examine(number, DeadRows.any_dead)
        ]
        if any(outcomes):
            # The newer deletions that covered the removed rows are dead now.
            for entry in takewhile(lambda each: each.number != chosen[0], sstables):
                self._estimate_due_at[entry] = 0
            self.check_soon()
            left = sum([entry.size for entry in self._live_files.manifest.sstables])
            if 2 * left <= sum([entry.size for entry in sstables]):
                await self._jobs.trim_spares()
        else:
            if self._retry is not None:
                self._retry.cancel()
            self._retry = self._loop.call_later(_RETRY_SECONDS, self.check_soon)

    def _oldest_first(self) -> list[int]:
        return [entry.number for entry in reversed(self._live_files.manifest.sstables)]

    def _entry(self, number: int) -> SSTableEntry | None:
        """Return an SSTable's entry, or None if it is damaged or a merge has replaced it."""
        for entry in self._live_files.manifest.sstables:
            if entry.number == number and not self._live_files.opened[number].damage:
                return entry
        return None

    async def _examine[T](
        self, number: int, steps: Callable[[DeadRows], Generator[None, None, T]]
    ) -> T | None:
        """Return the result of `steps` for an SSTable, or None if it is gone or damaged."""
        entry = self._entry(number)
        if entry is None:
            return None
        rows = DeadRows(self._live_files, entry, self._jobs.pause_between_reads)
        try:
            return await self._jobs.drive(steps(rows))
        except DamagedRow:
            return None  # The store's status reports the damage from now on.

    async def _rewrite(self, number: int, live_bytes: int) -> bool:
        """Rewrite an SSTable if it is still there. Return False if there is no space for that."""
        if self._is_low_on_space():
            # A full disk gives up a spare WAL file for the rewrite.
            spare = self._options.log_file_bytes if self._jobs.is_full else 0
            if live_bytes > self._jobs.free_bytes() + spare:
                return False
            if number in await self._live_files.kept_by_snapshots(self._snapshots):
                return False  # The old file would stay, so the rewrite would only use up space.
        entry = self._entry(number)
        return entry is None or await self._jobs.rewrite(entry)
