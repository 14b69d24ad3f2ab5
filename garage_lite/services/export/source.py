"""What an export reads from, and the selection of the versions to export from its rows."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Protocol

from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion
from garage_lite.core.model.rowkeys import object_name_of, timestamp_of
from garage_lite.core.ports import Buffer
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.text.message import with_code

LOOKAHEAD_MAX: Final = 1000
"""Maximum number of entries searched for a key that makes an earlier key a directory."""
PREFETCH_OBJECTS: Final = 1024
PREFETCH_BYTES: Final = 4 * MIB
"""A batch for `Prefetch` ends at either of these."""
NOT_SENT: Final = "export.not_sent"
"""The code of the message of `NotSent`."""


class ExportFailed(Exception):
    """The export cannot start or continue. The message is shown to the user."""


class Unreadable(Exception):
    """One object cannot be exported. The export continues with the others."""


class NotSent(Unreadable):
    """An unfinished first backup lists the object, but does not have all of its data."""

    def __init__(self) -> None:
        super().__init__(with_code("the first backup had not sent it yet", NOT_SENT))


@dataclass
class BucketFacts:
    id: BucketId
    settings: Bucket | None
    """None if the bucket's catalog row is lost."""
    objects: int | None
    """The number of objects according to the bucket's counters, if known."""
    warnings: list[str] = field(default_factory=list)
    damage: list[str] = field(default_factory=list)
    """Reasons why objects may be missing without being named. They make the export incomplete."""


class Entry(NamedTuple):
    """A version or delete marker in the bucket's listing."""

    key: bytes
    version: ObjectVersion
    current: bool
    is_prefix: bool = False
    """Whether other keys start with this key and a slash."""


class DamagedEntry(NamedTuple):
    """A row of a key that cannot be decoded."""

    key: bytes
    reason: str


class Content(NamedTuple):
    version: ObjectVersion
    chunks: AsyncIterator[Buffer]
    """Must be read to its end, unless the source is closed next. May raise Unreadable."""


Prefetch = Callable[[Sequence[Entry]], Awaitable[None]]
"""Reads the small ones of the objects that are needed next, and forgets the previous batch."""


def prefetched_bytes(version: ObjectVersion) -> int:
    """Return the memory that a version takes in a batch. A large one is not read ahead."""
    return version.size if version.size <= 256 * KIB else 0


class ExportSource(Protocol):
    """One bucket. Any error other than Unreadable ends the export."""

    bucket: BucketFacts

    def rows(self) -> AsyncIterator[Sequence[tuple[bytes, bytes]]]:
        """Yield the bucket's object rows in key order, in batches."""
        ...

    async def read(self, entry: Entry, newest: bool, key: CustomerKey | None) -> Content | None:
        """Open a listed version, or with `newest` whichever version is current by now.

        Return None if it was deleted since it was listed. Raises Unreadable.
        """
        ...

    def may_be_outdated(self, entry: Entry) -> bool:
        """Return whether damage may hide a newer version or a deletion of this entry."""
        ...


async def entries(source: ExportSource) -> AsyncGenerator[Entry | DamagedEntry]:
    """Yield the live versions and delete markers in key order, newest first within a key."""
    name, live, current = None, LiveVersionFilter(), True
    async for batch in source.rows():
        for row, value in batch:
            if (key := object_name_of(row)) != name:
                name, live, current = key, LiveVersionFilter(), True
            try:
                version = ObjectVersion.decode(timestamp_of(row), value)
            except StorageFailed as error:
                yield DamagedEntry(key, error.message)
                continue
            if live.admit(version) and not version.is_tombstone:
                yield Entry(key, version, current)
                current = False


async def with_prefixes(
    listed: AsyncIterator[Entry | DamagedEntry],
) -> AsyncIterator[Entry | DamagedEntry]:
    """Set `is_prefix` on each current entry `a` that is followed by an object `a/...`.

    Keys such as `a.txt` sort between the two. After LOOKAHEAD_MAX of them the search ends, and the
    directory gets an escaped name instead of the file.
    """
    waiting: deque[Entry | DamagedEntry] = deque()

    def take() -> Entry | DamagedEntry:
        first = waiting.popleft()
        if isinstance(first, DamagedEntry) or not first.current:
            return first
        directory = first.key + b"/"
        for later in waiting:
            if not later.key.startswith(first.key):
                break
            has_data = isinstance(later, Entry) and later.version.has_data
            if has_data and later.key.startswith(directory):
                return first._replace(is_prefix=True)
        return first

    async for entry in listed:
        waiting.append(entry)
        while len(waiting) > LOOKAHEAD_MAX or not entry.key.startswith(waiting[0].key):
            yield take()
    while waiting:
        yield take()
