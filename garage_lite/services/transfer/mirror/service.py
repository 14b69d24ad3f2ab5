"""The mirrors of one node. Each has a file, and a scheduler that runs it whenever it is due.

A mirror's destination is tested before objects are sent to it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from garage_lite.core.block.pacing import BandwidthSchedule, TokenBucket
from garage_lite.core.errors import GarageLiteError, InvalidArgument, NoSuchBucket, StorageFailed
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.ports import Files
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.text.message import joined, said
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles, JobStore
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS, Scheduler
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.backoff import Backoff, asked_pause_s
from garage_lite.services.transfer.client.errors import RemoteError
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.engine.interfaces import TransferError, TransferSource
from garage_lite.services.transfer.engine.report import Estimate
from garage_lite.services.transfer.engine.run import RunOptions, copy_bucket, count_source
from garage_lite.services.transfer.mirror.bandwidth import Limit, Pacer
from garage_lite.services.transfer.mirror.destination import RemoteDestination, RestoreCheck
from garage_lite.services.transfer.mirror.record import MirrorRecord, Run, Settings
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
RUN_BACKOFF: Final = Backoff(attempts=5)
CHECK_BACKOFF: Final = Backoff(attempts=3)
_DAMAGED: Final = "Its file is damaged. Remove the mirror and add it again."
PROBE_KEY: Final = "garage-lite-write-test"


@dataclass(frozen=True, slots=True)
class MirrorServices:
    """What mirrors need from their node."""

    runner: WorkerRunner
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

    scheduler: Scheduler

    def __init__(self, record: MirrorRecord) -> None:
        self.record = record
        self.run: Run | None = None
        """The run in progress."""
        self.estimate = Estimate()
        self.run_again = False
        """Whether a run was requested since the last one started."""
        self.asked_until_ms = 0
        """The end of the pause that the server has asked for, on the monotonic clock."""

    async def stop(self) -> None:
        await self.scheduler.stop()
        self.run = None


class Mirrors:
    """Changes raise InvalidArgument or StorageFailed, and then leave everything as it was."""

    def __init__(self, services: MirrorServices) -> None:
        self._services = services
        self._clock = services.storage.clock
        self._store = JobStore(MirrorRecord, JobFiles(services.files, services.directory))
        self._changing = asyncio.Lock()
        self._slots = asyncio.Semaphore(RUNS_MAX)
        self.by_name: dict[str, Mirror] = {}
        self.damaged = self._store.damaged
        """The mirrors whose files cannot be understood."""

    async def start(self) -> Mirrors:
        try:
            await self._store.load(lambda record: record.since_ms)
        except OSError as error:
            directory = self._services.directory
            raise StorageFailed(
                said(t"{directory} cannot be read: {error.strerror:message}.")
            ) from error
        for name in self.damaged:
            log.error("Mirror %s cannot run. %s", name, _DAMAGED)
        for name, record in self._store.records.items():
            self._launch(name, record)
        return self

    async def stop(self) -> None:
        await asyncio.gather(*(mirror.stop() for mirror in self.by_name.values()))
        await self._store.files.flush()

    def figures(self, now_ms: int) -> dict[str, tuple[int, int, int]]:
        """Return each mirror's last success in seconds since 1970, its lag and its failed runs."""
        records = {name: each.record for name, each in self.by_name.items()}
        return {
            name: ((each.good_ms or 0) // 1000, each.lag_s(now_ms), each.failed_runs)
            for name, each in records.items()
        }

    def behind(self) -> list[tuple[str, str]]:
        """Return the name of each mirror that is behind, and the reason."""
        found = dict.fromkeys(self.damaged, _DAMAGED)
        for name, mirror in self.by_name.items():
            if mirror.record.is_behind(self._clock.now_ms()):
                last = mirror.record.last_run
                found[name] = (last and last.error) or "No run has finished in time."
        return sorted(found.items())

    def named(self, name: str) -> Mirror:
        if name in self.damaged:
            raise InvalidArgument(said(t"The mirror {name!r} cannot run. {_DAMAGED:message}"))
        if name not in self.by_name:
            raise InvalidArgument(said(t"This node has no mirror named {name[:100]!r}."))
        return self.by_name[name]

    # --- changes

    async def create(self, settings: Settings) -> Mirror:
        """Test the destination, save the mirror, and start its first run."""
        async with self._changing:
            if settings.name in self.by_name or settings.name in self.damaged:
                raise InvalidArgument(
                    said(
                        t"A mirror named {settings.name!r} already exists. Change it, or choose"
                        t" another name."
                    )
                )
            if len(self.by_name) >= MIRRORS_MAX:
                raise InvalidArgument(said(t"A node can have at most {MIRRORS_MAX} mirrors."))
            for name, other in self.by_name.items():
                if settings.overlaps(other.record.settings):
                    raise InvalidArgument(
                        said(
                            t"The mirror {name!r} already writes there. Choose another bucket or"
                            t" prefix."
                        )
                    )
            await self._check(settings, is_new=True)
            record = MirrorRecord(settings, self._clock.now_ms())
            await self._save(record)
            return self._launch(settings.name, record)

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
                    await mirror.stop()
                record.settings, record.requested = new, record.requested or restart
                if old.paused and not new.paused:
                    record.since_ms = self._clock.now_ms()
                await self._save(record)
            except StorageFailed:
                record.settings, (record.requested, record.since_ms) = old, before
                raise
            finally:
                mirror.scheduler.wake()
                if restart:
                    mirror.scheduler.start()
            return mirror

    def run_now(self, name: str) -> Mirror:
        """Request a run that starts after this call."""
        mirror = self.named(name)
        if mirror.record.settings.paused:
            raise InvalidArgument(said(t"The mirror {name!r} is paused. Resume it first."))
        mirror.record.requested = mirror.run_again = True
        mirror.scheduler.wake()
        return mirror

    async def remove(self, name: str) -> list[str]:
        """Forget a mirror, and leave its copy. Return the keys whose uploads it could not abort."""
        async with self._changing:
            mirror = None if name in self.damaged else self.named(name)
            try:
                if mirror is not None:
                    await mirror.stop()
                    await self._abort_uploads(mirror.record)
                await self._store.remove(name)
            except BaseException as error:
                if mirror is not None:
                    mirror.scheduler.start()
                if isinstance(error, OSError):
                    raise StorageFailed(
                        said(t"Removing the mirror failed: {error.strerror:message}.")
                    ) from error
                raise
            return sorted(self.by_name.pop(name).record.uploads) if mirror else []

    async def _abort_uploads(self, record: MirrorRecord) -> None:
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
            raise InvalidArgument(said(t"{settings.endpoint.host} does not respond.")) from error

    async def _save(self, record: MirrorRecord) -> None:
        try:
            await self._store.save(record.settings.name, record)
        except OSError as error:
            raise StorageFailed(
                said(t"Saving the mirror's state failed: {error.strerror:message}.")
            ) from error

    # --- runs

    def _launch(self, name: str, record: MirrorRecord) -> Mirror:
        mirror = self.by_name[name] = Mirror(record)
        mirror.scheduler = Scheduler(self._services.runner, partial(self._next_job, mirror))
        mirror.scheduler.start()
        return mirror

    async def _next_job(self, mirror: Mirror, now_ms: int | None) -> Job | float:
        if now_ms is None and mirror.record.requested:
            now_ms = self._clock.now_ms()
        if now_ms is None or (due_ms := mirror.record.next_run_ms(now_ms)) is None:
            return POLL_SECONDS
        if due_ms > now_ms:
            return (due_ms - now_ms) / 1000
        if not mirror.record.requested and self._clock.monotonic_ms() < mirror.asked_until_ms:
            return POLL_SECONDS

        def sample() -> None:
            if mirror.run is not None:
                mirror.estimate.update(mirror.run.report, self._clock.monotonic_ms())

        return Job(
            said(t"Mirror {mirror.record.settings.name}"),
            partial(self._run_once, mirror),
            partial(self._finish, mirror),
            progress=lambda: mirror.run.report.sum().progress_text() if mirror.run else "",
            sample=sample,
            expected=(TransferError,),
        )

    async def _run_once(self, mirror: Mirror) -> None:
        """A run that is interrupted is still due after a restart."""
        async with self._slots:
            if mirror.record.compared_ms > self._clock.now_ms():  # The clock was ahead.
                mirror.record.compared_ms = 0
            mirror.run, mirror.estimate, mirror.run_again = (
                Run(self._clock.now_ms()),
                Estimate(),
                False,
            )
            try:
                await self._copy(mirror.record, mirror.run)
            except (RemoteError, TransferError) as error:
                pause_ms = int(1000 * asked_pause_s(error))
                mirror.asked_until_ms = self._clock.monotonic_ms() + pause_ms
                raise

    async def _finish(self, mirror: Mirror, _: JobState, error: str | None) -> None:
        record, name, run = mirror.record, mirror.record.settings.name, mirror.run
        assert run is not None
        mirror.run, run.error = None, error
        counts = run.report.sum()
        if run.error is not None and record.settings.delete and not counts.deleted:
            run.error = joined([run.error, "Nothing was deleted at the destination."])
        record.end_run(run, self._clock.now_ms())
        record.requested = mirror.run_again
        if run.error is not None:
            log.warning("Mirror %s failed: %s", name, run.error)
        elif counts.copied or counts.deleted:
            log.info("Mirror %s copied %d and deleted %d", name, counts.copied, counts.deleted)
        await self._save(record)

    async def _copy(self, record: MirrorRecord, run: Run) -> None:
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
            await copy_bucket(source, destination, report, settings.name, options)
            await uploads.abort_all()
            if destination.needs_review:
                await Review(source, destination, settings, run, CONCURRENCY).run()
        counts = report.sum()
        if settings.delete and not counts.failed and not counts.conflicts:
            await services.restore.settle(settings)

    def _source(self, settings: Settings) -> LocalSource:
        bucket = BucketId(bytes.fromhex(settings.bucket_id))
        return LocalSource(self._services.storage, self._services.catalog, bucket)

    def _rate(self, record: MirrorRecord) -> int:
        if record.settings.bandwidth == "0":
            return 0
        minute = self._services.minute_of_day(self._clock.now_us())
        return BandwidthSchedule.parse(record.settings.bandwidth).rate_at(minute)


async def prepare_bucket(
    client: S3Client, settings: Settings, catalog: CatalogCache, nodes: Collection[NodeId]
) -> bool:
    """Create the remote bucket if it is missing, and return whether it was.

    Raises RemoteError, or InvalidArgument if it is the mirrored bucket itself. Addresses cannot
    show that, so it is recognized by the node id that every response of this program carries.
    """
    try:
        headers = await client.probe(settings.remote_bucket, settings.remote_prefix)
    except errors.BucketMissing as missing:
        try:
            await client.create_bucket(settings.remote_bucket)
        except errors.Denied as denied:
            message = said(
                t"{missing.message:message} This key may not create it: {denied.message:message}"
            )
            raise errors.BucketMissing(message) from denied
        await client.check_region(settings.remote_bucket, {})
        return True
    await client.check_region(settings.remote_bucket, headers)
    if headers.get("x-amz-id-2") in {node.hex()[:16] for node in nodes}:
        try:
            target = catalog.resolve(settings.remote_bucket, settings.endpoint.access_key_id)
        except NoSuchBucket:
            return False
        if target.id.hex() == settings.bucket_id:
            raise InvalidArgument("A bucket cannot be mirrored onto itself.")
    return False


async def refuse_wiping(client: S3Client, settings: Settings, source: TransferSource) -> None:
    """Refuse to propagate deletions from an empty bucket, which probably awaits its restore."""
    async with (
        aclosing(source.listing()) as here,
        aclosing(client.list_objects(settings.remote_bucket, settings.remote_prefix)) as there,
    ):
        if await anext(here, None) is None and await anext(there, None) is not None:
            raise InvalidArgument(
                "The bucket is empty, so this mirror would delete every object at the destination."
                " Restore the bucket first, or do not propagate deletions."
            )


async def check_writing(client: S3Client, settings: Settings) -> None:
    """Start and abort a multipart upload, which leaves no object. Raises RemoteError."""
    key = settings.remote_prefix + PROBE_KEY
    upload_id = await client.create_upload(settings.remote_bucket, key, {})
    await client.abort_upload(settings.remote_bucket, key, upload_id)
