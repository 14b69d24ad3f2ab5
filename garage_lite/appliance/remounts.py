"""Has a file system that failed checked and mounted again, once its disk answers again.

    <directory>/file-system-checks.json    the recent checks of each mount

After a burst of I/O errors, ext4 takes no writes until it has been unmounted. That needs all files
to be closed. If the node has any open there, the process restarts, and unmounts before it starts
the node. The node runs during the check unless its metadata is on that disk.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import re
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Final, Protocol

from garage_lite.core.disk.fs.mounts import file_system_of, mounts
from garage_lite.core.disk.monitor import DISK_ERRNOS, Disk
from garage_lite.core.errors import NodeError
from garage_lite.core.health.disks import Cause, DiskEvent, DiskRole, DiskState
from garage_lite.core.health.kinds import ConditionKind
from garage_lite.core.ports import Clock, Files
from garage_lite.core.records import pack, stored, unpack
from garage_lite.core.tasks import TaskSet
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.node import Node
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import OWN_MOUNT, CheckResult, Refused

log = logging.getLogger(__name__)

HISTORY_NAME: Final = "file-system-checks"
STEP_SECONDS: Final = 5.0
SETTLE_SECONDS: Final = 15.0
"""How long the disk must answer while the fault lasts. That also lets a fault pass by itself."""
RETEST_SECONDS_MAX: Final = 60.0
AGING_SECONDS: Final = 3600.0
"""How often the card is written to while a recent check counts towards the limit."""
_FAILED: Final = "its file system failed"
_OUTCOMES: Final = {
    CheckResult.CLEAN: "the check found nothing to repair",
    CheckResult.CORRECTED: "the check repaired it",
    CheckResult.UNCHECKED: "this kind of file system checks itself",
}

DISK_REMOUNTED: Final = ConditionKind("disk_remounted", is_momentary=True)
DISK_CHECK_FAILED: Final = ConditionKind("disk_check_failed", is_momentary=True)
DISK_GIVEN_UP: Final = ConditionKind("disk_given_up", is_momentary=True)
CHECKS_MAX: Final = 3
PERIOD_SECONDS: Final = 7 * 86_400


class Stage(Enum):
    """How far the last check has got. The values are stored."""

    DONE = "done"
    REQUESTED = "requested"
    """The process restarts to close the node's files, and the next one makes the check."""
    CHECKING = "checking"
    UNMOUNTED = "unmounted"
    """The check did not end, and may have left the file system unmounted."""


@stored("ages_s stage is_given_up has_metadata has_unrecorded_errors", as_array=True)
@dataclass(frozen=True, slots=True)
class CheckHistory:
    """The recent checks of one file system.

    It decides whether that file system is checked again, and does no I/O. The limit counts the time
    for which the box has run with the file system working. A wrong clock or a reboot therefore
    grants no further check, and neither does waiting with a broken disk.
    """

    ages_s: tuple[float, ...] = ()
    stage: Stage = Stage.DONE
    is_given_up: bool = False
    """Whether the owner has been told that the box leaves the disk alone."""
    has_metadata: bool = False
    has_unrecorded_errors: bool = False
    """Whether the node has yet to store that the disk is failing."""

    @property
    def may_check(self) -> bool:
        return not self.is_given_up and len(self.ages_s) < CHECKS_MAX

    def with_check(self, *, has_metadata: bool) -> CheckHistory:
        return CheckHistory((*self.ages_s, 0), Stage.REQUESTED, False, has_metadata, True)

    def after_working(self, seconds: float) -> CheckHistory:
        ages_s = tuple(age + seconds for age in self.ages_s if age + seconds < PERIOD_SECONDS)
        return replace(self, ages_s=ages_s, is_given_up=self.is_given_up and bool(ages_s))


class Box(Protocol):
    """What this module needs of the appliance."""

    @property
    def node(self) -> Node | None: ...

    @property
    def is_working_offline(self) -> bool:
        """Whether a repair or a move uses the node's files, or is about to."""
        ...

    async def resume(self) -> None: ...

    def restart_now(self) -> bool:
        """Begin to restart the process, and return whether anything will start it again."""
        ...


@dataclass(slots=True)
class _Fault:
    """A fault that lasts. The times are those of the monotonic clock."""

    test_at_s: float = 0
    pause_s: float = 0
    has_answered: bool = False
    is_being_handled: bool = False


class Remounts:
    """Each mount is handled in a task of its own, so one that hangs delays no other."""

    def __init__(
        self,
        files: Files,
        directory: str,
        clock: Clock,
        privileged: PrivilegedClient,
        box: Box,
        tell: Callable[..., Awaitable[None]],
        root: str = "/srv",
    ) -> None:
        """`tell` sends an alert and records an event. `root` holds the mount points."""
        self._files, self._clock, self._privileged = files, clock, privileged
        self._box, self._tell, self._root = box, tell, root
        self._saved = JobFiles(files, directory)
        self._histories: dict[str, CheckHistory] = {}
        self._faults: dict[str, _Fault] = {}
        self._failed_start: dict[str, bool] = {}
        """The mount that kept the node from starting, and whether it has the metadata."""
        self._aged_at_s = self._now_s()
        self.tasks = TaskSet(lambda error: log.error("A disk was not checked", exc_info=error))

    @property
    def obstacle(self) -> str:
        """Why the node must not start now, or ""."""
        for name, history in self._histories.items():
            if history.has_metadata and history.stage is Stage.CHECKING:
                path = self._path(name)
                return said(t"The disk at {path} is being checked after errors. Leave it connected")
        return ""

    async def start_requested(self) -> None:
        """Begin the checks that the previous process asked for. Call it before the node starts."""
        try:
            stored = await self._saved.read(HISTORY_NAME) or {}
            self._histories = unpack(dict[str, CheckHistory], stored)
        except (OSError, ValueError) as error:
            log.error("%s.json can't be used: %s", HISTORY_NAME, error)
        for name, history in list(self._histories.items()):
            if history.stage is Stage.CHECKING:
                await self._fail(name, "the check was interrupted")
            elif history.stage is Stage.REQUESTED and await self._unmount(name, may_restart=False):
                self._spawn(name, self._check)

    def note_failed_start(self, error: BaseException, metadata_dir: str) -> None:
        """Remember the mount whose errors kept the node from starting, if that is the cause."""
        self._failed_start = {}
        for each in _causes(error):
            if isinstance(each, OSError) and each.errno in (*DISK_ERRNOS, errno.EROFS):
                path = each.filename if isinstance(each.filename, str) else metadata_dir
                if name := self._name_of(path):
                    self._failed_start = {name: name == self._name_of(metadata_dir)}

    async def run(self) -> None:
        """Keep calling `step`, until cancelled. A check that has begun goes on without this."""
        try:
            while True:
                await self.step()
                await asyncio.sleep(STEP_SECONDS)
        finally:
            await self.tasks.cancel()

    async def step(self) -> None:
        """Look for failed file systems. While there is none, this touches no disk."""
        faulty = await self._faulty()
        self._faults = {n: f for n, f in self._faults.items() if n in faulty or f.is_being_handled}
        for name in faulty:
            fault = self._faults.setdefault(name, _Fault())
            is_due = not fault.is_being_handled and self._now_s() >= fault.test_at_s
            if is_due and not self._history(name).is_given_up and not self._box.is_working_offline:
                self._spawn(name, self._handle)
        if (node := self._box.node) is not None:
            await self._record_errors(node)
            await self._age()

    def _spawn(self, name: str, work: Callable[[str], Awaitable[None]]) -> None:
        fault = self._faults.setdefault(name, _Fault())
        fault.is_being_handled = True

        async def handle() -> None:
            try:
                await work(name)
            finally:
                fault.is_being_handled = False

        self.tasks.spawn(handle())

    # --- finding faults

    def _observed(self) -> dict[str, bool]:
        """Return the mounts on which the node can't write, and whether each has the metadata."""
        if (node := self._box.node) is None:
            return self._failed_start
        names = {self._name_of(disk.path) for disk in node.disks if _has_failed(disk, node)} - {""}
        return {name: name == self._name_of(node.config.metadata_dir) for name in sorted(names)}

    async def _faulty(self) -> list[str]:
        """Return the mounts that need a check. One that the owner has unmounted needs none."""
        observed = self._observed()
        left = [name for name, each in self._histories.items() if each.stage is Stage.UNMOUNTED]
        if not observed and not left:
            return []
        mounted = {each.path for each in await asyncio.to_thread(mounts, self._files)}
        for name in left:
            if self._path(name) in mounted and self._history(name).stage is Stage.UNMOUNTED:
                await self._change(name, stage=Stage.DONE)
        present = [name for name in observed if self._path(name) in mounted]
        failed = [name for name in present if not await self._lacks_permission(name)]
        return failed + [name for name in left if self._path(name) not in mounted]

    async def _lacks_permission(self, name: str) -> bool:
        """Return whether a disk counts as read-only just because the node may not write there."""
        node = self._box.node
        disks = [d for d in self._disks_on(name) if node is not None and _has_failed(d, node)]
        for disk in disks:
            found = disk.health.causes.get(Cause.READ_ONLY)
            if found is None or found.reason or disk.error_count:  # the reason of a failed write
                return False
        _, options = await asyncio.to_thread(file_system_of, self._files, self._path(name))
        return bool(disks) and "ro" not in options

    # --- checking

    async def _handle(self, name: str) -> None:
        if not await self._has_settled(name):
            return
        history, observed = self._history(name), self._observed()
        if not history.may_check:
            await self._give_up(
                name, said(t"it has already been checked {CHECKS_MAX} times recently")
            )
        elif (name in observed or history.stage is Stage.UNMOUNTED) and (
            not self._box.is_working_offline
        ):
            checked = history.with_check(has_metadata=observed.get(name, history.has_metadata))
            # A check that is not counted could be repeated without end.
            if not await self._store(name, checked):
                self._histories[name] = history
            elif await self._unmount(name, may_restart=True):
                await self._check(name)

    async def _has_settled(self, name: str) -> bool:
        """Test the disk, and return whether it has answered now and SETTLE_SECONDS ago."""
        fault = self._faults[name]
        try:
            await self._privileged.call("test_file_system", mount=name)
        except Refused as refused:
            log.info("%s is not checked: %s", self._path(name), refused.message)
            fault.pause_s = min(RETEST_SECONDS_MAX, fault.pause_s + STEP_SECONDS)
            is_final = refused.code in ("absent", "foreign", "missing")
            fault.test_at_s = float("inf") if is_final else self._now_s() + fault.pause_s
            fault.has_answered = False
            return False
        fault.test_at_s = self._now_s() + SETTLE_SECONDS
        fault.has_answered = not fault.has_answered
        return not fault.has_answered

    async def _unmount(self, name: str, *, may_restart: bool) -> bool:
        await self._change(name, stage=Stage.CHECKING)
        try:
            await self._privileged.call("unmount_file_system", mount=name)
        except Refused as refused:
            if refused.code == "in_use" and may_restart:
                await self._change(name, stage=Stage.REQUESTED)
                if self._box.restart_now():
                    log.warning("Restarting to check the file system at %s", self._path(name))
                    self._faults[name].test_at_s = float("inf")
                    return False
            await self._fail(name, _why(refused))
            return False
        for disk in self._disks_on(name):
            if disk.role is DiskRole.DATA:  # The node compares its packs again when it returns.
                disk.note_presence(False)
        return True

    async def _check(self, name: str) -> None:
        log.warning("Checking the file system at %s", self._path(name))
        try:
            result = CheckResult(await self._privileged.call("check_file_system", mount=name))
        except Refused as refused:
            await self._fail(name, _why(refused))
        else:
            await self._finish(name, result)
        if self._box.node is None:
            await self._box.resume()

    async def _finish(self, name: str, result: CheckResult) -> None:
        if result is CheckResult.DAMAGED:
            await self._give_up(name, "the automatic check can't repair it")
        else:
            self._failed_start = {}
            for disk in self._disks_on(name):
                disk.note_write()  # Mounting has written to it.
                await disk.examine()
            await self._report(DISK_REMOUNTED, name, _OUTCOMES[result])
        await self._change(name, stage=Stage.DONE)

    async def _fail(self, name: str, reason: str) -> None:
        await self._report(DISK_CHECK_FAILED, name, reason)
        await self._change(name, stage=Stage.UNMOUNTED)

    async def _give_up(self, name: str, reason: str) -> None:
        await self._report(DISK_GIVEN_UP, name, reason)
        await self._change(name, is_given_up=True, has_unrecorded_errors=True)

    async def _report(self, kind: ConditionKind, name: str, reason: str) -> None:
        path, attempt = self._path(name), len(self._history(name).ages_s)
        log.warning("The file system at %s, attempt %d: %s", path, attempt, reason)
        await self._tell(kind, path=path, reason=reason, attempt=attempt, limit=CHECKS_MAX)

    # --- the history

    async def _record_errors(self, node: Node) -> None:
        """Mark the checked disks as failing. The node could not store that while they failed."""
        for name, history in list(self._histories.items()):
            disks = self._disks_on(name)
            if not history.has_unrecorded_errors or history.stage is not Stage.DONE or not disks:
                continue
            for disk in disks:
                if Cause.IO_ERRORS not in disk.health.causes:
                    disk.note(DiskEvent.READ_FAILED, _FAILED)
            try:
                async with asyncio.timeout(STEP_SECONDS):
                    await node.disks.save()
            except (NodeError, TimeoutError) as error:
                log.debug("The state of %s is stored later: %r", self._path(name), error)
            else:
                await self._change(name, has_unrecorded_errors=False)

    async def _age(self) -> None:
        if self._now_s() - self._aged_at_s >= AGING_SECONDS:
            self._aged_at_s = self._now_s()
            for name in list(self._histories):
                if name not in self._faults:
                    await self._store(name, self._history(name).after_working(AGING_SECONDS))

    async def _change(self, name: str, **changes: Any) -> None:
        await self._store(name, replace(self._history(name), **changes))

    async def _store(self, name: str, history: CheckHistory) -> bool:
        self._histories[name] = history
        if not history.ages_s:
            del self._histories[name]
        try:
            await self._saved.save(HISTORY_NAME, {n: pack(h) for n, h in self._histories.items()})
        except OSError as error:
            log.error("%s.json can't be written: %s", HISTORY_NAME, error)
            return False
        return True

    def _history(self, name: str) -> CheckHistory:
        return self._histories.get(name, CheckHistory())

    def _disks_on(self, name: str) -> list[Disk]:
        node = self._box.node
        return [] if node is None else [d for d in node.disks if self._name_of(d.path) == name]

    def _name_of(self, path: str) -> str:
        """Return the name of the box's own mount point above a path, or ""."""
        found = re.match(f"{re.escape(self._root)}/({OWN_MOUNT})(/|$)", path)
        return "" if found is None else found[1]

    def _path(self, name: str) -> str:
        return f"{self._root}/{name}"

    def _now_s(self) -> float:
        return self._clock.monotonic_us() / 1e6


def _has_failed(disk: Disk, node: Node) -> bool:
    """Return whether mounting the disk again may help. It doesn't with a missing permission, and a
    disk that hangs or is being emptied is left alone."""
    health = disk.health
    if health.causes.keys() & {Cause.STALLED, Cause.EMPTYING, Cause.EMPTIED}:
        return False
    if health.state is DiskState.READ_ONLY:
        return True
    if Cause.IO_ERRORS not in health.causes and not disk.error_count:
        return False
    if health.state is DiskState.MISSING:
        # A file system that has shut down hides its files. A backup disk may just be back.
        return disk.role is not DiskRole.BACKUP
    if health.state is DiskState.FAILED:
        return True
    return disk.role is DiskRole.METADATA and bool(node.metadata.status().failed)


def _why(refused: Refused) -> str:
    reasons = {"in_use": "another program uses it", "unreadable": "the disk stopped answering"}
    return reasons.get(refused.code, refused.message)


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__
