"""Reads only as many versions of an object key as a decision needs. Pure.

A key may have 100,000 versions, and a PUT, a GET or a page of a listing must not read them all.
These rows are enough for any decision:

- The newest rows, down to the current version. Rows sort newest first.
- The rows that take part in a dependency, at any depth: null versions (which a write to a suspended
  bucket supersedes), versions that supersede others, and versions that replace another. They are
  few, because superseded rows are removed at once. Such a row with TOP or more rows above it has an
  entry in the deep-version index, so it is found without reading those rows. The entry is local and
  is written in the record that pushes the row to that depth.
- The rows requested by version id. The id gives the timestamp, and the timestamp gives the row key.

The remaining rows neither affect other rows nor are affected by them. The live and the superseded
versions therefore come out the same for this subset as for all rows.
tests/core/table/test_version_history.py checks this against the naive definition.

The module also looks up versions of many keys by id in one request. A client that empties a bucket
lists its versions and deletes them by id, a thousand at a time; in a bucket that never had
versioning, every id is "null". One request per version would cost many round trips.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from garage_lite.core.ids import NodeId
from garage_lite.core.limits import ROWS_RESPONSE_BYTES_MAX
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind, live_versions
from garage_lite.core.model.rowkeys import (
    OBJECT_PREFIX,
    TIMESTAMP_BYTES,
    bucket_of,
    deep_version_row,
    inline_row,
    object_row,
    object_row_of,
    timestamp_from_text,
    timestamp_of,
    undecided_row,
)
from garage_lite.core.table.read_merge import MergedRead, ReadResponse
from garage_lite.core.table.schema import View

TOP: Final = 4
"""Number of newest rows that are always read, and so need no entry in the deep-version index.
Decoding a row costs about as much as a bloom filter lookup."""
_GROWTH_FACTOR: Final = 8


def has_dependencies(version: ObjectVersion) -> bool:
    """Return whether distant rows may depend on this version, or it on them."""
    return version.null or version.supersedes is not Supersedes.NONE or version.replaces is not None


class VersionHistory:
    """A partly loaded version history of one key: the newest rows, and others on request."""

    def __init__(self, view: View, prefix: bytes) -> None:
        """Load the newest rows under `prefix` (see `rowkeys.object_prefix`).

        This and all other methods may raise StorageFailed.
        """
        self.prefix = prefix
        self.top = TOP
        self.complete = False
        """Whether all rows of the key are loaded."""
        self.stale: list[bytes] = []
        """Entries of the deep-version index that were found to have no object row."""
        self._view = view
        self._rows: dict[bytes, bytes] = {}
        self._versions: dict[bytes, ObjectVersion] = {}
        self._last = b""
        self._deep_versions_loaded = False
        self._read(TOP)

    def covers(self, key: bytes) -> bool:
        """Return whether every existing row from the newest down to `key` is loaded."""
        return self.complete or key <= self._last

    def value(self, key: bytes) -> bytes | None:
        """Return the value of a row, loading it if necessary."""
        if key not in self._rows and not self.covers(key):
            found = self._view.get(key)
            if found is not None:
                self._add(key, found)
        return self._rows.get(key)

    @property
    def rows(self) -> list[tuple[bytes, bytes]]:
        """The loaded rows, newest first."""
        return sorted(self._rows.items())

    @property
    def versions(self) -> dict[bytes, ObjectVersion]:
        """The loaded versions by row key, unordered."""
        return self._versions

    @property
    def is_empty(self) -> bool:
        """Whether the key has no rows, so that a new version needs no comparison."""
        return self.complete and not self._rows

    def alive(self) -> list[ObjectVersion]:
        """Return the live versions among the loaded ones, newest first."""
        return live_versions([self._versions[key] for key in sorted(self._versions)])

    def read_until(self, enough: Callable[[], bool]) -> None:
        """Load older rows until `enough()` is true or all rows are loaded."""
        most = self.top
        while not (self.complete or enough()):
            most *= _GROWTH_FACTOR
            self._read(most)

    def read_deep_versions(self) -> None:
        """Load the rows listed in the deep-version index."""
        if self.complete or self._deep_versions_loaded:
            return
        self._deep_versions_loaded = True
        for index_key, _ in self._view.with_prefix(deep_version_row(self.prefix)):
            if self.value(object_row_of(index_key)) is None:
                self.stale.append(index_key)

    def read_all(self) -> None:
        if not self.complete:
            for key, value in self._view.with_prefix(self.prefix):
                self._add(key, value)
            self.complete = True

    def deep_versions(self, versions: Iterable[tuple[bytes, ObjectVersion]]) -> set[bytes]:
        """Return the keys of the rows in `versions` that need an entry in the deep-version index.

        `versions` must be newest first, with no row missing in the contiguously loaded range.
        """
        return {
            key
            for depth, (key, version) in enumerate(versions)
            if (depth >= self.top or not self.covers(key)) and has_dependencies(version)
        }

    def _read(self, most: int) -> None:
        rows = self._view.with_prefix(self.prefix, most)
        self.complete = len(rows) < most
        for key, value in rows:
            self._add(key, value)
        if rows:
            self._last = rows[-1][0]

    def _add(self, key: bytes, value: bytes) -> None:
        if key not in self._rows:
            self._rows[key] = value
            self._versions[key] = ObjectVersion.decode(timestamp_of(key), value)


def history_for(
    view: View, prefix: bytes, named: Iterable[bytes] | None, down_to: bytes = b""
) -> VersionHistory:
    """Load the history that `rows_that_decide` needs, and every row down to `down_to`."""
    history = VersionHistory(view, prefix)
    if not history.complete:
        history.read_until(lambda: bool(history.alive()) and history.covers(down_to))
        if named is not None:
            history.read_deep_versions()
            for key in named:
                history.value(key)
    return history


def rows_that_decide(
    view: View, prefix: bytes, named: Iterable[bytes] | None = None
) -> list[tuple[bytes, bytes]]:
    """Return the rows of an object key from the newest down to its current version.

    If `named` is given (row keys, possibly empty), also return the rows that determine whether
    those versions and the null version are live. Raises StorageFailed.
    """
    return history_for(view, prefix, named).rows


def decode_versions(rows: Iterable[tuple[bytes, bytes]]) -> list[ObjectVersion]:
    """Decode the rows of one key into versions, newest first."""
    return [ObjectVersion.decode(timestamp_of(key), value) for key, value in rows]


def newest_live_version(rows: Sequence[tuple[bytes, bytes]]) -> ObjectVersion | None:
    """Return the newest live version among the rows of one key. It may be a delete marker."""
    alive = live_versions(decode_versions(rows))
    return alive[0] if alive else None


def live_version_by_id(
    rows: Sequence[tuple[bytes, bytes]], version_id: str
) -> ObjectVersion | None:
    """Return the live version with the S3 version id `version_id`, or None."""
    return version_by_id(live_versions(decode_versions(rows)), version_id)


def version_by_id(versions: Iterable[ObjectVersion], version_id: str) -> ObjectVersion | None:
    """Return the version with the S3 version id `version_id`. Tombstones are invisible to clients
    and never match."""
    for version in versions:
        if version.version_id == version_id and not version.is_tombstone:
            return version
    return None


def version_row_keys(prefix: bytes, version_id: str) -> list[bytes]:
    """Return the row key for an S3 version id, as a list of at most one element.

    The list is empty for an invalid id and for "null", which does not identify a row.
    """
    stamp = timestamp_from_text(version_id)
    return [] if stamp is None else [object_row(prefix, stamp)]


def current_row_keys(
    prefix: bytes, rows: Sequence[tuple[bytes, bytes]]
) -> tuple[bytes, bytes | None]:
    """Return the keys of the current version's row and of its inline row, if it has one.

    If no version is live, the first key sorts after all versions.
    """
    alive = live_versions(decode_versions(rows))
    if not alive:
        return prefix + b"\xff" * TIMESTAMP_BYTES, None
    inline = inline_row(bucket_of(prefix), alive[0].id)
    has_inline = alive[0].kind is VersionKind.INLINE
    return object_row(prefix, alive[0].timestamp), inline if has_inline else None


Rows = list[tuple[bytes, bytes]]


def lookup_versions(view: View, prefixes: Sequence[bytes], keys: Sequence[bytes]) -> ReadResponse:
    """Return a replica's response with all rows under `prefixes` and the object rows `keys`.

    An object is left out if it has many versions, has an undecided proposal, or no longer fits in
    the response. The response signals this by listing as undecided a row key of that object that no
    version has. Raises StorageFailed.
    """
    rows: dict[bytes, bytes] = {}
    omitted: list[bytes] = []
    room = ROWS_RESPONSE_BYTES_MAX
    requested = [(prefix, b"") for prefix in prefixes] + [(key[OBJECT_PREFIX], key) for key in keys]
    for prefix, key in requested:
        if key:
            found = [(key, value)] if (value := view.get(key)) else []
        else:
            found = view.with_prefix(prefix, TOP)
        room -= sum([len(row) + len(value) for row, value in found])
        if room < 0 or len(found) == TOP or view.with_prefix(undecided_row(prefix), 1):
            omitted.append(prefix + bytes(TIMESTAMP_BYTES))
        else:
            rows.update(found)
    return ReadResponse(rows, None, tuple(omitted))


def split_by_object(
    response: ReadResponse, prefixes: Iterable[bytes]
) -> dict[bytes, dict[bytes, bytes]]:
    """Return the rows of each of `prefixes` that `lookup_versions` did not leave out."""
    found: dict[bytes, dict[bytes, bytes]] = {prefix: {} for prefix in prefixes}
    for key, value in response.rows.items():
        found.setdefault(key[OBJECT_PREFIX], {})[key] = value
    for key in response.undecided:
        found.pop(key[OBJECT_PREFIX], None)
    return found


def newest_row(view: View, prefix: bytes) -> bytes | None:
    """Return the key of an object's newest row, including one that Paxos may have chosen.

    Raises StorageFailed.
    """
    rows = view.with_prefix(prefix, 1)
    for key, value in view.with_prefix(undecided_row(prefix)):
        if not _is_marker(key):
            rows.append((object_row_of(key), value))
    return min(rows)[0] if rows else None


def newest_clocks(responses: Iterable[ReadResponse]) -> dict[bytes, int]:
    """Return the highest clock value of each object prefix, from each replica's `newest_row`."""
    clocks: dict[bytes, int] = {}
    for response in responses:
        for key in response.rows:
            prefix = key[OBJECT_PREFIX]
            clocks[prefix] = max(clocks.get(prefix, 0), timestamp_of(key).clock)
    return clocks


def _is_marker(key: bytes) -> bool:
    """Return whether an undecided row key has the highest timestamp, which no version has.

    It stands for a proposed removal or update.
    """
    return key.endswith(bytes(TIMESTAMP_BYTES))


def group_by_object(merged: MergedRead[NodeId], prefixes: Sequence[bytes]) -> dict[bytes, Rows]:
    """Group the requested rows by object prefix, newest first.

    Objects that any replica left out of its response are omitted.
    """
    found: dict[bytes, Rows] = {prefix: [] for prefix in prefixes}
    for key, value in sorted(merged.rows.items()):
        found.setdefault(key[OBJECT_PREFIX], []).append((key, value))
    for key in merged.undecided:
        found.pop(key[OBJECT_PREFIX], None)
    return found
