"""The running node's part in backups: it serves as a source, and it runs the schedule.

One backup or verification runs at a time, which bounds the memory. The destination that has waited
longest goes first. A long run yields to the others, and later continues with what it has copied.

Every node imports this module, so it imports the rest of the package only when that is needed.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import importlib
import logging
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from garage_lite.core.errors import GarageLiteError, InvalidArgument, NotAllowedHere
from garage_lite.core.health.backups import (
    FRIEND_PREFIX,
    INTERVAL_SECONDS_DEFAULT,
    BackupRecord,
    BackupSchedule,
    FailedRun,
    Progress,
    ScheduleOptions,
    Verification,
)
from garage_lite.core.health.conditions import BackupObservation
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS, Scheduler
from garage_lite.node import Node
from garage_lite.services.backup.folder_disks import FolderDisks
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location, normal_address
from garage_lite.services.backup.passphrase import as_generated, new_passphrase
from garage_lite.services.backup.repository.backend import Backend, BackupFailed
from garage_lite.services.backup.secret_file import SecretFile, Secrets
from garage_lite.services.backup.snapshot import NO_LAYOUT, discard_snapshot

if TYPE_CHECKING:
    from garage_lite.services.backup.healing import Healer
    from garage_lite.services.backup.repository.root import Root
    from garage_lite.services.backup.scheduled import Destination
    from garage_lite.services.backup.source import BackupSource
    from garage_lite.services.transfer.mirror.bandwidth import Limit

log = logging.getLogger(__name__)

Change = Callable[[BackupRecord], BackupRecord]
Connect = Callable[[], AbstractAsyncContextManager[Backend]]

SOURCE_OPERATION: Final = "BackupSource"
"""The RPC that `remote.py` serves."""
BUSY_SECONDS: Final = 5.0
"""How long a backup waits for the previous one to end."""
CHECK_SECONDS: Final = 45.0
"""Time for testing an off-site destination. It is shorter than the command line's timeout."""
TURN_SECONDS: Final = (900, 1800, 3600, 7200, 14_400)
"""How long a run may keep another destination waiting. It grows each time that a run has yielded,
because every start reads the metadata again."""
_MESSAGE_CHARS_MAX: Final = 1000
_DAMAGE_NOTED: Final = (
    "A verification has found damage in the backup. The next backup repairs it. To start one now,"
    " run `garage-lite backup run`."
)
_RIGHTS_ADVICE: Final = (
    " The user who runs the node must be able to write there. The packaged service runs as"
    " garage-lite, and can write only below /srv, /mnt and /media."
)


@dataclass(slots=True)
class _Activity:
    """The scheduler's current job."""

    address: str
    is_backup: bool
    started_us: int
    progress: Progress
    has_yielded: bool = False


async def _import(name: str) -> None:
    """Import a module of this package in a thread, because it would stall the event loop."""
    await asyncio.to_thread(importlib.import_module, f"{__package__}.{name}")


class BackupService:
    """The backups of one running node. Run `run_schedule` in a task."""

    def __init__(self, host: Host, node: Node, hostname: str, console_directory: str) -> None:
        self._host, self._node = host, node
        self._hostname, self._console_directory = hostname, console_directory
        self.record = BackupRecord.load(node.state.get)
        self.secrets = SecretFile(host.files, node.config.metadata_dir)
        self.directories = [node.config.metadata_dir, *(d.path for d in node.config.data_dir)]
        self.connect_friend: Callable[[str], Connect] | None = None
        """Returns the way to reach the box of the friend with this name."""
        self.offsite_limits: Sequence[Limit] = ()
        """The node's own bandwidth limits."""
        self._disks = FolderDisks(node.disks)
        self._disks.keep_only(self._addresses())
        self._activity: _Activity | None = None
        self._requested = {each.address for each in self.record.destinations if each.is_requested}
        self._to_verify: set[str] = set()
        self._present: set[str] = set()
        """The folders that were there when last seen. A disk may return while the node is off."""
        self._started_us: dict[str, int] = {}
        self._yields: Counter[str] = Counter()
        self._known_good = self.record.last_good
        self._healer: Healer | None = None
        self._exclusive = asyncio.Lock()
        self._recording = asyncio.Lock()
        self._changing = asyncio.Lock()
        # The rest lets blocks be deleted between runs that take longer than their interval.
        self._scheduler = Scheduler(node.workers.runner, self._next_job, POLL_SECONDS)

    # --- the state

    @property
    def is_running(self) -> bool:
        """Whether a backup or a verification runs or is about to, also for a command."""
        is_waiting = bool(self._requested or self._to_verify)
        return self._exclusive.locked() or is_waiting or self._activity is not None

    @property
    def progress(self) -> Progress | None:
        """The progress of the scheduled run or the verification, or None if there is none."""
        if self._activity is not None:
            return self._activity.progress
        return Progress("verify") if self._to_verify else None

    def state_of(self, address: str) -> str:
        if self._activity is not None and self._activity.address == address:
            return "running" if self._activity.is_backup else "verifying"
        return "waiting" if address in self._requested | self._to_verify else "idle"

    @property
    def refusal(self) -> str | None:
        """The reason why this node can't be backed up, or None."""
        return None if self._node.layout.history.current.ready else NO_LAYOUT

    def observations(self) -> tuple[BackupObservation, ...]:
        now_ms = self._host.clock.now_ms()
        return tuple(
            BackupObservation(
                each.address,
                None if each.failure is None else each.failure.message,
                each.is_overdue(now_ms),
                each.is_encrypted and self.secrets.of(each.address).is_unconfirmed,
            )
            for each in self.record.destinations
        )

    async def _note(self, change: Change) -> None:
        """Change the record. A node whose metadata takes no writes must still be backed up, so
        the change then lasts only until the node stops."""
        async with self._recording:
            before, self.record = self.record, change(self.record)
            if self.record is before:
                return
            try:
                await self._node.state.set_together(self.record.rows())
            except GarageLiteError as error:
                log.warning("The record of backups can't be saved: %s", error.message)

    async def _note_fields(self, address: str, **fields: Any) -> None:
        await self._note(lambda record: record.changed(address, **fields))

    async def _note_failure(self, address: str, message: str) -> None:
        failure = FailedRun(self._host.clock.now_ms(), message[:_MESSAGE_CHARS_MAX])
        await self._note_fields(address, failure=failure)

    @contextlib.asynccontextmanager
    async def exclusively(self) -> AsyncIterator[Host]:
        """Be the only one on this node to use a backup. Raises BackupFailed."""
        try:
            async with asyncio.timeout(BUSY_SECONDS):
                await self._exclusive.acquire()
        except TimeoutError:
            raise BackupFailed(
                "Another backup of this node is running. Try again when it has finished."
            ) from None
        try:
            yield self._host
        finally:
            self._exclusive.release()

    @contextlib.asynccontextmanager
    async def source(self) -> AsyncIterator[BackupSource]:
        """Serve as the source of one backup. Raises BackupFailed."""
        await _import("running")
        from garage_lite.services.backup.running import node_source

        names = self._hostname, self._console_directory
        async with (
            self.exclusively(),
            node_source(self._host, self._node, *names, self._note) as source,
        ):
            yield source

    # --- the destinations

    def _scheduled(self, address: str) -> BackupSchedule:
        found = self.record.find(address) or self.record.find(normal_address(address))
        if found is None:
            raise InvalidArgument(
                f"No backups into {normal_address(address)[:300]} are scheduled."
                " `garage-lite backup status` shows the destinations."
            )
        return found

    def _location(self, schedule: BackupSchedule, secrets: Secrets | None = None) -> Location:
        address, connect = schedule.address, None
        secrets = secrets or self.secrets.of(address)
        if address.startswith(FRIEND_PREFIX) and self.connect_friend is not None:
            connect = self.connect_friend(address.removeprefix(FRIEND_PREFIX))
        return Location(
            address,
            passphrase=secrets.passphrase,
            encrypt=schedule.is_encrypted,
            credentials=secrets.credentials,
            region=schedule.region,
            bandwidth=schedule.bandwidth,
            connect=connect,
            limits=() if schedule.is_folder else self.offsite_limits,
            on=self._disks.of(address),
        )

    async def location(self, address: str) -> Location:
        """Return all that is needed to open a scheduled destination. Raises InvalidArgument."""
        schedule = self._scheduled(address)
        if schedule.is_encrypted and self.secrets.of(schedule.address).passphrase is None:
            raise InvalidArgument(
                f"This node no longer has the passphrase of the backup in {schedule.address}. Set"
                " the schedule again, with the passphrase."
            )
        return self._location(schedule)

    async def _open(self, location: Location) -> Destination:
        await _import("scheduled")
        from garage_lite.services.backup.scheduled import Destination

        return Destination(self._host, self._node, location)

    async def generations(self, address: str) -> dict[str, Any]:
        """Return the result of ListBackupGenerations. Raises InvalidArgument."""
        location = await self.location(address)
        async with _checking(location.address):
            return await (await self._open(location)).generations()

    def new_passphrase(self) -> str:
        return new_passphrase(self._host.entropy.token)

    def passphrase_of(self, address: str) -> str | None:
        """No Admin API operation may return this."""
        return self.secrets.of(address).passphrase

    async def confirm_passphrase(self, address: str, typed: str) -> None:
        """Record that the owner has a generated passphrase. Raises InvalidArgument, StorageFailed.

        A chosen one is never compared, so that this does not help to guess it.
        """
        async with self._changing:
            address = self._scheduled(address).address
            secrets = self.secrets.of(address)
            if secrets.passphrase is None or as_generated(secrets.passphrase) is None:
                raise InvalidArgument("This backup has no generated passphrase to confirm.")
            if as_generated(typed) != secrets.passphrase:
                raise InvalidArgument(
                    "This is not the passphrase of the backup. Check each of its eight words."
                )
            await self.secrets.set(address, replace(secrets, is_unconfirmed=False))

    # --- changes of the schedule

    async def set_schedule(
        self,
        address: str,
        interval_s: int | None = None,
        force: bool = False,
        options: ScheduleOptions = ScheduleOptions(),  # noqa: B008
    ) -> bool:
        """Check and prepare the destination, then store its schedule. Raises GarageLiteError.

        Return whether the backup is now protected by `options.generated_passphrase`.
        """
        if self.refusal is not None:
            raise InvalidArgument(self.refusal)
        await _import("scheduled")
        from garage_lite.services.backup.scheduled import check_request

        address = check_request(address, interval_s, options)
        async with self._changing:
            replaced = self.record.replaced_by(address, add=options.add)
            async with _checking(address):
                fields, run, is_generated = await self._prepare(address, force, options)
            old, now_ms = self.record.find(address), self._host.clock.now_ms()
            every_s = interval_s or (old.interval_s if old else INTERVAL_SECONDS_DEFAULT)

            def change(record: BackupRecord) -> BackupRecord:
                record = record.scheduled(address, every_s, now_ms, run, replaced)
                return record.changed(address, **fields)

            await self._store(change)
            if run is None and old is not None and old.generations:
                self._disks.forget(address)
            if replaced is not None:
                self._forget(replaced)
            if old is not None and old.bandwidth != fields["bandwidth"]:
                self._yield_turn(address)
            await self._forget_secrets()
        return is_generated

    async def _prepare(
        self, address: str, force: bool, options: ScheduleOptions
    ) -> tuple[dict[str, Any], int | None, bool]:
        """Return the fields of the schedule, the run number of its backup if there is one, and
        whether the generated passphrase was used."""
        from garage_lite.services.backup.scheduled import changed_schedule, retention_fields

        old = self.record.find(address)
        wanted = changed_schedule(old or BackupSchedule(address, 0, 0), options)
        before = self.secrets.of(address)
        secrets = before.changed(options)
        found = await (await self._open(self._location(wanted, secrets))).describe()
        root = None if found is None else found.root
        is_encrypted = wanted.is_encrypted or (found is not None and found.is_encrypted)
        wanted = wanted._replace(is_encrypted=is_encrypted)
        # A new disk at a scheduled address gets the passphrase that the owner has written down.
        is_known = options.passphrase or (old is not None and before.passphrase)
        if is_generated := found is None and is_encrypted and not is_known:
            secrets = secrets.generated(options)
        retention = retention_fields(old, root, options.retention)
        destination = await self._open(self._location(wanted, secrets))
        if found is None and is_encrypted:
            await self._create_encrypted(destination, address, secrets, force)
        elif found is None or self.state_of(address) in ("idle", "waiting"):  # else it is in use
            await destination.prepare(force)
        if is_encrypted:
            await self.secrets.set(address, secrets)
        generations = () if root is None else root.generations
        fields = {
            "is_encrypted": is_encrypted,
            "region": wanted.region,
            "bandwidth": wanted.bandwidth,
            "generations": len(generations),
            **retention,
        }
        return fields, generations[0].summary.run if generations else None, is_generated

    async def _create_encrypted(
        self, destination: Destination, address: str, secrets: Secrets, force: bool
    ) -> None:
        """Store the passphrase before anything exists that only it can open."""
        before = self.secrets.of(address)
        await self.secrets.set(address, secrets)
        try:
            await destination.prepare(force)
        except GarageLiteError:
            with contextlib.suppress(GarageLiteError):  # the first error is the one to report
                if await destination.describe() is None:
                    await self.secrets.set(address, before)
            raise

    async def clear_schedule(self, address: str | None = None) -> None:
        """Remove one destination or all, and cancel their runs. They keep their backups."""
        async with self._changing:
            removed = self._chosen(address) if address is not None else self._addresses()
            await self._store(lambda record: record.without(removed))
            for each in removed:
                self._forget(each)
            await self._forget_secrets()

    async def _store(self, change: Change) -> None:
        async with self._recording:
            changed = change(self.record)
            await self._node.state.set_together(changed.rows())
            self.record = changed
            self._disks.keep_only(self._addresses())
        self._scheduler.wake()

    def _forget(self, address: str) -> None:
        for addresses in (self._requested, self._to_verify, self._present):
            addresses.discard(address)
        self._started_us.pop(address, None)
        self._yields.pop(address, None)
        activity, job = self._activity, self._scheduler.job
        if activity is not None and job is not None and activity.address == address:
            job.cancel()

    async def _forget_secrets(self) -> None:
        try:
            await self.secrets.keep_only(self._addresses())
        except GarageLiteError as error:  # the schedule has changed all the same
            log.warning("The secrets of a former backup can't be removed: %s", error.message)

    # --- requests

    def _addresses(self) -> list[str]:
        return [each.address for each in self.record.destinations]

    def _chosen(self, address: str | None) -> list[str]:
        if address is not None:
            return [self._scheduled(address).address]
        if not self.record.destinations:
            raise NotAllowedHere(
                "No backup folder is set. Set one with `garage-lite backup schedule`."
            )
        return self._addresses()

    def run_now(self, address: str | None = None) -> None:
        """Request a run into one destination or all, unless it is running. Raises CallerError."""
        self._requested.update(self._chosen(address))
        self._scheduler.wake()

    async def save_requests(self) -> None:
        """Have the requested runs start again if the node restarts before they end."""
        for address in list(self._requested):
            await self._note(partial(self._with_request, address))

    def _with_request(self, address: str, record: BackupRecord) -> BackupRecord:
        return record.changed(address, is_requested=address in self._requested)

    def verify_now(self, address: str | None = None) -> None:
        """Request a verification of one destination or all. Raises CallerError."""
        chosen = self._chosen(address)
        if any(each in self._requested or self.state_of(each) == "running" for each in chosen):
            raise NotAllowedHere("A backup is running. Verify it when it has finished.")
        self._to_verify.update(chosen)
        self._scheduler.wake()

    # --- the scheduler

    async def run_schedule(self) -> None:
        """Run the backups that are due, until cancelled."""
        async with self._exclusive:  # a crash leaves the snapshot
            await asyncio.to_thread(discard_snapshot, self._host, self._node.config.metadata_dir)
        await self._scheduler.run()

    def _waiting(self, now_ms: int | None) -> Iterator[str]:
        """Yield the destinations that have a run or a verification to do."""
        for each in self.record.destinations:
            is_asked = each.address in self._requested | self._to_verify
            is_new_policy = each.is_retention_pending and each.failure is None
            if is_asked or is_new_policy or (now_ms is not None and each.is_due(now_ms)):
                yield each.address

    async def _next_job(self, now_ms: int | None) -> Job | float:
        self._activity = None
        if not self._exclusive.locked():
            await self._heal()
            for each in self.record.destinations:
                await self._look_at_folder(each.address)
            await self._notice_command()
        if self._exclusive.locked():
            return POLL_SECONDS
        address = min(
            self._waiting(now_ms), key=lambda each: self._started_us.get(each, -1), default=None
        )
        if address in self._to_verify:
            return self._verification_job(address, sample=False)
        if address is not None:
            self._begin(address, "snapshot" if address.startswith("/") else "connect")
            work, finish = partial(self._back_up, address), partial(self._end_backup, address)
            return Job("Backup", work, finish, progress=self._progress_text, sample=self._share)
        for each in self.record.destinations:
            if now_ms is not None and each.is_sample_due(now_ms):
                return self._verification_job(each.address, sample=True)
        return POLL_SECONDS

    async def _heal(self) -> None:
        """Take the blocks that a single node has lost from its backups."""
        node = self._node
        if not (self.record.destinations and node.layout.single_node):
            return
        if not node.workers.resync.not_found:
            return
        await _import("healing")
        from garage_lite.services.backup.healing import Healer

        self._healer = self._healer or Healer(self._host, node)
        async with self._exclusive:
            await self._healer.step([self._location(each) for each in self.record.destinations])

    def _begin(self, address: str, phase: str) -> None:
        now_us = self._started_us[address] = self._host.clock.monotonic_us()
        self._activity = _Activity(address, phase != "verify", now_us, Progress(phase))

    def _end(self) -> None:
        self._activity = None
        if self._requested or self._to_verify:
            self._scheduler.wake()

    def _share(self) -> None:
        """End the turn of a long run if another destination is waiting."""
        if (activity := self._activity) is None:
            return
        turn_s = TURN_SECONDS[min(self._yields[activity.address], len(TURN_SECONDS) - 1)]
        if self._host.clock.monotonic_us() - activity.started_us > turn_s * 10**6:
            waiting = self._waiting(self._node.workers.runner.trusted_now_ms())
            if any(each != activity.address for each in waiting):
                self._yield_turn(activity.address)

    def _yield_turn(self, address: str) -> None:
        """Stop the run into this destination, if there is one, so that it starts again later."""
        activity, job = self._activity, self._scheduler.job
        if activity is not None and job is not None and self.state_of(address) == "running":
            activity.has_yielded = True
            job.cancel()

    async def _look_at_folder(self, address: str) -> None:
        """Count damage that the command `backup verify` has noted as a failed run. After a failure,
        request a run as soon as a missing folder is there again, or its disk takes writes again."""
        before = self.record.find(address)
        if before is None or not before.is_folder or address in self._to_verify:
            return
        folder = await self._open(Location(address, on=self._disks.of(address)))
        refused_writes = self._disks.refuses_writes(address)
        is_there = await folder.is_folder_there()
        if refused_writes and not self._disks.refuses_writes(address):
            self._present.discard(address)
        if before.failure is not None:
            if not is_there:
                self._present.discard(address)
            elif address not in self._present and self.record.find(address) is not None:
                self._present.add(address)
                self._requested.add(address)
            return
        self._present.add(address)
        if is_there and await folder.is_folder_damaged() and not self._exclusive.locked():
            failure = FailedRun(self._host.clock.now_ms(), _DAMAGE_NOTED)
            await self._note(
                lambda now: now.failed(address, failure) if now.find(address) == before else now
            )

    async def _notice_command(self) -> None:
        """Read what a scheduled destination keeps after `backup create` has written there."""
        good, before = self.record.last_good, self._known_good
        self._known_good = good
        if good is None or good == before or self.record.find(good.folder) is None:
            return
        try:
            found = await (await self._open(await self.location(good.folder))).describe()
        except GarageLiteError as error:
            log.info("%s can't be read: %s", good.folder, error.message)
        else:
            if found is not None and found.root is not None:
                await self._note(partial(_with_root, good.folder, found.root))

    def _report(self, progress: Progress) -> None:
        if self._activity is not None:
            self._activity.progress = progress

    def _progress_text(self) -> str:
        return f"{found.done}/{found.total}" if (found := self.progress) and found.total else ""

    # --- the jobs

    def _verification_job(self, address: str, *, sample: bool) -> Job:
        async def work() -> None:
            destination = await self._open(await self.location(address))
            last = self._scheduled(address).verification
            if (found := await destination.verify(self._report, sample=sample)) is None:
                return
            # A failure is alerted, and a run follows soon. Lasting damage is alerted only once.
            is_news = sample and (last is None or last.error != found.message[:_MESSAGE_CHARS_MAX])
            if found.is_damage or (found.is_history_damaged and is_news):
                await self._note_failure(address, found.message)
            raise BackupFailed(found.message)

        async def finish(state: JobState, error: str | None) -> None:
            if error is not None:
                log.error("The verification of %s failed: %s", address, error)
            if state is not JobState.CANCELED:
                message = error and error[:_MESSAGE_CHARS_MAX]
                result = Verification(self._host.clock.now_ms(), message, sample)
                await self._note_fields(address, verification=result)
            if not sample:
                self._to_verify.discard(address)
            self._end()

        self._begin(address, "verify")
        return Job("Backup verification", work, finish, progress=self._progress_text)

    async def _back_up(self, address: str) -> None:
        destination = await self._open(await self.location(address))
        if (schedule := self._scheduled(address)).is_retention_pending:
            # First, because this frees space on a destination that is full.
            root = await destination.set_retention(schedule.retention)
            await self._note(partial(_with_root, address, root))
        root, copied_bytes = await destination.back_up(self.source(), self._report)
        self._known_good = self.record.last_good
        await self._note(partial(_with_root, address, root))
        if found := root.generations[0].problems:
            # The message is shortened, so the advice goes before the names of the objects.
            problems = "; ".join(sorted(found, key=lambda each: each.startswith("Incomplete obj")))
            raise BackupFailed(f"The backup is incomplete. {problems}")
        if (last := schedule.verification) and last.error is not None and not last.is_sample:
            await self._note_fields(address, verification=None)  # it describes an earlier state
        log.info("Backed up into %s; %d bytes were copied", address, copied_bytes)

    async def _end_backup(self, address: str, state: JobState, error: str | None) -> None:
        if error is not None:
            log.error("The backup into %s failed: %s", address, error)
            await self._note_failure(address, error)
        has_yielded = self._activity is not None and self._activity.has_yielded
        if state is JobState.CANCELED and has_yielded and self.record.find(address) is not None:
            self._yields[address] += 1
            self._requested.add(address)
        else:
            self._yields.pop(address, None)
            self._requested.discard(address)
            await self._note(partial(self._with_request, address))
        self._present.add(address)
        if error is not None:
            await self._look_at_folder(address)
        self._end()


def _with_root(address: str, root: Root, record: BackupRecord) -> BackupRecord:
    """Record what a destination keeps, unless the owner has chosen something else meanwhile."""
    record, found = record.changed(address, generations=len(root.generations)), record.find(address)
    if found is None or (found.is_retention_pending and found.retention != root.retention):
        return record
    return record.changed(address, retention=tuple(root.retention), is_retention_pending=False)


@contextlib.asynccontextmanager
async def _checking(address: str) -> AsyncIterator[None]:
    """Report the failures of a destination to the caller of an operation, and in time."""
    try:
        async with asyncio.timeout(None if address.startswith("/") else CHECK_SECONDS):
            yield
    except TimeoutError as error:
        raise InvalidArgument(f"{address} does not respond.") from error
    except BackupFailed as error:
        is_denied = getattr(error.__cause__, "errno", None) in (errno.EACCES, errno.EROFS)
        raise InvalidArgument(error.message + _RIGHTS_ADVICE * is_denied) from error
