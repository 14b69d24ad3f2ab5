"""The reader of a generation of format 1, which version 0.1.0 wrote.

Such a generation has the files of a metadata store, and a list of its blocks. The conversion of
its folder moves the blocks into packs, but leaves the metadata in pieces (`opening/format1.py`).
This reader therefore serves the generation before, during and after the conversion.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from garage_lite.core.disk.lsm.recovery import remove_snapshot
from garage_lite.core.text.message import coded
from garage_lite.services.backup.host import InThread, import_in_thread, threads
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.opening.format1 import (
    extract_metadata,
    listed_blocks,
    parts_of,
    read_block,
    read_metadata,
)
from garage_lite.services.backup.readers.damage import Damage, Meter, read_needed
from garage_lite.services.backup.readers.interface import Needs, StoreFiller
from garage_lite.services.backup.repository.backend import BackupDamaged, BackupFailed
from garage_lite.services.backup.repository.root import Generation
lazy from garage_lite.core.disk.lsm.store import MetadataStore
lazy from garage_lite.core.disk.replica import Replica
lazy from garage_lite.services.backup.readers.extracted_rows import ExtractedRows
lazy from garage_lite.services.backup.readers.new_store import NewStore
lazy from garage_lite.services.backup.readers.rows import GenerationRows
lazy from garage_lite.services.backup.readers.survey import Survey
lazy from garage_lite.services.backup.sources.source import Metadata


class Format1Reader:
    """See `GenerationReader`."""

    is_all_in_packs = False

    def __init__(self, repository: Repository, generation: Generation) -> None:
        self._repository, self._generation = repository, generation

    async def settings(self) -> dict[str, Any]:
        return parts_of(self._generation).settings

    async def reusable_tables(self) -> None:
        return None

    async def needs(self, *, use_cache: bool) -> AsyncIterator[Needs]:
        """The pieces are no blobs, and the list leaves out the blocks that the node had lost."""
        for piece in parts_of(self._generation).block_list:
            try:
                found = Needs(await listed_blocks(self._repository, piece))
            except BackupDamaged as error:
                found = Needs(damage=error.message)
            yield found

    async def check(self, damage: Damage, meter: Meter, *, read_packs: bool) -> None:
        """No index covers the pieces, so they are always read."""
        repository = self._repository
        if read_packs:
            await read_needed(repository.blobs, (), damage, meter)
        for pieces in parts_of(self._generation).metadata.values():
            for piece in pieces:
                try:
                    meter.advance(0, len(await read_metadata(repository, piece)))
                except BackupDamaged as error:
                    damage.metadata += 1
                    damage.name(error.message)
        async for rows in repository.blobs.absent():
            for (block,) in rows:
                try:
                    meter.advance(1, (await read_block(repository, block)).size)
                except BackupDamaged as error:
                    damage.blocks += 1
                    damage.name(error.message)
        damage.is_manifest_lost = bool(damage.metadata)

    async def problems(self) -> list[str]:
        """The runs that recorded no history did not check their rows, so that is done now."""
        if self._generation.problems or self._generation.history:
            return self._generation.problems
        host = self._repository.host
        async with threads(1) as (run, stack):
            directory = await self._extract(run, stack)
            return await run(lambda: Metadata(host, directory, stack).unsound_objects())

    @contextlib.asynccontextmanager
    async def open_rows(self) -> AsyncIterator[GenerationRows]:
        await import_in_thread("readers.extracted_rows")
        files, settings = self._repository.host.files, await self.settings()
        async with threads(1) as (run, stack):
            directory = await self._extract(run, stack)

            def open_files() -> ExtractedRows:
                rows = ExtractedRows(files, directory, settings, run)
                return stack.enter_context(contextlib.closing(rows))

            yield await run(open_files)

    async def _extract(self, run: InThread, stack: contextlib.ExitStack) -> str:
        """Return a temporary directory with the store's files, which closing `stack` removes.

        The files are memory-mapped, so they can't be read from their pieces.
        """
        host = self._repository.host
        parent = host.temporary_directory()
        directory = f"{parent}/garage-lite-metadata-{host.entropy.token(8).hex()}"
        try:
            await run(host.files.make_directory, directory)
            stack.callback(remove_snapshot, host.files, directory)
            await extract_metadata(self._repository, self._generation, host.files, directory)
        except OSError as error:
            message = coded(
                "backup.format1_needs_space",
                t"This generation has backup format 1. Reading it needs a copy of its metadata in"
                t" {parent}, which failed: {error.strerror:message}. Set TMPDIR to another folder.",
                names="path reason",
            )
            raise BackupFailed(message) from error
        return directory

    async def survey(self) -> Survey:
        """Only reading a piece shows whether it is there and intact."""
        return Survey(is_conclusive=False)

    def store_filler(self, target: NewStore, found: Survey) -> StoreFiller:
        return _CopiedStore(self._repository, self._generation, target)


class _CopiedStore:
    """See `StoreFiller`. The copied files have all rows, and the position of the node's store."""

    def __init__(self, repository: Repository, generation: Generation, target: NewStore) -> None:
        self._repository, self._generation, self._target = repository, generation, target

    async def write_files(self) -> None:
        files, directory = self._repository.host.files, self._target.directory
        await extract_metadata(self._repository, self._generation, files, directory)

    async def write_rows(self, store: MetadataStore, replica: Replica) -> None:
        pass

    async def complete_rows(
        self, store: MetadataStore, replica: Replica, keep: Callable[[], Awaitable[None]]
    ) -> None:
        """The store is never kept, because the next attempt writes its files again."""
        blobs = self._repository.blobs
        await blobs.need_nothing()
        for piece in parts_of(self._generation).block_list:
            await blobs.need(await listed_blocks(self._repository, piece))
        self._target.counts.missing_blocks += self._generation.lost_blocks  # The list omits them.

    async def set_position(self, new_id: bytes) -> None:
        pass
