"""What the catalog records about each cluster key. It never holds the key itself.

    setting "cluster-key.<id>" = {"generation": n, "created_ms": t, "saved": bool}

A key is recorded after it is durable on a write quorum, and before it wraps anything. Each key has
a setting of its own, so two nodes that create a key at the same time both keep their record. New
objects use the key with the highest generation, and of two such keys the one with the higher id.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

PREFIX: Final = "cluster-key."


class KeyRecord(NamedTuple):
    generation: int
    id: str
    created_ms: int
    saved: bool = False
    """Whether the key was put into a saved recovery kit or a finished backup."""

    def document(self) -> dict[str, Any]:
        return {"generation": self.generation, "created_ms": self.created_ms, "saved": self.saved}


def key_records(settings: Mapping[str, Any]) -> list[KeyRecord]:
    """Return the records among these settings. The last one is that of the current key."""
    return sorted(
        KeyRecord(each["generation"], name.removeprefix(PREFIX), each["created_ms"], each["saved"])
        for name, each in settings.items()
        if name.startswith(PREFIX) and each is not None
    )
