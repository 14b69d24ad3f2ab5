"""Lists the bin of a folder in bounded memory, latest deletion first.

core/store/versions/deletions.py defines the rows. As in a sorted listing, one request reads a
bounded stretch of keys and returns its first rows, and the browser merges the stretches. The rows
of a subfolder that begins before a stretch or ends after it are returned separately, as parts for
the browser to join.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.model.ordering import Order, Search
from garage_lite.core.model.system_files import is_system_file
from garage_lite.core.ports import Clock
from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.versions.deleted import DeletedPosition, deleted_page
from garage_lite.core.store.versions.deletions import Deletion, Row, RowSet, joined

ROWS_MAX: Final = 500
"""Maximum number of whole rows in a stretch. A stretch also ends once it has this many parts."""
PAGES_MAX: Final = 40
READ_US_MAX: Final = 500_000
"""A stretch reads no further page after this many pages or this much time."""
_BY_NAME: Final = Order()


@dataclass(frozen=True, slots=True)
class BinView:
    folder: bytes
    search: Search
    within: Deletion | None = None
    """If set, only the files of this deletion are shown."""
    hides_system: bool = False
    """If set, system files are not counted, and no whole row consists only of them. They still
    belong to their folder's row, so that they are restored with it."""

    def hides(self, key: bytes) -> bool:
        return self.hides_system and is_system_file(key)

    def shows(self, key: bytes, deletion: Deletion) -> bool:
        is_within = self.within is None or self.within.includes(deletion)
        return is_within and (not self.search or self.search.is_in(key[len(self.folder) :]))

    def folder_of(self, key: bytes) -> bytes | None:
        """Return the subfolder in whose rows a key belongs, if any. That is the outermost one
        whose path the search matches, so all files of a row match."""
        end = start = len(self.folder)
        while end := key.find(b"/", end) + 1:
            if self.search.is_in(key[start:end]):
                return key[:end]
        return None


@dataclass(frozen=True)
class BinSelection:
    """The deleted files that a restore is to bring back."""

    rows: tuple[tuple[bytes, Deletion], ...]
    """The path and deletion of each selected row. With `folder`, those that are left out."""
    folder: bytes | None = None
    """If set, all rows of this folder's bin are selected, as `search` and `within` filter them."""
    search: str = ""
    within: Deletion | None = None

    @cached_property
    def _rows(self) -> RowSet:
        return RowSet(self.rows)

    @cached_property
    def _view(self) -> BinView:
        return BinView(self.folder or b"", Search(self.search), self.within)

    @cached_property
    def prefixes(self) -> list[bytes]:
        """Sorted, disjoint prefixes below which all selected files are."""
        return self._rows.prefixes() if self.folder is None else [self.folder]

    def includes(self, key: bytes, deletion: Deletion) -> bool:
        """Decide for a key below one of the `prefixes`."""
        if self.folder is None:
            return self._rows.covers(key, deletion)
        return self._view.shows(key, deletion) and not self._rows.covers(key, deletion)

    def pack(self) -> list[Any]:
        rows = [[path.decode(), deletion.text] for path, deletion in self.rows]
        folder = None if self.folder is None else self.folder.decode()
        return [rows, folder, self.search, self.within and self.within.text]

    @classmethod
    def unpack(cls, data: Sequence[Any]) -> BinSelection:
        pairs, folder, search, within = data
        rows = tuple((path.encode(), Deletion.parse(text)) for path, text in pairs)
        top = None if folder is None else folder.encode()
        return cls(rows, top, search, Deletion.parse(within) if within else None)


class RankedRow(NamedTuple):
    rank: bytes
    """No two rows of a view have the same."""
    name: bytes
    row: Row


@dataclass(slots=True)
class BinStretch:
    rows: list[RankedRow] = field(default_factory=list)
    found: int = 0
    """The number of whole rows after the requested rank, including those beyond ROWS_MAX."""
    parts: list[RankedRow] = field(default_factory=list)
    unfinished: bytes | None = None
    """The name that may get more parts in the next stretch."""
    read: int = 0
    next: DeletedPosition | None = None


class Collector:
    """Collects the rows of one stretch from deleted objects in key order."""

    def __init__(self, view: BinView, after_rank: bytes, start: bytes) -> None:
        self._view, self._after_rank, self._start = view, after_rank, start
        self._name = b""
        self._open: list[Row] = []
        self._markers: list[Row] = []
        """The part of `_open` that stands for empty folders."""
        self.stretch = BinStretch()

    @property
    def is_full(self) -> bool:
        return len(self._open) + len(self.stretch.parts) >= ROWS_MAX

    def add(self, found: Iterable[tuple[bytes, Deletion, int]]) -> None:
        """Add the key, the deletion and the size of each."""
        view = self._view
        is_filtered = view.search or view.within
        for key, deletion, size in found:
            # The folder's own marker is not listed.
            if key == view.folder or (is_filtered and not view.shows(key, deletion)):
                continue
            if not (self._name.endswith(b"/") and key.startswith(self._name)):
                self.close(key)
                self._name = view.folder_of(key) or key
            files = 0 if key.endswith(b"/") or view.hides(key) else 1
            self._open.append(Row(view.within or deletion, key, files, size))
            if key.endswith(b"/"):
                self._markers.append(self._open[-1])
        self._open, self._markers = joined(self._open), joined(self._markers)
        self._keep_first()

    def close(self, position: bytes) -> None:
        """Rank the rows of the current name, now that the scan has reached `position`."""
        name, stretch = self._name, self.stretch
        rows = joined(self._open) if len(self._open) > 1 else self._open
        ranked = [RankedRow(self._rank(row.deletion), name, row) for row in rows]
        markers, self._open, self._markers = self._markers, [], []
        if name.endswith(b"/") and (self._start.startswith(name) or position.startswith(name)):
            stretch.parts += ranked
        else:
            wanted = [
                each
                for each in ranked
                if each.rank > self._after_rank
                if each.row.files or any(each.row.deletion.includes(m.deletion) for m in markers)
            ]
            stretch.rows += wanted
            stretch.found += len(wanted)

    def finish(self, following: DeletedPosition | None) -> BinStretch:
        position = b"" if following is None else following.marker.key
        self.close(position)
        self._keep_first()
        self.stretch.next = following
        self.stretch.unfinished = self._view.folder_of(position)
        return self.stretch

    def _keep_first(self) -> None:
        self.stretch.rows.sort()
        del self.stretch.rows[ROWS_MAX:]

    def _rank(self, deletion: Deletion) -> bytes:
        name = self._name[len(self._view.folder) :]
        by_name = _BY_NAME.of_folder(name) if name.endswith(b"/") else _BY_NAME.of_file(name, 0, 0)
        unique = blake2b(deletion.cause.encode() + name, digest_size=8).digest()
        return ((1 << 63) - deletion.last_ms).to_bytes(8) + by_name + unique


async def read_bin(
    listing: Listing,
    clock: Clock,
    bucket: BucketId,
    scope: Listable,
    view: BinView,
    after_rank: bytes,
    start: DeletedPosition,
) -> BinStretch:
    """Read the versions in `scope` from `start` until they end or a limit is reached."""
    until_us = clock.monotonic_us() + READ_US_MAX
    collector = Collector(view, after_rank, start.marker.key)
    for _ in range(PAGES_MAX):
        page = await deleted_page(listing, bucket, scope, start)
        collector.add((version.key, deletion, version.size) for deletion, version, _ in page.found)
        collector.stretch.read += page.read
        if page.next is None or collector.is_full or clock.monotonic_us() >= until_us:
            break
        start = page.next
    return collector.finish(page.next)
