"""Reads SMART for the drives below the node's directories, and tells their `Disk`s the result.

`core/health/smart.py` makes the decisions. Between two readings this only watches the kernel's
counters, which show when a sleeping drive has been used and can be asked.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from garage_lite.core.disk.fs.mounts import disk_mounts_text, drives_holding, io_count, mounts
from garage_lite.core.disk.monitor import Disk, Disks
from garage_lite.core.executor import ThreadPool
from garage_lite.core.health.disks import Cause, DiskEvent, DiskRole, DiskState
from garage_lite.core.health.smart import (
    Attempt,
    DriveReading,
    Reading,
    Verdict,
    is_due,
    replaces,
    warning_of,
)
from garage_lite.core.ports import Files
from garage_lite.core.tasks import TaskSet
from garage_lite.core.text.message import coded, restored
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.commands import LocalSystem
from garage_lite.privileged.protocol import Refused, attached_volume
from garage_lite.privileged.smart import read_smart
from garage_lite.services.backup.host import Host
from garage_lite.system import environment

log = logging.getLogger(__name__)

Ask = Callable[[str, bool], Awaitable[Reading]]
"""Reads a drive, given its name and whether it has just been used."""

STEP_SECONDS: Final = 15.0
"""Far less than a drive waits before it spins down."""
_NO_DRIVE: Final = Reading(
    Verdict.UNKNOWN, coded("smart.no_drive", "no local disk was found for this directory")
)


@dataclass(slots=True)
class _Directory:
    drives: list[str] | None = None
    """None until they have been found."""
    is_being_looked_up: bool = False
    error_count: int = 0


@dataclass(slots=True)
class _Drive:
    last: Attempt | None = None
    shown: DriveReading | None = None
    shown_s: float = 0
    io_count: int | None = None
    is_active: bool = False
    has_new_errors: bool = False
    is_being_read: bool = False


class SmartWatcher:
    """Each drive is read in a task of its own, so one that hangs delays no other."""

    def __init__(self, disks: Disks, ask: Ask, find: Callable[[Disk], list[str] | None]) -> None:
        """`find` blocks, and returns the names of a directory's drives, or None if it is absent."""
        self._disks, self._ask, self._find = disks, ask, find
        self._directories: dict[Disk, _Directory] = {}
        self._drives: dict[str, _Drive] = {}
        self._mounts: str | None = None
        self._is_just_started = True
        self.tasks = TaskSet(lambda error: log.error("SMART was not read", exc_info=error))

    async def run(self) -> None:
        """Keep the readings up to date, until cancelled."""
        try:
            while True:
                await asyncio.sleep(STEP_SECONDS)
                await self.step()
        finally:
            await self.tasks.cancel()

    async def step(self) -> None:
        """Look up new directories, and start the readings that are due."""
        mounted = await asyncio.to_thread(disk_mounts_text, self._disks.files)
        self._is_just_started = self._mounts is None
        # After a disk was plugged in or out, a path or a name can stand for another drive.
        known, self._directories = self._directories if mounted == self._mounts else {}, {}
        self._mounts = mounted
        for disk in self._disks:
            # A backup disk counts as missing until the next backup finds it.
            is_missing = disk.state is DiskState.MISSING and disk.role is not DiskRole.BACKUP
            if is_missing or disk.state is DiskState.EMPTIED:
                continue
            directory = self._directories[disk] = known.get(disk) or _Directory()
            if directory.drives is None and not (directory.is_being_looked_up or disk.is_slow):
                directory.is_being_looked_up = True
                self.tasks.spawn(self._look_up(disk, directory))
            if directory.drives and directory.error_count != disk.error_count:
                directory.error_count = disk.error_count
                for name in directory.drives:
                    self._drives[name].has_new_errors = True
        used = {name for each in self._directories.values() for name in each.drives or ()}
        # The next drive with this name may be another one.
        self._drives = {name: each for name, each in self._drives.items() if name in used}
        for name, drive in list(self._drives.items()):
            if drive.last is not None and drive.last.verdict is Verdict.ASLEEP:
                count = await asyncio.to_thread(io_count, self._disks.files, name)
                drive.is_active, drive.io_count = count != drive.io_count, count
            self._read_if_due(name, drive)

    async def _look_up(self, disk: Disk, directory: _Directory) -> None:
        is_active = self._is_just_started and disk.role is not DiskRole.BACKUP
        try:
            names = await _in_own_thread(disk.call, self._find, disk)
        finally:
            directory.is_being_looked_up = False
        if names is None or self._directories.get(disk) is not directory:
            return
        directory.drives, directory.error_count = names, disk.error_count
        disk.smart = () if names else (DriveReading("", _NO_DRIVE, self._disks.clock.now_ms()),)
        for name in names:
            drive = self._drives.setdefault(name, _Drive())
            if drive.last is None and not drive.is_being_read:
                drive.is_active = is_active  # The node's start has used the directory.
            self._read_if_due(name, drive)
        self._tell(disk, names)

    def _read_if_due(self, name: str, drive: _Drive) -> None:
        now_s, has_errors = self._disks.clock.monotonic_us() / 1e6, drive.has_new_errors
        if not drive.is_being_read and is_due(
            drive.last, now_s, is_active=drive.is_active, has_new_errors=has_errors
        ):
            attempt = Attempt(now_s, Verdict.FAILED, drive.is_active, has_errors)
            drive.last, drive.is_being_read = attempt, True
            drive.is_active = drive.has_new_errors = False
            self.tasks.spawn(self._read(name, drive, attempt))

    async def _read(self, name: str, drive: _Drive, attempt: Attempt) -> None:
        try:
            reading = await self._ask(name, attempt.was_active)
            drive.io_count = await asyncio.to_thread(io_count, self._disks.files, name)
        finally:
            drive.is_being_read = False
        log.debug("SMART of %s: %s %s", name, reading.verdict.value, reading.detail)
        drive.last = attempt._replace(verdict=reading.verdict)
        age_s = attempt.at_s - drive.shown_s
        if drive.shown is None or replaces(drive.shown.reading, age_s, reading):
            drive.shown = DriveReading(name, reading, self._disks.clock.now_ms())
            drive.shown_s = attempt.at_s
        for disk, directory in self._directories.items():
            if directory.drives and name in directory.drives:
                self._tell(disk, directory.drives)

    def _tell(self, disk: Disk, names: list[str]) -> None:
        shown = [each for name in names if (each := self._drives[name].shown) is not None]
        if not shown:
            return
        disk.smart, health = tuple(shown), disk.health
        evidence = health.causes.get(Cause.SMART)
        known = health.acknowledged_smart if evidence is None else evidence.reason
        if warning := warning_of((each.reading for each in shown), known):
            disk.note(DiskEvent.SMART_WARNED, warning)
        elif sum(each.reading.verdict is Verdict.PASSED for each in shown) == len(names):
            disk.note(DiskEvent.SMART_PASSED)


async def _in_own_thread[T](call: Callable[..., T], *arguments: Any) -> T:
    """Make a call that may hang, without taking a thread that others need."""
    thread = ThreadPool(1, "smart")
    try:
        return await thread.submit(call, *arguments)
    finally:
        thread.shutdown(wait=False)


async def ask_drive(
    privileged: PrivilegedClient | None, system: LocalSystem, drive: str, is_active: bool
) -> Reading:
    """Read a drive through the privileged service, or as this user if there is none."""
    if privileged is not None:
        try:
            verdict, detail, model, *code = await privileged.call(
                "read_smart", drive=drive, is_active=is_active
            )
            return Reading(Verdict(verdict), restored(detail, code[0] if code else None), model)
        except Refused as refused:
            if refused.code != "absent":
                return Reading(Verdict.FAILED, refused.message)
    return await _in_own_thread(read_smart, system, drive, is_active)


async def why_unwatched(files: Files, privileged: PrivilegedClient | None, path: str) -> str:
    """Return why a directory that has just been written to gives no SMART result, or ""."""
    drives = await _in_own_thread(lambda: drives_holding(files, Host().resolve(path)))
    system = LocalSystem(environment().get("PATH", ""))
    readings = [await ask_drive(privileged, system, each, True) for each in drives] or [_NO_DRIVE]
    return next((each.detail for each in readings if not each.is_conclusive), "")


async def watch_smart(disks: Disks, privileged: PrivilegedClient | None) -> None:
    """Watch the drives of this machine, until cancelled."""

    def find(disk: Disk) -> list[str] | None:
        if volume := attached_volume(disk.path):  # Looking for its folder could wake the disk.
            found = (m.path for m in mounts(disks.files) if attached_volume(m.path) == volume)
            return next((drives_holding(disks.files, path) for path in found), None)
        # An empty mount point is on another drive. A first backup has files, but no root yet.
        with suppress(OSError):
            if disk.is_present() or (disk.role is DiskRole.BACKUP and disks.files.names(disk.path)):
                return drives_holding(disks.files, Host().resolve(disk.path))
        return None

    ask = partial(ask_drive, privileged, LocalSystem(environment().get("PATH", "")))
    await SmartWatcher(disks, ask, find).run()
