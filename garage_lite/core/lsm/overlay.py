"""Overlays the rows that are waiting for the WAL on the durable rows, for lookup by key or
prefix.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from garage_lite.core.lsm.memtable import Batch
from garage_lite.core.lsm.merge import in_ranges, without_ranges


class Overlay:
    """Writes that are not yet durable.

    `rows` override all older rows, and a value of None is a deletion. `drops` are ranges of older
    rows that are deleted.
    """

    __slots__ = ("_by_prefix", "_suffix_bytes", "deleted", "drops", "rows")

    def __init__(self, suffix_bytes: Mapping[int, int]) -> None:
        self.rows: dict[bytes, bytes | None] = {}
        self.drops: list[tuple[bytes, bytes]] = []
        self.deleted: list[bytes] = []
        """The keys with a suffix that were deleted. They may have been written again since."""
        self._suffix_bytes = suffix_bytes
        self._by_prefix: dict[bytes, list[bytes]] = {}
        """Keys by prefix, for tables whose keys have a suffix. May include keys that a range drop
        removed."""

    def add(self, rows: Sequence[tuple[bytes, bytes | None]]) -> None:
        suffixes, by_prefix = self._suffix_bytes, self._by_prefix
        for key, value in rows:
            if suffix := suffixes.get(key[0]):
                by_prefix.setdefault(key[:-suffix], []).append(key)
                if value is None:
                    self.deleted.append(key)
        self.rows.update(rows)

    def drop(self, start: bytes, end: bytes) -> None:
        """Delete the range start <= key < end, in this overlay and in all older rows."""
        self.rows = {k: v for k, v in self.rows.items() if not start <= k < end}
        self.drops.append((start, end))

    def touches(self, prefix: bytes) -> bool:
        """Return whether `lay_over` may change the rows with this prefix."""
        return prefix in self._by_prefix or prefix in self.rows or bool(self.drops)

    def lay_over(self, prefix: bytes, rows: dict[bytes, bytes | None]) -> dict[bytes, bytes | None]:
        """Return `rows`, the older rows with this prefix, with this overlay's changes applied."""
        own = self._by_prefix.get(prefix) or ([prefix] if prefix in self.rows else [])
        if not (own or self.drops):
            return rows
        kept: Iterable[tuple[bytes, bytes | None]] = rows.items()
        if self.drops:
            kept = [(k, v) for k, v in kept if not in_ranges(k, self.drops)]
        merged = dict(kept)
        for key in own:
            if key in self.rows:
                merged[key] = self.rows[key]
        return merged

    def prepend_to(
        self, sources: list[Iterator[Batch]], start: bytes, end: bytes
    ) -> list[Iterator[Batch]]:
        """Prepend this overlay's rows with start <= key < end to `sources`, which yield the older
        rows in that range."""
        if self.drops:
            drops = tuple(self.drops)
            sources = [without_ranges(source, drops) for source in sources]
        keys = sorted([key for key in self.rows if start <= key < end])
        return [iter([(keys, [self.rows[key] for key in keys])]), *sources] if keys else sources
