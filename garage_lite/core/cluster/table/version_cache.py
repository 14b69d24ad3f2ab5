"""The current versions of objects that were read lately, on a node that is alone.

What was read is often read again soon: a page, a picture, an avatar. To find the rows of its key,
decode them and see which is current is a fifth of what a small object costs. In a cluster a read
asks a quorum, and nothing is kept.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.limits import KIB, MEMORY_VERSIONS
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import STAMP_BYTES

_ENTRY_BYTES: Final = KIB
"""What a decoded version takes, with its place here, but for its headers."""


class Layout(Protocol):
    """What is used of ClusterLayout."""

    @property
    def lookup(self) -> Lookup: ...


class CurrentVersions:
    """By object prefix. Each durable change of an object row must be told to `forget` in the very
    moment in which readers begin to see it."""

    def __init__(
        self, layout: Layout, alone: Callable[[Lookup], bool], bytes_max: int = MEMORY_VERSIONS
    ) -> None:
        """`alone(lookup)`: whether this node is the only one by that layout."""
        self._layout = layout
        self._alone = alone
        self._bytes_max = bytes_max
        self._lookup: Lookup | None = None
        self._keeps = False
        self._versions: ByteCache[ObjectVersion] = ByteCache(bytes_max)
        self.turn = 0
        """Counts what has changed; see `put`."""

    def get(self, prefix: bytes) -> ObjectVersion | None:
        """None: it is not known here."""
        if self._layout.lookup is not self._lookup:
            self._begin_anew()
        return self._versions.get(prefix)

    def put(self, prefix: bytes, version: ObjectVersion, turn: int) -> None:
        """What was read after `turn` was taken; it is kept if nothing has changed since."""
        if turn == self.turn and self._keeps and self._layout.lookup is self._lookup:
            headers = sum([len(name) + len(value) for name, value in version.meta.headers])
            self._versions.put(prefix, version, _ENTRY_BYTES + headers)

    def forget(self, row: bytes) -> None:
        """An object row has changed."""
        self.turn += 1
        self._versions.drop(row[:-STAMP_BYTES])

    def _begin_anew(self) -> None:
        self.turn += 1
        self._lookup = self._layout.lookup
        self._keeps = self._alone(self._lookup)
        self._versions = ByteCache(self._bytes_max)
