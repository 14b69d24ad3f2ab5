"""The reader of a generation of the current format: a manifest, and chunks of rows in packs.

A run needs only the methods that mark and check, so the others import their modules when called.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Any

from garage_lite.core.text.message import said
from garage_lite.services.backup.contents import REFERRING_TABLES
from garage_lite.services.backup.host import import_in_thread
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.readers.damage import ABSENT_MAX, Damage, Meter, read_needed
from garage_lite.services.backup.readers.interface import Needs, StoreFiller
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.blobs import NEEDED_COPIES
from garage_lite.services.backup.repository.pack import PACKS
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.repository.scratch import open_scratch
from garage_lite.services.backup.repository.tables import Tables, read_manifest, read_tables
lazy from garage_lite.services.backup.readers.copied_rows import CopiedRows
lazy from garage_lite.services.backup.readers.new_store import NewStore
lazy from garage_lite.services.backup.readers.rebuilding import RebuiltStore
lazy from garage_lite.services.backup.readers.rows import GenerationRows
lazy from garage_lite.services.backup.readers.survey import Survey, survey


class Format2Reader:
    """See `GenerationReader`."""

    def __init__(self, repository: Repository, generation: Generation) -> None:
        self._repository, self._blobs = repository, repository.blobs
        self._generation = generation

    @property
    def is_all_in_packs(self) -> bool:
        """Its rows also name the blocks that the node had lost, or had not sent yet."""
        return not (self._generation.lost_blocks or self._generation.is_checkpoint)

    async def settings(self) -> dict[str, Any]:
        return (await read_manifest(self._blobs, self._generation.manifest)).settings

    async def reusable_tables(self) -> Tables:
        return await read_tables(self._blobs, self._generation.manifest)

    async def needs(self, *, use_cache: bool) -> AsyncIterator[Needs]:
        pieces = self._generation.manifest
        yield Needs([bytes.fromhex(piece) for piece in pieces])
        if use_cache:
            tables = await read_tables(self._blobs, pieces)
        else:
            tables = (await read_manifest(self._blobs, pieces)).tables
        for table, chunks in tables.items():
            blobs = [blob for each in chunks for blob in (each.base, each.changes) if blob]
            yield Needs(blobs, chunks if table in REFERRING_TABLES else ())

    async def check(self, damage: Damage, meter: Meter, *, read_packs: bool) -> None:
        blobs, generation = self._blobs, self._generation
        metadata = await self._metadata_blobs()
        damage.is_manifest_lost = bool(damage.metadata) and not metadata
        if read_packs:
            ((size,),) = await blobs.scratch.query(f"SELECT total(length) FROM ({NEEDED_COPIES})")
            meter.total_size = int(size)
            await read_needed(blobs, metadata, damage, meter)
        absent = 0
        async for rows in blobs.absent():
            lost = [blob for (blob,) in rows if blob in metadata]
            absent += len(rows) - len(lost)
            damage.absent = [*lost, *damage.absent, *(blob for (blob,) in rows)][:ABSENT_MAX]
            damage.is_manifest_lost |= any(blob.hex() in generation.manifest for blob in lost)
            if lost and not damage.metadata:
                damage.metadata += 1
                damage.name(said(t"a file in {PACKS}/ that held metadata is missing or damaged"))
        if absent > generation.lost_blocks and not generation.is_checkpoint:
            damage.blocks += absent - generation.lost_blocks
            damage.name(said(t"a file in {PACKS}/ that held blocks is missing or damaged"))

    async def _metadata_blobs(self) -> set[bytes]:
        """The set is empty if the manifest can't be read. `needs` reports that."""
        pieces = self._generation.manifest
        try:
            tables = (await read_tables(self._blobs, pieces)).values()
        except BackupDamaged:
            return set()
        chunks = {blob for chunks in tables for each in chunks for blob in each[1:] if blob}
        return chunks | set(map(bytes.fromhex, pieces))

    async def problems(self) -> list[str]:
        return self._generation.problems

    @contextlib.asynccontextmanager
    async def open_rows(self) -> AsyncIterator[GenerationRows]:
        await import_in_thread("readers.copied_rows")
        manifest = await read_manifest(self._blobs, self._generation.manifest)
        async with open_scratch() as scratch:
            rows = CopiedRows(scratch, self._blobs, manifest)
            await rows.load_catalog()
            yield rows

    async def survey(self) -> Survey:
        return await survey(self._blobs, self._generation)

    def store_filler(self, target: NewStore, found: Survey) -> StoreFiller:
        return RebuiltStore(self._repository, self._generation, target, found)
