"""The running node's part in backups: it serves as a source, and it runs the schedule.

This module takes the owner's requests. In `schedule/`, `destinations.py` has the record,
`dispatcher.py` starts and stops the jobs, and `jobs.py` has their work.

Every node imports this module, so it imports the rest of the package only when that is needed.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
from collections.abc import AsyncIterator, Callable, Coroutine, Hashable, Set
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import (
    GarageLiteError,
    InvalidArgument,
    NotAllowedHere,
    StorageFailed,
    TooBusy,
)
from garage_lite.core.health.backups import (
    INTERVAL_SECONDS_DEFAULT,
    IS_TRIAL,
    TRIAL_MARKER,
    BackupRecord,
    BackupSchedule,
    Progress,
    ScheduleOptions,
)
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.text.message import joined, said
from garage_lite.core.text.passwords import TOO_WEAK, is_weak_passphrase
from garage_lite.core.text.placeholders import is_placeholder
from garage_lite.node import Node
from garage_lite.services.backup.host import Host, import_in_thread
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.passphrase import as_generated, new_passphrase
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.schedule.destinations import Destinations
from garage_lite.services.backup.schedule.dispatcher import Dispatcher
from garage_lite.services.backup.schedule.priorities import Claim, Kind
from garage_lite.services.backup.secret_file import Secrets
from garage_lite.services.backup.sources.snapshot import NO_LAYOUT, discard_snapshot
lazy from garage_lite.services.backup.repository.root import Root
lazy from garage_lite.services.backup.restore.saved_keys import find_keys
lazy from garage_lite.services.backup.schedule.jobs import Report
lazy from garage_lite.services.backup.schedule.passphrase_change import change_on_node
lazy from garage_lite.services.backup.schedule.planning import Plan
lazy from garage_lite.services.backup.schedule.rotation import secret_keys
lazy from garage_lite.services.backup.schedule.runner import Runner
lazy from garage_lite.services.backup.schedule.scheduled import (
    Destination,
    changed_schedule,
    check_request,
    retention_fields,
)
lazy from garage_lite.services.backup.sources.running import node_source
lazy from garage_lite.services.backup.sources.source import BackupSource
lazy from garage_lite.web.admin.api.backup import BackupGenerations, BackupListing

log = logging.getLogger(__name__)

SOURCE_OPERATION: Final = "BackupSource"
"""The RPC that `api/remote.py` serves."""
CHECK_SECONDS: Final = 45.0
"""Time for testing an off-site destination. It is shorter than the command line's timeout."""
_RIGHTS_ADVICE: Final = (
    "The user who runs the node must be able to write there. The packaged service runs as"
    " garage-lite, and can write only below /srv, /mnt and /media."
)
PENDING_MAX: Final = 32
KEPT_SECONDS: Final = 10.0
"""How long a result waits for the next request of a client that polls."""


@dataclass(frozen=True, slots=True)
class BackupObservation:
    """One scheduled destination."""

    address: str
    error: str | None = None
    """The reason why its last run failed."""
    is_overdue: bool = False
    is_unconfirmed: bool = False
    """Whether the owner has yet to type its generated passphrase back."""
    overdue_because: str | None = None
    """Either "paused", or "running" if a long run is making progress."""
    damaged_ms: int | None = None
    """When older generations were found to have lost data, if that was recently."""
    has_placeholder: bool = False
    """Whether its passphrase is a placeholder. Only a new backup refuses one."""


class _Prepared(NamedTuple):
    """A destination that is ready for its schedule."""

    fields: dict[str, Any]
    """New values for its `BackupSchedule`."""
    root: Root
    location: Location
    has_generated_passphrase: bool


def _needs_new_passphrase(options: ScheduleOptions, stored: Secrets, *, is_scheduled: bool) -> bool:
    """Return whether a new encrypted backup gets a generated passphrase."""
    if options.passphrase:
        return False
    # A new disk at a scheduled address gets the passphrase that the owner has written down.
    return not (is_scheduled and stored.passphrase)


def _check_strength(secrets: Secrets, options: ScheduleOptions) -> None:
    if options.refuse_weak and is_weak_passphrase(secrets.passphrase or ""):
        raise InvalidArgument(TOO_WEAK)


class BackupService(Destinations):
    """The backups of one running node. Run `run_schedule` in a task."""

    def __init__(self, host: Host, node: Node, hostname: str, console_directory: str) -> None:
        super().__init__(host, node)
        self._hostname, self._console_directory = hostname, console_directory
        self.directories = [node.config.metadata_dir, *(d.path for d in node.config.data_dir)]
        self.dispatcher = Dispatcher(self, self._node_source)
        self._changes: dict[str, asyncio.Event] = {}
        """By address. The event is set when the change of that destination has ended."""
        self.listings = PendingListings()

    async def run_schedule(self) -> None:
        """Run the backups that are due, until cancelled."""
        # A crash leaves snapshots.
        await asyncio.to_thread(discard_snapshot, self.host, self.node.config.metadata_dir)
        try:
            await self.dispatcher.run()
        finally:
            await self.listings.stop()

    # --- the state

    @property
    def is_running(self) -> bool:
        """Whether a job runs or is about to, also for a command."""
        return self.dispatcher.is_running

    @property
    def delays_update(self) -> bool:
        """Whether a restart should wait for a job. It does not wait for one that takes days."""
        return self.dispatcher.delays_update

    @property
    def progress(self) -> Progress | None:
        """The progress of the first scheduled run or verification, or None if there is none."""
        runners = self.dispatcher.runners()
        waiting = (each for each in runners if each.state == "waiting")
        is_asked = any(each.is_requested(Kind.VERIFICATION) for each in waiting)
        active = (each.progress for each in runners if each.progress is not None)
        return next(active, Progress("verify") if is_asked else None)

    def state_of(self, address: str) -> str:
        return self.dispatcher.runner(address).state if self.record.find(address) else "idle"

    @property
    def refusal(self) -> str | None:
        """The reason why this node can't be backed up, or None."""
        if self.node.platform.is_trial_restore:
            return IS_TRIAL
        return None if self.node.layout.history.current.ready else NO_LAYOUT

    def observations(self) -> tuple[BackupObservation, ...]:
        now_ms = self.host.clock.now_ms()
        return tuple(
            BackupObservation(
                each.address,
                None if each.failure is None else each.failure.message,
                self.record.is_overdue(each, now_ms),
                each.is_encrypted and self.secrets.of(each.address).is_unconfirmed,
                _overdue_because(each, now_ms),
                each.damage_news_ms(now_ms),
                each.is_encrypted and is_placeholder(self.passphrase_of(each.address) or ""),
            )
            for each in self.record.destinations
            if not self.node.platform.is_trial_restore
        )

    # --- uses besides the schedule

    @contextlib.asynccontextmanager
    async def _node_source(self) -> AsyncIterator[BackupSource]:
        await import_in_thread("sources.running")
        names = self._hostname, self._console_directory
        async with node_source(self.host, self.node, *names, self.note) as source:
            yield source

    @contextlib.asynccontextmanager
    async def source(self, address: str = "") -> AsyncIterator[BackupSource]:
        """Serve as the source of one backup that is not scheduled. Raises BackupFailed."""
        async with self.command() as (source, claim):
            await self.dispatcher.reserve(claim, address)
            yield source

    @contextlib.asynccontextmanager
    async def command(self) -> AsyncIterator[tuple[BackupSource, Claim]]:
        """Like `source`, for a command that names its destination later, with `reserve`."""
        async with self.dispatcher.claiming(Kind.COMMAND) as claim, self._node_source() as source:
            yield source, claim

    @contextlib.asynccontextmanager
    async def browsing(self, address: str) -> AsyncIterator[Location]:
        """Read a little from a scheduled destination, beside its jobs. Raises InvalidArgument."""
        location = await self.location(address)
        async with self.readers(location.address).browsers:
            yield replace(location, is_interactive=True)

    @contextlib.asynccontextmanager
    async def restoring(self, address: str) -> AsyncIterator[tuple[Location, Report]]:
        """Restore files from a scheduled destination, whose jobs stop meanwhile. Provide its
        location, and a function to call with the progress. Raises InvalidArgument."""
        location = await self.location(address)
        async with self.dispatcher.restoring(location.address) as report:
            yield location, report

    async def cluster_keys(self, wanted: Set[str]) -> list[bytes]:
        """See `saved_keys.find_keys`."""
        await import_in_thread("restore.saved_keys")
        return await find_keys(self.host, self.record.destinations, self.browsing, wanted)

    async def generations(self, address: str) -> BackupGenerations:
        """Return the result of ListBackupGenerations. Raises InvalidArgument."""
        location = await self.location(address)
        async with _checking(location.address):
            destination = await self.open(location)
            return await destination.generations(self.scheduled(address).damaged)

    def new_passphrase(self) -> str:
        return new_passphrase(self.host.entropy.token)

    def passphrase_of(self, address: str) -> str | None:
        """No Admin API operation may return this."""
        return self.secrets.of(address).passphrase

    async def confirm_passphrase(self, address: str, typed: str) -> None:
        """Record that the owner has a generated passphrase. Raises InvalidArgument, StorageFailed.

        A chosen one is never compared, so that this does not help to guess it.
        """
        address = self.scheduled(address).address
        async with self._changing(address):
            secrets = self.secrets.of(address)
            if secrets.passphrase is None or as_generated(secrets.passphrase) is None:
                raise InvalidArgument("This backup has no generated passphrase to confirm.")
            if as_generated(typed) != secrets.passphrase:
                raise InvalidArgument(
                    "This is not the passphrase of the backup. Check each of its eight words."
                )
            await self.secrets.set(address, replace(secrets, is_unconfirmed=False))

    async def change_passphrase(self, address: str, passphrase: str, is_generated: bool) -> None:
        """A job at the destination stops meanwhile. Raises GarageLiteError."""
        await import_in_thread("schedule.passphrase_change")
        address = self.scheduled(address).address
        async with (
            self._changing(address),
            _checking(address),
            self.dispatcher.claiming(Kind.COMMAND) as claim,
        ):
            await self.dispatcher.reserve(claim, address)
            await change_on_node(self, address, passphrase, is_generated)

    async def end_trial(self) -> None:
        """Make a trial restore the real node from its next start. Raises GarageLiteError."""
        files, directory = self.host.files, self.node.config.metadata_dir

        def remove() -> bool:
            if is_there := files.exists(f"{directory}/{TRIAL_MARKER}"):
                files.remove(f"{directory}/{TRIAL_MARKER}")
                files.sync_directory(directory)
            return is_there

        try:
            if not await asyncio.to_thread(remove) and not self.node.platform.is_trial_restore:
                raise NotAllowedHere("This node is not a trial restore.")
        except OSError as error:
            raise StorageFailed(
                said(t"{directory} can't be written: {error.strerror:message}.")
            ) from error

    # --- changes of the schedule

    @contextlib.asynccontextmanager
    async def _changing(self, *addresses: str) -> AsyncIterator[None]:
        """Be the only one to change these destinations. One that hangs must not block others."""
        while busy := [self._changes[each] for each in addresses if each in self._changes]:
            await busy[0].wait()
        ended = asyncio.Event()
        self._changes |= dict.fromkeys(addresses, ended)
        try:
            yield
        finally:
            for each in addresses:
                del self._changes[each]
            ended.set()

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
        await import_in_thread("schedule.scheduled")
        await import_in_thread("schedule.planning")
        address = check_request(address, interval_s, options)
        async with self._changing(address):
            self.record.replaced_by(address, add=options.add)  # refuses before anything is written
            plan = Plan(self, address, options)
            await plan.begin()
            async with _checking(address):
                prepared = await self._prepare(address, force, options)
            root = prepared.root
            await plan.examine(prepared.location, root)
            run = root.generations[0].summary.run if root.generations else None
            old, now_ms = self.record.find(address), self.host.clock.now_ms()
            every_s = interval_s or (old.interval_s if old else INTERVAL_SECONDS_DEFAULT)

            def change(record: BackupRecord) -> BackupRecord:
                replaced = record.replaced_by(address, add=options.add)
                record = record.scheduled(address, every_s, now_ms, run, replaced)
                return plan.applied(record, now_ms).changed(address, **prepared.fields)

            await self.store(change)
            if run is None and old is not None and old.generations:
                self.disks.forget(address)
            if old is not None and old.bandwidth != prepared.fields["bandwidth"]:
                self.dispatcher.runner(address).stop()
            if plan.changes_buckets(old):
                self.dispatcher.runner(address).stop()
                self.dispatcher.runner(address).request(Kind.RUN)
            for each in self.record.destinations if old is None else ():
                # A restore from the other destinations then brings the new one back too.
                if each.good_ms and each.paused_ms is None and not (each.failure or each.is_away):
                    self.dispatcher.runner(each.address).request(Kind.RUN)
            self.dispatcher.wake()
            await self._forget_secrets()
        return prepared.has_generated_passphrase

    async def _prepare(self, address: str, force: bool, options: ScheduleOptions) -> _Prepared:
        """Open the destination's backup or start an empty one, and store the secrets that open it.

        An encrypted backup that exists stays encrypted, and keeps its passphrase.
        """
        old = self.record.find(address)
        wanted = changed_schedule(old or BackupSchedule(address, 0, 0), options)
        stored = self.secrets.of(address)
        secrets = stored.changed(options)
        destination = await self.open(self.location_of(wanted, secrets))
        existing = await destination.describe()
        root = None
        is_generated = False
        if existing is not None:
            root = existing.root
            wanted = wanted._replace(is_encrypted=wanted.is_encrypted or existing.is_encrypted)
            secrets = replace(secrets, passphrase=existing.passphrase or secrets.passphrase)
        elif wanted.is_encrypted:
            is_generated = _needs_new_passphrase(options, stored, is_scheduled=old is not None)
            if is_generated:
                secrets = secrets.generated(options)
            _check_strength(secrets, options)
        retention = retention_fields(old, root, options.retention)

        location = self.location_of(wanted, secrets)
        destination = await self.open(location)
        if root is None and wanted.is_encrypted:
            root = await self._create_encrypted(destination, address, secrets, force)
        elif root is None or not self.dispatcher.is_in_use(address):
            # Preparing claims the backup, so it is left out while this node is working there.
            root = await destination.prepare(force)
        if wanted.is_encrypted:
            await self.secrets.set(address, secrets)
        fields = {
            "is_encrypted": wanted.is_encrypted,
            "region": wanted.region,
            "bandwidth": wanted.bandwidth,
            "generations": len(root.generations),
            **retention,
        }
        return _Prepared(fields, root, location, is_generated)

    async def _create_encrypted(
        self, destination: Destination, address: str, secrets: Secrets, force: bool
    ) -> Root:
        """Store the passphrase before anything exists that only it can open."""
        before = self.secrets.of(address)
        await self.secrets.set(address, secrets)
        try:
            return await destination.prepare(force)
        except GarageLiteError:
            with contextlib.suppress(GarageLiteError):  # the first error is the one to report
                if await destination.describe() is None:
                    await self.secrets.set(address, before)
            raise

    async def clear_schedule(self, address: str | None = None) -> None:
        """Remove one destination or all, and cancel their runs. They keep their backups."""
        removed = self.chosen(address) if address is not None else self.addresses()
        async with self._changing(*removed):
            await self.store(lambda record: record.without(removed))
            self.dispatcher.wake()
        await self._forget_secrets()

    async def _forget_secrets(self) -> None:
        """Remove the secrets and the caches of the destinations that are no longer scheduled."""
        await self.caches.keep_only([*self.addresses(), *self._changes])
        try:
            kept = [*self.addresses(), *self._changes, *secret_keys(self.record)]
            await self.secrets.keep_only(kept)
        except GarageLiteError as error:  # the schedule has changed all the same
            log.warning("The secrets of a former backup can't be removed: %s", error.message)

    # --- requests

    def _unpaused(self, address: str | None) -> list[Runner]:
        self.refuse_in_trial()
        chosen = [self.dispatcher.runner(each) for each in self.chosen(address)]
        if all(each.is_paused for each in chosen):
            paused = (
                "All backups are paused."
                if address is None
                else said(t"Backups into {address} are paused.")
            )
            raise NotAllowedHere(
                said(t"{paused:message} Resume them with `garage-lite backup resume`.")
            )
        return [each for each in chosen if not each.is_paused]

    def run_now(self, address: str | None = None) -> None:
        """Request a run into one destination, or all that are not paused. Raises CallerError."""
        for runner in self._unpaused(address):
            runner.request(Kind.RUN)
        self.dispatcher.wake()

    def verify_now(self, address: str | None = None) -> None:
        """Request a verification, like `run_now`. It follows a run. Raises CallerError."""
        for runner in self._unpaused(address):
            runner.request(Kind.VERIFICATION)
        self.dispatcher.wake()

    async def save_requests(self) -> None:
        """Have the requested jobs start again if the node restarts before they end."""
        for runner in self.dispatcher.runners():
            await self.note(runner.with_requests)

    async def set_paused(self, address: str | None, is_paused: bool) -> None:
        """Pause or resume the jobs of one destination or all. Raises GarageLiteError."""
        chosen, paused_ms = self.chosen(address), self.host.clock.now_ms() if is_paused else None
        if not is_paused:
            self.refuse_in_trial()

        def change(record: BackupRecord) -> BackupRecord:
            for each in record.destinations:
                # A restore that began during a pause is stopped only by a later one.
                is_restoring = self.dispatcher.restore_progress(each.address) is not None
                is_new = is_restoring or (each.paused_ms is not None) != is_paused
                if each.address in chosen and is_new:
                    record = record.changed(each.address, paused_ms=paused_ms)
            return record

        await self.store(change)
        self.dispatcher.wake()


def _overdue_because(schedule: BackupSchedule, now_ms: int) -> str | None:
    if schedule.paused_ms is not None:
        return "paused"
    return "running" if schedule.is_progressing(now_ms) else None


@contextlib.asynccontextmanager
async def _checking(address: str) -> AsyncIterator[None]:
    """Report the failures of a destination to the caller of an operation, and in time."""
    try:
        async with asyncio.timeout(None if address.startswith("/") else CHECK_SECONDS):
            yield
    except TimeoutError as error:
        raise InvalidArgument(said(t"{address} does not respond.")) from error
    except BackupFailed as error:
        is_denied = getattr(error.__cause__, "errno", None) in (errno.EACCES, errno.EROFS)
        message = joined([error.message, _RIGHTS_ADVICE]) if is_denied else error.message
        raise InvalidArgument(message) from error


class PendingListings:
    """The listings of backups that are being read. Each goes on after its request has ended.

    The first listing after the loss of a cache rebuilds it, which takes minutes for a large backup.
    """

    def __init__(self) -> None:
        self._tasks: dict[Hashable, asyncio.Task[BackupListing]] = {}

    async def result(
        self,
        request: Hashable,
        work: Callable[[], Coroutine[Any, Any, BackupListing]],
        seconds: float | None,
    ) -> BackupListing | None:
        """Start the work unless the same request has, and return None if it takes longer.

        Raises TooBusy, or the work's error.
        """
        if (task := self._tasks.get(request)) is None:
            if len(self._tasks) >= PENDING_MAX:
                raise TooBusy("Too many listings of backups are being read. Try again later.")
            task = self._tasks[request] = asyncio.create_task(work())
            task.add_done_callback(lambda done: self._keep(request, done))
        await asyncio.wait([task], timeout=seconds)
        if not task.done():
            return None
        self._forget(request, task)
        return task.result()

    def _keep(self, request: Hashable, task: asyncio.Task[BackupListing]) -> None:
        if not task.cancelled():
            task.exception()  # Only a client that still asks is told about it.
            asyncio.get_running_loop().call_later(KEPT_SECONDS, self._expire, request, id(task))

    def _expire(self, request: Hashable, identity: int) -> None:
        """The timer must not keep a page in memory that was delivered at once."""
        task = self._tasks.get(request)
        if task is not None and id(task) == identity and task.done():
            del self._tasks[request]

    def _forget(self, request: Hashable, task: asyncio.Task[BackupListing]) -> None:
        if self._tasks.get(request) is task:
            del self._tasks[request]

    async def stop(self) -> None:
        await cancel_and_wait(*self._tasks.values())
        self._tasks.clear()
