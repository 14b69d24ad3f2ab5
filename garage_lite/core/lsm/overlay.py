"""Rows on their way to the log, over those that are durable: found by key and by prefix."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from garage_lite.core.lsm.memtable import Batch
from garage_lite.core.lsm.merge import in_ranges, without_ranges


class Overlay:
    """`rows` (None: deleted) lie over everything older; `drops` are ranges deleted beneath them."""

    __slots__ = ("_by_prefix", "_suffix_bytes", "drops", "rows")

    def __init__(self, suffix_bytes: Mapping[int, int]) -> None:
        self.rows: dict[bytes, bytes | None] = {}
        self.drops: list[tuple[bytes, bytes]] = []
        self._suffix_bytes = suffix_bytes
        self._by_prefix: dict[bytes, list[bytes]] = {}
        """Of the tables whose keys have a suffix. May name keys that a drop took away."""

    def add(self, rows: Sequence[tuple[bytes, bytes | None]]) -> None:
        suffixes, by_prefix = self._suffix_bytes, self._by_prefix
        for key, _ in rows:
            if suffix := suffixes.get(key[0]):
                by_prefix.setdefault(key[:-suffix], []).append(key)
        self.rows.update(rows)

    def drop(self, start: bytes, end: bytes) -> None:
        """Delete start <= key < end here and beneath."""
        self.rows = {k: v for k, v in self.rows.items() if not start <= k < end}
        self.drops.append((start, end))

    def touches(self, prefix: bytes) -> bool:
        """Whether `lay_over` may change anything."""
        return prefix in self._by_prefix or prefix in self.rows or bool(self.drops)

    def lay_over(self, prefix: bytes, rows: dict[bytes, bytes | None]) -> dict[bytes, bytes | None]:
        """`rows`, the older ones of a prefix, with this overlay's laid over them."""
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

    def before(
        self, sources: list[Iterator[Batch]], start: bytes, end: bytes
    ) -> list[Iterator[Batch]]:
        """`sources` of older rows of start <= key < end, and before them this overlay's."""
        if self.drops:
            drops = tuple(self.drops)
            sources = [without_ranges(source, drops) for source in sources]
        keys = sorted([key for key in self.rows if start <= key < end])
        return [iter([(keys, [self.rows[key] for key in keys])]), *sources] if keys else sources
