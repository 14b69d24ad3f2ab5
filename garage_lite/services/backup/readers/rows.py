"""The rows of one generation, as an export and a listing read them in either format."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Any, Protocol

from garage_lite.services.export.offline import Rows
lazy from garage_lite.services.backup.readers.salvage import LostRows
lazy from garage_lite.services.backup.repository.tables import Row


class GenerationRows(Rows, Protocol):
    """`get` and `scan` block, and are sure to find only the rows that have been loaded. Loading
    raises BackupFailed."""

    @property
    def settings(self) -> dict[str, Any]: ...

    @property
    def lost(self) -> Sequence[LostRows]:
        """The ranges that were needed so far, and could not be read. It grows with each load."""
        ...

    async def load(self, start: bytes, end: bytes) -> None:
        """Load the rows of one table from `start` up to `end`, and want their data."""
        ...

    async def add(self, rows: Sequence[Row]) -> None:
        """Load these rows of the generation, which the caller has already, and want their data."""
        ...

    async def want_only(self, batches: AsyncIterator[Sequence[Row]]) -> None:
        """Want the data of these versions, and of no others."""
        ...

    async def load_data(self) -> None:
        """Load the rows that lead to the wanted data."""
        ...

    async def first_object_row(self, position: bytes, end: bytes) -> Row | None:
        """Return the first object row at or after `position`, without loading it.

        The positions must not decrease. A row at or after `end` may be returned or left out.
        """
        ...

    def blob_of(self, key: bytes) -> bytes | None:
        """Return the blob with a row's value, if that is stored apart. It then reads as empty."""
        ...
