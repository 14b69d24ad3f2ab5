"""Answers queries from this replica's file index (core/table/file_index.py).

    [ENTRIES, [prefix, ...], position, folder, sort, descending, words, after rank, after key,
     limit, hides system files]
    [BIN, [prefix, ...], last key, folder, words, deletion | nil, after rank, hides system files]
    [USAGE, [prefix, ...]]

A query covers the keys below its prefixes, which are sorted and disjoint. The coordinator has
checked that the reader may list all of them. Replicas that have the same versions give the same
answer. Each file or folder in an answer has been compared with this replica's object rows.
"""

from __future__ import annotations

import asyncio
import struct
from bisect import bisect_left, bisect_right
from collections.abc import AsyncIterator, Sequence
from itertools import compress
from typing import Any, Final

from garage_lite.core.disk.lsm.loop_reads import read_off_loop
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import InvalidArgument, StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import ObjectVersion, thumbnail_of
from garage_lite.core.model.ordering import SORTS, Order, Search
from garage_lite.core.model.rowkeys import FOLDER_END, INDEXED_NAME_AT, after_prefix, object_prefix
from garage_lite.core.model.system_files import has_system_file, is_system_file
from garage_lite.core.store.files.bin import BinView, Collector
from garage_lite.core.store.files.search import ENTRIES_MAX, View
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.versions.deleted import DeletedPosition
from garage_lite.core.store.versions.deletions import Cause, Deletion
from garage_lite.core.table import file_index as index
from garage_lite.core.table.file_index import Row, Usage

ENTRIES, BIN, USAGE = range(3)
ROWS_MAX: Final = 100_000
DELETED_ROWS_MAX: Final = 20_000
"""A stretch ends after this many rows. A limit in time would differ between replicas."""
CHUNK_ROWS: Final = 512
_LOOKUPS_PER_YIELD: Final = 32
_CAUSES: Final = tuple(map(Cause, index.CAUSES))


async def evaluate(replica: Replica, bucket: BucketId, query: list[Any]) -> tuple[int, list[Any]]:
    """Return the number of rows read, and the answer. Raises StorageFailed if the index is
    damaged or contradicts the object rows."""
    reader = _Reader(replica, bucket)
    try:
        match query:
            case [0, prefixes, at, folder, sort, down, str(words), rank, key, int(limit), *_] if (
                sort in SORTS and _is_valid(prefixes, folder, at, rank, key)
            ):
                order, hides = Order(sort, bool(down)), any(query[10:11])
                view = View(folder, order, Search(words), (rank, key), limit, hides)
                answer = await _Entries(reader, view, at).answer(prefixes)
            case [1, prefixes, last, folder, str(words), within, rank, *_] if _is_valid(
                prefixes, folder, last, rank
            ):
                deletion = within and Deletion.parse(within)
                shown = BinView(folder, Search(words), deletion, any(query[7:8]))
                answer = await _bin(reader, prefixes, last, shown, rank)
            case [2, prefixes, *_] if _is_valid(prefixes, b""):
                answer = list(await _usage(reader, prefixes))
            case _:
                raise InvalidArgument("a peer sent a query that this node does not know")
    except (struct.error, LookupError, ValueError) as error:
        raise StorageFailed(f"a row of the file index can't be read: {error}") from error
    return reader.read - reader.hidden, answer


def _is_valid(prefixes: Any, folder: Any, *more: Any) -> bool:
    """An error that a malformed query causes later would be taken for damage."""
    return (
        isinstance(prefixes, list)
        and all(isinstance(each, bytes) for each in (folder, *prefixes, *more))
        and folder[-1:] in (b"", b"/")
        and all(each.startswith(folder) for each in prefixes)
    )


class _Reader:
    def __init__(self, replica: Replica, bucket: BucketId) -> None:
        self._replica, self._bucket = replica, bucket
        self.base = index.prefix_of(bucket, b"")
        self.read = self._lookups = 0
        self.hidden = 0
        """The part of `read` that would reveal deleted files, or the inside of subfolders."""
        self.position = b""
        """The row key from which `chunks` continues. A caller may advance it."""

    async def chunks(self, prefix: bytes) -> AsyncIterator[tuple[list[bytes], list[bytes]]]:
        """Yield the rows from `position` on whose keys have `prefix` after the bucket id."""
        start = self.base + prefix
        end = after_prefix(start)
        self.position = max(self.position, start)
        while self.position < end:
            response = await self._replica.ranges.read(self.position, end, None, CHUNK_ROWS)
            keys = list(response.rows)[:CHUNK_ROWS]
            self.read += len(keys)
            self.position = keys[-1] + b"\0" if keys and response.covered_to else end
            if keys:
                yield keys, list(response.rows.values())[:CHUNK_ROWS]
            await asyncio.sleep(0)

    async def get(self, rest: bytes) -> bytes | None:
        return await read_off_loop(self._replica.durable.get, self.base + rest)

    async def first_row(self, prefix: bytes) -> Row | None:
        start = self.base + prefix
        response = await self._replica.ranges.read(start, after_prefix(start), None, 1)
        return next(iter(response.rows.items()), None)

    async def confirmed(self, name: bytes, row: Row) -> ObjectVersion | None:
        """Return the version that a row stands for, or None if the key has just changed."""
        self._lookups += 1
        if self._lookups % _LOOKUPS_PER_YIELD == 0:
            await asyncio.sleep(0)
        return await read_off_loop(self._confirmed, name, row)

    def _confirmed(self, name: bytes, row: Row) -> ObjectVersion | None:
        view = self._replica.durable
        rows, _ = index.deciding_rows(view, object_prefix(self._bucket, name), {})
        found = index.indexed(self.base, name, rows)
        if found.row != row and view.get(row[0]) == row[1]:
            raise StorageFailed("the file index contradicts the object rows")
        return found.version if found.row == row else None


class _Entries:
    """Finds the first entries of a stretch, like `read_stretch`. Folders are read before files."""

    def __init__(self, reader: _Reader, view: View, position: bytes) -> None:
        self._reader, self._view = reader, view
        self._limit = max(1, min(view.limit, ENTRIES_MAX))
        self._best: list[tuple[bytes, bytes, Row]] = []
        """The rank and the key of each candidate, and its entry or a folder's row."""
        self._worst = b"\xff"
        """No candidate with a greater rank is among the first."""
        self._found, self._has_hidden = 0, False
        reader.position = reader.base + position
        if position.startswith(index.FOLDER) and position.endswith(b"\0"):
            view.search.continue_after(position[1 + len(view.folder) :])

    async def answer(self, prefixes: list[bytes]) -> list[Any]:
        """Return the entries, how many were found, whether some were left out, and the position
        of the next stretch. True follows if a system file was hidden."""
        has_ended = await self._collect(prefixes)
        self._keep_first()
        entries: list[Any] = []
        for rank, key, row in self._best:
            if key.endswith(b"/"):
                if await self._has_file(key, row):
                    entries.append([rank, key, 0, 0, b"", None])
            elif (version := await self._reader.confirmed(key, row)) is not None:
                thumbnail = thumbnail_of(version.attributes)
                fields = index.entry_of(*row)
                entries.append([rank, *fields, version.id, thumbnail and list(thumbnail)])
        found = self._found - len(self._best) + len(entries)
        position = None if has_ended else self._reader.position[len(self._reader.base) :]
        return [entries, found, self._limit, position] + [True] * self._has_hidden

    async def _has_file(self, folder: bytes, counted: Row) -> bool:
        reader = self._reader
        if (row := await reader.first_row(index.ENTRY + folder)) is not None:
            await reader.confirmed(index.entry_of(*row)[0], row)
        elif await reader.get(counted[0][len(reader.base) :]) == counted[1]:
            raise StorageFailed("the file index counts files in an empty folder")
        return row is not None

    async def _collect(self, prefixes: list[bytes]) -> bool:
        """Return whether all rows were read."""
        view, reader = self._view, self._reader
        is_after_folders = view.after[0] >= b"\1"
        parts = [(index.FOLDER + each, self._folders) for each in prefixes if not is_after_folders]
        if view.search:
            parts += [(index.ENTRY + each, self._matches) for each in prefixes]
        else:
            parts.append((index.ENTRY + view.folder + FOLDER_END, self._files))
        is_sorted = view.order == index.NEWEST_FIRST and not (view.search or view.after[0])
        for prefix, take in parts:
            is_ordered = is_sorted and prefix.startswith(index.ENTRY)
            may_end = is_ordered and reader.position <= reader.base + prefix
            earlier = self._found
            async for keys, values in reader.chunks(prefix):
                take(keys, values)
                self._keep_first()
                may_end = may_end and not self._has_hidden
                if may_end and len(keys) == CHUNK_ROWS and self._is_past(keys[-1:], values[-1:]):
                    # The folder's row says how many files follow. It counts older system files too.
                    own = await reader.get(index.FOLDER + view.folder)
                    usage = index.sum_of([own] if own else [])
                    self._found = earlier + usage.objects - usage.folder_markers
                    return True
                # The position must not name a folder that has only deleted files.
                is_shown = prefix.startswith(index.ENTRY) or index.has_objects(values[-1])
                if reader.read >= ROWS_MAX and is_shown:
                    return False
        return True

    def _is_past(self, keys: Sequence[bytes], values: Sequence[bytes]) -> bool:
        at = INDEXED_NAME_AT + len(self._view.folder) + 1
        return index.ranks_of(self._view.order, at, keys, values)[0] > self._worst

    def _add(self, rank: bytes, key: bytes, row: Row) -> None:
        if (rank, key) > self._view.after:
            self._found += 1
            if rank <= self._worst:
                self._best.append((rank, key, row))

    def _keep_first(self) -> None:
        self._best.sort()
        del self._best[self._limit :]
        if len(self._best) == self._limit:
            self._worst = self._best[-1][0]

    def _folders(self, keys: list[bytes], values: list[bytes]) -> None:
        view, reader = self._view, self._reader
        at, start, earlier = 0, INDEXED_NAME_AT + len(view.folder), self._found
        while at < len(keys):
            key, value = row = keys[at], values[at]
            has_objects = index.has_objects(value)
            at += 1
            if has_objects and view.search:
                for path in view.search.matches(key[start:]):
                    self._add(view.order.of_folder(path), view.folder + path, row)
            elif has_objects and (end := key.find(b"/", start) + 1):
                self._add(view.order.of_folder(key[start:end]), key[INDEXED_NAME_AT:end], row)
                past = after_prefix(key[:end])
                at, reader.position = bisect_left(keys, past, at), max(reader.position, past)
        reader.hidden += len(keys) - (self._found - earlier)

    def _files(self, keys: list[bytes], values: list[bytes]) -> None:
        """Most rows are only counted, which takes no Python statement for each."""
        folder, (last, _) = self._view.folder, self._view.after
        ranks = index.ranks_of(self._view.order, INDEXED_NAME_AT + len(folder) + 1, keys, values)
        is_file = index.are_files(values)
        if self._view.hides_system and has_system_file(names := index.names_of(keys, values)):
            is_file = [bool(name) and not is_system_file(name) for name in names]
            self._has_hidden = True
        later = sorted([rank for rank in compress(ranks, is_file) if rank > last])
        if len(later) >= self._limit:
            self._worst = min(self._worst, later[self._limit - 1])
        worst = self._worst
        self._found += len(later) - bisect_right(later, worst)
        first = [at for at, rank in enumerate(ranks) if last <= rank <= worst and is_file[at]]
        keys, values = [keys[at] for at in first], [values[at] for at in first]
        for at, name, key, value in zip(
            first, index.names_of(keys, values), keys, values, strict=True
        ):
            self._add(ranks[at], folder + name, (key, value))

    def _matches(self, keys: list[bytes], values: list[bytes]) -> None:
        view, names = self._view, index.names_of(keys, values)
        for at in view.search.candidates(names):
            row = keys[at], values[at]
            key, size, date_ms = index.entry_of(*row)
            path = key[len(view.folder) :]
            if view.search.matches_file(path) and not view.hides(key):
                self._add(view.order.of_file(path, size, date_ms), key, row)


async def _bin(
    reader: _Reader, prefixes: list[bytes], last: bytes, view: BinView, after_rank: bytes
) -> list[Any]:
    """Return the fields of a `BinStretch` of the keys after `last`."""
    collector = Collector(view, after_rank, last)
    reader.position = reader.base + index.DELETED + last + b"\0" if last else b""
    following = None
    for prefix in prefixes:
        async for keys, values in reader.chunks(index.DELETED + prefix):
            fields = zip(keys, map(index.DELETED_VALUE.unpack, values), strict=True)
            collector.add(
                (key[INDEXED_NAME_AT:], Deletion(_CAUSES[cause], time_ms, time_ms), size)
                for key, (cause, time_ms, size) in fields
            )
            if collector.is_full or reader.read >= DELETED_ROWS_MAX:
                following = DeletedPosition(VersionListMarker(keys[-1][INDEXED_NAME_AT:], None))
                break
        if following is not None:
            break
    stretch = collector.finish(following)
    for each in (*stretch.rows, *stretch.parts):
        rest = index.DELETED + each.row.path
        value = None if rest.endswith(b"/") else await reader.get(rest)
        if row := (reader.base + rest, value) if value else await reader.first_row(rest):
            await reader.confirmed(row[0][INDEXED_NAME_AT:], row)
    rows, parts = (
        [[rank, name, row.deletion.text, *row[1:]] for rank, name, row in some]
        for some in (stretch.rows, stretch.parts)
    )
    return [rows, stretch.found, parts, stretch.unfinished, following and following.marker.key]


async def _usage(reader: _Reader, prefixes: list[bytes]) -> Usage:
    total = Usage()
    for prefix in prefixes:
        async for _, values in reader.chunks(index.FOLDER + prefix):
            total = total.plus(index.sum_of(values))
    return total
