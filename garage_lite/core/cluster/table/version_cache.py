"""A cache of the current versions of recently read objects, for a single node.

Objects such as web pages and images are often read again soon. Finding a key's rows, decoding them
and picking the current version is a fifth of the cost of a small read. In a cluster every read goes
to a quorum, and nothing is cached.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.limits import KIB, MEMORY_VERSIONS
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix_of

_ENTRY_BYTES: Final = KIB
"""Memory used by a decoded version and its cache entry, excluding its headers."""


class Layout(Protocol):
    """The part of ClusterLayout that the cache uses."""

    @property
    def lookup(self) -> Lookup: ...


class VersionCache:
    """Current versions by object prefix.

    `invalidate` must be called for each durable change to an object row, at the moment when the
    change becomes visible to readers.
    """

    def __init__(
        self,
        layout: Layout,
        is_single_node: Callable[[Lookup], bool],
        bytes_max: int = MEMORY_VERSIONS,
    ) -> None:
        """`is_single_node(lookup)` returns whether this is the only node in that layout."""
        self._layout = layout
        self._is_single_node = is_single_node
        self._bytes_max = bytes_max
        self._lookup: Lookup | None = None
        self._enabled = False
        self._versions: ByteCache[ObjectVersion] = ByteCache(bytes_max)
        self.generation = 0
        """Incremented by every invalidation; see `put`."""

    def get(self, prefix: bytes) -> ObjectVersion | None:
        """Return the cached version, or None on a miss."""
        if self._layout.lookup is not self._lookup:
            self._reset()
        return self._versions.get(prefix)

    def put(self, prefix: bytes, version: ObjectVersion, generation: int) -> None:
        """Cache a version, unless anything has changed since `generation` was read.

        The caller must read `generation` before it reads the version.
        """
        if generation == self.generation and self._enabled and self._layout.lookup is self._lookup:
            headers = sum([len(name) + len(value) for name, value in version.meta.headers])
            self._versions.put(prefix, version, _ENTRY_BYTES + headers)

    def invalidate(self, row: bytes) -> None:
        """Drop the entry for an object row that has changed."""
        self.generation += 1
        self._versions.drop(object_prefix_of(row))

    def _reset(self) -> None:
        self.generation += 1
        self._lookup = self._layout.lookup
        self._enabled = self._is_single_node(self._lookup)
        self._versions = ByteCache(self._bytes_max)
