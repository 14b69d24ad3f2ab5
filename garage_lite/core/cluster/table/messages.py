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
from garage_lite.core.model.rowkeys import STAMP_BYTES, Table
from garage_lite.core.table.preconditions import Check, Rule
from garage_lite.core.table.prefix_skip import Fold
from garage_lite.core.table.read_merge import Answer, Gap
from garage_lite.core.table.schema import Change, Removal, Update, is_local


def read_changes(sent: list[Any]) -> list[Change]:
    found: list[Change] = []
    for one in sent:
        match one:
            case [bytes() as key, bytes() as value]:
                found.append(Update(shared(key), value))
            case [bytes() as key]:
                found.append(Removal(shared(key)))
            case _:
                raise InvalidArgument("a peer sent what is no row")
    return found


def read_checks(sent: list[Any]) -> list[Check]:
    """Parse a peer's preconditions. Raises InvalidArgument."""
    found: list[Check] = []
    for one in sent:
        match one:
            case [int() as rule, bytes() as key, bytes() as value] if rule in _RULES:
                found.append(Check(_RULES[rule], shared(key), value))
            case _:
                raise InvalidArgument("a peer sent a check that this node does not know")
    return found


_RULES: Final = {rule.value: rule for rule in Rule}


def read_fold(sent: Any) -> Fold:
    match sent:
        case [int() as prefix_bytes, bytes() as delimiter, bool() as versions] if delimiter:
            return Fold(prefix_bytes, delimiter, versions)
    raise InvalidArgument("a peer asked to fold by nothing")


def sent_gaps(answer: Answer) -> list[tuple[int, int]]:
    """Encode the response's gaps, each by the index of the row that it follows."""
    places = {key: place for place, key in enumerate(answer.rows)} if answer.gaps else {}
    return [(places[gap.after], gap.common) for gap in answer.gaps]


def read_gaps(sent: list[Any], keys: Sequence[bytes]) -> tuple[Gap, ...]:
    """Parse the gaps that a peer sent with the rows `keys`. Raises StorageFailed."""
    found: list[Gap] = []
    for one in sent:
        match one:
            case [int() as place, int() as common] if 0 <= place < len(keys) and common > 0:
                found.append(Gap(keys[place], common))
            case _:
                raise StorageFailed("a peer left out what it does not name")
    return tuple(found)


def read_keys(sent: list[Any]) -> list[bytes]:
    if all(isinstance(key, bytes) for key in sent):
        return sent
    raise InvalidArgument("a peer asked for what is no row")


def object_key(key: bytes) -> bytes:
    if key[:1] != bytes((Table.OBJECT,)) or len(key) <= 2 + STAMP_BYTES:
        raise InvalidArgument("a peer asked for what is no object")
    return key


def shared(key: bytes) -> bytes:
    """Return `key`, or raise InvalidArgument if peers may not access it."""
    if len(key) < 2 or is_local(key):
        raise InvalidArgument("a peer asked for a row that is none of its business")
    return key
