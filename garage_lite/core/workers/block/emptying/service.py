"""Starts, cancels and resumes the jobs that empty data directories, and keeps their records."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from garage_lite.core.block.markers import readable_id
from garage_lite.core.disk.block.directories import DISK_JOBS, BlockDirectory, read_marker
from garage_lite.core.disk.block.jobs import storage_error
from garage_lite.core.disk.fs.files import open_below
from garage_lite.core.disk.monitor import Disk, SmallState
from garage_lite.core.disk.pack.blocking_io import list_packs
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import InvalidArgument, NodeError, StorageFailed
from garage_lite.core.health.disks import STALL_SECONDS, UNAVAILABLE, Cause, DiskEvent, DiskState
from garage_lite.core.text.message import coded, said
from garage_lite.core.workers.block.emptying.copying import pack_sizes, room_of, takes_data
from garage_lite.core.workers.block.emptying.healing import Healers, look_again
from garage_lite.core.workers.block.emptying.job import Emptying
from garage_lite.core.workers.block.emptying.record import (
    EmptyingRecord,
    Phase,
    decode_records,
    encode_records,
)
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.runner import WorkerRunner

log = logging.getLogger(__name__)

RUNNING_MAX: Final = 3
"""Each job has three threads and about 8 MiB of buffers."""
ENDED_MAX: Final = 8
OPEN_MAX: Final = 3
"""How many open files a report names."""


@dataclass(frozen=True, slots=True)
class EmptyingStatus:
    record: EmptyingRecord
    state: JobState
    phase: Phase | None
    done_bytes: int
    error: str | None
    """Why the job is waiting or has failed, or why its disk may be needed after the end."""
    still_used: tuple[Disk, ...]
    """What the node keeps on the same file system as the emptied directory."""
    still_open: Sequence[str] = ()
    """Files that the node has open there, such as its log."""

    @property
    def can_unplug(self) -> bool:
        is_needed = self.still_used or self.still_open or self.error
        return self.state is JobState.FINISHED and not is_needed

    @property
    def outcome(self) -> str | None:
        """The word for a finished job by which its event chooses its texts."""
        if self.state is not JobState.FINISHED:
            return None
        if self.record.lost_file_count:
            return "lost"
        return "free" if self.can_unplug else "shared"


class EmptyingJobs:
    """One job for each data directory. Refusals raise InvalidArgument and change nothing."""

    def __init__(self, healers: Healers, state: SmallState, runner: WorkerRunner) -> None:
        self._healers, self._state, self._runner = healers, state, runner
        self._store, self._blocks = healers.queue.store, healers.queue.store.files
        self._records: dict[str, EmptyingRecord] = {}
        self._running: dict[str, tuple[Emptying, Job]] = {}
        self._freed: dict[str, str] = {}
        """`Emptying.freed` of the jobs that have ended since the start."""
        self._changing, self._saving = asyncio.Lock(), asyncio.Lock()

    def resume(self) -> None:
        """Continue the jobs of the last run. Call it once."""
        try:
            stored = self._state.get(DISK_JOBS)
            self._records = {each.disk: each for each in decode_records(stored)} if stored else {}
        except StorageFailed as error:
            log.warning("The jobs that emptied disks are forgotten: %s", error.message)
        directories = {each.disk.id: each for each in self._blocks.directories}
        for record in self._records.values():
            if record.is_running and record.disk in directories:
                self._launch(directories[record.disk], record)
            elif record.is_running:
                record.state = JobState.FAILED.value
                record.error = "The directory was removed from data_dir before it was empty."
            elif (found := directories.get(record.disk)) is not None and not found.is_emptied:
                self._note_reuse(found)
        for id, directory in directories.items():
            if id not in self._running and Cause.EMPTYING in directory.disk.health.causes:
                self._stop_emptying(directory)
        if any(map(self._is_worth_using, directories.values())):
            self._start_recovery(self._recover)

    # --- reporting

    def statuses(self) -> list[EmptyingStatus]:
        """Return the last job of each directory, from the oldest on. This asks no disk."""
        now = {each.path: each.disk.id for each in self._blocks.directories}
        records = self._records.values()
        return [self._status(each) for each in records if now.get(each.path) in (None, each.disk)]

    def may_have_lost_blocks(self, disk: str) -> bool:
        """Return whether blocks are still lost after this disk, or a later one, was given up."""
        own = self._records.get(disk)
        since_ms = (own and own.ended_ms) or 0
        later = [one for one in self._records.values() if one is own or one.started_ms >= since_ms]
        if not any(each.is_gone and each.lost_blocks for each in later):
            return False
        try:
            return any(True for _ in self._store.marked_lost())
        except StorageFailed:
            return True

    def status(self, directory: BlockDirectory) -> EmptyingStatus | None:
        record = self._records.get(directory.disk.id)
        return None if record is None else self._status(record)

    def _status(self, record: EmptyingRecord) -> EmptyingStatus:
        if record.disk in self._running:
            emptying, _ = self._running[record.disk]
            state = JobState.RUNNING if emptying.obstacle is None else JobState.WAITING
            done = min(emptying.done_bytes, record.total_bytes)
            return EmptyingStatus(record, state, emptying.phase, done, emptying.obstacle, ())
        used = tuple(
            disk
            for disk in self._blocks.disks
            if disk.id in record.neighbors and disk.state is not DiskState.EMPTIED
        )
        state, error = JobState(record.state), record.error or self._warning(record)
        freed = self._freed.get(record.disk) if state is JobState.FINISHED else None
        held = open_below(freed)[:OPEN_MAX] if freed else ()
        return EmptyingStatus(record, state, None, record.done_bytes, error, used, held)

    def _warning(self, record: EmptyingRecord) -> str | None:
        """Return why the disk of a job that has ended may have the only copy of some blocks."""
        if record.is_gone:
            return None
        for each in self._blocks.directories:
            if each.disk.id != record.disk and each.disk.state in UNAVAILABLE:
                return coded(
                    "disk.job.copies_away",
                    t"The disk of {each.path} may have some of the copies, and can't be read.",
                    names="path",
                )
        if record.state == JobState.FINISHED and self.may_have_lost_blocks(record.disk):
            text = "Files were lost with another disk, and this one may still have them."
            return coded("disk.job.may_have_lost", text)
        return None

    # --- starting and ending

    async def start(
        self, source: BlockDirectory, target: BlockDirectory | None = None, *, is_gone: bool = False
    ) -> EmptyingStatus:
        """Begin to empty a directory, preferably into `target`, and return once that is durable.

        With `is_gone`, nothing more is read from it. A job that is running takes the new options,
        and a directory that is empty stays so. Also raises NodeError.
        """
        async with self._changing:
            id, old = source.disk.id, self.status(source)
            target_id = None if target is None else target.disk.id
            if old is not None and source.disk.state is DiskState.EMPTIED:
                return old
            is_running = id in self._running
            if old and is_running and not is_gone and target_id in (None, old.record.target):
                return old
            await self._check(source, target, is_gone)
            record = EmptyingRecord(id, source.path, None, False, self._store.clock.now_ms())
            if old and is_running:
                record = old.record
            else:  # A canceled job may have left blocks that are still waiting.
                record.needs_healing = bool(old and old.record.needs_healing)
                record.unreadable_blocks = old.record.unreadable_blocks if old else 0
            record = replace(record, target=target_id, is_gone=is_gone)
            record.needs_healing |= is_gone
            record.needs_search |= is_gone
            await self._replace_job(source, record)
            return self._status(record)

    async def _replace_job(self, source: BlockDirectory, record: EmptyingRecord) -> None:
        was_running, before = await self._interrupt(source), self._records
        ended = [id for id, each in before.items() if not each.is_running][:-ENDED_MAX]
        kept = {id: each for id, each in before.items() if id not in (*ended, record.disk)}
        self._records = kept | {record.disk: record}
        try:
            await self._save()
        except BaseException:
            self._records = before
            if was_running:
                self._launch(source, before[record.disk])
            raise
        self._launch(source, record)

    async def _check(
        self, source: BlockDirectory, target: BlockDirectory | None, is_gone: bool
    ) -> None:
        await self._blocks.disks.examine()
        status, path = self.status(source), source.path
        if source.disk.state is DiskState.EMPTIED:
            raise _no_longer_used(source)
        others = [
            each
            for each in self._blocks.directories
            if each is not source and not (each.read_only or each.is_leaving)
        ]
        if not others:
            raise InvalidArgument(
                coded(
                    "disk.job.only",
                    t"{path} is the only data directory that takes data. Add another one first.",
                )
            )
        if target is not None and not (target in others and takes_data(target)):
            raise InvalidArgument(
                coded("disk.job.bad_target", t"{target.path} can't take the data.", names="path")
            )
        if len(self._running.keys() - {source.disk.id}) >= RUNNING_MAX:
            raise InvalidArgument(
                coded(
                    "disk.job.too_many",
                    t"{RUNNING_MAX} disks are being emptied already.",
                    names="n",
                )
            )
        if is_gone and source.disk.state not in UNAVAILABLE:
            is_stuck = status is not None and status.state is JobState.WAITING
            if not (is_stuck and Cause.IO_ERRORS in source.disk.health.causes):
                raise InvalidArgument(
                    coded(
                        "disk.job.not_gone",
                        t"The disk of {path} is not gone. Remove it normally, which copies its"
                        t" data.",
                    )
                )
        if not is_gone:
            await self._check_room(source, [each for each in others if takes_data(each)])

    async def _check_room(self, source: BlockDirectory, targets: list[BlockDirectory]) -> None:
        blocks = self._blocks
        if source.disk.state in UNAVAILABLE:
            raise InvalidArgument(
                coded(
                    "disk.job.unavailable",
                    t"The disk of {source.path} can't be read. Connect it, or confirm that it is"
                    t" gone.",
                    names="path",
                )
            )

        def measure() -> int:
            sizes = pack_sizes(blocks, source).items()
            packed = sum(size for pack, size in sizes if not blocks.packs.io.is_stale(pack, source))
            return packed + blocks.unindexed.estimated_bytes(source)

        try:
            needed = await blocks.context.read(measure, source)
        except StorageFailed:
            return  # The job reports why it can't be read.
        needed += sum(
            emptying.record.total_bytes - emptying.record.done_bytes
            for emptying, _ in self._running.values()
            if emptying.source is not source
        )
        room = sum({each.disk.space.device: room_of(each) for each in targets}.values())
        if needed > room:
            needed, room = -(-needed // 10**6), room // 10**6
            raise InvalidArgument(
                coded(
                    "disk.job.no_room",
                    t"Emptying {source.path} needs {needed} MB, but the other disks have {room} MB"
                    t" free.",
                    names="path needed room",
                )
            )

    async def cancel(self, source: BlockDirectory) -> None:
        """Use a directory again, even an emptied one. What has been copied stays where it is.

        Also raises NodeError.
        """
        async with self._changing:
            if source.is_emptied and source.disk.id not in self._running:
                if not await self._use_again(source):
                    raise InvalidArgument(
                        coded(
                            "disk.job.not_connected",
                            t"The disk that was emptied is not at {source.path}. Connect it first.",
                            names="path",
                        )
                    )
                self._start_recovery(self._look_again)
                return
            if source.disk.id not in self._running:
                if (status := self.status(source)) and status.state is JobState.FAILED:
                    return  # The directory is in use again already.
                raise InvalidArgument(
                    coded(
                        "disk.job.not_running", t"{source.path} is not being emptied.", names="path"
                    )
                )
            if self._records[source.disk.id].is_gone:
                raise _no_longer_used(source)
            await self._interrupt(source)
            record = self._records[source.disk.id]
            if source.disk.state is DiskState.EMPTIED:
                self._launch(source, record)
                raise _no_longer_used(source)
            self._stop_emptying(source)
            self._end(record, JobState.CANCELED, None)
            await self._blocks.disks.save()
            await self._save()

    async def _use_again(self, directory: BlockDirectory) -> bool:
        if not await _reopen(self._blocks, directory):
            return False
        self._note_reuse(directory)
        await self._save()
        return True

    def _note_reuse(self, directory: BlockDirectory) -> None:
        record = self._records.get(directory.disk.id)
        if record is not None and record.state == JobState.FINISHED:
            record.lost_blocks, record.lost_file_count, record.lost_files = 0, 0, []
            record.needs_healing, record.unreadable_blocks, record.healed_blocks = False, 0, 0
            self._end(record, JobState.CANCELED, None)

    def _start_recovery(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        async def finish(state: JobState, error: str | None) -> None:
            """The loss, if it remains, is reported by the health checks."""

        self._runner.start_job(Job("Search of an emptied disk", work, finish))

    def _is_worth_using(self, directory: BlockDirectory) -> bool:
        id = directory.disk.id
        return directory.is_emptied and id not in self._running and self.may_have_lost_blocks(id)

    async def _recover(self) -> None:
        """Use the emptied directories again that are connected and may have lost blocks.

        This is done only at startup, because they may have left garage.toml since.
        """
        is_found = False
        for each in self._blocks.directories:
            try:
                async with self._changing:
                    is_found |= self._is_worth_using(each) and await self._use_again(each)
            except NodeError as error:
                log.warning("%s is not searched for lost blocks: %s", each.path, error.message)
        if is_found:
            await self._look_again()

    async def _look_again(self) -> None:
        await look_again(self._healers, list(self._records.values()))
        await self._save()

    async def _interrupt(self, source: BlockDirectory) -> bool:
        if (running := self._running.get(source.disk.id)) is not None:
            running[1].interrupt()
            await running[1].wait()
            self._running.pop(source.disk.id, None)
        return running is not None

    def _stop_emptying(self, source: BlockDirectory) -> None:
        source.disk.note(DiskEvent.EMPTYING_STOPPED)
        source.is_copied = False
        self._blocks.packs.io.pins.is_cleanup_due = True
        self._blocks.space.count_again()

    def _launch(self, source: BlockDirectory, record: EmptyingRecord) -> None:
        if source.disk.state is not DiskState.EMPTIED:
            source.disk.note(DiskEvent.EMPTYING_STARTED)
        emptying = Emptying(self._healers, source, record, self._save)

        def progress() -> str:
            percent = min(100 * emptying.done_bytes // max(record.total_bytes, 1), 100)
            state = emptying.obstacle or said(t"{emptying.phase}, {percent}%")
            return said(t"{source.path}: {state:message}")

        job = Job(
            "Disk emptying",
            emptying.run,
            partial(self._finish, emptying),
            progress=progress,
            delays_restart=True,
        )
        self._running[record.disk] = emptying, job
        self._runner.start_job(job)

    async def _finish(self, emptying: Emptying, state: JobState, error: str | None) -> None:
        """If the record can't be stored, the job ends again after the next start."""
        record, source = emptying.record, emptying.source
        if source.disk.state is not DiskState.EMPTIED:
            self._stop_emptying(source)
        self._end(record, state, error)
        self._freed[record.disk] = emptying.freed
        try:
            await self._save()
        except NodeError as failure:
            log.warning("The outcome of emptying %s is not saved: %s", source.path, failure.message)
        del self._running[record.disk]
        if state is JobState.FINISHED:
            log.warning("Emptied %s. Lost files: %d.", source.path, record.lost_file_count)

    def _end(self, record: EmptyingRecord, state: JobState, error: str | None) -> None:
        record.state, record.error = state.value, error
        record.ended_ms = self._store.clock.now_ms()

    async def _save(self) -> None:
        async with self._saving:
            await self._state.set(DISK_JOBS, encode_records(self._records.values()))


async def _reopen(blocks: PackedBlocks, directory: BlockDirectory) -> bool:
    """Use an emptied directory again, with the blocks that are still in it.

    Its packs that another directory has too become stale files (`core/disk/pack/pins.py`). The pack
    worker indexes the others, as it does when a missing disk returns.

    Return False, and change nothing, if its disk is not connected. Raises NodeError.
    """
    io = blocks.packs.io
    try:
        packs = await directory.disk.run(partial(_packs_if_connected, directory))
    except OSError as error:
        raise storage_error(error, f"{directory.path} can't be read") from error
    if packs is None:
        return False
    indexed, elsewhere = blocks.pack_sizes(), {}
    for pack in packs:
        # A pack that is in no listed directory may be on a disk that is missing.
        other = io.directory_of(pack)
        if pack in indexed and (io.known_directory(pack) or not other.is_available):
            elsewhere[pack] = other.id
    await io.pins.pin_all(elsewhere)
    directory.is_copied = False
    directory.disk.note(DiskEvent.EMPTYING_STOPPED)
    await directory.disk.examine(STALL_SECONDS)
    await blocks.disks.save()
    await blocks.look_for_unindexed()
    io.pins.is_cleanup_due = True
    blocks.space.count_again()
    return True


def _packs_if_connected(directory: BlockDirectory) -> list[bytes] | None:
    files = directory.files
    if readable_id(read_marker(files, directory.path).marker) != directory.id:
        return None
    return list_packs(files, directory.path)


def _no_longer_used(source: BlockDirectory) -> InvalidArgument:
    return InvalidArgument(
        coded("disk.job.emptied", t"The node no longer uses {source.path}.", names="path")
    )
