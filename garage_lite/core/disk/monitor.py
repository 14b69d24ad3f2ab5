"""The disks of a running node: it feeds their state machines, and stores their states.

There is one `Disk` for each directory that the node uses. `core/health/disks.py` makes the
decisions, and `monitored_files.py` reports each call and each error. A working disk is only asked
what the kernel answers from its cache, so an idle one can sleep.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import closing, suppress
from typing import Any, Final, NamedTuple, Protocol

from blake3 import blake3

from garage_lite.core import optional
from garage_lite.core.codec import decode, encode
from garage_lite.core.disk.unsaved_errors import read_errors, write_errors
from garage_lite.core.disk.waiting import JobWatch
from garage_lite.core.errors import DiskNotResponding, DiskUnavailable, NodeError, StorageFailed
from garage_lite.core.executor import ThreadPool
from garage_lite.core.health.disks import (
    SLOW_SECONDS,
    STALL_SECONDS,
    TAKES_WRITES,
    Cause,
    DiskEvent,
    DiskHealth,
    DiskRole,
    DiskState,
    DiskStatus,
    Evidence,
    advance,
    merged,
)
from garage_lite.core.health.smart import DriveReading
from garage_lite.core.limits import BLOCK_BYTES
from garage_lite.core.ports import Clock, Files, OpenMode, VolumeState
from garage_lite.core.tasks import wait_for_event
from garage_lite.core.text.message import coded

log = logging.getLogger(__name__)


DISK_ERRNOS: Final = frozenset({errno.EIO, optional.EUCLEAN, errno.EBADMSG})
"""Errors that mean that the disk or its file system is damaged."""
NO_SPACE_ERRNOS: Final = frozenset({errno.ENOSPC, errno.EDQUOT})
_PROCESS_ERRNOS: Final = frozenset({errno.ENOMEM, errno.EMFILE, errno.ENFILE})
DISK_MISSING: Final = "its disk is missing"
STATES: Final = "disk states"
"""The name under which the states are stored."""
RECHECK_SECONDS: Final = 5.0
"""How often a disk is examined while it has a fault that can pass."""
_PROBE_SECONDS_MAX: Final = 60.0
"""The longest pause between two test writes to a disk that refuses them."""
_FREED_BYTES_MIN: Final = 8 * BLOCK_BYTES
"""The space that a full backup disk must gain before it no longer counts as full."""
_CALL_THREADS: Final = 2
"""The threads of `Disk.run`, so that one long call does not delay the short ones."""
_TAG: Final = 1
_READ_ONLY: Final = "Read-only file system"
_WRITE_CAUSES: Final = frozenset({Cause.WRITE_FAILURE, Cause.READ_ONLY, Cause.NO_SPACE})
_PASSING_CAUSES: Final = _WRITE_CAUSES | {Cause.MISSING, Cause.STALLED}


class SmallState(Protocol):
    """A store for small named values of this node, kept in its metadata."""

    def get(self, name: str) -> bytes | None: ...

    async def set(self, name: str, value: bytes | None) -> None:
        """Store a value and return once it is durable. None deletes the name."""
        ...


class Measurement(NamedTuple):
    """The last measurement of a disk's file system. `total` is 0 if there is none."""

    free: int = 0
    total: int = 0
    volume: VolumeState = VolumeState()
    device: int | None = None


class Disk:
    """The disk below one directory. Any thread may call the methods that are not coroutines."""

    def __init__(self, files: Files, clock: Clock, role: DiskRole, path: str, id: str) -> None:
        """`files` must not be monitored. `id` stays the same for as long as the disk does."""
        self.role, self.path, self.id = role, path, id
        self.space = Measurement()
        self.is_present: Callable[[], bool] = lambda: files.exists(path)
        """Blocks, and returns whether the directory is the expected one and not a mount point."""
        self.probe_path: str | None = None
        """A file that may be written to test the disk, or None if the node must not write to it."""
        self.is_closed = False
        """Whether a data directory must not be used. It is closed when its disk goes missing or is
        emptied, and `is_present` opens it."""
        self.reserve_bytes = 0
        self.error_count = 0
        """The I/O errors since the node started."""
        self.smart: tuple[DriveReading, ...] = ()
        """The last SMART reading of each drive below the directory."""
        self.on_change: Callable[[], None] = lambda: None
        self.operations: dict[int, int] = {}
        """The monotonic time in microseconds at which each thread began its current call."""
        self._files, self._clock = files, clock
        self._health = DiskHealth()
        self._lock = threading.Lock()
        self._thread = ThreadPool(1, "disk-check")
        self._calls = ThreadPool(_CALL_THREADS, "disk-call")
        self._brief_call: Future[Any] | None = None
        self._runs, self._waits = JobWatch(self, self._calls), JobWatch(self)
        """Separate, because a function that `run` has given up holds up only the next ones."""
        self._examining: asyncio.Future[None] | None = None
        self._probe_at_us, self._probe_pause_s = 0, 0.0
        self._free_when_full: int | None = None
        """The least free space that `look` has measured since the disk became full."""

    # --- the state

    @property
    def health(self) -> DiskHealth:
        """What is known now. It takes the age of the oldest operation into account."""
        if self.operations and self.oldest_operation_seconds >= STALL_SECONDS:
            self.note(DiskEvent.STALLED)
        return self._health

    @property
    def state(self) -> DiskState:
        return self.health.state

    @property
    def oldest_operation_seconds(self) -> float:
        begun = list(self.operations.values())
        return (self._clock.monotonic_us() - min(begun)) / 1e6 if begun else 0.0

    @property
    def is_slow(self) -> bool:
        """Whether an operation has waited so long that another disk or a peer is preferable."""
        return self.oldest_operation_seconds >= SLOW_SECONDS

    @property
    def is_stalled(self) -> bool:
        """Whether it is not responding now. Unlike the state, this ends as soon as it answers."""
        is_stalled = self.oldest_operation_seconds >= STALL_SECONDS
        if is_stalled:
            self.note(DiskEvent.STALLED)
        return is_stalled

    def restore(self, health: DiskHealth) -> None:
        """Add what an earlier run has stored to what this run has observed."""
        with self._lock:
            now = self._health
            self._health = DiskHealth(
                {**health.causes, **now.causes},
                health.has_unscrubbed_errors or now.has_unscrubbed_errors,
                health.acknowledged_smart,
            )

    def note(self, event: DiskEvent, reason: str = "") -> None:
        with self._lock:
            before = self._health
            after = advance(before, event, self._clock.now_ms(), reason)
            is_new_stall = event is DiskEvent.STALLED and Cause.STALLED not in before.causes
            if is_new_stall and self.role is DiskRole.BACKUP:
                after = after.without(Cause.MISSING)  # An empty mount point would have answered.
            self._health = after
            if self.role is DiskRole.DATA and after.cause in (Cause.MISSING, Cause.EMPTIED):
                self.is_closed |= after.cause is not before.cause
        if after == before:
            return
        if after.state is not before.state:
            why = f": {after.evidence.reason}" if after.evidence and after.evidence.reason else ""
            state = after.state.value.replace("_", " ")
            log.warning("The state of the disk of %s is now %r%s", self.path, state, why)
        self.on_change()

    def note_error(self, error: OSError, *, is_write: bool) -> None:
        """Record what an error says about the disk. Most, such as ENOENT, say nothing."""
        reason = error.strerror or str(error)
        if error.errno in DISK_ERRNOS:
            self.error_count += 1
            self.note(DiskEvent.WRITE_FAILED if is_write else DiskEvent.READ_FAILED, reason)
        elif error.errno == errno.EROFS:
            self.note(DiskEvent.FOUND_READ_ONLY, reason)
        elif error.errno in NO_SPACE_ERRNOS:
            self.note(DiskEvent.OUT_OF_SPACE, reason)

    def note_failed_write(self, error: OSError) -> None:
        """Record a write that failed for a reason that `note_error` ignores, such as a missing
        permission. A lack of memory or of file descriptors is not the disk's fault."""
        if error.errno not in (*DISK_ERRNOS, *NO_SPACE_ERRNOS, errno.EROFS, *_PROCESS_ERRNOS):
            self.note(DiskEvent.WRITE_REFUSED, error.strerror or str(error))

    def note_write(self) -> None:
        """Record that a write has succeeded."""
        if not _WRITE_CAUSES.isdisjoint(self._health.causes):
            self.note(DiskEvent.WRITE_SUCCEEDED)

    def note_presence(self, is_present: bool) -> None:
        if is_present == (Cause.MISSING in self._health.causes):
            self.note(DiskEvent.FOUND if is_present else DiskEvent.VANISHED, DISK_MISSING)

    # --- calls that may hang

    def not_responding(self) -> DiskNotResponding:
        return DiskNotResponding(
            coded(
                "disk.not_responding", t"The disk of {self.path} is not responding.", names="path"
            )
        )

    def check_responding(self) -> None:
        if self.is_stalled:
            raise self.not_responding()

    async def run[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Like `asyncio.to_thread`, but on this disk's own threads. Raises DiskNotResponding.

        A function that was given up ends before another is accepted, so a caller's lock still
        keeps its calls apart.
        """
        self._runs.check_responding()
        job = asyncio.get_running_loop().run_in_executor(
            self._calls, self.call, function, *arguments
        )
        return await self._runs.result(job, must_finish=False)

    def call[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a blocking function as an operation of this disk.

        One that can take long on a working disk must use `MonitoredFiles`, whose calls count as
        its progress.
        """
        thread = threading.get_ident()
        self.operations[thread] = self._clock.monotonic_us()
        try:
            return function(*arguments)
        finally:
            self.operations.pop(thread, None)

    async def wait[T](self, job: asyncio.Future[T]) -> T:
        """Return the result of a thread's job, or raise DiskNotResponding once the disk has
        stalled. A job that has not begun is then dropped, and one that has may still take effect.
        """
        try:
            if not job.done():
                self.check_responding()
            return await self._waits.result(job, must_finish=False)
        finally:
            job.cancel()

    @property
    def seconds_until_stalled(self) -> float:
        """When a caller that waits for this disk should look at `is_stalled` again."""
        return max(0.01, STALL_SECONDS - self.oldest_operation_seconds)

    def call_briefly[T](self, call: Callable[[], T]) -> T:
        """Make a blocking call for code on the event loop that can't await it.

        Raises DiskUnavailable if the disk is slow or becomes slow, so the loop waits only once.
        """
        outcome: Future[T] = Future()

        def run() -> None:
            try:
                outcome.set_result(call())
            except Exception as error:
                outcome.set_exception(error)

        if (self._brief_call is None or self._brief_call.done()) and not self.is_slow:
            self._brief_call = outcome
            self._thread.submit(run)
            if wait([outcome], SLOW_SECONDS).done:
                return outcome.result()
        raise DiskUnavailable(f"the disk of {self.path} is not responding")

    # --- examining it

    async def examine(self, seconds: float = SLOW_SECONDS) -> None:
        """Measure the disk on its own thread, and test whether its faults have passed.

        Wait at most `seconds`. The examination then continues, and later calls join it.
        """
        if self._examining is None or self._examining.done():
            loop = asyncio.get_running_loop()
            self._examining = loop.run_in_executor(self._thread, self._examine)
        done, _ = await asyncio.wait([self._examining], timeout=seconds)
        for each in done:
            each.result()

    def _examine(self) -> None:
        if self._health.state is DiskState.EMPTIED:
            return
        thread = threading.get_ident()
        self.operations[thread] = self._clock.monotonic_us()
        try:
            self.note_presence(is_present := self.is_present())
            if is_present:
                self._measure()
            else:
                self.space = Measurement(device=self.space.device)
        except OSError as error:
            self.note(DiskEvent.WRITE_REFUSED, error.strerror or str(error))
            self.note_error(error, is_write=False)
        finally:
            del self.operations[thread]
        if not self.is_slow:
            self.note(DiskEvent.RESPONDED)

    def look(self) -> bool:
        """Measure a backup disk without waking it, and return whether it is present. Blocks.

        Nothing is written, so a fault of its writes ends only if the measurement has improved: a
        file system can refuse writes although it reports that it is writable and has room.
        """
        before, least = self.space, self._free_when_full
        self._free_when_full = None
        self.note_presence(is_present := self.is_present())
        try:
            self.space = self._measurement() if is_present else Measurement(device=before.device)
        except OSError as error:
            self.note_error(error, is_write=False)
            self.space = Measurement(device=before.device)
        now, causes = self.space, self._health.causes
        if not now.total:
            return is_present
        if Cause.READ_ONLY in causes and now.volume.writable and not before.volume.writable:
            self.note(DiskEvent.FOUND_WRITABLE)
        if Cause.NO_SPACE in causes:
            least = now.free if least is None else min(least, now.free)
            if now.free >= least + _FREED_BYTES_MIN:
                self.note(DiskEvent.SPACE_FREED)
            else:
                self._free_when_full = least
        return is_present

    def _measurement(self) -> Measurement:
        files, path = self._files, self.path
        free, total = files.free_bytes(path), files.total_bytes(path)
        return Measurement(free, total, files.volume(path), files.device(path))

    def _measure(self) -> None:
        self.space = self._measurement()
        free, total, causes = self.space.free, self.space.total, self._health.causes
        if self.probe_path is None:
            self.note_write()  # the faults of writes mean nothing
        elif not self.space.volume.writable:
            # Without a reason, it may be a missing permission.
            self.note(
                DiskEvent.FOUND_READ_ONLY, _READ_ONLY if self.space.volume.is_read_only else ""
            )
        elif total and free < self.reserve_bytes + BLOCK_BYTES:
            self.note(DiskEvent.OUT_OF_SPACE)
        elif not _WRITE_CAUSES.isdisjoint(causes) or Cause.STALLED in causes:
            self._probe(self.probe_path)

    def _probe(self, path: str) -> None:
        """Write and sync a file, less often the longer that fails.

        After a lack of space it has a block's size, since the last free page proves nothing.
        """
        if self._clock.monotonic_us() < self._probe_at_us:
            return
        size = BLOCK_BYTES if Cause.NO_SPACE in self._health.causes else 4096
        try:
            with suppress(FileNotFoundError):
                self._files.remove(path)
            file = self._files.open(path, OpenMode.CREATE)
            try:
                with closing(file):
                    file.write_at(0, [blake3().digest(size)])  # zeros may be compressed
                    file.sync()
            finally:
                self._files.remove(path)
        except OSError as error:
            self.note_error(error, is_write=True)
            self.note_failed_write(error)
            pause_s = self._probe_pause_s
            self._probe_at_us = self._clock.monotonic_us() + int(pause_s * 1e6)
            self._probe_pause_s = min(_PROBE_SECONDS_MAX, pause_s + RECHECK_SECONDS)
        else:
            self._probe_at_us, self._probe_pause_s = 0, 0.0
            self.note_write()

    def close(self) -> None:
        """Stop its threads without waiting, because they may hang. A late caller gets new ones,
        which end when the disk is no longer referenced."""
        self._thread.shutdown(wait=False)
        self._calls.shutdown(wait=False)
        self._thread = ThreadPool(1, "disk-check")
        self._calls = ThreadPool(_CALL_THREADS, "disk-call")
        self._runs.pools = (self._calls,)


def stored_healths(stored: bytes | None) -> dict[str, DiskHealth]:
    """Decode the value of STATES. Raises StorageFailed."""
    return {id: DiskHealth.unpack(each) for id, each in (decode(stored, _TAG) if stored else ())}


class Disks:
    """All disks of a node. Create it on the event loop."""

    def __init__(self, files: Files, clock: Clock, card_dir: str | None = None) -> None:
        """`card_dir` is an appliance's own directory, which stays writable when a disk fails."""
        self.files, self.clock, self._card_dir = files, clock, card_dir
        self.listeners: list[Callable[[], None]] = []
        """Called on the event loop after the health of a disk has changed."""
        self.by_path: tuple[Disk, ...] = ()
        """The disks with the longest paths first, so that the first match for a file is right."""
        self._disks: list[Disk] = []
        self._state: SmallState | None = None
        self._stored: dict[str, list[Any]] = {}
        self._unsaved_errors: dict[str, Evidence] = {}
        """What the file of `unsaved_errors.py` holds."""
        self._changed = asyncio.Event()
        self._loop, self._loop_thread = asyncio.get_running_loop(), threading.get_ident()

    def __iter__(self) -> Iterator[Disk]:
        return iter(list(self._disks))

    def add(self, role: DiskRole, path: str, id: str) -> Disk:
        """Monitor a directory. Its disk begins with the state that was stored under `id`."""
        disk = Disk(self.files, self.clock, role, path.rstrip("/") or "/", id)
        disk.on_change = self._note_change
        self._restore(disk)
        self._list([*self._disks, disk])
        self._changed.set()  # It may have a fault from an earlier run, which `run` must look at.
        return disk

    def remove(self, disk: Disk) -> None:
        """Stop monitoring a directory, and forget its state."""
        self._list([each for each in self._disks if each is not disk])
        self._stored.pop(disk.id, None)
        disk.close()
        self._note_change()

    def _list(self, disks: list[Disk]) -> None:
        self._disks = disks
        self.by_path = tuple(sorted(disks, key=lambda disk: -len(disk.path)))

    def load(self, state: SmallState) -> None:
        """Restore the stored states, and store them in `state` from now on."""
        self._state = state
        try:
            stored = state.get(STATES)
            self._stored = {} if stored is None else dict(decode(stored, _TAG))
        except StorageFailed as error:
            log.warning("The states of the disks are forgotten: %s", error.message)
        if (own := self._metadata_disk()) is not None:
            self._unsaved_errors = read_errors(self.files, self._card_dir or own.path)
        for id, evidence in self._unsaved_errors.items():
            health = DiskHealth.unpack(self._stored[id]) if id in self._stored else DiskHealth()
            self._stored[id] = advance(health, DiskEvent.READ_FAILED, *evidence).pack()
            self._changed.set()
        for disk in self._disks:
            self._restore(disk)

    def _metadata_disk(self) -> Disk | None:
        return next((disk for disk in self._disks if disk.role is DiskRole.METADATA), None)

    def _restore(self, disk: Disk) -> None:
        if disk.id in self._stored:
            disk.restore(DiskHealth.unpack(self._stored[disk.id]))

    def stored_state(self, id: str) -> DiskState:
        """Return the last stored state of a disk, even if it is no longer configured."""
        return (DiskHealth.unpack(self._stored[id]) if id in self._stored else DiskHealth()).state

    async def save(self) -> None:
        """Store the states durably, if they have changed. Raises DiskFull, StorageFailed."""
        if self._state is None:
            return
        # The states of the backup disks are kept until their service has started.
        wanted = self._stored | {disk.id: disk.health.pack() for disk in self._disks}
        wanted = {id: packed for id, packed in wanted.items() if packed != DiskHealth().pack()}
        encoded = encode(_TAG, sorted(wanted.items())) if wanted else None
        if encoded != self._state.get(STATES):
            await self._state.set(STATES, encoded)
        self._stored = wanted

    async def examine(self) -> None:
        """Examine the disks with data and metadata at once. One that hangs delays this by a
        second."""
        own = (disk for disk in self._disks if disk.role is not DiskRole.BACKUP)
        await asyncio.gather(*(disk.examine() for disk in own))

    def grouped(self) -> list[list[Disk]]:
        """Return the disks as their owner knows them: the metadata is added to the first data
        directory in use that was on the same file system when both were last examined."""
        groups = [[disk] for disk in self._disks if disk.role is not DiskRole.METADATA]
        for own in (disk for disk in self._disks if disk.role is DiskRole.METADATA):
            beside = (
                group
                for group in groups
                if group[0].role is DiskRole.DATA
                and group[0].state is not DiskState.EMPTIED
                and group[0].space.device == own.space.device is not None
            )
            if (group := next(beside, None)) is None:
                groups.insert(0, [own])
            else:
                group.append(own)
        return groups

    def statuses(self) -> list[DiskStatus]:
        """Return what is known of each of the `grouped` disks, without asking them."""
        return [_status(group) for group in self.grouped()]

    async def run(self) -> None:
        """Until cancelled, store each change, and examine the disks whose faults can pass."""
        is_saved = True
        while True:
            is_due = not is_saved or bool(self._faulty())
            if not await wait_for_event(self._changed, RECHECK_SECONDS if is_due else None):
                await asyncio.gather(*(disk.examine() for disk in self._faulty()))
            self._changed.clear()
            is_saved = await self._try_to_save()

    def _faulty(self) -> list[Disk]:
        """The backup service finds out whether the other faults of its disks have passed."""
        return [
            disk
            for disk in self._disks
            if disk.state is not DiskState.EMPTIED
            and (
                disk.is_closed
                or ({Cause.STALLED} if disk.role is DiskRole.BACKUP else _PASSING_CAUSES)
                & disk.health.causes.keys()
            )
        ]

    async def _try_to_save(self) -> bool:
        try:
            async with asyncio.timeout(RECHECK_SECONDS):
                await self.save()
        except (NodeError, TimeoutError) as error:
            # The health checks report why the metadata can't be written.
            log.debug("The states of the disks are stored later: %r", error)
            causes = {disk.id: disk.health.causes for disk in self._disks}
            await self._keep_errors(
                {
                    id: each[Cause.IO_ERRORS]
                    for id, each in causes.items()
                    if Cause.IO_ERRORS in each
                }
            )
            return False
        return await self._keep_errors({})

    async def _keep_errors(self, errors: dict[str, Evidence]) -> bool:
        """Return whether the file of `unsaved_errors.py` now holds exactly these errors."""
        own = self._metadata_disk()
        if errors == self._unsaved_errors:
            return True
        try:
            if self._card_dir is not None:
                await asyncio.to_thread(write_errors, self.files, self._card_dir, errors)
                self._unsaved_errors = errors
            elif own is not None and own.state in TAKES_WRITES:
                async with asyncio.timeout(SLOW_SECONDS):
                    await own.run(write_errors, self.files, own.path, errors)
                self._unsaved_errors = errors
        except (OSError, NodeError) as error:
            log.debug("The errors of the disks are stored later: %r", error)
        return errors == self._unsaved_errors

    async def close(self) -> None:
        await self._try_to_save()
        for disk in self._disks:
            disk.close()

    def _note_change(self) -> None:
        if threading.get_ident() != self._loop_thread:
            with suppress(RuntimeError):  # a hung call has outlived the event loop
                self._loop.call_soon_threadsafe(self._note_change)
            return
        self._changed.set()
        for listener in self.listeners:
            listener()


def _status(group: list[Disk]) -> DiskStatus:
    first = group[0]
    free, total, volume, _ = first.space
    gets_writes = any(
        disk.role is not DiskRole.BACKUP
        and disk.probe_path is not None
        and disk.health.causes.keys().isdisjoint({Cause.EMPTYING, Cause.EMPTIED})
        for disk in group
    )
    health, roles = merged(disk.health for disk in group), tuple(disk.role for disk in group)
    inodes = volume.free_inodes, volume.total_inodes
    return DiskStatus(first.path, free, total, health, *inodes, first.id, roles, gets_writes)
