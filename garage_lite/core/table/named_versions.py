"""Versions of many keys, looked up by their ids in one question. Pure.

Who empties a bucket lists its versions and deletes them by id, a thousand at a time; where it never
had versioning all of those are "null". One question for each would be many round trips.
"""

from __future__ import annotations

from collections.abc import Sequence

from garage_lite.core.ids import NodeId
from garage_lite.core.limits import ROWS_ANSWER_BYTES_MAX
from garage_lite.core.model.rowkeys import STAMP_BYTES, undecided_row
from garage_lite.core.table.history import TOP
from garage_lite.core.table.reading import Answer, Joined
from garage_lite.core.table.schema import View

Rows = list[tuple[bytes, bytes]]


def held(view: View, prefixes: Sequence[bytes], keys: Sequence[bytes]) -> Answer:
    """A replica's answer: all rows of each object prefix, and the object rows of `keys`. Where it
    can't tell that in brief (many versions, an open ballot, no more room) it names a row of the
    object among the undecided, which no version has. Raises StorageFailed."""
    rows: dict[bytes, bytes] = {}
    untold: list[bytes] = []
    room = ROWS_ANSWER_BYTES_MAX
    asked = [(prefix, b"") for prefix in prefixes] + [(key[:-STAMP_BYTES], key) for key in keys]
    for prefix, key in asked:
        if key:
            found = [(key, value)] if (value := view.get(key)) else []
        else:
            found = view.with_prefix(prefix, TOP)
        room -= sum([len(row) + len(value) for row, value in found])
        if room < 0 or len(found) == TOP or view.with_prefix(undecided_row(prefix), 1):
            untold.append(prefix + bytes(STAMP_BYTES))
        else:
            rows.update(found)
    return Answer(rows, None, tuple(untold))


def told(joined: Joined[NodeId], prefixes: Sequence[bytes]) -> dict[bytes, Rows]:
    """By object prefix the rows that were asked for, newest first; without the objects of which
    any replica could not tell."""
    found: dict[bytes, Rows] = {prefix: [] for prefix in prefixes}
    for key, value in sorted(joined.rows.items()):
        found.setdefault(key[:-STAMP_BYTES], []).append((key, value))
    for key in joined.undecided:
        found.pop(key[:-STAMP_BYTES], None)
    return found
