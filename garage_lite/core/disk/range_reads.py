"""This replica's responses to range reads: all rows, rows without common prefixes, or a summary.

Only durable rows are read. Scans yield to the event loop. The caller checks that this node may
serve the range. core/table/listing/summary.py explains summaries.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from garage_lite.core.disk.lsm.loop_reads import RowScan, read_off_loop
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.limits import ROWS_RESPONSE_BYTES_MAX
from garage_lite.core.lsm.memtable import Batch
from garage_lite.core.lsm.merge import DELETIONS_PER_EMPTY_BATCH
from garage_lite.core.model.objects import Supersedes, VersionKind, decode_summary
from garage_lite.core.model.rowkeys import (
    OBJECT_PREFIX,
    TABLE_AT,
    Table,
    after_prefix,
    before_object,
    object_around,
    object_row_of,
    table_of,
    undecided_row,
)
from garage_lite.core.table.listing.chunks import (
    DEAD_PER_LISTED_MIN,
    DELETIONS_PER_ROW,
    Chunk,
    ChunkCache,
    OpenScan,
)
from garage_lite.core.table.listing.summary import (
    SummaryBuilder,
    SummaryRequest,
    VersionClassifier,
    row_digest,
    starts_segment,
)
from garage_lite.core.table.prefix_skip import Delimiter, PrefixSkipper
from garage_lite.core.table.read_merge import ReadResponse

_OBJECT: Final = int(Table.OBJECT)
_BATCHES_BEFORE_SEEK: Final = 3
"""Number of skipped batches to read through before seeking instead. A seek costs about as much."""
_ROWS_PER_YIELD: Final = 256
"""Number of rows read before yielding to the event loop."""
SCANNED_ROWS_MAX: Final = 20_000
"""Rows scanned for one summary, so that a small board responds well within the deadline."""
_CHUNK_DELETIONS_MAX: Final = 2048
_ROWS_PER_SAMPLE: Final = 16
_DEAD_SAMPLES: Final = 12
"""Number of consecutive dead samples that end a plain response."""
_ROWS_PER_LOOKUP: Final = 8
"""Number of scanned rows that cost as much as looking up one key."""

Watch = Callable[[Sequence[bytes], Sequence[bytes]], None]
"""Receives each batch that a scan uses. It may raise to end the scan."""


class _ManyDeadRows(Exception):
    """A summary is cheaper than the plain response that is being built."""


def _unwatched(keys: Sequence[bytes], values: Sequence[bytes]) -> None:
    """Do nothing; this is the default `Watch`."""


class _DeadRowWatch:
    """A `Watch` that raises _ManyDeadRows where a summary pays off. It decodes only a sample."""

    def __init__(self, chunks: ChunkCache, versions: bool, most: int) -> None:
        self._chunks = chunks
        self._versions = versions
        self._score_max = max(1, min(_DEAD_SAMPLES, most // _ROWS_PER_SAMPLE - 1))
        self._score = 0
        """Rises with each dead sample, and falls faster with each other one."""
        self._rows = self._deletions = 0

    def __call__(self, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        self._rows += len(keys)
        if not keys:
            self._deletions += DELETIONS_PER_EMPTY_BATCH
            if self._deletions > DEAD_PER_LISTED_MIN * DELETIONS_PER_ROW * self._rows:
                raise _ManyDeadRows
        elif self._chunks.containing(self._versions, keys[0]):
            raise _ManyDeadRows
        for at in range(len(keys) - 1, -1, -_ROWS_PER_SAMPLE):
            kind, _, supersedes = decode_summary(values[at])
            if self._versions:
                dead = kind is VersionKind.DELETE_MARKER and supersedes is Supersedes.ALL
            else:
                noncurrent = at > 0 and keys[at - 1][OBJECT_PREFIX] == keys[at][OBJECT_PREFIX]
                dead = noncurrent or kind is VersionKind.DELETE_MARKER
            if dead or (kind is None and self._is_unlisted(keys[at], values[at])):
                self._score += 1
                if self._score >= self._score_max:
                    raise _ManyDeadRows
            elif self._score:
                self._score = max(0, self._score - DEAD_PER_LISTED_MIN - 1)

    def _is_unlisted(self, key: bytes, value: bytes) -> bool:
        return not VersionClassifier(self._versions).is_listed(key, value)


class RangeReads:
    """Serves range reads, and keeps the chunk cache current as the store's `RowObserver`."""

    def __init__(self, store: MetadataStore) -> None:
        self._store = store
        self.chunks = ChunkCache(store.with_prefix)

    def written(
        self,
        rows: Mapping[bytes, bytes | None],
        drops: Iterable[tuple[bytes, bytes]],
        before: Callable[[bytes], bytes | None],
    ) -> None:
        if self.chunks.in_use:
            for start, end in drops:
                self.chunks.before_drop(start, end)
            for key in rows:
                if key[TABLE_AT] == _OBJECT:
                    self.chunks.before_write(key[OBJECT_PREFIX])

    async def read(
        self, start: bytes, end: bytes, fold: Delimiter | None, most: int, watch: Watch = _unwatched
    ) -> ReadResponse:
        """Return about `most` rows from `start`, skipping common prefixes if `fold` has a
        delimiter. Raises DamagedRow or StorageFailed."""
        # Read these first, so that a proposal learned during the scan is in one of the two results.
        undecided = await read_off_loop(self._undecided, start, end)
        if fold is not None and fold.delimiter:
            skipper = PrefixSkipper(fold, start, most)
            await self._feed(skipper, end, watch)
            return skipper.response(undecided)
        rows: dict[bytes, bytes] = {}
        size = rows_since_yield = 0
        async for keys, values in RowScan(self._store.scan, start, end):
            watch(keys, values)
            rows.update(zip(keys, values, strict=True))
            size += sum(map(len, keys)) + sum(map(len, values))
            if rows and (len(rows) >= most or size >= ROWS_RESPONSE_BYTES_MAX):
                covered_to = next(reversed(rows))
                return ReadResponse(
                    rows, covered_to, tuple(key for key in undecided if key <= covered_to)
                )
            rows_since_yield += len(keys) or _ROWS_PER_YIELD
            if rows_since_yield >= _ROWS_PER_YIELD:
                rows_since_yield = 0
                await asyncio.sleep(0)
        return ReadResponse(rows, None, undecided)

    async def _feed(self, skipper: PrefixSkipper, end: bytes, watch: Watch) -> None:
        seek = True
        while seek and skipper.resume < end:
            seek = False
            idle = rows_since_yield = 0
            async for keys, values in RowScan(self._store.scan, skipper.resume, end):
                if keys and keys[-1] < skipper.resume:
                    idle += 1
                    seek = idle == _BATCHES_BEFORE_SEEK
                else:
                    idle = 0
                    if not keys or keys[0] >= skipper.resume:
                        watch(keys, values)
                    skipper.feed(keys, values)
                if skipper.done or seek:
                    break
                rows_since_yield += len(keys) or _ROWS_PER_YIELD
                if rows_since_yield >= _ROWS_PER_YIELD:
                    rows_since_yield = 0
                    await asyncio.sleep(0)
            await asyncio.sleep(0)

    def _undecided(self, start: bytes, end: bytes) -> tuple[bytes, ...]:
        """Return the object rows in a range that this replica accepted and that are still
        undecided."""
        if table_of(start) != Table.OBJECT:
            return ()
        scanned = self._store.scan(undecided_row(start), undecided_row(end))
        return tuple(object_row_of(key) for keys, _ in scanned for key in keys)

    async def read_for_listing(
        self, start: bytes, end: bytes, fold: Delimiter, most: int, request: SummaryRequest | None
    ) -> ReadResponse:
        """Read object rows like `read`, or return a summary if `request` allows or requires one.

        `end` must not lie among the rows of an object.
        """
        if request is None:
            return await self.read(start, end, fold, most)
        if not request.required:
            watch = _DeadRowWatch(self.chunks, request.versions, most)
            with suppress(_ManyDeadRows):
                return await self.read(start, end, fold, most, watch)
        undecided = await read_off_loop(self._undecided, start, end)
        builder = SummaryBuilder(start, fold, request.wanted)
        await _SummaryScan(self._store, self.chunks, builder, request.versions).run(start, end)
        return builder.response(end, undecided)


class _SummaryScan:
    """Passes a range to a builder, from cached chunks where there are any and otherwise from the
    store."""

    def __init__(
        self, store: MetadataStore, chunks: ChunkCache, builder: SummaryBuilder, versions: bool
    ) -> None:
        self._store = store
        self._chunks = chunks
        self._builder = builder
        self._versions = versions
        self._scanned = 0
        self._yielded_at = 0
        self._chunk = Chunk(versions, b"", False)
        """The chunk that is being read from the store, with the next two fields."""
        self._chunk_bytes = 0
        self._deletions = 0
        self._stem = b""
        """The object prefix of the last row, which `_classifier` is for."""
        self._classifier = VersionClassifier(versions)

    async def run(self, at: bytes, end: bytes) -> None:
        builder = self._builder
        if (stem := object_around(at)) is not None:
            # The newer rows of this key, which decide what is listed, are not in the range.
            async for keys, _ in RowScan(self._store.scan, at, after_prefix(stem)):
                if keys:
                    builder.dispute(after_prefix(stem))
                    break
            at = after_prefix(stem)
        while not builder.done and (at := max(at, builder.resume)) < end:
            chunk = self._chunks.first_within(self._versions, at, end)
            if chunk is None or chunk.start > at:
                at = await self._scan(at, end if chunk is None else chunk.start)
                continue
            if chunk.starts_segment and not self._start_segment(at):
                continue
            self._scanned += _ROWS_PER_LOOKUP * len(chunk.changed)
            if self._chunks.refresh(chunk):
                builder.add(chunk.listed, chunk.digest)
                at = chunk.end
            await self._yield_if_due()

    def _start_segment(self, position: bytes) -> bool:
        """Start a segment, and return whether the summary continues at that position."""
        self._builder.start_segment(position, stop=self._scanned >= SCANNED_ROWS_MAX)
        return not self._builder.done and self._builder.resume <= position

    async def _yield_if_due(self) -> None:
        if self._scanned - self._yielded_at >= _ROWS_PER_YIELD:
            self._yielded_at = self._scanned
            await asyncio.sleep(0)

    async def _scan(self, start: bytes, end: bytes) -> bytes:
        """Read a range from the store. Return `end`, or the position at which the builder stopped
        or skipped."""
        self._begin_chunk(start)
        self._stem = b""
        with self._chunks.scanning(start, end) as scan:
            seek: bytes | None = start
            while seek is not None:
                batches, seek = RowScan(self._store.scan_with_deletions, seek, end), None
                idle = 0
                async for batch in batches:
                    stem = self._stem
                    if (stopped_at := self._feed(batch, scan)) is not None:
                        return stopped_at
                    self._scanned += len(batch[0])
                    await self._yield_if_due()
                    same_key = batch[0][-1][OBJECT_PREFIX] == stem
                    idle = idle + 1 if same_key and self._classifier.decided else 0
                    if idle == _BATCHES_BEFORE_SEEK:
                        seek = after_prefix(stem)
                        break
            self._end_chunk(end, scan)
        return end

    def _feed(self, batch: Batch, scan: OpenScan) -> bytes | None:
        """Add rows to the current chunk. Return a position if the scan must end there."""
        for key, value in zip(*batch, strict=True):
            stem = key[OBJECT_PREFIX]
            if value is None:
                self._deletions += 1
                if self._deletions >= _CHUNK_DELETIONS_MAX and stem != self._stem:
                    # Short chunks also serve the listings that start or end among the deletions.
                    self._end_chunk(before_object(stem), scan)
                    if self._builder.done:
                        return key
                continue
            if stem != self._stem:
                self._stem, self._classifier = stem, VersionClassifier(self._versions)
                if starts_segment(stem) and (position := before_object(stem)) >= self._chunk.start:
                    self._end_chunk(position, scan)
                    if self._builder.done or not self._start_segment(position):
                        return position
                    self._chunk.starts_segment = True
            chunk = self._chunk
            if self._classifier.decided:
                chunk.dead += 1
            elif self._classifier.is_listed(key, value):
                chunk.listed[key] = value
                self._chunk_bytes += len(key) + len(value)
                if self._chunk_bytes >= ROWS_RESPONSE_BYTES_MAX:
                    self._builder.give_up(key)
                    return key
            else:
                chunk.digest ^= row_digest(key, value)
                chunk.dead += 1
        return None

    def _begin_chunk(self, start: bytes) -> None:
        self._chunk = Chunk(self._versions, start, starts_segment=False)
        self._chunk_bytes = self._deletions = 0

    def _end_chunk(self, end: bytes, scan: OpenScan) -> None:
        """Pass the current chunk on unless it is empty, and begin the next at `end`."""
        chunk = self._chunk
        if chunk.start < end:
            chunk.end = end
            chunk.dead += self._deletions // DELETIONS_PER_ROW
            self._builder.add(chunk.listed, chunk.digest)
            self._chunks.offer(chunk, scan)
            self._begin_chunk(end)
