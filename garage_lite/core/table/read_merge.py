"""Merges the responses of several replicas to one read. Pure.

Replicas return everything they store, including tombstones. Only one of them may know that a row
was removed, so rows are filtered only after the merge. The result also lists the rows that each
replica lacks or has in an older state, for read repair.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Generic, NamedTuple, TypeVar

from garage_lite.core.ids import BucketId
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import Kind, ObjectVersion, below_floor
from garage_lite.core.model.rowkeys import (
    STAMP_BYTES,
    Table,
    after_prefix,
    inline_row,
    object_row,
    part_lists_prefix,
    stamp_of,
)
from garage_lite.core.table.schema import Update, merge_rows

Name = TypeVar("Name")


class Gap(NamedTuple):
    """Rows that a replica skipped in its response to a range read."""

    after: bytes
    """The key of a returned row. The gap begins after it."""
    common: int
    """Length of the prefix of `after` that all keys in the gap share."""

    def holds(self, key: bytes) -> bool:
        return key > self.after and key[: self.common] == self.after[: self.common]


class Answer(NamedTuple):
    """One replica's response to a read."""

    rows: dict[bytes, bytes]
    reach: bytes | None
    """The response has all requested rows up to this key, and possibly more. None means that it has
    all requested rows."""
    undecided: tuple[bytes, ...] = ()
    """Keys of object rows that the replica accepted in Paxos and whose outcome it does not know."""
    inline: tuple[tuple[bytes, bytes], ...] = ()
    """Inline rows of the returned versions, as far as they were requested."""
    gaps: tuple[Gap, ...] = ()
    """The skipped parts of the range, in ascending order. No two have the same prefix."""

    def says_as(self, other: Answer) -> bool:
        """Return whether two responses agree. Inline data is ignored because it never differs."""
        return self[:3] == other[:3] and self.gaps == other.gaps


class Joined(NamedTuple, Generic[Name]):
    rows: dict[bytes, bytes]
    """The merged rows, unordered. Tombstones are included; superseded versions are not."""
    reach: bytes | None
    """The key up to which all responses are complete."""
    lacking: dict[Name, list[Update]]
    """For each replica, the rows that it lacks or has in an older state."""
    undecided: frozenset[bytes] = frozenset()
    """Keys of object rows, up to `covered_to`, that may be chosen but are not in `rows`."""
    inline: Mapping[bytes, bytes] = MappingProxyType({})
    """The inline rows of all responses."""
    gaps: tuple[Gap, ...] = ()
    """The gaps of all responses, up to `covered_to`, in ascending order. No row lies in a gap."""
    holders: frozenset[Name] = frozenset()
    """The replicas that have accepted any of the undecided rows."""


def join(answers: Mapping[Name, Answer], start: bytes | None = None) -> Joined[Name]:
    """Merge one or more responses.

    For a range read, `start` is the start of the range, which may lie among the versions of a key.
    It is None for a read of specific rows or of all versions of a key. A range is cut off where the
    shortest response ends, because a replica may know of later rows that did not fit in its
    response.
    """
    cut = start is not None
    start = start or b""
    first, *others = answers.values()
    inline = dict(row for answer in answers.values() for row in answer.inline)
    if all(other.says_as(first) for other in others):
        rows = _explained(dict(first.rows), start)
        undecided = _undecided((first,), first.rows, None)
        undecided = frozenset(key for key in undecided if not _in_gap(key, first.gaps))
        holders = _holders(answers, undecided)
        return Joined(rows, first.reach, {}, undecided, inline, first.gaps, holders)
    reaches = [answer.reach for answer in answers.values() if answer.reach is not None]
    least = min(reaches, default=None)
    gaps = _gaps(answers.values(), least)
    joined: dict[bytes, bytes] = {}
    for answer in answers.values():
        for key, value in answer.rows.items():
            if cut and ((least is not None and key > least) or _in_gap(key, gaps)):
                continue
            joined[key] = merge_rows(key, joined.get(key), value)
    undecided = _undecided(answers.values(), joined, least if cut else None)
    undecided = frozenset(key for key in undecided if not _in_gap(key, gaps))
    _explained(joined, start)
    lacking = {name: _lacks(answer, joined) for name, answer in answers.items()}
    lacking = {name: rows for name, rows in lacking.items() if rows}
    holders = _holders(answers, undecided)
    return Joined(joined, least, lacking, undecided, inline, gaps, holders)


def _gaps(answers: Iterable[Answer], least: bytes | None) -> tuple[Gap, ...]:
    """Return the union of the responses' gaps, up to the key `least`."""
    widest: dict[bytes, Gap] = {}
    for answer in answers:
        for gap in answer.gaps:
            start = gap.after[: gap.common]
            if least is None or gap.after <= least:
                widest[start] = min(gap, widest.get(start, gap))
    return tuple(sorted(widest.values()))


def _in_gap(key: bytes, gaps: Sequence[Gap]) -> bool:
    before = bisect_left(gaps, (key,))
    return before > 0 and gaps[before - 1].holds(key)


def _undecided(
    answers: Iterable[Answer], rows: Mapping[bytes, bytes], least: bytes | None
) -> frozenset[bytes]:
    return frozenset(
        key
        for answer in answers
        for key in answer.undecided
        if key not in rows and (least is None or key <= least)
    )


def _holders(answers: Mapping[Name, Answer], undecided: frozenset[bytes]) -> frozenset[Name]:
    if not undecided:
        return frozenset()
    return frozenset(
        name for name, answer in answers.items() if not undecided.isdisjoint(answer.undecided)
    )


def _lacks(answer: Answer, joined: Mapping[bytes, bytes]) -> list[Update]:
    held, reach = answer.rows, answer.reach
    return [
        Update(key, value)
        for key, value in joined.items()
        if held.get(key) != value and (key in held or reach is None or key <= reach)
    ]


def _explained(rows: dict[bytes, bytes], start: bytes) -> dict[bytes, bytes]:
    """Remove the superseded versions from `rows`.

    If `start` lies among the versions of a key, that key's versions are kept, because a version
    before `start` may replace the superseding one.
    """
    by_name: dict[bytes, list[bytes]] = {}
    for key in rows:
        if key[0] == Table.OBJECT and key[:-STAMP_BYTES] >= start:
            by_name.setdefault(key[:-STAMP_BYTES], []).append(key)
    for prefix, keys in by_name.items():
        if len(keys) > 1:
            keys.sort()
            versions = [ObjectVersion.decode(stamp_of(key), rows[key]) for key in keys]
            for gone in below_floor(versions):
                del rows[object_row(prefix, gone.stamp)]
    return rows


def inline_rows(rows: Mapping[bytes, bytes]) -> Iterator[bytes]:
    """Yield the keys of the inline rows that belong to the object rows in `rows`."""
    for key, value in rows.items():
        if key[0] == Table.OBJECT:
            version = ObjectVersion.decode(stamp_of(key), value)
            if version.kind is Kind.INLINE and not version.removed:
                yield inline_row(BucketId(key[2:34]), version.id)


def rows_of_version(row: Update) -> tuple[bytes, bytes]:
    """Return the key range of the rows that must accompany an object row.

    These are its inline data or its part lists. If it has neither, return two empty keys.
    """
    if row.key[0] == Table.OBJECT:
        version = ObjectVersion.decode(stamp_of(row.key), row.value)
        bucket = BucketId(row.key[2:34])
        if version.kind is Kind.INLINE and not version.removed:
            inline = inline_row(bucket, version.id)
            return inline, inline + b"\x00"
        if version.kind is Kind.MULTIPART and not version.removed:
            lists = part_lists_prefix(bucket, version.id)
            return lists, after_prefix(lists)
    return b"", b""


def highest_counters(values: Iterable[bytes | None]) -> Counters:
    """Return the field-wise maximum of the replicas' counters.

    Each replica counts only the rows that it has received.
    """
    counted = [Counters.decode(value) for value in values if value is not None]
    return Counters(*map(max, zip(*counted, strict=True))) if counted else Counters()
