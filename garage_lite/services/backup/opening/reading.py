"""Reads a set of blobs from a backup of either format, in the order that costs least."""

from __future__ import annotations

from collections.abc import AsyncGenerator

from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.opening.format1 import unconverted_block
from garage_lite.services.backup.repository.blobs import Blob


async def needed_blobs(repository: Repository) -> AsyncGenerator[list[Blob]]:
    """Yield every needed blob once, in batches, even without a good copy. Raises BackupFailed."""

    async def from_file(name: bytes) -> Blob:
        return Blob(name, await unconverted_block(repository, name))

    async with repository.blobs.read_needed() as batches:
        async for batch in batches:
            yield [blob if blob.stored else await from_file(blob.name) for blob in batch]
    async for absent in repository.blobs.absent():
        for (name,) in absent:
            yield [await from_file(name)]
