"""Copies the current objects of a backed-up bucket into a bucket of the running node, as a job.

These are ordinary conditional writes, so quotas, default encryption, default retention and
notifications apply, and it works in a cluster. Nothing is deleted. A copy keeps its ETag, by which
a repeated job knows what is done. It gets the present time, so that a lifecycle rule does not
expire it again at once.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, aclosing, suppress
from typing import Final, NamedTuple

from garage_lite.core.errors import (
    CallerError,
    InvalidArgument,
    NoSuchBucket,
    NoSuchKey,
    PreconditionFailed,
    QuotaExceeded,
)
from garage_lite.core.ids import BucketId
from garage_lite.core.model import tags
from garage_lite.core.model.objects import Checksum, ObjectVersion
from garage_lite.core.ports import Buffer
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.store.objects.checksums import DigestSpec
from garage_lite.core.store.objects.requests import ImportOrigin, PutRequest, WriteCondition
from garage_lite.core.store.restore_plan import RestoreWarning
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.bucket_jobs import BucketJob, JobServices
from garage_lite.core.workers.runtime.job import Job
from garage_lite.services.backup.export_source import BackupExportSource, backup_source
from garage_lite.services.backup.generations import choose
from garage_lite.services.backup.opening import Repository
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.export.source import (
    DamagedEntry,
    Entry,
    ExportFailed,
    Unreadable,
    entries,
)

_CONCURRENT_OBJECTS: Final = 4
_BATCH_OBJECTS: Final = 64
_ATTEMPTS: Final = 5
_SSE_C: Final = (
    "it is encrypted with SSE-C; get it with `garage-lite export --from-backup --sse-c-key-file`"
)


class FileRequest(NamedTuple):
    destination: str
    to_ms: int | None
    bucket: str
    """The bucket's name or id in the backup."""
    prefix: str
    is_one_key: bool
    overwrite: bool


class _BackupBody:
    """The content of an object in a backup, whose blocks are verified as they are read."""

    digests: frozenset[DigestSpec] = frozenset()

    def __init__(self, version: ObjectVersion, chunks: AsyncIterator[Buffer], job: Job) -> None:
        self._job = job
        self.size, self._checksum, self._chunks = version.size, version.meta.checksum, chunks

    async def read(self) -> bytes:
        self._job.check_canceled()
        return bytes(await anext(self._chunks, b""))

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        if size != self.size:
            raise Unreadable(f"the backup has {size} of its {self.size} bytes")
        return self._checksum


class FileRestoreJob(BucketJob):
    """`examined` counts the objects in the backup."""

    kind = "backup restore"
    log = logging.getLogger(__name__)
    busy_message = "A restore from a backup into this bucket is running."

    def __init__(
        self,
        services: JobServices,
        target: BucketId,
        request: FileRequest,
        open_backup: Callable[[], AbstractAsyncContextManager[Repository]],
    ) -> None:
        super().__init__(services, target, request._asdict(), preview=False)
        self._request, self._open_backup = request, open_backup
        self.restored, self.kept = self._tally("restored"), self._tally("kept")

    def progress(self) -> str:
        return f"{format_count(self.report.examined, 'object')} examined"

    def summary(self) -> str:
        return f"{self.restored.count} restored, {self.kept.count} kept"

    async def run(self) -> None:
        request = self._request
        async with self._open_backup() as repository:
            generation = choose(repository.root, at_ms=request.to_ms, partial=True)
            prefix = request.prefix.encode()
            try:
                async with backup_source(
                    repository,
                    generation,
                    request.bucket,
                    ClusterKeys(),
                    prefix,
                    request.is_one_key,
                ) as source:
                    damage = source.bucket.damage
                    self.report.warnings = [RestoreWarning("incomplete", each) for each in damage]
                    await self._restore_all(source)
            except ExportFailed as error:
                raise BackupFailed(str(error)) from error
        if request.is_one_key and not self.report.examined:
            raise InvalidArgument(f"This generation has no object with the key {request.prefix}.")
        if request.prefix and not self.report.examined:
            raise InvalidArgument(
                f"This generation has no object with a key that starts with {request.prefix}."
            )

    async def _restore_all(self, source: BackupExportSource) -> None:
        waiting: deque[Entry] = deque()

        async def work() -> None:
            while waiting:
                await self._restore(source, waiting.popleft())
                self.report.examined += 1

        async def drain() -> None:
            await gather_or_cancel(work() for _ in range(_CONCURRENT_OBJECTS))

        async with aclosing(entries(source)) as listed:
            async for entry in listed:
                self.job.check_canceled()
                if isinstance(entry, DamagedEntry):
                    self.report.add_failure(entry.key, entry.reason)
                elif entry.current and entry.version.has_data:
                    waiting.append(entry)
                if len(waiting) == _BATCH_OBJECTS:
                    await drain()
        await drain()

    async def _restore(self, source: BackupExportSource, entry: Entry) -> None:
        """Restore one object, or report why not. Raises the errors that would recur for all."""
        try:
            await self._step(lambda: self._copy(source, entry), _ATTEMPTS)
        except (PreconditionFailed, NoSuchKey):
            self.report.add_failure(entry.key, "a client changed it during the restore")
        except (NoSuchBucket, QuotaExceeded):
            raise
        except CallerError as error:
            self.report.add_failure(entry.key, error.message)
        except Unreadable as error:
            self.report.add_failure(entry.key, str(error))

    async def _copy(self, source: BackupExportSource, entry: Entry) -> None:
        services, (key, saved) = self._services, entry[:2]
        current = None
        with suppress(NoSuchKey):
            current = await services.objects.head(self.bucket, key)
        if current is not None and current.etag_text == saved.etag_text:
            self.report.unchanged += 1
            return
        if current is not None and not self._request.overwrite:
            self.kept.add(key, current.size)
            return
        if saved.meta.needs_customer_key:
            raise Unreadable(_SSE_C)
        request = PutRequest(
            services.catalog.bucket_by_id(self.bucket),
            key,
            _BackupBody(saved, (await source.read(entry, False, None)).chunks, self.job),
            saved.meta.headers,
            guard=WriteCondition(if_version=current) if current else WriteCondition("*"),
            attributes=tags.initial_attributes(tags.from_attributes(saved.attributes)),
            sse_s3=saved.meta.encryption is not None,
            origin=ImportOrigin(services.clock.now_ms(), (saved.etag, saved.parts)),
        )
        await services.objects.put(request)
        self.restored.add(key, saved.size)
