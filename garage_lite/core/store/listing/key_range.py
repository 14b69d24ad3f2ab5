"""The row key range of a listing, and the roll-up of object keys into common prefixes.

These are pure functions of names and row keys; the listing interprets the rows. A listing is a
sorted sequence of items. Each item is an object key or a common prefix, which is a name cut after
the first delimiter that follows the prefix.

A marker is an item or any other byte string, and the listing continues with the items greater than
it. As in S3, a marker inside a common prefix therefore skips that whole prefix.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.model.rowkeys import (
    KEY_END,
    Table,
    after_prefix,
    escape,
    in_bucket,
    unescape,
)

_PAST_KEY: Final = KEY_END[:-1] + bytes([KEY_END[-1] + 1])
"""Suffix for an escaped key that sorts after all rows of that key and before every longer key. A
longer key continues with 00 FF or with a byte other than 00."""


class KeyRange:
    """The rows of `table` in one bucket whose name starts with `prefix`.

    `suffix` is the number of bytes in a row key after the name and its terminator.
    """

    __slots__ = ("_base", "_delimiter", "_prefix", "_tail", "end")

    def __init__(
        self, table: Table, bucket: BucketId, prefix: bytes, delimiter: bytes, suffix: int
    ) -> None:
        self._base = in_bucket(table, bucket)
        self._prefix = prefix
        self._delimiter = delimiter
        self._tail = -(suffix + len(KEY_END))
        self.end = after_prefix(self._base + escape(prefix))
        """Exclusive upper bound of the row keys in the range."""

    def start(self, after: bytes, *, inclusive: bool) -> bytes:
        """Return the first row key for the items after `after`, or from `after` if `inclusive`.

        An empty `after` selects all items.
        """
        first = self._base + escape(self._prefix)
        if not after:
            return first
        group = self.common_prefix_of(after) if after.startswith(self._prefix) else None
        if group is not None and not (inclusive and group == after):
            return self.past_common_prefix(group)
        return max(first, self.from_name(after) if inclusive else self.past_name(after))

    def common_prefix_of(self, name: bytes) -> bytes | None:
        """Return the common prefix that `name` rolls up into, or None if it is listed itself."""
        if not self._delimiter:
            return None
        cut = name.find(self._delimiter, len(self._prefix))
        return None if cut < 0 else name[: cut + len(self._delimiter)]

    def stem(self, row_key: bytes) -> bytes:
        """Return the part of a row key that all rows of one name, and no other rows, share."""
        return row_key[: self._tail]

    def name(self, stem: bytes) -> bytes:
        return unescape(stem[len(self._base) :])

    def from_name(self, name: bytes) -> bytes:
        """Return a row key at or before the rows of `name` and after the rows of all smaller
        names."""
        return self._base + escape(name)

    def past_name(self, name: bytes) -> bytes:
        return self._base + escape(name) + _PAST_KEY

    def past_common_prefix(self, common_prefix: bytes) -> bytes:
        return after_prefix(self._base + escape(common_prefix))


def past_stem(stem: bytes) -> bytes:
    """Return a row key just after all rows of the name with this stem."""
    return stem + _PAST_KEY


def first_at(keys: Sequence[bytes], resume: bytes, index: int = 0) -> int:
    """Return the index of the first key at or after `resume`, trying `index` first."""
    if index < len(keys) and keys[index] >= resume:
        return index
    return bisect_left(keys, resume, index)
