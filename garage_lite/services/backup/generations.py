"""Chooses a generation and its reader, finds the blobs that generations need, and prunes others."""

from __future__ import annotations

import contextlib
import datetime
import logging
from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import replace
from typing import Final

from garage_lite.core.errors import InvalidArgument, StorageFailed
from garage_lite.core.text.message import joined, said
from garage_lite.services.backup.contents import blobs_of
from garage_lite.services.backup.errors import BackupInUse
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Claimant, Location
from garage_lite.services.backup.opening import format1
from garage_lite.services.backup.opening.connect import Repository, claim_repository
from garage_lite.services.backup.readers.format2 import Format2Reader
from garage_lite.services.backup.readers.interface import GenerationReader, Needs
from garage_lite.services.backup.repository.backend import (
    BackupDamaged,
    BackupFailed,
    DestinationFull,
)
from garage_lite.services.backup.repository.blobs import Blobs, BlobWriter
from garage_lite.services.backup.repository.prune import prune
from garage_lite.services.backup.repository.retention import COUNT_MAX, Retention
from garage_lite.services.backup.repository.root import Generation, Root
from garage_lite.services.backup.repository.second_copies import need_twice, store_twice
from garage_lite.services.backup.repository.tables import Chunk, Row, visit_rows
lazy from garage_lite.services.backup.readers.format1 import Format1Reader

log = logging.getLogger(__name__)

UNREADABLE_RUNS: Final = "unreadable_runs"
"""In `Generation.history`: how many runs could not read all of the generation's metadata."""
UNREADABLE_RUNS_MAX: Final = 3
"""Pruning waits for this many runs, in case the damage is temporary or the files are put back."""
_MARKING: Final = (
    "CREATE TABLE IF NOT EXISTS marked (blob)",
    """CREATE TABLE IF NOT EXISTS marked_chunks (
        base, changes, generation, PRIMARY KEY (base, changes, generation)) WITHOUT ROWID""",
)
"""Blobs are appended and then sorted once. Inserting each into `needed` would write a page."""


class DataMissing(BackupFailed):
    """The backup lacks data, so only a partial restore is possible."""

    def __init__(self, cause: str = "", options: str = "") -> None:
        """`options` names the command's options that would restore the rest."""
        super().__init__(joined([cause, options]))
        self.cause = cause


def shown_time(generation: Generation) -> str:
    return format_utc(generation.summary.made_ms)


def format_utc(at_ms: int) -> str:
    """The text is exact, so that it selects its generation if it is passed to --to."""
    try:
        moment = datetime.datetime.fromtimestamp(at_ms // 1000, datetime.UTC)
    except ValueError, OverflowError, OSError:
        return f"{at_ms} ms after 1970"
    fraction = f".{at_ms % 1000:03}" if at_ms % 1000 else ""
    return f"{moment:%Y-%m-%dT%H:%M:%S}{fraction}Z"


def choose(
    root: Root, *, at_ms: int | None = None, last_complete: bool = False, partial: bool = False
) -> Generation:
    """Return the newest generation, or the newest one at or before `at_ms`.

    `last_complete` skips incomplete ones, and `partial` accepts one. Raises BackupFailed.
    """
    found = list(root.generations)
    if not found:
        raise BackupFailed("The first backup has not finished.")
    if at_ms is not None:
        earliest = min(found, key=lambda each: each.summary.made_ms)
        # By time, so that each generation can be chosen even if the clock was once wrong.
        found = sorted(
            (each for each in found if each.summary.made_ms <= at_ms),
            key=lambda each: -each.summary.made_ms,
        )
        if not found:
            raise BackupFailed(
                said(
                    t"There is no backup from {format_utc(at_ms)} or earlier. The oldest one is"
                    t" from {shown_time(earliest)}."
                )
            )
    complete = next((each for each in found if each.is_complete), None)
    if last_complete:
        if complete is None:
            when = "" if at_ms is None else " from that time or earlier"
            raise BackupFailed(f"There is no complete backup{when}. Use --partial instead.")
        return complete
    chosen = found[0]
    if not chosen.is_complete and not partial:
        which = "newest backup" if at_ms is None else said(t"backup from {shown_time(chosen)}")
        older = ", or --last-complete for the older, complete one" if complete else ""
        raise DataMissing(
            said(
                t"The {which:message} is incomplete. {chosen.problems[0]:message}. Nothing was"
                t" changed."
            ),
            f"Pass --partial to restore everything else{older}.",
        )
    return chosen


def reader_of(repository: Repository, generation: Generation) -> GenerationReader:
    if generation.format1 is not None:
        return Format1Reader(repository, generation)
    return Format2Reader(repository, generation)


async def need_generations(repository: Repository, generations: Sequence[Generation]) -> None:
    """Make the table `needed` hold exactly the blobs of these generations. Raises BackupDamaged.

    That may include blocks that the node had lost.
    """
    for causes in (await mark(repository, generations)).values():
        raise BackupDamaged(causes[0])


async def mark(
    repository: Repository, generations: Sequence[Generation], *, use_cache: bool = False
) -> dict[int, list[str]]:
    """Like `need_generations`, but continue after damage.

    Return what could not be read, by the position of its generation. With `use_cache`, a manifest
    that the destination has lost may go unnoticed.
    """
    blobs, scratch, damage = repository.blobs, repository.blobs.scratch, dict[int, list[str]]()
    await blobs.need_nothing()
    for statement in _MARKING:
        await scratch.query(statement)
    for at, generation in enumerate(generations):
        needs = reader_of(repository, generation).needs(use_cache=use_cache)
        if causes := await _mark_needs(blobs, needs, at):
            damage[at] = causes
    users = "SELECT generation FROM marked_chunks WHERE base = ? AND changes = ?"
    async for rows in scratch.batches("SELECT DISTINCT base, changes FROM marked_chunks"):
        chunks = [Chunk(b"", base, changes or None) for base, changes in rows]
        for chunk, cause in await _need_referred(blobs, chunks):
            for (at,) in await scratch.query(users, chunk.base, chunk.changes or b""):
                damage.setdefault(at, []).append(cause)
    await need_selected(blobs, "SELECT blob FROM marked")
    for table in ("marked", "marked_chunks"):
        await scratch.query(f"DELETE FROM {table}")
    return damage


async def need_selected(blobs: Blobs, query: str) -> None:
    """Add the blobs that a query selects to `needed`."""
    await blobs.scratch.query(
        f"INSERT OR IGNORE INTO needed (blob) SELECT * FROM ({query}) ORDER BY 1"
    )


async def _mark(blobs: Blobs, names: Iterable[bytes]) -> None:
    await blobs.scratch.for_each("INSERT INTO marked VALUES (?)", zip(names))


async def _mark_needs(blobs: Blobs, needs: AsyncIterator[Needs], at: int) -> list[str]:
    """Mark a generation's blobs, and note the chunks whose rows name further ones.

    Return what could not be read.
    """
    causes = []
    try:
        async for part in needs:
            await _mark(blobs, part.blobs)
            if part.chunks:
                await blobs.scratch.for_each(
                    "INSERT OR IGNORE INTO marked_chunks VALUES (?, ?, ?)",
                    [(each.base, each.changes or b"", at) for each in part.chunks],
                )
            if part.damage is not None:
                causes.append(part.damage)
    except BackupDamaged as error:
        causes.append(error.message)
    return causes


async def _need_referred(blobs: Blobs, chunks: Sequence[Chunk]) -> list[tuple[Chunk, str]]:
    """Mark the blobs that the rows name. Return each chunk that can't be read, with the cause."""

    async def visit(rows: list[Row]) -> None:
        await _mark(blobs, await blobs.run(_referred_blobs, rows))

    with contextlib.suppress(BackupDamaged):
        await visit_rows(blobs, chunks, visit)
        return []
    unreadable = []
    for chunk in chunks:
        try:
            await visit_rows(blobs, [chunk], visit)
        except BackupDamaged as error:
            unreadable.append((chunk, error.message))
    return unreadable


def _referred_blobs(rows: Iterable[Row]) -> list[bytes]:
    try:
        return [bytes(memoryview(blob)) for blob in blobs_of(rows)]
    except (StorageFailed, TypeError, LookupError) as error:
        raise BackupDamaged("a generation's list of blocks is not valid") from error


async def commit_generations(repository: Repository, writer: BlobWriter, root: Root) -> None:
    """Replace the root, once all metadata that it leads to is durable in two packs.

    Raises FilesLost instead if a new listing shows a loss, or a suspect pack has not been read.
    """
    blobs = repository.blobs
    losses = await blobs.scratch.run(blobs.index.losses)
    await store_twice(writer, root.generations)
    await writer.write_index()
    await blobs.require_no_loss(losses)
    await repository.commit(replace(root, metadata_copies=2))


async def drop_generations(repository: Repository, root: Root) -> None:
    """Commit a root with fewer generations. On a full destination, one copy of it is enough to go
    on and free their space. Raises DestinationFull if there is no room for that."""
    try:
        await repository.commit(root, make_room=True)
    except DestinationFull:
        now = repository.root
        if (now.retention, now.generations) != (root.retention, root.generations):
            raise


async def prune_repository(
    repository: Repository, writer: BlobWriter, *, rewrite: bool = True, keep: str | None = None
) -> bool:
    """Remove what no generation of the root needs. Return False if that had to be put off.

    While a generation's metadata can't be read, any blob may be one of its own, so nothing is
    removed. After UNREADABLE_RUNS_MAX runs the damage counts as permanent: the generation keeps
    all that its readable metadata leads to, and no restore could find the rest. Without `rewrite`,
    nothing is written, as on a full disk.

    The query `keep` selects what a run in progress needs. That stays instead of the data of a
    checkpoint, which may lack any of it.
    """
    if repository.is_root_unsure:
        return False
    await (writer.flush() if rewrite else writer.settle())
    generations = repository.root.generations
    is_replaced = keep is not None and all(each.is_checkpoint for each in generations)
    damage = await mark(repository, () if is_replaced else generations, use_cache=True)
    runs = [each.history.get(UNREADABLE_RUNS, 0) for each in generations]
    counted = [
        min(count + 1, UNREADABLE_RUNS_MAX) if at in damage else 0 for at, count in enumerate(runs)
    ]
    if rewrite and counted != runs:
        changed = tuple(map(_with_unreadable_runs, generations, counted, strict=True))
        await repository.commit(replace(repository.root, generations=changed))
    if doubted := [at for at in damage if runs[at] < UNREADABLE_RUNS_MAX]:
        address, cause = repository.location.address, damage[doubted[0]][0]
        log.warning("nothing is removed from the backup in %s for now: %s", address, cause)
        if rewrite:
            await writer.write_index()
            if any(runs[at] == 0 for at in doubted):
                await repository.set_damage_found(True)
        return False
    await need_twice(repository.blobs, generations)
    if keep is not None:
        await need_selected(repository.blobs, f"{keep} UNION ALL SELECT blob FROM needed_twice")
    try:
        await repository.wait_for_readers()
        await format1.remove_unneeded(repository, generations)
        await prune(writer, rewrite=rewrite)
    except BackupInUse as error:
        if keep is not None:  # The run needs the room, so it is the run that has to wait.
            raise
        log.info("Unused data stays in the backup until the next run: %s", error.message)
        return False
    return True


def _with_unreadable_runs(generation: Generation, count: int) -> Generation:
    history = {name: value for name, value in generation.history.items() if name != UNREADABLE_RUNS}
    return replace(generation, history=history | ({UNREADABLE_RUNS: count} if count else {}))


async def set_retention(
    host: Host, location: Location, claimant: Claimant, retention: Retention
) -> Root:
    """Change the policy, and remove the generations that it does not keep. Return the new root.

    This also works on a full destination. Raises BackupFailed, InvalidArgument.
    """
    if not retention.is_valid:
        raise InvalidArgument(
            said(
                t"A backup keeps at least the last generation, and at most {COUNT_MAX} of each"
                t" kind."
            )
        )
    async with claim_repository(host, location, claimant, create=False) as repository:
        if len(repository.damaged_roots) == 2:
            raise BackupDamaged(
                said(
                    t"The index of the backup in {location.address} is damaged. Run a backup first."
                )
            )
        root = replace(repository.root, retention=retention)
        root = root.retained(claimant.is_repairing, claimant.holds)
        async with contextlib.aclosing(BlobWriter(repository.blobs, host.entropy.token)) as writer:
            try:
                await drop_generations(repository, root)
            except DestinationFull:  # A failed run may have taken a server past its quota.
                await prune_repository(repository, writer, rewrite=False)
                await drop_generations(repository, root)
            try:
                await prune_repository(repository, writer)
            except DestinationFull:
                # Whole packs are removed first. The next run rewrites those that are partly unused.
                log.info("%s has no room to rewrite its packs", location.address)
        return repository.root
