"""Remembers where content has just been stored, so that tidying up is not counted as a loss. Pure.

This is only a hint. The caller checks that the copy still exists.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.limits import MIB
from garage_lite.core.model.lifecycle import DAY_MS

_BYTES_MAX: Final = 2 * MIB
_ENTRY_BYTES: Final = 350
"""The memory of an entry, without the characters of its key."""


class Copy(NamedTuple):
    bucket: BucketId
    key: bytes
    etag: bytes | None
    """None for a copy in parts, whose ETag is not known yet."""
    stored_ms: int
    """On the monotonic clock."""


class RecentCopies:
    """The last copy of each original. The oldest entries make room for new ones."""

    def __init__(self) -> None:
        self._copies: OrderedDict[int, Copy] = OrderedDict()
        self._bytes = 0

    def add(self, original: Hashable, copy: Copy) -> None:
        self._remove(hash(original))
        self._copies[hash(original)] = copy
        self._bytes += _ENTRY_BYTES + len(copy.key)
        while self._bytes > _BYTES_MAX:
            self._remove(next(iter(self._copies)))

    def take(self, original: Hashable, monotonic_ms: int) -> Copy | None:
        """Return a copy of the last day and forget it, so that it excuses only one deletion."""
        copy = self._remove(hash(original))
        if copy is None or monotonic_ms - copy.stored_ms >= DAY_MS:
            return None
        return copy

    def _remove(self, hashed: int) -> Copy | None:
        copy = self._copies.pop(hashed, None)
        if copy is not None:
            self._bytes -= _ENTRY_BYTES + len(copy.key)
        return copy
