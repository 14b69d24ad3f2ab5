"""Copies the objects of a backed-up bucket into a bucket of the running node, as a job.

These are ordinary conditional writes, so quotas, default encryption, default retention and
notifications apply, and it works in a cluster. Nothing is deleted. A copy keeps its ETag, by which
a repeated job knows what is done. It gets the present time, so that a lifecycle rule does not
expire it again at once. What was written or deleted after the confirmation stays as it is.

An object that exists but lacks blocks first gets those back, and so stays as it is. It is written
again only if that does not help.

An Undo first brings back what the bucket's own versions have, because those are the newer losses.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager, suppress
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
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.confirmation import LATER, Confirmation
from garage_lite.core.model.file_paths import key_text
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.records import pack
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker
from garage_lite.core.store.objects.presence import absent_blocks
from garage_lite.core.store.objects.reader import RowsGone
from garage_lite.core.store.restore_checks import (
    RestorePoint,
    RestoreWarning,
    history_start_ms,
)
from garage_lite.core.store.restore_plan import GoingBack, Missed, Placement, Rules
from garage_lite.core.store.timeline import NEVER_MS
from garage_lite.core.store.undo_plan import Reach, Undo
from garage_lite.core.store.versions.recovery import NO_ROOM
from garage_lite.core.store.versions.scan import START, page_after
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.bucket_jobs import FAILURES_MAX, BucketJob, JobServices
from garage_lite.core.workers.bucket_restore import ADMINISTRATOR, RestoreScan
from garage_lite.core.workers.restore_progress import (
    Phase,
    RestoreProgress,
    announce_undo,
    count_restored,
    new_undo,
    settle_alerts,
)
from garage_lite.services.backup.files.chosen import Chosen, ChosenSource, OwnBucket, in_place
from garage_lite.services.backup.files.export_source import backup_source
from garage_lite.services.backup.files.past import generations_around, past_source
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.files.undo import generations_since, undo_source
from garage_lite.services.backup.files.writing import Outcome, Result, Source, VersionWriter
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

_CONCURRENT_OBJECTS: Final = 4
_ATTEMPTS: Final = 5
_REPAIR_BLOCKS: Final = 768
"""With the next batch of `absent_blocks`, that is the most that one request may name."""
_KEPT: Final = "Some objects were written or deleted after the restore began, and stay as they are."


@dataclass(slots=True)
class Position:
    """How far a job has come. Keys are in hex. Its counts are those of exactly these keys."""

    confirmed: Confirmation
    backup: str = ""
    made_ms: int | None = None
    """The backup's id and the time of the generation, once it has been opened. With `history`, and
    for an Undo, it is the requested time."""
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
    generations: list[int] = field(default_factory=list)
    """With `history`, the times of the generations."""
    progress: RestoreProgress | None = None
    undo_generations: list[int] = field(default_factory=list)
    """For an Undo, the times of the generations. Only an Undo has `progress`."""
    has_backup_days: bool = False
    """Whether the days of `progress` include those of the generations."""

    def is_done(self, key: bytes) -> bool:
        is_begun = self.after is not None and key.hex() <= self.after
        return is_begun and key.hex() not in self.unfinished


class FileRestoreJob(BucketJob):
    """`examined` counts the objects in the backup."""

    kind = "backup restore"
    log = logging.getLogger(__name__)
    busy_message = "A restore from a backup into this bucket is running."
    is_cooperative = False
    _writer: VersionWriter
    """Set when the backup has been opened."""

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
            self.tally(action)
        self._scanning = RestoreProgress(Phase.BACKUP)

    @property
    def scan(self) -> RestoreProgress:
        return self.position.progress or self._scanning

    @property
    def _target(self) -> Bucket:
        return self.services.catalog.bucket_by_id(self.bucket)

    @property
    def _point(self) -> RestorePoint:
        request = self.request
        return RestorePoint(
            request.prefix.encode(),
            self.position.made_ms or 0,
            keeps_new=request.keeps_replaced,
            originals=True,
            author=request.author,
            includes_suspect=request.includes_suspect,
        )

    def _rules(self) -> Rules:
        if (facts := self.scan.facts) is None:
            return GoingBack(self._point)
        start_ms = history_start_ms(self._target, facts.now_ms)
        return Undo(self._point, facts, Reach(start_ms, counted_ms=range(start_ms, NEVER_MS)))

    def progress(self) -> str:
        return said(t"{format_count(self.report.examined, 'object')} examined")

    def summary(self) -> str:
        return f"{self.tally('restored').count} restored, {self.tally('kept').count} kept"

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
            if request.author is not None and request.to_ms is not None:
                since = generations_since(root, request.to_ms, self._target)
                position.undo_generations = [each.summary.made_ms for each in since]
                position.progress = new_undo(
                    self, self._target, request.author, request.utc_offset_ms
                )
                position.made_ms = request.to_ms
            elif request.history and request.to_ms is not None:
                around = generations_around(root, request.to_ms, request.bucket)
                position.generations = [each.summary.made_ms for each in around]
                position.made_ms = request.to_ms
            else:
                position.made_ms = choose(root, at_ms=request.to_ms, partial=True).summary.made_ms
            position.backup = root.id
        # A backup of format 1 gets its id when it is converted.
        if position.backup not in ("", root.id) and repository.location.is_folder:
            raise DestinationUnreachable(
                said(t"{address} now holds another backup. Connect the disk that was there before.")
            )
        held = {each.summary.made_ms: each for each in reversed(root.generations)}
        wanted = position.undo_generations or position.generations or [position.made_ms]
        for made_ms in set(wanted) - set(held):
            raise BackupFailed(
                said(
                    t"{address} no longer has the generation from {format_utc(made_ms)}, with"
                    t" which this restore began. Restore from another one; what is restored stays."
                )
            )
        return [held[each] for each in wanted]

    @asynccontextmanager
    async def _source(self, repository: Repository) -> AsyncIterator[Source]:
        request, position, generations = self.request, self.position, self._generations(repository)
        rules = self._rules()
        read = partial(
            backup_source,
            repository,
            name=request.bucket,
            keys=ClusterKeys(),
            is_one_key=request.is_one_key,
        )
        own = OwnBucket(self._target, self._own_pages, self._count_read)
        opening: AbstractAsyncContextManager[Source]
        if isinstance(rules, Undo):
            await self._undo_from_versions(rules)
            opening = undo_source(read, generations, rules, own)
        elif request.history and not request.is_one_key:
            opening = past_source(read, generations, rules.point, own)
        elif generations[0].summary.made_ms != position.made_ms:
            opening = past_source(read, generations, rules.point._replace(originals=False))
        else:
            first = min(position.unfinished, default=position.after)
            after = None if first is None else bytes.fromhex(first)
            opening = read(
                generations[0],
                prefix=rules.point.prefix,
                after=after,
                with_data=not self.is_preview,
            )
        async with opening as source:
            if isinstance(source, ChosenSource):
                await self._prepare(source)
            yield source

    async def _undo_from_versions(self, undo: Undo) -> None:
        if self.scan.phase is Phase.BACKUP:
            return
        await self.job.checkpoint()  # After a restart, its own record must not be among its facts.
        await announce_undo(self, undo.point)
        files = Files(self.services, ADMINISTRATOR, self._target)
        await RestoreScan(self, files, undo, self.scan).run()
        self.report.tallies.pop(Missed.GONE, None)  # The backup may have them.
        self.scan.begin(Phase.BACKUP)
        self.scan.scanned = self.scan.expected = 0

    async def _own_pages(self) -> AsyncIterator[Sequence[VersionEntry]]:
        marker: VersionListMarker | None = START
        while marker is not None:
            read = partial(page_after, self.services.listing, self.bucket, marker)
            page = await self.step(read, _ATTEMPTS)
            self._count_read(page.entries)
            yield page.entries
            marker = page.next

    def _count_read(self, versions: Sequence[VersionEntry]) -> None:
        self.scan.scanned += sum(each.is_latest for each in versions)

    async def _prepare(self, source: ChosenSource) -> None:
        for code, text in source.doubts.items():
            self._warn(code, [text])
        self.report.tallies |= source.missed
        if source.days and not self.position.has_backup_days:
            self.scan.add_days(source.days)
            self.position.has_backup_days = True
        if not self.is_preview:
            await source.load_data()

    async def run(self) -> None:
        """Continue from the position."""
        request = self.request
        try:
            async with self._open_backup() as repository, self._source(repository) as source:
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
        await settle_alerts(self, self._point, self.scan)
        if self.report.examined or self.is_preview or request.author is not None:
            return
        if request.is_one_key:
            raise InvalidArgument(
                said(t"This generation has no object with the key {request.prefix}.")
            )
        if request.prefix:
            raise InvalidArgument(
                said(t"This generation has no object with a key that starts with {request.prefix}.")
            )

    def _warn(self, code: str, messages: Iterable[str]) -> None:
        warnings = self.report.warnings
        for message in messages:
            if all(message != each.message for each in warnings):
                warnings += [RestoreWarning(code, message)] * (len(warnings) < FAILURES_MAX)
                self.skipped += [message] * (code == "damaged")

    def _fail(self, key: bytes, reason: str) -> None:
        self.report.add_failure(key, reason)
        self.skipped.append(said(t"{key_text(key)}: {reason:message}"))

    async def _remaining(self, source: Source) -> AsyncGenerator[Entry | DamagedEntry]:
        """Yield one entry for each key that is not done, and whose object exists or may exist."""
        last = None
        async with aclosing(entries(source)) as listed:
            async for entry in listed:
                is_first, last = entry.key != last, entry.key
                has_data = isinstance(entry, DamagedEntry) or entry.version.has_data
                if is_first and has_data and not self.position.is_done(entry.key):
                    yield entry

    async def _restore_all(self, source: Source) -> None:
        self._writer = VersionWriter(self, self.request, source, self._rules(), self._note_read)
        if self.is_preview and self.request.history and not self.request.overwrite:
            room = await self.services.objects.storage.quotas.room(self._target)
            self._writer.room = min(room, default=None)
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
                current = await self.step(partial(self._examine, entry.key, absent), _ATTEMPTS)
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
            return await self.services.objects.head(self.bucket, key)
        return None

    async def _examine(self, key: bytes, absent: list[BlockHash]) -> ObjectVersion | None:
        """Return the current version, and add the blocks that it lacks to those to repair."""
        if (current := await self._current(key)) is None:
            return None
        storage, request = self.services.objects.storage, self.request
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
        if isinstance(entry, DamagedEntry):
            self._fail(entry.key, entry.reason)
        elif isinstance(source, ChosenSource):
            is_taken = False
            async for chosen in source.all_for(entry.key):
                is_taken |= await self._restore_version(source, chosen, is_taken)
        else:
            chosen = Chosen(entry, in_place(entry), self.position.made_ms or 0)
            await self._restore_version(source, chosen, is_taken=False)

    async def _restore_version(self, source: Source, chosen: Chosen, is_taken: bool) -> bool:
        """Return whether the version is back now. Raises the errors that would recur for all."""
        entry = chosen.entry
        restore = partial(
            self._writer.restore, chosen, is_taken=is_taken, was_damaged=entry.key in self._damaged
        )
        try:
            result = await self.step(restore, _ATTEMPTS)
        except PreconditionFailed, NoSuchKey:
            self._fail(entry.key, "a client changed it during the restore")
        except NoSuchBucket:
            raise
        except QuotaExceeded:
            if not self.request.history:
                raise
            self._fail(entry.key, NO_ROOM)
        except CallerError as error:
            self._fail(entry.key, error.message)
        except NotSent as error:
            self.report.failed += 1
            self.tally("notSent").add(entry.key, entry.version.size)
            self.skipped.append(said(t"{key_text(entry.key)}: {error:message}"))
        except Unreadable as error:
            self._fail(entry.key, str(error))
        else:
            self._count(source, chosen, result)
            is_back = result.place.placement is Placement.IS_BACK and not chosen.wanted.is_suspect
            return is_back or result.outcome is Outcome.RESTORED
        return False

    def _count(self, source: Source, chosen: Chosen, result: Result) -> None:
        outcome, place = result
        size, name = chosen.entry.version.size, key_text(place.key)
        match outcome:
            case Outcome.RESTORED:
                if not (self.request.history and place.key.endswith(b"/")):  # People count files.
                    count_restored(self, self.scan, chosen.wanted, place)
                if source.may_be_outdated(chosen.entry):
                    self.skipped.append(
                        said(t"{name}: restored, but it may be out of date or deleted")
                    )
            case Outcome.REPAIRED:
                self.tally("restored").add(place.key, size)
            case Outcome.UNCHANGED:
                self.report.unchanged += place.newest is not None and place.newest.has_data
                self.scan.files_back += place.placement is Placement.IS_BACK and size > 0
            case Outcome.SUSPECT:
                self.tally(Missed.SUSPECT).add(place.key, size)
            case Outcome.KEPT | Outcome.LATER:
                self.tally("kept").add(place.key, place.newest.size if place.newest else 0)
                if outcome is Outcome.LATER:
                    self._warn("later", [_KEPT])
                    self.skipped.append(said(t"{name}: {LATER:message}"))


def _size_of(entry: Entry | DamagedEntry) -> int:
    return entry.version.size if isinstance(entry, Entry) else 0
