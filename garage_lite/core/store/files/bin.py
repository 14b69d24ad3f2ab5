"""Lists the bin of a folder in bounded memory, latest deletion first.

core/store/versions/deletions.py defines the rows. Each belongs to a *name* in the listed folder,
which is a file or a subfolder. As in a sorted listing, one request reads a bounded range of keys
and returns its first rows, and the browser merges these partial results. The rows of a subfolder
that begins before the range or ends after it are returned separately, as *parts* that the browser
joins. This module changes nothing.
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
"""Maximum number of whole rows in a response. A request also stops reading at this many parts."""
PAGES_MAX: Final = 40
READ_US_MAX: Final = 500_000
"""A request reads no further page after this many pages or this much time."""
_BY_NAME: Final = Order()


@dataclass(frozen=True, slots=True)
class BinView:
    """The folder whose bin a person looks at, and the filters that apply."""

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
        """Return whether a deleted file passes the filters `within` and `search`."""
        if self.within is not None and not self.within.includes(deletion):
            return False
        return not self.search or self.search.is_in(key[len(self.folder) :])

    def folder_of(self, key: bytes) -> bytes | None:
        """Return the subfolder in whose rows a key belongs, if any.

        That is the outermost one whose path the search matches, so all files of a row match.
        """
        *subfolders, _ = key[len(self.folder) :].split(b"/")
        path = b""
        for name in subfolders:
            path += name + b"/"
            if self.search.is_in(path):
                return self.folder + path
        return None


@dataclass(frozen=True)
class BinSelection:
    """The deleted files that a restore is to bring back: some rows, or the bin of a folder."""

    selected: tuple[tuple[bytes, Deletion], ...] = ()
    """The path and deletion of each row that is restored. It is empty if `folder` is set."""
    folder: bytes | None = None
    """If set, all rows of this folder's bin are selected, as `search` and `within` filter them."""
    search: str = ""
    within: Deletion | None = None
    excluded: tuple[tuple[bytes, Deletion], ...] = ()
    """The path and deletion of each row of `folder` that is not restored."""

    def __post_init__(self) -> None:
        if self.folder is None:
            assert not self.excluded
        else:
            assert not self.selected

    @cached_property
    def _selected(self) -> RowSet:
        return RowSet(self.selected)

    @cached_property
    def _excluded(self) -> RowSet:
        return RowSet(self.excluded)

    @cached_property
    def _view(self) -> BinView:
        return BinView(self.folder or b"", Search(self.search), self.within)

    @cached_property
    def prefixes(self) -> list[bytes]:
        """Sorted, disjoint prefixes below which all selected files are."""
        return self._selected.prefixes() if self.folder is None else [self.folder]

    def includes(self, key: bytes, deletion: Deletion) -> bool:
        """Return whether a deleted file is selected. It must be below one of the `prefixes`."""
        if self.folder is None:
            return self._selected.covers(key, deletion)
        if not self._view.shows(key, deletion):
            return False
        return not self._excluded.covers(key, deletion)

    def pack(self) -> list[Any]:
        """Return the stored form. Its first field has `excluded` with a folder, else `selected`."""
        listed = self.selected if self.folder is None else self.excluded
        rows = [[path.decode(), deletion.text] for path, deletion in listed]
        folder = None if self.folder is None else self.folder.decode()
        within = None if self.within is None else self.within.text
        return [rows, folder, self.search, within]

    @classmethod
    def unpack(cls, data: Sequence[Any]) -> BinSelection:
        rows, folder, search, within = data
        listed = tuple((path.encode(), Deletion.parse(text)) for path, text in rows)
        return cls(
            selected=listed if folder is None else (),
            excluded=() if folder is None else listed,
            folder=None if folder is None else folder.encode(),
            search=search,
            within=Deletion.parse(within) if within else None,
        )


class DeletedKey(NamedTuple):
    key: bytes
    deletion: Deletion
    size: int


class RankedRow(NamedTuple):
    rank: bytes
    """Rows are shown in the order of their ranks. No two rows of a view have the same."""
    name: bytes
    row: Row


@dataclass(slots=True)
class PartialBin:
    """The first rows of the bin among one range of keys."""

    rows: list[RankedRow] = field(default_factory=list)
    found: int = 0
    """The number of whole rows after the requested rank, including those beyond ROWS_MAX."""
    parts: list[RankedRow] = field(default_factory=list)
    unfinished: bytes | None = None
    """The name that may get more parts from the next range."""
    read: int = 0
    next: DeletedPosition | None = None

    @property
    def paths(self) -> list[bytes]:
        return [each.row.path for each in (*self.rows, *self.parts)]

    def is_within(self, scope: Listable) -> bool:
        """Return whether the reader may see the paths of all rows and parts."""
        return all(map(scope.shows, self.paths))


class Collector:
    """Builds a `PartialBin` from the deleted keys that follow `after_key`, in key order."""

    def __init__(self, view: BinView, after_rank: bytes, after_key: bytes) -> None:
        self._view = view
        self._after_rank = after_rank
        self._after_key = after_key
        self._name = b""
        """The file or subfolder to which the last key belonged."""
        self._rows_of_name: list[Row] = []
        self._folder_markers: list[Row] = []
        """The part of `_rows_of_name` that stands for empty folders."""
        self.result = PartialBin()

    @property
    def is_full(self) -> bool:
        """Whether reading must stop. Unlike whole rows, parts can't be dropped to save memory."""
        return len(self._rows_of_name) + len(self.result.parts) >= ROWS_MAX

    def add(self, deleted_keys: Iterable[DeletedKey]) -> None:
        """Add those of the next keys that the view shows."""
        view = self._view
        is_filtered = bool(view.search) or view.within is not None
        for deleted in deleted_keys:
            if deleted.key == view.folder:
                continue  # A folder's marker is not listed in that folder.
            if is_filtered and not view.shows(deleted.key, deleted.deletion):
                continue
            self._add_row(deleted)
        self._rows_of_name = joined(self._rows_of_name)
        self._folder_markers = joined(self._folder_markers)
        self._keep_first()

    def finish(self, following: DeletedPosition | None) -> PartialBin:
        """Return the result. `following` is where the next range begins, if there is one."""
        last_key = b"" if following is None else following.marker.key
        self._finish_name(may_continue=self._is_inside_name(last_key))
        self._keep_first()
        self.result.next = following
        self.result.unfinished = self._view.folder_of(last_key)
        return self.result

    def _add_row(self, deleted: DeletedKey) -> None:
        """Add a row for one key. It is joined with the others of its name and deletion later."""
        view = self._view
        key = deleted.key
        if not self._is_inside_name(key):
            self._finish_name(may_continue=False)
            self._name = view.folder_of(key) or key
        is_folder_marker = key.endswith(b"/")
        files = 0 if is_folder_marker or view.hides(key) else 1
        row = Row(view.within or deleted.deletion, key, files, deleted.size)
        self._rows_of_name.append(row)
        if is_folder_marker:
            self._folder_markers.append(row)

    def _is_inside_name(self, key: bytes) -> bool:
        return self._name.endswith(b"/") and key.startswith(self._name)

    def _finish_name(self, *, may_continue: bool) -> None:
        """Move the rows of the current name to the result, as parts if other ranges share it."""
        rows = self._rows_of_name
        if len(rows) > 1:
            rows = joined(rows)
        ranked = [RankedRow(self._rank(row.deletion), self._name, row) for row in rows]
        began_earlier = self._is_inside_name(self._after_key)
        if began_earlier or may_continue:
            self.result.parts += ranked
        else:
            listed = list(filter(self._is_listed, ranked))
            self.result.rows += listed
            self.result.found += len(listed)
        self._rows_of_name = []
        self._folder_markers = []

    def _is_listed(self, ranked: RankedRow) -> bool:
        """Return whether a whole row is new to the browser, and has more than hidden files."""
        if ranked.rank <= self._after_rank:
            return False
        if ranked.row.files > 0:
            return True
        return any(ranked.row.deletion.includes(each.deletion) for each in self._folder_markers)

    def _keep_first(self) -> None:
        self.result.rows.sort()
        del self.result.rows[ROWS_MAX:]

    def _rank(self, deletion: Deletion) -> bytes:
        """Return the rank of a row of the current name: the latest deletion first, then by name."""
        name = self._name[len(self._view.folder) :]
        latest_first = ((1 << 63) - deletion.last_ms).to_bytes(8)
        by_name = _BY_NAME.of_folder(name) if name.endswith(b"/") else _BY_NAME.of_file(name, 0, 0)
        tie_breaker = blake2b(deletion.cause.encode() + name, digest_size=8).digest()
        return latest_first + by_name + tie_breaker


async def read_bin(
    listing: Listing,
    clock: Clock,
    bucket: BucketId,
    scope: Listable,
    view: BinView,
    after_rank: bytes,
    start: DeletedPosition,
) -> PartialBin:
    """Read the versions in `scope` from `start` until they end or a limit is reached."""
    until_us = clock.monotonic_us() + READ_US_MAX
    collector = Collector(view, after_rank, start.marker.key)
    for _ in range(PAGES_MAX):
        page = await deleted_page(listing, bucket, scope, start)
        collector.add(
            DeletedKey(each.version.key, each.deletion, each.version.size) for each in page.found
        )
        collector.result.read += page.read
        if page.next is None or collector.is_full or clock.monotonic_us() >= until_us:
            break
        start = page.next
    return collector.finish(page.next)
