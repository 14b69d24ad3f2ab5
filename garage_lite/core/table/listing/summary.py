"""Summaries: responses to a listing's range read that carry digests in place of dead rows.

A replica cannot simply leave out the rows that it does not list. Another replica may hold an older
version that one of them removes. A key can even be dead on every replica and live after the merge:
one has a version under a delete marker, and the other has only the removal of that marker.

A summary therefore has the rows that this replica would list, and a digest of its *hidden* rows for
each segment of the range. If all replicas send the same digest for a segment, they have the same
hidden rows, and merging the listed rows gives the same listing as merging all rows. Every other
segment is *disputed*. The coordinator reads it with its tombstones and repairs it.

A segment begins at each object key whose hash is divisible by KEYS_PER_SEGMENT. Replicas thus
cut a range at the same places, and a difference affects only the segment that it lies in.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from hashlib import blake2b
from typing import Final, NamedTuple
from zlib import crc32

from garage_lite.core.limits import ROWS_RESPONSE_BYTES_MAX
from garage_lite.core.lsm.manifest import Range
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion
from garage_lite.core.model.rowkeys import after_prefix, object_prefix_of, timestamp_of
from garage_lite.core.table.prefix_skip import Delimiter, common_prefix_of
from garage_lite.core.table.read_merge import ReadResponse, Segment, SkippedRange

KEYS_PER_SEGMENT: Final = 128
"""The average. Fewer make a summary longer, and more make a dispute or a write cost more."""
DIGEST_BYTES: Final = 16
MIXED: Final[tuple[Range, ...]] = ((b"", b"\xff"),)
"""The disputed ranges when only some of the replicas have sent a summary."""


class SummaryRequest(NamedTuple):
    """The last argument of a listing's range read."""

    versions: bool
    """Whether delete markers and noncurrent versions are listed."""
    required: bool
    """If False, a replica sends all rows unless it finds that many of them are dead."""
    wanted: int
    """Number of listed rows after which a summary ends with its current segment."""


def starts_segment(stem: bytes) -> bool:
    """Return whether a segment begins with the object whose `object_prefix` is `stem`."""
    # A CRC is linear, so without the multiplication numbered keys would give very uneven segments.
    return (crc32(stem) * 0x9E3779B1 >> 16 & 0xFFFF) % KEYS_PER_SEGMENT == 0


def row_digest(key: bytes, value: bytes) -> int:
    """Return the digest of one row. The digest of a set of rows is the XOR of theirs."""
    return int.from_bytes(blake2b(key + value, digest_size=DIGEST_BYTES).digest(), "big")


class VersionClassifier:
    """Decides which rows of one object key are listed, given one at a time, newest first."""

    __slots__ = ("_newer", "_versions", "decided")

    def __init__(self, versions: bool) -> None:
        self._versions = versions
        self._newer = LiveVersionFilter()
        self.decided = False
        """Whether the remaining rows are irrelevant. They are neither listed nor hidden."""

    def is_listed(self, key: bytes, value: bytes) -> bool:
        """Raises StorageFailed if the row cannot be decoded."""
        version = ObjectVersion.decode(timestamp_of(key), value)
        if not self._newer.admit(version) or version.is_tombstone:
            return False  # A tombstone does not cover the versions that it leaves live.
        if self._versions:
            return True
        self.decided = True
        return version.has_data


class SummaryBuilder:
    """Builds one replica's summary from the parts of a range, in ascending order.

    After each call the caller checks `done` and `resume`. Rows before `resume` must be skipped.
    """

    def __init__(self, start: bytes, fold: Delimiter, wanted: int) -> None:
        self.resume = start
        self.done = False
        self._fold = fold
        self._wanted = wanted
        self._rows: dict[bytes, bytes] = {}
        self._gaps: list[SkippedRange] = []
        self._segments: list[Segment] = []
        self._covered_to: bytes | None = None
        self._size = 0
        self._segment_start = start
        self._digest = 0
        self._past_prefix = b""
        """The end of the last common prefix that a listed row has proven."""

    def add(self, listed: Mapping[bytes, bytes], digest: int) -> None:
        """Add the listed rows and the digest of the next part of the current segment."""
        self._digest ^= digest
        for key, value in listed.items():
            if key < self._past_prefix:
                continue
            if self._size >= ROWS_RESPONSE_BYTES_MAX:
                self.give_up(key)
                return
            self._rows[key] = value
            self._size += len(key) + len(value)
            if self._fold.delimiter and (
                group := common_prefix_of(object_prefix_of(key), self._fold)
            ):
                self._gaps.append(SkippedRange(key, len(group)))
                self._past_prefix = after_prefix(group)

    def start_segment(self, position: bytes, *, stop: bool) -> None:
        """End the current segment at `position`, a result of `rowkeys.before_object`.

        The summary ends there too if it is long enough or `stop` is set.
        """
        if position <= self._segment_start:
            return
        self._end_segment(position)
        if stop or len(self._rows) >= self._wanted or 2 * self._size >= ROWS_RESPONSE_BYTES_MAX:
            self._covered_to = position.removesuffix(b"\x00")
            self.done = True
        else:
            self._segment_start = self.resume = max(position, self._past_prefix)

    def dispute(self, end: bytes) -> None:
        """Make the coordinator read from the current segment's start to `end` in full."""
        self._segments.append(Segment(self._segment_start, end, None))
        self._digest = 0
        self._segment_start = self.resume = end

    def give_up(self, last: bytes) -> None:
        """End the summary after the row `last`, within a segment that is too large to send."""
        self.dispute(last + b"\x00")
        self._covered_to = last
        self.done = True

    def _end_segment(self, end: bytes) -> None:
        if self._digest:
            digest = self._digest.to_bytes(DIGEST_BYTES, "big")
            self._segments.append(Segment(self._segment_start, end, digest))
            self._size += len(end) + DIGEST_BYTES
            self._digest = 0

    def response(self, end: bytes, undecided: Sequence[bytes]) -> ReadResponse:
        """Return the summary. `undecided` must cover the whole range and predate the first row."""
        self._end_segment(end)
        covered_to = self._covered_to
        within = tuple(key for key in undecided if covered_to is None or key <= covered_to)
        gaps, segments = tuple(self._gaps), tuple(self._segments)
        return ReadResponse(self._rows, covered_to, within, gaps=gaps, segments=segments)


def without_disputed[Name](
    responses: Mapping[Name, ReadResponse],
) -> tuple[dict[Name, ReadResponse], tuple[Range, ...]]:
    """Return the responses without their rows in disputed ranges, and those ranges.

    The ranges ascend, do not touch, and end within what all responses cover. The remaining rows
    can be merged like those of plain responses. Raises StorageFailed.
    """
    summaries = [set(one.segments) for one in responses.values() if one.segments is not None]
    if not summaries:
        return dict(responses), ()
    if len(summaries) < len(responses):
        return dict.fromkeys(responses, ReadResponse({}, None)), MIXED
    agreed = set.intersection(*summaries)
    ranges = [
        (segment.start, segment.end)
        for segment in set.union(*summaries)
        if segment.digest is None or segment not in agreed
    ]
    replacing = _unshared_replacements(list(responses.values()))
    ranges += [(object_prefix_of(key), after_prefix(object_prefix_of(key))) for key in replacing]
    ends = [one.covered_to + b"\x00" for one in responses.values() if one.covered_to is not None]
    disputed = _joined(ranges, min(ends, default=b"\xff"))
    return {name: _outside(one, disputed) for name, one in responses.items()}, disputed


def _unshared_replacements(responses: Sequence[ReadResponse]) -> list[bytes]:
    """Return the keys of the rows that replace another version and that some response lacks.

    All other rows can only remove versions. These can make a hidden or noncurrent one listed.
    """
    first, *others = [response.rows for response in responses]
    unshared = {row for rows in others if rows != first for row in first.items() ^ rows.items()}
    return [
        key for key, value in unshared if ObjectVersion.decode(timestamp_of(key), value).replaces
    ]


def _joined(ranges: Iterable[Range], limit: bytes) -> tuple[Range, ...]:
    joined: list[Range] = []
    for start, end in sorted(ranges):
        if joined and start <= joined[-1][1]:
            joined[-1] = (joined[-1][0], max(joined[-1][1], min(end, limit)))
        elif start < limit:
            joined.append((start, min(end, limit)))
    return tuple(joined)


def _outside(response: ReadResponse, ranges: Sequence[Range]) -> ReadResponse:
    if not ranges:
        return response
    bounds = [bound for one in ranges for bound in one]
    rows = {k: v for k, v in response.rows.items() if bisect_right(bounds, k) % 2 == 0}
    undecided = tuple(key for key in response.undecided if bisect_right(bounds, key) % 2 == 0)
    return response._replace(rows=rows, undecided=undecided)
