"""Starts, lists, cancels and resumes the imports of this node. One runs at a time.

A record is saved before its credentials, and its final state before they are removed. After a
crash between the two steps, the next start finds one without the other and completes the change.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from typing import Any, Final

from garage_lite.core.errors import InvalidArgument, NodeStopping, NotAllowedHere, StorageFailed
from garage_lite.core.tasks import in_background
from garage_lite.core.text.plurals import format_count
from garage_lite.services.transfer.engine.interfaces import TransferError
from garage_lite.services.transfer.engine.report import Counts, Estimate, Report
from garage_lite.services.transfer.engine.state import JobFiles
from garage_lite.services.transfer.importing.context import CREDENTIALS, ImportContext
from garage_lite.services.transfer.importing.job import ImportJob, Patience
from garage_lite.services.transfer.importing.probe import Found, probe
from garage_lite.services.transfer.importing.record import (
    BucketRecord,
    ImportOptions,
    ImportRecord,
    SourceAccess,
    State,
)

log = logging.getLogger(__name__)

RECORDS_MAX: Final = 10
PATIENCE: Final = Patience()
_SAVE_SECONDS: Final = 10


@contextlib.contextmanager
def _file_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise StorageFailed(f"The state of the imports is not accessible: {error}") from error


class Imports:
    def __init__(self, context: ImportContext) -> None:
        self._context = context
        self._files = JobFiles(context.files, context.directory)
        self._changing = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None
        self._copying: asyncio.Task[None] | None = None
        self._is_stopped = False
        self._is_canceled = False
        self.records: list[ImportRecord] = []
        """Newest first."""
        self.estimate = Estimate()
        """That of the running import."""

    @classmethod
    async def load(cls, context: ImportContext) -> Imports:
        """Read the saved imports and resume the interrupted one. Raises StorageFailed."""
        self = cls(context)
        with _file_errors():
            documents = await self._files.load()
            credentials = documents.pop(CREDENTIALS, None)
            for name, document in documents.items():
                try:
                    self.records.append(ImportRecord.unpack(document))
                except ValueError as error:
                    log.error("The saved import %s is ignored, because %s", name, error)
            self.records.sort(key=lambda each: (each.state is not State.RUNNING, -each.started_ms))
            resumed = None
            for record in self.records:
                if record.state is not State.RUNNING:
                    continue
                if access := _saved_access(credentials, record.id):
                    resumed = record, access
                else:
                    error_text = "The node stopped, and the source's credentials were not saved."
                    record.end(State.FAILED, context.storage.clock.now_ms(), error_text)
                    await self._files.save(record.id, record.pack())
            if resumed is None:
                await self._files.remove(CREDENTIALS)
            else:
                log.info("Resuming the import from %s", resumed[0].url)
                self._launch(*resumed, is_resumed=True)
        return self

    def find(self, import_id: str) -> ImportRecord:
        for record in self.records:
            if record.id == import_id:
                return record
        raise InvalidArgument("This node has no import with that id.")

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
            raise InvalidArgument(f"{access.url} has no bucket that this access key can see.")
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

    async def _begin(self, record: ImportRecord, access: SourceAccess) -> ImportRecord:
        async with self._changing:
            if self._is_stopped:
                raise NodeStopping
            if self.records and (running := self.records[0]).state is State.RUNNING:
                if running.has_settings_of(record):
                    return running
                raise NotAllowedHere(
                    f"This node is already importing from {running.url}. Wait for that import to"
                    " end, or cancel it."
                )
            with _file_errors():
                while len(self.records) >= RECORDS_MAX:
                    await self._files.remove(self.records.pop().id)
                await self._files.save(record.id, record.pack())
                await self._files.save(CREDENTIALS, {"id": record.id, "access": asdict(access)})
            self.records.insert(0, record)
            log.info(
                "Importing %s from %s", format_count(len(record.buckets), "bucket"), record.url
            )
            self._launch(record, access, is_resumed=False)
            return record

    def _launch(self, record: ImportRecord, access: SourceAccess, *, is_resumed: bool) -> None:
        job = ImportJob(self._context, record, access, PATIENCE, is_resumed=is_resumed)
        self.estimate, self._is_canceled = Estimate(), False
        self._copying = asyncio.create_task(job.run())
        self._task = asyncio.create_task(self._supervise(record, self._copying))

    async def _supervise(self, record: ImportRecord, copying: asyncio.Task[None]) -> None:
        async with in_background(self._track(record)):
            await asyncio.wait([copying])
        if copying.cancelled() and not self._is_canceled:
            await self._save(record)
            return
        state, message = State.CANCELED, None
        if not copying.cancelled():
            error = copying.exception()
            state = State.FINISHED if error is None else State.FAILED
            if isinstance(error, TransferError):
                message = str(error)
            elif error is not None:
                log.error("The import failed unexpectedly", exc_info=error)
                message = f"An internal error occurred ({type(error).__name__}). See the log."
        async with self._changing:
            # Users see the final state only when the credentials are gone.
            ended = ImportRecord.unpack(record.pack())
            ended.end(state, self._context.storage.clock.now_ms(), message)
            await self._save(ended)
            try:
                await self._files.remove(CREDENTIALS)
            except OSError as error:
                log.error("The source's credentials could not be removed: %s", error)
            self.records[0] = ended
        counts = ended.report.sum()
        log.log(
            logging.INFO if ended.is_complete else logging.WARNING,
            "The import from %s has ended (%s): %d copied, %d unchanged, %d not copied. %s",
            *(ended.url, state, counts.copied, counts.unchanged, counts.failed + counts.conflicts),
            message or "",
        )

    async def _track(self, record: ImportRecord) -> None:
        clock = self._context.storage.clock
        while True:
            for _ in range(_SAVE_SECONDS):
                self.estimate.update(record.report, clock.monotonic_ms())
                await asyncio.sleep(1)
            await self._save(record)

    async def _save(self, record: ImportRecord) -> None:
        """An outdated record only makes a restart repeat some work, so errors are just logged."""
        try:
            await self._files.save(record.id, record.pack())
        except OSError as error:
            log.error("The state of the import could not be saved: %s", error)

    async def cancel(self, import_id: str) -> ImportRecord:
        """Stop an import and return its final record. What it has copied stays."""
        if self.find(import_id).state is State.RUNNING:
            self._is_canceled = True
            await self._interrupt()
        return self.find(import_id)

    async def stop(self) -> None:
        """Interrupt the running import, so that the next start resumes it."""
        async with self._changing:
            self._is_stopped = True
        await self._interrupt()

    async def _interrupt(self) -> None:
        if self._copying is not None and self._task is not None:
            # A second cancellation would interrupt the cleanup of the first.
            if not self._copying.cancelling():
                self._copying.cancel()
            await asyncio.wait([self._task])


def _saved_access(credentials: Any, import_id: str) -> SourceAccess | None:
    try:
        return SourceAccess(**credentials["access"]) if credentials["id"] == import_id else None
    except (LookupError, TypeError):
        return None
