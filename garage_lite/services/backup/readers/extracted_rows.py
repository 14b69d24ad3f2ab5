"""The rows of a generation of format 1, in a temporary copy of its metadata store."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Any

from garage_lite.core.disk.lsm.salvage import ReadableRows
from garage_lite.core.ports import Files
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.services.backup.host import InThread
from garage_lite.services.backup.repository.tables import Row
lazy from garage_lite.services.backup.readers.salvage import LostRows


class ExtractedRows(ReadableRows):
    """See `GenerationRows`. The copy has every row with its value, so nothing is left to load."""

    lost: Sequence[LostRows] = ()
    """A generation with a damaged piece can't be extracted at all."""

    def __init__(
        self, files: Files, directory: str, settings: dict[str, Any], run: InThread
    ) -> None:
        """This blocks. Raises DataDirError and StorageFailed."""
        super().__init__(files, directory, SUFFIX_BYTES)
        self.settings, self._run = settings, run

    async def load(self, start: bytes, end: bytes) -> None:
        pass

    async def add(self, rows: Sequence[Row]) -> None:
        pass

    async def want_only(self, batches: AsyncIterator[Sequence[Row]]) -> None:
        pass

    async def load_data(self) -> None:
        pass

    async def first_object_row(self, position: bytes, end: bytes) -> Row | None:
        def first() -> Row | None:
            batches = self.scan(position, end)
            return next(((keys[0], values[0]) for keys, values in batches if keys), None)

        return await self._run(first)

    def blob_of(self, key: bytes) -> None:
        return None
