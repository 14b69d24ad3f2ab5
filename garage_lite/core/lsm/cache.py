"""A least-recently-used (LRU) cache with a size limit in bytes."""

from __future__ import annotations

from collections import OrderedDict


class ByteCache[V]:
    """An LRU cache with int or bytes keys. The caller supplies the size of each value."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._entries: OrderedDict[int | bytes, tuple[V, int]] = OrderedDict()
        self.bytes = 0

    def get(self, key: int | bytes) -> V | None:
        entry = self._entries.get(key)
        if entry is None:
            return None
        self._entries.move_to_end(key)
        return entry[0]

    def put(self, key: int | bytes, value: V, size: int) -> None:
        """Insert a value whose key is not cached yet. A value larger than the whole cache is not
        stored."""
        if size > self._bytes_max:
            return
        self._entries[key] = (value, size)
        self.bytes += size
        while self.bytes > self._bytes_max:
            self.bytes -= self._entries.popitem(last=False)[1][1]

    def drop(self, key: int | bytes) -> None:
        """Remove a value, if it is cached."""
        entry = self._entries.pop(key, None)
        if entry is not None:
            self.bytes -= entry[1]
