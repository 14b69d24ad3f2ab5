"""The mirrors of one node. Each has a file, and a task that runs it whenever it is due."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from garage_lite.core.block.pacing import BandwidthSchedule, TokenBucket
from garage_lite.core.errors import GarageLiteError, InvalidArgument, StorageFailed
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.ports import Files
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.tasks import cancel_and_wait, in_background
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.errors import RemoteError
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.engine.interfaces import TransferError
from garage_lite.services.transfer.engine.report import Estimate, Report
from garage_lite.services.transfer.engine.retry import Retrier
from garage_lite.services.transfer.engine.run import RunOptions, copy_bucket, count_source
from garage_lite.services.transfer.engine.state import JobFiles
from garage_lite.services.transfer.mirror.bandwidth import Limit, Pacer
from garage_lite.services.transfer.mirror.checks import check_writing, prepare_bucket, refuse_wiping
from garage_lite.services.transfer.mirror.destination import RemoteDestination, RestoreCheck
from garage_lite.services.transfer.mirror.record import Record, Run, Settings
from garage_lite.services.transfer.mirror.review import Review
from garage_lite.services.transfer.mirror.source import LocalSource
from garage_lite.services.transfer.mirror.uploads import Uploads

log = logging.getLogger(__name__)

MIRRORS_MAX: Final = 64
RUNS_MAX: Final = 2
"""Mirrors that copy at the same time. The others wait."""
CONCURRENCY: Final = 8
CHECK_SECONDS: Final = 40.0
"""Time for testing a destination. It is shorter than the command line's timeout."""
CLEANUP_SECONDS: Final = 10.0
CLOCK_POLL_SECONDS: Final = 60.0
RUN_BACKOFF: Final = Backoff(attempts=5)
CHECK_BACKOFF: Final = Backoff(attempts=3)
_DAMAGED: Final = "Its file is damaged. Remove the mirror and add it again."


@dataclass(frozen=True, slots=True)
class MirrorServices:
    """What mirrors need from their node."""

    files: Files
    directory: str
    storage: Storage
    catalog: CatalogCache
    nodes: Callable[[], Collection[NodeId]]
    """Returns the nodes of this cluster."""
    minute_of_day: Callable[[int], int]
    doubt: Callable[[], Awaitable[str | None]]
    """Returns why objects may be missing or outdated here, and what to do. While it does, nothing
    is deleted at the destination, and no copy is replaced with an older object."""
    restore: RestoreCheck
    limits: Sequence[Limit] = ()
    """The node's bandwidth limits."""


class Mirror:
    """A mirror's saved record and its current activity."""

    def __init__(self, record: Record) -> None:
        self.record = record
        self.run: Run | None = None
        """The run in progress."""
        self.estimate = Estimate()
        self.task: asyncio.Task[None] | None = None
        self.wake = asyncio.Event()
        self.run_again = False
        """Whether a run was requested while one was in progress."""


class Mirrors:
    """Changes raise InvalidArgument or StorageFailed, and then leave everything as it was."""

    def __init__(self, services: MirrorServices) -> None:
        self._services = services
        self._clock = services.storage.clock
        self._files = JobFiles(services.files, services.directory)
        self._changing = asyncio.Lock()
        self._slots = asyncio.Semaphore(RUNS_MAX)
        self.by_name: dict[str, Mirror] = {}
        self.damaged: set[str] = set()
        """The mirrors whose files cannot be understood."""

    def now_ms(self) -> int:
        return self._clock.now_ms()

    async def start(self) -> None:
        files, directory = self._services.files, self._services.directory
        try:
            documents = await self._files.load()
            exists = await asyncio.to_thread(files.exists, directory)
            names = await asyncio.to_thread(files.names, directory) if exists else []
        except OSError as error:
            raise StorageFailed(f"{directory} cannot be read: {error.strerror}.") from error
        for name in (each.removesuffix(".json") for each in names if each.endswith(".json")):
            try:
                self.by_name[name] = Mirror(Record.unpack(documents[name]))
            except (LookupError, TypeError, AttributeError, InvalidArgument):
                log.error("Mirror %s cannot run. %s", name, _DAMAGED)
                self.damaged.add(name)
        for mirror in self.by_name.values():
            self._launch(mirror)

    async def stop(self) -> None:
        await cancel_and_wait(*(mirror.task for mirror in self.by_name.values()))
        await self._files.flush()

    def behind(self) -> list[tuple[str, str]]:
        found = dict.fromkeys(self.damaged, _DAMAGED)
        for name, mirror in self.by_name.items():
            if mirror.record.is_behind(self.now_ms()):
                last = mirror.record.last_run
                found[name] = (last and last.error) or "No run has finished in time."
        return sorted(found.items())

    def named(self, name: str) -> Mirror:
        if name in self.damaged:
            raise InvalidArgument(f"The mirror {name!r} cannot run. {_DAMAGED}")
        if name not in self.by_name:
            raise InvalidArgument(f"This node has no mirror named {name[:100]!r}.")
        return self.by_name[name]

    # --- changes

    async def create(self, settings: Settings) -> Mirror:
        """Test the destination, save the mirror, and start its first run."""
        async with self._changing:
            if settings.name in self.by_name or settings.name in self.damaged:
                raise InvalidArgument(
                    f"A mirror named {settings.name!r} already exists. Change it, or choose "
                    "another name."
                )
            if len(self.by_name) >= MIRRORS_MAX:
                raise InvalidArgument(f"A node can have at most {MIRRORS_MAX} mirrors.")
            for name, other in self.by_name.items():
                if settings.overlaps(other.record.settings):
                    raise InvalidArgument(
                        f"The mirror {name!r} already writes there. Choose another bucket or"
                        " prefix."
                    )
            await self._check(settings, is_new=True)
            mirror = Mirror(Record(settings, self.now_ms()))
            await self._save(mirror.record)
            self.by_name[settings.name] = mirror
            self._launch(mirror)
            return mirror

    async def update(
        self, name: str, changes: Mapping[str, Any], endpoint_changes: Mapping[str, str]
    ) -> Mirror:
        """Change fields of the settings. A run that they affect is stopped and started again."""
        async with self._changing:
            mirror = self.named(name)
            record, old = mirror.record, mirror.record.settings
            new = replace(old, endpoint=replace(old.endpoint, **endpoint_changes), **changes)
            if new.endpoint != old.endpoint:
                await self._check(new)
            restart = any(
                getattr(old, each) != getattr(new, each)
                for each in ("endpoint", "delete", "paused")
            )
            before = record.requested, record.since_ms
            try:
                if restart:
                    await cancel_and_wait(mirror.task)
                record.settings, record.requested = new, record.requested or restart
                if old.paused and not new.paused:
                    record.since_ms = self.now_ms()
                await self._save(record)
            except StorageFailed:
                record.settings, (record.requested, record.since_ms) = old, before
                raise
            finally:
                mirror.wake.set()
                if restart:
                    self._launch(mirror)
            return mirror

    def run_now(self, name: str) -> Mirror:
        """Request a run that starts after this call."""
        mirror = self.named(name)
        if mirror.record.settings.paused:
            raise InvalidArgument(f"The mirror {name!r} is paused. Resume it first.")
        mirror.record.requested, mirror.run_again = True, mirror.run is not None
        mirror.wake.set()
        return mirror

    async def remove(self, name: str) -> list[str]:
        """Forget a mirror, and leave its copy. Return the keys whose uploads it could not abort."""
        async with self._changing:
            mirror = None if name in self.damaged else self.named(name)
            try:
                if mirror is not None:
                    await cancel_and_wait(mirror.task)
                    await self._abort_uploads(mirror.record)
                await self._files.remove(name)
            except BaseException as error:
                if mirror is not None:
                    self._launch(mirror)
                if isinstance(error, OSError):
                    raise StorageFailed(f"Removing the mirror failed: {error.strerror}.") from error
                raise
            self.damaged.discard(name)
            return sorted(self.by_name.pop(name).record.uploads) if mirror else []

    async def _abort_uploads(self, record: Record) -> None:
        if record.uploads:
            with suppress(GarageLiteError, TimeoutError):  # The record keeps what is left.
                async with (
                    asyncio.timeout(CLEANUP_SECONDS),
                    S3Client(
                        record.settings.endpoint, self._clock, backoff=CHECK_BACKOFF
                    ) as client,
                ):
                    await Uploads(client, record, partial(self._save, record)).abort_all()

    async def _check(self, settings: Settings, *, is_new: bool = False) -> None:
        services = self._services
        try:
            async with (
                asyncio.timeout(CHECK_SECONDS),
                S3Client(settings.endpoint, self._clock, backoff=CHECK_BACKOFF) as client,
            ):
                await prepare_bucket(client, settings, services.catalog, services.nodes())
                await check_writing(client, settings)
                if is_new and settings.delete:
                    await refuse_wiping(client, settings, self._source(settings))
        except (RemoteError, TransferError) as error:
            raise InvalidArgument(str(error)) from error
        except TimeoutError as error:
            raise InvalidArgument(f"{settings.endpoint.host} does not respond.") from error

    async def _save(self, record: Record) -> None:
        try:
            await self._files.save(record.settings.name, record.pack())
        except OSError as error:
            raise StorageFailed(f"Saving the mirror's state failed: {error.strerror}.") from error

    # --- runs

    def _launch(self, mirror: Mirror) -> None:
        mirror.task = asyncio.create_task(self._keep_running(mirror))

    async def _keep_running(self, mirror: Mirror) -> None:
        while True:
            mirror.wake.clear()
            now_ms = self.now_ms()
            due_ms = mirror.record.next_run_ms(now_ms)
            if due_ms is None:
                await mirror.wake.wait()
            elif due_ms > now_ms:
                with suppress(TimeoutError):
                    async with asyncio.timeout(min((due_ms - now_ms) / 1000, CLOCK_POLL_SECONDS)):
                        await mirror.wake.wait()
            else:
                async with self._slots:
                    await self._run_once(mirror)

    async def _run_once(self, mirror: Mirror) -> None:
        """Run and record the outcome. A run that is interrupted is still due after a restart."""
        record, name = mirror.record, mirror.record.settings.name
        run = mirror.run = Run(self.now_ms())
        mirror.estimate, mirror.run_again = Estimate(), False
        try:
            async with in_background(self._estimate(mirror.estimate, run.report)):
                await self._copy(record, run)
        except (TransferError, GarageLiteError) as error:
            run.error = str(error)
        except Exception as error:
            log.exception("Mirror %s failed", name)
            run.error = f"An internal error occurred ({type(error).__name__}). See the node's log."
        finally:
            mirror.run = None
        counts = run.report.sum()
        if run.error is not None and record.settings.delete and not counts.deleted:
            run.error += " Nothing was deleted at the destination."
        record.end_run(run, self.now_ms())
        record.requested = mirror.run_again
        if run.error is not None:
            log.warning("Mirror %s failed: %s", name, run.error)
        elif counts.copied or counts.deleted:
            log.info("Mirror %s copied %d and deleted %d", name, counts.copied, counts.deleted)
        try:
            await self._save(record)
        except StorageFailed as error:
            log.error("Mirror %s: %s", name, error.message)

    async def _estimate(self, estimate: Estimate, report: Report) -> None:
        while True:
            estimate.update(report, self._clock.monotonic_ms())
            await asyncio.sleep(1)

    async def _copy(self, record: Record, run: Run) -> None:
        services, settings, report = self._services, record.settings, run.report
        source = self._source(settings)
        pacer = Pacer([(partial(self._rate, record), TokenBucket()), *services.limits])
        async with S3Client(settings.endpoint, self._clock, backoff=RUN_BACKOFF) as client:
            uploads = Uploads(client, record, partial(self._save, record))
            await uploads.abort_all()
            await count_source(source, report, settings.name)
            if await prepare_bucket(client, settings, services.catalog, services.nodes()):
                report.add_note(settings.name, "", "The remote bucket was missing and was created.")
            destination = RemoteDestination(
                client, record, uploads, pacer, services.doubt, services.restore
            )
            options = RunOptions(CONCURRENCY, destination.note_extra if settings.delete else None)
            retry = Retrier(report)
            await copy_bucket(source, destination, report, settings.name, options, retry)
            await uploads.abort_all()
            if destination.needs_review:
                await Review(source, destination, settings, run, retry, CONCURRENCY).run()
        counts = report.sum()
        if settings.delete and not counts.failed and not counts.conflicts:
            await services.restore.settle(settings)

    def _source(self, settings: Settings) -> LocalSource:
        bucket = BucketId(bytes.fromhex(settings.bucket_id))
        return LocalSource(self._services.storage, self._services.catalog, bucket)

    def _rate(self, record: Record) -> int:
        if record.settings.bandwidth == "0":
            return 0
        minute = self._services.minute_of_day(self._clock.now_us())
        return BandwidthSchedule.parse(record.settings.bandwidth).rate_at(minute)
