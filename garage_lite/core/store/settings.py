"""The verb on the cluster's settings: change one. Reads are `Directory.setting`."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final

from garage_lite.core.cluster.table.coordinator import Tables
from garage_lite.core.crdt import Lww
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import SHARED_SETTING_BYTES_MAX, SHARED_SETTINGS_MAX
from garage_lite.core.model.rowkeys import Table, everywhere_row
from garage_lite.core.model.settings import Setting
from garage_lite.core.store.catalog.cache import Directory
from garage_lite.core.store.catalog.transactions import write_edit
from garage_lite.core.table.schema import Update, View

_NAME: Final = re.compile(r"[a-z0-9][a-z0-9._:-]{0,99}", re.ASCII)


class SharedSettings:
    """Settings that all nodes need, as what alerts are sent to; each a document under a name.
    Durable at a quorum when a change returns, and read by every node."""

    def __init__(self, tables: Tables, directory: Directory) -> None:
        self._tables = tables
        self._directory = directory

    def get(self, name: str) -> Any:
        """The document as this node knows it; None: there is none."""
        return self._directory.setting(name)

    def named(self, prefix: str) -> dict[str, Any]:
        """All documents whose names begin so."""
        return self._directory.settings(prefix)

    async def set(self, name: str, value: Any) -> None:
        """Put a document of dict, list, str, int, bool and None there; None removes it. Raises
        InvalidArgument, QuorumNotReached."""
        await self.change(name, lambda _: value)

    async def change(self, name: str, change: Callable[[Any], Any]) -> Any:
        """Put there what `change` makes of what is there (None: nothing), and return it. `change`
        may run more than once, changes nothing it is given, and may refuse by raising. Raises
        InvalidArgument, OperationAborted, QuorumNotReached."""
        if not _NAME.fullmatch(name):
            raise InvalidArgument(f"{name[:100]!r} is no name of a setting.")
        key = everywhere_row(Table.SETTING, name.encode())
        made: list[Any] = []

        def edit(view: View, stamp: int) -> list[Update]:
            row = view.get(key)
            before: Lww[Any] = Lww(0, None) if row is None else Setting.decode(row).value
            made[:] = [change(before.value)]
            encoded = Setting(before.set(made[0], stamp)).encode()
            if len(encoded) > SHARED_SETTING_BYTES_MAX:
                raise InvalidArgument(f"The setting {name} is too long.")
            if row is None and self._directory.settings_count >= SHARED_SETTINGS_MAX:
                raise InvalidArgument("There are too many settings.")
            return [Update(key, encoded)]

        await write_edit(self._tables, edit)
        return made[0]
