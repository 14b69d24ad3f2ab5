"""Parses and validates the fields of row messages from peers (see service.py).

A malformed field raises InvalidArgument.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.errors import (
    InvalidArgument,
    StorageFailed,
)
from garage_lite.core.lsm.sstable import common_prefix
from garage_lite.core.model.rowkeys import (
    TIMESTAMP_BYTES,
    Table,
    after_prefix,
    bucket_prefix_of,
    is_in_table,
    object_around,
)
from garage_lite.core.table.listing.summary import SummaryRequest
from garage_lite.core.table.preconditions import Precondition, PreconditionKind
from garage_lite.core.table.prefix_skip import Delimiter
from garage_lite.core.table.read_merge import ReadResponse, Segment, SkippedRange
from garage_lite.core.table.schema import Change, Removal, Update, is_local


def read_changes(sent: list[Any]) -> list[Change]:
    found: list[Change] = []
    for one in sent:
        match one:
            case [bytes() as key, bytes() as value]:
                found.append(Update(require_replicated(key), value))
            case [bytes() as key]:
                found.append(Removal(require_replicated(key)))
            case _:
                raise InvalidArgument("a peer sent a malformed row message")
    return found


def read_preconditions(sent: list[Any]) -> list[Precondition]:
    """Parse a peer's preconditions. Raises InvalidArgument."""
    found: list[Precondition] = []
    for one in sent:
        match one:
            case [int() as rule, bytes() as key, bytes() as value] if rule in _PRECONDITION_KINDS:
                found.append(
                    Precondition(_PRECONDITION_KINDS[rule], require_replicated(key), value)
                )
            case _:
                raise InvalidArgument("a peer sent a check that this node does not know")
    return found


_PRECONDITION_KINDS: Final = {rule.value: rule for rule in PreconditionKind}


def read_delimiter(sent: Any) -> Delimiter:
    match sent:
        case [int() as prefix_bytes, bytes() as delimiter, bool() as versions] if delimiter:
            return Delimiter(prefix_bytes, delimiter, versions)
    raise InvalidArgument("a peer sent a malformed listing delimiter")


def pack_gaps(response: ReadResponse) -> list[tuple[int, int]]:
    """Encode the response's gaps, each by the index of the row that it follows."""
    indexes = {key: index for index, key in enumerate(response.rows)} if response.gaps else {}
    return [(indexes[gap.after], gap.prefix_bytes) for gap in response.gaps]


def read_gaps(sent: list[Any], keys: Sequence[bytes]) -> tuple[SkippedRange, ...]:
    """Parse the gaps that a peer sent with the rows `keys`. Raises StorageFailed."""
    found: list[SkippedRange] = []
    for one in sent:
        match one:
            case [int() as index, int() as common] if 0 <= index < len(keys) and common > 0:
                found.append(SkippedRange(keys[index], common))
            case _:
                raise StorageFailed("a peer sent a malformed skipped range")
    return tuple(found)


def read_summary_request(sent: Any, start: bytes, end: bytes) -> SummaryRequest:
    """Parse the request for a summary of the range from `start` to `end`."""
    if end <= after_prefix(bucket_prefix_of(object_key(start))) and object_around(end) is None:
        match sent:
            case [bool() as versions, bool() as required, int() as wanted, *_]:
                return SummaryRequest(versions, required, wanted)
    raise InvalidArgument("a peer sent a malformed request for a listing summary")


def pack_segments(segments: Sequence[Segment]) -> list[tuple[int, bytes, bytes | None]]:
    """Encode segments as positions, each with the digest of the range that ends there.

    A position is the length of the prefix that it shares with the previous one, and the remaining
    bytes. The digest is empty for a range that is no segment.
    """
    packed: list[tuple[int, bytes, bytes | None]] = []
    at = b""
    for segment in segments:
        for position, digest in ((segment.start, b""), (segment.end, segment.digest)):
            if position != at:
                shared = common_prefix(at, position)
                packed.append((shared, position[shared:], digest))
                at = position
    return packed


def read_segments(sent: Any) -> tuple[Segment, ...]:
    """Parse the result of `pack_segments`. Raises StorageFailed."""
    segments: list[Segment] = []
    at = b""
    for one in sent if isinstance(sent, list) else [None]:
        match one:
            case [int() as shared, bytes() as rest, bytes() | None as digest] if (
                at[:shared] + rest > at
            ):
                start, at = at, at[:shared] + rest
                if digest != b"":
                    segments.append(Segment(start, at, digest))
            case _:
                raise StorageFailed("a peer sent a malformed listing summary")
    return tuple(segments)


def read_keys(sent: list[Any]) -> list[bytes]:
    if all(isinstance(key, bytes) for key in sent):
        return sent
    raise InvalidArgument("a peer sent a malformed row request")


def object_key(key: bytes) -> bytes:
    if not is_in_table(Table.OBJECT, key) or len(key) <= 2 + TIMESTAMP_BYTES:
        raise InvalidArgument("a peer sent a malformed object request")
    return key


def require_replicated(key: bytes) -> bytes:
    """Return `key`, or raise InvalidArgument if peers may not access it."""
    if len(key) < 2 or is_local(key):
        raise InvalidArgument("a peer asked for a row that it may not read")
    return key
