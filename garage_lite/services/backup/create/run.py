"""Adds a generation to a backup. The same code runs in the command and in the node.

A run makes all new packs durable, lists the destination again, then replaces the root, and only
then removes what no generation needs. The next run finds the packs of an interrupted one.

A long first backup begins with a checkpoint: an incomplete generation that has all rows, and lacks
the blocks that are still to be sent. Each block can therefore be restored as soon as it has
arrived. The next generation replaces it.
"""

from __future__ import annotations

import contextlib
import logging
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from garage_lite.core.health.backups import GoodBackup, Progress
from garage_lite.core.health.disks import DiskEvent
from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.limits import MIB
from garage_lite.core.text.message import said
from garage_lite.services.backup.check.repair import Repair, VerifyLater
from garage_lite.services.backup.create.changes import (
    Changes,
    StageEverything,
    Totals,
    changes_since_newest,
    note_whole,
)
from garage_lite.services.backup.create.cleanup import prune_if_due, with_room
from garage_lite.services.backup.create.copying import Copy
from garage_lite.services.backup.create.copying import Report as Report
from garage_lite.services.backup.create.staging import Staging
from garage_lite.services.backup.generations import commit_generations, reader_of
from garage_lite.services.backup.history import ADVICE, Saved
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.left_out import BucketChanges, in_history, last_choice, left_out_of
from garage_lite.services.backup.location import FRIEND, Location
from garage_lite.services.backup.opening.connect import Repository, claim_repository
from garage_lite.services.backup.opening.format1 import convert
from garage_lite.services.backup.opening.lost_roots import with_root
from garage_lite.services.backup.opening.roots import is_inherited
from garage_lite.services.backup.repository.backend import (
    BackupDamaged,
    BackupFailed,
    DestinationFull,
    FilesLost,
)
from garage_lite.services.backup.repository.blobs import BlobWriter
from garage_lite.services.backup.repository.pack import TARGET_BYTES, Kind
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.repository.root import (
    CHECKPOINT,
    DURING_REPAIR,
    Generation,
    Root,
    Summary,
)
from garage_lite.services.backup.repository.scratch import Scratch
from garage_lite.services.backup.repository.tables import Manifest, Tables, write_manifest
from garage_lite.services.backup.sources.source import BackupSource, stored_size_in
from garage_lite.units import format_size

log = logging.getLogger(__name__)

UNFINISHED: Final = "The first backup has not finished, and has only the data that was sent so far"
_ATTEMPTS: Final = 3
_CHECKPOINT_PACKS: Final = 2
"""A first backup of fewer packs has no checkpoint."""
SAMPLE_BLOCKS: Final = 128
_FULL_BYTES: Final = 8 * MIB
"""A disk with less free space is shown as full, and gets a run as soon as some is freed."""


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
    buckets: BucketChanges = BucketChanges(),  # noqa: B008
    verify_later: VerifyLater | None = None,
) -> Created:
    """Add a generation to the backup at `location`, and return once it is durable.

    `check_all` reads all that the backup already has and replaces what is damaged. See `Repair`
    for `verify_later`. `retention` replaces the backup's policy. `buckets`
    changes which are left out; see `BackupSource.left_out`. See
    `claim_repository` for `force` and `may_create`. The result may be incomplete; see
    `Generation.problems`. Raises GarageLiteError, and every generation that the policy keeps is
    then still whole.
    """
    claimant, address = source.claimant, location.address
    if any(buckets):  # A wrong name must change nothing.
        await source.left_out(address, (), buckets)
    async with (
        claim_repository(host, location, claimant, force=force, create=may_create) as repository,
        contextlib.aclosing(BlobWriter(repository.blobs, host.entropy.token)) as writer,
    ):
        left_out = await source.left_out(address, last_choice(repository.root), buckets)
        await _compare(source, address, repository.root)
        report(Progress("snapshot"))
        await source.begin(address, repository.mount or None)
        repair = Repair(repository, report, verify_later)
        run = _Run(source, repository, writer, report, left_out, retention)

        async def attempt() -> Generation:
            await convert(repository, writer)
            await repair.find_damage(check_all=check_all)
            return await run.add_generation(repair)

        generation = await with_room(repository, writer, attempt)
        copied_bytes, summary, seen = writer.written_bytes, generation.summary, repository.seen
        await source.committed(address, seen)
        await repair.committed()
        report(Progress("cleanup", size=copied_bytes))
        await prune_if_due(repository, writer)
        if repository.seen != seen:
            await source.committed(address, repository.seen)
        if writer.written_bytes != copied_bytes:  # The generation may depend on rewritten packs.
            blobs = repository.blobs
            await writer.settle()
            await blobs.require_no_loss(await blobs.scratch.run(blobs.index.losses))
    if generation.is_complete:
        good = GoodBackup(summary.made_ms, address, summary.objects, generation.size)
        await source.succeeded(good._replace(left_out=tuple(left_out_of(generation))))
    return Created(repository.root, run.copied_blocks, copied_bytes)


async def _compare(source: BackupSource, address: str, root: Root) -> None:
    """Have a node that is behind the backup record a loss, so that this run is incomplete and
    keeps the complete generations. An incomplete one might be dropped, so the run is refused."""
    claimant = source.claimant
    for newest in root.generations[:1]:
        saved = Saved.of(newest)
        if is_inherited(root, claimant):
            saved = saved._replace(run=0, sequence=0)  # They are another node's numbers.
        elif claimant.members and (newest.members or root.owner != claimant.owner):
            return  # The state of one member says nothing about the state of the cluster.
        if await source.compare(address, saved) and not newest.is_complete:
            raise BackupFailed(
                said(
                    t"{address} holds a newer backup than the state that this node was restored"
                    t" to. It is incomplete, and was left unchanged. {ADVICE:message}."
                )
            )


@dataclass(slots=True)
class _Run:
    source: BackupSource
    repository: Repository
    writer: BlobWriter
    report: Report
    left_out: Mapping[bytes, str]
    retention: Retention | None
    copied_blocks: int = 0

    async def add_generation(self, repair: Repair) -> Generation:
        """Store all that a new generation needs, and commit it. Send again what the destination
        loses meanwhile."""
        blobs = self.repository.blobs
        for _ in range(_ATTEMPTS):
            await repair.read_suspects()
            losses = await blobs.scratch.run(blobs.index.losses)
            with contextlib.suppress(FilesLost):
                generation = await self._write_changes(losses) or await self._write(None)
                await self._commit(generation)
                if generation.is_complete:
                    await note_whole(blobs, generation, losses)
                return generation
        raise FilesLost(self.repository.location.address)

    async def _write_changes(self, losses: int) -> Generation | None:
        try:
            changes = await changes_since_newest(self.repository, losses)
            return None if changes is None else await self._write(changes)
        except (BackupDamaged, StageEverything) as error:
            log.info("The backup can't build on its newest generation: %s", error.message)
            return None

    def _root_with(self, generation: Generation) -> Root:
        old = self.repository.root
        generations = (generation, *(each for each in old.generations if not each.is_checkpoint))
        root = replace(old, retention=self.retention or old.retention, generations=generations)
        claimant = self.source.claimant
        return replace(root, owner=claimant.owner).retained(claimant.is_repairing, claimant.holds)

    async def _commit(self, generation: Generation) -> None:
        await commit_generations(self.repository, self.writer, self._root_with(generation))

    async def _write(self, changes: Changes | None) -> Generation:
        source, repository, blobs = self.source, self.repository, self.repository.blobs
        await self.writer.flush()
        left_out = [BucketId(each) for each in self.left_out]
        staging = await blobs.scratch.run(Staging, blobs.scratch.db, blobs.has, left_out)
        copy = Copy(source, self.writer, staging, self.report, changes)
        await copy.stage()
        # Up to here, little or nothing has been sent. This much follows, before compression:
        wanted_bytes = copy.wanted_bytes + staging.lacking_bytes
        await require_space(source, repository, copy.wanted_bytes)
        tables = None
        is_first = all(each.is_checkpoint for each in repository.root.generations)
        if is_first:
            await copy.count_earlier_blocks()
        if is_first and wanted_bytes >= _CHECKPOINT_PACKS * TARGET_BYTES[Kind.DATA]:
            tables = await copy.write_tables(await _previous_tables(repository))
            await self._commit(await self._checkpoint(copy, staging, tables))
            await source.committed(repository.location.address, repository.seen)
        try:
            await copy.copy_blocks()
        finally:
            self.copied_blocks += copy.copied_blocks
        totals, lost = await copy.totals()
        if tables is None or source.claimant.members:
            tables = await copy.write_tables(await _previous_tables(repository))
        return await self._generation(staging, tables, totals, lost, await copy.problems(lost))

    async def _checkpoint(self, copy: Copy, staging: Staging, tables: Tables) -> Generation:
        totals, unsent = await copy.totals()
        totals = totals._replace(block_bytes=totals.block_bytes + copy.wanted_bytes)
        return await self._generation(staging, tables, totals, unsent, [], is_checkpoint=True)

    async def _generation(
        self,
        staging: Staging,
        tables: Tables,
        totals: Totals,
        lost: int,
        problems: list[str],
        *,
        is_checkpoint: bool = False,
    ) -> Generation:
        """Write the manifest."""
        origin = await self.source.origin()
        summary = Summary(
            origin.made_ms,
            origin.hostname,
            origin.version,
            len(staging.buckets),
            totals.objects,
            totals.object_bytes,
            totals.blocks,
            origin.run,
        )
        left_out = {b: name for b, name in self.left_out.items() if b in staging.buckets}
        repair = {DURING_REPAIR: True} if self.source.claimant.is_repairing else {}
        generation = Generation(
            summary,
            [],
            totals.metadata_bytes,
            totals.block_bytes,
            lost,
            [*origin.problems, *problems],
            list(self.source.claimant.members),
            origin.history | in_history(left_out) | repair,
        )
        if is_checkpoint:
            problems, history = [UNFINISHED, *generation.problems], generation.history
            generation = replace(
                generation, problems=problems, history=history | {CHECKPOINT: True}
            )
        settings = origin.settings
        if self.repository.keys.is_encrypting:
            settings = with_root(settings, self._root_with(generation))
        manifest = await write_manifest(self.writer, Manifest(settings, tables))
        return replace(generation, manifest=manifest)


async def _previous_tables(repository: Repository) -> Tables:
    for generation in repository.root.generations:
        try:
            tables = await reader_of(repository, generation).reusable_tables()
        except BackupDamaged as error:
            log.warning("An earlier generation is damaged: %s", error.message)
            continue
        if tables is not None:
            return tables
    return {}


async def require_space(source: BackupSource, repository: Repository, wanted_bytes: int) -> None:
    """Raise DestinationFull unless the blocks in the table `wanted` may fit. `wanted_bytes` is
    their size before compression. Raises GarageLiteError.

    It counts only what is certain to be written: the blocks as they are stored, without metadata
    and padding. `cleanup.py` makes room after a refusal, and handles a run that only just fails to
    fit.
    """
    if not wanted_bytes or (free := await repository.free_bytes()) is None or wanted_bytes <= free:
        return
    if (needed := await _stored_bytes(source, repository.blobs.scratch, free)) > free:
        location = repository.location
        if location.on is not None and free < _FULL_BYTES:
            location.on.disk.note(DiskEvent.OUT_OF_SPACE)
        full = DestinationFull(_refusal(location, needed, free))
        full.lacking_bytes = needed - free
        raise full


def _refusal(location: Location, needed: int, free: int) -> str:
    more = "free some space or use a larger disk." if location.is_folder else "raise its quota."
    if location.address.startswith(FRIEND):
        more = "ask your friend for more."
    return said(
        t"{location.address} is full or too small: this run needs at least {format_size(needed)},"
        t" and {format_size(free)} are free there, so it has stopped before sending that. Leave"
        t" buckets out (--leave-out), keep fewer generations, or {more:message}"
    )


def lowest_mean(sample: Sequence[float]) -> float:
    """Return a lower bound on the mean of values from 0 to 1, given a sample of them.

    It allows for four standard errors, and for low values that the sample has missed altogether.
    """
    count = len(sample)
    mean = math.fsum(sample) / count  # Importing `statistics` would take a MiB.
    error = math.sqrt(math.fsum((each - mean) ** 2 for each in sample)) / count
    return max(mean * (1 - 10 / count) - 4 * error, 0)


async def _stored_bytes(source: BackupSource, scratch: Scratch, free: int) -> int:
    """Return the least that the wanted blocks take. The node knows the size of those that it
    stores. The others are sampled, unless that could not make them exceed `free`."""
    known = count = size = 0
    async for rows in scratch.batches("SELECT position, size FROM wanted"):
        for position, plain in rows:
            if (stored := stored_size_in(position)) is not None:
                known += stored
            else:
                count, size = count + 1, size + plain
    if not count or known + size <= free:
        return known
    sample = await _sample(scratch, size / SAMPLE_BLOCKS if count > SAMPLE_BLOCKS else 0)
    sizes = {}
    for block in dict(sample):
        (found,) = await source.blocks([block])
        sizes[block] = 0 if found is None else found.size
    if count <= SAMPLE_BLOCKS:
        return known + sum(sizes.values())
    return known + int(size * lowest_mean([min(sizes[b] / plain, 1) for b, plain in sample]))


async def _sample(scratch: Scratch, step: float) -> list[tuple[BlockHash, int]]:
    """Return a block for every `step` bytes of those of unknown size, or all with a step of 0.

    In the order of their hashes, they are as good as random.
    """
    sample, passed = list[tuple[BlockHash, int]](), 0
    async for rows in scratch.batches("SELECT position, block, size FROM wanted ORDER BY block"):
        for position, block, size in rows:
            if stored_size_in(position) is None:
                passed += size
                sample += [(block, size)] * (round(passed / step) - len(sample) if step else 1)
    return sample
