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
from garage_lite.core.model.rowkeys import TIMESTAMP_BYTES, Table, is_in_table
from garage_lite.core.table.preconditions import Precondition, PreconditionKind
from garage_lite.core.table.prefix_skip import Delimiter
from garage_lite.core.table.read_merge import ReadResponse, SkippedRange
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
                raise InvalidArgument("a peer sent what is no row")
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
    raise InvalidArgument("a peer asked to fold by nothing")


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
                raise StorageFailed("a peer left out what it does not name")
    return tuple(found)


def read_keys(sent: list[Any]) -> list[bytes]:
    if all(isinstance(key, bytes) for key in sent):
        return sent
    raise InvalidArgument("a peer asked for what is no row")


def object_key(key: bytes) -> bytes:
    if not is_in_table(Table.OBJECT, key) or len(key) <= 2 + TIMESTAMP_BYTES:
        raise InvalidArgument("a peer asked for what is no object")
    return key


def require_replicated(key: bytes) -> bytes:
    """Return `key`, or raise InvalidArgument if peers may not access it."""
    if len(key) < 2 or is_local(key):
        raise InvalidArgument("a peer asked for a row that is none of its business")
    return key
