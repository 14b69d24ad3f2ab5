"""Cluster-wide settings: named documents, which every node stores and reads locally."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.crdt import Lww

TAG = 1

CLUSTER: Final = "cluster"
"""The setting that holds the cluster's display name, for example {"name": "Maison"}."""


@dataclass(frozen=True, slots=True)
class Setting:
    """One setting. Its value is a document of dict, list, str, int, bool and None, or None if
    unset."""

    value: Lww[Any]

    def encode(self) -> bytes:
        return encode(TAG, [self.value.pack()])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Setting:
        (value,) = decode(data, TAG)
        return cls(Lww.unpack(value))

    def merge(self, other: Setting) -> Setting:
        """Merge two copies. The later value replaces the earlier one entirely."""
        return Setting(self.value.merge(other.value))
