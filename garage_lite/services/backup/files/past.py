"""Reads a bucket as it was at a time between two generations of a backup.

The old versions in the later generation say what each key held at that time. Where they say
nothing, they may have been removed, so the earlier generation's file is taken. In doubt, a file
therefore comes back.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final

from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.file_paths import key_text
from garage_lite.core.model.former_names import FORMER_NAMES, digest_of, name_at
from garage_lite.core.model.rowkeys import object_prefix, object_row
from garage_lite.core.store.listing.pages import VersionEntry, version_entry
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.store.restore_plan import (
    HistoryReader,
    KeyHistory,
    RestorePoint,
    original_key,
    warnings_for,
)
from garage_lite.core.workers.bucket_jobs import FAILURES_MAX
from garage_lite.services.backup.files.export_source import BackupExportSource
from garage_lite.services.backup.generations import choose, format_utc
from garage_lite.services.backup.left_out import left_out_of
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.root import Generation, Root
from garage_lite.services.backup.repository.scratch import Scratch, open_scratch
from garage_lite.services.export.source import (
    BucketFacts,
    Content,
    DamagedEntry,
    Entry,
    ExportFailed,
    entries,
)

_BATCH: Final = 256
_SOURCE: Final = "source"
"""The attribute by which a listed version names its generation. It is never stored."""
_RENAMED_SINCE, _EARLIER, _CERTAIN = range(3)
"""The ranks of the candidates for one key."""
_TABLES: Final = (
    "CREATE TABLE chosen (key PRIMARY KEY, rank, row UNIQUE, value) WITHOUT ROWID",
    "CREATE TABLE renamed (digest, date, PRIMARY KEY (digest, date)) WITHOUT ROWID",
)
_ANY_OF_RANK: Final = "SELECT 1 FROM chosen WHERE rank = ? LIMIT 1"
_CHOOSE: Final = """INSERT OR REPLACE INTO chosen SELECT :key, :rank, :row, :value
    WHERE NOT EXISTS (SELECT 1 FROM chosen WHERE key = :key AND rank >= :rank)
    AND NOT EXISTS (SELECT 1 FROM renamed WHERE digest = :digest AND date = :date)"""


def generations_around(root: Root, at_ms: int, bucket: str) -> list[Generation]:
    """Return the generation of exactly that time, or else the next and the previous one that do
    not leave the bucket out, as far as they exist. Raises BackupFailed."""
    by_time = {
        each.summary.made_ms: each
        for each in reversed(root.generations)
        if not any(bucket in (id_.hex(), name) for id_, name in left_out_of(each).items())
    }
    later = min((each for each in by_time if each >= at_ms), default=None)
    earlier = max((each for each in by_time if each <= at_ms), default=None)
    found = [by_time[each] for each in dict.fromkeys((later, earlier)) if each is not None]
    return found or [choose(root, partial=True)]


class PastSource:
    """An export source with one version for each key. `sources` are sorted newest first."""

    def __init__(self, sources: Sequence[BackupExportSource], scratch: Scratch) -> None:
        self._sources, self._scratch, facts = sources, scratch, sources[0].bucket
        damage = [text for each in sources for text in each.bucket.damage]
        self.bucket = BucketFacts(facts.id, facts.settings, None, facts.warnings, damage)
        self.lost_objects = [text for each in sources for text in each.lost_objects]
        self.doubts: dict[str, str] = {}
        """Warnings by code, if the later generation's history does not decide every file."""

    def note_damage(self, text: str) -> None:
        if len(self.lost_objects) < FAILURES_MAX:
            self.lost_objects.append(text)
            self.bucket.damage.append(text)

    async def add(self, number: int, point: RestorePoint, is_later: bool) -> None:
        """Consider the versions of one source. The later one must come first."""
        reader, batch = HistoryReader(point.to_ms), list[VersionEntry]()

        async def flush(*, is_last: bool) -> None:
            histories = reader.feed(batch, is_last=is_last)
            await self._scratch.run(self._choose, number, point, is_later, histories, batch)
            batch.clear()

        async with contextlib.aclosing(entries(self._sources[number])) as listed:
            async for entry in listed:
                if isinstance(entry, DamagedEntry):
                    self.note_damage(f"{key_text(entry.key)}: {entry.reason}")
                    continue
                batch.append(version_entry(*entry[:3]))
                if len(batch) == _BATCH:
                    await flush(is_last=False)
        await flush(is_last=True)

    def _choose(
        self,
        number: int,
        point: RestorePoint,
        is_later: bool,
        histories: list[KeyHistory],
        read: list[VersionEntry],
    ) -> None:
        """This blocks. A file that the later source has under a new name is not taken twice."""
        db = self._scratch.db
        settled = [each for each in read if name_at(each.attributes, point.to_ms) is None]
        for history in histories:
            # In the earlier generation, a later date may come from a clock that was ahead.
            then = history.then or (None if is_later else history.current)
            if then is None or history.has_left or (then.is_marker and not is_later):
                continue
            key, former = original_key(history, point), name_at(then.attributes, point.to_ms)
            rank = _RENAMED_SINCE if former and former.digest != digest_of(key) else _CERTAIN
            version = self._sources[number].version_at(then.key, then.timestamp)
            marked = version._replace(attributes=version.attributes.set(_SOURCE, number, 0))
            candidate = {
                "key": key,
                "rank": rank if is_later else _EARLIER,
                "row": object_row(object_prefix(self.bucket.id, key), then.timestamp),
                "value": marked.encode(),
                "digest": None if is_later else digest_of(key),
                "date": then.mtime_ms,
            }
            db.execute(_CHOOSE, candidate)
            settled.append(then)
        for each in settled if is_later else ():
            for digest, _, _ in each.attributes.get(FORMER_NAMES) or ():
                db.execute("INSERT OR IGNORE INTO renamed VALUES (?, ?)", (digest, each.mtime_ms))

    def rows(self) -> AsyncIterator[Sequence[tuple[bytes, bytes]]]:
        return self._scratch.batches("SELECT row, value FROM chosen ORDER BY key")

    async def first_row(self, position: bytes) -> tuple[bytes, bytes] | None:
        statement = "SELECT row, value FROM chosen WHERE row >= ? ORDER BY row LIMIT 1"
        return next(iter(await self._scratch.query(statement, position)), None)

    def may_be_outdated(self, entry: Entry) -> bool:
        return any(each.may_be_outdated(entry) for each in self._sources[: _number(entry) + 1])

    async def prefetch(self, entries: Sequence[Entry]) -> None:
        for number, source in enumerate(self._sources):
            await source.prefetch([each for each in entries if _number(each) == number])

    async def read(self, entry: Entry, newest: bool, key: CustomerKey | None) -> Content:
        return await self._sources[_number(entry)].read(entry, newest, key)


def _reaches(bucket: Bucket | None, point: RestorePoint, made_ms: int) -> bool:
    """Return whether a generation with this row of the bucket has all versions of that time."""
    if made_ms <= point.to_ms or bucket is None or bucket.versioning.value != Versioning.ENABLED:
        return made_ms == point.to_ms
    return not warnings_for(bucket, point, made_ms)


def _number(entry: Entry) -> int:
    return entry.version.attributes.get(_SOURCE) or 0


@contextlib.asynccontextmanager
async def past_source(
    read: Callable[[Generation], contextlib.AbstractAsyncContextManager[BackupExportSource]],
    generations: Sequence[Generation],
    point: RestorePoint,
) -> AsyncIterator[PastSource]:
    """Join the results of `generations_around`. Raises ExportFailed if none has the bucket."""
    async with contextlib.AsyncExitStack() as stack:
        opened, errors = dict[int, BackupExportSource](), list[ExportFailed]()
        for each in generations:
            try:
                opened[each.summary.made_ms] = await stack.enter_async_context(read(each))
            except ExportFailed as error:  # The bucket may have been created or deleted between.
                errors.append(error)
        if not opened:
            raise errors[0]
        scratch = await stack.enter_async_context(open_scratch())
        for statement in _TABLES:
            await scratch.query(statement)
        source = PastSource(list(opened.values()), scratch)
        for failure in errors:
            if isinstance(failure.__cause__, BackupDamaged):
                source.note_damage(str(failure))
        for number, made_ms in enumerate(opened):
            await source.add(number, point, made_ms > point.to_ms)
        if not _reaches(source.bucket.settings, point, max(opened)):
            source.doubts["history"] = (
                "The backup's history does not reach that time, so files may be missing or older."
                f" The nearest generations are from: {', '.join(map(format_utc, sorted(opened)))}."
            )
        elif max(opened) > point.to_ms and await scratch.query(_ANY_OF_RANK, _EARLIER):
            source.doubts["moved"] = (
                "Some files have been moved elsewhere or deleted permanently. They come from the"
                " previous generation, and may be older."
            )
        yield source
