"""Keeps each metadata blob in two packs, because many objects depend on it.

The job's table `needed_twice` has the manifests, bases and changes of the generations.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.blobs import Blobs, BlobWriter, read_ahead
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.backup.repository.root import Generation, Root
from garage_lite.services.backup.repository.tables import read_tables

NEEDED_TWICE: Final = "CREATE TABLE IF NOT EXISTS needed_twice (blob PRIMARY KEY) WITHOUT ROWID"
_WITH_FEWER_COPIES: Final = """
    SELECT blob FROM needed_twice LEFT JOIN (
        SELECT blob, count(*) AS copies, min(pack) AS first, offset
        FROM needed_twice CROSS JOIN blobs USING (blob) GROUP BY blob) USING (blob)
    WHERE coalesce(copies, 0) < ? ORDER BY first, offset"""
"""They are in the order of their first copies, so that both packs become unused together."""
_WITH_ONE_COPY: Final = """
    SELECT 1 FROM needed_twice n WHERE (SELECT count(*) FROM blobs WHERE blob = n.blob) = 1
    LIMIT 1"""
_PACKS_WITH: Final = "SELECT name FROM blobs JOIN packs ON id = pack WHERE blob = ?"


async def need_twice(blobs: Blobs, generations: Iterable[Generation]) -> None:
    """Make `needed_twice` hold the metadata of these generations, as far as it can be read."""
    await blobs.scratch.query(NEEDED_TWICE)
    await blobs.scratch.query("DELETE FROM needed_twice")
    previous = set[bytes]()
    for pieces in dict.fromkeys(tuple(each.manifest) for each in generations if each.manifest):
        names = set(map(bytes.fromhex, pieces))
        with contextlib.suppress(BackupDamaged):  # Marking and verification report it.
            for chunks in (await read_tables(blobs, pieces)).values():
                names.update(blob for each in chunks for blob in (each.base, each.changes) if blob)
        rows = [(name,) for name in sorted(names - previous)]
        await blobs.scratch.for_each("INSERT OR IGNORE INTO needed_twice VALUES (?)", rows)
        previous = names


async def any_copy(blobs: Blobs, blob: bytes) -> StoredBlock | None:
    """Return a metadata blob from the cache or from any pack."""
    return await blobs.cached_metadata(blob) or (await blobs.find_in_index(blob)).stored


async def store_twice(writer: BlobWriter, generations: Iterable[Generation]) -> None:
    """Flush, and make each metadata blob of these generations durable in two packs.

    That includes what was stored only once, and what has lost a copy. A blob that can't be
    read from anywhere is recorded as damaged.
    """
    blobs = writer.blobs

    async def read(blob: bytes) -> tuple[bytes, StoredBlock | None]:
        return blob, writer.uncached.get(blob) or await any_copy(blobs, blob)

    await writer.flush()
    await need_twice(blobs, generations)
    for copies in (1, 2):
        async for rows in blobs.scratch.batches(_WITH_FEWER_COPIES, copies):
            async with read_ahead(read, [blob for (blob,) in rows]) as found:
                async for blob, stored in found:
                    if stored is not None:
                        await writer.add(Kind.METADATA, blob, stored)
                    else:
                        for (name,) in await blobs.scratch.query(_PACKS_WITH, blob):
                            await blobs.forget(name, [blob])
        await writer.flush()
    writer.uncached.clear()


async def has_lost_a_copy(blobs: Blobs, root: Root) -> bool:
    """Return whether metadata that was stored twice is now in only one pack."""
    if root.metadata_copies < 2:
        return False
    await need_twice(blobs, root.generations)
    if not await blobs.scratch.query(_WITH_ONE_COPY):
        return False
    await blobs.confirm_index()
    return bool(await blobs.scratch.query(_WITH_ONE_COPY))
