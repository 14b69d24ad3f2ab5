"""What the backup service needs of one generation. Each backup format implements all of it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, NamedTuple, Protocol

from garage_lite.services.backup.repository.tables import Chunk, Tables
lazy from garage_lite.core.disk.lsm.store import MetadataStore
lazy from garage_lite.core.disk.replica import Replica
lazy from garage_lite.services.backup.readers.damage import Damage, Meter
lazy from garage_lite.services.backup.readers.new_store import NewStore
lazy from garage_lite.services.backup.readers.rows import GenerationRows
lazy from garage_lite.services.backup.readers.survey import Survey


class Needs(NamedTuple):
    """A part of what a generation needs."""

    blobs: Sequence[bytes] = ()
    chunks: Sequence[Chunk] = ()
    """It also needs each blob that the rows of these chunks name."""
    damage: str | None = None
    """Why this part is unknown, if it can't be read."""


class GenerationReader(Protocol):
    """Every method may raise BackupFailed."""

    @property
    def is_all_in_packs(self) -> bool:
        """Whether the generation is intact exactly if the packs have every blob that it needs."""
        ...

    async def settings(self) -> dict[str, Any]:
        """Return what `settings.collect` returned for the generation. Raises BackupDamaged."""
        ...

    async def reusable_tables(self) -> Tables | None:
        """Return the chunks on which a new generation can build, or None if it can't build on this
        one. Raises BackupDamaged."""
        ...

    def needs(self, *, use_cache: bool) -> AsyncIterator[Needs]:
        """Yield the blobs that the generation needs. Raises BackupDamaged if it can't go on.

        With `use_cache`, a manifest that the destination has lost may go unnoticed.
        """
        ...

    async def check(self, damage: Damage, meter: Meter, *, read_packs: bool) -> None:
        """Add what the generation lacks to `damage`, which has the damage that `needs` has found.

        The table `needed` must hold its blobs. Without `read_packs`, the index is trusted.
        """
        ...

    async def problems(self) -> list[str]:
        """Return what the generation lacked when it was made. Its metadata must be intact."""
        ...

    def open_rows(self) -> AbstractAsyncContextManager[GenerationRows]:
        """Provide at least the buckets and their aliases. Raises GarageLiteError."""
        ...

    async def survey(self) -> Survey:
        """Find out what a restore would lack, without reading data. Raises BackupDamaged."""
        ...

    def store_filler(self, target: NewStore, found: Survey) -> StoreFiller: ...


class StoreFiller(Protocol):
    """Brings a generation's rows into a new store. A restore calls the methods in this order, and
    each raises GarageLiteError or OSError."""

    async def write_files(self) -> None:
        """Write the files with which the store begins, before it is first opened."""
        ...

    async def write_rows(self, store: MetadataStore, replica: Replica) -> None:
        """On return, the store has the catalog and the node's own state."""
        ...

    async def complete_rows(
        self, store: MetadataStore, replica: Replica, keep: Callable[[], Awaitable[None]]
    ) -> None:
        """Write the remaining rows, and leave the blocks to restore in the table `needed`.

        After a call of `keep`, an interrupted restore continues with this store.
        """
        ...

    async def set_position(self, new_id: bytes) -> None:
        """Give the closed store the id and the sequence number that the node's store had.

        `new_id` is the id that it has now.
        """
        ...
