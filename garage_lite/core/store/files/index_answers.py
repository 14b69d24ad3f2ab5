"""Answers queries from this replica's file index (core/table/file_index.py).

index_messages.py defines the queries. The coordinator has checked that the reader may list all keys
that a query covers. Replicas that have the same versions give the same answer. Each file or folder
in an answer has been compared with this replica's object rows.
"""

from __future__ import annotations

import asyncio
import struct
from bisect import bisect_left, bisect_right
from collections.abc import AsyncIterator, Iterable, Sequence
from itertools import compress
from typing import Any, Final, NamedTuple

from garage_lite.core.disk.lsm.loop_reads import read_off_loop
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import ObjectVersion, thumbnail_of
from garage_lite.core.model.rowkeys import FOLDER_END, INDEXED_NAME_AT, after_prefix, object_prefix
from garage_lite.core.model.system_files import has_system_file, is_system_file
from garage_lite.core.store.files.bin import Collector, DeletedKey, PartialBin
from garage_lite.core.store.files.index_messages import (
    BinQuery,
    EntriesAnswer,
    EntriesQuery,
    UsageQuery,
    pack_bin,
    position_after,
    unpack_query,
)
from garage_lite.core.store.files.search import ENTRIES_MAX, Ranked, SortKey, fields_of
from garage_lite.core.store.versions.deleted import DeletedPosition
from garage_lite.core.store.versions.deletions import Cause, Deletion
from garage_lite.core.table import file_index as index
from garage_lite.core.table.file_index import Row, Usage

ROWS_MAX: Final = 100_000
DELETED_ROWS_MAX: Final = 20_000
"""A query stops after this many rows. A limit in time would differ between replicas."""
CHUNK_ROWS: Final = 512
_LOOKUPS_PER_YIELD: Final = 32
_CAUSES: Final = tuple(map(Cause, index.CAUSES))
_FIRST_FILE_RANK: Final = b"\1"
"""In every order, folders rank below this and files don't."""
_ABOVE_ALL_RANKS: Final = b"\xff"


async def evaluate(replica: Replica, bucket: BucketId, query: list[Any]) -> tuple[int, list[Any]]:
    """Return the number of rows read, and the answer to a query.

    Raises StorageFailed if the index is damaged or contradicts the object rows.
    """
    reader = _Reader(replica, bucket)
    try:
        match unpack_query(query):
            case EntriesQuery() as entries_query:
                entries = await _EntrySearch(reader, entries_query).answer()
                answer = entries.pack()
            case BinQuery() as bin_query:
                answer = pack_bin(await _bin(reader, bin_query))
            case UsageQuery(prefixes):
                answer = list(await _usage(reader, prefixes))
    except (struct.error, LookupError, ValueError) as error:
        raise StorageFailed(f"a row of the file index can't be read: {error}") from error
    return reader.read - reader.unreported, answer


class _Chunk(NamedTuple):
    """One or more consecutive rows of the index."""

    keys: list[bytes]
    values: list[bytes]

    def row(self, number: int) -> Row:
        return self.keys[number], self.values[number]


class _Reader:
    """Reads one bucket's index. Prefixes and `relative_key` are what follows `base` in a key."""

    def __init__(self, replica: Replica, bucket: BucketId) -> None:
        self._replica = replica
        self._bucket = bucket
        self._lookups = 0
        self.base = index.prefix_of(bucket, b"")
        self.read = 0
        """The number of rows that `chunks` has yielded."""
        self.unreported = 0
        """The part of `read` that would reveal deleted files, or the inside of subfolders."""
        self.position = b""
        """The row key from which `chunks` continues. A caller may advance it."""

    async def chunks(self, prefix: bytes) -> AsyncIterator[_Chunk]:
        """Yield the rows that have a prefix, from `position` on."""
        start = self.base + prefix
        end = after_prefix(start)
        self.position = max(self.position, start)
        while self.position < end:
            response = await self._replica.ranges.read(self.position, end, None, CHUNK_ROWS)
            keys = list(response.rows)[:CHUNK_ROWS]
            self.read += len(keys)
            may_have_more = bool(keys and response.covered_to)
            self.position = keys[-1] + b"\0" if may_have_more else end
            if keys:
                yield _Chunk(keys, list(response.rows.values())[:CHUNK_ROWS])
            await asyncio.sleep(0)

    async def get(self, relative_key: bytes) -> bytes | None:
        return await read_off_loop(self._replica.durable.get, self.base + relative_key)

    async def first_row(self, prefix: bytes) -> Row | None:
        start = self.base + prefix
        response = await self._replica.ranges.read(start, after_prefix(start), None, 1)
        return next(iter(response.rows.items()), None)

    async def verify(self, object_key: bytes, row: Row) -> ObjectVersion | None:
        """Return the version that a row stands for, or None if the key has just changed.

        Raises StorageFailed if the row contradicts the object rows.
        """
        self._lookups += 1
        if self._lookups % _LOOKUPS_PER_YIELD == 0:
            await asyncio.sleep(0)
        return await read_off_loop(self._verify, object_key, row)

    def _verify(self, object_key: bytes, row: Row) -> ObjectVersion | None:
        view = self._replica.durable
        object_rows, _ = index.deciding_rows(view, object_prefix(self._bucket, object_key), {})
        expected = index.indexed(self.base, object_key, object_rows)
        if expected.row == row:
            return expected.version
        # A write changes both kinds of rows at once. If this row is still there, it is wrong.
        row_key, value = row
        if view.get(row_key) == value:
            raise StorageFailed("the file index contradicts the object rows")
        return None


class _Candidate(NamedTuple):
    rank: bytes
    key: bytes
    row: Row
    """A file's row. For a folder, the row that counts files in it or in one of its subfolders."""


class _FirstCandidates:
    """Counts the entries that follow `after`, and keeps the first `limit` of them."""

    def __init__(self, after: SortKey, limit: int) -> None:
        self._after = after
        self.limit = limit
        self.kept: list[_Candidate] = []
        self.count = 0
        self.rank_max = _ABOVE_ALL_RANKS
        """No entry with a greater rank is among the first."""

    def add(self, rank: bytes, key: bytes, row: Row) -> None:
        if (rank, key) <= self._after:
            return
        self.count += 1
        if rank <= self.rank_max:
            self.kept.append(_Candidate(rank, key, row))

    def count_late_ranks(self, ranks: Iterable[bytes]) -> None:
        """Lower `rank_max` as far as these entries allow, and count those that rank above it.

        The caller must `add` the others.
        """
        after_rank = fields_of(self._after).rank
        following = sorted([rank for rank in ranks if rank > after_rank])
        if len(following) >= self.limit:
            self.rank_max = min(self.rank_max, following[self.limit - 1])
        self.count += len(following) - bisect_right(following, self.rank_max)

    def trim(self) -> None:
        """Sort the candidates, and drop those beyond the limit."""
        self.kept.sort()
        del self.kept[self.limit :]
        if len(self.kept) == self.limit:
            self.rank_max = self.kept[-1].rank


class _EntrySearch:
    """Finds the first entries of a view in the index, as `scan_folder` does in the object rows.

    Each `_read` method returns whether it has finished, and False if it stopped at ROWS_MAX.
    """

    def __init__(self, reader: _Reader, query: EntriesQuery) -> None:
        view = query.view
        self._reader = reader
        self._view = view
        self._prefixes = query.prefixes
        self._after_rank = fields_of(view.after).rank
        self._first = _FirstCandidates(view.after, limit=max(1, min(view.limit, ENTRIES_MAX)))
        self._has_hidden = False
        position = query.position
        reader.position = reader.base + position
        follows_folder_row = position.startswith(index.FOLDER) and position.endswith(b"\0")
        if follows_folder_row:
            # The previous query has returned that folder and those that contain it.
            view.search.continue_after(position[len(index.FOLDER + view.folder) :])

    async def answer(self) -> EntriesAnswer:
        """Read the rows, and return the first entries that the object rows confirm."""
        reader = self._reader
        first = self._first
        has_finished = await self._read_all()
        verified = [await self._verified_entry(candidate) for candidate in first.kept]
        entries = [entry for entry in verified if entry is not None]
        changed_meanwhile = len(first.kept) - len(entries)
        return EntriesAnswer(
            entries,
            found=first.count - changed_meanwhile,
            limit=first.limit,
            next=None if has_finished else reader.position[len(reader.base) :],
            has_hidden=self._has_hidden,
        )

    async def _verified_entry(self, candidate: _Candidate) -> Ranked | None:
        """Return a candidate as an entry, or None if it has changed since its row was read."""
        if candidate.key.endswith(b"/"):
            if await self._has_file(candidate):
                return Ranked(candidate.rank, candidate.key)
            return None
        version = await self._reader.verify(candidate.key, candidate.row)
        if version is None:
            return None
        key, size, date_ms = index.entry_of(*candidate.row)
        thumbnail = thumbnail_of(version.attributes)
        return Ranked(candidate.rank, key, size, date_ms, version.id, thumbnail)

    async def _has_file(self, folder: _Candidate) -> bool:
        """Return whether a folder still has a file. Raises StorageFailed if the index is wrong."""
        reader = self._reader
        file_row = await reader.first_row(index.ENTRY + folder.key)
        if file_row is not None:
            key, _, _ = index.entry_of(*file_row)
            await reader.verify(key, file_row)
            return True
        # If the last file has just been deleted, the row that counted it has changed too.
        row_key, counts = folder.row
        if await reader.get(row_key.removeprefix(reader.base)) == counts:
            raise StorageFailed("the file index counts files in an empty folder")
        return False

    async def _read_all(self) -> bool:
        """Read the folders unless the browser has them all, and then the files."""
        needs_folders = self._after_rank < _FIRST_FILE_RANK
        if needs_folders and not await self._read_folders():
            return False
        if self._view.search:
            return await self._read_matching_files()
        return await self._read_files()

    async def _read_folders(self) -> bool:
        """Read the folder's direct subfolders, or with a search the matching ones at any depth."""
        reader = self._reader
        add_folders = self._add_matching_folders if self._view.search else self._add_subfolders
        for prefix in self._prefixes:
            async for chunk in reader.chunks(index.FOLDER + prefix):
                count_before = self._first.count
                add_folders(chunk)
                self._first.trim()
                shown = self._first.count - count_before
                reader.unreported += len(chunk.keys) - shown
                # The browser gets the position. It must not name a folder of only deleted files.
                may_stop_here = index.has_objects(chunk.values[-1])
                if reader.read >= ROWS_MAX and may_stop_here:
                    return False
        return True

    def _add_matching_folders(self, chunk: _Chunk) -> None:
        """Add the folders that match the search, apart from those with only deleted files."""
        view = self._view
        path_start = INDEXED_NAME_AT + len(view.folder)
        for row in zip(chunk.keys, chunk.values, strict=True):
            row_key, counts = row
            if index.has_objects(counts):
                for path in view.search.matches(row_key[path_start:]):
                    self._first.add(view.order.of_folder(path), view.folder + path, row)

    def _add_subfolders(self, chunk: _Chunk) -> None:
        """Add the direct subfolders that have a current file at any depth."""
        view = self._view
        path_start = INDEXED_NAME_AT + len(view.folder)
        number = 0
        while number < len(chunk.keys):
            row = chunk.row(number)
            number += 1
            row_key, counts = row
            name, slash, _ = row_key[path_start:].partition(b"/")
            is_in_subfolder = bool(slash)
            if is_in_subfolder and index.has_objects(counts):
                path = name + slash
                self._first.add(view.order.of_folder(path), view.folder + path, row)
                # One row proves the subfolder. Its others are skipped, also in later chunks.
                after_subfolder = after_prefix(row_key[:path_start] + path)
                number = bisect_left(chunk.keys, after_subfolder, number)
                self._reader.position = max(self._reader.position, after_subfolder)

    async def _read_matching_files(self) -> bool:
        for prefix in self._prefixes:
            async for chunk in self._reader.chunks(index.ENTRY + prefix):
                self._add_matching_files(chunk)
                self._first.trim()
                if self._reader.read >= ROWS_MAX:
                    return False
        return True

    def _add_matching_files(self, chunk: _Chunk) -> None:
        view = self._view
        names = index.names_of(chunk.keys, chunk.values)
        for number in view.search.candidates(names):
            row = chunk.row(number)
            key, size, date_ms = index.entry_of(*row)
            path = key[len(view.folder) :]
            if view.search.matches_file(path) and not view.hides(key):
                self._first.add(view.order.of_file(path, size, date_ms), key, row)

    async def _read_files(self) -> bool:
        """Read the files that are directly in the folder.

        Their rows are stored newest first. The first screen in that order therefore needs only the
        first rows, and takes the number of files from the folder's row.
        """
        reader = self._reader
        prefix = index.ENTRY + self._view.folder + FOLDER_END
        is_first_screen = not self._after_rank and reader.position <= reader.base + prefix
        may_finish_early = is_first_screen and self._view.order == index.NEWEST_FIRST
        subfolders = self._first.count
        async for chunk in reader.chunks(prefix):
            ranks = self._ranks_of(chunk)
            self._add_files(chunk, ranks)
            self._first.trim()
            if self._has_hidden:
                may_finish_early = False  # The folder's row counts system files too.
            may_have_more = len(chunk.keys) == CHUNK_ROWS
            has_first_entries = ranks[-1] > self._first.rank_max
            if may_finish_early and may_have_more and has_first_entries:
                self._first.count = subfolders + await self._files_in_folder()
                return True
            if reader.read >= ROWS_MAX:
                return False
        return True

    def _ranks_of(self, chunk: _Chunk) -> list[bytes]:
        rank_start = INDEXED_NAME_AT + len(self._view.folder + FOLDER_END)
        return index.ranks_of(self._view.order, rank_start, chunk.keys, chunk.values)

    async def _files_in_folder(self) -> int:
        counts = await self._reader.get(index.FOLDER + self._view.folder)
        if not counts:
            return 0
        usage = index.sum_of([counts])
        return usage.objects - usage.folder_markers

    def _add_files(self, chunk: _Chunk, ranks: list[bytes]) -> None:
        """Add the files of a chunk that may be among the first, and only count the others.

        In a large folder, most rows are only counted. For speed, that is done on whole lists.
        """
        is_listed = self._listed_rows(chunk)
        self._first.count_late_ranks(compress(ranks, is_listed))
        rank_min = self._after_rank
        rank_max = self._first.rank_max
        numbers = [
            number
            for number, rank in enumerate(ranks)
            if rank_min <= rank <= rank_max and is_listed[number]
        ]
        keys = [chunk.keys[number] for number in numbers]
        values = [chunk.values[number] for number in numbers]
        for number, name in zip(numbers, index.names_of(keys, values), strict=True):
            self._first.add(ranks[number], self._view.folder + name, chunk.row(number))

    def _listed_rows(self, chunk: _Chunk) -> Sequence[int]:
        """Return for each row whether it is listed, and record whether a system file is not.

        The folder's marker has an empty name, and is never listed.
        """
        if self._view.hides_system:
            names = index.names_of(chunk.keys, chunk.values)
            if has_system_file(names):
                self._has_hidden = True
                return [bool(name) and not is_system_file(name) for name in names]
        return index.are_files(chunk.values)


async def _bin(reader: _Reader, query: BinQuery) -> PartialBin:
    """Return the first rows of the bin among the keys that follow `query.after_key`."""
    collector = Collector(query.view, query.after_rank, query.after_key)
    if query.after_key:
        reader.position = reader.base + index.DELETED + query.after_key + b"\0"
    following = await _collect_deleted(reader, query.prefixes, collector)
    result = collector.finish(following)
    for path in result.paths:
        await _verify_deleted(reader, path)
    return result


async def _collect_deleted(
    reader: _Reader, prefixes: list[bytes], collector: Collector
) -> DeletedPosition | None:
    """Pass deleted keys to the collector. Return where to continue if a limit is reached."""
    for prefix in prefixes:
        async for chunk in reader.chunks(index.DELETED + prefix):
            deleted = list(map(_deleted_key, chunk.keys, chunk.values, strict=True))
            collector.add(deleted)
            if collector.is_full or reader.read >= DELETED_ROWS_MAX:
                return position_after(deleted[-1].key)
    return None


def _deleted_key(row_key: bytes, value: bytes) -> DeletedKey:
    cause, time_ms, size = index.DELETED_VALUE.unpack(value)
    return DeletedKey(row_key[INDEXED_NAME_AT:], Deletion(_CAUSES[cause], time_ms, time_ms), size)


async def _verify_deleted(reader: _Reader, path: bytes) -> None:
    """Compare a deleted file, or the first of a folder, with the object rows.

    Raises StorageFailed if they contradict the index.
    """
    relative_key = index.DELETED + path
    value = None if path.endswith(b"/") else await reader.get(relative_key)
    if value:
        await reader.verify(path, (reader.base + relative_key, value))
    elif row := await reader.first_row(relative_key):
        row_key, _ = row
        await reader.verify(row_key[INDEXED_NAME_AT:], row)


async def _usage(reader: _Reader, prefixes: list[bytes]) -> Usage:
    total = Usage()
    for prefix in prefixes:
        async for chunk in reader.chunks(index.FOLDER + prefix):
            total = total.plus(index.sum_of(chunk.values))
    return total
