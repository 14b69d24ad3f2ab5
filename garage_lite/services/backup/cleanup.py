"""Prunes a backup when that is due, and makes room on a destination that is short of space."""

from __future__ import annotations

import json
import logging
from typing import Final

from garage_lite.services.backup.generations import prune_repository
from garage_lite.services.backup.opening import Repository
from garage_lite.services.backup.repository.backend import DestinationFull
from garage_lite.services.backup.repository.blobs import Blobs, BlobWriter
from garage_lite.services.backup.repository.prune import reclaim
from garage_lite.services.backup.repository.prune_schedule import (
    ALWAYS_BLOBS_MAX,
    Estimate,
    Stored,
    after_pruning,
    after_run,
    is_due,
)

log = logging.getLogger(__name__)

_ESTIMATE: Final = "unused estimate"
STAGED_BLOBS: Final = """
    SELECT block FROM uses UNION ALL SELECT value FROM content WHERE size NOTNULL
    UNION ALL SELECT value FROM plain WHERE size NOTNULL"""
"""What the rows that a run has staged refer to."""


async def _stored(blobs: Blobs) -> Stored:
    query = blobs.scratch.query
    ((size, damaged),) = await query(
        "SELECT total(size), total((is_suspect OR kind IS NULL) * (1 + id % 1000003)) FROM packs"
    )
    ((count,),) = await query(
        "SELECT count(*) FROM (SELECT 1 FROM entries LIMIT ?)", ALWAYS_BLOBS_MAX + 1
    )
    return Stored(int(size), count, str(damaged or ""))


async def _save(blobs: Blobs, estimate: Estimate) -> None:
    await blobs.cache.put(_ESTIMATE, json.dumps(estimate).encode())


async def prune_if_due(repository: Repository, writer: BlobWriter) -> None:
    """Call this once a run's generation is durable. A lack of room for rewritten packs does not
    fail the run. Pruning that does not finish stays due."""
    blobs, clock = repository.blobs, repository.host.clock
    old = Estimate.load(json.loads(await blobs.cache.get(_ESTIMATE) or b"null"))
    stored = await _stored(blobs)
    estimate = after_run(old, repository.root, stored, writer.written_bytes)
    if not is_due(estimate, repository.root, stored, clock.now_ms()):
        await _save(blobs, estimate)
        return
    await _save(blobs, estimate._replace(pruned_ms=None))
    try:
        if await prune_repository(repository, writer):
            stored = await _stored(blobs)
            await _save(blobs, after_pruning(estimate, repository.root, stored, clock.now_ms()))
    except DestinationFull as error:
        log.warning("Some unused data stays in the backup: %s", error.message)


async def make_room(repository: Repository, writer: BlobWriter, lacking: int) -> int:
    """Remove what neither a generation nor the present run needs. Return the size of that.

    Call it after the run has staged its rows, if the destination lacks so many bytes. Whole files
    go first, and packs are rewritten only if that frees the rest. A friend's box counts removed
    files for 30 days, so ask for the free space again afterwards.
    """
    blobs = repository.blobs
    await writer.flush()
    await blobs.cache.put(_ESTIMATE, None)
    before = (await _stored(blobs)).size
    if await prune_repository(repository, writer, rewrite=False, keep=STAGED_BLOBS):
        try:
            await reclaim(writer, lacking - (before - (await _stored(blobs)).size))
        except DestinationFull:
            log.info("%s has no room to rewrite its packs", repository.location.address)
            await writer.aclose()
    return max(before - (await _stored(blobs)).size, 0)
