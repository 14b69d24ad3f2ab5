"""What the catalog records about each cluster key. It never holds the key itself.

    setting "cluster-key.<id>" = {"generation": n, "created_ms": t, "used": bool, "saved": bool}

A key is recorded after it is durable on a write quorum, and before it wraps anything. Each key has
a setting of its own, so two nodes that create a key at the same time both keep their record. New
objects use the key with the highest generation, and of two such keys the one with the higher id.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from garage_lite.core.model.rowkeys import Table, after_prefix, catalog_row, rest_of
from garage_lite.core.model.settings import Setting
lazy from garage_lite.core.disk.lsm.doctor import ExaminedStore

PREFIX: Final = "cluster-key."


class KeyRecord(NamedTuple):
    generation: int
    id: str
    created_ms: int
    used: bool = False
    """Whether objects may be encrypted with the key. It is set before the first one is."""
    saved: bool = False
    """Whether the key was put into a saved recovery kit or a finished backup."""

    def document(self) -> dict[str, Any]:
        return {name: value for name, value in self._asdict().items() if name != "id"}


def key_records(settings: Mapping[str, Any]) -> list[KeyRecord]:
    """Return the records among these settings. The last one is that of the current key."""
    return sorted(
        KeyRecord(
            each["generation"],
            name.removeprefix(PREFIX),
            each["created_ms"],
            each["used"],
            each["saved"],
        )
        for name, each in settings.items()
        if name.startswith(PREFIX) and each is not None
    )


def stored_records(store: ExaminedStore) -> list[KeyRecord]:
    """Return the records in a snapshot or a stopped node. This blocks. Raises StorageFailed."""
    prefix = catalog_row(Table.SETTING, PREFIX.encode())
    return key_records(
        {
            rest_of(key).decode(): Setting.decode(row).value.value
            for keys, rows in store.scan(prefix, after_prefix(prefix))
            for key, row in zip(keys, rows, strict=True)
        }
    )
