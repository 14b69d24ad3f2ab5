"""The rows of the file index, and how they follow from the versions of an object key. Pure.

    kind     key, after the bucket id             value
    state    00                                   epoch | the first key that is not indexed yet
    folder   01 | folder                          the `Usage` of the keys directly in it
    entry    02 | folder | FF | rank | name       the size as part of a rank (8) | name length (2)
    deleted  03 | object key                      cause (1) | time of the deletion (8) | size (8)

A current file has an entry, which is ranked newest first (core/model/ordering.py). A key whose
delete marker hides a version has a deleted row. Keys are UTF-8, so no folder contains FF.

The rows are local, like the counters, and each replica derives them in the WAL record of the
change. They are valid only while the bucket has a state row with the node's present epoch, so a
change of this format must also change the epoch (core/disk/high_water.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from operator import add, sub
from struct import Struct, error
from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import LwwMap
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.model.objects import (
    DELETED_BY_JOB,
    MOVED,
    LiveVersionFilter,
    ObjectVersion,
    Supersedes,
    VersionKind,
)
from garage_lite.core.model.ordering import INVERTED, Order
from garage_lite.core.model.rowkeys import (
    FOLDER_END,
    OBJECT_PREFIX,
    Table,
    after_bucket,
    after_prefix,
    in_bucket,
    index_entry_of,
    object_name_of_prefix,
    object_row,
    timestamp_of,
)
from garage_lite.core.table import version_history
from garage_lite.core.table.schema import View

STATE: Final = b"\x00"
FOLDER: Final = b"\x01"
ENTRY: Final = b"\x02"
DELETED: Final = b"\x03"
COMPLETE: Final = b"\xff"
"""The position of a complete index. It follows every key."""
NEWEST_FIRST: Final = Order("modified", descending=True)
CAUSES: Final = ("job", "move", "other")
DELETED_VALUE: Final = Struct(">Bqq")
_ENTRY_VALUE: Final = Struct(">QH")
_USAGE: Final = Struct(">8q")
_NUMBER_END: Final = 9
"""Where the date or the size ends in a rank."""
_LARGEST: Final = (1 << 63) - 1

Row = tuple[bytes, bytes]


class Usage(NamedTuple):
    """What some keys hold, or a change to that. Only live versions count."""

    objects: int = 0
    """The keys whose current version has data."""
    folder_markers: int = 0
    """Those of `objects` that stand for a folder."""
    current_bytes: int = 0
    old_versions: int = 0
    old_bytes: int = 0
    delete_markers: int = 0
    deleted_files: int = 0
    """The files in the bin. Their last versions are part of `old_versions`."""
    deleted_bytes: int = 0

    def plus(self, other: Iterable[int]) -> Usage:
        return Usage._make(map(add, self, other, strict=True))


def sum_of(values: Iterable[bytes]) -> Usage:
    """Add up the values of folder rows. Raises StorageFailed."""
    try:
        return Usage(*map(sum, zip(*map(_USAGE.unpack, values), strict=True)))
    except error as malformed:
        raise StorageFailed("a row of the file index can't be read") from malformed


def has_objects(folder_value: bytes) -> bool:
    return any(folder_value[:8])


def prefix_of(bucket: BucketId, kind: bytes) -> bytes:
    return in_bucket(Table.FILE_INDEX, bucket) + kind


def cause_of(attributes: LwwMap[Any], mtime_ms: int) -> tuple[str, int]:
    """Return which of CAUSES wrote a delete marker, and the time under which the bin shows it."""
    if attributes.get(MOVED):
        return "move", mtime_ms
    job_ms = attributes.get(DELETED_BY_JOB)
    return ("other", mtime_ms) if job_ms is None else ("job", job_ms)


def entry_of(key: bytes, value: bytes) -> tuple[bytes, int, int]:
    """Return the object key, the size and the date in an entry's row."""
    size, length = _ENTRY_VALUE.unpack(value)
    name, rank = index_entry_of(key, length)
    return name, _LARGEST - size, _LARGEST - int.from_bytes(rank[1:_NUMBER_END])


def names_of(keys: Sequence[bytes], values: Sequence[bytes]) -> list[bytes]:
    """Return the file names in rows of entries. That of a folder's marker is empty."""
    return [k[len(k) - 256 * v[8] - v[9] :] for k, v in zip(keys, values, strict=True)]


def are_files(values: Sequence[bytes]) -> list[int]:
    """Return for each entry whether it has a name, unlike a folder's marker."""
    return [value[9] or value[8] for value in values]


def ranks_of(order: Order, at: int, keys: Sequence[bytes], values: Sequence[bytes]) -> list[bytes]:
    """Return `order.of_file` for entries whose stored rank begins at `at`, at a fifth of the cost.

    Every order consists of the same parts, which are stored inverted.
    """
    start = at + (1 if order.sort == "modified" else _NUMBER_END)
    size, table = 8 if order.sort == "size" else 0, None if order.descending else INVERTED
    kind = b"\1".translate(table)
    return [
        (kind + v[:size] + k[start : -256 * v[8] - v[9] or None]).translate(table)
        for k, v in zip(keys, values, strict=True)
    ]


class Indexed(NamedTuple):
    """What the index holds for one object key."""

    usage: Sequence[int]
    row: Row | None
    """Its entry or its deleted row."""
    version: ObjectVersion | None
    """The newest version that has data."""


_NOTHING: Final = Indexed(Usage(), None, None)


def indexed(base: bytes, name: bytes, rows: Iterable[Row]) -> Indexed:
    """Derive it from the key's rows, newest first. `base` is the bucket's prefix in the index."""
    newer = LiveVersionFilter()
    head = marker = None
    versions = size = markers = 0
    for key, value in rows:
        version = ObjectVersion.decode(timestamp_of(key), value)
        if not newer.admit(version):
            continue
        if version.kind is not VersionKind.DELETE_MARKER:
            head, versions, size = head or version, versions + 1, size + version.size
        elif version.supersedes is not Supersedes.ALL:
            marker, markers = marker if head else version, markers + 1
    if head is None:
        return Indexed((0, 0, 0, 0, 0, markers, 0, 0), None, None)
    cut = name.rfind(b"/") + 1
    is_file = cut < len(name)
    if marker is not None:
        cause, time_ms = cause_of(marker.attributes, marker.mtime_ms)
        row = base + DELETED + name, DELETED_VALUE.pack(CAUSES.index(cause), time_ms, head.size)
        return Indexed((0, 0, 0, versions, size, markers, is_file, head.size), row, head)
    rank = NEWEST_FIRST.of_file(name[cut:], 0, file_date_ms(head.headers, head.mtime_ms))
    key = b"".join((base, ENTRY, name[:cut], FOLDER_END, rank, name[cut:]))
    row = key, _ENTRY_VALUE.pack(_LARGEST - head.size, len(name) - cut)
    usage = 1, not is_file, head.size, versions - 1, size - head.size, markers, 0, 0
    return Indexed(usage, row, head)


def deciding_rows(
    view: View, prefix: bytes, changes: Mapping[bytes, bytes | None]
) -> tuple[list[Row], list[Row]]:
    """Return rows of a key before and after `changes`. Those that are left out add the same to
    `Usage` on both sides, and lie below the newest version that has data."""

    def sides(before: list[Row]) -> tuple[list[Row], list[Row]]:
        after = dict(before) | dict(changes)
        return before, sorted([(key, value) for key, value in after.items() if value])

    if len(few := view.with_prefix(prefix, version_history.TOP)) < version_history.TOP:
        return sides(few)
    history = version_history.history_for(view, prefix, changes)
    for key, value in (*history.rows, *changes.items()):
        if value and (replaced := ObjectVersion.decode(timestamp_of(key), value).replaces):
            history.value(object_row(prefix, replaced))

    def reaches_data(rows: list[Row]) -> bool:
        head = indexed(b"", b"", rows).version
        return head is not None and history.covers(object_row(prefix, head.timestamp))

    history.read_until(lambda: all(map(reaches_data, sides(history.rows))))
    return sides(history.rows)


class IndexChanges:
    """Collects the changed rows of one bucket's index. The methods raise StorageFailed."""

    def __init__(self, view: View, bucket: BucketId) -> None:
        self._view, self._bucket, self._base = view, bucket, prefix_of(bucket, b"")
        self._rows: dict[bytes, bytes | None] = {}
        self._folders: dict[bytes, Iterable[int]] = {}

    def follow(self, prefix: bytes, changes: Mapping[bytes, bytes | None]) -> None:
        """Follow the changes to the rows of one object key, which the view does not have yet."""
        name = object_name_of_prefix(prefix)
        before, after = deciding_rows(self._view, prefix, changes)
        was = indexed(self._base, name, before) if before else _NOTHING
        self._change(name, was, indexed(self._base, name, after))

    def extend(self, position: bytes, keys_max: int, bytes_max: int) -> bytes:
        """Add the keys from `position` on until a limit is reached. Return the new position."""
        objects = in_bucket(Table.OBJECT, self._bucket)
        batches = self._view.scan(objects + position, after_prefix(objects))
        rows = (row for batch in batches for row in zip(*batch, strict=True))
        for count, (prefix, own) in enumerate(groupby(rows, lambda row: row[0][OBJECT_PREFIX])):
            if count == keys_max or bytes_max <= 0:
                return after_bucket(prefix)
            name = object_name_of_prefix(prefix)
            self._change(name, _NOTHING, found := indexed(self._base, name, own))
            usage = Usage._make(found.usage)  # Old versions add no bytes, but take time.
            bytes_max -= 3 * len(prefix) + 64 * (usage.old_versions + usage.delete_markers)
        return COMPLETE

    def _change(self, name: bytes, was: Indexed, now: Indexed) -> None:
        if was.row != now.row:
            if was.row is not None:
                self._rows[was.row[0]] = None
            if now.row is not None:
                self._rows[now.row[0]] = now.row[1]
        change = now.usage if was is _NOTHING else list(map(sub, now.usage, was.usage, strict=True))
        if any(change):
            folder = name[: name.rfind(b"/") + 1]
            earlier = self._folders.get(folder)
            self._folders[folder] = (
                list(map(add, earlier, change, strict=True)) if earlier else change
            )

    def rows(self) -> list[tuple[bytes, bytes | None]]:
        found = list(self._rows.items())
        for folder, change in self._folders.items():
            stored = self._view.get(key := self._base + FOLDER + folder)
            if stored is not None and len(stored) != _USAGE.size:
                raise StorageFailed("a row of the file index can't be read")
            total = list(map(add, _USAGE.unpack(stored), change, strict=True) if stored else change)
            if min(total) < 0:
                raise StorageFailed("the file index counts less than a folder has lost")
            found.append((key, _USAGE.pack(*total) if any(total) else None))
        return found
