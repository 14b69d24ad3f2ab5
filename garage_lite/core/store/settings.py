"""Changes to cluster-wide settings. Reads are served by `CatalogCache.setting`."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.crdt import Lww
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import SHARED_SETTING_BYTES_MAX, SHARED_SETTINGS_MAX
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.model.settings import Setting
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.catalog.transactions import write_edit
from garage_lite.core.table.schema import Update, View
from garage_lite.core.text.message import said

_NAME: Final = re.compile(r"[a-z0-9][a-z0-9._:-]{0,99}", re.ASCII)


class SharedSettings:
    """Named documents that all nodes need, such as alert destinations.

    A change is durable on a quorum when it returns, and visible on every node.
    """

    def __init__(self, tables: TableCoordinator, catalog: CatalogCache) -> None:
        self._tables = tables
        self._catalog = catalog

    def get(self, name: str) -> Any:
        """Return this node's copy of the document, or None if it is not set."""
        return self._catalog.setting(name)

    def with_prefix(self, prefix: str) -> dict[str, Any]:
        """Return all documents whose names start with `prefix`."""
        return self._catalog.settings(prefix)

    async def set(self, name: str, value: Any) -> None:
        """Store a document made of dict, list, str, int, bool and None values. None removes the
        setting.

        Raises InvalidArgument or QuorumNotReached.
        """
        await self.change(name, lambda _: value)

    async def change(self, name: str, change: Callable[[Any], Any]) -> Any:
        """Replace the document with `change(current)` and return the new value.

        `current` is None if the setting does not exist. `change` may run more than once, must not
        mutate its argument, and may reject the update by raising. Raises InvalidArgument,
        OperationAborted or QuorumNotReached.
        """
        if not _NAME.fullmatch(name):
            raise InvalidArgument(f"{name[:100]!r} is not a valid setting name.")
        key = catalog_row(Table.SETTING, name.encode())
        made: list[Any] = []

        def edit(view: View, stamp: int) -> list[Update]:
            row = view.get(key)
            before: Lww[Any] = Lww(0, None) if row is None else Setting.decode(row).value
            made[:] = [change(before.value)]
            encoded = Setting(before.set(made[0], stamp)).encode()
            if len(encoded) > SHARED_SETTING_BYTES_MAX:
                raise InvalidArgument(said(t"The setting {name} is too long."))
            if row is None and self._catalog.settings_count >= SHARED_SETTINGS_MAX:
                raise InvalidArgument("There are too many settings.")
            return [Update(key, encoded)]

        await write_edit(self._tables, edit)
        return made[0]
