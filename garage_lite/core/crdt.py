"""CRDTs: a last-writer-wins register and a map of such registers.

Every merge is commutative, associative and idempotent. Timestamp ties are broken by comparing the
canonical encodings of the values, and the greater wins, so replicas always agree. See Shapiro et
al., "Conflict-free Replicated Data Types", 2011.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from garage_lite.core.codec import canonical, encode


def _order(value: Any) -> bytes:
    return encode(0, [canonical(value)])


@dataclass(frozen=True, slots=True)
class Lww[T]:
    """A last-writer-wins register. The value with the highest timestamp (microseconds) wins."""

    timestamp_us: int
    value: T

    def merge(self, other: Lww[T]) -> Lww[T]:
        if self.timestamp_us != other.timestamp_us:
            return self if self.timestamp_us > other.timestamp_us else other
        return self if _order(self.value) >= _order(other.value) else other

    def set(self, value: T, now_us: int) -> Lww[T]:
        """Return the register after a write at `now_us`. Its timestamp always increases."""
        return Lww(max(now_us, self.timestamp_us + 1), value)

    def pack(self) -> list[Any]:
        return [self.timestamp_us, canonical(self.value)]

    @classmethod
    def unpack(cls, data: list[Any]) -> Lww[T]:
        timestamp, value = data
        return cls(timestamp, value)


@dataclass(frozen=True, slots=True)
class LwwMap[T]:
    """A map from strings to registers. A removed key keeps its register, with the value None."""

    entries: Mapping[str, Lww[T | None]] = field(default_factory=dict)

    def get(self, key: str) -> T | None:
        register = self.entries.get(key)
        return register.value if register else None

    def items(self) -> Iterator[tuple[str, T]]:
        """Yield the keys that have a value, with that value, in key order."""
        for key in sorted(self.entries):
            value = self.entries[key].value
            if value is not None:
                yield key, value

    def set(self, key: str, value: T | None, now_us: int) -> LwwMap[T]:
        old = self.entries.get(key)
        new: Lww[T | None] = old.set(value, now_us) if old else Lww(now_us, value)
        return LwwMap({**self.entries, key: new})

    def merge(self, other: LwwMap[T]) -> LwwMap[T]:
        merged = dict(self.entries)
        for key, register in other.entries.items():
            mine = merged.get(key)
            merged[key] = register if mine is None else mine.merge(register)
        return LwwMap(merged)

    def pack(self) -> list[Any]:
        return [[key, *self.entries[key].pack()] for key in sorted(self.entries)]

    @classmethod
    def unpack(cls, data: list[Any]) -> LwwMap[T]:
        return cls({key: Lww(timestamp, value) for key, timestamp, value in data})
