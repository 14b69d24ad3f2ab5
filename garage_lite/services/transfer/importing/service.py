"""Starts, lists, cancels and resumes the imports of this node. One runs at a time.

A record is saved before its credentials, and its final state before they are removed. After a
crash between the two steps, the next start finds one without the other and completes the change.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterator, Sequence
from copy import deepcopy
from dataclasses import replace
from typing import Final

from garage_lite.core.disk.monitored_files import run_on_disk
from garage_lite.core.disk.set_aside import SET_ASIDE
from garage_lite.core.errors import (
    InvalidArgument,
    NodeStopping,
    NoSuchBucket,
    NotAllowedHere,
    StorageFailed,
)
from garage_lite.core.migrations.jobs import import_record
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.store.catalog.names import check_bucket_name
from garage_lite.core.text.message import coded, said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles, JobStore
from garage_lite.services.transfer.engine.interfaces import TransferError
from garage_lite.services.transfer.engine.report import Counts, Estimate, Report
from garage_lite.services.transfer.importing.context import CREDENTIALS, ImportContext
from garage_lite.services.transfer.importing.folder_job import FolderImport, release
from garage_lite.services.transfer.importing.folder_source import FolderSource
from garage_lite.services.transfer.importing.job import ImportJob, ImportSteps
from garage_lite.services.transfer.importing.journal import Journal
from garage_lite.services.transfer.importing.outage import SourceOutage
from garage_lite.services.transfer.importing.probe import Found, probe
from garage_lite.services.transfer.importing.record import (
    BucketRecord,
    Credentials,
    FolderAccess,
    FolderCredentials,
    ImportOptions,
    ImportRecord,
    SourceAccess,
)
from garage_lite.services.transfer.importing.set_aside_job import SetAsideImport

log = logging.getLogger(__name__)

RECORDS_MAX: Final = 10


@contextlib.contextmanager
def _file_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise StorageFailed(
            said(t"The state of the imports is not accessible: {error:message}")
        ) from error


class Imports:
    def __init__(self, context: ImportContext) -> None:
        self._context = context
        files = JobFiles(context.files, context.directory)
        self._store = JobStore(ImportRecord, files, migrate=import_record)
        self._credentials = JobStore(Credentials, files)
        self._folders = JobStore(FolderCredentials, files)
        self._folder: FolderAccess | None = None
        """The source of the latest import, if that is a folder."""
        self._changing = asyncio.Lock()
        self._job: Job | None = None
        self._outage: SourceOutage | None = None
        self._is_stopped = False
        self.estimate = Estimate()
        """That of the running import."""

    @classmethod
    async def load(cls, context: ImportContext) -> Imports:
        """Read the saved imports and resume the interrupted one. Raises StorageFailed."""
        self = cls(context)
        with _file_errors():
            await self._store.load(lambda record: record.started_ms)
            for name, error in self._store.damaged.items():
                if name != CREDENTIALS:
                    log.error("The saved import %s is ignored, because %s", name, error)
            saved: dict[str, SourceAccess | FolderAccess] = {}
            with contextlib.suppress(ValueError):  # Damaged credentials count as not saved.
                if remote := await self._credentials.read(CREDENTIALS):
                    saved[remote.id] = remote.access
            with contextlib.suppress(ValueError):
                if local := await self._folders.read(CREDENTIALS):
                    saved[local.id] = local.folder
            resumed = None
            for record in self._store.running():
                self._store.add(record.id, record)
                if record.id in saved:
                    resumed = record, saved[record.id]
                else:
                    error_text = "The node stopped, and the source's credentials were not saved."
                    record.end(JobState.FAILED, context.storage.clock.now_ms(), error_text)
                    await self._store.save(record.id, record)
            if resumed is None:
                await self._credentials.remove(CREDENTIALS)
            else:
                log.info("Resuming the import from %s", resumed[0].url)
                self._launch(*resumed, is_resumed=True)
        return self

    @property
    def records(self) -> list[ImportRecord]:
        """Newest first."""
        return list(reversed(self._store.records.values()))

    def find(self, import_id: str) -> ImportRecord:
        for record in self.records:
            if record.id == import_id:
                return record
        raise InvalidArgument("This node has no import with that id.")

    async def read_list(self, import_id: str, offset: int) -> tuple[str, int | None]:
        context, journal = self._context, Journal(self._context, self.find(import_id))
        with _file_errors():
            return await run_on_disk(context.files, context.directory, journal.read, offset)

    def outage(self) -> tuple[float, str] | None:
        """See `SourceOutage.current`."""
        return None if self._outage is None else self._outage.current()

    async def probe(self, typed: SourceAccess, buckets: Sequence[str]) -> Found:
        """See `probe.probe`."""
        return await probe(self._context, typed, buckets)

    async def start(
        self, typed: SourceAccess, buckets: Sequence[str], options: ImportOptions
    ) -> ImportRecord:
        """Check the source and start an import, or return the running one if it is the same.

        Raises InvalidArgument, NotAllowedHere or NodeError, and has then changed nothing.
        """
        access, names, is_whole_source = await self.probe(typed, buckets)
        if not names and not access.admin_url:
            raise InvalidArgument(said(t"{access.url} has no bucket that this access key can see."))
        storage = self._context.storage
        record = ImportRecord(
            storage.entropy.token(8).hex(),
            access.url,
            access.admin_url,
            options,
            is_whole_source,
            [BucketRecord(name) for name in names],
            storage.clock.now_ms(),
            report=Report({name: Counts() for name in names}),
        )
        # Shielded, so that a caller who disconnects leaves no credentials without a job.
        return await asyncio.shield(self._begin(record, access))

    async def start_folder(
        self, name: str, access: FolderAccess, destination: str, options: ImportOptions
    ) -> ImportRecord:
        """Like `start`. `name` is for the report, and `destination` is BUCKET or BUCKET/FOLDER."""
        bucket, *folders = [each for each in destination.split("/") if each] or [""]
        if {".", ".."} & {*folders}:
            raise InvalidArgument(coded("import.dots", "A folder's name can't be one or two dots."))
        if options.overwrite and (options.check or options.keep_both):
            raise InvalidArgument(
                coded("import.flags", "--overwrite can't be combined with --check or --keep-both.")
            )
        access = replace(access, prefix="".join(f"{each}/" for each in folders))
        try:
            self._context.access.catalog.resolve(bucket)
        except NoSuchBucket:
            if options.check:
                raise
            check_bucket_name(bucket)
        if not access.volume:
            try:
                with contextlib.closing(FolderSource(access.secret)) as source:
                    await source.check()
            except TransferError as error:
                raise InvalidArgument(str(error)) from error
        storage = self._context.storage
        id, now_ms = storage.entropy.token(8).hex(), storage.clock.now_ms()
        record = ImportRecord(id, name, "", options, False, [BucketRecord(bucket)], now_ms)
        running = await asyncio.shield(self._begin(record, access))
        if self._folder is not None and self._folder.secret != access.secret:
            await release(self._context, access)  # The same import already has a reader.
        return running

    async def start_set_aside(self, name: str, *, separate: bool) -> ImportRecord:
        """Like `start`, for all buckets of the set-aside rows with this name."""
        storage = self._context.storage
        with self._context.set_aside.in_use(name):
            record = ImportRecord(
                id=storage.entropy.token(8).hex(),
                url=f"{SET_ASIDE}/{name}",
                admin_url="",
                options=ImportOptions(keep_both=True, separate=separate),
                is_whole_source=True,
                buckets=[],
                started_ms=storage.clock.now_ms(),
                set_aside=name,
            )
            return await asyncio.shield(self._begin(record, FolderAccess(record.url)))

    async def _begin(
        self, record: ImportRecord, access: SourceAccess | FolderAccess
    ) -> ImportRecord:
        async with self._changing:
            if self._is_stopped:
                raise NodeStopping
            for running in self._store.running():
                if running.has_settings_of(record) and self._folder in (None, access):
                    return running
                raise NotAllowedHere(
                    said(
                        t"This node is already importing from {running.url}. Wait for that import"
                        t" to end, or cancel it."
                    )
                )
            stamp = await self._context.storage.tables.timestamps.next_durable()
            record.confirmation = Confirmation(created_ms=record.started_ms, created_clock=stamp)
            self._store.make_room(RECORDS_MAX - 1)
            await self._store.clean()
            with _file_errors():
                await self._store.save(record.id, record)
                if isinstance(access, FolderAccess):
                    await self._folders.save(CREDENTIALS, FolderCredentials(record.id, access))
                else:
                    await self._credentials.save(CREDENTIALS, Credentials(record.id, access))
            await Journal(self._context, record).remove_others({*self._store.records})
            what = "files" if record.set_aside else format_count(len(record.buckets), "bucket")
            log.info("Importing %s from %s", what, record.url)
            self._launch(record, access, is_resumed=False)
            return record

    def _launch(
        self, record: ImportRecord, access: SourceAccess | FolderAccess, *, is_resumed: bool
    ) -> None:
        estimate, clock = Estimate(), self._context.storage.clock
        confirmed = record.confirmation
        assert confirmed is not None
        confirmed.was_interrupted, confirmed.launched_us = is_resumed, clock.monotonic_us()
        self._folder = None
        work: ImportSteps
        if record.set_aside:
            work = SetAsideImport(self._context, record, is_resumed=is_resumed)
        elif isinstance(access, FolderAccess):
            self._folder = access
            work = FolderImport(self._context, record, access, is_resumed=is_resumed)
        else:
            work = ImportJob(self._context, record, access, is_resumed=is_resumed)
        self._outage = work.outage
        self._store.add(record.id, record)

        async def save() -> None:
            """A wait may take weeks, and changes nothing that a restart needs."""
            await self._store.save(record.id, record, work.outage.current() and "waiting")

        def sample() -> None:
            confirmed.note_time(clock)
            estimate.update(record.report, clock.monotonic_ms())

        job = Job(
            said(t"Import {record.id}"),
            work.run,
            self._finish,
            progress=lambda: record.report.sum().progress_text(),
            sample=sample,
            save=save,
            delays_restart=True,
            expected=(TransferError,),
        )
        self.estimate, self._job = estimate, self._context.runner.start_job(job)

    async def _finish(self, state: JobState, message: str | None) -> None:
        async with self._changing:
            if self._folder is not None:
                await release(self._context, self._folder)
            # Users see the final state only when the credentials are gone.
            ended = deepcopy(self.records[0])
            ended.end(state, self._context.storage.clock.now_ms(), message)
            counts = ended.report.sum()
            missing = counts.failed + counts.conflicts
            log.log(
                logging.INFO if ended.is_complete else logging.WARNING,
                "The import from %s has ended (%s): %d copied, %d unchanged, %d not copied. %s",
                *(ended.url, state, counts.copied, counts.unchanged, missing, message or ""),
            )
            try:
                await self._store.save(ended.id, ended)
            finally:
                await self._credentials.forget(CREDENTIALS)
                self._store.add(ended.id, ended)

    async def cancel(self, import_id: str) -> ImportRecord:
        """Stop an import and return its final record. What it has copied stays."""
        if self._job is not None and self.find(import_id).state is JobState.RUNNING:
            self._job.cancel()
            await self._job.wait()
        return self.find(import_id)

    async def stop(self) -> None:
        """Interrupt the running import, so that the next start resumes it."""
        async with self._changing:
            self._is_stopped = True
        if self._job is not None:
            self._job.interrupt()
            await self._job.wait()
