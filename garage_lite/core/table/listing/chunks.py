"""A replica's cache of the key ranges that it has summarized and that are mostly dead.

A chunk is a segment, or a part of one, with its listed rows and the digest of its hidden rows. A
write into a chunk does not discard it. The written key's old rows are taken out, and the next
listing adds its new ones. A queue with random names therefore costs two lookups per write instead
of a scan of the segment.

The cache must hear of every change to an object row just before readers can see it.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.errors import NodeError
from garage_lite.core.limits import MEMORY_LISTING_CHUNKS
from garage_lite.core.table.listing.summary import VersionClassifier, row_digest, starts_segment

DEAD_ROWS_MIN: Final = 16
"""Dead rows that a chunk needs to be cached, unless it begins a segment."""
DEAD_PER_LISTED_MIN: Final = 2
DELETIONS_PER_ROW: Final = 4
"""Number of the LSM tree's deletions that cost a scan as much as one row."""
_REPLACING_DEAD_ROWS: Final = 1024
"""Dead rows with which a new chunk replaces the cached ones that it overlaps."""
_CHANGED_KEYS_MAX: Final = 64
_KEY_ROWS_MAX: Final = 8
"""A chunk with more changed keys, or a changed key with more rows, is scanned again."""
_WRITES_PER_SCAN_MAX: Final = 1024
_CHUNK_BYTES: Final = 450
_ROW_BYTES: Final = 150
"""Memory used by a chunk and by one of its rows, beyond their keys and values."""

RowsOf = Callable[[bytes, int], list[tuple[bytes, bytes]]]
"""(object prefix, limit) -> the object's newest rows as readers see them now."""


@dataclass(slots=True, eq=False)
class Chunk:
    """The object keys from `start` to `end` (exclusive). Neither lies among the rows of a key."""

    versions: bool
    start: bytes
    starts_segment: bool
    end: bytes = b""
    listed: dict[bytes, bytes] = field(default_factory=dict)
    """In ascending order."""
    digest: int = 0
    dead: int = 0
    """The work that caching saves, in rows."""
    changed: tuple[bytes, ...] = ()
    """The object prefixes whose rows are missing from the fields above."""
    size: int = 0

    @property
    def is_worth_caching(self) -> bool:
        least = 1 if self.starts_segment else DEAD_ROWS_MIN
        return self.dead >= max(least, DEAD_PER_LISTED_MIN * len(self.listed))


@dataclass(slots=True, eq=False)
class OpenScan:
    """A scan in progress. It may have missed the writes since it began."""

    start: bytes
    end: bytes
    written: list[bytes] | None = field(default_factory=list)
    """The object prefixes written in its range, or None if that may be any."""


class ChunkCache:
    """Disjoint chunks for listings of objects, and others for listings of versions."""

    def __init__(self, rows_of: RowsOf, bytes_max: int = MEMORY_LISTING_CHUNKS) -> None:
        self._rows_of = rows_of
        self._bytes_max = bytes_max
        self._starts: list[tuple[bool, bytes]] = []
        self._chunks: list[Chunk] = []
        """Both sorted by (`versions`, `start`)."""
        self._scans: list[OpenScan] = []
        self.bytes = 0

    @property
    def in_use(self) -> bool:
        """Whether writes need to be reported."""
        return bool(self._chunks or self._scans)

    def containing(self, versions: bool, key: bytes) -> Chunk | None:
        place = bisect_right(self._starts, (versions, key))
        if place and (chunk := self._chunks[place - 1]).versions == versions and key < chunk.end:
            return chunk
        return None

    def first_within(self, versions: bool, start: bytes, end: bytes) -> Chunk | None:
        """Return the first chunk that lies entirely in a range. It may need `refresh`."""
        place = bisect_left(self._starts, (versions, start))
        if place == len(self._chunks):
            return None
        chunk = self._chunks[place]
        return chunk if chunk.versions == versions and chunk.end <= end else None

    def refresh(self, chunk: Chunk) -> bool:
        """Add the changed keys to a cached chunk. Return False, and drop it, if that fails."""
        if not chunk.changed:
            return True
        self._remove(chunk)
        if not all(self._toggle(chunk, stem, 1) for stem in chunk.changed):
            return False
        chunk.changed = ()
        chunk.listed = dict(sorted(chunk.listed.items()))
        if chunk.is_worth_caching:
            self._insert(chunk)
        return True

    @contextmanager
    def scanning(self, start: bytes, end: bytes) -> Iterator[OpenScan]:
        """Track the writes to a range. The scan must not have begun yet."""
        scan = OpenScan(start, end)
        self._scans.append(scan)
        try:
            yield scan
        finally:
            self._scans.remove(scan)

    def offer(self, chunk: Chunk, scan: OpenScan) -> None:
        """Cache a chunk that `scan` has read, if it is still current and saves enough work."""
        if not chunk.is_worth_caching or scan.written is None:
            return
        if any(chunk.start <= stem < chunk.end for stem in scan.written):
            return
        overlapping = self._overlapping(chunk.versions, chunk.start, chunk.end)
        if not overlapping or chunk.dead >= _REPLACING_DEAD_ROWS:
            for old in overlapping:
                self._remove(old)
            self._insert(chunk)

    def before_write(self, stem: bytes) -> None:
        """Record that rows of the object with this prefix are about to change."""
        for scan in self._scans:
            if scan.written is not None and scan.start <= stem < scan.end:
                scan.written.append(stem)
                if len(scan.written) > _WRITES_PER_SCAN_MAX:
                    scan.written = None
        for versions in (False, True):
            chunk = self.containing(versions, stem)
            if chunk is None or stem in chunk.changed:
                continue
            if (
                starts_segment(stem)  # The segments change if the key appears or disappears.
                or len(chunk.changed) >= _CHANGED_KEYS_MAX
                or not self._toggle(chunk, stem, -1)
            ):
                self._remove(chunk)
            else:
                chunk.changed += (stem,)
                chunk.size += len(stem) + _ROW_BYTES
                self.bytes += len(stem) + _ROW_BYTES
        self._evict()

    def before_drop(self, start: bytes, end: bytes) -> None:
        """Record that all rows of a range are about to be deleted."""
        for scan in self._scans:
            if scan.start < end and start < scan.end:
                scan.written = None
        for versions in (False, True):
            for chunk in self._overlapping(versions, start, end):
                self._remove(chunk)

    def _toggle(self, chunk: Chunk, stem: bytes, sign: int) -> bool:
        """Add an object's rows to a chunk (`sign` 1) or take them out (-1).

        Return False if they are too many or unreadable. The chunk is then unusable, and the scan
        that replaces it reports any damage.
        """
        classifier = VersionClassifier(chunk.versions)
        try:
            rows = self._rows_of(stem, _KEY_ROWS_MAX + 1)
            for key, value in rows:
                if classifier.decided:
                    chunk.dead += sign
                elif not classifier.is_listed(key, value):
                    chunk.digest ^= row_digest(key, value)
                    chunk.dead += sign
                elif sign > 0:
                    chunk.listed[key] = value
                else:
                    chunk.listed.pop(key, None)
        except NodeError:
            return False
        return classifier.decided or len(rows) <= _KEY_ROWS_MAX

    def _overlapping(self, versions: bool, start: bytes, end: bytes) -> list[Chunk]:
        first = bisect_right(self._starts, (versions, start))
        later = self._chunks[first : bisect_left(self._starts, (versions, end))]
        around = self.containing(versions, start)
        return later if around is None else [around, *later]

    def _insert(self, chunk: Chunk) -> None:
        rows = sum([len(key) + len(value) + _ROW_BYTES for key, value in chunk.listed.items()])
        chunk.size = _CHUNK_BYTES + len(chunk.start) + len(chunk.end) + rows
        place = bisect_left(self._starts, (chunk.versions, chunk.start))
        self._starts.insert(place, (chunk.versions, chunk.start))
        self._chunks.insert(place, chunk)
        self.bytes += chunk.size
        self._evict()

    def _remove(self, chunk: Chunk) -> None:
        place = bisect_left(self._starts, (chunk.versions, chunk.start))
        del self._starts[place], self._chunks[place]
        self.bytes -= chunk.size

    def _evict(self) -> None:
        """Evict at pseudorandom places. With LRU, a listing that is slightly larger than the cache
        would evict each chunk just before it is needed."""
        while self.bytes > self._bytes_max:
            self._remove(self._chunks[self.bytes * 2654435761 // 65536 % len(self._chunks)])
