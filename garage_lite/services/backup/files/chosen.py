"""The versions that come back from several generations of a backup, in a temporary database.

`past.py` and `undo.py` choose them. They read the generations from the oldest to the newest, and
then the bucket itself. The newest of these that has a version decides about it.
"""

from __future__ import annotations

import contextlib
import itertools
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from typing import Final, NamedTuple, Protocol

import msgpack

from garage_lite.core.crdt import LwwMap
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.file_paths import key_text
from garage_lite.core.model.former_names import (
    FormerPath,
    digest_of,
)
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix, object_row, timestamp_of
from garage_lite.core.store.listing.pages import VersionEntry, version_entry
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.store.restore_checks import RestorePoint, warnings_for
from garage_lite.core.store.restore_plan import (
    Wanted,
)
from garage_lite.core.store.timeline import identity_of
from garage_lite.core.store.undo_plan import Day
from garage_lite.core.text.message import said
from garage_lite.core.workers.bucket_jobs import FAILURES_MAX, KeyTally
from garage_lite.services.backup.files.export_source import BackupExportSource
from garage_lite.services.backup.generations import format_utc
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
"""The attribute by which a chosen version names its generation. It is never stored."""
_TABLES: Final = (
    """CREATE TABLE chosen (path, rank, identity, source, digest, written_ms, row, value, wanted,
        PRIMARY KEY (path, rank, identity)) WITHOUT ROWID""",
    "CREATE INDEX by_identity ON chosen (identity)",
    "CREATE INDEX by_digest ON chosen (digest)",
)
_ROWS: Final = "SELECT path, row, value, min(rank) FROM chosen GROUP BY path ORDER BY path"
"""SQLite takes the other columns from the row that has the minimum."""


class ReadGeneration(Protocol):
    def __call__(
        self, generation: Generation, /, *, prefix: bytes, with_data: bool
    ) -> contextlib.AbstractAsyncContextManager[BackupExportSource]: ...


class OwnBucket(NamedTuple):
    """The bucket that receives the files, on the running node."""

    bucket: Bucket
    pages: Callable[[], AsyncIterator[Sequence[VersionEntry]]]
    """Lists all of its versions."""
    count_read: Callable[[Sequence[VersionEntry]], None]
    """Adds versions of a generation to the progress of the job."""


class Chosen(NamedTuple):
    entry: Entry
    """Its key is the path under which it comes back."""
    wanted: Wanted
    made_ms: int
    """The time of its generation."""


class ChosenSource:
    """An export source with one version for each path. `all_for` has any further ones.

    The methods that block must be called through `scratch.run`.
    """

    def __init__(self, sources: dict[int, BackupExportSource], scratch: Scratch) -> None:
        """`sources` are by the time of their generation, oldest first."""
        self.sources, self.scratch = sources, scratch
        facts = sources[max(sources)].bucket
        damage = [text for each in sources.values() for text in each.bucket.damage]
        self.bucket = BucketFacts(facts.id, facts.settings, None, facts.warnings, damage)
        self.lost_objects = [text for each in sources.values() for text in each.lost_objects]
        self.doubts: dict[str, str] = {}
        """Warnings by code, if the history in the generations does not decide every file."""
        self.missed: dict[str, KeyTally] = defaultdict(KeyTally)
        self.days: dict[int, Day] = {}
        """For an Undo, the changes that the bucket's own history no longer has."""

    def note_damage(self, text: str) -> None:
        if len(self.lost_objects) < FAILURES_MAX:
            self.lost_objects.append(text)
            self.bucket.damage.append(text)

    def note_incomplete_history(self) -> None:
        self.doubts["history"] = (
            "The backup's history does not reach that time, so files may be missing or older."
            f" The nearest generations are from: {', '.join(map(format_utc, self.sources))}."
        )

    # --- choosing

    async def pages(
        self, made_ms: int, own: OwnBucket | None
    ) -> AsyncIterator[Sequence[VersionEntry]]:
        """List the versions of one generation."""
        page: list[VersionEntry] = []
        async with contextlib.aclosing(entries(self.sources[made_ms])) as listed:
            async for entry in listed:
                if isinstance(entry, DamagedEntry):
                    self.note_damage(said(t"{key_text(entry.key)}: {entry.reason:message}"))
                    continue
                page.append(version_entry(entry.key, entry.version, entry.current))
                if len(page) == _BATCH:
                    yield page
                    if own is not None:
                        own.count_read(page)
                    page = []
        yield page

    def choose(self, made_ms: int, wanted: Wanted, rank: float) -> None:
        """Of the versions with one path, the lowest rank gets it. This blocks."""
        listed = wanted.version
        version = self.sources[made_ms].version_at(listed.key, listed.timestamp)
        marked = version._replace(attributes=version.attributes.set(_SOURCE, made_ms, 0))
        columns = {
            "path": wanted.path,
            "rank": rank,
            "identity": identity_of(listed),
            "source": made_ms,
            "digest": digest_of(wanted.path),
            "written_ms": listed.mtime_ms,
            "row": object_row(object_prefix(self.bucket.id, listed.key), listed.timestamp),
            "value": marked.encode(),
            "wanted": None if wanted.former is None else _packed(wanted),
        }
        names = ", ".join(f":{name}" for name in columns)
        self.scratch.db.execute(f"INSERT OR REPLACE INTO chosen VALUES ({names})", columns)

    def revise(self, identity: str, wanted: Wanted, rank: float) -> None:
        """If a version is chosen, change how it comes back. This blocks."""
        self.scratch.db.execute(
            "UPDATE OR REPLACE chosen SET path = ?, digest = ?, rank = ?, wanted = ?"
            " WHERE identity = ?",
            (wanted.path, digest_of(wanted.path), rank, _packed(wanted), identity),
        )

    def drop(self, identity: str, before_ms: float = float("inf")) -> bool:
        """Withdraw a version if a generation before that time has chosen it. This blocks."""
        statement = "DELETE FROM chosen WHERE identity = ? AND source < ?"
        return self.scratch.db.execute(statement, (identity, before_ms)).rowcount > 0

    def drop_path(self, digest: str, before_ms: int, written_ms: float) -> None:
        """Likewise for the version with a path, if it was written up to `written_ms`."""
        statement = "DELETE FROM chosen WHERE digest = ? AND source < ? AND written_ms <= ?"
        self.scratch.db.execute(statement, (digest, before_ms, written_ms))

    def path_with(self, digest: str) -> bytes | None:
        """Return the chosen path that has a digest. This blocks."""
        found = self.scratch.db.execute("SELECT path FROM chosen WHERE digest = ?", [digest])
        return next((path for (path,) in found.fetchall()), None)

    async def uses(self, made_ms: int) -> bool:
        statement = "SELECT 1 FROM chosen WHERE source = ? LIMIT 1"
        return bool(await self.scratch.query(statement, made_ms))

    async def has_shared_paths(self) -> bool:
        statement = "SELECT 1 FROM chosen GROUP BY path HAVING count(*) > 1 LIMIT 1"
        return bool(await self.scratch.query(statement))

    async def load_data(self) -> None:
        """Read the rows that lead to the content of the chosen versions."""
        statement = "SELECT row, value FROM chosen WHERE source = ?"
        for made_ms, source in self.sources.items():
            await source.load_data(self.scratch.batches(statement, made_ms))

    # --- reading

    def _row_under(self, path: bytes, row: bytes) -> bytes:
        return object_row(object_prefix(self.bucket.id, path), timestamp_of(row))

    async def rows(self) -> AsyncIterator[Sequence[tuple[bytes, bytes]]]:
        async for batch in self.scratch.batches(_ROWS):
            yield [(self._row_under(path, row), value) for path, row, value, _ in batch]

    async def first_row(self, position: bytes) -> tuple[bytes, bytes] | None:
        """Call `index_rows` first."""
        statement = "SELECT row, value FROM listed WHERE row >= ? ORDER BY row LIMIT 1"
        return next(iter(await self.scratch.query(statement, position)), None)

    async def index_rows(self) -> None:
        await self.scratch.query("CREATE TABLE listed (row PRIMARY KEY, value) WITHOUT ROWID")
        async for batch in self.rows():
            await self.scratch.for_each("INSERT INTO listed VALUES (?, ?)", batch)

    async def all_for(self, path: bytes) -> AsyncIterator[Chosen]:
        """Yield the versions that have this path, beginning with the one that gets it."""
        statement = """SELECT row, value, wanted, source FROM chosen WHERE path = ?
            ORDER BY rank, identity LIMIT ? OFFSET ?"""
        for offset in itertools.count(0, _BATCH):
            found = await self.scratch.query(statement, path, _BATCH, offset)
            for row, value, wanted, made_ms in found:
                entry = Entry(path, ObjectVersion.decode(timestamp_of(row), value), True)
                yield Chosen(
                    entry, _unpacked(wanted, entry) if wanted else in_place(entry), made_ms
                )
            if len(found) < _BATCH:
                return

    def may_be_outdated(self, entry: Entry) -> bool:
        newer = (each for made_ms, each in self.sources.items() if made_ms >= _made_ms(entry))
        return any(each.may_be_outdated(entry) for each in newer)

    async def prefetch(self, entries: Sequence[Entry]) -> None:
        for made_ms, source in self.sources.items():
            await source.prefetch([each for each in entries if _made_ms(each) == made_ms])

    async def read(self, entry: Entry, newest: bool, key: CustomerKey | None) -> Content:
        return await self.sources[_made_ms(entry)].read(entry, newest, key)


def in_place(entry: Entry) -> Wanted:
    """Return how a version comes back that has not been renamed."""
    return Wanted(version_entry(entry.key, entry.version, entry.current), entry.key, None)


def _packed(wanted: Wanted) -> bytes:
    """Of its version, this keeps what a rename changes."""
    _, *fields = wanted
    key, attributes = wanted.version.key, wanted.version.attributes.pack()
    packed: bytes = msgpack.packb([key, attributes, wanted.version.is_latest, fields])
    return packed


def _unpacked(packed: bytes, entry: Entry) -> Wanted:
    key, attributes, is_latest, fields = msgpack.unpackb(packed)
    version = in_place(entry).version._replace(
        key=key, is_latest=is_latest, attributes=LwwMap.unpack(attributes)
    )
    wanted = Wanted(version, *fields)
    return wanted._replace(former=wanted.former and FormerPath(*wanted.former))


def _made_ms(entry: Entry) -> int:
    return entry.version.attributes.get(_SOURCE) or 0


def generations_with(root: Root, bucket: str) -> dict[int, Generation]:
    """Return the generations that do not leave a bucket out, by their time."""
    return {
        each.summary.made_ms: each
        for each in reversed(root.generations)
        if not any(bucket in (id_.hex(), name) for id_, name in left_out_of(each).items())
    }


def reaches(bucket: Bucket | None, point: RestorePoint, made_ms: int) -> bool:
    """Return whether a generation with this row of the bucket has all versions of that time."""
    if made_ms <= point.to_ms or bucket is None or bucket.versioning.value != Versioning.ENABLED:
        return made_ms == point.to_ms
    return not warnings_for(bucket, point, made_ms)


@contextlib.asynccontextmanager
async def open_chosen(
    read: ReadGeneration, generations: Iterable[Generation], prefix_of: Callable[[int], bytes]
) -> AsyncIterator[ChosenSource]:
    """Provide an empty source. `prefix_of` says which keys to read of the generation with a time.

    Raises ExportFailed if no generation has the bucket.
    """
    async with contextlib.AsyncExitStack() as stack:
        opened, errors = dict[int, BackupExportSource](), list[ExportFailed]()
        for each in sorted(generations, key=lambda each: each.summary.made_ms):
            made_ms = each.summary.made_ms
            try:
                reading = read(each, prefix=prefix_of(made_ms), with_data=False)
                opened[made_ms] = await stack.enter_async_context(reading)
            except ExportFailed as error:  # The bucket may have been created or deleted between.
                errors.append(error)
        if not opened:
            raise errors[-1]
        scratch = await stack.enter_async_context(open_scratch())
        for statement in _TABLES:
            await scratch.query(statement)
        source = ChosenSource(opened, scratch)
        for failure in errors:
            if isinstance(failure.__cause__, BackupDamaged):
                source.note_damage(str(failure))
        yield source
