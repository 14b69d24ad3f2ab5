"""Copies the objects of a backed-up bucket into a bucket of the running node, as a job.

These are ordinary conditional writes, so quotas, default encryption, default retention and
notifications apply, and it works in a cluster. Nothing is deleted. A copy keeps its ETag, by which
a repeated job knows what is done. It gets the present time, so that a lifecycle rule does not
expire it again at once. What was written or deleted after the confirmation stays as it is.

An object that exists but lacks blocks first gets those back, and so stays as it is. It is written
again only if that does not help.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, aclosing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from garage_lite.core.errors import (
    CallerError,
    InvalidArgument,
    NoSuchBucket,
    NoSuchKey,
    PreconditionFailed,
    QuotaExceeded,
)
from garage_lite.core.health.backups import Progress
from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.model import tags
from garage_lite.core.model.access.settings import ACL_ATTRIBUTE, PRIVATE, with_acl
from garage_lite.core.model.confirmation import LATER, Confirmation
from garage_lite.core.model.file_dates import with_file_date
from garage_lite.core.model.file_paths import key_text
from garage_lite.core.model.former_names import renamed_ms
from garage_lite.core.model.objects import Checksum, ObjectVersion
from garage_lite.core.ports import Buffer
from garage_lite.core.records import pack
from garage_lite.core.store.files.displaced import keep_moved_file
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.store.objects.checksums import DigestSpec
from garage_lite.core.store.objects.presence import absent_blocks, has_content
from garage_lite.core.store.objects.reader import RowsGone
from garage_lite.core.store.objects.requests import ImportOrigin, PutRequest, WriteCondition
from garage_lite.core.store.restore_plan import RestorePoint, RestoreWarning, check_versioning
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.bucket_jobs import FAILURES_MAX, BucketJob, JobServices
from garage_lite.core.workers.bucket_restore import ADMINISTRATOR
from garage_lite.services.backup.files.export_source import BackupExportSource, backup_source
from garage_lite.services.backup.files.past import PastSource, generations_around, past_source
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.generations import choose, format_utc
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.repository.backend import BackupFailed, DestinationUnreachable
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.export.source import (
    PREFETCH_BYTES,
    PREFETCH_OBJECTS,
    DamagedEntry,
    Entry,
    ExportFailed,
    NotSent,
    Unreadable,
    entries,
    prefetched_bytes,
)

Source = BackupExportSource | PastSource
_CONCURRENT_OBJECTS: Final = 4
_ATTEMPTS: Final = 5
_REPAIR_BLOCKS: Final = 768
"""With the next batch of `absent_blocks`, that is the most that one request may name."""
_DIFFERS: Final = (
    "its present content can't be read, and is not in the backup; --overwrite replaces it with the"
    " backup's older content"
)
_KEPT: Final = "Some objects were written or deleted after the restore began, and stay as they are."
_SSE_C: Final = (
    "it is encrypted with SSE-C; get it with `garage-lite export --from-backup --sse-c-key-file`"
)


class _BackupBody:
    """The content of an object in a backup, whose blocks are verified as they are read."""

    digests: frozenset[DigestSpec] = frozenset()

    def __init__(
        self, version: ObjectVersion, chunks: AsyncIterator[Buffer], report: Callable[[int], None]
    ) -> None:
        self._report, self._read = report, 0
        self.size, self._checksum, self._chunks = version.size, version.meta.checksum, chunks

    async def read(self) -> bytes:
        chunk = bytes(await anext(self._chunks, b""))
        self._read += len(chunk)
        self._report(self._read)
        return chunk

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        if size != self.size:
            raise Unreadable(f"the backup has {size} of its {self.size} bytes")
        return self._checksum


@dataclass(slots=True)
class Position:
    """How far a job has come. Keys are in hex. Its counts are those of exactly these keys."""

    backup: str = ""
    made_ms: int | None = None
    """The backup's id and the time of the generation, once it has been opened. With `history` it
    is the requested time, so that an older release refuses to continue from a wrong generation."""
    after: str | None = None
    """The last key that was begun."""
    unfinished: list[str] = field(default_factory=list)
    """The keys up to `after` that are not done."""
    done_bytes: int = 0
    total_bytes: int = 0
    paused_ms: int | None = None
    """A pause of the destination from before the job began, which does not apply to it."""
    names_file: str | None = None
    """The file that names all objects which were not restored, if there are any."""
    confirmed: Confirmation | None = None
    """Version 0.4.0 stored only the time of the start."""
    generations: list[int] = field(default_factory=list)
    """With `history`, the times of the generations."""

    def is_done(self, key: bytes) -> bool:
        is_begun = self.after is not None and key.hex() <= self.after
        return is_begun and key.hex() not in self.unfinished


class FileRestoreJob(BucketJob):
    """`examined` counts the objects in the backup."""

    kind = "backup restore"
    log = logging.getLogger(__name__)
    busy_message = "A restore from a backup into this bucket is running."
    is_cooperative = False

    def __init__(
        self,
        services: JobServices,
        target: BucketId,
        request: FileRequest,
        open_backup: Callable[[], AbstractAsyncContextManager[Repository]],
        preview: bool = False,
    ) -> None:
        super().__init__(services, target, pack(request), preview)
        self.request, self._open_backup = request, open_backup
        self.position: Position = Position(confirmed=self.confirmed)
        self.on_progress: Callable[[Progress], None] = lambda _: None
        self._reading: dict[bytes, int] = {}
        self._damaged: set[bytes] = set()
        """The keys of the present batch whose objects lacked a part of their content."""
        self.skipped: list[str] = []
        """A line for each object that was not restored, until `_save_skipped` takes them."""
        for action in ("restored", "kept", "notSent"):
            self._tally(action)

    def progress(self) -> str:
        return f"{format_count(self.report.examined, 'object')} examined"

    def summary(self) -> str:
        return f"{self._tally('restored').count} restored, {self._tally('kept').count} kept"

    @property
    def amounts(self) -> Progress:
        size = self.position.done_bytes + sum(self._reading.values())
        return Progress("restore", size=size, total_size=self.position.total_bytes)

    async def _save_skipped(self) -> None:
        self.skipped.clear()

    async def _repair(self, blocks: list[BlockHash]) -> None:
        """Have the nodes restore these blocks. Without a running backup service, none can."""

    def _generations(self, repository: Repository) -> list[Generation]:
        position, root, request = self.position, repository.root, self.request
        address = request.destination
        if position.made_ms is None:
            if request.history and request.to_ms is not None:
                around = generations_around(root, request.to_ms, request.bucket)
                position.generations = [each.summary.made_ms for each in around]
                position.made_ms = request.to_ms
            else:
                position.made_ms = choose(root, at_ms=request.to_ms, partial=True).summary.made_ms
            position.backup = root.id
        # A backup of format 1 gets its id when it is converted.
        if position.backup not in ("", root.id) and repository.location.is_folder:
            raise DestinationUnreachable(
                f"{address} now holds another backup. Connect the disk that was there before."
            )
        held = {each.summary.made_ms: each for each in reversed(root.generations)}
        wanted = position.generations or [position.made_ms]
        for made_ms in set(wanted) - set(held):
            raise BackupFailed(
                f"{address} no longer has the generation from {format_utc(made_ms)}, with which"
                " this restore began. Restore from another one; what is restored stays."
            )
        return [held[each] for each in wanted]

    def _source(self, repository: Repository) -> AbstractAsyncContextManager[Source]:
        request, position, generations = self.request, self.position, self._generations(repository)
        prefix, made_ms = request.prefix.encode(), position.made_ms or 0
        read = partial(
            backup_source,
            repository,
            name=request.bucket,
            keys=ClusterKeys(),
            prefix=prefix,
            is_one_key=request.is_one_key,
            with_data=not self.is_preview,
        )
        if generations[0].summary.made_ms != made_ms:
            point = RestorePoint(prefix, made_ms, originals=not request.is_one_key)
            return past_source(read, generations, point)
        first = min(position.unfinished, default=position.after)
        return read(generations[0], after=None if first is None else bytes.fromhex(first))

    async def run(self) -> None:
        """Continue from the position."""
        request = self.request
        try:
            async with self._open_backup() as repository, self._source(repository) as source:
                for code, text in source.doubts.items() if isinstance(source, PastSource) else ():
                    self._warn(code, [text])
                self._warn("damaged", source.lost_objects)
                self._warn("incomplete", [*source.bucket.damage, *source.bucket.warnings])
                await self._restore_all(source)
        except ExportFailed as error:
            raise BackupFailed(str(error)) from error
        if any(each.code == "damaged" for each in self.report.warnings):
            raise BackupFailed(
                "A part of the backup's list of objects can't be read. Everything else was"
                " examined. An earlier generation may have the rest."
            )
        if self.report.examined or self.is_preview:
            return
        if request.is_one_key:
            raise InvalidArgument(f"This generation has no object with the key {request.prefix}.")
        if request.prefix:
            raise InvalidArgument(
                f"This generation has no object with a key that starts with {request.prefix}."
            )

    def _warn(self, code: str, messages: Iterable[str]) -> None:
        warnings = self.report.warnings
        for message in messages:
            if all(message != each.message for each in warnings):
                warnings += [RestoreWarning(code, message)] * (len(warnings) < FAILURES_MAX)
                self.skipped += [message] * (code == "damaged")

    def _fail(self, key: bytes, reason: str) -> None:
        self.report.add_failure(key, reason)
        self.skipped.append(f"{key_text(key)}: {reason}")

    async def _remaining(self, source: Source) -> AsyncGenerator[Entry | DamagedEntry, None]:
        """Yield one entry for each key that is not done, and whose object exists or may exist."""
        last = None
        async with aclosing(entries(source)) as listed:
            async for entry in listed:
                is_first, last = entry.key != last, entry.key
                has_data = isinstance(entry, DamagedEntry) or entry.version.has_data
                if is_first and has_data and not self.position.is_done(entry.key):
                    yield entry

    async def _restore_all(self, source: Source) -> None:
        total = self.position.done_bytes
        async for entry in self._remaining(source):
            total += _size_of(entry)
        self.position.total_bytes = total
        await self.job.checkpoint()
        self.on_progress(self.amounts)
        batch, size = deque[Entry | DamagedEntry](), 0
        async with aclosing(self._remaining(source)) as listed:
            async for entry in listed:
                batch.append(entry)
                size += prefetched_bytes(entry.version) if isinstance(entry, Entry) else 0
                if len(batch) >= PREFETCH_OBJECTS or size >= PREFETCH_BYTES:
                    await self._restore_batch(source, batch)
                    size = 0
        await self._restore_batch(source, batch)

    async def _restore_batch(self, source: Source, batch: deque[Entry | DamagedEntry]) -> None:
        unseen = deque(each for each in batch if isinstance(each, Entry))
        needed, absent, position = list[Entry](), list[BlockHash](), self.position
        self._damaged.clear()

        async def compare() -> None:
            while unseen:
                entry = unseen.popleft()
                current = await self._step(partial(self._examine, entry.key, absent), _ATTEMPTS)
                is_same = current is not None and current.etag_text == entry.version.etag_text
                if current is None or (self.request.takes_changed and not is_same):
                    needed.extend([entry] if prefetched_bytes(entry.version) else [])

        async def work() -> None:
            while batch:
                entry = batch.popleft()
                key = entry.key.hex()
                position.after = max(key, position.after or "")
                position.unfinished += [key] * (key not in position.unfinished)
                try:
                    await self._restore(source, entry)
                finally:
                    self._reading.pop(entry.key, None)
                position.unfinished.remove(key)
                position.done_bytes += _size_of(entry)
                self.report.examined += 1
                self.on_progress(self.amounts)

        await gather_or_cancel(compare() for _ in range(_CONCURRENT_OBJECTS))
        await self._repair(absent)
        await source.prefetch([] if self.is_preview else needed)
        await gather_or_cancel(work() for _ in range(_CONCURRENT_OBJECTS))
        await self._save_skipped()

    async def _current(self, key: bytes) -> ObjectVersion | None:
        with suppress(NoSuchKey):
            return await self._services.objects.head(self.bucket, key)
        return None

    async def _examine(self, key: bytes, absent: list[BlockHash]) -> ObjectVersion | None:
        """Return the current version, and add the blocks that it lacks to those to repair."""
        if (current := await self._current(key)) is None:
            return None
        storage, request = self._services.objects.storage, self.request
        verify = request.overwrite or (request.is_one_key and request.takes_changed)
        try:
            async for blocks in absent_blocks(storage, self.bucket, current, verify=verify):
                self._damaged.add(key)
                absent += blocks
                if len(absent) >= _REPAIR_BLOCKS:
                    some, absent[:] = absent[:], []
                    await self._repair(some)
        except RowsGone:
            self._damaged.add(key)
        return current

    def _note_read(self, key: bytes, size: int) -> None:
        self._reading[key] = size
        self.on_progress(self.amounts)

    async def _restore(self, source: Source, entry: Entry | DamagedEntry) -> None:
        """Restore one object, or report why not. Raises the errors that would recur for all."""
        if isinstance(entry, DamagedEntry):
            return self._fail(entry.key, entry.reason)
        try:
            await self._step(lambda: self._copy(source, entry, entry.key), _ATTEMPTS)
        except (PreconditionFailed, NoSuchKey):
            if (now := await self._current(entry.key)) and now.etag == entry.version.etag:
                self.report.unchanged += 1  # `keep_moved_file` can come first.
            else:
                self._fail(entry.key, "a client changed it during the restore")
        except (NoSuchBucket, QuotaExceeded):
            raise
        except CallerError as error:
            self._fail(entry.key, error.message)
        except NotSent as error:
            self.report.failed += 1
            self._tally("notSent").add(entry.key, entry.version.size)
            self.skipped.append(f"{key_text(entry.key)}: {error}")
        except Unreadable as error:
            self._fail(entry.key, str(error))

    def _is_state_of_then(
        self, source: Source, newest: ObjectVersion, saved: ObjectVersion
    ) -> bool:
        """Return whether the key was last changed after the backup, but before the chosen time."""
        is_own = isinstance(source, PastSource) and source.bucket.id == self.bucket
        changed_ms = max(newest.mtime_ms, renamed_ms(newest.attributes))
        return is_own and saved.mtime_ms < changed_ms <= (self.request.to_ms or 0)

    async def _copy(self, source: Source, entry: Entry, key: bytes) -> None:
        services, request, saved = self._services, self.request, entry.version
        newest = await services.objects.newest(self.bucket, key)
        current = newest if newest and newest.has_data else None
        is_same, was_damaged = (
            bool(current and current.etag_text == saved.etag_text),
            key in self._damaged,
        )
        storage = services.objects.storage
        is_whole = not (current and was_damaged) or await has_content(storage, self.bucket, current)
        if is_same and is_whole and was_damaged:
            return self._tally("restored").add(key, saved.size)
        if newest and is_whole and (is_same or self._is_state_of_then(source, newest, saved)):
            self.report.unchanged += newest.has_data
            return
        if request.new_folder and key == entry.key and not is_same:
            return await self._copy(source, entry, request.in_new_folder(key))
        if newest and not is_same and self.confirmed.is_before(newest, services.clock):
            self._warn("later", [_KEPT])
            self.skipped.append(f"{key_text(key)}: {LATER}")
            return self._tally("kept").add(key, newest.size)
        is_doubtful, replaces = source.may_be_outdated(entry), current is not None and not is_same
        if current and replaces and not (request.overwrite or request.keeps_replaced):
            if not is_whole:
                raise Unreadable(_DIFFERS)
            return self._tally("kept").add(key, current.size)
        if is_doubtful and replaces:
            raise Unreadable("damage may hide a newer version of it, so it replaces nothing")
        await self._write(source, entry, key, current)
        if not (request.history and key.endswith(b"/")):  # People count only files.
            self._count_restored(key, saved.size, replaces=replaces)
        if is_doubtful:
            self.skipped.append(f"{key_text(key)}: restored, but it may be out of date or deleted")

    async def _write(
        self, source: Source, entry: Entry, key: bytes, current: ObjectVersion | None
    ) -> None:
        services, saved = self._services, entry.version
        if saved.meta.needs_customer_key:
            raise Unreadable(_SSE_C)
        bucket = await services.catalog.confirmed_bucket(self.bucket)
        if current and self.request.keeps_replaced:
            check_versioning(bucket)
            if current.size and not self.is_preview:
                files = Files(services, ADMINISTRATOR, bucket)
                await keep_moved_file(files, key, current, self.position.made_ms or 0)
        chunks = (await source.read(entry, False, None)).chunks
        assert isinstance(chunks, AsyncGenerator)
        acl = PRIVATE if saved.attributes.get(ACL_ATTRIBUTE) == PRIVATE else None  # For websites.
        attributes = tags.initial_attributes(tags.from_attributes(saved.attributes))
        request = PutRequest(
            bucket,
            key,
            _BackupBody(saved, chunks, partial(self._note_read, entry.key)),
            with_file_date(saved.headers, saved.mtime_ms)
            if self.request.history
            else saved.headers,
            guard=WriteCondition(if_version=current) if current else WriteCondition("*"),
            attributes=with_acl(attributes, bucket, acl),
            sse_s3=saved.meta.encryption is not None,
            origin=ImportOrigin(services.clock.now_ms(), (saved.etag, saved.parts)),
        )
        async with aclosing(chunks):
            if not self.is_preview:
                await services.objects.put(request)


def _size_of(entry: Entry | DamagedEntry) -> int:
    return entry.version.size if isinstance(entry, Entry) else 0
