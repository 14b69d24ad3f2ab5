"""The queries to a replica's file index and their answers, as nodes send them. Pure.

    [ENTRIES, [prefix, ...], position, folder, sort, descending, words, after rank, after key,
     limit, hides system files]
        -> [[[rank, key, size, date, version id, thumbnail | nil], ...], found, limit,
            next position | nil], followed by true if a system file was hidden
    [BIN, [prefix, ...], after key, folder, words, deletion | nil, after rank, hides system files]
        -> [rows, found, parts, unfinished name | nil, last key | nil],
           where a row or part is [rank, name, deletion, path, files, size]
    [USAGE, [prefix, ...]]
        -> the fields of `Usage`

A query covers the keys below its prefixes, which are sorted and disjoint. The field "hides
system files" is optional, and further fields of a query are ignored. Answers have lists and no
tuples, because this node's answer is compared with the decoded answers of its peers.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.model.objects import Thumbnail
from garage_lite.core.model.ordering import SORTS, Order, Search
from garage_lite.core.store.files.bin import BinView, PartialBin, RankedRow
from garage_lite.core.store.files.search import Ranked, View, fields_of
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.versions.deleted import DeletedPosition
from garage_lite.core.store.versions.deletions import Deletion, Row
from garage_lite.core.table.file_index import Usage


class _Kind:
    ENTRIES: Final = 0
    BIN: Final = 1
    USAGE: Final = 2


class EntriesQuery(NamedTuple):
    prefixes: list[bytes]
    view: View
    position: bytes = b""
    """The key of the first row to read, without the bucket's prefix."""

    def pack(self) -> list[Any]:
        view = self.view
        after = fields_of(view.after)
        return [
            _Kind.ENTRIES,
            self.prefixes,
            self.position,
            view.folder,
            view.order.sort,
            view.order.descending,
            view.search.query,
            after.rank,
            after.key,
            view.limit,
            view.hides_system,
        ]


class BinQuery(NamedTuple):
    prefixes: list[bytes]
    view: BinView
    after_rank: bytes
    after_key: bytes

    def pack(self) -> list[Any]:
        view = self.view
        return [
            _Kind.BIN,
            self.prefixes,
            self.after_key,
            view.folder,
            view.search.query,
            None if view.within is None else view.within.text,
            self.after_rank,
            view.hides_system,
        ]


class UsageQuery(NamedTuple):
    prefixes: list[bytes]

    def pack(self) -> list[Any]:
        return [_Kind.USAGE, self.prefixes]


Query = EntriesQuery | BinQuery | UsageQuery


def unpack_query(data: list[Any]) -> Query:
    """Decode a query. Raises InvalidArgument.

    The fields are checked here, because an error that they caused later would be taken for damage,
    and the index would be discarded.
    """
    match data:
        case [
            _Kind.ENTRIES,
            list(prefixes),
            bytes(position),
            bytes(folder),
            sort,
            descending,
            str(words),
            bytes(after_rank),
            bytes(after_key),
            int(limit),
            *optional,
        ] if sort in SORTS and _are_in_folder(prefixes, folder):
            view = View(
                folder,
                Order(sort, descending=bool(descending)),
                Search(words),
                after=(after_rank, after_key),
                limit=limit,
                hides_system=_optional_flag(optional),
            )
            return EntriesQuery(prefixes, view, position)
        case [
            _Kind.BIN,
            list(prefixes),
            bytes(after_key),
            bytes(folder),
            str(words),
            deletion,
            bytes(after_rank),
            *optional,
        ] if _are_in_folder(prefixes, folder):
            within = Deletion.parse(deletion) if deletion else None
            bin_view = BinView(folder, Search(words), within, hides_system=_optional_flag(optional))
            return BinQuery(prefixes, bin_view, after_rank, after_key)
        case [_Kind.USAGE, list(prefixes), *_] if _are_in_folder(prefixes, b""):
            return UsageQuery(prefixes)
    raise InvalidArgument("a peer sent a query that this node does not know")


def _are_in_folder(prefixes: list[Any], folder: bytes) -> bool:
    is_folder = folder == b"" or folder.endswith(b"/")
    if not is_folder:
        return False
    return all(isinstance(prefix, bytes) and prefix.startswith(folder) for prefix in prefixes)


def _optional_flag(optional_fields: list[Any]) -> bool:
    """Return the first of a message's optional fields, which is false if it is missing."""
    return bool(optional_fields and optional_fields[0])


class EntriesAnswer(NamedTuple):
    """One replica's answer to an `EntriesQuery`. The fields are as in `PartialListing`."""

    entries: list[Ranked]
    found: int
    limit: int
    next: bytes | None
    has_hidden: bool

    @property
    def left_out(self) -> int:
        """The number of entries that were found beyond the limit."""
        return self.found - len(self.entries)

    def pack(self) -> list[Any]:
        data: list[Any] = [list(map(_pack_entry, self.entries)), self.found, self.limit, self.next]
        if self.has_hidden:
            data.append(True)
        return data

    @classmethod
    def unpack(cls, data: list[Any]) -> EntriesAnswer:
        packed_entries, found, limit, position, *optional = data
        entries = list(map(_unpack_entry, packed_entries))
        return cls(entries, found, limit, position, has_hidden=_optional_flag(optional))


def _pack_entry(entry: Ranked) -> list[Any]:
    thumbnail = None if entry.thumbnail is None else list(entry.thumbnail)
    return [entry.rank, entry.key, entry.size, entry.mtime_ms, entry.content, thumbnail]


def _unpack_entry(data: list[Any]) -> Ranked:
    rank, key, size, mtime_ms, content, packed_thumbnail = data
    thumbnail = Thumbnail._make(packed_thumbnail) if packed_thumbnail else None
    return Ranked(rank, key, size, mtime_ms, content, thumbnail)


def position_after(key: bytes) -> DeletedPosition:
    """Return the position in the bin that follows all versions of a key."""
    return DeletedPosition(VersionListMarker(key, None))


def pack_bin(answer: PartialBin) -> list[Any]:
    rows = list(map(_pack_row, answer.rows))
    parts = list(map(_pack_row, answer.parts))
    last_key = None if answer.next is None else answer.next.marker.key
    return [rows, answer.found, parts, answer.unfinished, last_key]


def unpack_bin(data: list[Any], read: int) -> PartialBin:
    rows, found, parts, unfinished, last_key = data
    return PartialBin(
        rows=list(map(_unpack_row, rows)),
        found=found,
        parts=list(map(_unpack_row, parts)),
        unfinished=unfinished,
        read=read,
        next=None if last_key is None else position_after(last_key),
    )


def _pack_row(ranked: RankedRow) -> list[Any]:
    row = ranked.row
    return [ranked.rank, ranked.name, row.deletion.text, row.path, row.files, row.size]


def _unpack_row(data: list[Any]) -> RankedRow:
    rank, name, deletion, path, files, size = data
    return RankedRow(rank, name, Row(Deletion.parse(deletion), path, files, size))


def unpack_usage(data: list[Any]) -> Usage:
    """Decode a usage, without the fields that a newer node may have appended."""
    return Usage(*data[: len(Usage._fields)])
