"""Adds a generation to a backup. The same code runs in the command and in the node.

A run makes all new packs durable, then replaces the root, and only then removes what no generation
needs. The packs of an interrupted run are found again by the next one.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from garage_lite.core.health.backups import GoodBackup, Progress
from garage_lite.services.backup.contents import TABLES
from garage_lite.services.backup.copying import Copy
from garage_lite.services.backup.copying import Report as Report
from garage_lite.services.backup.format1 import convert
from garage_lite.services.backup.generations import prune_repository
from garage_lite.services.backup.history import ADVICE, Saved
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening import Repository, claim_repository
from garage_lite.services.backup.repository.backend import (
    BackupDamaged,
    BackupFailed,
    DestinationFull,
)
from garage_lite.services.backup.repository.blobs import BlobWriter
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.repository.root import Generation, Root, Summary
from garage_lite.services.backup.repository.tables import (
    Chunk,
    Manifest,
    read_manifest,
    write_manifest,
    write_table,
)
from garage_lite.services.backup.source import BackupSource
from garage_lite.services.backup.staging import Staging

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Created:
    root: Root
    copied_blocks: int
    copied_bytes: int

    @property
    def generation(self) -> Generation:
        return self.root.generations[0]


async def create(
    host: Host,
    source: BackupSource,
    location: Location,
    report: Report,
    *,
    force: bool = False,
    check_all: bool = False,
    retention: Retention | None = None,
    may_create: bool = True,
) -> Created:
    """Add a generation to the backup at `location`, and return once it is durable.

    `check_all` reads all that the backup already has and replaces what is damaged, as a run does
    after a verification has found damage. `retention` replaces the backup's policy. See
    `claim_repository` for `force` and `may_create`. The result may be incomplete; see
    `Generation.problems`. Raises GarageLiteError, and every generation that the policy keeps is
    then still whole.
    """
    claimant, address = source.claimant, location.address
    async with (
        claim_repository(host, location, claimant, force=force, create=may_create) as repository,
        contextlib.aclosing(BlobWriter(repository.blobs, host.entropy.token)) as writer,
    ):
        await _compare(source, address, repository.root)
        report(Progress("snapshot"))
        await source.begin(address, repository.mount or None)
        try:
            await convert(repository, writer)
            await _check(repository, report, check_all)
            generation, copied_blocks = await _write_generation(source, repository, writer, report)
            old = repository.root
            generations = (generation, *old.generations)
            root = replace(old, retention=retention or old.retention, generations=generations)
            await repository.commit(root.retained())
        except DestinationFull:
            if location.is_folder:
                await _free_added_packs(repository, writer)
            raise
        copied_bytes, summary, seen = writer.written_bytes, generation.summary, repository.seen
        await source.committed(address, seen)
        await repository.set_damage_found(False)
        report(Progress("cleanup", size=copied_bytes))
        await _prune(repository, writer)
        if repository.seen != seen:
            await source.committed(address, repository.seen)
    if generation.is_complete:
        await source.succeeded(
            GoodBackup(summary.made_ms, address, summary.objects, generation.size)
        )
    return Created(repository.root, copied_blocks, copied_bytes)


async def _compare(source: BackupSource, address: str, root: Root) -> None:
    """Have a node that is behind the backup record a loss, so that this run is incomplete and
    keeps the complete generations. An incomplete one might be dropped, so the run is refused."""
    claimant = source.claimant
    for newest in root.generations[:1]:
        if claimant.members and (newest.members or root.owner != claimant.owner):
            return  # The state of one member says nothing about the state of the cluster.
        if await source.compare(address, Saved.of(newest)) and not newest.is_complete:
            raise BackupFailed(
                f"{address} holds a newer backup than the state that this node was restored to. It"
                f" is incomplete, and was left unchanged. {ADVICE}."
            )


async def _check(repository: Repository, report: Report, check_all: bool) -> None:
    """Forget the damaged blobs, so that they are copied again."""
    done = size = 0

    def advance(blobs: int, length: int) -> None:
        nonlocal done, size
        done, size = done + blobs, size + length
        report(Progress("verify", done, 0, size))

    await repository.blobs.check(advance, everything=check_all or await repository.damage_found())


async def _write_generation(
    source: BackupSource, repository: Repository, writer: BlobWriter, report: Report
) -> tuple[Generation, int]:
    """Store all that a new generation needs. Return it, and the number of copied blocks."""
    blobs = repository.blobs
    staging = await blobs.scratch.run(Staging, blobs.scratch.db, blobs.has)
    copy = Copy(source, writer, staging, report)
    totals = await copy.everything()
    origin = await source.origin()
    previous = await _previous_tables(repository)
    tables: dict[int, list[Chunk]] = {}
    for table in TABLES:
        if chunks := await write_table(writer, copy.kept_rows(table), previous.get(table, ())):
            tables[table] = chunks
    manifest = await write_manifest(writer, Manifest(origin.settings, tables))
    await writer.write_index()
    summary = Summary(
        origin.made_ms,
        origin.hostname,
        origin.version,
        len(staging.buckets),
        staging.objects,
        staging.object_bytes,
        totals.blocks,
        origin.run,
    )
    generation = Generation(
        summary,
        manifest,
        await blobs.scratch.run(staging.kept_bytes),
        totals.block_bytes,
        totals.lost_blocks,
        [*origin.problems, *totals.problems],
        list(source.claimant.members),
        origin.history,
    )
    return generation, copy.copied_blocks


async def _previous_tables(repository: Repository) -> Mapping[int, Sequence[Chunk]]:
    for generation in repository.root.generations:
        if generation.format1 is None:
            try:
                return (await read_manifest(repository.blobs, generation.manifest)).tables
            except BackupDamaged as error:
                log.warning("An earlier generation is damaged: %s", error.message)
    return {}


async def _prune(repository: Repository, writer: BlobWriter) -> None:
    """The generation is durable, so a lack of room for rewritten packs does not fail the run."""
    try:
        await prune_repository(repository, writer)
    except DestinationFull as error:
        log.warning("Some unused data stays in the backup: %s", error.message)


async def _free_added_packs(repository: Repository, writer: BlobWriter) -> None:
    """Otherwise they would keep the disk full, even after their objects have been deleted."""
    try:
        await prune_repository(repository, writer, rewrite=False)
    except BackupFailed as error:
        log.warning("The files of the failed run stay in the backup: %s", error.message)
