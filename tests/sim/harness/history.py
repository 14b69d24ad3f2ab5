"""The history of client operations and their results, as plain data.

A value is a number that identifies a content, or None for "no object". Times are in simulated
seconds. An operation with an unknown outcome may have taken effect at any time after it began, or
never.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final


class Outcome(Enum):
    OK = "ok"
    REFUSED = "refused"
    """The condition did not hold. The operation had no effect, but its response reveals state."""
    FAILED = "failed"
    """The operation definitely had no effect."""
    UNKNOWN = "unknown"


class Kind(Enum):
    PUT = "put"
    DELETE = "delete"
    GET = "get"
    CREATE = "create"
    """A write on condition that the object does not exist."""
    SWAP = "swap"
    """A write on condition that the current value is `expected`."""
    LIST = "list"
    """A listing. `found` is the set of listed keys."""


READS: Final = (Kind.GET, Kind.LIST)


@dataclass(slots=True)
class Operation:
    client: str
    kind: Kind
    key: str
    begin: float
    value: int | None = None
    """The value written."""
    expected: int | None = None
    end: float = math.inf
    outcome: Outcome = Outcome.UNKNOWN
    found: Any = None
    """The result of a read."""
    note: str = ""

    def __str__(self) -> str:
        what = f"={self.value}" if self.value is not None else ""
        found = sorted(self.found) if isinstance(self.found, frozenset) else self.found
        saw = f" -> {found}" if self.kind in READS else ""
        where = f" if {self.expected}" if self.kind is Kind.SWAP else ""
        return (
            f"{self.begin:9.4f} {self.end:9.4f} {self.client:10} {self.kind.value} {self.key}"
            f"{what}{where}{saw} {self.outcome.value} {self.note}"
        )


def by_key(operations: Iterable[Operation]) -> dict[str, list[Operation]]:
    """Group operations by key. Listings are omitted, because they have no single key."""
    found: dict[str, list[Operation]] = defaultdict(list)
    for operation in operations:
        if operation.kind is not Kind.LIST:
            found[operation.key].append(operation)
    return dict(found)


def printed(operations: Iterable[Operation]) -> str:
    return "\n".join(str(op) for op in sorted(operations, key=lambda op: op.begin))
