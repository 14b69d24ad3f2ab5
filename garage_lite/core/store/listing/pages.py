"""Builds one page of a listing from batches of sorted rows. Pure.

A builder consumes object version rows, which are ordered newest first within each key (see
`core/model/rowkeys.py`). It determines what is visible for each key, rolls keys up into common
prefixes, and stops at its limit.

After each `feed`, the caller checks `done` and `resume`. Rows before `resume` are irrelevant, so a
caller that is far behind it should seek instead of continuing the scan.

Truncation is exact: a page is marked as truncated only after an item beyond the limit has been
seen.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import msgpack

from garage_lite.core.crdt import LwwMap
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import VersionId
from garage_lite.core.model.file_dates import FILE_DATE, file_date_ms, redated
from garage_lite.core.model.objects import (
    STANDARD,
    TAG,
    TAG_WITH_ATTRIBUTES,
    LiveVersionFilter,
    ObjectVersion,
    Thumbnail,
    VersionKind,
    storage_class_in,
    storage_class_of,
    thumbnail_of,
)
from garage_lite.core.model.rowkeys import KEY_END, VersionTimestamp, object_row, timestamp_of
from garage_lite.core.store.listing.key_range import KeyRange, first_at, past_stem
from garage_lite.core.text.message import said

_TAGS: Final = frozenset((TAG, TAG_WITH_ATTRIBUTES))
_REMOVED: Final = 2
"""Flag bit of a removed version (see `core/model/objects.py`)."""
_DELETE_MARKER: Final = int(VersionKind.DELETE_MARKER)


class ListEntry(NamedTuple):
    """The fields of a key's current version that a listing shows."""

    key: bytes
    size: int
    etag: bytes
    parts: int
    """Number of parts, or 0 if the object is not multipart, as in `ObjectVersion`."""
    mtime_ms: int
    storage_class: str = STANDARD
    content: bytes = b""
    """The version's id. Like `thumbnail`, it is set only in a listing with file dates."""
    thumbnail: Thumbnail | None = None


class VersionEntry(NamedTuple):
    """A version or delete marker of a key."""

    key: bytes
    version_id: str
    """Either "null" or the timestamp in hexadecimal."""
    is_marker: bool
    is_latest: bool
    size: int
    etag: bytes
    parts: int
    mtime_ms: int
    storage_class: str = STANDARD
    attributes: LwwMap[Any] = LwwMap()
    timestamp: VersionTimestamp = VersionTimestamp(0, 0, VersionId(b""))


def version_entry(key: bytes, version: ObjectVersion, is_latest: bool) -> VersionEntry:
    return VersionEntry(
        key,
        version.version_id,
        not version.has_data,
        is_latest,
        version.size,
        version.etag,
        version.parts,
        version.mtime_ms,
        storage_class_of(version.meta.headers),
        version.attributes,
        version.timestamp,
    )


class ListMarker(NamedTuple):
    """Start of the next page of objects: `objects(..., after=mark.key, inclusive=...)`."""

    key: bytes
    inclusive: bool


class VersionListMarker(NamedTuple):
    """Start of the next page of versions.

    The page starts after this version of the key or, if `version_id` is None, after the key or
    common prefix.
    """

    key: bytes
    version_id: str | None
    """The version's timestamp as text, even for a null version. It remains a valid position after
    the version is deleted."""


@dataclass(slots=True)
class ListPage:
    """Sorted keys and sorted common prefixes. Their total does not exceed the limit."""

    entries: list[ListEntry] = field(default_factory=list)
    prefixes: list[bytes] = field(default_factory=list)
    next: ListMarker | None = None
    """None if this is the last page."""


@dataclass(slots=True)
class VersionPage:
    entries: list[VersionEntry] = field(default_factory=list)
    prefixes: list[bytes] = field(default_factory=list)
    next: VersionListMarker | None = None


def _as_file(entry: ListEntry, key: bytes, extra: bytes, attributes: list[Any]) -> ListEntry:
    """Add what a listing for people shows. `attributes` are the fields after `extra`."""
    name, size, etag, parts, mtime_ms, label, _, _ = entry
    headers, thumbnail = msgpack.unpackb(extra)[0] if extra else (), None
    if attributes:
        found: LwwMap[Any] = LwwMap.unpack(attributes[0])
        headers, thumbnail = redated(headers, found.get(FILE_DATE)), thumbnail_of(found)
    mtime_ms = file_date_ms(headers, mtime_ms)
    return ListEntry(name, size, etag, parts, mtime_ms, label, timestamp_of(key).id, thumbnail)


class ObjectPageBuilder:
    """Builds a page of current objects."""

    def __init__(
        self,
        key_range: KeyRange,
        after: bytes,
        inclusive: bool,
        limit: int,
        file_dates: bool = False,
    ) -> None:
        """`key_range` must be a range of the OBJECT table. A `limit` of 0 gives an empty page that
        is not truncated."""
        self._key_range = key_range
        self._left = limit
        self._file_dates = file_dates
        self._last = b""
        self._current_of: bytes | None = None
        """Stem of the last key whose current version was found. Its older versions are skipped."""
        self._undecided: bytes | None = None
        """Stem of the key that `_newer` tracks."""
        self._newer = LiveVersionFilter()
        self.page = ListPage()
        self.dead_rows = 0
        """Number of delete markers and removed versions consumed."""
        self.resume = key_range.start(after, inclusive=inclusive)
        self.done = limit <= 0 or self.resume >= key_range.end

    def feed(self, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Consume the next rows, in order. Raises StorageFailed if a row cannot be decoded."""
        key_range = self._key_range
        index = first_at(keys, self.resume)
        while index < len(keys) and not self.done:
            key, value = keys[index], values[index]
            stem = key_range.stem(key)
            if stem == self._current_of:
                self.resume = past_stem(stem)
                index = first_at(keys, self.resume, index + 1)
                continue
            index += 1
            try:
                tag, kind, mtime_ms, size, etag, parts, flags, _, extra, *more = msgpack.unpackb(
                    value
                )
            except (ValueError, TypeError) as error:
                raise StorageFailed(
                    said(t"an object's row can't be read: {error:message}")
                ) from error
            if tag not in _TAGS:
                raise StorageFailed(said(t"an object's row has a format of a newer version: {tag}"))
            is_special = flags & _REMOVED or kind == _DELETE_MARKER or stem == self._undecided
            if is_special and not self._admit(stem, key, value):
                self.dead_rows += 1
                continue
            self._current_of = stem
            if kind == _DELETE_MARKER:
                self.dead_rows += 1
                continue
            name = key_range.name(stem)
            group = key_range.common_prefix_of(name)
            if not self._fits(group or name):
                return
            if group is None:
                label = storage_class_in(extra) if extra else STANDARD
                entry = ListEntry(name, size, etag, parts, mtime_ms, label)
                self.page.entries.append(
                    _as_file(entry, key, extra, more) if self._file_dates else entry
                )
            else:
                self.page.prefixes.append(group)
                self.resume = key_range.past_common_prefix(group)
                index = first_at(keys, self.resume, index)

    def _admit(self, stem: bytes, key: bytes, value: bytes) -> bool:
        """Return whether this version is the current one, for a key whose newest version is
        removed or a delete marker. A tombstone does not cover the versions that it leaves live."""
        if stem != self._undecided:
            self._undecided = stem
            self._newer = LiveVersionFilter()
        version = ObjectVersion.decode(timestamp_of(key), value)
        return self._newer.admit(version) and not version.is_tombstone

    def _fits(self, item: bytes) -> bool:
        if self._left == 0:
            self.page.next = ListMarker(self._last, inclusive=False)
            self.done = True
            return False
        self._left -= 1
        self._last = item
        return True


def _is_live_data(value: bytes) -> bool:
    """Decide without decoding the version. A row that can't be read is left to the decoder."""
    try:
        tag, kind, _, _, _, _, flags, *_ = msgpack.unpackb(value)
        return tag in _TAGS and kind != _DELETE_MARKER and not flags & _REMOVED
    except ValueError, TypeError:
        return False


class VersionPageBuilder:
    """Builds a page of versions and delete markers, newest first within each key."""

    def __init__(
        self,
        key_range: KeyRange,
        after: bytes,
        limit: int,
        preceding: Sequence[ObjectVersion] | None = None,
        only_deleted: bool = False,
    ) -> None:
        """Start after all versions of the key `after`, or after the last version in `preceding`.

        `preceding` lists, newest first, the versions of that key that determine which older
        versions are live. It includes the current version unless that is older than the last entry.
        For `only_deleted`, see `Listing.versions`.
        """
        self._key_range = key_range
        self._left = limit
        self._only_deleted = only_deleted
        self._last = VersionListMarker(b"", None)
        self._current_of: bytes | None = None
        """Stem of the key being read."""
        self._name = b""
        self._group: bytes | None = None
        self._newer = LiveVersionFilter()
        self._latest = True
        self.page = VersionPage()
        self.dead_rows = 0
        """Number of tombstones and removed versions consumed."""
        self.resume = key_range.start(after, inclusive=bool(preceding))
        if preceding:
            last = object_row(key_range.from_name(after) + KEY_END, preceding[-1].timestamp)
            self._begin(key_range.stem(last))
            for version in preceding:
                self._admit(version)
            self.resume = max(self.resume, last + b"\x00")
        self.done = limit <= 0 or self.resume >= key_range.end

    def feed(self, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Consume the next rows, in order. Raises StorageFailed if a row cannot be decoded."""
        key_range = self._key_range
        index = first_at(keys, self.resume)
        while index < len(keys) and not self.done:
            key = keys[index]
            stem = key_range.stem(key)
            if stem != self._current_of:
                if self._only_deleted and self._left and _is_live_data(values[index]):
                    index = first_at(keys, self._skip(stem), index + 1)
                    continue
                self._begin(stem)
            self._take(ObjectVersion.decode(timestamp_of(key), values[index]))
            index = first_at(keys, self.resume, index + 1)

    def _skip(self, stem: bytes) -> bytes:
        """List a key that has a current file by its name alone. Return where its rows end."""
        name = self._key_range.name(stem)
        self.page.entries.append(VersionEntry(name, "", False, True, 0, b"", 0, 0))
        self._left -= 1
        self._last, self.resume = VersionListMarker(name, None), past_stem(stem)
        return self.resume

    def _begin(self, stem: bytes) -> None:
        self._current_of = stem
        self._name = self._key_range.name(stem)
        self._group = self._key_range.common_prefix_of(self._name)
        self._newer = LiveVersionFilter()
        self._latest = True

    def _admit(self, version: ObjectVersion) -> tuple[bool, bool]:
        """Return whether the next older version is listed, and whether it is the latest."""
        shown = self._newer.admit(version) and not version.is_tombstone
        is_latest = shown and self._latest
        self._latest = self._latest and not shown
        return shown, is_latest

    def _take(self, version: ObjectVersion) -> None:
        shown, is_latest = self._admit(version)
        if not shown:
            self.dead_rows += 1
            return
        if self._left == 0:
            self.page.next = self._last
            self.done = True
            return
        self._left -= 1
        self._append(version, is_latest)

    def _append(self, version: ObjectVersion, is_latest: bool) -> None:
        if self._group is not None:
            self.page.prefixes.append(self._group)
            self._last = VersionListMarker(self._group, None)
            self.resume = self._key_range.past_common_prefix(self._group)
            return
        self.page.entries.append(version_entry(self._name, version, is_latest))
        self._last = VersionListMarker(self._name, version.timestamp.text)
