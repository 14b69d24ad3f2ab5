"""Runs one import, bucket by bucket, and keeps its record up to date.

Every step can be repeated, so a restart simply begins the unfinished bucket again.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import shlex
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from hashlib import blake2b
from typing import Final

from garage_lite.core import errors
from garage_lite.core.errors import AccessDenied
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.tasks import in_background
from garage_lite.core.text.message import code_of, joined, said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.transfer.client import errors as remote
from garage_lite.services.transfer.client.backoff import Backoff, may_pass
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.engine.interfaces import (
    FatalError,
    TemporaryError,
    TransferError,
    TransferSource,
)
from garage_lite.services.transfer.engine.run import RunOptions, copy_bucket, count_source
from garage_lite.services.transfer.importing.context import ImportContext
from garage_lite.services.transfer.importing.destination import LocalDestination
from garage_lite.services.transfer.importing.journal import Journal
from garage_lite.services.transfer.importing.outage import SourceOutage
from garage_lite.services.transfer.importing.probe import endpoint_of, garage_takeover
from garage_lite.services.transfer.importing.record import (
    LEFT_DELETED,
    BucketRecord,
    ImportOptions,
    ImportRecord,
    SourceAccess,
)
from garage_lite.services.transfer.importing.source import Clients, RemoteSource, remote_errors
from garage_lite.services.transfer.importing.writer import (
    LARGE_STREAMS_MAX,
    WriteTarget,
    abort_leftovers,
)
from garage_lite.services.transfer.takeover.garage import GarageTakeover
from garage_lite.services.transfer.takeover.notes import Kind
from garage_lite.services.transfer.takeover.service import BucketTakeover

log = logging.getLogger(__name__)

_PASSES_MAX: Final = 2
"""The second pass copies the keys that failed during a short outage."""
_NOTES_OF_EVERY_PASS: Final = ("import.same_content", "import.links", "import.system", LEFT_DELETED)
_VERSIONED: Final = re.compile(rb"<Status>\s*(Enabled|Suspended)")
_LISTING_BACKOFF: Final = Backoff(attempts=7)
_OBJECT_BACKOFF: Final = Backoff(attempts=2)
_OUTAGE_BACKOFF: Final = Backoff(attempts=4, first_s=6)
"""Between passes over a bucket that get nowhere although the source is up."""
_RESUMED_BACKOFF: Final = Backoff(attempts=9, first_s=6, longest_s=375)
"""The same after a restart, because after a power cut the other nodes may start later."""


@contextlib.contextmanager
def _step_errors() -> Iterator[None]:
    """Convert the errors of a step that concerns a whole bucket."""
    try:
        with remote_errors(FatalError):
            yield
    except (errors.DiskFull, errors.StorageFailed) as error:
        raise FatalError(error.message) from error
    except (errors.NodeError, errors.Conflict) as error:
        raise TemporaryError(error.message) from error
    except errors.CallerError as error:
        raise FatalError(error.message) from error


class ImportSteps(ABC):
    """What the imports of all kinds of sources share."""

    def __init__(self, context: ImportContext, record: ImportRecord, *, is_resumed: bool) -> None:
        self._context = context
        self._record = record
        self._report = record.report
        self._is_resumed = is_resumed
        self._backoff = _RESUMED_BACKOFF if is_resumed else _OUTAGE_BACKOFF
        self._journal = Journal(context, record)
        self.outage = SourceOutage(record.report)

    @abstractmethod
    async def run(self) -> None: ...

    @abstractmethod
    async def _import_once(self, bucket: BucketRecord) -> None: ...

    async def _probe(self, bucket: str | None) -> None:
        """Raise RemoteError during an outage that is worth waiting for. A folder has none."""
        return

    async def _persist(
        self, step: Callable[[], Awaitable[None]], bucket: str | None = None
    ) -> None:
        """Repeat a step after each outage of the source. Repeat it after other temporary errors
        for as long as it copies something in between."""
        failures, is_repeated, probe = 0, False, partial(self._probe, bucket)
        while True:
            copied = self._report.sum().copied
            try:
                with _step_errors():
                    await step()
            except TransferError as error:
                if await self.outage.wait(probe):
                    continue
                failures = 1 if self._report.sum().copied > copied else failures + 1
                if not isinstance(error, TemporaryError):
                    if not is_repeated and may_pass(error):  # An outage may just have ended.
                        is_repeated = True
                        continue
                    raise
                if (pause := self._backoff.pause_s(failures)) is None:
                    self._report.mark_retryable()
                    raise
                self._report.retrying = str(error)
                log.warning("The import continues in %g s: %s", pause, error)
                await asyncio.sleep(pause)
            else:
                has_failed = bucket is not None and self._report.counts(bucket).failed
                if not (has_failed and await self.outage.wait(probe)):
                    self._report.retrying = None
                    return

    async def _import(self, bucket: BucketRecord) -> None:
        """Raises TemporaryError, which would stop the other buckets too."""
        bucket.state = JobState.RUNNING
        try:
            await self._persist(partial(self._import_once, bucket), bucket.name)
            bucket.state = JobState.FINISHED
        except TransferError as error:
            bucket.state, bucket.error = JobState.FAILED, str(error)
            if isinstance(error, TemporaryError):
                raise

    async def _local_bucket(self, name: str, *, with_bin: bool = False) -> BucketId:
        access = self._context.access
        await access.catalog.fetch_latest()
        try:
            return access.catalog.resolve(name).id
        except errors.NoSuchBucket:
            if self._record.options.check:
                raise
            return await access.buckets.create(global_alias=name, imported=True, with_bin=with_bin)

    def _target(self, origin: str) -> WriteTarget:
        context = self._context
        return WriteTarget(
            context.storage,
            context.objects,
            context.uploads,
            initiator=f"import-{context.storage.node.hex()[:16]}",
            source_id=blake2b(origin.encode(), digest_size=6).hexdigest(),
            enforce_etags=not self._record.options.ignore_etags,
            large_streams=asyncio.Semaphore(LARGE_STREAMS_MAX),
        )

    async def _copy_in_passes(
        self, source: TransferSource, destination: LocalDestination, name: str, options: RunOptions
    ) -> None:
        report, options = self._report, replace(options, on_outcome=self._journal.add_outcome)
        for _ in range(_PASSES_MAX):
            await self._journal.start_pass(name)
            report.notes = [
                n
                for n in report.notes
                if n.bucket != name or code_of(n.message) not in _NOTES_OF_EVERY_PASS
            ]
            if not await copy_bucket(source, destination, report, name, options):
                return


class ImportJob(ImportSteps):
    """The import from an S3 server."""

    def __init__(
        self,
        context: ImportContext,
        record: ImportRecord,
        access: SourceAccess,
        *,
        is_resumed: bool,
    ) -> None:
        super().__init__(context, record, is_resumed=is_resumed)
        self._access = access
        endpoint, clock = endpoint_of(access), context.storage.clock
        self._clients = Clients(
            S3Client(endpoint, clock, backoff=_LISTING_BACKOFF),
            S3Client(endpoint, clock, backoff=_OBJECT_BACKOFF),
        )
        self._probing = S3Client(endpoint, clock, backoff=_OBJECT_BACKOFF, page_keys=1)
        self._garage: GarageTakeover | None = None

    async def run(self) -> None:
        """Import the buckets that are not done. Raises TransferError if any could not be."""
        record = self._record
        async with contextlib.AsyncExitStack() as stack:
            for client in (*self._clients, self._probing):
                await stack.enter_async_context(client)
            self._garage = await stack.enter_async_context(
                garage_takeover(self._context, self._access, _LISTING_BACKOFF)
            )
            pending = [
                one for one in record.buckets if one.state in (JobState.WAITING, JobState.RUNNING)
            ]
            if self._is_resumed:
                probe = partial(self._probe, pending[0].name if pending else None)
                await self.outage.wait(probe, may_continue=True)
            if self._garage is not None:
                await self._persist(self._garage.load)
            await stack.enter_async_context(in_background(self._count(pending)))
            for bucket in pending:
                await self._import(bucket)
            if self._garage is not None and record.is_whole_source:
                names = [bucket.name for bucket in record.buckets]
                await self._persist(partial(self._garage.take_the_rest, names))
                self._keep_key_notes()
        if failed := [bucket for bucket in record.buckets if bucket.state is JobState.FAILED]:
            first, *others = failed
            more = said(t"{format_count(len(others), 'more bucket')} failed.") if others else ""
            raise FatalError(joined([said(t"Bucket {first.name}: {first.error:message}"), more]))

    def _source(self, name: str, versions: bool) -> RemoteSource:
        return RemoteSource(self._clients, name, versions, partial(self._report.add_note, name))

    async def _count(self, buckets: Sequence[BucketRecord]) -> None:
        """Count the source's objects for the estimate, while they are already being copied."""
        for bucket in buckets:
            try:
                if self._report.counts(bucket.name).total is None:
                    with _step_errors():
                        versions = self._record.options.versions and await self._is_versioned(
                            bucket.name
                        )
                    source = self._source(bucket.name, versions is not False)
                    await count_source(source, self._report, bucket.name)
            except TransferError as error:  # The copy reports it, if it meets it too.
                log.info("The objects of %s were not counted: %s", bucket.name, error)

    async def _probe(self, bucket: str | None) -> None:
        """Repeat requests that worked before the import began. Raises RemoteError."""
        if self._record.is_whole_source:  # One of its buckets may never have worked.
            await self._probing.list_buckets()
        elif bucket is not None:
            await anext(self._probing.list_objects(bucket, any_order=True), None)
        if self._garage is not None:
            await self._garage.admin.key_ids()

    async def _import_once(self, bucket: BucketRecord) -> None:
        context, name = self._context, bucket.name
        is_versioned = await self._is_versioned(name)
        options = self._record.options
        if is_versioned is False:
            options = replace(options, versions=False)
        bucket_id = await self._local_bucket(name)
        takeover = BucketTakeover(
            context.access, self._clients.listings, self._garage, name, bucket_id
        )
        try:
            await takeover.before_copy(versions=options.versions)
            if options.versions:
                await self._enable_versioning(bucket_id)
            await self._copy(name, bucket_id, options)
            counts = self._report.counts(name)
            await takeover.after_copy(complete=not (counts.failed or counts.conflicts))
        finally:
            notes = [(note.kind, note.message) for note in takeover.notes()]
            if is_versioned and not options.versions:
                message = (
                    "The source keeps versions. To copy the older ones, import again with"
                    " --versions."
                )
                notes.append((Kind.WARNING.value, message))
            self._record.set_notes(bucket, notes)
            self._keep_key_notes()
        if not _has_key(context.access.catalog, bucket_id):
            command = f"garage-lite bucket allow {shlex.quote(name)} --key KEY --read --write"
            message = said(
                t"No access key has permissions for the bucket. Grant them on its Access tab in"
                t" the console, or run: {command}"
            )
            self._record.set_notes(bucket, [*notes, (Kind.WARNING.value, message)])

    def _keep_key_notes(self) -> None:
        if self._garage is not None:
            notes = self._garage.notes.summary()
            self._record.key_notes = [(note.kind, note.message) for note in notes]

    async def _is_versioned(self, name: str) -> bool | None:
        """Return whether the source's bucket has had versioning, or None if that is unknown."""
        try:
            body = await self._clients.listings.get_subresource(name, "versioning")
        except remote.Unsupported:
            return False
        except remote.BadCredentials:
            raise
        except remote.Denied, remote.RequestRejected:
            return None
        return _VERSIONED.search(body or b"") is not None

    async def _enable_versioning(self, bucket_id: BucketId) -> None:
        access = self._context.access
        versioning = access.catalog.bucket_by_id(bucket_id).versioning.value
        if versioning == Versioning.SUSPENDED:
            raise FatalError("Versioning is suspended here. Enable it to import versions.")
        if versioning == Versioning.OFF:
            await access.buckets.set_versioning(bucket_id, Versioning.ENABLED)

    async def _copy(self, name: str, bucket_id: BucketId, options: ImportOptions) -> None:
        context = self._context
        target = self._target(f"{self._clients.objects.endpoint.host}/{name}")
        await abort_leftovers(context.uploads, bucket_id, target.initiator)
        catalog = context.access.catalog
        destination = LocalDestination(target, catalog, bucket_id, options, self._journal)
        source = self._source(name, options.versions)
        await self._copy_in_passes(source, destination, name, RunOptions())


def _has_key(catalog: CatalogCache, bucket_id: BucketId) -> bool:
    """Return whether a key has a permission on the bucket, or a right by its identity."""
    bucket = catalog.bucket_by_id(bucket_id)
    if any(rights and catalog.key(key_id) for key_id, rights in bucket.keys.items()):
        return True
    for key in catalog.access_keys():
        with suppress(AccessDenied):  # Its account is disabled.
            if (key.account or key.policy.value) and catalog.identity(key.id).sees(bucket):
                return True
    return False
