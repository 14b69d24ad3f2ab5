"""Merges the responses of several replicas to one read. Pure.

Replicas return everything they store, including tombstones. Only one of them may know that a row
was removed, so rows are filtered only after the merge. The result also lists the rows that each
replica lacks or has in an older state, for read repair. A listing may omit the tombstones that all
replicas are known to share; see listing/summary.py.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import (
    ObjectVersion,
    VersionKind,
    prunable_versions,
)
from garage_lite.core.model.rowkeys import (
    OBJECT_PREFIX,
    TABLE_AT,
    Table,
    after_prefix,
    bucket_of,
    inline_row,
    object_row,
    part_lists_prefix,
    timestamp_of,
)
from garage_lite.core.table.schema import Update
from garage_lite.core.table.specs import merge_rows


class SkippedRange(NamedTuple):
    """Rows that a replica skipped in its response to a range read."""

    after: bytes
    """The key of a returned row. The gap begins after it."""
    prefix_bytes: int
    """Length of the prefix of `after` that all keys in the gap share."""

    def contains(self, key: bytes) -> bool:
        return key > self.after and key[: self.prefix_bytes] == self.after[: self.prefix_bytes]


class Segment(NamedTuple):
    """A key range in a summary, with the digest of the rows that the replica left out there."""

    start: bytes
    end: bytes
    digest: bytes | None
    """None if the range must be read in full."""


class ReadResponse(NamedTuple):
    """One replica's response to a read."""

    rows: dict[bytes, bytes]
    covered_to: bytes | None
    """The response has all requested rows up to this key, and possibly more. None means that it has
    all requested rows."""
    undecided: tuple[bytes, ...] = ()
    """Keys of object rows that the replica accepted in Paxos and whose outcome it does not know."""
    inline: tuple[tuple[bytes, bytes], ...] = ()
    """Inline rows of the returned versions, as far as they were requested."""
    gaps: tuple[SkippedRange, ...] = ()
    """The skipped parts of the range, in ascending order. No two have the same prefix."""
    segments: tuple[Segment, ...] | None = None
    """None unless the response is a summary (see listing/summary.py). In ascending order."""

    def agrees_with(self, other: ReadResponse) -> bool:
        """Return whether two responses agree. Inline data is ignored because it never differs."""
        return self[:3] == other[:3] and self.gaps == other.gaps


class MergedRead[Name](NamedTuple):
    rows: dict[bytes, bytes]
    """The merged rows, unordered. Tombstones are included; superseded versions are not."""
    covered_to: bytes | None
    """The key up to which all responses are complete."""
    lacking: dict[Name, list[Update]]
    """For each replica, the rows that it lacks or has in an older state."""
    undecided: frozenset[bytes] = frozenset()
    """Keys of object rows, up to `covered_to`, that may be chosen but are not in `rows`."""
    inline: Mapping[bytes, bytes] = frozendict()
    """The inline rows of all responses."""
    gaps: tuple[SkippedRange, ...] = ()
    """The gaps of all responses, up to `covered_to`, in ascending order. No row lies in a gap."""
    acceptors: frozenset[Name] = frozenset()
    """The replicas that have accepted any of the undecided rows."""
    disputed: tuple[tuple[bytes, bytes], ...] = ()
    """The ranges in which summaries differ. The result says nothing about them."""


def merge_responses[Name](
    responses: Mapping[Name, ReadResponse], start: bytes | None = None
) -> MergedRead[Name]:
    """Merge one or more responses.

    For a range read, `start` is the start of the range, which may lie among the versions of a key.
    It is None for a read of specific rows or of all versions of a key. A range is cut off where the
    shortest response ends, because a replica may know of later rows that did not fit in its
    response.
    """
    first, *others = responses.values()
    inline = dict(row for response in responses.values() for row in response.inline)
    if not all(other.agrees_with(first) for other in others):
        return _merge_differing(responses, start, inline)
    # This is the usual case: no row needs a merge, and no replica needs a repair.
    rows = _drop_superseded(dict(first.rows), start or b"")
    undecided = _outside_gaps(_undecided((first,), first.rows, None), first.gaps)
    acceptors = _acceptors(responses, undecided)
    return MergedRead(rows, first.covered_to, {}, undecided, inline, first.gaps, acceptors)


def _merge_differing[Name](
    responses: Mapping[Name, ReadResponse], start: bytes | None, inline: Mapping[bytes, bytes]
) -> MergedRead[Name]:
    """Merge responses row by row, and list the rows that each replica lacks."""
    ends = [one.covered_to for one in responses.values() if one.covered_to is not None]
    covered_to = min(ends, default=None)
    gaps = _gaps(responses.values(), covered_to)
    # A range keeps only the keys for which every replica has answered. Other reads keep all rows.
    is_range = start is not None
    last_key = covered_to if is_range else None
    rows = _merged_rows(responses.values(), last_key, gaps if is_range else ())
    undecided = _outside_gaps(_undecided(responses.values(), rows, last_key), gaps)
    _drop_superseded(rows, start or b"")
    _remove_stray_tombstones(rows, responses.values())
    lacking = {}
    for name, response in responses.items():
        if missing := _missing_rows(response, rows):
            lacking[name] = missing
    acceptors = _acceptors(responses, undecided)
    return MergedRead(rows, covered_to, lacking, undecided, inline, gaps, acceptors)


def _merged_rows(
    responses: Iterable[ReadResponse], last_key: bytes | None, gaps: Sequence[SkippedRange]
) -> dict[bytes, bytes]:
    """Return the merged value of each row that is neither after `last_key` nor in a gap."""
    merged: dict[bytes, bytes] = {}
    for response in responses:
        for key, value in response.rows.items():
            if last_key is not None and key > last_key:
                continue
            if gaps and _in_gap(key, gaps):
                continue
            merged[key] = merge_rows(key, merged.get(key), value)
    return merged


def _gaps(responses: Iterable[ReadResponse], least: bytes | None) -> tuple[SkippedRange, ...]:
    """Return the union of the responses' gaps, up to the key `least`."""
    widest: dict[bytes, SkippedRange] = {}
    for response in responses:
        for gap in response.gaps:
            start = gap.after[: gap.prefix_bytes]
            if least is None or gap.after <= least:
                widest[start] = min(gap, widest.get(start, gap))
    return tuple(sorted(widest.values()))


def _in_gap(key: bytes, gaps: Sequence[SkippedRange]) -> bool:
    before = bisect_left(gaps, (key,))
    return before > 0 and gaps[before - 1].contains(key)


def _outside_gaps(keys: frozenset[bytes], gaps: Sequence[SkippedRange]) -> frozenset[bytes]:
    if not keys:
        return keys
    return frozenset(key for key in keys if not _in_gap(key, gaps))


def _undecided(
    responses: Iterable[ReadResponse], rows: Mapping[bytes, bytes], least: bytes | None
) -> frozenset[bytes]:
    return frozenset(
        key
        for response in responses
        for key in response.undecided
        if key not in rows and (least is None or key <= least)
    )


def _acceptors[Name](
    responses: Mapping[Name, ReadResponse], undecided: frozenset[bytes]
) -> frozenset[Name]:
    if not undecided:
        return frozenset()
    return frozenset(
        name for name, response in responses.items() if not undecided.isdisjoint(response.undecided)
    )


def _missing_rows(response: ReadResponse, merged: Mapping[bytes, bytes]) -> list[Update]:
    held, covered_to = response.rows, response.covered_to
    return [
        Update(key, value)
        for key, value in merged.items()
        if held.get(key) != value and (key in held or covered_to is None or key <= covered_to)
    ]


def _drop_superseded(rows: dict[bytes, bytes], start: bytes) -> dict[bytes, bytes]:
    """Remove the superseded versions from `rows`.

    If `start` lies among the versions of a key, that key's versions are kept, because a version
    before `start` may replace the superseding one. A version that replaces another is kept too,
    because the other one is not superseded if it has an id.
    """
    if len({key[OBJECT_PREFIX] for key in rows}) == len(rows):
        return rows  # In most listings every key has one row.
    by_name: dict[bytes, list[bytes]] = {}
    for key in rows:
        if key[TABLE_AT] == Table.OBJECT and key[OBJECT_PREFIX] >= start:
            by_name.setdefault(key[OBJECT_PREFIX], []).append(key)
    for prefix, keys in by_name.items():
        if len(keys) > 1:
            keys.sort()
            versions = [ObjectVersion.decode(timestamp_of(key), rows[key]) for key in keys]
            for gone in prunable_versions(versions):
                if gone.replaces is None:
                    del rows[object_row(prefix, gone.timestamp)]
    return rows


def _remove_stray_tombstones(
    merged: dict[bytes, bytes], responses: Collection[ReadResponse]
) -> None:
    """Mark a tombstone as removed if a replica that lacks it has an older version with an id.

    A replica that has both rows does the same. A listing takes rows one at a time, and would
    otherwise consider the key deleted. The older version may lie beyond the merged range.
    """
    for response in responses:
        lacking = {
            key[OBJECT_PREFIX]: (key, version)
            for key in sorted(merged.keys() - response.rows.keys(), reverse=True)
            if key[TABLE_AT] == Table.OBJECT
            and (version := ObjectVersion.decode(timestamp_of(key), merged[key])).is_tombstone
        }
        for older, value in response.rows.items() if lacking else ():
            if older[OBJECT_PREFIX] in lacking:
                key, tombstone = lacking[older[OBJECT_PREFIX]]
                if key < older and not ObjectVersion.decode(timestamp_of(older), value).null:
                    merged[key] = tombstone._replace(removed=True).encode()


def inline_rows(rows: Mapping[bytes, bytes]) -> Iterator[bytes]:
    """Yield the keys of the inline rows that belong to the object rows in `rows`."""
    for key, value in rows.items():
        if key[TABLE_AT] == Table.OBJECT:
            version = ObjectVersion.decode(timestamp_of(key), value)
            if version.kind is VersionKind.INLINE and not version.removed:
                yield inline_row(bucket_of(key), version.id)


class CompanionRange(NamedTuple):
    """The keys of the rows that must accompany a version in a read repair."""

    start: bytes
    end: bytes
    is_inline: bool
    """Whether the range is the one inline row `start`. Otherwise it has part lists."""


def rows_of_version(row: Update) -> CompanionRange | None:
    """Return the key range of the rows that must accompany an object row.

    These are its inline data or its part lists. If it has neither, return None.
    """
    if row.key[TABLE_AT] == Table.OBJECT:
        version = ObjectVersion.decode(timestamp_of(row.key), row.value)
        bucket = bucket_of(row.key)
        if version.kind is VersionKind.INLINE and not version.removed:
            inline = inline_row(bucket, version.id)
            return CompanionRange(inline, inline + b"\x00", is_inline=True)
        if version.kind is VersionKind.MULTIPART and not version.removed:
            lists = part_lists_prefix(bucket, version.id, version.part_lists_name)
            return CompanionRange(lists, after_prefix(lists), is_inline=False)
    return None


def rows_that_remove(key: bytes, rows: Mapping[bytes, bytes]) -> list[Update]:
    """Return those of an object's `rows` that may have removed the version `key` for good."""
    found = []
    for row, value in rows.items():
        version = ObjectVersion.decode(timestamp_of(row), value)
        removes = bool(version.supersedes or version.replaces)
        is_final = not (version.aborted or version.may_be_aborted)
        if (row == key and version.removed) or (row < key and removes and is_final):
            found.append(Update(row, value))
    return found


def highest_counters(values: Iterable[bytes | None]) -> Counters:
    """Return the field-wise maximum of the replicas' counters.

    Each replica counts only the rows that it has received.
    """
    counted = [Counters.decode(value) for value in values if value is not None]
    return Counters(*map(max, zip(*counted, strict=True))) if counted else Counters()
