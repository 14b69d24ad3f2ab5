"""Slowly reads and verifies every block, about once a month, and detects orphaned ones.

Each run begins with the metadata store, which verifies and repairs its own files.

The schedule, the position and the operator commands are defined in `core/block/scrub.py`. The block
store handles a corrupt file by quarantining it and queueing the block for resync.

A file without a resync entry is also queued if it has no live reference or belongs to other nodes.
Such a file is left by a crash during a deletion or by two layout changes in a row, and nothing else
would find it. Finally, the scrub checks that every referenced block exists, because a walk over the
files cannot find a file that has vanished. Both checks follow the order of the hashes, after the
packs have been read, because a lookup in any other order makes the disk seek.

The scrub waits for a disk that is missing or not responding. After an hour it leaves that disk out,
if the node has another one. A run that has left anything out does not count as completed.
"""

from __future__ import annotations

import asyncio
import logging
from bisect import bisect_left
from contextlib import aclosing
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from garage_lite.core.block.format import LEAVES
from garage_lite.core.block.pacing import Tranquilizer
from garage_lite.core.block.pack_format import PackRecord
from garage_lite.core.block.refcount import block_refs_prefix, live_count
from garage_lite.core.block.scrub import (
    AFTER_PACKS,
    CHECKPOINT_US,
    RANDOM_BYTES,
    ScrubGaps,
    ScrubPhase,
    ScrubState,
    first_state,
)
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.block.blocking_io import BlockCopy, UnreadableFolder
from garage_lite.core.disk.block.context import FileCheckResult
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.errors import (
    DamagedRow,
    DiskFull,
    DiskUnavailable,
    NodeError,
    NotAllowedHere,
    StorageFailed,
)
from garage_lite.core.health.disks import UNAVAILABLE, DiskEvent, DiskRole
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Entropy
from garage_lite.core.tasks import wait_for_event
from garage_lite.core.text.message import joined, said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.runner import (
    BUSY,
    IDLE,
    StepResult,
    WorkerProgress,
    WorkerState,
)
from garage_lite.core.workers.runtime.variables import SCRUB_TRANQUILITY, LiveVariables

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 60.0
DISK_WAIT_US: Final = 3_600_000_000
SOUGHT_AT_ONCE: Final = 64
_ROW: Final = "scrub"
_GAPS_ROW: Final = "scrub gaps"


class ScrubWorker:
    """The scrub worker. Each step verifies one file or checks that a batch of blocks exists."""

    name = "Block scrub worker"

    def __init__(
        self,
        store: BlockStore,
        state: SmallState,
        variables: LiveVariables,
        entropy: Entropy,
        enabled: bool = True,
        metadata: MetadataStore | None = None,
    ) -> None:
        self._store = store
        self._rows = state
        self._variables = variables
        self._entropy = entropy
        self._enabled = enabled
        self._metadata = metadata
        self._is_metadata_due = True
        self._pace = Tranquilizer()
        self._wake = asyncio.Event()
        self._batch: list[BlockCopy] = []
        """Remaining files of the current leaf directory, or the next records, last one first."""
        self._packs: dict[bytes, int] | None = None
        """The sizes of this run's packs. The blocks of newer ones were verified when written."""
        self._gaps = self._saved_gaps = ScrubGaps.decode(state.get(_GAPS_ROW))
        self._last_probed: BlockHash | None = None
        """The last block whose existence was checked, in the phase after all files are verified."""
        self._checkpoint_us = 0
        self._unavailable_us: dict[BlockDirectory, int] = {}
        """When the scrub found each disk unavailable that still is."""
        stored = state.get(_ROW)
        self._is_saved = stored is not None
        self.state = (
            ScrubState.decode(stored) if stored is not None else first_state(*self._now_random())
        )
        variables.read_only |= {
            "scrub-corruptions_detected": lambda: str(self.state.corruptions),
            "scrub-last-completed": lambda: _format_time(self.state.completed_us) or "never",
            "scrub-next-run": lambda: _format_time(self.state.due_us) or "now",
        }

    async def command(self, command: str) -> None:
        """Run the command start, pause, resume or cancel.

        Raises NotAllowedHere if it does not apply to the current phase.
        """
        state = self.state.after(command, *self._now_random())
        if state is None:
            raise NotAllowedHere(
                said(t"scrub can't {command} while it is {self.state.phase.name.lower()}")
            )
        if state is self.state:
            return
        if command in ("start", "cancel"):
            self._batch = []
            self._last_probed = self._packs = None
            self._is_metadata_due = True
        if command == "cancel":
            self._gaps = self._gaps._replace(canceled=True)
        await self._save(state)
        self._wake.set()

    async def count_damage(self) -> None:
        """Count a damaged file that this worker or any read has found."""
        await self._save(replace(self.state, corruptions=self.state.corruptions + 1))

    async def correct_due_time(self) -> None:
        """Make the run due now, if a clock that was ahead has scheduled it."""
        now_us = self._store.clock.now_us()
        if self.state.is_too_far_ahead(now_us):
            await self._save(replace(self.state, due_us=now_us))

    async def work(self) -> StepResult:
        clock = self._store.clock
        due = self.state.advanced(clock.now_us())
        if not self._enabled and self.state.phase is ScrubPhase.WAITING:
            return IDLE  # an operator can still start it manually
        if due != self.state or not self._is_saved:
            await self._save(due)
        if due.phase is not ScrubPhase.RUNNING or self._store.files.is_indexing:
            return IDLE
        if self._is_metadata_due and self._metadata is not None:
            self._is_metadata_due = False
            await self._scrub_metadata(self._metadata)
            return BUSY
        if self._last_probed is not None:
            return await self._probe_next_blocks()
        if due.pack == AFTER_PACKS:
            return await self._check_next_locations()
        if not self._batch:
            return await (self._next_folder() if due.pack is None else self._next_records())
        start = clock.monotonic_us()
        await self._check_next()
        return await self._end_step(start)

    async def _end_step(self, start: int) -> StepResult:
        clock = self._store.clock
        if clock.monotonic_us() >= self._checkpoint_us:
            await self._save(self.state)
        took = clock.monotonic_us() - start
        rest = self._pace.rest_us(took, self._variables[SCRUB_TRANQUILITY])
        return StepResult(WorkerState.THROTTLED, rest)

    async def wait(self) -> None:
        if await wait_for_event(self._wake, POLL_SECONDS):
            self._wake.clear()

    def progress(self) -> WorkerProgress:
        state = self.state
        lines = [said(t"{format_count(state.corruptions, 'corrupted block')} found so far")]
        lines += self._gaps.describe()
        progress = None
        if state.phase is not ScrubPhase.WAITING:
            files = self._store.files
            ids = [directory.id for directory in files.unindexed.directories]
            progress = f"{100 * state.progress(ids, self._packs or files.pack_sizes()):.2f}%"
        return WorkerProgress(
            tranquility=self._variables[SCRUB_TRANQUILITY],
            progress=progress,
            freeform=lines,
            failure=self._undone(),
        )

    def _undone(self) -> str | None:
        if self.state.phase is ScrubPhase.WAITING:
            return joined(self._gaps.describe(), "; ") or None
        return "the scrub is paused" if self.state.phase is ScrubPhase.PAUSED else None

    def _count_unreadable(self) -> None:
        self._gaps = self._gaps._replace(unreadable=self._gaps.unreadable + 1)

    async def _scrub_metadata(self, metadata: MetadataStore) -> None:
        is_verified = False
        try:
            is_verified = await metadata.scrub()
        finally:
            self._gaps = self._gaps._replace(metadata=not is_verified)
        try:
            await metadata.flush()  # The WAL has no parity, and a quiet node keeps rows there.
        except NodeError as error:
            log.warning("scrub: the newest metadata could not be given parity: %s", error.message)

    async def _next_folder(self) -> StepResult:
        """Advance to the next leaf directory, or to the packs after the last one."""
        state = self.state
        for directory in self._store.files.directories:
            if directory.id < state.directory:
                continue
            if self._leaves_out(directory):
                continue
            leaf = state.leaf if directory.id == state.directory else 0
            try:
                found = await self._store.files.unindexed.next_leaf(directory, leaf)
            except UnreadableFolder as error:
                log.warning("scrub: %s", error.message)
                self._count_unreadable()
                if self.state is state:
                    self.state = replace(state, directory=directory.id, leaf=error.leaf + 1)
                await self.count_damage()
                return BUSY
            if self.state is not state:
                return BUSY  # a command changed the state in the meantime
            if found is not None:
                number, batch = found
                # After a restart, an unfinished leaf directory is read again from its beginning.
                reached = number if batch else number + 1
                self.state = replace(state, directory=directory.id, leaf=reached)
                self._batch = batch
                return BUSY
        return await self._next_records()

    async def _next_records(self) -> StepResult:
        """Advance to the next records of a pack, or to the orphans after the last one."""
        state = self.state
        if self._packs is None:
            self._packs = self._store.files.pack_sizes()
        ids = list(self._packs)
        for pack in ids[bisect_left(ids, state.pack or b"") :]:
            if self._leaves_out(self._store.files.packs.io.directory_of(pack)):
                continue
            offset = state.leaf if pack == state.pack else 0
            found = await self._store.files.next_records(pack, offset)
            if self.state is not state:
                return BUSY  # a command changed the state in the meantime
            if found:
                self.state, self._batch = state.at(pack, offset), found[::-1]
                return BUSY
        self.state = state.at(AFTER_PACKS, 0)
        return await self._check_next_locations()

    async def _check_next_locations(self) -> StepResult:
        """Look at the next packed blocks, or advance to the existence check after the last one."""
        state, start = self.state, self._store.clock.monotonic_us()
        leaf, count = state.leaf, 0
        while leaf < LEAVES and count < SOUGHT_AT_ONCE:
            number, records = self._store.files.index.next_leaf(leaf) or (LEAVES, [])
            leaf, count = number + 1, count + max(len(records), 1)
            for record in records:
                await self._check_location(record)
        if self.state is not state:
            return BUSY  # a command changed the state in the meantime
        self.state = state.at(AFTER_PACKS, leaf)
        return await (self._end_step(start) if leaf < LEAVES else self._probe_next_blocks())

    async def _check_location(self, record: PackRecord) -> None:
        """Handle an orphan, and restore a quarantined record that is good again."""
        store, block, checked = self._store, record.block, FileCheckResult.GOOD
        await asyncio.sleep(0)
        try:
            if record.location.quarantined:
                checked = await store.files.check(store.files.packs.io.copy_of(record))
            references = store.tables.latest().with_prefix(block_refs_prefix(block))
            if not (store.owns(block) and live_count(references)):
                await self._check_orphan(block, checked)
        except (StorageFailed, DiskFull) as error:  # The other two passes count what is unverified.
            log.warning("scrub: %s", error.message)

    def _leaves_out(self, directory: BlockDirectory) -> bool:
        """Return whether to skip something because its disk has been unavailable for too long."""
        context, now_us = self._store.files.context, self._store.clock.monotonic_us()
        if directory.is_emptied or context.is_available(directory):
            self._unavailable_us.pop(directory, None)
            return False
        if now_us - self._unavailable_us.setdefault(directory, now_us) < DISK_WAIT_US:
            return False
        has_other = any(map(context.is_available, context.io.used_directories))
        if has_other:
            self._gaps = self._gaps._replace(disk=True)
        return has_other

    async def _probe_next_blocks(self) -> StepResult:
        """Queue the missing blocks among the next referenced ones, or finish the run if none are
        left."""
        state, clock = self.state, self._store.clock
        start, count = clock.monotonic_us(), 0
        try:
            async with aclosing(self._store.referenced(self._last_probed)) as blocks:
                async for block in blocks:
                    if self.state is not state:
                        break
                    self._last_probed, count = block, count + 1
                    await self._probe_block(block)
                    if count == SOUGHT_AT_ONCE:
                        took = clock.monotonic_us() - start
                        rest = self._pace.rest_us(took, self._variables[SCRUB_TRANQUILITY])
                        return StepResult(WorkerState.THROTTLED, rest)
        except DamagedRow as error:  # may be permanent, and must not block later runs
            log.warning("scrub: not all blocks could be checked: %s", error.message)
            self._gaps = self._gaps._replace(existence=True)
        if self.state is not state:
            return BUSY  # a command changed the state in the meantime
        self._last_probed = self._packs = None
        self._is_metadata_due = True
        gaps = self._gaps
        await self._save(state.ended(gaps, *self._now_random()))
        if any(gaps):
            log.warning("scrub: the run is incomplete: %s", "; ".join(gaps.describe()))
        else:
            self._tell_disks(DiskEvent.SCRUB_FINISHED)
        log.info(
            "scrub ended: %d corrupted blocks found so far, %d could not be read",
            *(state.corruptions, gaps.unreadable),
        )
        return IDLE

    def _tell_disks(self, event: DiskEvent) -> None:
        for disk in self._store.files.disks:
            if disk.role is not DiskRole.BACKUP and disk.state not in UNAVAILABLE:
                disk.note(event)

    async def _probe_block(self, block: BlockHash) -> None:
        await asyncio.sleep(0)  # each lookup may cause a disk seek
        try:
            if not self._store.files.has(block):
                async with self._store.locks.hold(block):
                    await self._store.queue_if_missing(block)
        except StorageFailed as error:
            log.warning("scrub: %s", error.message)
            self._gaps = self._gaps._replace(existence=True)

    async def _check_next(self) -> None:
        batch = self._batch
        copy = batch.pop()
        try:
            checked = await self._store.files.check(copy)
        except DiskUnavailable:
            batch.clear()  # The position is kept, so they are listed again.
            raise
        except NodeError as error:
            self._count_unreadable()
            log.warning("scrub: %s", error.message)
            checked = FileCheckResult.GONE
        if copy.location is None:
            await self._check_orphan(copy.name.block, checked)
        if batch is not self._batch:
            return  # the run was cancelled in the meantime
        if (at := copy.location) is not None:
            self.state = self.state.at(at.pack, at.end)
        elif not batch:
            self.state = replace(self.state, leaf=self.state.leaf + 1)

    async def _check_orphan(self, block: BlockHash, checked: FileCheckResult) -> None:
        """Queue an orphaned file for resync, or delete it if it is quarantined and not needed."""
        if checked not in (FileCheckResult.GOOD, FileCheckResult.QUARANTINED):
            return
        async with self._store.locks.hold(block):
            facts = await self._store.state_for_deletion(block)
            kept = facts.owner and facts.live
            if kept or self._store.entry(block) is not None:
                return
            is_free = facts.complete and not (facts.present or facts.leased)
            if checked is FileCheckResult.QUARANTINED and is_free:
                await self._store.delete_unless_set_aside(block)
            else:
                await self._store.queue_resync(block)

    async def _save(self, state: ScrubState) -> None:
        if self.state.phase is ScrubPhase.WAITING and state.phase is ScrubPhase.RUNNING:
            self._tell_disks(DiskEvent.SCRUB_STARTED)
            self._gaps = ScrubGaps()
        self.state = state
        self._is_saved = True
        self._checkpoint_us = self._store.clock.monotonic_us() + CHECKPOINT_US
        if (gaps := self._gaps) != self._saved_gaps:  # first, so that no crash hides a gap
            await self._rows.set(_GAPS_ROW, gaps.encode())
            self._saved_gaps = gaps
        await self._rows.set(_ROW, self.state.encode())

    def _now_random(self) -> tuple[int, bytes]:
        return self._store.clock.now_us(), self._entropy.token(RANDOM_BYTES)


def _format_time(at_us: int) -> str:
    """Format a time as the Admin API does, or return "" for 0."""
    if not at_us:
        return ""
    when = datetime.fromtimestamp(at_us // 1000 / 1000, UTC).replace(tzinfo=None)
    return when.isoformat(timespec="milliseconds") + "Z"
