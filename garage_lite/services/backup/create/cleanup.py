"""Prunes a backup when that is due, and makes room on a destination that is short of space."""

from __future__ import annotations

import json
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final

from garage_lite.core.text.message import joined, said
from garage_lite.services.backup.create.staging import USED_BLOCKS
from garage_lite.services.backup.errors import BackupInUse
from garage_lite.services.backup.generations import drop_generations, prune_repository
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.repository.backend import BackupFailed, DestinationFull
from garage_lite.services.backup.repository.blobs import Blobs, BlobWriter
from garage_lite.services.backup.repository.pack import TARGET_BYTES, Kind
from garage_lite.services.backup.repository.prune import reclaim
from garage_lite.services.backup.repository.prune_schedule import (
    ALWAYS_BLOBS_MAX,
    Estimate,
    Stored,
    after_pruning,
    after_run,
    is_due,
)
from garage_lite.units import format_size

log = logging.getLogger(__name__)

_DAY_MS: Final = 86_400_000
_ESTIMATE: Final = "unused estimate"
_REMOVED: Final = "last removal"
_TRIED: Final = "room made"
_EMPTIED: Final = "failed run removed"
"""The names of cached values. The last two save repeated attempts from marking again."""
STAGED_BLOBS: Final = """
    SELECT block FROM uses UNION ALL SELECT value FROM content WHERE size NOTNULL
    UNION ALL SELECT value FROM plain WHERE size NOTNULL"""
"""What the rows that a run has staged refer to."""
_UNSENT_BYTES: Final = f"""SELECT total(size) FROM ({USED_BLOCKS})
    WHERE NOT EXISTS (SELECT 1 FROM blobs WHERE blob = block)"""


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
    go first, and packs are rewritten only if that frees the rest. A checkpoint loses the data that
    was deleted or left out since. Removed files may go on counting, so ask for the free space again
    afterwards.
    """
    blobs, now_ms = repository.blobs, repository.host.clock.now_ms()
    await writer.flush()
    if await blobs.cache.get(_TRIED) == await _situation(repository, now_ms):
        return 0
    await blobs.cache.put(_ESTIMATE, None)
    before, lacking = (await _stored(blobs)).size, lacking - await _held_bytes(repository)
    try:
        if await prune_repository(repository, writer, rewrite=False, keep=STAGED_BLOBS):
            await reclaim(writer, lacking - before + (await _stored(blobs)).size)
    except DestinationFull as error:
        log.warning("Some unused data stays in the backup: %s", error.message)
        await writer.aclose()
    if removed := max(before - (await _stored(blobs)).size, 0):
        await blobs.cache.put(_REMOVED, json.dumps([now_ms, removed]).encode())
    await blobs.cache.put(_TRIED, await _situation(repository, now_ms))
    return removed


async def _situation(repository: Repository, now_ms: int) -> bytes:
    """While this stays the same, the hourly attempts of a run find nothing more to remove."""
    blobs = repository.blobs
    staged = await blobs.scratch.query("SELECT count(*), total(size), total(clock) FROM uses")
    return _state(repository, (await _stored(blobs)).size, staged, now_ms // _DAY_MS)


def _state(repository: Repository, *more: object) -> bytes:
    return json.dumps([repository.root.sequence, *more]).encode()


async def _held_bytes(repository: Repository) -> int:
    """Return the size of the removed and replaced files that still count."""
    if repository.vault is None:
        return 0
    used = await repository.vault.used_bytes()
    return max(used - (await _stored(repository.blobs)).size, 0)


async def with_room[T](
    repository: Repository, writer: BlobWriter, run: Callable[[], Awaitable[T]]
) -> T:
    """Do a run's work. If the destination is full, make room and repeat it if that may help.

    After a failure, a folder gets back the space that the run took. An off-site destination keeps
    what was sent for as long as runs need it, because sending it again could take weeks. Raises
    DestinationFull with a message that says what became of the space.
    """
    may_repeat = repository.vault is None
    while True:
        try:
            return await run()
        except DestinationFull as full:
            await writer.settle()
            await writer.aclose()
            try:
                outcome = await _after_failure(repository, writer, full.lacking_bytes, may_repeat)
            except BackupInUse:
                raise
            except BackupFailed as error:
                log.warning("The files of the failed run stay in the backup: %s", error.message)
                outcome = ""
            if outcome is not None:
                raise DestinationFull(joined([full.message, outcome])) from full
        may_repeat = False


async def _after_failure(
    repository: Repository, writer: BlobWriter, lacking: int | None, may_repeat: bool
) -> str | None:
    """Return what to tell the owner, or None to repeat the run."""
    query, removed = repository.blobs.scratch.query, 0
    if repository.is_root_unsure:
        return ""
    if await query("SELECT 1 FROM sqlite_master WHERE name = 'uses'"):
        if lacking is None:
            ((unsent,),) = await query(_UNSENT_BYTES)
            lacking = max(int(unsent) - (await repository.free_bytes() or 0), 1)
        removed = await make_room(repository, writer, lacking)
        if may_repeat and removed >= min(lacking, TARGET_BYTES[Kind.DATA]):
            return None
    if repository.vault is not None:
        return await _coming_back(repository, lacking or 0)
    if repository.folder is not None:
        removed += await _remove_failed_run(repository, writer)
    return said(t"{format_size(removed)} that no generation needs were removed.") if removed else ""


async def _remove_failed_run(repository: Repository, writer: BlobWriter) -> int:
    blobs, root = repository.blobs, repository.root
    before = (await _stored(blobs)).size
    if (others := tuple(g for g in root.generations if not g.is_checkpoint)) != root.generations:
        await drop_generations(repository, replace(root, generations=others))
    if await blobs.cache.get(_EMPTIED) == _state(repository, before):
        return 0
    await blobs.cache.put(_ESTIMATE, None)
    if not await prune_repository(repository, writer, rewrite=False):
        return 0
    after = (await _stored(blobs)).size
    await blobs.cache.put(_EMPTIED, _state(repository, after))
    return before - after


async def _coming_back(repository: Repository, lacking: int) -> str:
    """Say how much space the removed files give back, and when."""
    assert repository.vault is not None
    held, days = await _held_bytes(repository), repository.vault.keep_days + 1
    at_ms, removed = json.loads(await repository.blobs.cache.get(_REMOVED) or b"[0, 0]")
    left = days - (repository.host.clock.now_ms() - at_ms) // _DAY_MS
    if lacking <= removed <= held and 1 < left <= days:
        size = format_size(removed)
        return said(t"{size} of removed files come back in about {left} days.") if removed else ""
    size = format_size(held)
    if held < lacking:
        return said(
            t"Only {size} of removed files come back within about {days} days, and about"
            t" {format_size(lacking)} are lacking."
        )
    return said(t"{size} of removed files come back within about {days} days.") if held else ""
