"""Reads missing blocks from a backup for the repair job (`core/workers/block/backup_repair.py`).

A block is named by its hash, so any copy in any generation is as good as the lost one.
"""

from __future__ import annotations

from contextlib import aclosing

from garage_lite.core.cluster.block.backups import Keep, Names
from garage_lite.core.ids import BlockHash
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.opening.reading import needed_blobs


async def read_blocks(host: Host, location: Location, names: Names, keep: Keep) -> None:
    """See `Reader`. Before a block counts as absent, the destination is listed."""
    async with open_repository(host, location, trust_cache=True) as repository:
        async for some in names:
            await repository.blobs.need(some)
        async with aclosing(needed_blobs(repository)) as batches:
            async for batch in batches:
                if good := [(BlockHash(blob.name), blob.stored) for blob in batch if blob.stored]:
                    await keep(good)
